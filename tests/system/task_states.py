"""Provides the condition that all tasks of a board are in one state."""

from collections.abc import Awaitable, Callable

from swoosh.client import Board
from swoosh.state import BoardTask


def all_are(state: str, *boards: Board) -> Callable[[], Awaitable[dict[str, BoardTask] | None]]:
    """Whether all tasks are in this state; those of the last board."""

    async def look() -> dict[str, BoardTask] | None:
        tasks = [(await board.read()).tasks for board in boards]
        return tasks[-1] if {task.state for each in tasks for task in each.values()} == {state} else None

    return look
