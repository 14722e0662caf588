"""Keeps the delays that a node has recently observed at its disk, its links and its processor."""

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from functools import partial

from cluster.runtime.clock import Clock

RECENT_SECONDS = 20.0
"""A delay affects the timeouts for this long."""
SAMPLE_GAP_SECONDS = 0.25
SAMPLES_MAX = round(RECENT_SECONDS / SAMPLE_GAP_SECONDS)
SILENT_LINK_SECONDS = 2.0
TYPICAL_SAMPLES, TYPICAL_SAMPLES_MIN, TYPICAL_SECONDS = 15, 3, 120.0
"""What is typical is judged by this many of the newest samples, unless they are older than this."""


class DelaySamples:
    """Samples the duration of one kind of operation."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        # With two lists, the recent delays are a slice. An idle node reads them dozens of times a second.
        self._end_times: list[float] = []
        self._delays: list[float] = []

    def record(self, seconds: float) -> None:
        """Record an operation that has just ended. Of those that one pause has held up, only the first counts."""
        now = self._clock.monotonic()
        if now - self.last_sampled_at >= max(SAMPLE_GAP_SECONDS, 0.9 * seconds):
            self._end_times.append(now)
            self._delays.append(seconds)
            del self._end_times[:-SAMPLES_MAX]
            del self._delays[:-SAMPLES_MAX]

    @property
    def last_sampled_at(self) -> float:
        return self._end_times[-1] if self._end_times else float("-inf")

    @property
    def last_seconds(self) -> float:
        return self._delays[-1] if self._delays else 0.0

    @property
    def repeated_peak(self) -> float:
        """Return the longest delay that has recently occurred twice. A single pause does not predict another."""
        return sorted([0.0, 0.0, *self._list_delays(RECENT_SECONDS)])[-2]

    @property
    def is_known(self) -> bool:
        """Return whether there are enough samples for `median` and `minimum`, which are otherwise zero."""
        return len(self._list_delays(TYPICAL_SECONDS)) >= TYPICAL_SAMPLES_MIN

    @property
    def median(self) -> float:
        delays = sorted(self._list_delays(TYPICAL_SECONDS)[-TYPICAL_SAMPLES:])
        return delays[(len(delays) - 1) // 2] if len(delays) >= TYPICAL_SAMPLES_MIN else 0.0

    @property
    def latest(self) -> float:
        """Return the median of the last five samples, which follows a change sooner."""
        return sorted([0.0] * 5 + self._list_delays(RECENT_SECONDS)[-5:])[-3]

    @property
    def minimum(self) -> float:
        """Return the least of the last five samples, which leaves out most waiting in queues."""
        return min(self._list_delays(RECENT_SECONDS)[-5:], default=0.0) if self.is_known else 0.0

    def measure_age_of_delays(self, seconds_min: float) -> float:
        """Return for how long the newest samples have taken at least ``seconds_min``, apart from single exceptions."""
        now = self._clock.monotonic()
        began_at = now
        was_fast = False
        for ended_at, seconds in self._iter_newest_first():
            if seconds >= seconds_min:
                began_at = ended_at - seconds
            elif was_fast:
                break
            was_fast = seconds < seconds_min
        return min(now - began_at, TYPICAL_SECONDS)

    def measure_age_of_recovery(self, seconds_min: float) -> float:
        """Return how long ago the last sample of at least ``seconds_min`` ended, or 0 if no faster one has followed."""
        now = self._clock.monotonic()
        if self.last_seconds >= seconds_min:
            return 0.0
        return next((now - ended_at for ended_at, seconds in self._iter_newest_first() if seconds >= seconds_min), 0.0)

    def _iter_newest_first(self) -> Iterator[tuple[float, float]]:
        return zip(reversed(self._end_times), reversed(self._delays), strict=True)

    def _list_delays(self, age_max: float) -> list[float]:
        oldest = self._clock.monotonic() - age_max
        return self._delays[bisect_left(self._end_times, oldest) :]


class ObservedDelays:
    """Holds all samples of one node. They outlast links and changes of members."""

    def __init__(self, clock: Clock) -> None:
        self.syncs = DelaySamples(clock)
        self.processor_waits = DelaySamples(clock)
        self.round_trips: defaultdict[str, DelaySamples] = defaultdict(partial(DelaySamples, clock))
        """Has the clock probes of each peer. They also wait behind long messages, and for both processors."""
        self.transfers: defaultdict[str, DelaySamples] = defaultdict(partial(DelaySamples, clock))
        """Has the time from the first to the last part of each peer's long messages."""

    def find_round_trip_to_majority(self, peers: Sequence[str], read: Callable[[DelaySamples], float]) -> float:
        """Return the time in which this node hears from a majority, or from all peers that still respond."""
        links = [self.round_trips[peer] for peer in peers]
        newest = max((link.last_sampled_at for link in links), default=0.0)
        delays = sorted(read(link) for link in links if link.last_sampled_at >= newest - SILENT_LINK_SECONDS)
        return max(delays[: (len(peers) + 1) // 2], default=0.0)
