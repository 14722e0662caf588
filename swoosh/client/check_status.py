"""Determines whether a merged task has passed a check. The page and `swoosh report` both use it."""

from enum import StrEnum

from swoosh.state import BoardTask, PullState


class MergedCheckStatus(StrEnum):
    """Says whether and how the project's check command was run on a task's work before it was merged."""

    CHECKED = "checked"
    FLAKY = "flaky"
    """The merge queue's check failed at first, and then passed on the same git tree."""
    UNCHECKED = "unchecked"
    """The project had no check command, or no check was recorded with the merge."""
    AT_FORGE = "merged at the forge"
    """The task was merged at the forge, through its own pull request or another pull request that contains its change.

    So the forge's checks apply, and not SWOOSH's.
    """


def get_merged_check_status(task: BoardTask) -> MergedCheckStatus:
    """Return whether and how the project's check command was run on a merged task.

    A passed check without output is ignored, because such a result is recorded when the project has no check command.
    """
    pull = task.pull_request
    if pull and (pull.state == PullState.MERGED or pull.commit == task.commit) and not task.checks:
        return MergedCheckStatus.AT_FORGE
    passed = [each for each in task.checks or () if each.passed and each.output]
    if not passed:
        return MergedCheckStatus.UNCHECKED
    return MergedCheckStatus.FLAKY if any(each.flaky for each in passed) else MergedCheckStatus.CHECKED
