"""``Stamps``: which time a new log entry may have, and what is wrong with the clocks if none fits.

A leader stamps each entry with its own clock. It appends nothing while its clock is off, while all clocks have just
jumped, or while a majority would refuse the stamp (skew.py measures that). An admin can accept the clocks as they are;
swoosh/log_time.py says what time the log has then.
"""

from __future__ import annotations

from cluster.raft.interfaces import LogTime, Queue
from cluster.raft.journal import Journal
from cluster.raft.replica import Replica, Timing, payload_of
from cluster.raft.skew import Jump, Skew
from cluster.raft.store_identities import Members
from cluster.runtime.clock import Clock
from swoosh.hlc import duration_text

AHEAD_AGAIN_US = 86_400_000_000
"""In a log that is ahead of the clocks already, a new entry may be this much later than the one before."""


class Stamps:
    """The stamps of one node."""

    def __init__(
        self,
        core: Replica,
        journal: Journal,
        skew: Skew,
        log_time: LogTime,
        queue: Queue,
        members: Members,
        clock: Clock,
        timing: Timing,
    ) -> None:
        self._core, self._journal, self._skew, self._time = core, journal, skew, log_time
        self._queue, self._members, self._clock, self._timing = queue, members, clock, timing

    def next(self) -> int | None:
        """The stamp of an entry that this leader appends now, in microseconds. None while it may append none."""
        if not self._skew.is_known() or self._skew.is_off():
            return None
        if self._jump() is not None and not self._queue.has_clock_acceptance():
            return None
        stamp = max(self._newest() + 1, self._time.now())
        return stamp if self._is_taken(stamp) else None

    def latest(self, newest: int = 0) -> int:
        """The latest stamp that this node accepts in a new entry. ``newest`` is that of a committed entry before it.

        If the log is ahead of this clock already, refusing what follows would not bring it back.
        """
        newest, limit = max(newest, self._newest()), self._clock.wall_us() + self._timing.ahead_max_us
        return limit if newest <= limit else max(newest, self._time.now()) + AHEAD_AGAIN_US

    def watch(self) -> None:
        """Notice jumps of all clocks. Call it regularly."""
        if self._time.is_accepted():
            self._skew.believe()
        self._skew.jump(self._timing.ahead_max_us)

    @property
    def ahead_us(self) -> int:
        """How far the newest entry is ahead of this node's clock, in microseconds; 0 if it is not."""
        return max(0, self._newest() - self._clock.wall_us())

    def trouble(self, me: str) -> str | None:
        """What is wrong with the clocks, so that this node may not judge by time; None if it may.

        A leader that knows too few clocks has lost its majority; that is no fault of a clock.
        """
        if self._skew.is_off():
            off = self._skew.from_median_us()
            return f"the clock of {me} is {_span(off)} {'ahead of' if off > 0 else 'behind'} the other members'"
        if self._time.is_accepted():
            return None
        if (jump := self._jump()) is not None:
            way = "ahead" if jump.us > 0 else "back"
            until = f"this is believed in {jump.left:.0f} s, or once an admin runs swoosh clock accept"
            return f"all clocks jumped {_span(jump.us)} {way}; {until}"
        if self.ahead_us > self._timing.skew_max_us:
            until = "it goes on when they have caught up, or once an admin runs swoosh clock accept"
            return f"the log is {_span(self.ahead_us)} ahead of the clocks; {until}"
        if self._core.is_leader() and self.are_refused():
            return f"the clocks of the members differ by more than {_span(self._timing.ahead_max_us)}"
        return None

    def are_refused(self) -> bool:
        """Whether a majority would refuse an entry that this node stamps with its clock now."""
        taken = self._skew.is_taken(self._clock.wall_us(), self._timing.ahead_max_us, self._members.counts)
        return self._skew.is_known() and not taken

    def _jump(self) -> Jump | None:
        return None if self._time.is_accepted() else self._skew.jump(self._timing.ahead_max_us)

    def _is_taken(self, stamp: int) -> bool:
        """Whether a majority would accept an entry with this stamp now, and the log may go on."""
        if self.ahead_us > self._timing.ahead_max_us:
            return self._time.is_accepted() or self._queue.has_clock_acceptance()
        return self._skew.is_taken(stamp, self._timing.ahead_max_us, self._members.counts)

    def _newest(self) -> int:
        """The stamp of the newest entry, applied or not. No-ops have none. Applied entries may have been cut off the
        log, so their stamp comes from the state."""
        for index in range(self._journal.last_index, self._core.raftLastApplied, -1):
            payload = payload_of(self._journal.entry(index)[0])
            if payload is not None:
                return self._time.stamp_of(payload)
        return self._time.newest()


def _span(us: int) -> str:
    return duration_text(abs(us) // 1_000)
