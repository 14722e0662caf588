"""Counts the tokens and cost that agents use, and enforces the budgets.

An attempt's usage is added to the task, the day and the project as it is reported, both with heartbeats and at the
attempt's end. No claim is accepted while a budget is spent. A task that has spent its own budget is STUCK whenever it
would otherwise be OPEN.
"""

from collections.abc import Mapping
from typing import Annotated, Any

from msgspec import UNSET, Meta, UnsetType
from msgspec.structs import asdict, replace

from swoosh import budgets, limits
from swoosh.catalog import Context, Verdict, effect, guard, inputs, passed, refused
from swoosh.inputs import HasTask, Inputs
from swoosh.regions.board.fields import Amount
from swoosh.regions.board.tasks import replace_tasks, store_proposal_task
from swoosh.state import BoardTask, Budget, TaskRules, Tasks, Usage, UsageTotal, Wait, WaitCause

# --- counting ---------------------------------------------------------------------------------------------------------


class UsageReport(Inputs, frozen=True):
    """Reports what an attempt has used. A figure that is left out is unknown."""

    input_tokens: Amount | None = None
    """The input tokens that the agent reports, including ``cached_tokens``. Null means unknown."""
    output_tokens: Amount | None = None
    """The output tokens that the agent reports. Null means unknown."""
    cached_tokens: Amount | None = None
    """How many of the input tokens the agent reports as cached. Null means unknown."""
    cost_micros: Amount | None = None
    """The cost that the agent reports, in millionths of a US dollar. Null means unknown."""

    @property
    def usage(self) -> Usage:
        """Convert this report to the ``Usage`` that the state stores."""
        return Usage(**asdict(self))


def store_task_with_added_usage(c: Context[HasTask], task: BoardTask, more: UsageTotal, used_at_ms: int) -> Tasks:
    """Add the usage ``more`` to ``task``, store the task under the id named in the proposal, and return the updated
    board.

    The usage is also added to the project's total, and to the day of ``used_at_ms``. An open task that has thereby
    spent its budget becomes stuck.
    """
    board = c.regions.tasks
    charged = replace(task, used=budgets.summed([task.used or UsageTotal(), more]))
    changed = store_proposal_task(c, mark_stuck_if_budget_spent(charged, board.rules, c.now_ms))
    return replace(changed, usage=budgets.with_use(board.usage, more, used_at_ms))


# --- budgets ----------------------------------------------------------------------------------------------------------


def mark_stuck_if_budget_spent(task: BoardTask, rules: TaskRules, now_ms: int) -> BoardTask:
    """Return ``task`` unchanged, unless it is open and has spent its budget.

    In that case, return a copy that is stuck, with the spent budget as the reason.
    """
    if task.state == "OPEN" and (spent := budgets.task_spent(rules, task)):
        return replace(task, state="STUCK", wait=Wait(WaitCause.BUDGET.value, spent), since_ms=now_ms)
    return task


@guard
def budget_left(c: Context[HasTask]) -> Verdict:
    """Reads the budgets and the usage; refuses a claim if the day's or the task's budget is spent."""
    board = c.regions.tasks
    task = board.entries.get(c.inputs.task)
    if spent := budgets.day_spent(board.rules, board.usage, c.now_ms):
        return refused(f"{spent}; wait until 00:00 UTC, or raise it with `swoosh budget --day`")
    if task is not None and (spent := budgets.task_spent(board.rules, task)):
        return refused(f"{spent}; `swoosh task retry {c.inputs.task}` gives it a new one")
    return passed("no budget is spent")


BudgetLimit = Annotated[int, Meta(ge=1, le=limits.INTEGER_MAX)]


class BudgetLimits(Inputs, frozen=True):
    """Gives the token limit and the cost limit of a budget. If both are left out, the budget is removed."""

    tokens: BudgetLimit | None = None
    """The limit that you choose for the sum of input and output tokens. Null means no limit."""
    cost_micros: BudgetLimit | None = None
    """The limit that you choose for the cost, in millionths of a US dollar. Null means no limit."""


@inputs
class BudgetChanges(Inputs, frozen=True):
    """Sets the budget of each task, and that of each day. A budget that is left out stays as it is."""

    task: BudgetLimits | UnsetType = UNSET
    """Your budget for each task, over its attempts and reviews. It replaces both limits, so ``{}`` removes it."""
    day: BudgetLimits | UnsetType = UNSET
    """Your budget for the project on each day in UTC. It replaces both limits, so ``{}`` removes it."""


@effect
def set_budgets(c: Context[BudgetChanges]) -> Mapping[str, Any]:
    """Change the budgets that the inputs name.

    Open tasks that have spent the new budget become stuck. Tasks that were stuck on their budget are reopened if they
    now have some budget left.
    """
    board, sent = c.regions.tasks, c.inputs
    named = {"task_budget": sent.task, "day_budget": sent.day}
    rules = replace(
        board.rules, **{name: _convert_to_stored_budget(each) for name, each in named.items() if each is not UNSET}
    )
    used = [(name, task) for name, task in board.iter_unfinished_tasks() if task.used]
    changed = [
        (name, new) for name, task in used if (new := _update_task_state_for_new_budget(task, rules, c.now_ms)) != task
    ]
    return {"tasks": replace_tasks(replace(board, rules=rules), changed)}


def _convert_to_stored_budget(sent: BudgetLimits) -> Budget | UnsetType:
    return Budget(sent.tokens, sent.cost_micros) if sent.tokens or sent.cost_micros else UNSET


def _update_task_state_for_new_budget(task: BoardTask, rules: TaskRules, now_ms: int) -> BoardTask:
    waits_for_budget = task.state == "STUCK" and task.wait and task.wait.outcome == WaitCause.BUDGET
    if not waits_for_budget:
        return mark_stuck_if_budget_spent(task, rules, now_ms)
    if spent := budgets.task_spent(rules, task):
        return replace(task, wait=Wait(WaitCause.BUDGET.value, spent))
    return replace(task, state="OPEN", wait=UNSET, since_ms=now_ms)
