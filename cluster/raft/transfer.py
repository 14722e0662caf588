"""Transfers leadership to another member.

Nothing is appended during a transfer. Entries in flight are committed first. Once the successor has stored the whole
log, it is asked to campaign, a single time.
"""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass
from enum import Enum
from typing import NamedTuple

from cluster.raft.journal import Journal
from cluster.raft.replica import Replica
from cluster.raft.timeouts import AdaptiveTimeouts
from cluster.runtime.clock import Clock, wait_for_future_or_deadline


class HandoverReason(Enum):
    """Says why a leader hands over, in words for the history of events."""

    ORDER = "an admin had asked for it"
    SHUTDOWN = "it was shutting down"
    DISK_LOW = "its disk was nearly full"
    DISK_SLOW = "its disk was slow"
    SLOW = "it was slower than the others"
    NO_LICENSE = "it found no license"
    UNREACHABLE = "other members could not forward to it"
    CLOCK = "its clock differed from the others'"
    CLOCKS_DIFFER = "the other members' clocks were behind its own, and too few were left to tell which was right"
    SUSPENDED = "it had stopped applying the log"


class Handover(NamedTuple):
    """Says when a successor was asked to campaign, in monotonic seconds. Only the leader knows the reason."""

    asked_at: float
    reason: HandoverReason | None = None


@dataclass(slots=True)
class _TransferAttempt:
    to: str | None
    reason: HandoverReason
    until: float
    over: asyncio.Future[None] | None
    asked: bool = False


class LeadershipTransfer:
    """Transfers this node's leadership to a peer. `successors` returns the members that could lead in its place."""

    def __init__(
        self,
        core: Replica,
        journal: Journal,
        *,
        successors: Callable[[], list[str]],
        request_tick: Callable[[], None],
        clock: Clock,
        timeouts: AdaptiveTimeouts,
    ) -> None:
        self._core = core
        self._journal = journal
        self._successors = successors
        self._request_tick = request_tick
        self._clock = clock
        self._timeouts = timeouts
        self._attempt: _TransferAttempt | None = None
        self.last_handover = Handover(float("-inf"))

    @property
    def is_running(self) -> bool:
        """Return whether a transfer of leadership is running, during which nothing may be appended."""
        return self._attempt is not None

    async def run(self, to: str | None, reason: HandoverReason) -> bool | None:
        """Transfer leadership to the member `to`, or to the most up-to-date member if `to` is None.

        Return True if this node no longer leads, False if the transfer has failed, and None if the successor was asked
        to campaign and may still take over.
        """
        self.stop()
        over: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        attempt = self.start(reason, to, over)
        self._request_tick()
        # No tick comes while this node waits for its disk.
        if not await wait_for_future_or_deadline(self._clock, attempt.until, over):
            self.stop()
        if not self._core.is_leader():
            return True
        return None if attempt.asked else False

    def start(
        self, reason: HandoverReason, to: str | None = None, over: asyncio.Future[None] | None = None
    ) -> _TransferAttempt:
        """Start a transfer of leadership at the next tick. The future `over` is resolved when the attempt ends."""
        self._attempt = _TransferAttempt(to, reason, self._clock.monotonic() + self._timeouts.election_max, over)
        return self._attempt

    def stop(self) -> None:
        """End the current attempt to transfer leadership, and wake the caller of `run`."""
        attempt = self._attempt
        self._attempt = None
        if attempt is not None and attempt.over is not None and not attempt.over.done():
            attempt.over.set_result(None)

    def advance_transfer(self) -> None:
        """Ask the successor to campaign as soon as it has the whole log and all entries are committed."""
        attempt = self._attempt
        last = self._journal.last_index
        if attempt is None:
            return
        if self._clock.monotonic() >= attempt.until:
            self.stop()
            return
        successor = attempt.to or self._choose_best_successor()
        drained = self._core.raftCommitIndex == last
        if not attempt.asked and drained and successor and self._core.match_index(successor) == last:
            attempt.asked = True
            self.last_handover = Handover(self._clock.monotonic(), attempt.reason)
            self._core.ask_peer_to_take_over(successor)

    def _choose_best_successor(self) -> str | None:
        return max(self._successors(), key=lambda peer: (self._core.match_index(peer), peer), default=None)
