"""A `Solo` whose log is also applied to a real store, which deletes what retention removes."""

import gc
import tracemalloc
from itertools import islice

from msgspec.structs import asdict

from chaos.workload import steer
from chaos.workload.solo import Solo, the_chart
from cluster.storage.kv import MemoryKeyValue
from cluster.storage.oldest_records import iterate_oldest_steps
from cluster.storage.store import INITIAL_POSITION, Store
from swoosh import genesis
from swoosh.machine import Machine
from swoosh.outcome import Accepted

PERIOD_MS = 1_000


class StoredSolo(Solo):
    """Its own machine reads a source that forgets nothing. Both must judge every entry alike."""

    def __init__(self, kv=None, **options):
        super().__init__(the_chart(), **options)
        self.kv = MemoryKeyValue() if kv is None else kv
        rows = genesis.build_initial_rows(self.genesis, self.chart)
        meta = {"genesis": genesis.encode(self.genesis)}
        self.store = Store.create(self.kv, rows, INITIAL_POSITION, meta)
        self.stored = Machine(self.chart, self.machine.cluster_id, self.store)
        self.store.commit_applied_entry(self.stored.apply(1, 0, None))

    def feed(self, index, term, data):
        applied = super().feed(index, term, data)
        again = self.stored.apply(index, term, data)
        self.store.commit_applied_entry(again)
        assert again.outcomes == applied.outcomes
        assert self.stored.cluster_hash == self.machine.cluster_hash
        return applied

    def must(self, transition, inputs=None, **how):
        outcome = self.propose(transition, inputs, **how)
        assert isinstance(outcome, Accepted), outcome
        return outcome

    def open_board(self, size, text=""):
        """Start the project, and give it so many open tasks."""
        steer.drive(self, lambda regions: regions.boot.licensed)
        if size:
            self.add_tasks(range(size), text)
        return self

    def add_tasks(self, numbers, text=""):
        self.must("TASKS_ADDED", {"tasks": [{"id": f"t{n}", "title": f"Task {n}", "text": text} for n in numbers]})

    def set_period(self, *, archive=False):
        self.must("CLUSTER_RETENTION_SET", {"period_ms": PERIOD_MS, "allow_short": True, "archive": archive})

    def removal(self, count):
        """The inputs of the step that removes the oldest records."""
        *_, (_, ends) = islice(iterate_oldest_steps(self.store, self.project), count)
        return asdict(ends)

    def remove(self, count):
        """Let the period pass, and remove the oldest records as a leader would."""
        self.tick(PERIOD_MS)
        return self.must("RECORDS_REMOVED", self.removal(count))

    def measure_memory_bytes(self):
        """The memory that the project takes once it is loaded from the store."""
        self.store.project(self.project)  # the first call prepares decoders
        gc.collect()
        tracemalloc.start()
        _loaded = self.store.project(self.project)
        size, _ = tracemalloc.get_traced_memory()
        tracemalloc.stop()
        return size

    def toggle(self, times):
        """Add records."""
        for _ in range(times):
            is_paused = self.regions().pause.phase == "PAUSED"
            self.must("CONTROL_RESUMED" if is_paused else "CONTROL_PAUSED", {"reason": "audit"})
