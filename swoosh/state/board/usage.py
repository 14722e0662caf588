"""These values count the tokens and money that agents have used, and set limits to them."""

from swoosh.state.base import StateValue


class Usage(StateValue, frozen=True):
    """Holds the tokens and cost of one or more attempts, as their agents report them."""

    input_tokens: int | None = None
    """The input tokens, including ``CachedTokens``. Null means unknown, not zero."""
    output_tokens: int | None = None
    """The output tokens. Null means unknown, not zero."""
    cached_tokens: int | None = None
    """How many of the input tokens were cached. Null means unknown, not zero."""
    cost_micros: int | None = None
    """The cost in millionths of a US dollar. Null means unknown, not zero."""

    @property
    def tokens(self) -> int | None:
        """Return the sum of input and output tokens, which is the number that budgets count."""
        if self.input_tokens is None and self.output_tokens is None:
            return None
        return (self.input_tokens or 0) + (self.output_tokens or 0)


class UsageTotal(StateValue, frozen=True):
    """Sums the usage of several attempts and reviews."""

    usage: Usage = Usage()
    """The sums, including what running attempts have reported so far. A figure is null if none has reported it."""
    attempts: int = 0
    """The number of attempts and reviews that have ended."""
    duration_ms: int = 0
    """The total duration of the attempts and reviews that have ended, in milliseconds."""
    without_tokens: int = 0
    """How many have ended without reporting their tokens, which makes the sum too low."""
    without_cost: int = 0
    """How many have ended without reporting their cost, which makes the sum too low."""


class ProjectUsage(StateValue, frozen=True):
    """Holds the usage of a project's agents, in total and for each recent day (in UTC) on which they worked."""

    total: UsageTotal = UsageTotal()
    """All usage of the project, including that of days which are no longer listed."""
    days: dict[str, UsageTotal] = {}
    """The usage on each of the latest 31 days that had any, by the date in UTC, such as ``2026-01-31``."""


class Budget(StateValue, frozen=True):
    """Limits tokens and cost. The budget is spent when either limit is reached."""

    tokens: int | None = None
    """The limit on the sum of input and output tokens. Null means no limit."""
    cost_micros: int | None = None
    """The limit on the cost, in millionths of a US dollar. Null means no limit."""
