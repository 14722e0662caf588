"""These values record how the target branch follows the user's branch, and which merged work the user has taken
into their own branch.
"""

from __future__ import annotations

from enum import StrEnum

from swoosh.state.base import StateValue


class TakenWork(StateValue, frozen=True):
    """Records that the user has copied merged work into their own ``branch``, for example as a squash commit.

    ``merge`` is the original merge commit, and ``commit`` is the copy.
    """

    merge: str
    commit: str
    branch: str


class RebuildChoice(StrEnum):
    """Says what a person wants done with merged work when the target is rebuilt."""

    KEEP = "keep"
    """The work stays on the rebuilt target branch, and is offered to the user again."""
    TAKEN = "taken"
    """The user's branch already has as much of the work as the user wants."""
    REDO = "redo"
    DROP = "drop"


class RebuildAnswer(StateValue, frozen=True):
    """Holds a person's ``RebuildChoice`` for one ``commit`` of the target branch.

    That commit is either the merge commit of ``task``, or a commit that no merger has made.
    """

    commit: str
    choice: str
    task: str = ""


class Following(StateValue, frozen=True):
    """Records how the target branch follows the user's ``branch``.

    ``version`` counts the transitions that have changed this record. ``commit`` is a commit of the user's branch that
    contains everything that the target branch has received from there. ``requested`` is true if a person has asked for
    a rebuild of the target branch, and ``answers`` has that person's choices. ``replaced`` lists the latest tips of the
    target branch that rebuilds have replaced. ``removed`` lists the oldest commits below those tips that the user had
    removed from their branch.
    """

    branch: str = ""
    commit: str = ""
    version: int = 0
    requested: bool = False
    answers: tuple[RebuildAnswer, ...] = ()
    replaced: tuple[str, ...] = ()
    removed: tuple[str, ...] = ()
