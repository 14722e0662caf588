"""These values say where a task comes from (a plan file, a goal or an issue), and how soon it should begin."""

import msgspec

from swoosh.state.base import StateValue
from swoosh.state.board.briefs import Brief

PRIORITY_NORMAL, PRIORITY_LOWEST = 2, 4
"""Priorities go from 0, the most urgent, to 4."""
TASK_ORDER_SPACING = 1 << 20
"""Sets the distance between the default ``order`` values of two tasks that were added one after the other.

The distance leaves room to place other tasks between them.
"""
ISSUE_CLOSED_REASON = "its issue was closed"
"""A task is dropped with this note. Nothing else records that its issue was the cause, so never reword it."""
ISSUE_REOPENED_REASON = "its issue was opened again"


class PlanOrigin(StateValue, frozen=True):
    """Names the plan file that a task comes from."""

    file: str
    """The path of the plan file."""
    digest: str = ""
    """An opaque hash of the task's text in the file when task and file were last synchronised, or empty."""
    phase: str = ""
    """The name of the task's phase in that file, or empty. It is not a phase of the statechart."""
    withdrawn: bool = False
    """True if the file no longer lists the task. If such a task is dropped, that happened because of the file, and not
    by a person's decision."""


class ProposedTask(StateValue, frozen=True):
    """Describes a task that an agent proposes for a goal."""

    id: str
    """The id that the task will have on the board."""
    title: str
    """The title of the task."""
    text: str = ""
    """The instructions for the agent, or empty."""
    after: tuple[str, ...] = ()
    """The ids of the tasks that it depends on, in the same plan or on the board."""
    priority: int = PRIORITY_NORMAL
    """From 0, the most urgent, to 4. The normal priority is 2."""
    labels: tuple[str, ...] = ()
    """The labels that an agent's pool needs for the task. ``role:NAME`` assigns it to a council role."""
    files: tuple[str, ...] = ()
    """The paths that the task will probably touch."""
    acceptance: str | msgspec.UnsetType = msgspec.UNSET
    """The acceptance command that the planner suggests, if any. It becomes the task's ``ProposedAcceptance``."""


class Goal(StateValue, frozen=True):
    """Marks a task as a goal, whose result is a plan of further tasks."""

    auto_accept: bool = False
    """True if a proposed plan needs no approval, unless its submission has holds."""
    proposal: tuple[ProposedTask, ...] = ()
    """The tasks that TASK_DONE or BRIEF_PLANNED has proposed last. Empty once the plan is accepted."""
    added: tuple[str, ...] = ()
    """The ids of the tasks that the accepted plan has added. A brief also lists those that remain of earlier plans."""
    brief: Brief | msgspec.UnsetType = msgspec.UNSET
    """Present if the goal is a council's design brief, from BRIEF_ADDED. Since statechart 8."""
    verifies: bool | msgspec.UnsetType = msgspec.UNSET
    """True if the task verifies the brief that it is ``PartOf``, and otherwise missing. Such a task has no commit, and
    stays outside the council's cycles."""


class IssueDetails(StateValue, frozen=True):
    """Records details of a task's issue. They are only informational."""

    added_ms: int
    """When the issue was added to the board, in ms since 1970."""
    labels: tuple[str, ...] = ()
    """The issue's labels as they were sent. The task's own ``Labels`` decide which agents may take it."""
    priority: str | None = None
    """The issue's priority as it was sent, or null. It is a word, unlike the task's own ``Priority``."""


class IssueVersion(StateValue, frozen=True):
    """Records a task's issue as it was last ingested. A removed task keeps only ``Key`` and ``Repository``."""

    key: str = ""
    """A hash of what tells the issue from others: its number, or else its address, or else its whole content."""
    repository: str = ""
    """A hash of the name of the issue's repository, if the project has no repository. Otherwise it is empty."""
    title: str = ""
    """A hash of the issue's title."""
    text: str = ""
    """A hash of the issue's text."""
    labels: str = ""
    """A hash of the issue's labels."""
    priority: str = ""
    """A hash of the issue's priority."""
    closed: bool = False
    """Whether the issue is closed."""
    updated_ms: int = 0
    """The issue's ``updated_at``, in ms since 1970, or 0 if none was sent."""
    received_ms: int = 0
    """When this version reached the cluster, in ms since 1970. It orders versions with the same ``updated_at``."""
    revision: int = 0
    """Counts the earlier versions."""
