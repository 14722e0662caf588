"""These values record how the target follows the user's branch, and which work the user has taken."""

from __future__ import annotations

from enum import StrEnum

from swoosh.state.base import Item


class TakenWork(Item, frozen=True):
    """The ``commit`` of the user's ``branch`` that has a copy of the work of a ``merge``, as a squash does."""

    merge: str
    commit: str
    branch: str


class RebuildChoice(StrEnum):
    """What a person wants for merged work when the target is rebuilt."""

    KEEP = "keep"
    """Carry it over, and offer it again."""
    TAKEN = "taken"
    """Their branch has as much of it as they want."""
    REDO = "redo"
    DROP = "drop"


class RebuildAnswer(Item, frozen=True):
    """A value of ``RebuildChoice`` for a ``commit`` of the target: the merge of a ``task``, or a foreign commit."""

    commit: str
    choice: str
    task: str = ""


class Following(Item, frozen=True):
    """How the target follows the user's ``branch``. ``version`` counts the steps that have changed this record.

    ``commit`` contains every commit that the target has got from that branch. A person may have ``requested`` that the
    target be rebuilt, with ``answers``. ``replaced`` are the latest tips that rebuilding has left behind, and
    ``removed`` the oldest commits below them that the user had taken out of their branch.
    """

    branch: str = ""
    commit: str = ""
    version: int = 0
    requested: bool = False
    answers: tuple[RebuildAnswer, ...] = ()
    replaced: tuple[str, ...] = ()
    removed: tuple[str, ...] = ()
