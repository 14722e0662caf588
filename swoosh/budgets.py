"""Adds up what agents have used, and says whether a budget is spent. The statechart and its clients both use this.

Tokens are those of input and output together, cached ones included. A day is one in UTC. A figure that an agent does
not report stays unknown, and counts against no budget.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable

from msgspec import UnsetType

from swoosh import limits
from swoosh.hlc import time_text
from swoosh.state import Attempt, BoardTask, Budget, ProjectUsage, TaskRules, Usage, UsageTotal

DAY_MS = 86_400_000
MICROS_PER_CENT = 10_000

# --- sums -------------------------------------------------------------------------------------------------------------


def plus(one: Usage, other: Usage) -> Usage:
    """The sum. A figure is unknown only if it is unknown in both."""
    return _combined(one, other, lambda a, b: min(a + b, limits.INTEGER_MAX))


def larger(one: Usage, other: Usage) -> Usage:
    """The larger of each figure. Of two reports about one attempt, this is what it has used."""
    return _combined(one, other, max)


def growth(before: Usage, after: Usage) -> Usage:
    """How much each figure has grown."""
    return _combined(larger(before, after), before, lambda a, b: a - b)


def _combined(one: Usage, other: Usage, combine: Callable[[int, int], int]) -> Usage:
    pairs = ((getattr(one, name), getattr(other, name)) for name in Usage.__struct_fields__)
    return Usage(*(None if a is None and b is None else combine(a or 0, b or 0) for a, b in pairs))


def total_of(attempt: Attempt) -> UsageTotal:
    """One attempt as a total."""
    usage, duration_ms = attempt.usage, max(0, attempt.ended_ms - attempt.started_ms)
    return UsageTotal(usage, 1, duration_ms, int(usage.tokens is None), int(usage.cost_micros is None))


def summed(totals: Iterable[UsageTotal]) -> UsageTotal:
    """The sum of totals. Their counts may be negative, to correct an earlier one."""
    result = UsageTotal()
    for each in totals:
        result = UsageTotal(
            plus(result.usage, each.usage),
            result.attempts + each.attempts,
            min(result.duration_ms + each.duration_ms, limits.INTEGER_MAX),
            max(0, result.without_tokens + each.without_tokens),
            max(0, result.without_cost + each.without_cost),
        )
    return result


# --- days -------------------------------------------------------------------------------------------------------------


def day_of(ms: int) -> str:
    """The day of a time, such as ``2026-01-31``."""
    return time_text(ms)[:10]


def next_day_ms(ms: int) -> int:
    """When the next day begins."""
    return (ms // DAY_MS + 1) * DAY_MS


def used_on(usage: ProjectUsage | UnsetType, ms: int) -> UsageTotal:
    """What was used on the day of this time."""
    return usage.days.get(day_of(ms), UsageTotal()) if usage else UsageTotal()


def with_use(usage: ProjectUsage | UnsetType, more: UsageTotal, ms: int) -> ProjectUsage:
    """A project's usage, after ``more`` was used at this time."""
    days = {**(usage.days if usage else {}), day_of(ms): summed([used_on(usage, ms), more])}
    kept = dict(sorted(days.items())[-limits.DAYS_KEPT :])
    return ProjectUsage(summed([usage.total, more] if usage else [more]), kept)


# --- budgets ----------------------------------------------------------------------------------------------------------


def counted(task: BoardTask) -> Usage:
    """What counts against the budget of a task: all that it has used since a person last gave it a new one."""
    return growth(task.budget_start or Usage(), task.used.usage if task.used else Usage())


def task_spent(rules: TaskRules, task: BoardTask) -> str | None:
    """In words, that the task has used up its budget. None if it has not."""
    spent = _spent(rules.task_budget, counted(task)) if rules.task_budget else None
    return spent and f"the task has used {spent}"


def day_spent(rules: TaskRules, usage: ProjectUsage | UnsetType, now_ms: int) -> str | None:
    """In words, that today's budget is used up. None if it is not."""
    spent = _spent(rules.day_budget, used_on(usage, now_ms).usage) if rules.day_budget else None
    return spent and f"today the agents have used {spent}"


def run_spent(budget: Budget, usage: Usage) -> str | None:
    """In words, that the agents of one process have used up their budget. None if they have not."""
    spent = _spent(budget, usage)
    return spent and f"in this run the agents have used {spent}"


def _spent(budget: Budget, usage: Usage) -> str | None:
    if budget.cost_micros and (usage.cost_micros or 0) >= budget.cost_micros:
        return f"{money_text(usage.cost_micros or 0)} of a budget of {money_text(budget.cost_micros)}"
    if budget.tokens and (usage.tokens or 0) >= budget.tokens:
        return f"{usage.tokens:,} tokens of a budget of {budget.tokens:,}"
    return None


def money_text(micros: int) -> str:
    """An amount in US dollars, such as ``$1,204.50``."""
    if 0 < micros < MICROS_PER_CENT:
        return "under $0.01"
    dollars, cents = divmod((micros + MICROS_PER_CENT // 2) // MICROS_PER_CENT, 100)
    return f"${dollars:,}.{cents:02}"
