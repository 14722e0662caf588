"""Reads and hashes everything that this node stores, again and again, to find damage early.

Most stored data is not read for a long time, so damage to it would show only when it is needed. Each pass checks:

* every row of every family against its checksum, including the log's;
* every project's rows against the state hash in its head row;
* every record of every project with its Decision Record and its ledger entry, from the first to the head;
* every fact against the one in memory.

A damaged row raises `Corrupt`, which stops the node. Whether all nodes have *equal* hashes is checked by checkpoints,
not here. The scrubber shares the event loop with everything else, so it reads a few rows at a time and pauses in
between. A pass begins every half period, so that each row is read once in every period. The scrubber must never write.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice
from typing import Any

import structlog

from cluster.integrity.chains import initial_state_hashes, verify_project_chain
from cluster.integrity.stored import StoreUnderCheck
from cluster.raft import journal
from cluster.runtime.clock import Clock
from cluster.storage import layout
from cluster.storage.kv import Family
from cluster.storage.store import Store, unwrap_row
from swoosh import canonical
from swoosh.chart import Chart
from swoosh.errors import CorruptDataError
from swoosh.genesis import Genesis
from swoosh.machine import Machine

SLICE_STEPS = 32
SLICE_SECONDS = 0.002
PAUSE_SECONDS = 0.5
PAUSES_PER_PERIOD = 200
"""The minimum number of pauses in a period, so that even the first pass keeps to a short period."""
FIRST_AFTER_SECONDS = 15.0
PAGE_ROWS = 64
STEPS_PER_RECORD = 6
"""About how many rows a record has, and one more for its place in the chain."""

_log = structlog.get_logger(__name__)


class StoreScrubber:
    """Verifies all data in one node's store in the background, a few rows at a time.

    Args:
        period: everything is read at least once in this many seconds.
    """

    def __init__(self, machine: Machine, store: Store, chart: Chart, genesis: Genesis, clock: Clock, period: float):
        self._machine, self._store, self._clock, self._period = machine, store, clock, period
        self._initial_hashes = initial_state_hashes(StoreUnderCheck(store, chart, genesis))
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

        Raises:
            CorruptDataError: stored data differs from what was written; the text names it and both hashes.
        """
        await self._clock.sleep(min(FIRST_AFTER_SECONDS, self._period / 10))
        while True:
            started = self._clock.monotonic()
            while not await self._run_pass():
                pass
            took = self._clock.monotonic() - started
            if took > self._period / 2:
                _log.warning("the scrubber does not keep up", took_s=round(took), period_s=self._period)
            await self._clock.sleep(max(PAUSE_SECONDS, self._period / 2 - took))

    def restart_pass(self) -> None:
        """Abandon the current pass and start another, so that RocksDB can delete the files that the pass is reading."""
        self._starts_over = True

    async def _run_pass(self) -> bool:
        """Verify the whole store once, with pauses. Return False if the pass was abandoned."""
        self.steps, in_slice, slice_began, self._starts_over = 0, 0, self._clock.monotonic(), False
        for _ in self.verify_everything():
            self.steps, in_slice = self.steps + 1, in_slice + 1
            if in_slice >= SLICE_STEPS or self._clock.monotonic() - slice_began >= SLICE_SECONDS:
                await self._clock.sleep(self._pause_seconds())
                if self._starts_over:
                    return False
                in_slice, slice_began = 0, self._clock.monotonic()
        self.passes, self._finished_at = self.passes + 1, self._clock.monotonic()
        self._steps_last_pass = self._steps_expected = self.steps
        return True

    def _pause_seconds(self) -> float:
        """Return the pause between two slices that lets a pass end within a quarter of the period.

        The pass is expected to have as many steps as the last one.
        """
        slices = max(1, self._steps_expected // SLICE_STEPS)
        return min(PAUSE_SECONDS, self._period / PAUSES_PER_PERIOD, self._period / 4 / slices)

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

    def verify_everything(self) -> Iterator[None]:
        """Verify the whole store, yielding after each step. Entries applied meanwhile may or may not be read.

        Raises:
            CorruptDataError: stored data differs from what was written.
        """
        for family in sorted(Family, key=lambda each: each is not Family.HEAD):  # heads tell how much there is to read
            self.reading = family.value
            yield from self._verify_family(family)
        for project_id in self._machine.project_ids():
            self.reading = project_id
            yield from self._store.verify_project(project_id)
            yield from verify_project_chain(self._store, project_id, self._initial_hashes)

    def _verify_family(self, family: Family) -> Iterator[None]:
        start = b""
        while page := list(islice(self._store.kv.iterate(family, start), PAGE_ROWS)):
            for key, row in page:
                self._verify_row(family, key, row)
                yield
            start = page[-1][0] + b"\0"

    def _verify_row(self, family: Family, key: bytes, row: bytes) -> None:
        if family is Family.LOG or (family is Family.META and key in layout.JOURNALED):
            journal.check_row(family, key, row)
            return
        data = unwrap_row(family, key, row)
        if family is Family.HEAD and not self.passes and (head := self._store.head(*layout.split_key(key))) is not None:
            self._steps_expected += STEPS_PER_RECORD * head.seq
        if family is Family.REGISTRY:
            self._verify_fact(key, data)

    def _verify_fact(self, key: bytes, data: bytes) -> None:
        """Check a stored fact against the one in memory.

        If they differ, read the stored fact again, because a newer one may have arrived since the page was read.
        """
        fact = self._machine.registry.facts.get(*layout.split_key(key))
        in_memory = None if fact is None else canonical.encode(fact)
        stored = data if data == in_memory else self._store.fact(key)
        if stored != in_memory:
            raise CorruptDataError(f"fact {key!r} is stored as {stored!r}, in memory it is {in_memory!r}")
