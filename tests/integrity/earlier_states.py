"""Asks for a project's state at an earlier entry of the recorded history, and knows the right hash."""

import io
from collections.abc import Callable, Iterator

import msgspec

from cluster.integrity import earlier_state
from cluster.integrity.earlier_state import LedgerKey, PastStateQuery, PastStateResult, ReconstructedState
from cluster.storage import history as files
from cluster.storage.history import HistoryEntry
from swoosh import idempotency, state
from swoosh.idempotency import LedgerEntry
from tests.helpers.node.store_history import history


def after(entry: int) -> dict[str, str]:
    """The state hash of every project after an entry."""
    records = (record for applied in history().applied[:entry] for record, _ in applied.records)
    return {record.project: record.state_post_hash for record in records}


Ledger = Callable[[str, str], LedgerEntry | None]


def ask(question: PastStateQuery, newer: list[HistoryEntry], ledger: Ledger) -> PastStateResult:
    """Put a question as a node does that has this ledger, and these entries that are not kept yet."""
    answers = io.BytesIO()

    def told() -> Iterator[bytes]:
        if newer:
            yield msgspec.msgpack.encode(newer)
        yield msgspec.msgpack.encode([])
        keys = msgspec.msgpack.decode(answers.getvalue()[files.FRAME_LENGTH_BYTES :], type=list[LedgerKey])
        found = [(*key, ledger(*key)) for key in keys]
        yield msgspec.msgpack.encode([(name, key, idempotency.encode(row)) for name, key, row in found if row])

    return earlier_state.reconstruct_past_state(question, told(), answers, history().chart)


LATER = 1 << 60


def hash_in(answer: PastStateResult) -> str | None:
    assert isinstance(answer, ReconstructedState), answer
    return (answer.rows and msgspec.json.decode(answer.rows[0][1] or b"", type=state.ProjectHeadRow).state_hash) or None
