"""Steps that put text from agents and programs on the board.

Such text is cleaned by the built-in policy first (``policy/text.py``), but the nodes may know more rules.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from swoosh.client import Outcome, Refused

FORBIDDEN = "the policy of the nodes forbids to show what was printed"


async def with_text(step: Callable[[str], Awaitable[Outcome]], text: str) -> Outcome:
    """Take a step with this text. If the policy of the nodes forbids the text, take it with a placeholder instead."""
    outcome = await step(text)
    return await step(FORBIDDEN) if isinstance(outcome, Refused) and outcome.findings else outcome


def refused_by(outcome: Outcome, *guards: str) -> bool:
    """Whether one of these guards has refused a step. Other refusals say nothing about who has a task."""
    return isinstance(outcome, Refused) and outcome.failing_guard in guards
