"""Turns the plan for a goal into tasks.

A goal is a task whose submission proposes other tasks. They are added when the goal is accepted. An acceptance command
that only the planner has named becomes the task's ``proposed_acceptance``, which nobody runs.
"""

from collections.abc import Sequence
from typing import Annotated

from msgspec import UNSET, Meta, UnsetType
from msgspec.structs import asdict, replace

from swoosh import limits
from swoosh.catalog import Context, Verdict, passed, refused
from swoosh.inputs import Inputs, Text, check_distinct
from swoosh.regions.board import adding, brief_plans
from swoosh.regions.board.fields import Body, Dependencies, Labels, Paths, Priority, check_task_ids
from swoosh.regions.board.tasks import replace_tasks
from swoosh.state import PRIORITY_NORMAL, BoardTask, ProposedTask, Tasks


class TaskDraft(Inputs, frozen=True):
    """Describes a task in the plan for a goal."""

    id: str
    """An id of your choice, new on the board and unique in the plan: 1 to 64 of a-z, 0-9 and inner hyphens."""
    title: Text
    """The task's title, as free text."""
    text: Body = ""
    """The instructions for the agent, as free text. Empty if the title is enough."""
    after: Dependencies = ()
    """The distinct ids of the tasks that this one depends on, from ``Tasks.Entries`` or from the same plan. Cycles are
    refused."""
    priority: Priority = PRIORITY_NORMAL
    """The priority that you choose, from 0 (most urgent) to 4. 2 is normal."""
    labels: Labels = ()
    """Labels of your choice. A pool of agents takes the task only if it has them all, and ``role:ROLE`` reserves it for
    that role of a council."""
    files: Paths = ()
    """The paths in the repository that you expect the task to change. They are only a hint."""
    acceptance: Text | UnsetType = UNSET
    """A shell command of your choice that must fail before the work and pass after it; missing means none. It is run
    only if an operator sends it with ``TASK_JUDGED``, and is otherwise a suggestion."""

    def __post_init__(self) -> None:
        check_task_ids("id", self.id)
        check_task_ids("after", *self.after)
        check_distinct("after", self.after)


TaskDrafts = Annotated[tuple[TaskDraft, ...], Meta(max_length=limits.PROPOSED_TASKS_MAX)]


def convert_to_proposed_tasks(drafts: Sequence[TaskDraft]) -> tuple[ProposedTask, ...]:
    """Convert the task ``drafts`` in a proposal's inputs to the ``ProposedTask`` values that a goal stores."""
    return tuple(ProposedTask(**asdict(each)) for each in drafts)


def check_plan_can_be_added(c: Context[object], plan: Sequence[adding.HasDependencies]) -> Verdict:
    """Return a passing verdict if the tasks in ``plan``, the plan for a goal, can be added to the board now.

    Otherwise return a refusal with the reasons.
    """
    problems = adding.describe_new_task_problems(c.regions.tasks, [(each.id, each.after) for each in plan])
    problems += adding.describe_task_limit_overflow(c, len({each.id for each in plan}))
    return refused(*problems) if problems else passed(f"{len(plan)} tasks can be added")


def add_planned_tasks(
    board: Tasks, name: str, plan: Sequence[ProposedTask], now_ms: int, *, by_operator: bool
) -> Tasks:
    """Return a copy of ``board`` with the tasks in ``plan`` added for the goal ``name``.

    The goal then lists the added tasks instead of its proposal.

    If the goal is marked as possibly written by a stranger, its tasks are marked too. The tasks' acceptance commands
    take effect only if ``by_operator`` is true, and are otherwise stored as suggestions.
    """
    goal_task = board.entries[name]
    assert goal_task.goal, "only a goal has a plan"
    new = {
        each.id: BoardTask(
            title=each.title,
            text=each.text,
            after=each.after,
            priority=adding.convert_to_stored_priority(each.priority),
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
    board = adding.append_tasks(replace_tasks(board, [(name, planned)]), new.items(), now_ms)
    return brief_plans.apply_accepted_plan(board, name, goal_task.goal.added, now_ms) if goal_task.brief else board
