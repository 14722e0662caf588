"""These values count the tokens and money that agents have used, and set limits to them."""

from __future__ import annotations

from swoosh.state.base import Item


class Usage(Item, frozen=True):
    """What an attempt used, as its agent reports it. None is unknown, not zero.

    ``input_tokens`` includes ``cached_tokens``. ``cost_micros`` is in millionths of a US dollar.
    """

    input_tokens: int | None = None
    output_tokens: int | None = None
    cached_tokens: int | None = None
    cost_micros: int | None = None

    @property
    def tokens(self) -> int | None:
        """Input and output together. Budgets count these."""
        if self.input_tokens is None and self.output_tokens is None:
            return None
        return (self.input_tokens or 0) + (self.output_tokens or 0)


class UsageTotal(Item, frozen=True):
    """What several attempts and reviews have used, including what running ones have reported so far.

    ``attempts`` and ``duration_ms`` count those that have ended. ``without_tokens`` and ``without_cost`` say how many
    of them did not report that figure; the sum is then too low. A figure that none has reported is None.
    """

    usage: Usage = Usage()
    attempts: int = 0
    duration_ms: int = 0
    without_tokens: int = 0
    without_cost: int = 0


class ProjectUsage(Item, frozen=True):
    """What the agents of a project have used: in all, and on each of the latest days in UTC on which they worked."""

    total: UsageTotal = UsageTotal()
    days: dict[str, UsageTotal] = {}


class Budget(Item, frozen=True):
    """How much may be used. It is spent when one of its limits is reached. None is no limit."""

    tokens: int | None = None
    cost_micros: int | None = None
