"""Gives Raft the timestamps of log entries, because Raft cannot decode the entries itself
(`cluster.raft.interfaces.LogTimeProvider`).
"""

from cluster.runtime.clock import Clock
from swoosh import entry, log_time
from swoosh.machine import Machine


class LogTimestampSource:
    """Provides the timestamps of one node's log, in microseconds."""

    def __init__(self, machine: Machine, clock: Clock) -> None:
        self._machine = machine
        self._clock = clock

    def read_payload_stamp_us(self, payload: bytes) -> int:
        """Return the timestamp in an encoded log entry. Raise ``CorruptDataError`` if the entry has no timestamp."""
        return entry.read_entry_stamp_us(payload)

    def get_last_applied_stamp_us(self) -> int:
        """Return the timestamp of the last applied log entry."""
        return self._machine.position.stamp_us

    def compute_current_stamp_us(self) -> int:
        """Return the timestamp that a log entry would get now."""
        return log_time.compute_entry_time_us(self._machine, self._clock.wall_us())

    def has_admin_accepted_clocks(self) -> bool:
        """Return whether an admin's command to accept the nodes' current clocks is in effect."""
        return log_time.is_clock_acceptance_active(self._machine, self._clock.wall_us())
