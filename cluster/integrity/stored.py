"""Gives the integrity checks read-only access to a store and its log."""

from collections.abc import Iterator
from typing import Any, NamedTuple

import msgspec

from cluster.integrity.replay import LogReplay
from cluster.raft.journal import Journal, JournalMeta
from cluster.raft.replica import extract_entry_payload
from cluster.storage.history import HistoryEntry
from cluster.storage.kv import KeyValue
from cluster.storage.store import INITIAL_POSITION, Store
from cluster.storage.sync_marker import MemorySyncMarker
from swoosh import genesis
from swoosh.chart import Chart
from swoosh.errors import DECODE_OR_DEPTH_ERRORS, CorruptDataError
from swoosh.genesis import Genesis
from swoosh.machine import Machine, MemorySource, StateSource


class IntegrityFinding(msgspec.Struct, frozen=True):
    """Describes a problem that an integrity check has found, by the name of the check, the place in the data, and
    the reason.
    """

    check: str
    place: str
    reason: str


class StoreUnderCheck(NamedTuple):
    """Holds a store that is being checked, with its genesis and the statecharts of this build."""

    store: Store
    chart: Chart
    genesis: Genesis

    @property
    def cluster_id(self) -> str:
        """Return the cluster id to which the signatures in this store are bound."""
        return genesis.cluster_id(self.genesis)

    def create_machine(self) -> Machine:
        """Create a state machine that reads from this store."""
        return Machine(self.chart, self.cluster_id, self.store, cache_bytes=0)

    def create_replay(self, base: StateSource | None = None) -> LogReplay:
        """Create a replay that starts from the state ``base``, or from the genesis."""
        if base is None:
            base = MemorySource(genesis.initial_projects(self.genesis, self.chart), INITIAL_POSITION)
        return LogReplay(self.chart, self.cluster_id, base)


def open_store_for_check(kv: KeyValue, chart: Chart) -> StoreUnderCheck:
    """Read the state and the genesis of a store, so that the store can be checked.

    Raise ``CorruptDataError`` if the store holds no state or no genesis.
    """
    store = Store(kv)
    document = store.read_meta_document("genesis")
    if document is None:
        raise CorruptDataError("the store holds no genesis document")
    return StoreUnderCheck(store, chart, genesis.decode_genesis(document))


def read_first_log_index(kv: KeyValue) -> int:
    """Return the index at which the log in a store begins."""
    return _open_journal(kv).first_index


def read_last_log_index(kv: KeyValue) -> int:
    """Return the index at which the log in a store ends."""
    return _open_journal(kv).last_index


def read_log(kv: KeyValue, first: int, last: int) -> Iterator[HistoryEntry]:
    """Yield the entries ``first`` to ``last`` of the log in a store. A damaged log ends the process.

    Raises:
        CorruptDataError: the log does not reach that far.
    """
    journal = _open_journal(kv)
    index = first
    while index <= last:
        base = journal.first_index
        entries = journal[index - base : last + 1 - base] if index >= base else []
        if not entries:
            raise CorruptDataError(f"the log holds {base} to {journal.last_index}; entry {index} is not there")
        for command, at, term in entries:
            yield at, term, extract_entry_payload(command)
        index += len(entries)


def _open_journal(kv: KeyValue) -> Journal:
    """Open a store's log for reading only.

    The journal gets a placeholder for its Raft term and vote, which is never used because nothing is written.
    """
    return Journal(kv, MemorySyncMarker(), JournalMeta("", "", b"", boots=0, sequence=0, term=0, vote=None, commit=0))


def decode_json_object(sent: bytes) -> dict[str, Any]:
    """Decode a stored JSON object. Raise ``CorruptDataError`` if ``sent`` is not a JSON object."""
    try:
        return msgspec.json.decode(sent, type=dict[str, Any])
    except DECODE_OR_DEPTH_ERRORS as error:
        raise CorruptDataError(f"object does not decode: {error}") from None


def format_truncated_value(value: object) -> str:
    """Convert a value to text for a finding, cut off after 200 characters."""
    text = value.decode(errors="replace") if isinstance(value, bytes) else str(value)
    return text if len(text) <= 200 else text[:200] + "…"
