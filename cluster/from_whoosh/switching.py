"""Finds out when a switch is in force on every node.

A node goes by the routing flags that it has applied, and does not ask the cluster for each request. So for a moment
after a switch is accepted, a follower still lets the other system answer.
"""

from cluster.from_whoosh.legacy import DocumentReader
from cluster.runtime.clock import Clock

POLL_SECONDS = 0.25


async def wait_until_members_have_applied(read: DocumentReader, index: int, clock: Clock, seconds: float) -> list[str]:
    """Wait until all members have applied the log entry ``index``. Return those that have not after ``seconds``."""
    deadline = clock.monotonic() + seconds
    while True:
        members = (await read("/members"))["members"]
        behind = [each["id"] for each in members if each["applied_index"] < index]
        if not behind or clock.monotonic() >= deadline:
            return behind
        await clock.sleep(POLL_SECONDS)
