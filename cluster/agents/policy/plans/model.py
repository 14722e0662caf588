"""Defines the common model of a plan. The readers in ``plans/`` convert every plan format to it."""

from enum import StrEnum

from msgspec import Struct

from swoosh.state import PRIORITY_NORMAL

PHASE_INTRODUCTION_PREFIX = "About its phase:\n\n"
"""The description of a plan's phase is appended to the text of every item in that phase. It begins with this prefix."""


class PlanFormat(StrEnum):
    """Lists the plan formats that SWOOSH reads. Each value completes the sentence "PLAN.md was read as ..."."""

    CHECKLIST = "a checklist"
    SPEC_KIT = "a Spec Kit task list"
    KIRO = "a Kiro task list"
    BACKLOG = "Backlog.md tasks"
    TASK_MASTER = "Task Master tasks"
    BEADS = "beads issues"
    TASK_FILES = "task files"


class PlanItemState(StrEnum):
    """Lists the states that an item can have in a plan file. Only open items become tasks."""

    OPEN = "open"
    DONE = "done"
    CANCELLED = "cancelled"
    DEFERRED = "deferred"
    """The plan item is postponed, or depends on a postponed item."""
    JOINED = "joined"
    """The item belongs to a ``JointlyMergedItems`` group, whose work is done in one task."""


class PlanItem(Struct, frozen=True):
    """Holds one item of a plan file, from which a ``BoardTask`` is made.

    ``id`` and ``after`` hold task ids for the board.

    ``after`` includes the dependencies that the plan's order implies, and may name items that are not open.
    ``former_id`` is the item's id under earlier versions of SWOOSH, which read every Markdown file as a plain
    checklist. It is None if the id has not changed.

    If ``id`` does not show all of the title or name from which it comes, ``spare_id`` tells the item from others with
    that id. distinct_ids.py may swap the two.

    In a plan with large phases, ``stage`` counts them from 1, and ``after`` lacks their order (large_phases.py).
    """

    id: str
    title: str
    text: str = ""
    after: tuple[str, ...] = ()
    priority: int = PRIORITY_NORMAL
    labels: tuple[str, ...] = ()
    files: tuple[str, ...] = ()
    phase: str = ""
    state: PlanItemState = PlanItemState.OPEN
    file: str = ""
    line: int | None = None
    former_id: str | None = None
    acceptance: str = ""
    spare_id: str | None = None
    stage: int = 0

    @property
    def is_open(self) -> bool:
        return self.state is PlanItemState.OPEN


class PlanParserNote(Struct, frozen=True):
    """Reports something in a plan file that the parser did not understand, or had to decide by itself."""

    file: str
    line: int | None
    text: str

    def __str__(self) -> str:
        return _prefix_with_location(self.file, self.line, self.text)


class JointlyMergedItems(Struct, frozen=True):
    """Holds the ids of plan ``items`` that can only be merged together.

    The items in ``tests`` write tests, which fail the check until the other items are done.
    """

    items: tuple[str, ...]
    tests: tuple[str, ...]

    @property
    def joined_task_id(self) -> str:
        """This is the id of the single task that the group's items become."""
        return next(name for name in reversed(self.items) if name not in self.tests)


class Plan(Struct, frozen=True):
    """Holds all items of one plan file or folder in their order, regardless of their state."""

    name: str
    format: PlanFormat
    items: tuple[PlanItem, ...]
    notes: tuple[PlanParserNote, ...] = ()
    groups: tuple[JointlyMergedItems, ...] = ()


class PlanError(ValueError):
    """A plan is invalid. ``line`` is None if the cause concerns the file as a whole."""

    def __init__(self, file: str, line: int | None, cause: str) -> None:
        super().__init__(_prefix_with_location(file, line, cause))
        self.file = file
        self.line = line
        self.cause = cause


def format_plan_location(file: str, line: int | None) -> str:
    """Format a file and line as editors and terminals understand them: ``PLAN.md:12``."""
    return file if line is None else f"{file}:{line}"


def _prefix_with_location(file: str, line: int | None, text: str) -> str:
    return f"{format_plan_location(file, line)}: {text}" if file else text
