"""Which values of a project are compared with WHOOSH. A new value of a project is not, until it is listed here."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Literal, NamedTuple

import msgspec

from cluster.from_whoosh.legacy import STATES
from cluster.from_whoosh.parts import PartName
from cluster.node.indexes import STATUS
from swoosh.hashing import digest
from swoosh.state import BoardTask, ProjectRegions


class Field(NamedTuple):
    """A value, or one of each entry of a map or list.

    Attributes:
        part: the part of WHOOSH that decides it.
        words: what people call it.
        read: {entry: value}; the entry of a single value is an empty text.
        needs_both: an entry is compared only if both sides have it.
    """

    part: PartName
    words: str
    read: Callable[[ProjectRegions], Mapping[str, str]]
    needs_both: bool = False


def _listed(values: Iterable[str]) -> dict[str, str]:
    return {value: value for value in values}


def _of_tasks(part: PartName, words: str, read: Callable[[BoardTask], str | None]) -> Field:
    """A value of each task that both sides have. ``read`` returns None if a side does not say."""

    def values(project: ProjectRegions) -> dict[str, str]:
        return {name: value for name, task in project.tasks.entries.entries() if (value := read(task)) is not None}

    return Field(part, words, values, needs_both=True)


def _issues(project: ProjectRegions) -> dict[str, str]:
    return _listed(task.source or name for name, task in project.tasks.entries.entries())


def _labels(task: BoardTask) -> str | None:
    return ", ".join(task.issue.labels) if task.issue and task.issue.labels else None


def _state(task: BoardTask) -> str:
    """The state as it would be read from WHOOSH, which has fewer."""
    return STATES.get(STATUS[task.state], "OPEN")


COMPARED = {
    "Meta.Brief": Field("council", "brief", lambda project: {"": project.meta.brief}),
    "Meta.Repository": Field("council", "repository", lambda project: {"": project.meta.repository}),
    "Meta.PlannedRoles": Field("council", "core role", lambda project: _listed(project.meta.planned_roles)),
    "Meta.Formation.OptionalRoles": Field(
        "council",
        "optional role",
        lambda project: _listed(project.meta.formation.optional_roles if project.meta.formation else ()),
    ),
    "Council.Claims.Agent": Field(
        "council",
        "holder of role",
        lambda project: {role: claim.agent for role, claim in project.council.claims.items()},
    ),
    "Tasks.Source": Field("ingestion", "issue", _issues),
    "Tasks.Issue.Labels": _of_tasks("ingestion", "labels of task", _labels),
    "Tasks.Issue.Priority": _of_tasks(
        "ingestion", "priority of task", lambda task: task.issue.priority if task.issue else None
    ),
    "Execution.Tasks.State": _of_tasks("execution", "state of task", _state),
    "Execution.Tasks.Owner": _of_tasks("execution", "agent of task", lambda task: task.owner),
    "Execution.Tasks.Evidence": _of_tasks("execution", "result of task", lambda task: task.evidence),
    "Execution.Tasks.Result": _of_tasks("execution", "result text of task", lambda task: task.note or None),
    "Execution.Submissions.Artifacts": Field(
        "execution",
        "submitted result",
        lambda project: _listed(made for each in project.execution.submissions for made in each.artifacts),
    ),
}
"""{name: field}. Nothing else is compared: WHOOSH has no such value, or each side has its own."""

Kind = Literal["missing_here", "missing_there", "other_value"]


class Difference(msgspec.Struct, frozen=True):
    """One value that differs. `item` names the entry of a map or list, `here` is SWOOSH's value, `there` WHOOSH's.

    `cause` says why SWOOSH refused the request that would have set the value, if it did.
    """

    project: str
    part: PartName
    field: str
    item: str
    kind: Kind
    here: str = ""
    there: str = ""
    cause: str = ""
    at_ms: int = 0


def differences(project: str, here: ProjectRegions, there: ProjectRegions) -> list[Difference]:
    """Every compared value that differs. A project or an entry that one side lacks is one difference."""
    absent = (here.meta.phase == "ABSENT", there.meta.phase == "ABSENT")
    if any(absent):
        whole_project: Kind = "missing_here" if absent[0] else "missing_there"
        return [] if all(absent) else [Difference(project, "council", "Meta", "", whole_project)]
    found = []
    for name, field in sorted(COMPARED.items()):
        ours, theirs = field.read(here), field.read(there)
        for item in sorted({item for item, _ in ours.items() ^ theirs.items()}):
            if field.needs_both and not (item in ours and item in theirs):
                continue
            mine, other = ours.get(item, ""), theirs.get(item, "")
            if mine == digest("legacy-result", other):  # a result without a reference is kept by its hash
                continue
            kind: Kind = "other_value" if mine and other else "missing_there" if mine else "missing_here"
            found.append(Difference(project, field.part, name, item, kind, mine, other))
    return found
