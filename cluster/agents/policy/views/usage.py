"""What the agents of a project have used: in all, by day, by agent and by task. `swoosh usage` shows the same.

The log keeps totals for the project, for each of the latest days and for each task. The figures of an agent are added
up from the attempts that the tasks keep; what older attempts have used is shown as a row of its own.
"""

from __future__ import annotations

import heapq
from collections import defaultdict
from collections.abc import Sequence

import msgspec
from msgspec.structs import astuple, replace

from cluster.agents.policy.status.usage import (
    BudgetUse,
    Used,
    budget_setting,
    budget_text,
    budget_use,
    task_budget_use,
    used,
)
from cluster.agents.policy.status.usage import used_by as used_by_task
from cluster.agents.policy.text import short_line
from cluster.agents.policy.views.cards import TaskLink, link
from cluster.agents.policy.views.slices import TASKS_PER_SLICE, Sliced
from cluster.agents.policy.views.source import Source
from swoosh import budgets
from swoosh.state import Attempt, BoardTask, TaskRules, TaskState, Usage, UsageTotal

SHOWN, SHOWN_MAX = 20, 1_000
AGENTS_SHOWN = 200
_ATTEMPTS_PER_SLICE = 2_000


class DayUsage(msgspec.Struct, frozen=True):
    """A day in UTC, such as ``2026-01-31``."""

    day: str
    used: Used


class AgentUsage(msgspec.Struct, frozen=True):
    """What the agents of one name have used."""

    agent: str
    used: Used


class TaskUsage(msgspec.Struct, frozen=True):
    """What a task has used, and how much of its budget that is."""

    task: TaskLink
    used: Used
    budget: BudgetUse | None


class TaskBudget(msgspec.Struct, frozen=True):
    """The budget of each task; ``BudgetUse`` explains the members."""

    tokens: int | None
    cost_micros: int | None
    limit_text: str
    setting: str


class UsageView(msgspec.Struct, frozen=True, kw_only=True):
    """The answer to ``GET view/usage``.

    Attributes:
        resets_ms: when the next day begins.
        days: the latest ones on which agents have worked, newest first.
        agents: the first of ``agents_total``, the costliest first. The same holds for ``tasks``.
        earlier: what attempts have used that their tasks no longer keep. It is counted for no agent.
    """

    project: str
    now_ms: int
    total: Used
    today: Used
    day_budget: BudgetUse | None
    task_budget: TaskBudget | None
    resets_ms: int
    days: list[DayUsage]
    agents: list[AgentUsage]
    agents_total: int
    earlier: Used | None
    tasks: list[TaskUsage]
    tasks_total: int


def today(source: Source) -> tuple[Used, BudgetUse | None]:
    """What was used today, and how much of the day's budget that is."""
    total, running = budgets.used_on(source.snapshot.usage, source.now_ms), source.in_state(TaskState.CLAIMED).values()
    return used(total, running), budget_use(source.board.rules.day_budget, total, running)


class DaySummary(msgspec.Struct, frozen=True):
    """Today's usage for the top bar, such as "Today so far" and "$2.63 of $10.00". ``hint`` says what is left out."""

    label: str
    text: str
    hint: str


def day_summary(source: Source) -> DaySummary:
    """Running attempts report late, so they make the figure "so far". Only ended ones make it "at least"."""
    total, running = budgets.used_on(source.snapshot.usage, source.now_ms), source.in_state(TaskState.CLAIMED).values()
    counted = running if total.usage == Usage() else ()  # without any figure, it is unknown rather than none
    usage, budget = used(total, counted), budget_use(source.board.rules.day_budget, total, counted)
    hints = [f"Today (UTC): {usage.text}."]
    if running:
        hints.append("Running attempts may not have reported all that they have used.")
    if total.without_tokens or total.without_cost:
        hints.append("Some attempts have ended without reporting their tokens or cost.")
    text = (budget or usage).text
    label = "Today so far" if running and not counted and "at least" not in text else "Today"
    return DaySummary(label, text, " ".join(hints))


def task_budget(rules: TaskRules) -> TaskBudget | None:
    """The budget of each task, if there is one."""
    budget = rules.task_budget
    return (
        TaskBudget(budget.tokens, budget.cost_micros, budget_text(budget), budget_setting(budget)) if budget else None
    )


def usage_view(source: Source, limit: int = SHOWN) -> Sliced[UsageView]:
    """The usage of a project, with its ``limit`` costliest tasks."""
    usage, tasks, budget = source.snapshot.usage, source.board.tasks, source.board.rules.task_budget
    attempts: defaultdict[str, list[Attempt]] = defaultdict(list)
    running: defaultdict[str, list[BoardTask]] = defaultdict(list)
    earlier, costs = UsageTotal(), {}
    for number, (name, task) in enumerate(tasks.items(), 1):
        for attempt in task.attempts or ():
            attempts[attempt.agent].append(attempt)
        if task.used:
            costs[name] = _cost(task.used)
            if task.used.attempts > len(task.attempts or ()):
                earlier = budgets.summed([earlier, _no_longer_kept(task, task.used)])
        if number % TASKS_PER_SLICE == 0:
            yield
    claimed = source.in_state(TaskState.CLAIMED).values()
    for task in claimed:
        running[task.agent].append(task)
    by_agent = {}
    for agent in {**attempts, **running}:
        parts, ended = [UsageTotal(task.so_far or Usage()) for task in running[agent]], attempts[agent]
        for start in range(0, len(ended), _ATTEMPTS_PER_SLICE):
            parts.append(_total(ended[start : start + _ATTEMPTS_PER_SLICE]))
            yield
        by_agent[agent] = budgets.summed(parts)
    used_today, day_budget = today(source)
    agents = heapq.nlargest(AGENTS_SHOWN, sorted(by_agent), key=lambda agent: _cost(by_agent[agent]))
    return UsageView(
        project=source.project,
        now_ms=source.now_ms,
        total=used(usage.total, claimed),
        today=used_today,
        day_budget=day_budget,
        task_budget=task_budget(source.board.rules),
        resets_ms=budgets.next_day_ms(source.now_ms),
        days=[
            DayUsage(day, used_today if day == budgets.day_of(source.now_ms) else used(usage.days[day]))
            for day in sorted(usage.days, reverse=True)
        ],
        agents=[AgentUsage(short_line(agent), used(by_agent[agent], running[agent])) for agent in agents],
        agents_total=len(by_agent),
        earlier=used(earlier) if earlier.attempts else None,
        tasks=[
            TaskUsage(link(name, source), used_by_task(tasks[name]), task_budget_use(budget, tasks[name]))
            for name in heapq.nlargest(limit, costs, key=costs.__getitem__)
        ],
        tasks_total=len(costs),
    )


def _cost(total: UsageTotal) -> tuple[int, int, int]:
    """Sorts by money, then by tokens, then by time."""
    return total.usage.cost_micros or 0, total.usage.tokens or 0, total.duration_ms


def _total(attempts: Sequence[Attempt]) -> UsageTotal:
    """The same as ``budgets.summed`` of their totals, but several times faster."""
    usages = [each.usage for each in attempts]
    figures = ([each for each in column if each is not None] for column in zip(*map(astuple, usages), strict=True))
    return UsageTotal(
        Usage(*(sum(known) if known else None for known in figures)),
        len(attempts),
        sum(max(0, each.ended_ms - each.started_ms) for each in attempts),
        sum(each.tokens is None for each in usages),
        sum(each.cost_micros is None for each in usages),
    )


def _no_longer_kept(task: BoardTask, whole: UsageTotal) -> UsageTotal:
    """What a task has used besides its kept and running attempts. A figure that only those reported is unknown."""
    kept = budgets.summed([_total(task.attempts or ()), UsageTotal(task.so_far or Usage())])
    attempts, left = whole.attempts - kept.attempts, budgets.growth(kept.usage, whole.usage)
    without_tokens, without_cost = whole.without_tokens - kept.without_tokens, whole.without_cost - kept.without_cost
    if without_tokens >= attempts:
        left = Usage(cost_micros=left.cost_micros)
    if without_cost >= attempts:
        left = replace(left, cost_micros=None)
    return UsageTotal(left, attempts, max(0, whole.duration_ms - kept.duration_ms), without_tokens, without_cost)
