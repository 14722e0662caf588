"""Reads and hashes everything that this node stores, again and again, to find damage early.

Most stored data is not read for a long time, so damage to it would show only when it is needed. Each pass checks:

* every row of every column family against its checksum, including the rows of the log;
* every project's rows against the state hash in its head row;
* every record of every project with its Decision Record and its ledger entry, from the first record to the newest;
* every report against the hash in its record, or else in the state;
* every stored fact against the fact in memory.

A damaged row raises `CorruptDataError`, which stops the node. Whether all nodes have *equal* hashes is checked by
checkpoints, not here. The scrubber shares the event loop with everything else, so it reads a few rows at a time and
pauses in between. Two passes begin in each configured scrub period, so that each row is read at least once per period.
The scrubber must never write.
"""

from collections.abc import Iterator
from itertools import islice
from typing import Any

import structlog

from cluster.integrity.chains import (
    compute_initial_state_hashes,
    verify_project_hash_chains,
    verify_reports_without_records,
)
from cluster.integrity.stored import StoreUnderCheck
from cluster.raft import journal
from cluster.runtime.clock import Clock
from cluster.storage import layout
from cluster.storage.kv import ColumnFamily
from cluster.storage.store import Store, verify_and_strip_checksum
from swoosh import canonical
from swoosh.chart import Chart
from swoosh.errors import CorruptDataError
from swoosh.genesis import Genesis
from swoosh.machine import Machine

STEPS_PER_SLICE_MAX = 32
SLICE_SECONDS = 0.002
PAUSE_SECONDS_MAX = 0.5
PAUSES_PER_PERIOD = 200
"""Limits the length of the scrubber's pauses, so that even the first pass fits into a short scrub period.

A pause lasts at most the period divided by this number.
"""
FIRST_PASS_DELAY_SECONDS = 15.0
ROWS_PER_PAGE = 64
STEPS_PER_RECORD = 6
"""Estimates the scrubber's steps for one record: a step for each of the record's rows, and a step for its place in
the hash chain.
"""

_log = structlog.get_logger(__name__)


class StoreScrubber:
    """Verifies all data in one node's store in the background, a few rows at a time.

    All data is read at least once every ``period`` seconds.
    """

    def __init__(self, machine: Machine, store: Store, chart: Chart, genesis: Genesis, clock: Clock, period: float):
        self._machine = machine
        self._store = store
        self._clock = clock
        self._period = period
        self._initial_hashes = compute_initial_state_hashes(StoreUnderCheck(store, chart, genesis))
        self._steps_last_pass = self._steps_expected = 0
        self._finished_at: float | None = None
        self._starts_over = False
        self.passes = 0
        """How many complete passes were made since the node started."""
        self.steps = 0
        """The number of rows and records read in the current pass."""
        self.reading = ""
        """What is being read now: a family or a project."""

    async def run(self) -> None:
        """Verify the whole store in repeated passes, until cancelled.

        Raise ``CorruptDataError`` if stored data differs from what was written. Its message names the data and both
        hashes.
        """
        await self._clock.sleep(min(FIRST_PASS_DELAY_SECONDS, self._period / 10))
        while True:
            started = self._clock.monotonic()
            while not await self._run_verification_pass():
                pass
            took = self._clock.monotonic() - started
            if took > self._period / 2:
                _log.warning("the scrubber does not keep up", took_s=round(took), period_s=self._period)
            await self._clock.sleep(max(PAUSE_SECONDS_MAX, self._period / 2 - took))

    def restart_pass(self) -> None:
        """Abandon the current pass over the store and start a new pass, so that RocksDB can delete the files that
        the current pass is reading.
        """
        self._starts_over = True

    async def _run_verification_pass(self) -> bool:
        """Verify the whole store once, with pauses. Return False if the pass was abandoned."""
        self.steps = 0
        in_slice = 0
        slice_began = self._clock.monotonic()
        self._starts_over = False
        for _ in self.verify_whole_store():
            self.steps += 1
            in_slice += 1
            if in_slice >= STEPS_PER_SLICE_MAX or self._clock.monotonic() - slice_began >= SLICE_SECONDS:
                await self._clock.sleep(self._compute_pause_seconds())
                if self._starts_over:
                    return False
                in_slice = 0
                slice_began = self._clock.monotonic()
        self.passes += 1
        self._finished_at = self._clock.monotonic()
        self._steps_last_pass = self._steps_expected = self.steps
        return True

    def _compute_pause_seconds(self) -> float:
        """Return how long to pause between two slices of verification work.

        The pause is chosen so that a pass over the store ends within a quarter of the scrub period. The current pass is
        expected to have as many steps as the previous pass.
        """
        slices = max(1, self._steps_expected // STEPS_PER_SLICE_MAX)
        return min(PAUSE_SECONDS_MAX, self._period / PAUSES_PER_PERIOD, self._period / 4 / slices)

    def build_status(self) -> dict[str, Any]:
        """Build the scrubber's status for `/health`. Ages and periods are in seconds."""
        age_s = None if self._finished_at is None else self._clock.monotonic() - self._finished_at
        return {
            "passes": self.passes,
            "steps": self.steps,
            "steps_last_pass": self._steps_last_pass,
            "reading": self.reading,
            "age_s": age_s,
            "period_s": self._period,
        }

    # --- one pass, with a yield after each row or record --------------------------------------------------------------

    def verify_whole_store(self) -> Iterator[None]:
        """Verify the whole store, and yield after each row or record so that the caller can pause.

        Data that is written during the pass may or may not be read.

        Raise ``CorruptDataError`` if stored data differs from what was written.
        """
        # Heads tell how much there is to read.
        for family in sorted(ColumnFamily, key=lambda each: each is not ColumnFamily.HEAD):
            self.reading = family.value
            yield from self._verify_column_family(family)
        for project_id in self._machine.project_ids():
            self.reading = project_id
            yield from verify_reports_without_records(
                self._store, (yield from self._store.load_project_in_steps(project_id))
            )
            yield from verify_project_hash_chains(self._store, project_id, self._initial_hashes)

    def _verify_column_family(self, family: ColumnFamily) -> Iterator[None]:
        start = b""
        while page := list(islice(self._store.kv.iterate(family, start), ROWS_PER_PAGE)):
            for key, row in page:
                self._verify_row(family, key, row)
                yield
            start = page[-1][0] + b"\0"

    def _verify_row(self, family: ColumnFamily, key: bytes, row: bytes) -> None:
        if family is ColumnFamily.LOG or (family is ColumnFamily.META and key in layout.JOURNAL_META_KEYS):
            journal.verify_journal_row(family, key, row)
            return
        data = verify_and_strip_checksum(family, key, row)
        if (
            family is ColumnFamily.HEAD
            and not self.passes
            and (head := self._store.read_project_head(*layout.split_key_parts(key))) is not None
        ):
            self._steps_expected += STEPS_PER_RECORD * head.seq
        if family is ColumnFamily.REGISTRY:
            self._verify_fact(key, data)

    def _verify_fact(self, key: bytes, data: bytes) -> None:
        """Check the stored fact ``data`` against the state machine's copy of the fact in memory.

        If they differ, read the stored fact again before reporting damage, because a newer fact may have arrived since
        ``data`` was read.
        """
        fact = self._machine.registry.facts.get(*layout.split_key_parts(key))
        in_memory = None if fact is None else canonical.encode(fact)
        stored = data if data == in_memory else self._store.read_encoded_fact(key)
        if stored != in_memory:
            raise CorruptDataError(f"fact {key!r} is stored as {stored!r}, in memory it is {in_memory!r}")
