"""Asks for a project's state at an earlier entry of the recorded history, and knows the right hash."""

from collections.abc import Callable

import msgspec

from cluster.integrity import earlier_state
from cluster.integrity.earlier_state import LedgerKey, LedgerRow, PastStateQuery, PastStateResult, ReconstructedState
from cluster.storage.history import HistoryEntry
from swoosh import idempotency, state
from swoosh.idempotency import LedgerEntry
from tests.helpers.node.store_history import history


def after(entry: int) -> dict[str, str]:
    """The state hash of every project after an entry."""
    records = (record for applied in history().applied[:entry] for record, _ in applied.records)
    return {record.project: record.state_post_hash for record in records}


Ledger = Callable[[str, str], LedgerEntry | None]


class Node:
    """A node that has this ledger, and these entries in its log. It notes what it was asked for."""

    def __init__(self, log: list[HistoryEntry], ledger: Ledger = lambda *_: None) -> None:
        self.log = log
        self.ledger = ledger
        self.sent: list[int] = []

    def read_entries(self, index: int) -> list[HistoryEntry]:
        entries = [entry for entry in self.log if index <= entry[0] < index + 5]
        self.sent += [entry[0] for entry in entries]
        return entries if entries and entries[0][0] == index else []

    def read_ledger(self, keys: list[LedgerKey]) -> list[LedgerRow]:
        return [(*key, idempotency.encode(row)) for key in keys if (row := self.ledger(*key))]


def ask(question: PastStateQuery, newer: list[HistoryEntry], ledger: Ledger) -> PastStateResult:
    """Put a question as a node does that has this ledger, and these entries that are not kept yet."""
    return earlier_state.reconstruct_past_state(question, Node(newer, ledger), history().chart)


LATER = 1 << 60


def hash_in(answer: PastStateResult) -> str | None:
    assert isinstance(answer, ReconstructedState), answer
    return (answer.rows and msgspec.json.decode(answer.rows[0][1] or b"", type=state.ProjectHeadRow).state_hash) or None
