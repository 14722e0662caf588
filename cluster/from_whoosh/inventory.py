"""Reads the projects, councils, tasks and agents of a WHOOSH or of a cluster, and matches the projects of the two.

Every listed row ends up either in the data or among the rows that are left out, with a reason.
"""

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from enum import StrEnum
from functools import partial
from typing import Any, NamedTuple
from urllib.parse import quote

from cluster.common import derived_ids
from cluster.from_whoosh import legacy
from cluster.from_whoosh.legacy import DocumentReader, WhooshListedTask, WhooshReadError
from cluster.from_whoosh.lists import read_list_if_served
from cluster.http.whoosh.briefs import is_same_brief
from cluster.network.repositories import RepositoryLookup, normalize_repository_address
from cluster.runtime.threads import Computer, compute_at_once
from cluster.runtime.together import run_for_each
from swoosh.errors import Malformed
from swoosh.state import ProjectRegions

_ISSUE_ADDRESS_PATTERN = re.compile(r"/issues/.|[-/=#][0-9]+$")


class RowKind(StrEnum):
    """Names the lists of WHOOSH's API that a migration copies."""

    AGENTS = "agents"
    TASKS = "tasks"
    PROJECTS = "projects"


class LeftRow(NamedTuple):
    """Names a listed row that is not copied, and says why. ``is_wanted`` is false if nobody will miss it."""

    kind: RowKind
    name: str
    reason: str
    is_wanted: bool = True


class MigrationProjectData(NamedTuple):
    """Holds the data that WHOOSH or a cluster has about one project.

    ``council`` is the project's row, merged with the response about its council if that was read. ``regions`` is the
    project state that is derived from it. ``tasks`` lists the project's tasks.
    """

    council: Mapping[str, Any]
    regions: ProjectRegions
    tasks: Sequence[WhooshListedTask]

    @property
    def repository(self) -> str:
        """Return the address of the project's repository."""
        return self.regions.meta.repository

    @property
    def is_forming(self) -> bool:
        """Return whether the project's council is still looking for members."""
        return self.council.get("status") in ("planned", "forming")

    @property
    def is_for_repository(self) -> bool:
        """Return whether the project only holds a repository's tasks."""
        return legacy.is_repository_project(self.council)


class MigrationSystemData(NamedTuple):
    """Holds the data of WHOOSH or of a cluster for a migration: the system's projects under that system's own ids, and
    the registration data of its agents.

    ``listed`` counts the rows of each list that the system serves, and ``left`` names those that cannot be copied.
    ``decides_claims`` is true if the system is known to answer the callers' requests about tasks.
    """

    projects: Mapping[str, MigrationProjectData]
    agents: Mapping[str, Mapping[str, Any]]
    listed: Mapping[RowKind, int]
    left: Sequence[LeftRow]
    decides_claims: bool = False

    def select_tasks_to_copy(self, statuses: Mapping[str, str]) -> MigrationSystemData:
        """Translate the tasks' statuses by ``statuses``, and leave out the cancelled and the unknown ones.

        Also leave out a claimed task without an agent. Its copy would be open, so a second agent would do it.
        """
        projects = {}
        left = list(self.left)
        for name, project in self.projects.items():
            tasks = []
            for task in project.tasks:
                status = statuses.get(task.status, task.status)
                if status not in legacy.KNOWN_STATUSES:
                    left.append(LeftRow(RowKind.TASKS, task.id, legacy.explain_unknown_status(status)))
                elif status == "cancelled":
                    left.append(LeftRow(RowKind.TASKS, task.id, "it is cancelled", is_wanted=False))
                elif legacy.STATE_BY_WHOOSH_STATUS.get(status) == "CLAIMED" and not task.agent:
                    reason = "it is claimed, but its agent was not found; import again when it is completed or open"
                    left.append(LeftRow(RowKind.TASKS, task.id, reason))
                else:
                    tasks.append(task._replace(status=status))
            projects[name] = project._replace(tasks=tasks)
        return self._replace(projects=projects, left=left)


CLUSTER_REQUESTS_AT_ONCE = 16
"""Each request waits for the cluster's disks or majority, which serve several at once. WHOOSH gets one at a time."""
_ID_FIELDS = {
    RowKind.AGENTS: ("agent_id", "id"),
    RowKind.TASKS: legacy.TASK_ID_FIELDS,
    RowKind.PROJECTS: legacy.PROJECT_ID_FIELDS,
}


async def read_data_for_migration(
    read: DocumentReader, *, like: MigrationSystemData | None = None, of_cluster: bool = False, at_once: int = 1
) -> MigrationSystemData:
    """Read the projects, councils, tasks and agents of WHOOSH or of a cluster.

    If ``like`` is given, read only the councils of the projects that ``like`` also has.

    Set ``of_cluster`` if the system is a cluster. Issues that earlier releases stored there only as ingested sources
    are then returned as tasks.
    """
    data = await read_lists(read)
    names = data.projects if like is None else match_projects(like, data).values()
    at_once = CLUSTER_REQUESTS_AT_ONCE if of_cluster else at_once
    data = await add_councils(read, data, names, at_once)
    projects = dict(data.projects)
    listed = dict(data.listed)

    async def add_stored_issues(name: str) -> None:
        project = projects[name]
        stored = list(_find_issues_without_task(await _read_ingested_sources(read, name), project))
        projects[name] = project._replace(tasks=[*project.tasks, *stored])
        listed[RowKind.TASKS] = listed.get(RowKind.TASKS, 0) + len(stored)

    if of_cluster:
        await run_for_each(data.projects, add_stored_issues, at_once)
    return data._replace(projects=projects, listed=listed)


async def read_lists(read: DocumentReader, compute: Computer = compute_at_once) -> MigrationSystemData:
    """Read a system's projects, tasks and agents, without the projects' councils."""
    lists = {kind: rows for kind in RowKind if (rows := await read_list_if_served(read, kind)) is not None}
    return await compute(partial(parse_lists, lists))


def parse_lists(lists: Mapping[RowKind, Sequence[dict[str, Any]]]) -> MigrationSystemData:
    """Build a system's data from the rows of its lists. This takes long, so a node must run it beside its loop."""
    rows: dict[RowKind, dict[str, dict[str, Any]]] = {kind: {} for kind in RowKind}
    left = []
    for kind, listed in lists.items():
        for number, row in enumerate(listed, 1):
            name = legacy.get_unmodified_id_field(row, *_ID_FIELDS[kind])
            if name.strip() and name not in rows[kind]:
                rows[kind][name] = row
            else:
                left.append(LeftRow(kind, f"row {number}", "it has no id of its own; add it to the cluster yourself"))
    place_task = legacy.build_task_placer(list(rows[RowKind.PROJECTS].values()))
    tasks: dict[str, list[WhooshListedTask]] = {}
    for row in rows[RowKind.TASKS].values():
        name = place_task(row)
        tasks.setdefault(name, []).append(legacy.parse_task_row(row, name))
    reason = "it names neither a listed project nor a repository; add it with POST /api/v1/tasks/ingest"
    left += [LeftRow(RowKind.TASKS, task.id, reason) for task in tasks.pop("", ())]
    for name in sorted(tasks.keys() - rows[RowKind.PROJECTS].keys()):
        rows[RowKind.PROJECTS][name] = legacy.build_repository_project_row(tasks[name][0].repository)
    projects = {name: _parse_project(row, tasks.get(name, ())) for name, row in rows[RowKind.PROJECTS].items()}
    return MigrationSystemData(projects, rows[RowKind.AGENTS], {kind: len(each) for kind, each in lists.items()}, left)


def _parse_project(document: Mapping[str, Any], tasks: Sequence[WhooshListedTask]) -> MigrationProjectData:
    try:
        return MigrationProjectData(document, legacy.build_project_regions(document), tasks)
    except Malformed as error:
        raise WhooshReadError(f"project {legacy.get_project_id(document)[:80]}: {error.reason}") from None


async def add_councils(
    read: DocumentReader, data: MigrationSystemData, names: Iterable[str], at_once: int = 1
) -> MigrationSystemData:
    """Read the councils of the named projects, and return ``data`` with them."""
    projects = dict(data.projects)

    async def add_council(name: str) -> None:
        project = projects[name]
        if not project.is_for_repository and (council := await read(legacy.format_council_path(project.council))):
            projects[name] = _parse_project({**project.council, **council}, project.tasks)

    await run_for_each(names, add_council, at_once)
    return data._replace(projects=projects)


async def _read_ingested_sources(read: DocumentReader, name: str) -> tuple[str, ...]:
    state = await read(f"/state?project={quote(name, safe='')}&projection=Ingestion") or {}
    return tuple(state.get("projection", {}).get("Ingestion", {}).get("SourceSet", ()))


def _find_issues_without_task(sources: Sequence[str], held: MigrationProjectData) -> Iterator[WhooshListedTask]:
    """Yield a task for each issue that the project has ingested, but has no task for yet.

    ``held`` is the project's data. Only the ``sources`` that look like the URL of an issue count.
    """
    known = {task.normalized_issue_address for task in held.tasks}
    for key, source in {legacy.normalize_issue_address(each): each for each in sources}.items():
        # A source with git+ is a commit of a worker.
        if key in known or source.startswith("git+") or not _ISSUE_ADDRESS_PATTERN.search(key):
            continue
        has_issues = any(each.startswith(f"{key}/") for each in (*known, *sources) if each != source)
        if not has_issues and normalize_repository_address(source) != normalize_repository_address(
            held.regions.meta.repository
        ):
            yield WhooshListedTask(id=source, name=derived_ids.derive_project_id(source), title=source, address=source)


def match_projects(source: MigrationSystemData, target: MigrationSystemData) -> dict[str, str]:
    """Map the id of each project of ``source`` that ``target`` has too, to its id there.

    WHOOSH's project ids may contain any characters. `derive_project_id` turns such an id into the cluster's id,
    and leaves the cluster's own ids unchanged. So two ids mean the same project if that function gives the same result
    for both. Each system chooses its own id for the project of an issue, which is found by its repository and brief.
    """
    ids = {
        derived_ids.derive_project_id(name): name
        for name in sorted(target.projects, key=_is_invalid_cluster_project_id)
    }
    matches = {name: ids[own] for name in source.projects if (own := derived_ids.derive_project_id(name)) in ids}
    unmatched = target.projects.keys() - matches.values()
    lookup = RepositoryLookup((target.projects[each].repository, each) for each in sorted(unmatched))
    for name in sorted(source.projects.keys() - matches.keys()):
        project = source.projects[name]
        candidates = (each for each in lookup.find(project.repository) if each in unmatched)
        if same := next((each for each in candidates if _are_alike(project, target.projects[each])), None):
            matches[name] = same
            unmatched.remove(same)
    return matches


def _are_alike(one: MigrationProjectData, other: MigrationProjectData) -> bool:
    is_for_repository = one.is_for_repository and other.is_for_repository
    return is_for_repository or is_same_brief(one.regions.meta.brief, other.regions.meta.brief)


def _is_invalid_cluster_project_id(name: str) -> bool:
    """Return whether the project id ``name`` is not valid in a cluster, so that the cluster uses an id derived from it.

    If WHOOSH has projects under both ``name`` and the derived id, the project with ``name`` is the original.
    """
    return derived_ids.derive_project_id(name) != name
