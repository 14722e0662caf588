"""Chooses the timestamp of a new log entry, and says what is wrong with the clocks if no timestamp is possible.

A leader stamps each entry with its own clock. It appends nothing while its clock is wrong, while all clocks have just
jumped, or while a majority would refuse the stamp (skew.py measures that). An admin can accept the clocks as they are,
and swoosh/log_time.py says which time the log uses in that case.
"""

from typing import NamedTuple

from cluster.common.durations import format_duration
from cluster.raft.interfaces import EntryQueue, LogTimeProvider
from cluster.raft.journal import Journal
from cluster.raft.replica import Replica, extract_entry_payload
from cluster.raft.skew import ClockJump, ClockSkewMonitor
from cluster.raft.store_identities import PeerStoreTracker
from cluster.raft.timeouts import RaftTiming
from cluster.runtime.clock import Clock

AHEAD_LOG_ADVANCE_US_MAX = 86_400_000_000
"""If the log's time is already ahead of the members' clocks, a new entry's timestamp may be up to this many
microseconds later than the previous entry's.
"""


class ClockProblem(NamedTuple):
    """Says what is wrong with the clocks, and how that will end if this is known."""

    observation: str
    outlook: str | None = None

    @property
    def text(self) -> str:
        return self.observation if self.outlook is None else f"{self.observation}; {self.outlook}"


class EntryTimestampPolicy:
    """Decides which timestamps this node may give to new log entries, and which it accepts from a leader."""

    def __init__(
        self,
        core: Replica,
        journal: Journal,
        skew: ClockSkewMonitor,
        log_time: LogTimeProvider,
        queue: EntryQueue,
        members: PeerStoreTracker,
        clock: Clock,
        timing: RaftTiming,
    ) -> None:
        self._core = core
        self._journal = journal
        self._skew = skew
        self._time = log_time
        self._queue = queue
        self._members = members
        self._clock = clock
        self._timing = timing
        self._checked_stamp_us: int | None = None
        """Holds the newest timestamp of the log at the last check, while a jump waits to be accepted."""

    def choose_next_stamp_us(self) -> int | None:
        """Return the timestamp for an entry that this leader appends now, in microseconds.

        Return None if the state of the clocks forbids appending.
        """
        if not self._skew.has_majority_samples() or self._skew.is_own_clock_off():
            return None
        if self._detect_unaccepted_jump() is not None and not self._queue.has_accept_clocks_command():
            return None
        stamp = max(self._read_newest_stamp_us() + 1, self._time.compute_current_stamp_us())
        return stamp if self._is_stamp_acceptable(stamp) else None

    def compute_latest_acceptable_stamp_us(self, newest: int = 0) -> int:
        """Return the latest timestamp that this node accepts in a new entry, if the preceding entry has the timestamp
        ``newest``.

        If the log is already ahead of this node's clock, the limit follows the log's time, because refusing further
        entries would not bring that time back.
        """
        newest = max(newest, self._read_newest_stamp_us())
        limit = self._clock.wall_us() + self._timing.ahead_max_us
        return (
            limit if newest <= limit else max(newest, self._time.compute_current_stamp_us()) + AHEAD_LOG_ADVANCE_US_MAX
        )

    def check_for_clock_jump(self) -> None:
        """Check whether all members' clocks have jumped together. Call this regularly.

        Once a leader stamps entries with the new time, waiting protects nothing. That happens if this node has started
        while the clocks were wrong, and so takes their correction for a jump.
        """
        if self._time.has_admin_accepted_clocks():
            self._skew.accept_clocks()
        if self._skew.detect_clock_jump(self._timing.ahead_max_us) is None:
            self._checked_stamp_us = None
            return
        stamp_us = self._read_newest_stamp_us()
        is_new = self._checked_stamp_us is not None and stamp_us > self._checked_stamp_us
        if is_new and abs(stamp_us - self._clock.wall_us()) <= self._timing.ahead_max_us:
            self._skew.accept_clocks()
        self._checked_stamp_us = stamp_us

    @property
    def log_ahead_of_clock_us(self) -> int:
        """Return by how many microseconds the newest log entry's timestamp is ahead of this node's clock, or 0 if
        it is not ahead.
        """
        return max(0, self._read_newest_stamp_us() - self._clock.wall_us())

    def describe_clock_problem(self, me: str) -> ClockProblem | None:
        """Describe the problem with the members' clocks that keeps this node from making decisions that depend on time.

        Return None if there is no such problem.

        Knowing too few clocks is not reported here, because it means that the leader has lost its majority, and not
        that a clock is wrong.
        """
        if self._skew.is_own_clock_off():
            return ClockProblem(_describe_clock_error(me, self._skew.compute_own_offset_us()))
        if self._time.has_admin_accepted_clocks():
            return None
        if (jump := self._detect_unaccepted_jump()) is not None:
            way = "ahead" if jump.us > 0 else "back"
            until = f"the new time is accepted in {jump.left:.0f} s, or once an admin runs swoosh clock accept"
            which = "all" if jump.is_of_all_members else "most"
            return ClockProblem(f"{which} clocks jumped {_format_duration(jump.us)} {way}", until)
        if self.log_ahead_of_clock_us > self._timing.skew_max_us:
            if own_error := self.describe_own_clock_error(me):
                return ClockProblem(own_error)
            until = "writes resume when they have caught up, or once an admin runs swoosh clock accept"
            ahead = _format_duration(self.log_ahead_of_clock_us)
            return ClockProblem(f"the log is {ahead} ahead of the clocks", until)
        if self._core.is_leader() and self.would_own_stamp_be_refused():
            limit = _format_duration(self._timing.ahead_max_us)
            return ClockProblem(f"the clocks of the members differ by more than {limit}")
        return None

    def describe_own_clock_error(self, me: str) -> str | None:
        """Say how far this node's clock is off, if it is known to be wrong."""
        error_us = self._skew.find_own_clock_error_us()
        return _describe_clock_error(me, error_us) if error_us else None

    def do_clocks_block_writes(self) -> bool:
        """Return whether the leader appends nothing because of the clocks, as far as this node knows."""
        if self._skew.is_own_clock_off():
            return self._core.is_leader()
        if self._time.has_admin_accepted_clocks():
            return False
        if self._detect_unaccepted_jump() is not None or self.log_ahead_of_clock_us > self._timing.ahead_max_us:
            return True
        return self._core.is_leader() and self.would_own_stamp_be_refused()

    def would_own_stamp_be_refused(self) -> bool:
        """Return whether a majority would refuse an entry that this node stamps with its clock now."""
        is_accepted = self._skew.would_majority_accept_stamp(
            self._clock.wall_us(), self._timing.ahead_max_us, self._members.has_accepted_store
        )
        return self._skew.has_majority_samples() and not is_accepted

    def _detect_unaccepted_jump(self) -> ClockJump | None:
        return (
            None if self._time.has_admin_accepted_clocks() else self._skew.detect_clock_jump(self._timing.ahead_max_us)
        )

    def _is_stamp_acceptable(self, stamp: int) -> bool:
        """Return whether a majority would accept an entry with the timestamp ``stamp`` now.

        If the log is already far ahead of the clocks, return whether an admin has accepted the clocks or is about to.
        """
        if self.log_ahead_of_clock_us > self._timing.ahead_max_us:
            return self._time.has_admin_accepted_clocks() or self._queue.has_accept_clocks_command()
        return self._skew.would_majority_accept_stamp(
            stamp, self._timing.ahead_max_us, self._members.has_accepted_store
        )

    def _read_newest_stamp_us(self) -> int:
        """Return the timestamp of the newest log entry, whether it is applied or not.

        No-op entries have no timestamp and are skipped. Applied entries may have been deleted from the log, so their
        timestamp comes from the state.
        """
        for index in range(self._journal.last_index, self._core.raftLastApplied, -1):
            payload = extract_entry_payload(self._journal.get_entry(index)[0])
            if payload is not None:
                return self._time.read_payload_stamp_us(payload)
        return self._time.get_last_applied_stamp_us()


def _describe_clock_error(node: str, ahead_us: int) -> str:
    direction = "ahead of" if ahead_us > 0 else "behind"
    return f"the clock of {node} is {_format_duration(ahead_us)} {direction} the other members'"


def _format_duration(us: int) -> str:
    return format_duration(abs(us) // 1_000)
