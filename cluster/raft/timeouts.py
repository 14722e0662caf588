"""Derives a node's timeouts from the delays that it observes, so that slowness is not mistaken for failure.

Every timeout between nodes follows from how late a working peer's message may be, plus the time of a sync where the
peer must write first. Each node has its own estimate, and nodes need not agree, since safety depends on no timeout
(docs/decisions.md#timeouts).
"""

from collections.abc import Sequence
from dataclasses import dataclass

from cluster.raft.delays import RECENT_SECONDS, ObservedDelays
from cluster.runtime.clock import Clock

ELECTION_MIN_SECONDS = 0.5
ELECTION_MAX_SECONDS = 1.0
RESPONSE_SECONDS_MAX = 3.0
"""Bounds the expected response time, so that timeouts grow to at most six times their default."""
ROUND_TRIPS_PER_RESPONSE = 3
PROCESSOR_WAITS_PER_RESPONSE = 50
"""A rare long job, such as a garbage collection, must wait for the processor about this many times."""
FAILED_ELECTION_GROWTH = 1.5
LONG_ROUND_TRIP_SECONDS = 0.1
PIPELINED_ENTRIES = 8
STARVED_SECONDS = 0.03
"""A node is short of processor time if it usually waits this long for a processor."""


@dataclass(frozen=True, slots=True)
class RaftTiming:
    """Holds the configured timing of Raft's heartbeats, elections and clock checks.

    Values are in seconds unless the field's name says otherwise.
    """

    heartbeat: float = 0.05
    election_min: float = ELECTION_MIN_SECONDS
    election_max: float = ELECTION_MAX_SECONDS
    skew_max_us: int = 500_000
    """A leader hands leadership over if its wall clock is more than this many microseconds from the median of the
    members' clocks.
    """
    ahead_max_us: int = 2_000_000
    """A follower refuses new entries whose timestamp is more than this many microseconds ahead of its own wall
    clock.
    """

    @property
    def idle_heartbeat_seconds(self) -> float:
        """Return the seconds between heartbeats while the leader has nothing new to send.

        Three such heartbeats fit into the shortest configured election timeout. They also fit into the default timeout,
        because members get a new configuration file one by one, so some members may still use the default.
        """
        return max(self.heartbeat, min(self.election_min, ELECTION_MIN_SECONDS) / 3)


class AdaptiveTimeouts:
    """Holds the timeouts that are in force now. They are never below the configured ones. Call `update` regularly."""

    def __init__(self, configured: RaftTiming, clock: Clock) -> None:
        self.configured = configured
        self._clock = clock
        self.delays = ObservedDelays(clock)
        self._floor_seconds = 0.0
        self._floor_until = float("-inf")
        self.entries_in_flight_max = 1
        """Proposals usually wait for the previous entry, to share a sync. That is a loss if round trips take longer."""
        self.is_starved = False
        """While this is true, the node does its routine work less often, and limits the proposals in progress."""
        self._sync_seconds = 0.0
        self._set_message_seconds(0.0)

    def stretch(self, seconds: float) -> float:
        """Return the current value of a timeout that is ``seconds`` while nothing is slow."""
        return seconds * max(1.0, self._response_seconds / ELECTION_MIN_SECONDS)

    def space_out(self, seconds: float) -> float:
        """Return the current interval of routine work that is usually done every ``seconds``."""
        return self.stretch(seconds) / 2 if self.is_starved else seconds

    @property
    def heartbeat(self) -> float:
        """Return the interval of a busy leader's heartbeats. It also fits a follower whose timeouts are as usual."""
        is_slow = self._response_seconds > ELECTION_MIN_SECONDS
        return self.configured.idle_heartbeat_seconds if is_slow else self.configured.heartbeat

    def update(self, peers: Sequence[str], leader: str | None) -> None:
        """Follow the recent delays. Of the ``peers``, only the leader and the nearest majority count."""
        delays = self.delays
        processor_wait = max(delays.processor_waits.latest, delays.processor_waits.median)
        self.is_starved = processor_wait >= STARVED_SECONDS
        round_trip = delays.find_round_trip_to_majority(peers, lambda link: link.repeated_peak)
        if leader is not None and leader in peers:
            round_trip = max(round_trip, delays.round_trips[leader].repeated_peak)
        is_far = round_trip >= LONG_ROUND_TRIP_SECONDS and not self.is_starved
        self.entries_in_flight_max = self._count_syncs_per_round_trip(peers) if is_far else 1
        floor = self._floor_seconds if self._clock.monotonic() < self._floor_until else 0.0
        self._sync_seconds = delays.syncs.repeated_peak
        self._set_message_seconds(
            max(ROUND_TRIPS_PER_RESPONSE * round_trip, PROCESSOR_WAITS_PER_RESPONSE * processor_wait, floor)
        )

    def _count_syncs_per_round_trip(self, peers: Sequence[str]) -> int:
        """Return how many entries may be in flight without keeping this node's disk busy all the time."""
        usual = self.delays.find_round_trip_to_majority(peers, lambda link: link.minimum)
        if usual < LONG_ROUND_TRIP_SECONDS:
            return 1
        return max(1, int(usual / max(self.delays.syncs.latest, usual / PIPELINED_ENTRIES)))

    def expect_delay(self, seconds: float) -> None:
        """Allow for a delay at once and for a while, because a peer that takes so long is known to be working."""
        if seconds > self._message_seconds:
            self._floor_seconds = seconds
            self._floor_until = self._clock.monotonic() + RECENT_SECONDS
            self._set_message_seconds(seconds)

    def on_failed_election(self) -> None:
        self.expect_delay(FAILED_ELECTION_GROWTH * self.election_min)

    def _set_message_seconds(self, seconds: float) -> None:
        """Derive the timeouts from how late a message may be. Unlike a heartbeat, a response may also need a sync."""
        configured = (self.configured.election_min, self.configured.election_max)
        self._message_seconds = min(seconds, RESPONSE_SECONDS_MAX)
        self._response_seconds = min(seconds + self._sync_seconds, RESPONSE_SECONDS_MAX)
        self.election_min = max(configured[0], self._response_seconds)
        self.election_max = max(configured[1], 2 * self._response_seconds)
        is_default = configured == (ELECTION_MIN_SECONDS, ELECTION_MAX_SECONDS)
        silence = max(ELECTION_MIN_SECONDS, self._message_seconds)
        self.leader_silence = (silence, 2 * silence) if is_default else configured
        """Holds the range of time for which a follower waits for its leader. One that a user has set is kept."""
