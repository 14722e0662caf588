"""Whether a merged task has passed a check. The page and `swoosh report` both ask here."""

from __future__ import annotations

from enum import StrEnum

from msgspec.structs import replace

from swoosh.state import BoardTask, TaskRules


class CheckStatus(StrEnum):
    """What is known of the check with which a task was merged."""

    CHECKED = "checked"
    FLAKY = "flaky"
    """The check failed, and then passed on the same tree."""
    UNCHECKED = "unchecked"
    """The project had no check command, or no check was recorded with the merge."""


def check_status(task: BoardTask, rules: TaskRules) -> CheckStatus:
    """The status of a merged task. A project without a check command passes its checks, but those do not count."""
    without_command = (TaskRules().check_hash, replace(rules, check="").check_hash)
    passed = [each for each in task.checks or () if each.passed and each.rules not in without_command]
    if not passed:
        return CheckStatus.UNCHECKED
    return CheckStatus.FLAKY if any(each.flaky for each in passed) else CheckStatus.CHECKED
