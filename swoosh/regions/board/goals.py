"""Turns the plan for a goal into tasks.

A goal is a task whose submission proposes other tasks. They are added when the goal is accepted. An acceptance command
that only the planner has named becomes the task's ``proposed_acceptance``, which nobody runs.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Annotated

from msgspec import UNSET, Meta, UnsetType
from msgspec.structs import asdict, replace

from swoosh import limits
from swoosh.catalog import Context, Verdict, passed, refused
from swoosh.inputs import Inputs, Text, check_distinct
from swoosh.regions.board import adding
from swoosh.regions.board.fields import Body, Dependencies, Labels, Paths, Priority, check_ids
from swoosh.regions.board.tasks import replace_tasks
from swoosh.state import PRIORITY_NORMAL, BoardTask, ProposedTask, Tasks


class TaskDraft(Inputs, frozen=True):
    """Describes a task that a plan proposes. ``BoardTask`` explains the fields."""

    id: str
    title: Text
    text: Body = ""
    after: Dependencies = ()
    priority: Priority = PRIORITY_NORMAL
    labels: Labels = ()
    files: Paths = ()
    acceptance: Text | UnsetType = UNSET

    def __post_init__(self) -> None:
        check_ids("id", self.id)
        check_ids("after", *self.after)
        check_distinct("after", self.after)


TaskDrafts = Annotated[tuple[TaskDraft, ...], Meta(max_length=limits.PROPOSED_TASKS_MAX)]


def convert_drafts(drafts: Sequence[TaskDraft]) -> tuple[ProposedTask, ...]:
    """Return the drafts as a goal stores them."""
    return tuple(ProposedTask(**asdict(each)) for each in drafts)


def require_plan_fits(c: Context, plan: Sequence[TaskDraft] | Sequence[ProposedTask]) -> Verdict:
    """Pass if the plan's tasks can be added to the board as it is now, and otherwise refuse."""
    problems = adding.describe_clashes(c.regions.tasks, [(each.id, each.after) for each in plan])
    problems += adding.describe_overflow(c, len({each.id for each in plan}))
    return refused(*problems) if problems else passed(f"{len(plan)} tasks can be added")


def add_planned_tasks(
    board: Tasks, name: str, plan: Sequence[ProposedTask], now_ms: int, *, by_operator: bool
) -> Tasks:
    """Return the board with the tasks of the plan for the goal ``name``, which then lists them in place of a proposal.

    If a stranger may have written the goal, the same holds for its tasks. Their acceptance commands are run only if the
    plan was sent ``by_operator``.
    """
    goal_task = board.entries[name]
    assert goal_task.goal, "only a goal has a plan"
    new = {
        each.id: BoardTask(
            title=each.title,
            text=each.text,
            after=each.after,
            priority=adding.convert_priority(each.priority),
            labels=each.labels or UNSET,
            files=each.files or UNSET,
            outside=goal_task.outside,
            part_of=name,
            acceptance=each.acceptance if by_operator else UNSET,
            proposed_acceptance=UNSET if by_operator else each.acceptance,
        )
        for each in plan
    }
    planned = replace(goal_task, goal=replace(goal_task.goal, proposal=(), added=tuple(new)))
    return adding.append_tasks(replace_tasks(board, [(name, planned)]), new.items(), now_ms)
