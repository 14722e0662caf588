"""Determines whether a merged task has passed a check. The page and `swoosh report` both use it."""

from __future__ import annotations

from enum import StrEnum

from swoosh.state import BoardTask, PullState


class MergedCheckStatus(StrEnum):
    """Says whether and how a task was checked when it was merged."""

    CHECKED = "checked"
    FLAKY = "flaky"
    """The check failed, and then passed on the same tree."""
    UNCHECKED = "unchecked"
    """The project had no check command, or no check was recorded with the merge."""
    AT_FORGE = "merged at the forge"
    """The forge merged the task's pull request, or another one that contains its change, so the forge's own checks
    count.
    """


def get_merged_check_status(task: BoardTask) -> MergedCheckStatus:
    """Return the check status of a merged task.

    A pass without output does not count, because it is recorded when there is no check command.
    """
    pull = task.pull_request
    if pull and (pull.state == PullState.MERGED or pull.commit == task.commit) and not task.checks:
        return MergedCheckStatus.AT_FORGE
    passed = [each for each in task.checks or () if each.passed and each.output]
    if not passed:
        return MergedCheckStatus.UNCHECKED
    return MergedCheckStatus.FLAKY if any(each.flaky for each in passed) else MergedCheckStatus.CHECKED
