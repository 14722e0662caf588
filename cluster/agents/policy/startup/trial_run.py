"""Decides what happens if the check command fails in its trial run, and formats the messages for the user.

The trial run takes place before any agent has worked.
"""

from __future__ import annotations

from collections.abc import Iterator
from enum import Enum, auto

from cluster.agents.policy.ecosystems.detection import DetectedCheckCommand
from cluster.agents.policy.text import format_name_list
from swoosh.state import TaskRules


class FailedTrialDecision(Enum):
    """Says what happens to a check command that has failed in the trial run."""

    TARGET_BROKEN = auto()
    """The check passes on the user's branch, so the check command is correct and is kept. The target branch is
    broken.
    """
    KEEP = auto()
    """The check command is kept, because the user has chosen it or it has passed before."""
    ASK = auto()
    DROP = auto()
    """The detected check command is dropped, because no user is there to confirm it.

    Otherwise the merger would refuse all work because of a command that the user never chose.
    """


def decide_after_failed_trial(*, passes_on_branch: bool, is_new: bool, can_ask: bool) -> FailedTrialDecision:
    """Decide whether to keep or drop a check command that has failed its trial run, or to ask the user.

    ``is_new`` says that SWOOSH has detected the command during this start of `swoosh up`.
    """
    if passes_on_branch:
        return FailedTrialDecision.TARGET_BROKEN
    if not is_new:
        return FailedTrialDecision.KEEP
    return FailedTrialDecision.ASK if can_ask else FailedTrialDecision.DROP


def describe_detected_check(found: DetectedCheckCommand, *, with_setup: bool) -> Iterator[str]:
    """Yield the lines that tell the user about a detected check and its setup."""
    how = "Change it with --check 'COMMAND', or --check '' for none."
    yield f"Check: `{found.command}`, found in {found.source}. {how}"
    if found.setup and with_setup:
        yield f"Setup: `{found.setup}`, which it needs. Change it with --setup 'COMMAND', or --setup '' for none."
    if found.ignored_locks and with_setup:
        yield (
            f"The project has lock files of several package managers. SWOOSH neither installs nor updates "
            f"{format_name_list(found.ignored_locks)}. Delete the one that you do not use, "
            "or choose with --check and --setup."
        )


def format_missing_programs_error(found: DetectedCheckCommand) -> str:
    """Format the error that a detected check cannot be tried because programs are not installed."""
    return (
        f"this project is tested with `{found.command}`, as {found.source} shows, "
        f"but {format_name_list(found.missing)} is not "
        "on your PATH. No agent was started. Install it, name other commands with --check and --setup, or go without "
        "a check: --check ''"
    )


def format_no_check_warning(rules: TaskRules) -> str:
    """Format the warning that work is merged or delivered without a check."""
    return f"{'pull requests are opened' if rules.delivery else 'work is merged'} WITHOUT A CHECK"


def format_broken_target_warning(rules: TaskRules, command: str) -> str:
    """Format the warning that a command passes on the user's branch but fails on the target."""
    return (
        f"{rules.target} is broken: `{command}` passes on your branch {rules.base}, and fails with the agents' work. "
        "Find the task with `swoosh report`, and undo it with `swoosh task revert TASK`, or add a task that fixes it."
    )


def format_check_already_failing_error(rules: TaskRules) -> str:
    """Format the error that a detected check cannot be used because it already fails on the user's branch."""
    return (
        f"`{rules.check}` already fails on your branch {rules.base}, before any agent has worked. Fix it, give it what "
        "it needs with --setup or .worktreeinclude, or name another command with --check. The next start tries it "
        "again."
    )
