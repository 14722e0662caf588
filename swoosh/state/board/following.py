"""These values record how the target branch follows the user's branch, and which merged work the user has taken
into their own branch.
"""

from enum import StrEnum

from swoosh.state.base import StateValue


class TakenWork(StateValue, frozen=True):
    """Records that the user has copied merged work into their own branch, for example as a squash commit."""

    merge: str
    """The full hash of the original merge commit."""
    commit: str
    """The full hash of the user's commit that has the copy."""
    branch: str
    """The name of the user's branch, which was ``Tasks.Rules.Base`` at the time."""


class RebuildChoice(StrEnum):
    """Says what a person wants done with merged work when the target is rebuilt."""

    KEEP = "keep"
    """The work stays on the rebuilt target branch, and is offered to the user again."""
    TAKEN = "taken"
    """The user's branch already has as much of the work as the user wants."""
    REDO = "redo"
    DROP = "drop"


class RebuildAnswer(StateValue, frozen=True):
    """Holds a person's choice of what a rebuild does with one commit of the target branch."""

    commit: str
    """The full hash of the task's merge commit, or of a commit that no merger has made."""
    choice: str
    """``keep`` (the work stays on the target), ``taken`` (the user's branch has what they want of it), ``redo`` (leave
    it out and reopen the task) or ``drop`` (leave it out and drop the task)."""
    task: str = ""
    """The id of the merged task. Empty for a commit that no merger has made."""


class Following(StateValue, frozen=True):
    """Records how the target branch follows the user's branch."""

    branch: str = ""
    """The name of the user's branch. Empty until BASE_FOLLOWED or TARGET_REBUILT sets it."""
    commit: str = ""
    """The full hash of a commit of the user's branch that contains everything that the target branch has received from
    there, or empty."""
    version: int = 0
    """Counts BASE_FOLLOWED, WORK_LOCATED, TARGET_REBUILD_REQUESTED and TARGET_REBUILT. Each of them must send the
    current value as ``version``."""
    requested: bool = False
    """True from a person's TARGET_REBUILD_REQUESTED until TARGET_REBUILT."""
    answers: tuple[RebuildAnswer, ...] = ()
    """The person's choices for the requested rebuild, at most one for each commit."""
    replaced: tuple[str, ...] = ()
    """The full hashes of the latest 16 tips of the target branch that rebuilds have replaced."""
    removed: tuple[str, ...] = ()
    """The full hashes of the oldest commits below those tips that the user had removed from their branch."""
