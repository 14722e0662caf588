"""What follows from a check that fails before any agent has worked, and how to tell the user."""

from __future__ import annotations

from enum import Enum, auto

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
