"""Translates SWOOSH's ids of projects and tasks to WHOOSH's ids, where they differ.

A project may be called `Atlas Three` at WHOOSH. That is not a valid project id, so SWOOSH derives a valid id
(`derived_ids.derive_project_id`), and callers who receive the derived id use it from then on. WHOOSH knows only the
original id, so calls that are forwarded to WHOOSH are translated. Task ids are translated too, since each system gives
the task of an issue its own id.
"""

import asyncio
import json
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial
from itertools import batched
from typing import Any
from urllib.parse import quote, unquote

from cluster.common import derived_ids, lenient
from cluster.from_whoosh import legacy
from cluster.from_whoosh.legacy import DocumentReader, WhooshListedTask, WhooshReadError
from cluster.from_whoosh.lists import ROWS_PER_PAGE, read_all_pages
from cluster.from_whoosh.task_matching import match_tasks_across_systems
from cluster.http.whoosh import tasks
from cluster.network.repositories import is_same_repository
from cluster.node.node import Node
from cluster.runtime.clock import Clock, run_with_timeout
from swoosh.errors import Malformed

LOOKUP_TIMEOUT_SECONDS = 2.0
"""Limits the time for reading WHOOSH's list of projects or tasks to translate an id, because a caller is waiting
for the response.
"""
LOOKUP_INTERVAL_SECONDS = 5.0
_TASK_PATH_PATTERN = re.compile(r"/api/v1/tasks/([^/?]+)(.*)")
_ID_WORD_PATTERN = re.compile(r"[a-z0-9._-]+")
_DERIVED_ID_PATTERN = re.compile(rf"[a-z0-9][a-z0-9._-]*-[0-9a-f]{{{derived_ids.PROJECT_ID_HASH_DIGITS}}}")


class ProjectIdTranslator:
    """Translates derived project ids to WHOOSH's ids, which it looks up when they are needed.

    Args:
        is_project: Returns whether this cluster has a project with a given id.
        read: Reads a path of WHOOSH.
    """

    def __init__(self, is_project: Callable[[str], bool], read: DocumentReader, clock: Clock) -> None:
        self._is_project = is_project
        self._read = read
        self._clock = clock
        self._theirs: dict[str, str] = {}
        self._looked_at = -LOOKUP_INTERVAL_SECONDS

    async def translate_request_ids(self, path: str, body: bytes) -> tuple[str, bytes]:
        """Return the request's path and body with WHOOSH's project ids."""
        # Word by word: a search through the whole text would take minutes for a long word, and block the node.
        words = set(_ID_WORD_PATTERN.findall(f"{path} {body.decode(errors='replace')}"))
        derived_ids = {
            found[0] for word in words if (found := _DERIVED_ID_PATTERN.match(word)) and self._is_project(found[0])
        }
        if derived_ids - self._theirs.keys() and self._clock.monotonic() - self._looked_at >= LOOKUP_INTERVAL_SECONDS:
            await self._load_project_ids()
        for ours in derived_ids & self._theirs.keys():
            theirs = self._theirs[ours]
            path = path.replace(ours, quote(theirs, safe=""))
            body = body.replace(ours.encode(), json.dumps(theirs)[1:-1].encode())
        return path, body

    async def _load_project_ids(self) -> None:
        self._looked_at = self._clock.monotonic()
        try:
            listed = await run_with_timeout(self._clock, LOOKUP_TIMEOUT_SECONDS, read_all_pages(self._read, "projects"))
        except WhooshReadError, TimeoutError:
            return  # the call goes on as it is, and a change that WHOOSH does not take is counted
        for document in listed:
            for ours in _derive_candidate_ids(document):
                self._theirs.setdefault(ours, legacy.get_unmodified_id_field(document, *legacy.PROJECT_ID_FIELDS))


class TaskIdTranslator:
    """Translates the ids of tasks on this cluster's boards to WHOOSH's ids. ``read`` reads a path of WHOOSH."""

    def __init__(self, node: Node, read: DocumentReader) -> None:
        self._node = node
        self._read = read
        self._theirs: dict[str, str] = {}
        self._by_issue: dict[tuple[str, str], str] = {}
        """Maps the id of a project in this cluster and the address of an issue to WHOOSH's id of the issue's task."""
        self._indexed: set[str] = set()
        self._lookup: asyncio.Task[None] | None = None

    async def translate_task_path(self, path: str) -> str | None:
        """Return the request ``path`` with SWOOSH's task id replaced by WHOOSH's id of the same task.

        Return None if the path names no task that both systems have.
        """
        named = _TASK_PATH_PATTERN.fullmatch(path)
        found = None if named is None else await tasks.find_task_by_id(self._node, unquote(named[1]))
        if named is None or found is None or found.name not in found.regions.tasks.entries:
            return None
        if not self._get_their_id(found):
            with suppress(TimeoutError):  # a change that WHOOSH then does not take is counted
                await run_with_timeout(self._node.clock, LOOKUP_TIMEOUT_SECONDS, self._wait_for_lookup(found))
        theirs = self._get_their_id(found)
        return f"/api/v1/tasks/{quote(theirs, safe='')}{named[2]}" if theirs else None

    def _get_their_id(self, found: tasks.LocatedTask) -> str | None:
        address = legacy.normalize_issue_address(found.regions.tasks.entries[found.name].source)
        return self._theirs.get(f"{found.project}.{found.name}") or self._by_issue.get((found.project, address))

    async def _wait_for_lookup(self, found: tasks.LocatedTask) -> None:
        """Look a task up, once other lookups have failed to find it. A lookup goes on if its caller gives up."""
        while self._lookup is not None and not self._lookup.done():
            await asyncio.wait([self._lookup])
        if not self._get_their_id(found):
            self._lookup = asyncio.create_task(self._look_up(found))
            await asyncio.wait([self._lookup])

    async def _look_up(self, found: tasks.LocatedTask) -> None:
        """Read WHOOSH's tasks. A task that is not known yet is usually new, so the open ones are read first."""
        with suppress(WhooshReadError, Malformed):
            if self._indexed:
                with suppress(WhooshReadError):
                    await self._index_by_issue(await read_all_pages(self._read, "tasks", "&status=open"))
            if not self._get_their_id(found):
                rows = await read_all_pages(self._read, "tasks")
                await self._index_by_issue(rows)
                if not self._get_their_id(found):
                    await self._match_tasks_of_project(found, rows)

    async def _index_by_issue(self, rows: Sequence[Mapping[str, Any]]) -> None:
        for piece in batched(rows, ROWS_PER_PAGE, strict=False):
            await self._node.clock.sleep(0)
            for row in piece:
                name = legacy.get_unmodified_id_field(row, *legacy.TASK_ID_FIELDS)
                project = name not in self._indexed and legacy.get_unmodified_id_field(row, "project_id", "council_id")
                self._indexed.add(name)
                if project and (address := legacy.normalize_issue_address(legacy.get_issue_address(row))):
                    with suppress(Malformed):
                        self._by_issue[derived_ids.derive_project_id(project), address] = name

    async def _match_tasks_of_project(self, found: tasks.LocatedTask, rows: Sequence[Mapping[str, Any]]) -> None:
        """Look up WHOOSH's ids for all tasks in the project of the task ``found``, also by their names and titles."""
        projects = await read_all_pages(self._read, "projects")
        matches = await self._node.compute(partial(_match_unknown_tasks, found, projects, rows, dict(self._theirs)))
        self._theirs |= matches


def _match_unknown_tasks(
    found: tasks.LocatedTask,
    projects: Sequence[Mapping[str, Any]],
    rows: Sequence[Mapping[str, Any]],
    theirs: Mapping[str, str],
) -> dict[str, str]:
    """Return WHOOSH's ids for those tasks in the project of the task ``found`` that are not yet in ``theirs``."""
    place_task = legacy.build_task_placer(projects)
    ids = {
        legacy.get_unmodified_id_field(each, *legacy.PROJECT_ID_FIELDS)
        for each in projects
        if found.project in _derive_candidate_ids(each)
    }
    known = set(theirs.values())
    candidates = []
    for row in rows:
        if legacy.get_unmodified_id_field(row, *legacy.TASK_ID_FIELDS) in known:
            continue
        project = place_task(row)
        if project in ids or _has_only_repository(row, found.regions.meta.repository):
            candidates.append(legacy.parse_task_row(row, project))
    new = [
        WhooshListedTask(task_id, name, task.title, task.source)
        for name, task in found.regions.tasks.entries.entries()
        if not task.removed and (task_id := f"{found.project}.{name}") not in theirs
    ]
    return {task_id: task.id for task_id, task in match_tasks_across_systems(new, candidates).items()}


def _has_only_repository(task: Mapping[str, Any], repository: str) -> bool:
    names_project = legacy.get_unmodified_id_field(task, "project_id", "council_id")
    return not names_project and is_same_repository(legacy.get_repository(task), repository)


def _derive_candidate_ids(project: Mapping[str, Any]) -> Iterator[str]:
    """Yield the ids that WHOOSH's ``project`` may have in SWOOSH: the id derived from its WHOOSH id, and the id
    derived from its name.
    """
    for name in (
        legacy.get_unmodified_id_field(project, *legacy.PROJECT_ID_FIELDS),
        lenient.get_first_text_field(project, "name", "project_name"),
    ):
        with suppress(Malformed):
            yield derived_ids.derive_project_id(name)
