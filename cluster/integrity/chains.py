"""Checks the state and the chains of a store.

Every project's hash must match its head row, and the total the manifest if the store is a snapshot. Every WAL record
must follow from the one before it, and Decision Records, ledger and heads from those.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import NamedTuple

import msgspec

from cluster.integrity.stored import Finding, Subject, short
from cluster.storage.store import Store
from swoosh import decision, genesis, idempotency, proposal, restore, snapshot, submission, wal
from swoosh.errors import UNREADABLE, Corrupt, Malformed
from swoosh.state import GENESIS_HASH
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


def verify_chains(found: Subject) -> Iterator[Finding]:
    """Follow the records of every project from the first to its head."""
    begun = origins(found)
    for project_id, _ in found.store.projects():
        try:
            for _ in chain(found.store, project_id, begun):
                pass
        except Corrupt as error:
            yield Finding("chain", project_id, str(error))


def chain(store: Store, project_id: str, begun: Mapping[str, str | None]) -> Iterator[None]:
    """Follow the records of a project, with a ``yield`` after each. Entries applied meanwhile do not matter.

    Raises:
        Corrupt: a record, or what belongs to it, does not continue the chains, or they do not lead to the head.
    """
    links = Links(0, "", begun.get(project_id, GENESIS_HASH), "", "")
    while (data := store.record(project_id, links.seq + 1)) is not None:
        try:
            links = _follow(store, project_id, links, data)
        except Corrupt as error:
            raise Corrupt(f"{project_id} after seq {links.seq}: {error}") from None
        yield
    head = store.head(project_id)
    if head is None:
        raise Corrupt(f"project {project_id} has lost its head row")
    reached = Links(head.seq, head.wal_head, head.state_hash, head.dr_head, head.ledger_digest)
    for name, claimed, found in zip(Links._fields, reached, links, strict=True):
        if found is not None:
            _demand(f"{project_id}, head row, {name}", claimed, found)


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


def _follow(store: Store, project_id: str, links: Links, data: bytes) -> Links:
    """The ends of the chains after one more record. The record, and everything that belongs to it, must continue them.

    Raises:
        Corrupt: something does not.
    """
    wal.check_chain([data], prev_record_hash=links.wal, state_pre_hash=links.state)
    record, record_hash = wal.decode(data), wal.record_hash(data)
    _demand("project and seq", (record.project, record.seq), (project_id, links.seq + 1))
    kept = next(store.decisions(project_id, record.seq, 1), None)
    derived = _derived(record, record_hash, links.decision, kept)
    _demand("decision record", kept, decision.encode(derived))
    _demand(f"decision {derived.dr_id}", store.decision(derived.dr_id), kept)
    submission.check(store.submission(project_id, record.seq), record, derived.dr_id)
    entry = idempotency.entry_of(record, record_hash, derived.dr_id)
    stored = store.ledger(project_id, record.idem_key)
    if not _is_used_again(store, record, stored):
        _demand(f"ledger entry {record.idem_key}", stored, entry)
    ledger = idempotency.digest_after(links.ledger, record.idem_key, entry)
    return Links(record.seq, record_hash, record.state_post_hash, derived.dr_id, ledger)


def _is_used_again(store: Store, record: WalRecord, entry: idempotency.LedgerEntry | None) -> bool:
    """Whether the key's entry belongs to a later record, as it may after LEDGER_PRUNED. It is checked with that one."""
    later = store.record(record.project, entry.seq) if entry and entry.seq > record.seq else None
    return later is not None and wal.decode(later).idem_key == record.idem_key


def _derived(record: WalRecord, record_hash: str, prev_dr: str, kept: bytes | None) -> decision.DecisionRecord:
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


def _demand(what: str, stored: object, expected: object) -> None:
    if stored != expected:
        raise Corrupt(f"{what}: stored is {short(stored)}, expected {short(expected)}")
