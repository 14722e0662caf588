"""Collects what agents have written for the user: reviewers' remarks on work that they approve, and further work.

A reviewer is asked to mark a warning, but may not do so. So its other remarks are listed too, after all else.
"""

from collections.abc import Iterator, Mapping
from enum import StrEnum

import msgspec

from cluster.agents.policy.rules import APPROVALS_LOWERED_REASON
from cluster.common.text import to_one_line
from swoosh.state import BoardTask


class AgentNoteKind(StrEnum):
    """Says what a note is. The most important kind comes first."""

    WARNING = "warning"
    FURTHER_WORK = "further_work"
    COMMENT = "comment"


_LABEL_BY_KIND = {
    AgentNoteKind.WARNING: "Reviewer's warning",
    AgentNoteKind.FURTHER_WORK: "Further work",
    AgentNoteKind.COMMENT: "Reviewer's comment",
}


class AgentNote(msgspec.Struct, frozen=True):
    """Holds one line that a task's worker or reviewer has written for the user. ``label`` is ``kind`` in words."""

    task: str
    kind: AgentNoteKind
    label: str
    text: str


def list_agent_notes(tasks: Mapping[str, BoardTask]) -> list[AgentNote]:
    """List the notes on the submissions of ``tasks``, by importance, and then the newest first."""
    notes = [
        AgentNote(name, kind, _LABEL_BY_KIND[kind], to_one_line(text))
        for name in sorted(tasks, key=lambda name: -tasks[name].since_ms)
        for kind, text in _read_notes(tasks[name])
    ]
    return [note for kind in AgentNoteKind for note in notes if note.kind is kind]


def _read_notes(task: BoardTask) -> Iterator[tuple[AgentNoteKind, str]]:
    from cluster.agents.policy.attempts.replies import parse_further_work, parse_warnings
    from swoosh.regions.board.verdicts import APPROVE

    yield from ((AgentNoteKind.FURTHER_WORK, each) for each in parse_further_work(task.note))
    for verdict in task.verdicts.values():
        if verdict.verdict != APPROVE or verdict.reason in ("", APPROVALS_LOWERED_REASON):
            continue
        if warnings := parse_warnings(verdict.reason):
            yield from ((AgentNoteKind.WARNING, each) for each in warnings)
        else:
            yield AgentNoteKind.COMMENT, verdict.reason
