"""Chooses the timestamp of a new log entry, and says what is wrong with the clocks if none is possible.

A leader stamps each entry with its own clock. It appends nothing while its clock is off, while all clocks have just
jumped, or while a majority would refuse the stamp (skew.py measures that). An admin can accept the clocks as they are;
swoosh/log_time.py says what time the log has then.
"""

from __future__ import annotations

from cluster.raft.interfaces import EntryQueue, LogTime
from cluster.raft.journal import Journal
from cluster.raft.replica import Replica, Timing, payload_of
from cluster.raft.skew import ClockJump, ClockSkew
from cluster.raft.store_identities import PeerStores
from cluster.runtime.clock import Clock
from swoosh.hlc import duration_text

AHEAD_AGAIN_US = 86_400_000_000
"""In a log that is ahead of the clocks already, a new entry may be this much later than the one before."""


class EntryStamps:
    """Decides which timestamps this node may give to new log entries, and which it accepts from a leader."""

    def __init__(
        self,
        core: Replica,
        journal: Journal,
        skew: ClockSkew,
        log_time: LogTime,
        queue: EntryQueue,
        members: PeerStores,
        clock: Clock,
        timing: Timing,
    ) -> None:
        self._core, self._journal, self._skew, self._time = core, journal, skew, log_time
        self._queue, self._members, self._clock, self._timing = queue, members, clock, timing

    def next_stamp(self) -> int | None:
        """Return the timestamp for an entry that this leader appends now, in microseconds, or None if it may not."""
        if not self._skew.has_majority_samples() or self._skew.is_own_clock_off():
            return None
        if self._unaccepted_jump() is not None and not self._queue.has_clock_acceptance():
            return None
        stamp = max(self._newest_stamp() + 1, self._time.now())
        return stamp if self._is_acceptable(stamp) else None

    def latest_acceptable(self, newest: int = 0) -> int:
        """Return the latest timestamp that this node accepts in a new entry that follows one stamped ``newest``.

        If the log is ahead of this clock already, refusing what follows would not bring it back.
        """
        newest, limit = max(newest, self._newest_stamp()), self._clock.wall_us() + self._timing.ahead_max_us
        return limit if newest <= limit else max(newest, self._time.now()) + AHEAD_AGAIN_US

    def watch_for_jumps(self) -> None:
        """Check whether all clocks have jumped. Call this regularly."""
        if self._time.is_accepted():
            self._skew.accept_clocks()
        self._skew.detect_jump(self._timing.ahead_max_us)

    @property
    def ahead_us(self) -> int:
        """How far the newest entry is ahead of this node's clock, in microseconds; 0 if it is not."""
        return max(0, self._newest_stamp() - self._clock.wall_us())

    def describe_problem(self, me: str) -> str | None:
        """Describe what is wrong with the clocks, so that this node may make no timed decision, or return None.

        A leader that knows too few clocks has lost its majority, which is not a problem of a clock.
        """
        if self._skew.is_own_clock_off():
            off = self._skew.offset_from_median_us()
            return (
                f"the clock of {me} is {_format_duration(off)} {'ahead of' if off > 0 else 'behind'} the other members'"
            )
        if self._time.is_accepted():
            return None
        if (jump := self._unaccepted_jump()) is not None:
            way = "ahead" if jump.us > 0 else "back"
            until = f"this is believed in {jump.left:.0f} s, or once an admin runs swoosh clock accept"
            return f"all clocks jumped {_format_duration(jump.us)} {way}; {until}"
        if self.ahead_us > self._timing.skew_max_us:
            until = "it goes on when they have caught up, or once an admin runs swoosh clock accept"
            return f"the log is {_format_duration(self.ahead_us)} ahead of the clocks; {until}"
        if self._core.is_leader() and self.would_be_refused():
            return f"the clocks of the members differ by more than {_format_duration(self._timing.ahead_max_us)}"
        return None

    def would_be_refused(self) -> bool:
        """Return whether a majority would refuse an entry that this node stamps with its clock now."""
        is_accepted = self._skew.would_majority_accept(
            self._clock.wall_us(), self._timing.ahead_max_us, self._members.has_accepted_store
        )
        return self._skew.has_majority_samples() and not is_accepted

    def _unaccepted_jump(self) -> ClockJump | None:
        return None if self._time.is_accepted() else self._skew.detect_jump(self._timing.ahead_max_us)

    def _is_acceptable(self, stamp: int) -> bool:
        """Return whether a majority would accept an entry with this stamp now, and the log may go on."""
        if self.ahead_us > self._timing.ahead_max_us:
            return self._time.is_accepted() or self._queue.has_clock_acceptance()
        return self._skew.would_majority_accept(stamp, self._timing.ahead_max_us, self._members.has_accepted_store)

    def _newest_stamp(self) -> int:
        """Return the timestamp of the newest log entry, whether it is applied or not.

        No-ops have none. Applied entries may have been deleted from the log, so their timestamp comes from the state.
        """
        for index in range(self._journal.last_index, self._core.raftLastApplied, -1):
            payload = payload_of(self._journal.entry(index)[0])
            if payload is not None:
                return self._time.stamp_of(payload)
        return self._time.newest()


def _format_duration(us: int) -> str:
    return duration_text(abs(us) // 1_000)
