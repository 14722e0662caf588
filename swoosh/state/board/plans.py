"""These values say where a task comes from (a plan file, a goal or an issue), and how soon it should begin."""

from __future__ import annotations

import msgspec

from swoosh.state.base import StateValue
from swoosh.state.board.briefs import Brief

PRIORITY_NORMAL, PRIORITY_LOWEST = 2, 4
"""Priorities go from 0, the most urgent, to 4."""
TASK_ORDER_SPACING = 1 << 20
"""Sets the distance between the default ``order`` values of two tasks that were added one after the other.

The distance leaves room to place other tasks between them.
"""


class PlanOrigin(StateValue, frozen=True):
    """Names the plan file that a task comes from, and the task's phase in that file.

    ``digest`` is a hash of the task's text in the file when task and file were last synchronised. ``withdrawn`` means
    that the file no longer lists the task. If a withdrawn task is dropped, that happened because of the file, and not
    by a person's decision.
    """

    file: str
    digest: str = ""
    phase: str = ""
    withdrawn: bool = False


class ProposedTask(StateValue, frozen=True):
    """Describes a task that an agent proposes for a goal. ``BoardTask`` explains the fields."""

    id: str
    title: str
    text: str = ""
    after: tuple[str, ...] = ()
    priority: int = PRIORITY_NORMAL
    labels: tuple[str, ...] = ()
    files: tuple[str, ...] = ()
    acceptance: str | msgspec.UnsetType = msgspec.UNSET


class Goal(StateValue, frozen=True):
    """Marks a task as a goal, whose result is a plan of further tasks.

    ``proposal`` holds the latest proposed tasks until they are approved. ``added`` then lists the ids of the tasks that
    were added. With ``auto_accept``, a proposal needs no approval.

    Since statechart 8, a council's goal is a ``brief``. The task that ``verifies`` a brief is a goal too:
    it has no commit, and stays outside the council's cycles.
    """

    auto_accept: bool = False
    proposal: tuple[ProposedTask, ...] = ()
    added: tuple[str, ...] = ()
    brief: Brief | msgspec.UnsetType = msgspec.UNSET
    verifies: bool | msgspec.UnsetType = msgspec.UNSET


class IssueDetails(StateValue, frozen=True):
    """Records when a task's issue arrived, and the issue's labels and priority as they were sent.

    They are only informational. The ``labels`` of the task itself decide which agents may take it.
    """

    added_ms: int
    labels: tuple[str, ...] = ()
    priority: str | None = None
