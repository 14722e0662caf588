"""These values say where a task comes from (a plan file, a goal or an issue), and how soon it should begin."""

from __future__ import annotations

import msgspec

from swoosh.state.base import Item

PRIORITY_NORMAL, PRIORITY_LOWEST = 2, 4
"""Priorities go from 0, the most urgent, to 4."""
ORDER_STEP = 1 << 20
"""The distance between the places of two tasks that were added one after the other. Others fit in between."""


class PlanOrigin(Item, frozen=True):
    """The plan file that a task comes from, and its phase there.

    ``digest`` identifies what the file said when the task last followed it. ``withdrawn`` says that the file
    no longer asks for the task. If the task is dropped, the file is the reason, and not a person.
    """

    file: str
    digest: str = ""
    phase: str = ""
    withdrawn: bool = False


class ProposedTask(Item, frozen=True):
    """A task that an agent proposes for a goal; see ``BoardTask``."""

    id: str
    title: str
    text: str = ""
    after: tuple[str, ...] = ()
    priority: int = PRIORITY_NORMAL
    labels: tuple[str, ...] = ()
    files: tuple[str, ...] = ()
    acceptance: str | msgspec.UnsetType = msgspec.UNSET


class Goal(Item, frozen=True):
    """Marks a task whose result is a plan. Its latest ``proposal`` stays until it is approved, and is then ``added``.

    With ``auto_accept``, a proposal needs no approval.
    """

    auto_accept: bool = False
    proposal: tuple[ProposedTask, ...] = ()
    added: tuple[str, ...] = ()


class IssueDetails(Item, frozen=True):
    """When a task's issue arrived, and its labels and priority as they were sent.

    They only inform. The ``labels`` of the task itself decide which agents may take it.
    """

    added_ms: int
    labels: tuple[str, ...] = ()
    priority: str | None = None
