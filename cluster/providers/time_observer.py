"""Measures how much of the log's time has really passed, so that the retention of records does not depend on wall
clocks.

swoosh/observed_time.py has the rules. The leader regularly writes the time that it has observed into the log, so an
idle cluster leaves no gap. Every node notes when it has applied such an observation, and can therefore continue
observing if it becomes the leader. A process can vouch only for the time since its own start, and not for the time
during which its machine has slept.
"""

from cluster.runtime.clock import Clock
from cluster.storage.store import Store
from swoosh import observed_time, wal
from swoosh.entry import ObservedTimeItem
from swoosh.hlc import ZERO_HLC
from swoosh.machine import Applied, Machine
from swoosh.proposal import CLUSTER

_ACTIVATION = "CHART_ACTIVATED"
UNHURRIED_SECONDS = 3_600.0
"""Without a retention period, a leader records the time only this often. A period may be set later."""


class TimeObserver:
    """Tracks how much of the log's time a running leader has observed.

    It also tracks how long this process has been running since the last observation.
    """

    def __init__(self, machine: Machine, store: Store, clock: Clock) -> None:
        self._machine = machine
        self._store = store
        self._clock = clock
        self._since = clock.monotonic()
        """A moment that is not before the end of the stored observation."""
        self._measured: tuple[ObservedTimeItem, float] | None = None
        """What this node has last given to the log, and when it measured that."""
        self._has_records = store.last_hlc != ZERO_HLC

    @property
    def recorded_observation(self) -> ObservedTimeItem | None:
        """Return the newest observation of time in the log, without the gaps that an admin has accepted.

        Return None if the log has no observation yet.
        """
        stored = self._store.observed_time
        accepted = self._machine.registry.cluster.settings.accepted_gaps
        return stored and observed_time.drop_accepted_gaps(stored, accepted or ())

    def on_applied(self, applied: Applied) -> None:
        """Restart the measurement of time if the ``applied`` entry records an observation, or is the step at which
        observation begins.

        The next observation is measured from the current moment.
        """
        stored = self._store.observed_time
        if stored is None:
            if any(not self._has_records or record.transition_name == _ACTIVATION for record, _ in applied.records):
                self._since = self._clock.monotonic()
                self._has_records = True
        elif any(note is stored for note in applied.notes):
            is_own = self._measured is not None and self._measured[0] == stored
            self._since = self._measured[1] if self._measured and is_own else self._clock.monotonic()

    @property
    def is_overdue(self) -> bool:
        """Whether this process has lived for so long since the last observation that one is due without a period."""
        return self._clock.monotonic() - self._since >= UNHURRIED_SECONDS

    def measure_observed_time(self, now_ms: int) -> ObservedTimeItem:
        """Return the observed time up to ``now_ms``."""
        start = self.recorded_observation or ObservedTimeItem(self._find_observation_start_ms(now_ms), ())
        return observed_time.extend_observed_time(start, now_ms, round((self._clock.monotonic() - self._since) * 1000))

    def prepare_observation_note(self, now_ms: int, interval_ms: int) -> ObservedTimeItem | None:
        """Return a note for the log with the time observed so far.

        Return None if the last such note is up to date and younger than ``interval_ms``.
        """
        stored = self._store.observed_time
        if stored is not None and stored == self.recorded_observation and now_ms - stored.until_ms < interval_ms:
            return None
        note = self.measure_observed_time(now_ms)
        self._measured = (note, self._clock.monotonic())
        return note

    def _find_observation_start_ms(self, now_ms: int) -> int:
        """Return when the first observation begins: at the last upgrade of the statechart, or at the first record."""
        store = self._store
        head = self._store.read_project_head(CLUSTER)
        for seq in range(head.seq if head else 0, 0, -1):
            record = wal.decode_wal_record(store.read_wal_record(CLUSTER, seq) or b"")
            if record.transition_name == _ACTIVATION:
                return record.timestamp // 1000
        oldest = filter(
            None, (store.read_wal_record(each, store.read_first_stored_seq(each)) for each, _ in store.projects())
        )
        return min((wal.decode_wal_record(data).timestamp // 1000 for data in oldest), default=now_ms)

    def build_status(self) -> list[dict[str, int]]:
        """Build the field `time_gaps` of `GET /health`, which lists the spans of the log's time that no leader has
        observed.
        """
        gaps = recorded.gaps if (recorded := self.recorded_observation) else ()
        return [{"start_ms": gap.start_ms, "end_ms": gap.end_ms} for gap in gaps]
