"""Steps that put text from agents and programs on the board.

Such text is cleaned by the built-in policy first (``policy/text.py``), but the nodes may know more rules.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from swoosh.client import Outcome, Refused
from swoosh.outcome import Code

FORBIDDEN = "the policy of the nodes forbids to show what was printed"


async def with_text(step: Callable[[str], Awaitable[Outcome]], text: str) -> Outcome:
    """Take a step with this text. If the policy of the nodes forbids the text, take it with a placeholder instead."""
    outcome = await step(text)
    return await step(FORBIDDEN) if isinstance(outcome, Refused) and outcome.findings else outcome


def refused_by(outcome: Outcome, *guards: str) -> bool:
    """Whether one of these guards has refused a step. Other refusals say nothing about who has a task."""
    return isinstance(outcome, Refused) and outcome.failing_guard in guards


def is_from_older_chart(outcome: Outcome) -> bool:
    """Whether a step was refused because the cluster has not taken up statechart 5 yet."""
    is_invalid = isinstance(outcome, Refused) and outcome.code == Code.INPUTS_INVALID
    return is_invalid and "unknown field" in str(outcome)
