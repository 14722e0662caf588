"""What follows from a check that fails before any agent has worked, and how to tell the user."""

from __future__ import annotations

from collections.abc import Iterator
from enum import Enum, auto

from cluster.agents.policy.ecosystems.detection import UsualCheck
from cluster.agents.policy.text import listed
from swoosh.state import TaskRules


class Consequence(Enum):
    """What becomes of a check that has failed in the trial run."""

    TARGET_BROKEN = auto()
    """It passes on the user's branch, so the command is right, and stays."""
    KEEP = auto()
    """The user has chosen it, or it has passed before."""
    ASK = auto()
    DROP = auto()
    """Nobody can be asked. The merger would refuse all work, for a command that the user never chose."""


def consequence(*, passes_on_branch: bool, is_new: bool, can_ask: bool) -> Consequence:
    """Decide about a failed check. It ``is_new`` if SWOOSH has detected it at this start."""
    if passes_on_branch:
        return Consequence.TARGET_BROKEN
    if not is_new:
        return Consequence.KEEP
    return Consequence.ASK if can_ask else Consequence.DROP


def announcement(found: UsualCheck, *, with_setup: bool) -> Iterator[str]:
    """What the user is told about a detected check."""
    how = "Change it with --check 'COMMAND', or --check '' for none."
    yield f"Check: `{found.command}`, found in {found.source}. {how}"
    if found.setup and with_setup:
        yield f"Setup: `{found.setup}`, which it needs. Change it with --setup 'COMMAND', or --setup '' for none."
    if found.ignored_locks and with_setup:
        yield (
            f"The project has lock files of several package managers. SWOOSH neither installs nor updates "
            f"{listed(found.ignored_locks)}. Delete the one that you do not use, or choose with --check and --setup."
        )


def not_installed(found: UsualCheck) -> str:
    """Why a detected check cannot be tried."""
    return (
        f"this project is tested with `{found.command}`, as {found.source} shows, but {listed(found.missing)} is not "
        "on your PATH. No agent was started. Install it, name other commands with --check and --setup, or go without "
        "a check: --check ''"
    )


def unchecked(rules: TaskRules) -> str:
    """What happens without a check."""
    return f"{'pull requests are opened' if rules.delivery else 'work is merged'} WITHOUT A CHECK"


def target_broken(rules: TaskRules, command: str) -> str:
    """The warning if a command passes on the user's branch, and not where agents begin."""
    return (
        f"{rules.target} is broken: `{command}` passes on your branch {rules.base}, and fails with the agents' work. "
        "Find the task with `swoosh report`, and undo it with `swoosh task revert TASK`, or add a task that fixes it."
    )


def fails_already(rules: TaskRules) -> str:
    """Why a detected check cannot be used."""
    return (
        f"`{rules.check}` already fails on your branch {rules.base}, before any agent has worked. Fix it, give it what "
        "it needs with --setup or .worktreeinclude, or name another command with --check. The next start tries it "
        "again."
    )
