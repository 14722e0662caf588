"""Checks the state and the hash chains of a store.

Every project's state hash must match its head row. If the store is a snapshot, the hash of all projects together must
match the manifest. Every WAL record must follow from the previous record, and the Decision Records, the idempotency
ledger and the head rows must follow from the WAL records. Each report must have the hash that its record or the state
names.
"""

from collections.abc import Iterator, Mapping
from typing import NamedTuple

import msgspec

from cluster.integrity.stored import IntegrityFinding, StoreUnderCheck, format_truncated_value
from cluster.storage.oldest_records import StoredStep
from cluster.storage.store import Store
from swoosh import (
    decision,
    genesis,
    idempotency,
    proposal,
    report_references,
    reports,
    restore,
    snapshot,
    submission,
    wal,
)
from swoosh.errors import DECODE_OR_DEPTH_ERRORS, CorruptDataError, Malformed
from swoosh.idempotency import LedgerEntry
from swoosh.state import EMPTY_PROJECT_STATE_HASH, Project, RemovedRecords
from swoosh.wal import WalRecord


def verify_project_states(subject: StoreUnderCheck) -> list[IntegrityFinding]:
    """Load and verify the state of every project, and compare the hashes with the manifest if the store is a snapshot.

    Return the problems found.
    """
    findings = []
    divergence = subject.store.divergence
    if divergence is not None:
        reason = f"a majority agreed on {divergence.agreed}, this node computed {divergence.ours}"
        findings.append(IntegrityFinding("state", f"index {divergence.at}", reason))
    for project_id, _ in subject.store.projects():
        try:
            for _ in verify_reports_without_records(subject.store, subject.store.project(project_id)):
                pass
        except CorruptDataError as error:
            findings.append(IntegrityFinding("state", project_id, str(error)))
    manifest = subject.store.read_snapshot_manifest(subject.store.position().index)
    if manifest is not None and not findings:
        try:
            snapshot.check(snapshot.decode_manifest(manifest), subject.create_machine())
        except CorruptDataError as error:
            findings.append(IntegrityFinding("state", "manifest", str(error)))
    return findings


def verify_reports_without_records(store: Store, project: Project | None) -> Iterator[None]:
    """Verify the reports to which ``project`` refers and whose records are removed, and yield after each.

    The others are verified with their records. Raise ``CorruptDataError`` if a report is altered or missing. If the
    project has changed since it was read, a missing report may just have expired.
    """
    if project is None:
        return
    first_seq = store.read_first_stored_seq(project.id)
    for seq, expected in sorted(
        (each.seq, each.hash) for each in report_references.collect_references(project.regions)
    ):
        if seq >= first_seq:
            return
        data, head = store.read_report(project.id, seq), store.read_project_head(project.id)
        if data is not None or (head and head.seq == project.seq):
            try:
                reports.check(data, expected)
            except CorruptDataError as error:
                raise CorruptDataError(f"{project.id} seq {seq}: {error}") from None
        yield


class HashChainHeads(NamedTuple):
    """Holds the last hashes of a project's four hash chains (WAL, state, decisions and ledger) after the record
    ``seq``.
    """

    seq: int
    wal: str
    state: str | None
    decision: str
    ledger: str

    @classmethod
    def from_removed_records(cls, removed: RemovedRecords) -> HashChainHeads:
        """Return the last hashes of a project's ``removed`` records.

        The hash chains of the remaining records continue from these hashes.
        """
        return cls(removed.seq, removed.record_hash, removed.state_hash, removed.decision, removed.ledger_digest)


def verify_all_hash_chains(subject: StoreUnderCheck) -> Iterator[IntegrityFinding]:
    """Verify the hash chains of every project's records, and yield a finding for each project with a broken chain."""
    initial_hashes = compute_initial_state_hashes(subject)
    for project_id, _ in subject.store.projects():
        try:
            for _ in verify_project_hash_chains(subject.store, project_id, initial_hashes):
                pass
        except CorruptDataError as error:
            yield IntegrityFinding("chain", project_id, str(error))


def verify_project_hash_chains(
    store: Store, project_id: str, initial_hashes: Mapping[str, str | None]
) -> Iterator[None]:
    """Verify the hash chains of a project's records, and yield after each record so that the caller can pause.

    Log entries that are applied during the check do not disturb it. Where old records were removed, the check continues
    with the hashes that the state keeps of the last removed record.

    Raise ``CorruptDataError`` if a record or its associated data does not continue the chains, or if the chains do not
    lead to the project's head row.
    """
    links = HashChainHeads(0, "", initial_hashes.get(project_id, EMPTY_PROJECT_STATE_HASH), "", "")
    while True:
        data = store.read_wal_record(project_id, links.seq + 1)
        if data is None:
            removed = store.read_removed_records_summary(project_id)
            if removed is None or removed.seq <= links.seq:
                break
            links = HashChainHeads.from_removed_records(removed)
            continue
        try:
            links = _verify_stored_step(store, project_id, links, data)
        except CorruptDataError as error:
            raise CorruptDataError(f"{project_id} after seq {links.seq}: {error}") from None
        yield
    head = store.read_project_head(project_id)
    if head is None:
        raise CorruptDataError(f"project {project_id} has lost its head row")
    reached = HashChainHeads(head.seq, head.wal_head, head.state_hash, head.dr_head, head.ledger_digest)
    for name, claimed, computed in zip(HashChainHeads._fields, reached, links, strict=True):
        if computed is not None:
            require_equal(f"{project_id}, head row, {name}", claimed, computed)


def compute_initial_state_hashes(subject: StoreUnderCheck) -> dict[str, str | None]:
    """Return the first state hash of each project in the genesis.

    The hashes are None if this build lacks the genesis's statechart.

    The hash chains of a restored cluster begin with the genesis of the original cluster, so that genesis is used. The
    exception is a node that has started without a store: it uses the restored cluster's own genesis until it has
    installed a peer's state.
    """
    *_, first = genesis.iter_genesis_lineage(subject.genesis)
    if subject.store.position().index < restore.compute_first_index(subject.genesis):
        first = subject.genesis
    try:
        return {project.id: project.state_hash for project in genesis.initial_projects(first, subject.chart)}
    except Malformed:
        return dict.fromkeys((proposal.CLUSTER, proposal.DEFAULT_PROJECT))


def verify_step_continues_chains(
    project_id: str, links: HashChainHeads, step: StoredStep
) -> tuple[HashChainHeads, WalRecord, LedgerEntry]:
    """Verify that ``step`` continues a project's hash chains from the heads ``links``.

    Return the new chain heads, the step's WAL record and its ledger entry.

    Raise ``CorruptDataError`` if the record or its associated data does not continue the chains.
    """
    wal.check_record_chain([step.record], prev_record_hash=links.wal, state_pre_hash=links.state)
    record = wal.decode_wal_record(step.record)
    record_hash = wal.compute_record_hash(step.record)
    require_equal("project and seq", (record.project, record.seq), (project_id, links.seq + 1))
    derived = _derive_decision_record(record, record_hash, links.decision, step.decision)
    if step.decision != decision.encode(derived):
        raise CorruptDataError(
            "the decision record does not follow from the WAL record; one of them is altered or missing"
        )
    submission.check(step.submission, record, derived.dr_id)
    reports.check(step.report, record.report_hash)
    entry = idempotency.build_ledger_entry(record, record_hash, derived.dr_id)
    ledger = idempotency.compute_next_ledger_digest(links.ledger, record.idem_key, entry)
    return HashChainHeads(record.seq, record_hash, record.state_post_hash, derived.dr_id, ledger), record, entry


def _verify_stored_step(store: Store, project_id: str, links: HashChainHeads, data: bytes) -> HashChainHeads:
    """Verify that the stored WAL record ``data`` continues a project's hash chains, and return the new chain heads.

    Also verify the rows through which the step is found by its decision id and by its idempotency key.
    """
    seq = links.seq + 1
    step = StoredStep(
        data,
        store.read_decision_by_seq(project_id, seq) or b"",
        store.read_submission_record(project_id, seq),
        store.read_report(project_id, seq),
    )
    links, record, entry = verify_step_continues_chains(project_id, links, step)
    require_equal(f"decision {links.decision}", store.read_decision_by_id(links.decision), step.decision)
    stored = store.ledger(project_id, record.idem_key)
    if not _is_idempotency_key_reused(store, record, stored):
        require_equal(f"ledger entry {record.idem_key}", stored, entry)
    return links


def _is_idempotency_key_reused(store: Store, record: WalRecord, entry: LedgerEntry | None) -> bool:
    """Return whether a later record has used the idempotency key of ``record`` again.

    The ledger ``entry`` then belongs to that later record, and is checked together with it.

    A key can be reused after the transition LEDGER_PRUNED.
    """
    later = store.read_wal_record(record.project, entry.seq) if entry and entry.seq > record.seq else None
    return later is not None and wal.decode_wal_record(later).idem_key == record.idem_key


def _derive_decision_record(
    record: WalRecord, record_hash: str, prev_dr: str, stored_decision: bytes
) -> decision.DecisionRecord:
    """Derive the Decision Record that belongs to a WAL record.

    The redaction rules may have changed since the record was written, so the paths to redact are taken from
    ``stored_decision``. The deepest path is redacted first, since redacting a field removes everything below it.
    """
    try:
        redactions = msgspec.json.decode(stored_decision or b"{}", type=_RedactionsField).redactions
    except DECODE_OR_DEPTH_ERRORS as error:
        raise CorruptDataError(f"decision record does not decode: {error}") from None
    return decision.derive_decision_record(
        record, record_hash, prev_dr, sorted(redactions, key=lambda path: -path.count("."))
    )


class _RedactionsField(msgspec.Struct):
    redactions: tuple[str, ...] = ()


def require_equal(what: str, stored: object, expected: object) -> None:
    """Raise ``CorruptDataError`` unless the ``stored`` value equals the ``expected`` value.

    ``what`` names the value in the error message.
    """
    if stored != expected:
        raise CorruptDataError(
            f"{what}: stored is {format_truncated_value(stored)}, expected {format_truncated_value(expected)}"
        )
