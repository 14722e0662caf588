"""Tells the user how plan files were read, and what syncing them changes on the board."""

from collections.abc import Iterator, Mapping, Sequence

from cluster.agents.policy.plans.large_phases import order_large_phases
from cluster.agents.policy.plans.model import Plan, PlanItem, PlanItemState
from cluster.agents.policy.plans.sync import PlanSyncDecision, SyncChangeKind, format_plan_notice
from cluster.agents.policy.plans.tests_first import join_test_first_groups
from cluster.common.text import format_count_with_noun, format_name_list, to_one_line, to_short_line
from swoosh.state import PRIORITY_NORMAL, BoardTask

SHOWN_NOTES_MAX = 20
_LISTED_TASKS_MAX = 8


def describe_parsed_plan(plan: Plan, *, all_notes: bool = False) -> Iterator[str]:
    """Yield lines with a plan's format, its numbers of tasks and phases, and the reader's notes."""
    (plan,) = join_test_first_groups([plan], {})
    still_open = order_large_phases([item for item in plan.items if item.is_open], {}, may_revise=False)
    names = {item.id for item in still_open}
    phases = {item.phase for item in still_open if item.phase}
    tasks = format_count_with_noun(len(still_open), "task") + (
        f" in {format_count_with_noun(len(phases), 'phase')}" if phases else ""
    )
    if not still_open:
        tasks = "all its items are ticked off, so it adds no task"
    else:
        tasks += f", {sum(names.isdisjoint(item.after) for item in still_open):,} of which can begin first"
        if closed := sum(item.state not in (PlanItemState.OPEN, PlanItemState.JOINED) for item in plan.items):
            tasks += f"; {format_count_with_noun(closed, 'item')} not open"
    yield f"{plan.name} was read as {plan.format}: {tasks}."
    shown = plan.notes if all_notes else plan.notes[:SHOWN_NOTES_MAX]
    yield from (f"  {to_one_line(str(note))}" for note in shown)
    if more := len(plan.notes) - len(shown):
        yield f"  `swoosh up --dry-run` shows {format_count_with_noun(more, 'more note')}."


def format_plan_outline(items: Sequence[PlanItem]) -> Iterator[str]:
    """Yield lines that list the open items in order below their phases, with the dependencies of each."""
    phase = ""
    for item in (item for item in items if item.is_open):
        if item.phase != phase:
            phase = item.phase
            yield f"{to_one_line(phase) or 'In no phase'}:"
        yield f"  {item.id}: {to_short_line(item.title)}"
        priority = [str(item.priority)] if item.priority != PRIORITY_NORMAL else []
        for what, values in {
            "after": item.after,
            "priority": priority,
            "labels": item.labels,
            "files": item.files,
        }.items():
            if values:
                yield f"      {what}: {to_one_line(format_name_list(values))}"
        if item.acceptance:
            yield f"      acceptance: {to_one_line(item.acceptance)}"


def format_sync_changes(sync: PlanSyncDecision) -> str:
    """Summarize how a plan sync changes the board's tasks, such as "added otter; dropped heron, walrus".

    Return an empty string if the user would notice no change.
    """
    return "; ".join(
        f"{change} {format_name_list(names, _LISTED_TASKS_MAX)}" for change, names in sync.changes.items() if names
    )


def format_sync_preview(sync: PlanSyncDecision, board: Mapping[str, BoardTask]) -> Iterator[str]:
    """Yield lines that describe how syncing the plan files would change the tasks on ``board``."""
    if not board:
        yield f"It would add {format_count_with_noun(len(sync.changes[SyncChangeKind.ADDED]), 'task')}."
    elif any(sync.changes.values()):
        yield "On the board, these tasks would be:"
        yield from (f"  {change}: {format_name_list(names)}" for change, names in sync.changes.items() if names)
    else:
        yield "No task on the board would change."
    yield from (*map(format_plan_notice, sync.notices), *sync.remarks)
