"""One recorded history for the tests of the store: the complete life of a project, and the changes of each entry.

It is made once, by a machine alone, and then written into stores entry by entry, as a node would. Every kind of row is
in it: collections that grow and shrink, facts, votes, a batch under one signature, a command to ``@cluster``, a
refusal that entered the log, and no-ops of Raft.
"""

from functools import cache
from typing import NamedTuple

import msgspec

from chaos.workload.solo import Solo, next_chart, the_chart
from chaos.workload.steer import drive
from cluster.raft.journal import Journal
from cluster.raft.store_identities import KnownStore, PeerStoreTracker
from cluster.storage import layout
from cluster.storage.kv import (
    ColumnFamily,
    DeleteOperation,
    DeleteRangeOperation,
    KeyValue,
    KeyValueBatch,
    PutOperation,
)
from cluster.storage.store import INITIAL_POSITION, Store, _put_with_checksum, verify_and_strip_checksum
from cluster.storage.sync_marker import MemorySyncMarker, Witness
from swoosh import canonical, genesis
from swoosh.chart import Chart
from swoosh.genesis import Genesis
from swoosh.machine import Applied, Machine, MemorySource
from swoosh.proposal import PREVIOUS_STATE_REF

NODE = "n1"
NO_OP = b"\x01"
REGULAR = b"\x00"


class History(NamedTuple):
    """A log and what applying it gives. ``entries[i]`` has index i + 1 and changed ``applied[i]``."""

    chart: Chart
    genesis: Genesis
    entries: list[tuple[int, int, bytes | None]]
    applied: list[Applied]
    hashes: list[str]
    """The cluster hash after each entry."""

    @property
    def cluster_id(self) -> str:
        return genesis.cluster_id(self.genesis)

    @property
    def activation(self) -> int:
        """The index at which the other chart is activated. Up to there, an installed build can replay the log."""
        names = ([record.transition_name for record, _ in applied.records] for applied in self.applied)
        return 1 + next(place for place, accepted in enumerate(names) if "CHART_ACTIVATED" in accepted)

    def machine(self, store: Store) -> Machine:
        return Machine(self.chart, self.cluster_id, store)


@cache
def history() -> History:
    """The history; the same in every test. Another chart is activated on the way."""
    solo = Solo(the_chart()._replace(others=(next_chart(),)))
    solo.project = "apollo"
    drive(solo, lambda regions: len(regions.execution.submissions) == 1)
    solo.propose("SETTING_SET", {"name": "approval_threshold", "value": 2})
    chained = [solo.document("PROJECT_CREATED", {"brief": "b"}, project="gemini", signer="pam")]
    chained.append(
        solo.document("PROJECT_CREATED", {"brief": "c"}, project="gemini", signer="pam", head=PREVIOUS_STATE_REF)
    )
    solo.apply(solo.batch(chained, "pam"))
    assert "gemini" in solo.machine.project_ids(), "the batch was refused"
    members = list(solo.genesis.nodes)
    solo.propose(
        "CHART_ACTIVATED", {"chart_hash": next_chart().hash, "version": next_chart().version, "supported_by": members}
    )
    assert solo.chart == next_chart()
    solo.project = "gemini"
    drive(solo, lambda regions: regions.execution.phase == "WORK")
    entries: list[tuple[int, int, bytes | None]] = [(1, 0, None), *solo.log]
    entries.append((len(entries) + 1, 1, None))
    return _applied(solo, entries)


def _applied(solo: Solo, entries: list[tuple[int, int, bytes | None]]) -> History:
    chart = solo.machine.build
    source = MemorySource(genesis.initial_projects(solo.genesis, chart), INITIAL_POSITION)
    machine = Machine(chart, solo.machine.cluster_id, source)
    found = History(chart, solo.genesis, entries, [], [])
    for index, term, data in entries:
        applied = machine.apply(index, term, data)
        source.commit(applied)
        found.applied.append(applied)
        found.hashes.append(machine.cluster_hash)
    return found


def create(kv: KeyValue) -> Store:
    """A new store for the history's cluster, at its genesis."""
    told = history()
    rows = genesis.build_initial_rows(told.genesis, told.chart)
    return Store.create(kv, rows, INITIAL_POSITION, {"genesis": genesis.encode(told.genesis)})


def recorded(kv: KeyValue, upto: int | None = None) -> Store:
    """A store as a node leaves it: the log up to an entry, synced, and the state after it."""
    write_log(kv, history().entries[:upto])
    return advance(create(kv), upto)


def advance(store: Store, upto: int | None = None) -> Store:
    """Apply the history up to an entry."""
    for applied in history().applied[store.position().index : upto]:
        store.commit_applied_entry(applied)
    return store


def write_log(
    kv: KeyValue, entries: list[tuple[int, int, bytes | None]], witness: Witness | None = None, node: str = NODE
) -> None:
    """The Raft log of a new store."""
    witness = witness or MemorySyncMarker()
    Journal.create(kv, witness, cluster_id=history().cluster_id, node=node, incarnation=node.encode().rjust(16))
    journal = Journal.open(kv, witness, cluster_id=history().cluster_id, node=node)
    journal.store_document_with_every_sync(
        layout.MEMBERS_KEY, PeerStoreTracker(("n2", "n3"), {"n2": KnownStore("02" * 16, 7)}).encode
    )
    log(journal, entries)


def log(journal: Journal, entries: list[tuple[int, int, bytes | None]]) -> None:
    """Add entries to a log."""
    for index, term, data in entries:
        journal.add(NO_OP if data is None else REGULAR + data, index, term)
    journal.sync_changes_blocking()


def dump(kv: KeyValue) -> dict[tuple[ColumnFamily, bytes], bytes]:
    """Every row of the state; the log has its own tests."""
    families = [family for family in ColumnFamily if family is not ColumnFamily.LOG]
    rows = {(family, key): value for family in families for key, value in kv.iterate(family)}
    return {(family, key): value for (family, key), value in rows.items() if key not in layout.JOURNAL_META_KEYS}


def overwrite(kv: KeyValue, *operations: PutOperation | DeleteOperation | DeleteRangeOperation) -> None:
    """Change rows directly, without the store."""
    batch = KeyValueBatch()
    batch.operations = list(operations)
    kv.write(batch, sync=True)


def plant(kv: KeyValue, family: ColumnFamily, key: bytes, value: bytes) -> None:
    """Put a row in place with the checksum it needs."""
    batch = KeyValueBatch()
    _put_with_checksum(batch, family, key, value)
    kv.write(batch, sync=True)


def forge(kv: KeyValue, family: ColumnFamily, key: bytes, **changed: object) -> None:
    """Change fields of a row."""
    row = kv.get(family, key)
    assert row is not None
    plant(kv, family, key, canonical.encode(msgspec.json.decode(verify_and_strip_checksum(family, key, row)) | changed))


def forge_record(kv: KeyValue, seq: int, **changed: object) -> None:
    forge(kv, ColumnFamily.WAL, layout.build_record_key("apollo", seq), **changed)
