"""Helps to propose steps that put text from agents and programs on the board.

Such text has already been cleaned of secrets (``policy/text.py``), but the node that receives it may have a newer
policy, which forbids it.
"""

from collections.abc import Awaitable, Callable

from swoosh.client import Outcome, Refused

FORBIDDEN_TEXT_PLACEHOLDER = "the cluster's policy forbids showing what was printed"


async def propose_with_text_or_placeholder(step: Callable[[str], Awaitable[Outcome]], text: str) -> Outcome:
    """Propose a step by calling ``step`` with ``text``.

    If the nodes' policy forbids the text, call ``step`` again with a placeholder instead.
    """
    outcome = await step(text)
    return await step(FORBIDDEN_TEXT_PLACEHOLDER) if isinstance(outcome, Refused) and outcome.findings else outcome


def is_refused_by_guard(outcome: Outcome, *guards: str) -> bool:
    """Return whether ``outcome`` is a refusal by one of the statechart's ``guards``.

    Callers name the guards because other refusals do not show, for example, who has claimed a task.
    """
    return isinstance(outcome, Refused) and outcome.failing_guard in guards
