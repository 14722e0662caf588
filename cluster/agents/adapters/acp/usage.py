"""Adds up the tokens and cost that an ACP agent reports.

The protocol's usage messages are still drafts, and agents fill them in differently.
"""

from collections.abc import Mapping
from typing import Any

from acp import schema
from msgspec.structs import replace

from cluster.agents.adapters.structured import add_usages, dollars_to_micros, sum_valid_counts
from swoosh.state import Usage


class UsageMeter:
    """Adds up the tokens and cost of one ACP session.

    Some agents report the size of their context after each request to the model (``reports_each_request``). These sizes
    serve as estimates of the input tokens. The usage report at the end of the turn replaces the estimates.
    """

    def __init__(self, *, reports_each_request: bool) -> None:
        self._reports_each_request = reports_each_request
        self._turns, self._running = Usage(), Usage()
        """The tokens of the finished turns, and those of the running one."""
        self._session: Usage | None = None
        """The agent's own total, which wins."""
        self._cost: int | None = None
        self._context_tokens = 0

    @property
    def usage(self) -> Usage:
        """Return the session's usage so far."""
        return replace(self._session or add_usages(self._turns, self._running), cost_micros=self._cost)

    def record_usage_update(self, update: schema.UsageUpdate) -> None:
        """Record a usage report that arrives during a turn.

        A cost of 0 means that the agent does not know the model's price.
        """
        self._context_tokens = update.used
        if update.cost and update.cost.currency == "USD":
            self._cost = dollars_to_micros(update.cost.amount) or self._cost
        if update.cumulative_usage:
            self._session = _parse_token_report(update.cumulative_usage.model_dump(by_alias=True))
        if self._reports_each_request:
            self._running = add_usages(self._running, Usage(input_tokens=update.used))

    def record_turn_usage(self, report: object, *, used_tools: bool) -> None:
        """Add the usage of a finished turn to the total.

        ``report`` is the ``usage`` field of the agent's response to the prompt.

        A turn with tool calls makes several requests to the model. If such a turn reports no more input tokens than the
        context holds, the report covers only the last request, as OpenCode's does. That report is ignored, because an
        unknown figure is better than a figure that is far too low.
        """
        turn = _parse_token_report(report) if isinstance(report, dict) else Usage()
        is_whole = turn.tokens and not (used_tools and (turn.input_tokens or 0) <= self._context_tokens)
        self._turns = add_usages(self._turns, turn if is_whole else self._running)
        self._running = Usage()


def _parse_token_report(report: Mapping[str, Any]) -> Usage:
    """Convert an agent's token report to a ``Usage``.

    Trust the reported total more than its parts. Some agents leave cached tokens out of the input, or thinking tokens
    out of the output.
    """
    both, read, written, thought, cached = (
        sum_valid_counts(report.get(f"{kind}Tokens")) for kind in ("total", "input", "output", "thought", "cachedRead")
    )
    if both is None:
        return Usage(read, written, cached)
    if thought and (read or 0) + (written or 0) + thought <= both:
        written = (written or 0) + thought
    return Usage(max(both - (written or 0), 0), written, cached)
