"""What a person does to a task, where that takes more than one call of the board. The terminal and the page share it.

Each function reads the task, and then takes one step. The statechart decides whether the step is allowed.
"""

from __future__ import annotations

from cluster.agents.policy.revert import retry_reason
from swoosh.client import Board, Outcome
from swoosh.state import AgentRequest, BoardTask

RETRY_REASON = "try it again"
STOP_REASON = "a person stopped it"
DROP_REASON = "not needed any more"
"""The reasons that are recorded if the person gives none."""


async def find(board: Board, task: str) -> BoardTask | None:
    """One task, without fetching the whole board."""
    return (await board.excerpt(task)).board.tasks.get(task)


async def retry(board: Board, task: str, hint: str, *, idem_key: str | None = None) -> Outcome:
    """Open a task again. Its next attempt gets the hint, and learns why the task was reverted if it was."""
    reason = retry_reason(task, (await board.read()).tasks, hint.strip() or RETRY_REASON)
    return await board.reopen(task, reason, idem_key=idem_key)


async def edit(board: Board, task: str, title: str | None, text: str | None, *, idem_key: str | None = None) -> Outcome:
    """Change a task's title, text or both; None keeps it. Text from a stranger stays marked as such."""
    old = await find(board, task) or BoardTask(task)  # the statechart refuses a task that does not exist
    title, text = old.title if title is None else title, old.text if text is None else text
    return await board.edit(task, title, text, outside=old.outside, idem_key=idem_key)


def answer_to(request: AgentRequest, typed: str) -> str:
    """The answer to record for what a person typed: the id of the choice with that id or label, or else the text.

    Raises:
        ValueError: the request has choices, and the text does not name exactly one of them.
    """
    if not request.choices or typed in (choice.id for choice in request.choices):
        return typed
    wanted = typed.strip().casefold()
    found = [choice.id for choice in request.choices if wanted in (choice.id.casefold(), choice.label.casefold())]
    if len(found) != 1:
        offered = ", ".join(f"{choice.id} ({choice.label})" for choice in request.choices)
        raise ValueError(f"the agent offers these answers: {offered}; give the id or the label of one")
    return found[0]
