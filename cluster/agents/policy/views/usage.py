"""Builds the web page's view of a project's usage: in total, by day, by agent and by task.

`swoosh usage` shows the same data.

The log keeps totals for the project, for each of the latest days and for each task. An agent's figures are added up
from the attempts that the tasks still record. The usage of older attempts is shown in a separate row.
"""

import heapq
from collections import defaultdict
from collections.abc import Sequence

import msgspec
from msgspec.structs import astuple, replace

from cluster.agents.policy.status.usage import (
    BudgetUse,
    UsageSummary,
    compute_budget_use,
    compute_task_budget_use,
    format_budget_limit,
    format_budget_setting,
    summarize_usage,
)
from cluster.agents.policy.status.usage import summarize_task_usage as used_by_task
from cluster.agents.policy.views.cards import TaskLink, build_task_link
from cluster.agents.policy.views.source import BoardViewInputs
from cluster.common.slices import TASKS_PER_SLICE, Sliced
from cluster.common.text import to_short_line
from swoosh import budgets
from swoosh.state import Attempt, BoardTask, TaskRules, TaskState, Usage, UsageTotal
from swoosh.subjects import mark_rules

SHOWN = 20
SHOWN_MAX = 1_000
SHOWN_AGENTS_MAX = 200
_ATTEMPTS_PER_SLICE = 2_000


class DayUsage(msgspec.Struct, frozen=True):
    """Holds the usage of one day in UTC, such as ``2026-01-31``."""

    day: str
    used: UsageSummary


class AgentUsage(msgspec.Struct, frozen=True):
    """Holds the combined token usage and cost of all agents that have the name ``agent``."""

    agent: str
    used: UsageSummary


class TaskUsage(msgspec.Struct, frozen=True):
    """Holds a task's token usage and cost, and how much of the task's budget they consume."""

    task: TaskLink
    used: UsageSummary
    budget: BudgetUse | None


class TaskBudget(msgspec.Struct, frozen=True):
    """Describes the budget that applies to each task; ``BudgetUse`` explains the fields."""

    tokens: int | None
    cost_micros: int | None
    limit_text: str
    setting: str


class UsageView(msgspec.Struct, frozen=True, kw_only=True):
    """Is the response to ``GET view/usage``.

    Attributes:
        resets_ms: The next day begins at this time.
        days: These are the latest days on which agents have worked, newest first.
        agents: It holds the first of the ``agents_total``, the costliest first. The same holds for ``tasks``.
        earlier: It is the usage of attempts that their tasks no longer keep. It is counted for no agent.
        seen: It is the mark that a change of the budgets sends.
    """

    project: str
    now_ms: int
    total: UsageSummary
    today: UsageSummary
    day_budget: BudgetUse | None
    task_budget: TaskBudget | None
    seen: str
    resets_ms: int
    days: list[DayUsage]
    agents: list[AgentUsage]
    agents_total: int
    earlier: UsageSummary | None
    tasks: list[TaskUsage]
    tasks_total: int


def compute_todays_usage(source: BoardViewInputs) -> tuple[UsageSummary, BudgetUse | None]:
    """Return the project's usage today, and how much of the daily budget it consumes.

    The second value is None if no daily budget is set.
    """
    total = budgets.get_day_usage(source.snapshot.usage, source.now_ms)
    running = source.get_tasks_in_state(TaskState.CLAIMED).values()
    return summarize_usage(total, running), compute_budget_use(source.board.rules.day_budget, total, running)


class TodaysUsageSummary(msgspec.Struct, frozen=True):
    """Summarizes today's usage for the web page's top bar, such as "Today so far" and "$2.63 of $10.00".

    ``hint`` says which usage the figure may not include.
    """

    label: str
    text: str
    hint: str


def build_todays_usage_summary(source: BoardViewInputs) -> TodaysUsageSummary:
    """Build the summary of today's usage for the web page's top bar.

    Running attempts report their usage late, so while there are any, the label is "Today so far". The figure gets the
    words "at least" if an attempt has ended without reporting its usage.
    """
    total = budgets.get_day_usage(source.snapshot.usage, source.now_ms)
    running = source.get_tasks_in_state(TaskState.CLAIMED).values()
    counted = running if total.usage == Usage() else ()  # without any figure, it is unknown rather than none
    usage = summarize_usage(total, counted)
    budget = compute_budget_use(source.board.rules.day_budget, total, counted)
    hints = [f"Today (UTC): {usage.text}."]
    if running:
        hints.append("Running attempts may not have reported all that they have used.")
    if has_gaps := total.without_tokens or total.without_cost:
        hints.append("Some attempts have ended without reporting their tokens or cost.")
    label = "Today so far" if running and not counted and not has_gaps else "Today"
    return TodaysUsageSummary(label, (budget or usage).text, " ".join(hints))


def build_task_budget_view(rules: TaskRules) -> TaskBudget | None:
    """Describe the per-task budget in ``rules`` for the web page. Return None if no such budget is set."""
    budget = rules.task_budget
    return (
        TaskBudget(budget.tokens, budget.cost_micros, format_budget_limit(budget), format_budget_setting(budget))
        if budget
        else None
    )


def build_usage_view(source: BoardViewInputs, limit: int = SHOWN) -> Sliced[UsageView]:
    """Build the view of a project's usage, with its ``limit`` costliest tasks."""
    usage = source.snapshot.usage
    tasks = source.board.tasks
    budget = source.board.rules.task_budget
    attempts: defaultdict[str, list[Attempt]] = defaultdict(list)
    running: defaultdict[str, list[BoardTask]] = defaultdict(list)
    earlier = UsageTotal()
    costs = {}
    for number, (name, task) in enumerate(tasks.items(), 1):
        for attempt in task.attempts or ():
            attempts[attempt.agent].append(attempt)
        if task.used:
            costs[name] = _get_cost_sort_key(task.used)
            if task.used.attempts > len(task.attempts or ()):
                earlier = budgets.summed([earlier, _compute_usage_of_pruned_attempts(task, task.used)])
        if number % TASKS_PER_SLICE == 0:
            yield
    claimed = source.get_tasks_in_state(TaskState.CLAIMED).values()
    for task in claimed:
        running[task.agent].append(task)
    by_agent = {}
    for agent in {**attempts, **running}:
        parts = [UsageTotal(task.so_far or Usage()) for task in running[agent]]
        ended = attempts[agent]
        for start in range(0, len(ended), _ATTEMPTS_PER_SLICE):
            parts.append(_sum_attempt_usage(ended[start : start + _ATTEMPTS_PER_SLICE]))
            yield
        by_agent[agent] = budgets.summed(parts)
    used_today, day_budget = compute_todays_usage(source)
    agents = heapq.nlargest(SHOWN_AGENTS_MAX, sorted(by_agent), key=lambda agent: _get_cost_sort_key(by_agent[agent]))
    return UsageView(
        project=source.project,
        now_ms=source.now_ms,
        total=summarize_usage(usage.total, claimed),
        today=used_today,
        day_budget=day_budget,
        task_budget=build_task_budget_view(source.board.rules),
        seen=mark_rules(source.board.rules),
        resets_ms=budgets.compute_next_day_start_ms(source.now_ms),
        days=[
            DayUsage(
                day, used_today if day == budgets.format_utc_day(source.now_ms) else summarize_usage(usage.days[day])
            )
            for day in sorted(usage.days, reverse=True)
        ],
        agents=[AgentUsage(to_short_line(agent), summarize_usage(by_agent[agent], running[agent])) for agent in agents],
        agents_total=len(by_agent),
        earlier=summarize_usage(earlier) if earlier.attempts else None,
        tasks=[
            TaskUsage(
                build_task_link(name, source), used_by_task(tasks[name]), compute_task_budget_use(budget, tasks[name])
            )
            for name in heapq.nlargest(limit, costs, key=costs.__getitem__)
        ],
        tasks_total=len(costs),
    )


def _get_cost_sort_key(total: UsageTotal) -> tuple[int, int, int]:
    """Return a key that sorts by money, then by tokens, and then by time."""
    return total.usage.cost_micros or 0, total.usage.tokens or 0, total.duration_ms


def _sum_attempt_usage(attempts: Sequence[Attempt]) -> UsageTotal:
    """Sum the usage of the attempts. This equals adding up their totals with ``budgets``, but is several times
    faster.
    """
    usages = [each.usage for each in attempts]
    figures = ([each for each in column if each is not None] for column in zip(*map(astuple, usages), strict=True))
    return UsageTotal(
        Usage(*(sum(known) if known else None for known in figures)),
        len(attempts),
        sum(max(0, each.ended_ms - each.started_ms) for each in attempts),
        sum(each.tokens is None for each in usages),
        sum(each.cost_micros is None for each in usages),
    )


def _compute_usage_of_pruned_attempts(task: BoardTask, whole: UsageTotal) -> UsageTotal:
    """Compute the usage of the old attempts that ``task`` no longer records individually.

    ``whole`` is the task's total usage. Subtract the usage of the recorded and running attempts from it. Tokens or cost
    are unknown if none of the old attempts has reported them.
    """
    kept = budgets.summed([_sum_attempt_usage(task.attempts or ()), UsageTotal(task.so_far or Usage())])
    attempts = whole.attempts - kept.attempts
    left = budgets.growth(kept.usage, whole.usage)
    without_tokens = whole.without_tokens - kept.without_tokens
    without_cost = whole.without_cost - kept.without_cost
    if without_tokens >= attempts:
        left = Usage(cost_micros=left.cost_micros)
    if without_cost >= attempts:
        left = replace(left, cost_micros=None)
    return UsageTotal(left, attempts, max(0, whole.duration_ms - kept.duration_ms), without_tokens, without_cost)
