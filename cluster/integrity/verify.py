"""Checks that the stored data agrees with the log.

The checks trust only the genesis, the statechart and the stored bytes.

`swoosh verify` runs all checks (chains.py, signatures.py and replay_check.py, including the audit of signers) on a
stopped node's store or on a snapshot. A running node runs checks through background.py. No check may repair anything,
or write to the data that it examines.
"""

from collections.abc import Iterable
from itertools import islice

import msgspec

from cluster.integrity.chains import verify_all_hash_chains, verify_project_states
from cluster.integrity.replay_check import find_replay_differences
from cluster.integrity.signatures import verify_signatures
from cluster.integrity.stored import (
    IntegrityFinding,
    StoreUnderCheck,
    open_store_for_check,
    read_first_log_index,
    read_log,
)
from cluster.raft.journal import verify_journal_row
from cluster.storage import layout
from cluster.storage.kv import ColumnFamily, KeyValue
from cluster.storage.store import INITIAL_POSITION, StateHashCheckpoint, Store, verify_and_strip_checksum
from swoosh import snapshot
from swoosh.chart import Chart
from swoosh.errors import ChartError, CorruptDataError, Malformed
from swoosh.snapshot import SnapshotManifest

FINDINGS_MAX = 100


class IntegrityReport(msgspec.Struct, frozen=True):
    """Holds the result of the integrity checks on a store as of the log index ``index``.

    ``findings`` lists at most ``FINDINGS_MAX`` problems. ``unchecked`` lists what could not be checked and why, which
    does not count as a problem. ``checkpoint`` is the last state that a majority of the nodes agreed on.
    ``replay_start`` is the index of the state with which a replay began, or 0 for the genesis.
    """

    index: int
    findings: tuple[IntegrityFinding, ...]
    unchecked: tuple[str, ...] = ()
    checkpoint: StateHashCheckpoint | None = None
    replay_start: int = 0


def verify_store(kv: KeyValue, chart: Chart) -> IntegrityReport:
    """Verify the state, the chains of records and the signatures in a store."""
    try:
        subject = open_store_for_check(kv, chart)
        upto = subject.store.position().index
        first = max(read_first_log_index(kv), 1)
        findings = [*verify_project_states(subject), *islice(verify_all_hash_chains(subject), FINDINGS_MAX)]
        findings += islice(verify_signatures(read_log(kv, first, upto), subject), FINDINGS_MAX)
        if not findings:
            _verify_row_checksums(kv, (*layout.REPLICATED_FAMILIES, *layout.NODE_LOCAL_FAMILIES, ColumnFamily.META))
    except (CorruptDataError, Malformed) as error:
        return IntegrityReport(0, (IntegrityFinding("state", "store", str(error)),))
    unchecked = (f"signatures before index {first}, where the log begins",) if first > 1 else ()
    return IntegrityReport(upto, tuple(findings[:FINDINGS_MAX]), unchecked, subject.store.checkpoint)


def verify_by_replay(
    kv: KeyValue, chart: Chart, base: KeyValue | None = None, *, audited: bool = False
) -> IntegrityReport:
    """Replay the log of a store from the state in ``base``, or from the genesis, and compare the result with the store.

    With ``audited``, also check that every signer was a registered identity at that point in the log. A running node
    skips this audit, because items that the reducer refuses change no state, and one bad leader must not be able to
    stop every node with a single entry. An audit also fails if this build lacks a statechart that the log needs.
    """
    try:
        subject = open_store_for_check(kv, chart)
        earlier = Store(base) if base is not None else None
        upto = subject.store.position().index
        after = INITIAL_POSITION.index if earlier is None else earlier.position().index
        obstacle = _explain_why_replay_cannot_start(subject, after)
        if obstacle is not None:
            return IntegrityReport(upto, (), (f"replay: {obstacle}",))
        try:
            if earlier is None and chart.find_by_hash(subject.genesis.chart_hash) is None:
                raise ChartError(f"the genesis names chart {subject.genesis.chart_hash}, which this build lacks")
            findings = [*verify_project_states(subject), *find_replay_differences(subject, earlier, audited=audited)]
        except ChartError as error:
            if not audited:
                return IntegrityReport(upto, (), (f"replay: {error}",))
            findings = [IntegrityFinding("replay", "statechart", f"{error}; verify it with the release that wrote it")]
    except (CorruptDataError, Malformed) as error:
        return IntegrityReport(0, (IntegrityFinding("state", "store", str(error)),))
    return IntegrityReport(upto, tuple(findings[:FINDINGS_MAX]), replay_start=after)


def verify_snapshot_project_hashes(kv: KeyValue, chart: Chart) -> IntegrityReport:
    """Verify that each project in a snapshot matches its hash, and that all together match the manifest."""
    try:
        subject = open_store_for_check(kv, chart)
        return IntegrityReport(subject.store.position().index, tuple(verify_project_states(subject)[:FINDINGS_MAX]))
    except (CorruptDataError, Malformed) as error:
        return IntegrityReport(0, (IntegrityFinding("state", "store", str(error)),))


def verify_checkpoint_against_manifest(kv: KeyValue, chart: Chart, manifest: SnapshotManifest) -> IntegrityReport:
    """Check that the store checkpoint ``kv`` holds the state that ``manifest`` describes.

    Every project is loaded and hashed, the log must reach that state, and every other row must pass its checksum.
    Without these checks, a damaged row could spread from one node's disk to another's.
    """
    try:
        subject = open_store_for_check(kv, chart)
        _verify_row_checksums(kv, layout.REPLICATED_FAMILIES)
        snapshot.check(manifest, subject.create_machine())
        index = manifest.last_applied_index
        for _ in read_log(kv, max(1, index - 1), index):
            pass
    except (CorruptDataError, Malformed) as error:
        return IntegrityReport(0, (IntegrityFinding("state", "checkpoint", str(error)),))
    return IntegrityReport(index, ())


def _verify_row_checksums(kv: KeyValue, families: Iterable[ColumnFamily]) -> None:
    for family in families:
        for key, row in kv.iterate(family):
            if family is ColumnFamily.META and key in layout.JOURNAL_META_KEYS:
                verify_journal_row(family, key, row)
            else:
                verify_and_strip_checksum(family, key, row)


def _explain_why_replay_cannot_start(subject: StoreUnderCheck, after: int) -> str | None:
    """Return why a replay of the log cannot start after the index ``after``, or None if it can."""
    first = read_first_log_index(subject.store.kv)
    if first > after + 1:
        follows_erasure = first - 1 == subject.store.erased_at
        cause = f"; an erasure at index {first - 1} has deleted the rest" if follows_erasure else ""
        return f"the log begins at index {first}, the base is at {after}{cause}"
    return None
