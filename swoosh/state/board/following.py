"""These values record how the target follows the user's branch, and which work the user has taken."""

from __future__ import annotations

from enum import StrEnum

from swoosh.state.base import StateValue


class TakenWork(StateValue, frozen=True):
    """Names the ``commit`` on the user's ``branch`` that contains a copy of the work of a ``merge``, as a squash
    commit does.
    """

    merge: str
    commit: str
    branch: str


class RebuildChoice(StrEnum):
    """Says what a person wants done with merged work when the target is rebuilt."""

    KEEP = "keep"
    """Keep the work on the rebuilt target, and offer it again."""
    TAKEN = "taken"
    """The user's branch already has as much of the work as they want."""
    REDO = "redo"
    DROP = "drop"


class RebuildAnswer(StateValue, frozen=True):
    """Holds a person's ``RebuildChoice`` for a ``commit`` of the target, which is either the merge of a ``task`` or
    a foreign commit.
    """

    commit: str
    choice: str
    task: str = ""


class Following(StateValue, frozen=True):
    """Records how the target follows the user's ``branch``.

    ``version`` counts the transitions that have changed this record.

    ``commit`` contains every commit that the target has received from that branch. A person may have ``requested`` that
    the target be rebuilt, with ``answers``. ``replaced`` are the latest tips that rebuilds have left behind, and
    ``removed`` are the oldest commits below them that the user had removed from their branch.
    """

    branch: str = ""
    commit: str = ""
    version: int = 0
    requested: bool = False
    answers: tuple[RebuildAnswer, ...] = ()
    replaced: tuple[str, ...] = ()
    removed: tuple[str, ...] = ()
