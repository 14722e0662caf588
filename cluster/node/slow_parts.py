"""Finds out whether a node's disk, links or processor are slow, and whether another member would lead faster."""

import asyncio
from collections.abc import Callable, Iterator, Mapping, Sequence
from enum import StrEnum
from functools import partial
from itertools import cycle
from typing import NamedTuple

import msgspec

from cluster.node.pauses import PauseMeter
from cluster.raft.delays import ObservedDelays
from cluster.raft.timeouts import STARVED_SECONDS
from cluster.runtime.clock import Clock, TimerHandle

PROCESSOR_SAMPLE_SECONDS = 0.5
FREE_PROCESSOR_SAMPLE_SECONDS = 1.0
"""Each sample costs two wakeups, so they are taken less often while the processor is free."""
PROCESSOR_TIMER_SECONDS = (0.01, 0.03, 0.05)
"""The timers that measure the wait for a processor differ in length, so that none keeps step with a CPU quota."""
FASTER_FACTOR = 3
"""A member counts as faster only if the leader's delays are this many times its own."""
FREE_PROCESSOR_SECONDS = 0.005
"""A leader has more work than a follower, so a successor may wait only this long for its processor."""
LASTING_SECONDS = 10.0
"""A member must have been faster for this long before it gets the leadership."""
REMEMBERED_SECONDS = 3_600.0
"""Leading may itself overload a link or processor. So after a handover, a node reports those delays for this long."""


class MachinePart(StrEnum):
    DISK = "disk"
    LINK = "link"
    PROCESSOR = "processor"


SLOW_SECONDS = {MachinePart.DISK: 0.1, MachinePart.LINK: 0.25, MachinePart.PROCESSOR: STARVED_SECONDS}


class SlowPart(msgspec.Struct, frozen=True, omit_defaults=True):
    """Names a slow part with its usual delay. Only a link has a ``peer``."""

    part: MachinePart
    seconds: float
    peer: str | None = None


class SlowPartCourse(NamedTuple):
    """Says how long ago a part became slow and seemed to recover, and gives the greater of its usual and last delay."""

    age_seconds: float
    recovered_seconds: float
    worst_seconds: float


class UsualDelays(msgspec.Struct, frozen=True):
    """Holds a node's seconds for a sync, for a round trip to a majority, and of waiting for its processor."""

    disk: float
    link: float
    processor: float

    @property
    def total(self) -> float:
        return self.disk + self.link + self.processor

    @property
    def is_slow(self) -> bool:
        return any(getattr(self, part) >= seconds for part, seconds in SLOW_SECONDS.items())


class SlowPartFinder:
    """Judges this node's delays. ``peers`` returns the other members, and ``reports`` what they say of their delays."""

    def __init__(
        self,
        delays: ObservedDelays,
        peers: Callable[[], Sequence[str]],
        reports: Callable[[], Mapping[str, UsualDelays]],
        clock: Clock,
    ) -> None:
        self._delays = delays
        self._peers = peers
        self._reports = reports
        self._clock = clock
        self.pauses = PauseMeter(clock)
        self._faster_since: dict[str, float] = {}
        self._as_leader = UsualDelays(0.0, 0.0, 0.0)
        self._handed_over_at = float("-inf")

    async def measure_processor(self, read_cpu_seconds: Callable[[], float]) -> None:
        """Measure how late timers are, apart from this process's own work, until cancelled."""
        clock = self._clock
        waits = self._delays.processor_waits
        lengths = cycle(PROCESSOR_TIMER_SECONDS)
        timer: TimerHandle

        # A task would need two iterations of a crowded event loop for each timer.
        def begin() -> None:
            nonlocal timer
            seconds = next(lengths)
            timer = clock.call_later(seconds, partial(end, clock.monotonic() + seconds, read_cpu_seconds()))

        def end(due: float, used: float) -> None:
            nonlocal timer
            waited = max(0.0, clock.monotonic() - due - (read_cpu_seconds() - used))
            waits.record(waited)
            if waited >= STARVED_SECONDS > waits.latest:  # find out soon whether it lasts
                begin()
            else:
                is_free = waited < FREE_PROCESSOR_SECONDS
                timer = clock.call_later(FREE_PROCESSOR_SAMPLE_SECONDS if is_free else PROCESSOR_SAMPLE_SECONDS, begin)

        timer = clock.call_later(PROCESSOR_SAMPLE_SECONDS, begin)
        try:
            await asyncio.Future()
        finally:
            timer.cancel()

    def list_slow_parts(self) -> list[SlowPart]:
        return [each for each in self._iter_parts() if each.seconds >= SLOW_SECONDS[each.part]]

    def measure_course(self, slow: SlowPart) -> SlowPartCourse:
        """Return what the single samples say about a slow part. Its usual delay follows them only after some time."""
        if slow.peer is not None:
            samples = self._delays.round_trips[slow.peer]
        elif slow.part is MachinePart.DISK:
            samples = self._delays.syncs
        elif pause := self.pauses.find_repeated_pause():
            return SlowPartCourse(self._clock.monotonic() - pause.began_at, 0.0, slow.seconds)
        else:
            samples = self._delays.processor_waits
        limit = SLOW_SECONDS[slow.part]
        return SlowPartCourse(
            age_seconds=samples.measure_age_of_delays(limit),
            recovered_seconds=samples.measure_age_of_recovery(limit),
            worst_seconds=max(slow.seconds, samples.last_seconds),
        )

    def _measure_processor_wait(self) -> float:
        pause = self.pauses.find_repeated_pause()
        return max(self._delays.processor_waits.median, pause.seconds if pause else 0.0)

    def _iter_parts(self) -> Iterator[SlowPart]:
        """Yield the parts that can be judged. A slow processor also delays what is measured of the others."""
        delays = self._delays
        starved = STARVED_SECONDS
        sync = delays.syncs.median
        wait = self._measure_processor_wait()
        yield SlowPart(MachinePart.PROCESSOR, round(wait, 3))
        if wait < starved or sync > 2 * FASTER_FACTOR * wait:
            yield SlowPart(MachinePart.DISK, round(sync, 3))
        starved_peers = {peer for peer, report in self._reports().items() if report.processor >= starved}
        for peer in self._peers():
            if wait < starved and peer not in starved_peers:
                seconds = max(delays.round_trips[peer].minimum, delays.transfers[peer].repeated_peak)
                yield SlowPart(MachinePart.LINK, round(seconds, 3), peer)

    def _measure_usual_delays(self, choose: Callable[[float, float], float]) -> UsualDelays:
        """``choose`` takes the usual or the last sync, since the nodes' medians follow a change at different times."""
        delays = self._delays
        link = delays.find_round_trip_to_majority(self._peers(), lambda each: each.minimum)
        return UsualDelays(choose(delays.syncs.median, delays.syncs.last_seconds), link, self._measure_processor_wait())

    def build_report(self) -> UsualDelays | msgspec.UnsetType:
        """Return the delays that this node would have as the leader, if it has seen enough to tell."""
        has_handed_over = self._clock.monotonic() < self._handed_over_at + REMEMBERED_SECONDS
        if not (self._delays.syncs.is_known or has_handed_over or self.pauses.find_repeated_pause()):
            return msgspec.UNSET
        now = self._measure_usual_delays(max)
        then = self._as_leader
        if not has_handed_over:
            return now
        return UsualDelays(now.disk, max(now.link, then.link), max(now.processor, then.processor))

    def on_elected(self) -> None:
        self._faster_since = {}

    def choose_faster_member(self, candidates: Callable[[], Sequence[str]]) -> str | None:
        """Return a member to which this leader should hand over now, if there is one. Call this regularly."""
        own = self._measure_usual_delays(min)
        now = self._clock.monotonic()
        reports = self._reports()
        wait_max = FREE_PROCESSOR_SECONDS
        if self.pauses.find_repeated_pause():  # a member that froze too would report it, however idle it is
            reports = dict.fromkeys(candidates(), UsualDelays(0.0, 0.0, 0.0)) | dict(reports)
            wait_max = STARVED_SECONDS
        self._faster_since = {
            member: self._faster_since.get(member, now)
            for member in (candidates() if own.is_slow else ())
            if (other := reports.get(member))
            and other.processor <= wait_max
            and FASTER_FACTOR * other.total < own.total
        }
        faster = [member for member, since in self._faster_since.items() if now - since >= LASTING_SECONDS]
        if not faster:
            return None
        self._faster_since = {}
        self._as_leader = own
        self._handed_over_at = now
        return min(faster, key=lambda member: reports[member].total)
