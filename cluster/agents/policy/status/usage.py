"""Formats the agents' token usage, costs and budgets for people, and parses the budgets that people write.

The terminal and the web page share this wording. A figure that no agent has reported is shown as unknown, never as
zero. A sum that lacks the reports of some attempts is a lower bound, and is shown with "at least".
"""

import re
from collections.abc import Iterable, Iterator
from decimal import Decimal

import msgspec
from msgspec import UnsetType

from swoosh import budgets, limits
from swoosh.state import BoardTask, Budget, TaskState, Usage, UsageTotal

BUDGET_SYNTAX_HELP = "money such as 5usd, tokens such as 500k or 2M, both as 5usd,2M, or none"
_DECIMAL_NUMBER_PATTERN = r"(\d{1,20}(?:\.\d{1,6})?)"
_MONEY_AMOUNT_PATTERN = re.compile(rf"\${_DECIMAL_NUMBER_PATTERN}|{_DECIMAL_NUMBER_PATTERN} ?(?:usd|\$)", re.ASCII)
_TOKEN_AMOUNT_PATTERN = re.compile(rf"{_DECIMAL_NUMBER_PATTERN} ?([kmb]?) ?(tokens)?", re.ASCII)
_THOUSANDS_SEPARATOR_PATTERN = re.compile(r"(?<=\d),(?=\d{3}(?![\d.]* ?[kmb])(?!\d))")
_NO_USAGE_TEXT = "none"
_MULTIPLIER_BY_SUFFIX = {"": 1, "k": 10**3, "m": 10**6, "b": 10**9}
_UNITLESS_TOKENS_MIN = 1_000
"""A budget without a unit counts as tokens only if it is at least this large.

A smaller number was probably meant as money, and is refused.
"""

# --- usage ------------------------------------------------------------------------------------------------------------


class UsageSummary(msgspec.Struct, frozen=True, kw_only=True):
    """Summarizes the usage of one or more attempts in figures and in words. None means unknown.

    Attributes:
        tokens: It is the sum of input and output. ``input_tokens`` includes ``cached_tokens``.
        attempts: It counts the attempts and reviews that have ended. ``duration_ms`` is their total time.
        without_tokens: It counts the attempts, running ones included, that have reported no tokens.
        tokens_text: It reads like ``1.2M``, ``at least 1.2M`` or ``unknown``, or ``none`` if no agent has run.
        text: It gives tokens and cost in one phrase.
    """

    tokens: int | None
    input_tokens: int | None
    output_tokens: int | None
    cached_tokens: int | None
    cost_micros: int | None
    attempts: int
    duration_ms: int
    without_tokens: int
    without_cost: int
    tokens_text: str
    cost_text: str
    text: str


def summarize_usage(total: UsageTotal, running: Iterable[BoardTask] = ()) -> UsageSummary:
    """Summarize the tokens and cost in ``total`` in figures and words.

    ``total`` must already include what the ``running`` tasks have reported so far.
    """
    usage = total.usage
    so_far = [task.so_far or Usage() for task in running if task.state == TaskState.CLAIMED]
    without_tokens = total.without_tokens + sum(each.tokens is None for each in so_far)
    without_cost = total.without_cost + sum(each.cost_micros is None for each in so_far)
    tokens = None if usage.tokens is None else format_token_count(usage.tokens)
    cost = None if usage.cost_micros is None else budgets.format_dollars(usage.cost_micros)
    has_run = bool(total.attempts or so_far or tokens or cost)
    tokens_phrase = _format_usage_figure(tokens, without_tokens, has_run)
    cost_phrase = _format_usage_figure(cost, without_cost, has_run)
    if tokens or cost:
        text = f"{f'{tokens_phrase} tokens' if tokens else 'tokens unknown'}, {cost_phrase if cost else 'cost unknown'}"
    else:
        text = "usage unknown" if has_run else "nothing used"
    return UsageSummary(
        tokens=usage.tokens,
        input_tokens=usage.input_tokens,
        output_tokens=usage.output_tokens,
        cached_tokens=usage.cached_tokens,
        cost_micros=usage.cost_micros,
        attempts=total.attempts,
        duration_ms=total.duration_ms,
        without_tokens=without_tokens,
        without_cost=without_cost,
        tokens_text=tokens_phrase,
        cost_text=cost_phrase,
        text=text,
    )


def format_used_amount(usage: UsageSummary) -> str:
    """Format ``usage`` for a line that begins with ``Used:``."""
    if usage.tokens is not None or usage.cost_micros is not None:
        return usage.text
    return "nothing" if usage.tokens_text == _NO_USAGE_TEXT else "unknown"


def summarize_task_usage(task: BoardTask) -> UsageSummary:
    """Summarize the usage of all attempts and reviews of a task."""
    return summarize_usage(get_task_usage_total(task), [task])


def get_task_usage_total(task: BoardTask) -> UsageTotal:
    """Return the total usage of all attempts and reviews of ``task``.

    Attempts that left no record count as having unknown usage.
    """
    unrecorded = task.claims - (task.state == TaskState.CLAIMED)  # before statechart 5, attempts left no record
    return task.used or UsageTotal(Usage(), unrecorded, 0, unrecorded, unrecorded)


def _format_usage_figure(known: str | None, missing: int, has_run: bool) -> str:
    if known is None:
        return "unknown" if has_run else _NO_USAGE_TEXT
    return f"at least {known.replace('under $0.01', '$0.00')}" if missing else known


def format_token_count(count: int) -> str:
    """Format a number of tokens with at most three digits, rounded down, such as ``950``, ``12.3k`` or ``2M``."""
    for unit, factor in (("B", 10**9), ("M", 10**6), ("k", 10**3)):
        if count >= factor:
            whole, hundredths = divmod(count * 100 // factor, 100)
            decimals = f"{hundredths:02}"[: max(0, 3 - len(str(whole)))].rstrip("0")
            return f"{whole:,}{'.' if decimals else ''}{decimals}{unit}"
    return str(count)


# --- budgets ----------------------------------------------------------------------------------------------------------


class BudgetUse(msgspec.Struct, frozen=True, kw_only=True):
    """Describes a budget and how much of it is used.

    Attributes:
        tokens: It is the limit in tokens, if there is one. ``cost_micros`` is the limit in money.
        percent: It refers to the limit that is closest to being reached, and may exceed 100. It is None if unknown.
        limit_text: It reads like ``$5.00 or 2M tokens``.
        text: It reads like ``$1.20 of $5.00``.
        setting: It is the budget in the form that ``parse_budget`` reads.
        warning: It is set if attempts have ended without reporting the figure that the budget limits.
    """

    tokens: int | None
    cost_micros: int | None
    percent: int | None
    spent: bool
    limit_text: str
    text: str
    setting: str
    warning: str | None


def compute_budget_use(
    budget: Budget | UnsetType, total: UsageTotal, running: Iterable[BoardTask] = ()
) -> BudgetUse | None:
    """Compute how much of ``budget`` the usage in ``total`` has consumed. Return None if no budget is set.

    ``total`` must already include what the ``running`` tasks have reported so far.
    """
    if not budget:
        return None
    usage = summarize_usage(total, running)
    has_run = usage.tokens_text != _NO_USAGE_TEXT
    parts = []
    percents = []
    for limit, amount, amount_phrase, limit_phrase in (
        (budget.cost_micros, usage.cost_micros, usage.cost_text, budgets.format_dollars(budget.cost_micros or 0)),
        (budget.tokens, usage.tokens, usage.tokens_text, f"{format_token_count(budget.tokens or 0)} tokens"),
    ):
        if limit:
            parts.append(f"{amount_phrase} of {limit_phrase}")
            percents += [(amount or 0) * 100 // limit] if amount is not None or not has_run else []
    return BudgetUse(
        tokens=budget.tokens,
        cost_micros=budget.cost_micros,
        percent=max(percents, default=None),
        spent=max(percents, default=0) >= 100,
        limit_text=format_budget_limit(budget),
        text=", ".join(parts) if percents else f"usage unknown, of {format_budget_limit(budget)}",
        setting=format_budget_setting(budget),
        warning=_format_unreported_usage_warning(budget, total),
    )


def compute_task_budget_use(budget: Budget | UnsetType, task: BoardTask) -> BudgetUse | None:
    """Compute how much of its ``budget`` a task has used. Count the usage since a person last renewed that budget."""
    total = msgspec.structs.replace(task.used or UsageTotal(), usage=budgets.get_usage_since_budget_reset(task))
    return compute_budget_use(budget, total, [task])


def _format_unreported_usage_warning(budget: Budget, total: UsageTotal) -> str | None:
    """Return a warning if finished attempts have not reported the tokens or cost that ``budget`` limits, or else None.

    Running attempts are ignored, since they may still report.
    """
    missing, what = (total.without_tokens, "tokens") if budget.tokens else (total.without_cost, "cost")
    if not missing:
        return None
    who = "1 attempt has" if missing == 1 else f"{missing:,} attempts have"
    return f"{who} reported no {what}, so this budget does not count {'it' if missing == 1 else 'them'}."


def format_budget_limit(budget: Budget | UnsetType) -> str:
    """Format ``budget`` for people, such as ``$5.00 or 2M tokens``. Return ``none`` if it sets no limit."""
    limit = budget or Budget()
    money = budgets.format_dollars(limit.cost_micros) if limit.cost_micros else None
    tokens = f"{format_token_count(limit.tokens)} tokens" if limit.tokens else None
    return " or ".join(filter(None, (money, tokens))) or "none"


def format_budget_setting(budget: Budget | UnsetType) -> str:
    """Format a budget exactly, in the form that ``parse_budget`` reads."""

    def parts(limit: Budget) -> Iterator[str]:
        if limit.cost_micros:
            yield f"{(Decimal(limit.cost_micros) / 10**6).normalize():f}usd"
        if limit.tokens:
            short = format_token_count(limit.tokens)
            is_exact = (
                limit.tokens >= _UNITLESS_TOKENS_MIN
                and _parse_budget_limit(short.replace(",", "")).tokens == limit.tokens
            )
            yield short.replace(",", "") if is_exact else f"{limit.tokens} tokens"

    return ", ".join(parts(budget or Budget())) or "none"


def parse_budget(text: str) -> Budget:
    """Parse a budget such as ``5usd``, ``$5``, ``2M``, ``500k`` or ``5usd,2M``. ``none`` gives ``Budget()``.

    Raises:
        ValueError: The text is no valid budget. The message says what to write instead.
    """
    if not text.strip() or text.strip().startswith("."):
        what = f"{text.strip()[:40]!r} is not a valid budget" if text.strip() else "the budget is empty"
        raise ValueError(f'{what}; a shell replaces $5 by nothing, also in "double quotes", so write 5usd')
    if text.strip().lower() == "none":
        return Budget()
    limits_given = [_parse_budget_limit(part) for part in _THOUSANDS_SEPARATOR_PATTERN.sub("", text.lower()).split(",")]
    tokens = [each.tokens for each in limits_given if each.tokens]
    costs = [each.cost_micros for each in limits_given if each.cost_micros]
    if len(tokens) > 1 or len(costs) > 1:
        raise ValueError(f"{text[:40]!r} has two limits of one kind; write {BUDGET_SYNTAX_HELP}")
    return Budget(next(iter(tokens), None), next(iter(costs), None))


def _parse_budget_limit(part: str) -> Budget:
    part = part.strip().lower()
    if money := _MONEY_AMOUNT_PATTERN.fullmatch(part):
        return Budget(cost_micros=_validate_budget_amount(part, Decimal(money[1] or money[2]) * 10**6))
    tokens = _TOKEN_AMOUNT_PATTERN.fullmatch(part)
    if tokens is None:
        raise ValueError(f"{part[:40]!r} is not a valid budget; write {BUDGET_SYNTAX_HELP}")
    count = Decimal(tokens[1]) * _MULTIPLIER_BY_SUFFIX[tokens[2]]
    if not (tokens[2] or tokens[3]) and 0 < count < _UNITLESS_TOKENS_MIN:
        raise ValueError(f"{part!r} needs a unit: write {part}usd for money, or {part}k or {part}M for tokens")
    return Budget(tokens=_validate_budget_amount(part, count))


def _validate_budget_amount(part: str, amount: Decimal) -> int:
    if amount < 1:
        raise ValueError(f"a budget of {part!r} allows nothing; write none for no limit, or use `swoosh pause`")
    if amount > limits.INTEGER_MAX:
        raise ValueError(f"{part!r} is too large for a budget; write none for no limit")
    return int(amount)
