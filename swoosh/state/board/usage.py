"""These values count the tokens and money that agents have used, and set limits to them."""

from __future__ import annotations

from swoosh.state.base import StateValue


class Usage(StateValue, frozen=True):
    """Holds the tokens and cost of an attempt, as its agent reports them. None means unknown, not zero.

    ``input_tokens`` includes ``cached_tokens``. ``cost_micros`` is in millionths of a US dollar.
    """

    input_tokens: int | None = None
    output_tokens: int | None = None
    cached_tokens: int | None = None
    cost_micros: int | None = None

    @property
    def tokens(self) -> int | None:
        """Return the sum of input and output tokens, which is the number that budgets count."""
        if self.input_tokens is None and self.output_tokens is None:
            return None
        return (self.input_tokens or 0) + (self.output_tokens or 0)


class UsageTotal(StateValue, frozen=True):
    """Sums the usage of several attempts and reviews, including the usage that running attempts have reported so far.

    ``attempts`` and ``duration_ms`` cover only the attempts and reviews that have ended. ``without_tokens`` and
    ``without_cost`` say how many of those did not report their tokens or their cost, which makes the sum too low. A
    figure in ``usage`` is None if no attempt has reported it.
    """

    usage: Usage = Usage()
    attempts: int = 0
    duration_ms: int = 0
    without_tokens: int = 0
    without_cost: int = 0


class ProjectUsage(StateValue, frozen=True):
    """Holds the usage of a project's agents, in total and for each recent day (in UTC) on which they worked."""

    total: UsageTotal = UsageTotal()
    days: dict[str, UsageTotal] = {}


class Budget(StateValue, frozen=True):
    """Limits tokens and cost. The budget is spent when either limit is reached, and None means no limit."""

    tokens: int | None = None
    cost_micros: int | None = None
