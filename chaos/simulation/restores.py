"""Restores a new cluster from a simulated node, as an operator does from a backup or from a surviving disk.

The simulated cluster goes on running. The new cluster exists only in a copy of the store. It must have everything that
was applied up to the index that the restore names, including all idempotency keys. It must have no vote and no log
entry of the earlier node.
"""

from collections.abc import Iterator, Mapping

from chaos.simulation.context import Context
from chaos.simulation.node import NodeHost
from cluster.integrity import restore, stored
from cluster.providers.time_observer import TimeObserver
from cluster.runtime import exits
from cluster.runtime.clock import ManualClock
from cluster.storage import layout
from cluster.storage.kv import ColumnFamily, KeyValue, KeyValueBatch, MemoryKeyValue
from cluster.storage.store import Store
from swoosh import genesis as genesis_document
from swoosh import observed_time, retention, snapshot
from swoosh.client import Key
from swoosh.errors import CorruptDataError
from swoosh.genesis import Genesis, GenesisIdentity
from swoosh.hashing import compute_raw_sha256
from swoosh.machine import Applied
from swoosh.principal import NODE_ROLES
from swoosh.proposal import CLUSTER
from swoosh.settings import DAY_MS
from swoosh.snapshot import SnapshotManifest
from swoosh.state import ProjectRegions

NODES = ("r0", "r1", "r2")


def find_restore_errors(
    context: Context, host: NodeHost, applied: Mapping[int, Applied], entries: Mapping[int, bytes], *, backup: bool
) -> Iterator[str]:
    """Describe what is wrong with a cluster that is restored from this host.

    With ``backup``, the source is the host's newest snapshot. Otherwise it is the host's disk, as a power cut would
    leave it. ``applied`` has the changes of every entry that any node has applied, and ``entries`` has their bytes.
    """
    manifest = host.shelf.list_manifests()[-1] if backup and host.shelf.list_manifests() else None
    if backup and manifest is None:
        return
    copy = MemoryKeyValue()
    copy.load_encoded_rows(
        (
            host.shelf.get_store_copy(manifest.last_applied_index) if manifest else _copy_durable_rows(host)
        ).encode_all_rows()
    )
    try:
        with exits.raise_instead_of_exiting():
            upto, last_ms = _restore_as_new_cluster(context, copy, manifest)
            if manifest is None:  # a stored entry may have been acknowledged, even if this node did not know it
                log = host.kv.durable_tables.values[ColumnFamily.LOG]
                while upto + 1 in entries and log.get(layout.encode_number_key(upto + 1)) == entries[upto + 1]:
                    upto += 1
    except (CorruptDataError, exits.FatalExit) as refusal:
        if not host.damaged:
            yield f"it is refused: {refusal}"
        return
    yield from _find_missing_records(Store(copy), [applied[index] for index in sorted(applied) if index <= upto])
    yield from _find_early_removals(context, copy, last_ms)
    if (
        copy.get(ColumnFamily.META, layout.RAFT_STATE_KEY) is not None
        or next(copy.iterate(ColumnFamily.LOG), None) is not None
    ):
        yield "votes or log entries of the earlier node are still there"


def _find_early_removals(context: Context, copy: KeyValue, last_ms: int) -> Iterator[str]:
    """Describe the projects whose recent records would be removed if the new cluster's clock were far ahead."""
    store = Store(copy)
    machine = stored.open_store_for_check(copy, context.chart).create_machine()
    observer = TimeObserver(machine, store, ManualClock(0))
    wrong_ms = store.position().stamp_us // 1000 + 40 * DAY_MS
    for project in machine.project_ids():
        regions = ProjectRegions(retention=store.read_retention_region(project))
        period_ms = (
            0 if project == CLUSTER else retention.get_retention_policy(machine.registry.cluster, regions).period_ms
        )
        if period_ms and not retention.get_last_erasure(regions):
            expiry = observed_time.compute_retention_cutoff(observer.measure_observed_time(wrong_ms), period_ms)
            if expiry.before_ms > last_ms - period_ms + period_ms // 10:
                yield f"records of {project} up to {expiry.before_ms} would leave; the state is of {last_ms}"


def _copy_durable_rows(host: NodeHost) -> MemoryKeyValue:
    """Return a copy of the rows that are certain to survive a power cut."""
    left = MemoryKeyValue()
    batch = KeyValueBatch()
    for family, rows in host.kv.durable_tables.values.items():
        for key, value in rows.items():
            batch.put(family, key, value)
    left.write(batch, sync=True)
    return left


def _restore_as_new_cluster(context: Context, copy: KeyValue, manifest: SnapshotManifest | None) -> tuple[int, int]:
    """Restore the store as `swoosh init` does.

    Return the index up to which the state is complete, as the command prints it, and the time of the state's last
    entry. That may be a later entry, which the node had stored but nobody had committed.
    """
    if manifest is None:
        upto, _ = restore.apply_remaining_entries(copy, context.chart)
        manifest = snapshot.build_manifest(
            stored.open_store_for_check(copy, context.chart).create_machine(), Store(copy).last_hlc
        )
    else:
        upto = manifest.last_applied_index
    origin = restore.verify_state_and_build_origin(copy, context.chart, manifest)
    keys = {
        name: Key.from_seed(compute_raw_sha256(name.encode())).principal
        for name in (*NODES, "admin of the new cluster")
    }
    genesis = Genesis(
        nonce="ab" * genesis_document.NONCE_BYTES,
        nodes=NODES,
        identities=tuple(
            GenesisIdentity(name[:2], key, NODE_ROLES if name in NODES else ("admin",)) for name, key in keys.items()
        ),
        settings={},
        chart_hash=manifest.chart_hash,
        insecure=False,
        created_ms=context.clock.wall_us() // 1_000,
        origin=origin,
    )
    last_ms = Store(copy).position().stamp_us // 1000
    restore.convert_to_new_cluster(copy, genesis, context.chart, context.clock.wall_us())
    return upto, last_ms


def _find_missing_records(restored: Store, applied: list[Applied]) -> Iterator[str]:
    """Describe the records and idempotency keys that the new cluster lacks, although no transition has removed them.

    Without its idempotency key, a transition could be applied twice.
    """
    for entry in applied:
        for removal in entry.removals:
            if restored.read_first_stored_seq(removal.project) <= removal.upto or restored.read_wal_record(
                removal.project, removal.upto
            ):
                yield f"record {removal.upto} of {removal.project} was removed, and is back"
        for record, data in entry.records:
            if record.seq < restored.read_first_stored_seq(record.project):
                continue
            place = f"{record.project} seq {record.seq}, entry {record.index}"
            if restored.read_wal_record(record.project, record.seq) != data:
                yield f"the record of {place} is missing or differs"
            found = restored.ledger(record.project, record.idem_key)
            if found is None or found.index != record.index:
                yield f"the key {record.idem_key} of {place} is forgotten"
