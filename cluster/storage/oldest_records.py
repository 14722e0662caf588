"""Reads a project's oldest records, and computes the hashes with which its chains start once they are removed."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from cluster.storage.store import Store, decode_decision_id
from swoosh import idempotency, submission, wal
from swoosh.errors import CorruptDataError
from swoosh.state import RemovedRecords


class StoredStep(NamedTuple):
    """The records that a node stores for one accepted step, in the bytes that were hashed.

    Only few steps have a ``submission``.
    """

    record: bytes
    decision: bytes
    submission: bytes | None


def iterate_oldest_steps(store: Store, project: str) -> Iterator[tuple[StoredStep, RemovedRecords]]:
    """Yield a project's steps from the oldest on, each with the hashes to record if it is the last one removed.

    The iteration ends at the newest step, or where the project was erased meanwhile. No cursor stays open between two
    steps.

    Raises:
        CorruptDataError: a record does not continue the chain, or lacks its Decision Record.
    """
    last = store.removed_records(project)
    seq, previous, ledger = (last.seq, last.record_hash, last.ledger_digest) if last else (0, "", "")
    while (data := store.record(project, seq := seq + 1)) is not None:
        record, decided = wal.decode_wal_record(data), store.decision_at(project, seq)
        if record.prev_record_hash != previous or decided is None:
            raise CorruptDataError(f"{project} seq {seq} does not continue the chain of records")
        previous, dr_id = wal.compute_record_hash(data), decode_decision_id(decided)
        ledger = idempotency.advance_ledger_digest(
            ledger, record.idem_key, idempotency.build_ledger_entry(record, previous, dr_id)
        )
        submitted = store.submission(project, seq) if record.transition_name in submission.SUBMITTING else None
        stamp_ms, state_hash = record.timestamp // 1000, record.state_post_hash
        ends = RemovedRecords(seq, record.index, stamp_ms, record.hlc, previous, dr_id, state_hash, ledger)
        yield StoredStep(data, decided, submitted), ends
