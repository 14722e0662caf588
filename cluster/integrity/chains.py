"""Checks the state and the chains of a store.

Every project's hash must match its head row, and the total the manifest if the store is a snapshot. Every WAL record
must follow from the one before it, and Decision Records, ledger and heads from those.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import NamedTuple

import msgspec

from cluster.integrity.stored import Finding, Subject, short
from cluster.storage.oldest_records import StoredStep
from cluster.storage.store import Store
from swoosh import decision, genesis, idempotency, proposal, restore, snapshot, submission, wal
from swoosh.errors import UNREADABLE, Corrupt, Malformed
from swoosh.idempotency import LedgerEntry
from swoosh.state import GENESIS_HASH, RemovedRecords
from swoosh.wal import WalRecord


def verify_state(found: Subject) -> list[Finding]:
    """Load every project, and compare the hashes with the manifest if the store is a snapshot."""
    broken, wrong = [], found.store.divergence
    if wrong is not None:
        reason = f"a majority agreed on {wrong.agreed}, this node computed {wrong.ours}"
        broken.append(Finding("state", f"index {wrong.at}", reason))
    for project_id, _ in found.store.projects():
        try:
            found.store.project(project_id)
        except Corrupt as error:
            broken.append(Finding("state", project_id, str(error)))
    manifest = found.store.manifest(found.store.position().index)
    if manifest is not None and not broken:
        try:
            snapshot.check(snapshot.decode(manifest), found.machine())
        except Corrupt as error:
            broken.append(Finding("state", "manifest", str(error)))
    return broken


class Links(NamedTuple):
    """The ends of a project's chains after some records."""

    seq: int
    wal: str
    state: str | None
    decision: str
    ledger: str

    @classmethod
    def after(cls, removed: RemovedRecords) -> Links:
        """The ends of the chains after the last removed record."""
        return cls(removed.seq, removed.record_hash, removed.state_hash, removed.decision, removed.ledger_digest)


def verify_chains(found: Subject) -> Iterator[Finding]:
    """Follow the records of every project from the oldest to its head."""
    begun = origins(found)
    for project_id, _ in found.store.projects():
        try:
            for _ in chain(found.store, project_id, begun):
                pass
        except Corrupt as error:
            yield Finding("chain", project_id, str(error))


def chain(store: Store, project_id: str, begun: Mapping[str, str | None]) -> Iterator[None]:
    """Follow the records of a project, with a ``yield`` after each. Entries applied meanwhile do not matter. Where
    records are removed, it goes on with the hashes that the state has of the last one.

    Raises:
        Corrupt: a record, or what belongs to it, does not continue the chains, or they do not lead to the head.
    """
    links = Links(0, "", begun.get(project_id, GENESIS_HASH), "", "")
    while True:
        data = store.record(project_id, links.seq + 1)
        if data is None:
            removed = store.removed(project_id)
            if removed is None or removed.seq <= links.seq:
                break
            links = Links.after(removed)
            continue
        try:
            links = _follow_stored(store, project_id, links, data)
        except Corrupt as error:
            raise Corrupt(f"{project_id} after seq {links.seq}: {error}") from None
        yield
    head = store.head(project_id)
    if head is None:
        raise Corrupt(f"project {project_id} has lost its head row")
    reached = Links(head.seq, head.wal_head, head.state_hash, head.dr_head, head.ledger_digest)
    for name, claimed, found in zip(Links._fields, reached, links, strict=True):
        if found is not None:
            demand_equal(f"{project_id}, head row, {name}", claimed, found)


def origins(found: Subject) -> dict[str, str | None]:
    """The state hash with which each project of the genesis began; None if this build lacks the chart that it names.

    The chains of a restored cluster begin with the genesis of the first one. Only a node without a store has its own
    genesis for a while, until it has installed a peer's state.
    """
    *_, first = genesis.lineage(found.genesis)
    if found.store.position().index < restore.first_index(found.genesis):
        first = found.genesis
    try:
        return {project.id: project.state_hash for project in genesis.initial_projects(first, found.chart)}
    except Malformed:
        return dict.fromkeys((proposal.CLUSTER, proposal.DEFAULT_PROJECT))


def follow(project_id: str, links: Links, step: StoredStep) -> tuple[Links, WalRecord, LedgerEntry]:
    """The ends of the chains after one more step, with its record and the entry of its key.

    Raises:
        Corrupt: the record, or something that belongs to it, does not continue the chains.
    """
    wal.check_chain([step.record], prev_record_hash=links.wal, state_pre_hash=links.state)
    record, record_hash = wal.decode(step.record), wal.record_hash(step.record)
    demand_equal("project and seq", (record.project, record.seq), (project_id, links.seq + 1))
    derived = _derived(record, record_hash, links.decision, step.decision)
    if step.decision != decision.encode(derived):
        raise Corrupt("the decision record does not follow from the WAL record; one of them is altered or missing")
    submission.check(step.submission, record, derived.dr_id)
    entry = idempotency.entry_of(record, record_hash, derived.dr_id)
    ledger = idempotency.digest_after(links.ledger, record.idem_key, entry)
    return Links(record.seq, record_hash, record.state_post_hash, derived.dr_id, ledger), record, entry


def _follow_stored(store: Store, project_id: str, links: Links, data: bytes) -> Links:
    """As ``follow``, and the rows that lead to the step must be right too."""
    seq = links.seq + 1
    step = StoredStep(data, store.decision_at(project_id, seq) or b"", store.submission(project_id, seq))
    links, record, entry = follow(project_id, links, step)
    demand_equal(f"decision {links.decision}", store.decision(links.decision), step.decision)
    stored = store.ledger(project_id, record.idem_key)
    if not _is_used_again(store, record, stored):
        demand_equal(f"ledger entry {record.idem_key}", stored, entry)
    return links


def _is_used_again(store: Store, record: WalRecord, entry: LedgerEntry | None) -> bool:
    """Whether the key's entry belongs to a later record, as it may after LEDGER_PRUNED. It is checked with that one."""
    later = store.record(record.project, entry.seq) if entry and entry.seq > record.seq else None
    return later is not None and wal.decode(later).idem_key == record.idem_key


def _derived(record: WalRecord, record_hash: str, prev_dr: str, kept: bytes) -> decision.DecisionRecord:
    """The Decision Record that follows from a WAL record.

    The redaction rules may have changed since, so the stored record shows which paths were redacted. The deepest path
    goes first, since redacting a member removes everything below it.
    """
    try:
        redactions = msgspec.json.decode(kept or b"{}", type=_Redacted).redactions
    except UNREADABLE as error:
        raise Corrupt(f"decision record does not decode: {error}") from None
    return decision.derive(record, record_hash, prev_dr, sorted(redactions, key=lambda path: -path.count(".")))


class _Redacted(msgspec.Struct):
    redactions: tuple[str, ...] = ()


def demand_equal(what: str, stored: object, expected: object) -> None:
    """Raise Corrupt unless the two are equal."""
    if stored != expected:
        raise Corrupt(f"{what}: stored is {short(stored)}, expected {short(expected)}")
