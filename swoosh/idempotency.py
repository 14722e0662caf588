"""Applies each operation exactly once: says when two proposals are the same operation, and what the ledger stores.

Each project has a ledger with one entry per ``idem_key``. Two proposals with the same key are the same operation if
their *intent* is equal: the canonical transition, the inputs' hash and the principal. Head, HLC, window and signature
are not part of it, because a caller must renew those when it tries again, and may not know that its first attempt was
applied. The ledger stores only accepted transitions. They count until a project's pruning horizon passes them, or
their record is removed (retention.py). Both follow from the state, so all replicas decide alike.
"""

import msgspec

from swoosh import canonical
from swoosh.hashing import digest
from swoosh.outcome import Accepted, GuardOutcome
from swoosh.wal import WalRecord


class LedgerEntry(msgspec.Struct, frozen=True):
    """Holds the result that the idempotency ledger stores for an applied key."""

    intent: str
    transition: str
    seq: int
    index: int
    hlc: str
    state_pre_hash: str
    state_post_hash: str
    record_hash: str
    decision: str


def compute_intent_hash(project: str, transition: str, inputs_hash: str, principal: str) -> str:
    """Compute the hash that tells whether two proposals are the same operation.

    It covers the project, the transition, the hash of the inputs, and the proposer.
    """
    return digest("intent", [project, transition, inputs_hash, principal])


def build_ledger_entry(record: WalRecord, record_hash: str, decision: str) -> LedgerEntry:
    """Build the ledger entry for a WAL record. ``decision`` is the id of its Decision Record."""
    principal = record.on_behalf_of or record.signer
    return LedgerEntry(
        intent=compute_intent_hash(record.project, record.transition_name, record.inputs_hash, principal),
        transition=record.transition_name,
        seq=record.seq,
        index=record.index,
        hlc=record.hlc,
        state_pre_hash=record.state_pre_hash,
        state_post_hash=record.state_post_hash,
        record_hash=record_hash,
        decision=decision,
    )


def compute_next_ledger_digest(ledger_digest: str, idem_key: str, entry: LedgerEntry) -> str:
    """Return the ledger's rolling digest after ``entry`` is added."""
    return digest("ledger", [ledger_digest, idem_key, entry.intent, entry.record_hash])


def build_duplicate_outcome(
    entry: LedgerEntry, project: str, idem_key: str, *, quarantined: bool, guard_outcomes: tuple[GuardOutcome, ...] = ()
) -> Accepted:
    """Build the outcome for a repeated proposal, whose idempotency key has the ledger ``entry``.

    The outcome has the state hashes from the time of the original proposal, and not the project's current state hash.
    """
    return Accepted(
        project=project,
        transition=entry.transition,
        idem_key=idem_key,
        hlc=entry.hlc,
        index=entry.index,
        seq=entry.seq,
        state_pre_hash=entry.state_pre_hash,
        state_post_hash=entry.state_post_hash,
        record_hash=entry.record_hash,
        decision=entry.decision,
        guard_outcomes=guard_outcomes,
        quarantined=quarantined,
        duplicate=True,
    )


def encode(entry: LedgerEntry) -> bytes:
    """Encode a ledger entry as a row of the store."""
    return canonical.encode(entry)


def decode_ledger_entry(row: bytes) -> LedgerEntry:
    """Decode a ledger entry from a row of the store."""
    return msgspec.json.decode(row, type=LedgerEntry)
