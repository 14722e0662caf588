"""Measures how much of the log's time has really passed, so that retention does not depend on wall clocks.

swoosh/observed_time.py has the rules. The leader regularly writes what it has observed into the log, so an idle cluster
leaves no gap. Every node notes when it has applied that, and can therefore continue if it becomes the leader. A process
can vouch only for the time since its own start, and not for the time during which its machine has slept.
"""

from __future__ import annotations

from cluster.runtime.clock import Clock
from cluster.storage.store import Store
from swoosh import observed_time, wal
from swoosh.entry import ObservedTimeItem
from swoosh.machine import Applied, Machine
from swoosh.proposal import CLUSTER

_STARTING_STEPS = frozenset({"CLUSTER_RETENTION_SET", "RETENTION_SET", "CHART_ACTIVATED"})
"""The admin who puts the first period into force decides about all earlier time. Observation begins at that step."""


class TimeObserver:
    """Knows up to when the log's time has been observed, and how much time this process has lived through since."""

    def __init__(self, machine: Machine, store: Store, clock: Clock) -> None:
        self._machine, self._store, self._clock = machine, store, clock
        self._since = clock.monotonic()
        """A moment that is not before the end of the stored observation."""
        self._measured: tuple[ObservedTimeItem, float] | None = None
        """What this node has last given to the log, and when it measured that."""

    @property
    def recorded(self) -> ObservedTimeItem | None:
        """The newest observation in the log, without accepted gaps. None before the first."""
        stored, accepted = self._store.observed_time, self._machine.registry.cluster.settings.accepted_gaps
        return stored and observed_time.drop_accepted(stored, accepted or ())

    def on_applied(self, applied: Applied) -> None:
        """Note the moment at which an observation, or the step before the first one, is applied."""
        stored = self._store.observed_time
        if stored is None:
            if any(record.transition_name in _STARTING_STEPS for record, _ in applied.records):
                self._since = self._clock.monotonic()
        elif any(note is stored for note in applied.notes):
            is_own = self._measured is not None and self._measured[0] == stored
            self._since = self._measured[1] if self._measured and is_own else self._clock.monotonic()

    def measure(self, now_ms: int, project: str) -> ObservedTimeItem:
        """Return the observed time up to now. The first observation begins when ``project`` got its period."""
        start = self.recorded or ObservedTimeItem(self._find_start_ms(project), ())
        return observed_time.extend(start, now_ms, round((self._clock.monotonic() - self._since) * 1000))

    def prepare_note(self, now_ms: int, project: str, interval_ms: int) -> ObservedTimeItem | None:
        """Return the next note for the log, or None if the last one is up to date and younger than the interval."""
        stored = self._store.observed_time
        if stored is not None and stored == self.recorded and now_ms - stored.until_ms < interval_ms:
            return None
        note = self.measure(now_ms, project)
        self._measured = (note, self._clock.monotonic())
        return note

    def _find_start_ms(self, project: str) -> int:
        start_ms = 0
        for each in (CLUSTER, project):
            head = self._store.head(each)
            for seq in range(head.seq if head else 0, self._store.first_seq(each) - 1, -1):
                record = wal.decode_wal_record(self._store.record(each, seq) or b"")
                if record.transition_name in _STARTING_STEPS or record.timestamp // 1000 <= start_ms:
                    start_ms = max(start_ms, record.timestamp // 1000)
                    break
        return start_ms

    def build_status(self) -> list[dict[str, int]]:
        """Build the field `time_gaps` of `GET /health`."""
        gaps = recorded.gaps if (recorded := self.recorded) else ()
        return [{"start_ms": gap.start_ms, "end_ms": gap.end_ms} for gap in gaps]
