"""Whether a merged task has passed a check. The page and `swoosh report` both ask here."""

from __future__ import annotations

from enum import StrEnum

from swoosh.state import BoardTask, PullState


class CheckStatus(StrEnum):
    """What is known of the check with which a task was merged."""

    CHECKED = "checked"
    FLAKY = "flaky"
    """The check failed, and then passed on the same tree."""
    UNCHECKED = "unchecked"
    """The project had no check command, or no check was recorded with the merge."""
    AT_FORGE = "merged at the forge"
    """The forge has merged its pull request, or another one with its change, so the forge's own checks count."""


def check_status(task: BoardTask) -> CheckStatus:
    """The status of a merged task. Without a check command, a pass is recorded with no output, and does not count."""
    pull = task.pull_request
    if pull and (pull.state == PullState.MERGED or pull.commit == task.commit) and not task.checks:
        return CheckStatus.AT_FORGE
    passed = [each for each in task.checks or () if each.passed and each.output]
    if not passed:
        return CheckStatus.UNCHECKED
    return CheckStatus.FLAKY if any(each.flaky for each in passed) else CheckStatus.CHECKED
