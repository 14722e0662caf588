"""Lists the fields of a project's state that are compared between SWOOSH and WHOOSH.

A field is compared only if ``COMPARED_FIELDS`` lists it.
"""

from collections.abc import Callable, Hashable, Iterable, Mapping
from typing import Literal, NamedTuple

import msgspec

from cluster.from_whoosh.legacy import STATE_BY_WHOOSH_STATUS
from cluster.from_whoosh.parts import WhooshPartName
from cluster.node.task_index import STATUS
from swoosh.hashing import digest
from swoosh.state import BoardTask, ProjectRegions


class ComparedField(NamedTuple):
    """Describes one compared value of a project, or one value of each entry of a map or list.

    Attributes:
        part: This part of WHOOSH decides the value.
        words: Reports show this name for the field.
        read: Returns {entry: value}. A single value has the empty string as its entry.
        needs_both: If it is true, an entry is compared only if both sides have it.
    """

    part: WhooshPartName
    words: str
    read: Callable[[ProjectRegions], Mapping[str, str]]
    needs_both: bool = False


def _index_by_value(values: Iterable[str]) -> dict[str, str]:
    return {value: value for value in values}


def _build_task_field(part: WhooshPartName, words: str, read: Callable[[BoardTask], str | None]) -> ComparedField:
    """Build a compared field for one value of each task, such as the task's state.

    Only tasks that both SWOOSH and WHOOSH have are compared.

    ``read`` returns a task's value, or None if the task lacks that value.
    """

    def values(project: ProjectRegions) -> dict[str, str]:
        return {name: value for name, task in project.tasks.entries.entries() if (value := read(task)) is not None}

    return ComparedField(part, words, values, needs_both=True)


def _collect_issue_sources(project: ProjectRegions) -> dict[str, str]:
    return _index_by_value(task.source or name for name, task in project.tasks.entries.entries())


def _format_task_labels(task: BoardTask) -> str | None:
    return ", ".join(task.issue.labels) if task.issue and task.issue.labels else None


def _map_to_whoosh_state(task: BoardTask) -> str:
    """Return the state that ``task`` would appear to have if it were read from WHOOSH, which distinguishes fewer
    task states than SWOOSH.
    """
    return STATE_BY_WHOOSH_STATUS.get(STATUS[task.state], "OPEN")


COMPARED_FIELDS = {
    "Meta.Brief": ComparedField("council", "brief", lambda project: {"": project.meta.brief}),
    "Meta.Repository": ComparedField("council", "repository", lambda project: {"": project.meta.repository}),
    "Meta.PlannedRoles": ComparedField(
        "council", "core role", lambda project: _index_by_value(project.meta.planned_roles)
    ),
    "Meta.Formation.OptionalRoles": ComparedField(
        "council",
        "optional role",
        lambda project: _index_by_value(project.meta.formation.optional_roles if project.meta.formation else ()),
    ),
    "Council.Claims.Agent": ComparedField(
        "council",
        "holder of role",
        lambda project: {role: claim.agent for role, claim in project.council.claims.items()},
    ),
    "Tasks.Source": ComparedField("ingestion", "issue", _collect_issue_sources),
    "Tasks.Issue.Labels": _build_task_field("ingestion", "labels of task", _format_task_labels),
    "Tasks.Issue.Priority": _build_task_field(
        "ingestion", "priority of task", lambda task: task.issue.priority if task.issue else None
    ),
    "Execution.Tasks.State": _build_task_field("execution", "state of task", _map_to_whoosh_state),
    "Execution.Tasks.Owner": _build_task_field("execution", "agent of task", lambda task: task.owner),
    "Execution.Tasks.Evidence": _build_task_field("execution", "result of task", lambda task: task.evidence),
    "Execution.Tasks.Result": _build_task_field("execution", "result text of task", lambda task: task.note or None),
    "Execution.Submissions.Artifacts": ComparedField(
        "execution",
        "submitted result",
        lambda project: _index_by_value(made for each in project.execution.submissions for made in each.artifacts),
    ),
}
"""Lists the fields of a project that are compared between SWOOSH and WHOOSH, by name.

Other fields are not compared, because WHOOSH lacks them, or because each system chooses its own value for them.
"""

_FIELDS_THAT_ONLY_GROW = ("Meta", "Council.Claims.Agent", "Tasks.Source", "Execution.Submissions.Artifacts")

DifferenceKind = Literal["missing_here", "missing_there", "other_value"]


class FieldDifference(msgspec.Struct, frozen=True):
    """Describes one value of a project that differs between SWOOSH and WHOOSH.

    `item` names the entry of a map or list, `here` is SWOOSH's value, and `there` is WHOOSH's value. If SWOOSH refused
    the request that would have set the value, `cause` says why.
    """

    project: str
    part: WhooshPartName
    field: str
    item: str
    kind: DifferenceKind
    here: str = ""
    there: str = ""
    cause: str = ""
    at_ms: int = 0

    @property
    def is_lasting(self) -> bool:
        """Return whether WHOOSH lacks something that no request removes, so that no further request explains it."""
        return self.kind == "missing_there" and self.field in _FIELDS_THAT_ONLY_GROW


def collect_compared_values(regions: ProjectRegions) -> Hashable:
    """Return a value that is equal for two states if and only if all their compared fields are."""
    fields = (frozenset(field.read(regions).items()) for field in COMPARED_FIELDS.values())
    return regions.meta.phase == "ABSENT", *fields


def find_differences(project: str, here: ProjectRegions, there: ProjectRegions) -> list[FieldDifference]:
    """Return every compared value that differs between SWOOSH's state ``here`` and WHOOSH's state ``there`` of
    ``project``. A project or an entry that one system lacks counts as one difference.
    """
    absent = (here.meta.phase == "ABSENT", there.meta.phase == "ABSENT")
    if any(absent):
        whole_project: DifferenceKind = "missing_here" if absent[0] else "missing_there"
        return [] if all(absent) else [FieldDifference(project, "council", "Meta", "", whole_project)]
    found = []
    for name, field in sorted(COMPARED_FIELDS.items()):
        ours, theirs = field.read(here), field.read(there)
        for item in sorted({item for item, _ in ours.items() ^ theirs.items()}):
            if field.needs_both and not (item in ours and item in theirs):
                continue
            mine = ours.get(item, "")
            other = theirs.get(item, "")
            if mine == digest("legacy-result", other):  # a result without a reference is kept by its hash
                continue
            kind: DifferenceKind
            if mine and other:
                kind = "other_value"
            elif mine:
                kind = "missing_there"
            else:
                kind = "missing_here"
            found.append(FieldDifference(project, field.part, name, item, kind, mine, other))
    return found
