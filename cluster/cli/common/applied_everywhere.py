"""Finds out when a log entry is in force on every node.

A node routes WHOOSH's callers by the flags that it has applied, and does not ask the cluster for each request. So for a
moment after a switch is accepted, a follower still lets the other system answer.
"""

from collections.abc import Awaitable, Callable
from typing import Any

from cluster.runtime.clock import Clock

POLL_SECONDS = 0.25


async def wait_until_members_have_applied(
    read: Callable[[str], Awaitable[Any]], index: int, clock: Clock, seconds: float
) -> list[str]:
    """Wait until all members have applied the log entry ``index``. Return those that have not after ``seconds``.

    ``read`` returns a node's response to a GET of a path.
    """
    deadline = clock.monotonic() + seconds
    while True:
        members = (await read("/members"))["members"]
        behind = [each["id"] for each in members if each["applied_index"] < index]
        if not behind or clock.monotonic() >= deadline:
            return behind
        await clock.sleep(POLL_SECONDS)
