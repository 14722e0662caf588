"""A plan as the readers in ``plans/`` give it: one model for all formats."""

from __future__ import annotations

from enum import StrEnum

from msgspec import Struct

from swoosh.state import PRIORITY_NORMAL

ABOUT_PHASE = "About its phase:\n\n"
"""Begins the last part of an item's text, which all items of its phase have."""


class PlanFormat(StrEnum):
    """The formats that SWOOSH reads. A value completes the sentence "PLAN.md was read as ..."."""

    CHECKLIST = "a checklist"
    SPEC_KIT = "a Spec Kit task list"
    KIRO = "a Kiro task list"
    BACKLOG = "Backlog.md tasks"
    TASK_MASTER = "Task Master tasks"
    BEADS = "beads issues"
    TASK_FILES = "task files"


class ItemState(StrEnum):
    """What the plan says about an item. Only open items become tasks."""

    OPEN = "open"
    DONE = "done"
    CANCELLED = "cancelled"
    DEFERRED = "deferred"
    """It is put off, or waits for an item that is."""
    JOINED = "joined"
    """The task of its ``ItemGroup`` does its work."""


class PlanItem(Struct, frozen=True):
    """One item of a plan; see ``BoardTask``. ``id`` and ``after`` are ids for the board.

    ``after`` includes what the order of the plan implies, and may name items that are not open. ``former_id`` is the id
    that the item got when SWOOSH read every Markdown file as a plain checklist, if that id was another.
    """

    id: str
    title: str
    text: str = ""
    after: tuple[str, ...] = ()
    priority: int = PRIORITY_NORMAL
    labels: tuple[str, ...] = ()
    files: tuple[str, ...] = ()
    phase: str = ""
    state: ItemState = ItemState.OPEN
    file: str = ""
    line: int | None = None
    former_id: str | None = None
    acceptance: str = ""

    @property
    def is_open(self) -> bool:
        return self.state is ItemState.OPEN


class Note(Struct, frozen=True):
    """Something in a plan that was not understood, or that the reader had to decide."""

    file: str
    line: int | None
    text: str

    def __str__(self) -> str:
        return _located(self.file, self.line, self.text)


class ItemGroup(Struct, frozen=True):
    """The ids of ``items`` that can only be merged together, because the ``tests`` among them fail without the rest."""

    items: tuple[str, ...]
    tests: tuple[str, ...]

    @property
    def task(self) -> str:
        """The id of the one task that they become."""
        return next(name for name in reversed(self.items) if name not in self.tests)


class Plan(Struct, frozen=True):
    """The items of one file or folder in their order, whatever their state."""

    name: str
    format: PlanFormat
    items: tuple[PlanItem, ...]
    notes: tuple[Note, ...] = ()
    groups: tuple[ItemGroup, ...] = ()


class PlanError(ValueError):
    """A plan is refused. ``line`` is None if the cause is the file as a whole."""

    def __init__(self, file: str, line: int | None, cause: str) -> None:
        super().__init__(_located(file, line, cause))
        self.file, self.line, self.cause = file, line, cause


def place(file: str, line: int | None) -> str:
    """A place as editors and terminals understand it: ``PLAN.md:12``."""
    return file if line is None else f"{file}:{line}"


def _located(file: str, line: int | None, text: str) -> str:
    return f"{place(file, line)}: {text}" if file else text
