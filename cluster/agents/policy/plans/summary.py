"""Tells the user how plans were read, and what a sync changes."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from cluster.agents.policy.plans.model import ItemState, Plan, PlanItem
from cluster.agents.policy.plans.sync import Change, Sync, notice_line
from cluster.agents.policy.plans.tests_first import with_groups_joined
from cluster.agents.policy.text import counted, listed, one_line, short_line
from swoosh.state import PRIORITY_NORMAL, BoardTask

NOTES_SHOWN = 20
_NAMED_MAX = 8


def how_read(plan: Plan, *, all_notes: bool = False) -> Iterator[str]:
    """The format of a plan, its numbers, and what the reader has noted."""
    (plan,) = with_groups_joined([plan], {})
    still_open = [item for item in plan.items if item.is_open]
    names, phases = {item.id for item in still_open}, {item.phase for item in still_open if item.phase}
    tasks = counted(len(still_open), "task") + (f" in {counted(len(phases), 'phase')}" if phases else "")
    if not still_open:
        tasks = "all its items are ticked off, so it adds no task"
    else:
        tasks += f", {sum(names.isdisjoint(item.after) for item in still_open):,} of which can begin first"
        if closed := sum(item.state not in (ItemState.OPEN, ItemState.JOINED) for item in plan.items):
            tasks += f"; {counted(closed, 'item')} not open"
    yield f"{plan.name} was read as {plan.format}: {tasks}."
    shown = plan.notes if all_notes else plan.notes[:NOTES_SHOWN]
    yield from (f"  {one_line(str(note))}" for note in shown)
    if more := len(plan.notes) - len(shown):
        yield f"  `swoosh up --dry-run` shows {counted(more, 'more note')}."


def outline(items: Sequence[PlanItem]) -> Iterator[str]:
    """The open items in their order, below their phases, with what each waits for."""
    phase = ""
    for item in (item for item in items if item.is_open):
        if item.phase != phase:
            phase = item.phase
            yield f"{one_line(phase) or 'In no phase'}:"
        yield f"  {item.id}: {short_line(item.title)}"
        priority = [str(item.priority)] * (item.priority != PRIORITY_NORMAL)
        for what, values in {
            "after": item.after,
            "priority": priority,
            "labels": item.labels,
            "files": item.files,
        }.items():
            if values:
                yield f"      {what}: {one_line(listed(values))}"
        if item.acceptance:
            yield f"      acceptance: {one_line(item.acceptance)}"


def changes_text(sync: Sync) -> str:
    """Such as "added otter; dropped heron, walrus". Empty if the user would notice nothing."""
    return "; ".join(f"{change} {listed(names, _NAMED_MAX)}" for change, names in sync.changes.items() if names)


def preview(sync: Sync, board: Mapping[str, BoardTask]) -> Iterator[str]:
    """What a sync would do to a board."""
    if not board:
        yield f"It would add {counted(len(sync.changes[Change.ADDED]), 'task')}."
    elif any(sync.changes.values()):
        yield "On the board, these tasks would be:"
        yield from (f"  {change}: {listed(names)}" for change, names in sync.changes.items() if names)
    else:
        yield "No task on the board would change."
    yield from (*map(notice_line, sync.notices), *sync.remarks)
