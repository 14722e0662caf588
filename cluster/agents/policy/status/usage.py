"""Usage and budgets as people read and write them. The terminal and the page share this wording.

A figure that no agent has reported is unknown, never zero. A sum to which some attempts have reported nothing is a
lower bound, and reads "at least".
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from decimal import Decimal

import msgspec
from msgspec import UnsetType

from swoosh import budgets, limits
from swoosh.state import BoardTask, Budget, TaskState, Usage, UsageTotal

BUDGET_FORMS = "money such as 5usd, tokens such as 500k or 2M, both as 5usd,2M, or none"
COST_WARNING = (
    "A budget in money cannot limit agents that report no cost, such as Codex and Gemini CLI; "
    "a budget in tokens, such as 2M, limits those too."
)
_NUMBER = r"(\d{1,20}(?:\.\d{1,6})?)"
_MONEY = re.compile(rf"\${_NUMBER}|{_NUMBER} ?(?:usd|\$)", re.ASCII)
_TOKENS = re.compile(rf"{_NUMBER} ?([kmb]?) ?(tokens)?", re.ASCII)
_THOUSANDS = re.compile(r"(?<=\d),(?=\d{3}(?![\d.]* ?[kmb])(?!\d))")
_NOTHING = "none"
_FACTORS = {"": 1, "k": 10**3, "m": 10**6, "b": 10**9}
_BARE_TOKENS_MIN = 1_000
"""A smaller number without a unit was probably meant as money."""

# --- usage ------------------------------------------------------------------------------------------------------------


class Used(msgspec.Struct, frozen=True, kw_only=True):
    """What one or more attempts have used. None is unknown.

    Attributes:
        tokens: input and output together. ``input_tokens`` includes ``cached_tokens``.
        attempts: how many attempts and reviews have ended. ``duration_ms`` is their time.
        without_tokens: how many attempts, running ones included, have reported no tokens.
        tokens_text: such as ``1.2M``, ``at least 1.2M`` or ``unknown``; ``none`` if no agent has run.
        text: tokens and cost in one phrase.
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


def used(total: UsageTotal, running: Iterable[BoardTask] = ()) -> Used:
    """A total in figures and words. It already includes what the ``running`` tasks have reported so far."""
    usage, so_far = total.usage, [task.so_far or Usage() for task in running if task.state == TaskState.CLAIMED]
    without_tokens = total.without_tokens + sum(each.tokens is None for each in so_far)
    without_cost = total.without_cost + sum(each.cost_micros is None for each in so_far)
    tokens = None if usage.tokens is None else tokens_text(usage.tokens)
    cost = None if usage.cost_micros is None else budgets.money_text(usage.cost_micros)
    has_run = bool(total.attempts or so_far or tokens or cost)
    tokens_told, cost_told = _figure(tokens, without_tokens, has_run), _figure(cost, without_cost, has_run)
    if tokens or cost:
        text = f"{f'{tokens_told} tokens' if tokens else 'tokens unknown'}, {cost_told if cost else 'cost unknown'}"
    else:
        text = "usage unknown" if has_run else "nothing used"
    return Used(
        tokens=usage.tokens,
        input_tokens=usage.input_tokens,
        output_tokens=usage.output_tokens,
        cached_tokens=usage.cached_tokens,
        cost_micros=usage.cost_micros,
        attempts=total.attempts,
        duration_ms=total.duration_ms,
        without_tokens=without_tokens,
        without_cost=without_cost,
        tokens_text=tokens_told,
        cost_text=cost_told,
        text=text,
    )


def used_by(task: BoardTask) -> Used:
    """What all attempts and reviews of a task have used."""
    return used(total_of(task), [task])


def total_of(task: BoardTask) -> UsageTotal:
    """The total behind ``used_by``."""
    unrecorded = task.claims - (task.state == TaskState.CLAIMED)  # before statechart 5, attempts left no record
    return task.used or UsageTotal(Usage(), unrecorded, 0, unrecorded, unrecorded)


def _figure(known: str | None, missing: int, has_run: bool) -> str:
    if known is None:
        return "unknown" if has_run else _NOTHING
    return f"at least {known.replace('under $0.01', '$0.00')}" if missing else known


def tokens_text(count: int) -> str:
    """A number of tokens with at most three digits, rounded down, such as ``950``, ``12.3k`` or ``2M``."""
    for unit, factor in (("B", 10**9), ("M", 10**6), ("k", 10**3)):
        if count >= factor:
            whole, hundredths = divmod(count * 100 // factor, 100)
            decimals = f"{hundredths:02}"[: max(0, 3 - len(str(whole)))].rstrip("0")
            return f"{whole:,}{'.' if decimals else ''}{decimals}{unit}"
    return str(count)


# --- budgets ----------------------------------------------------------------------------------------------------------


class BudgetUse(msgspec.Struct, frozen=True, kw_only=True):
    """A budget, and how much of it is used.

    Attributes:
        tokens: the limit in tokens, if it has one. ``cost_micros`` is that in money.
        percent: of the limit that is closest to being reached; it may exceed 100. None if the usage is unknown.
        limit_text: such as ``$5.00 or 2M tokens``.
        text: such as ``$1.20 of $5.00``.
        setting: the budget as ``parse_budget`` reads it.
        warning: says so if attempts have ended without reporting the figure that it limits.
    """

    tokens: int | None
    cost_micros: int | None
    percent: int | None
    spent: bool
    limit_text: str
    text: str
    setting: str
    warning: str | None


def budget_use(budget: Budget | UnsetType, total: UsageTotal, running: Iterable[BoardTask] = ()) -> BudgetUse | None:
    """How much of a budget is taken by a total, as in ``used``. None if there is no budget."""
    if not budget:
        return None
    usage = used(total, running)
    has_run = usage.tokens_text != _NOTHING
    parts, percents = [], []
    for limit, amount, told, limit_told in (
        (budget.cost_micros, usage.cost_micros, usage.cost_text, budgets.money_text(budget.cost_micros or 0)),
        (budget.tokens, usage.tokens, usage.tokens_text, f"{tokens_text(budget.tokens or 0)} tokens"),
    ):
        if limit:
            parts.append(f"{told} of {limit_told}")
            percents += [(amount or 0) * 100 // limit] if amount is not None or not has_run else []
    return BudgetUse(
        tokens=budget.tokens,
        cost_micros=budget.cost_micros,
        percent=max(percents, default=None),
        spent=max(percents, default=0) >= 100,
        limit_text=budget_text(budget),
        text=", ".join(parts) if percents else f"usage unknown, of {budget_text(budget)}",
        setting=budget_setting(budget),
        warning=_uncounted(budget, total),
    )


def task_budget_use(budget: Budget | UnsetType, task: BoardTask) -> BudgetUse | None:
    """How much of its budget a task has used since a person last gave it a new one."""
    total = msgspec.structs.replace(task.used or UsageTotal(), usage=budgets.counted(task))
    return budget_use(budget, total, [task])


def _uncounted(budget: Budget, total: UsageTotal) -> str | None:
    """Running attempts give no reason to warn, since they may still report."""
    missing, what = (total.without_tokens, "tokens") if budget.tokens else (total.without_cost, "cost")
    if not missing:
        return None
    who = "1 attempt has" if missing == 1 else f"{missing:,} attempts have"
    return f"{who} reported no {what}, so this budget does not count {'it' if missing == 1 else 'them'}."


def budget_text(budget: Budget | UnsetType) -> str:
    """A budget in words, such as ``$5.00 or 2M tokens``; ``none`` if there is none."""
    limit = budget or Budget()
    money = budgets.money_text(limit.cost_micros) if limit.cost_micros else None
    tokens = f"{tokens_text(limit.tokens)} tokens" if limit.tokens else None
    return " or ".join(filter(None, (money, tokens))) or "none"


def budget_setting(budget: Budget | UnsetType) -> str:
    """A budget exactly, in the form that ``parse_budget`` reads."""

    def parts(limit: Budget) -> Iterator[str]:
        if limit.cost_micros:
            yield f"{(Decimal(limit.cost_micros) / 10**6).normalize():f}usd"
        if limit.tokens:
            short = tokens_text(limit.tokens)
            is_exact = limit.tokens >= _BARE_TOKENS_MIN and _limit(short.replace(",", "")).tokens == limit.tokens
            yield short.replace(",", "") if is_exact else f"{limit.tokens} tokens"

    return ", ".join(parts(budget or Budget())) or "none"


def parse_budget(text: str) -> Budget:
    """Read a budget such as ``5usd``, ``$5``, ``2M``, ``500k`` or ``5usd,2M``. ``none`` gives ``Budget()``.

    Raises:
        ValueError: with a sentence that says what to write instead.
    """
    if not text.strip() or text.strip().startswith("."):
        what = f"{text.strip()[:40]!r} is no budget" if text.strip() else "the budget is empty"
        raise ValueError(f'{what}; a shell replaces $5 by nothing, also in "double quotes", so write 5usd')
    if text.strip().lower() == "none":
        return Budget()
    limits_given = [_limit(part) for part in _THOUSANDS.sub("", text.lower()).split(",")]
    tokens = [each.tokens for each in limits_given if each.tokens]
    costs = [each.cost_micros for each in limits_given if each.cost_micros]
    if len(tokens) > 1 or len(costs) > 1:
        raise ValueError(f"{text[:40]!r} has two limits of one kind; write {BUDGET_FORMS}")
    return Budget(next(iter(tokens), None), next(iter(costs), None))


def _limit(part: str) -> Budget:
    part = part.strip().lower()
    if money := _MONEY.fullmatch(part):
        return Budget(cost_micros=_amount(part, Decimal(money[1] or money[2]) * 10**6))
    tokens = _TOKENS.fullmatch(part)
    if tokens is None:
        raise ValueError(f"{part[:40]!r} is no budget; write {BUDGET_FORMS}")
    count = Decimal(tokens[1]) * _FACTORS[tokens[2]]
    if not (tokens[2] or tokens[3]) and 0 < count < _BARE_TOKENS_MIN:
        raise ValueError(f"{part!r} needs a unit: write {part}usd for money, or {part}k or {part}M for tokens")
    return Budget(tokens=_amount(part, count))


def _amount(part: str, amount: Decimal) -> int:
    if amount < 1:
        raise ValueError(f"a budget of {part!r} allows nothing; write none for no limit, or use `swoosh pause`")
    if amount > limits.INTEGER_MAX:
        raise ValueError(f"{part!r} is too large for a budget; write none for no limit")
    return int(amount)


def cost_warning(*given: Budget | None) -> str | None:
    """A warning if one of these budgets limits only money."""
    return COST_WARNING if any(each and each.cost_micros and not each.tokens for each in given) else None
