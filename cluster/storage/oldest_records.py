"""Reads a project's oldest records, so that they can be removed.

The project's hash chains must stay verifiable after a removal. So for each record, this module also computes the hashes
from which the chains continue if all records up to that one are removed.
"""

from collections.abc import Iterator
from typing import NamedTuple

from cluster.storage.store import Store, decode_decision_id
from swoosh import idempotency, reports, submission, wal
from swoosh.errors import CorruptDataError
from swoosh.state import RemovedRecords


class StoredStep(NamedTuple):
    """Holds the records that a node stores for one accepted step, as the exact bytes that were hashed.

    Only few steps have a ``submission`` or a ``report``.
    """

    record: bytes
    decision: bytes
    submission: bytes | None
    report: bytes | None = None


def iterate_oldest_steps(store: Store, project: str) -> Iterator[tuple[StoredStep, RemovedRecords]]:
    """Yield a project's stored steps, oldest first.

    Each step is paired with a ``RemovedRecords`` value. A caller that removes all steps up to and including this one
    must store that value.

    The iteration ends at the newest step, or earlier if the project is erased meanwhile. No database cursor stays open
    between two steps.

    Raises:
        CorruptDataError: a record does not continue the hash chain, or lacks its Decision Record or its report.
    """
    last = store.read_removed_records_summary(project)
    seq, previous, ledger = (last.seq, last.record_hash, last.ledger_digest) if last else (0, "", "")
    while (data := store.read_wal_record(project, seq := seq + 1)) is not None:
        record = wal.decode_wal_record(data)
        decided = store.read_decision_by_seq(project, seq)
        if record.prev_record_hash != previous or decided is None:
            raise CorruptDataError(f"{project} seq {seq} does not continue the chain of records")
        previous = wal.compute_record_hash(data)
        dr_id = decode_decision_id(decided)
        ledger = idempotency.compute_next_ledger_digest(
            ledger, record.idem_key, idempotency.build_ledger_entry(record, previous, dr_id)
        )
        submitted = (
            store.read_submission_record(project, seq)
            if record.transition_name in submission.SUBMITTING_TRANSITIONS
            else None
        )
        report = store.read_report(project, seq) if record.report_hash else None
        reports.check(report, record.report_hash)
        stamp_ms = record.timestamp // 1000
        state_hash = record.state_post_hash
        ends = RemovedRecords(seq, record.index, stamp_ms, record.hlc, previous, dr_id, state_hash, ledger)
        yield StoredStep(data, decided, submitted, report), ends
