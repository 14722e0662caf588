"""Records the warnings of mergers.

No guard or effect outside this module reads the warnings. They are in the log so that every view has them, on any
machine and after a merger has ended.
"""

from collections.abc import Mapping
from typing import Any

from msgspec import UNSET
from msgspec.structs import replace

from swoosh import limits
from swoosh.catalog import Context, effect, inputs
from swoosh.inputs import Inputs, OptionalText, Text, Word
from swoosh.regions.board.fields import check_commit_hashes, check_task_ids
from swoosh.state import MergeQueue, MergeWarning


@inputs
class WarningKey(Inputs, frozen=True, kw_only=True):
    """Names a warning. A board has at most one for each combination of code and task.

    Any code is accepted, so that a new kind of warning needs no new statechart.
    """

    code: Word
    """A reason code of your choice, such as ``target_broken``. To clear a warning, copy its ``Code`` from
    ``Tasks.Queue.Warnings``."""
    task: str = ""
    """The id of the task that the warning is about, from ``Tasks.Entries``. Empty if it is about the project."""

    def __post_init__(self) -> None:
        if self.task:
            check_task_ids("task", self.task)


@inputs
class WarningReport(WarningKey, frozen=True, kw_only=True):
    """Holds a merger's warning: what has happened, what to do, and the output of a check."""

    text: Text
    """What has happened, as free text."""
    advice: OptionalText = ""
    """What a person should do, as free text. Empty means no advice."""
    detail: OptionalText = ""
    """The output of the check that the warning is about. Empty means none."""
    commit: str = ""
    """The full git hash of the commit that the warning is about, or empty. A warning that is raised again with the same
    value keeps its ``SinceMs``."""

    def __post_init__(self) -> None:
        super().__post_init__()
        if self.commit:
            check_commit_hashes("commit", self.commit)


@effect
def record_warning(c: Context[WarningReport]) -> Mapping[str, Any]:
    """Record a merger's warning, replacing any warning with the same code and task.

    The earlier warning's time is kept if both name the same commit.

    If there are too many warnings, the oldest warning about a task is removed, or else the oldest warning of all.
    """
    board, sent = c.regions.tasks, c.inputs
    queue = board.queue or MergeQueue()
    new = MergeWarning(sent.code, sent.text, sent.advice, sent.detail, sent.task, sent.commit, c.now_ms)
    for old in queue.warnings or ():
        if (old.key, old.commit) == (new.key, new.commit):
            new = replace(new, since_ms=old.since_ms)
    warnings = [*(each for each in queue.warnings or () if each.key != new.key), new]
    if len(warnings) > limits.WARNINGS_KEPT:
        warnings.remove(next((each for each in warnings if each.task), warnings[0]))
    return {"tasks": replace(board, queue=replace(queue, warnings=tuple(warnings)))}


@effect
def clear_warning(c: Context[WarningKey]) -> Mapping[str, Any]:
    """Remove the warning with this code and task, if there is one."""
    board = c.regions.tasks
    queue = board.queue or MergeQueue()
    others = tuple(each for each in queue.warnings or () if each.key != (c.inputs.code, c.inputs.task))
    return {"tasks": replace(board, queue=replace(queue, warnings=others or UNSET))}
