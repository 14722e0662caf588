"""Asks the cluster right before each push whether the project is quarantined.

Pushes happen deep inside many calls, such as the one that opens a workspace. So a driver names its board once, with
``guard_pushes``, and that covers the calls in the block and the asyncio tasks that they start.
"""

from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar

from swoosh.client import Board
from swoosh.state import ProjectHold

_EXPLAIN_BAN: ContextVar[Callable[[], Awaitable[str | None]]] = ContextVar("explain_ban")


@contextmanager
def guard_pushes(board: Board | None) -> Iterator[None]:
    """Let each push in the block read ``board`` first. If there is no board to ask, nothing is pushed.

    A ``PolicyAdoptingBoard`` takes up the cluster's newest policy with that read, so the scan of the push uses it.
    """

    async def explain_ban() -> str | None:
        if board is None:
            return "the cluster cannot be asked whether that is allowed"
        hold = (await board.excerpt()).board.hold
        return hold.reason if hold is ProjectHold.QUARANTINED else None

    token = _EXPLAIN_BAN.set(explain_ban)
    try:
        yield
    finally:
        _EXPLAIN_BAN.reset(token)


async def explain_push_ban() -> str | None:
    """Say why nothing may be pushed now, or return None. Raise ``ClientError`` if the board cannot be read."""
    explain = _EXPLAIN_BAN.get(None)
    return await explain() if explain else None
