"""What mergers want people to know: warnings, and the causes of delays. Statechart 6 adds these rules.

No other rule reads them. They are in the log so that every view has them, on any machine and after a merger has ended.

This is the same region as tasks.py.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from msgspec import UNSET
from msgspec.structs import replace

from swoosh import limits
from swoosh.catalog import Context, effect, inputs
from swoosh.inputs import Inputs, OptionalText, Text, Word
from swoosh.regions import tasks
from swoosh.state import MergeQueue, MergeWarning


@inputs
class WarningKey(Inputs, frozen=True, kw_only=True):
    """The reason ``code`` of a warning, and the ``task`` that it is about, if any.

    Any code is accepted, so that a new kind of warning needs no new statechart.
    """

    code: Word
    task: str = ""

    def __post_init__(self) -> None:
        if self.task:
            tasks.check_ids("task", self.task)


@inputs
class WarningReport(WarningKey, frozen=True, kw_only=True):
    """A merger's warning; see ``MergeWarning``."""

    text: Text
    advice: OptionalText = ""
    detail: OptionalText = ""
    commit: str = ""

    def __post_init__(self) -> None:
        super().__post_init__()
        if self.commit:
            tasks.check_commit("commit", self.commit)


@inputs
class DelayWithCause(tasks.TaskDelay, frozen=True):
    """Why an accepted commit is not merged yet, and the reason code; empty if nothing is in the way any more."""

    cause: Word | None = None


@effect
def record_warning(c: Context) -> Mapping[str, Any]:
    """Record the warning, in place of one with the same code and task. With the same commit, its time stays."""
    sent = c.inputs
    times = (each.since_ms for each in _warnings(c) if (each.key, each.commit) == ((sent.code, sent.task), sent.commit))
    since_ms = next(times, c.now_ms)
    return _replaced(c, MergeWarning(sent.code, sent.text, sent.advice, sent.detail, sent.task, sent.commit, since_ms))


@effect
def clear_warning(c: Context) -> Mapping[str, Any]:
    """Remove the warning with this code and task, if there is one."""
    return _replaced(c)


@effect
def delay_merge_v2(c: Context) -> Mapping[str, Any]:
    """Record why the work has to wait."""
    sent = c.inputs
    return tasks._put(c, [(sent.task, replace(tasks._task(c), delay=sent.reason, delay_cause=sent.cause or UNSET))])


def _warnings(c: Context) -> tuple[MergeWarning, ...]:
    return (c.regions.tasks.queue or MergeQueue()).warnings or ()


def _replaced(c: Context, *new: MergeWarning) -> Mapping[str, Any]:
    """The board with ``new`` in place of the named warning. Of too many, the oldest about a task goes first."""
    board = c.regions.tasks
    warnings = [*(each for each in _warnings(c) if each.key != (c.inputs.code, c.inputs.task)), *new]
    if len(warnings) > limits.WARNINGS_KEPT:
        warnings.remove(next((each for each in warnings if each.task), warnings[0]))
    return {"tasks": replace(board, queue=replace(board.queue or MergeQueue(), warnings=tuple(warnings) or UNSET))}
