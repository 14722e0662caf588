"""Adds up what agents have used, and says whether a budget is spent. The statechart and its clients both use this.

Tokens are those of input and output together, cached ones included. A day is one in UTC. A figure that an agent does
not report stays unknown, and counts against no budget.
"""

from collections.abc import Callable, Iterable

from msgspec import UnsetType

from swoosh import limits
from swoosh.hlc import format_timestamp
from swoosh.state import Attempt, BoardTask, Budget, ProjectUsage, TaskRules, Usage, UsageTotal

DAY_MS = 86_400_000
MICROS_PER_CENT = 10_000
_UNKNOWN_USAGE = Usage()

# --- sums -------------------------------------------------------------------------------------------------------------


def add_usage(one: Usage, other: Usage) -> Usage:
    """Add two usages field by field. A field of the sum is unknown only if it is unknown in both."""
    return _combine_usage(one, other, lambda a, b: min(a + b, limits.INTEGER_MAX))


def larger(one: Usage, other: Usage) -> Usage:
    """Return a usage with the maximum of each field of ``one`` and ``other``.

    For two reports about the same attempt, the result is that attempt's usage so far.
    """
    return _combine_usage(one, other, max)


def growth(before: Usage, after: Usage) -> Usage:
    """Return how much each field has increased from ``before`` to ``after``."""
    return _combine_usage(larger(before, after), before, lambda a, b: a - b)


def _combine_usage(one: Usage, other: Usage, combine: Callable[[int, int], int]) -> Usage:
    if one == other == _UNKNOWN_USAGE:  # as for all of WHOOSH's agents
        return one
    pairs = ((getattr(one, name), getattr(other, name)) for name in Usage.__struct_fields__)
    return Usage(*(None if a is None and b is None else combine(a or 0, b or 0) for a, b in pairs))


def total_of(attempt: Attempt) -> UsageTotal:
    """Convert the usage and duration of one attempt to a ``UsageTotal``."""
    usage, duration_ms = attempt.usage, max(0, attempt.ended_ms - attempt.started_ms)
    return UsageTotal(usage, 1, duration_ms, int(usage.tokens is None), int(usage.cost_micros is None))


def summed(totals: Iterable[UsageTotal]) -> UsageTotal:
    """Add up usage totals. A total may have negative counts, in order to correct an earlier total."""
    result = UsageTotal()
    for each in totals:
        result = UsageTotal(
            add_usage(result.usage, each.usage),
            result.attempts + each.attempts,
            min(result.duration_ms + each.duration_ms, limits.INTEGER_MAX),
            max(0, result.without_tokens + each.without_tokens),
            max(0, result.without_cost + each.without_cost),
        )
    return result


# --- days -------------------------------------------------------------------------------------------------------------


def format_utc_day(ms: int) -> str:
    """Format a time in milliseconds as its day in UTC, such as ``2026-01-31``."""
    return format_timestamp(ms)[:10]


def compute_next_day_start_ms(ms: int) -> int:
    """Return the time in milliseconds at which the next day begins in UTC."""
    return (ms // DAY_MS + 1) * DAY_MS


def get_day_usage(usage: ProjectUsage | UnsetType, ms: int) -> UsageTotal:
    """Return the project's usage on the day that contains the time ``ms``."""
    return usage.days.get(format_utc_day(ms), UsageTotal()) if usage else UsageTotal()


def with_use(usage: ProjectUsage | UnsetType, more: UsageTotal, ms: int) -> ProjectUsage:
    """Return a copy of the project's ``usage`` with ``more`` added.

    Add it both to the overall total and to the total of one day. The time ``ms`` selects that day.
    """
    days = {**(usage.days if usage else {}), format_utc_day(ms): summed([get_day_usage(usage, ms), more])}
    kept = dict(sorted(days.items())[-limits.DAYS_KEPT :])
    return ProjectUsage(summed([usage.total, more] if usage else [more]), kept)


# --- budgets ----------------------------------------------------------------------------------------------------------


def get_usage_since_budget_reset(task: BoardTask) -> Usage:
    """Return the usage that counts against the task's budget.

    That is everything that the task has used since a person last gave it a new budget.
    """
    return growth(task.budget_start or Usage(), task.used.usage if task.used else Usage())


def task_spent(rules: TaskRules, task: BoardTask) -> str | None:
    """Return a message saying that the task has used up its budget, or None if it has not."""
    spent = _describe_spent_budget(rules.task_budget, get_usage_since_budget_reset(task)) if rules.task_budget else None
    return spent and f"the task has used {spent}"


def day_spent(rules: TaskRules, usage: ProjectUsage | UnsetType, now_ms: int) -> str | None:
    """Return a message saying that today's budget is used up, or None if it is not."""
    spent = _describe_spent_budget(rules.day_budget, get_day_usage(usage, now_ms).usage) if rules.day_budget else None
    return spent and f"today the agents have used {spent}"


def describe_spent_run_budget(budget: Budget, usage: Usage) -> str | None:
    """Return a message saying that ``budget`` is used up, or None if ``usage`` is still within it.

    The budget covers all agents of one run of SWOOSH.
    """
    spent = _describe_spent_budget(budget, usage)
    return spent and f"in this run the agents have used {spent}"


def _describe_spent_budget(budget: Budget, usage: Usage) -> str | None:
    if budget.cost_micros and (usage.cost_micros or 0) >= budget.cost_micros:
        return f"{format_dollars(usage.cost_micros or 0)} of a budget of {format_dollars(budget.cost_micros)}"
    if budget.tokens and (usage.tokens or 0) >= budget.tokens:
        return f"{usage.tokens:,} tokens of a budget of {budget.tokens:,}"
    return None


def format_dollars(micros: int) -> str:
    """Format an amount in millionths of a US dollar, such as ``$1,204.50``."""
    if 0 < micros < MICROS_PER_CENT:
        return "under $0.01"
    dollars, cents = divmod((micros + MICROS_PER_CENT // 2) // MICROS_PER_CENT, 100)
    return f"${dollars:,}.{cents:02}"
