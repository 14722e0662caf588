"""Read-only access to a store and its log, for the integrity checks."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, NamedTuple

import msgspec

from cluster.integrity.replay import Replay
from cluster.raft.journal import Journal, Meta
from cluster.raft.replica import payload_of
from cluster.storage.history import Entry
from cluster.storage.kv import KeyValue
from cluster.storage.store import ORIGIN, Store
from cluster.storage.sync_marker import MemoryWitness
from swoosh import genesis
from swoosh.chart import Chart
from swoosh.errors import UNREADABLE, Corrupt
from swoosh.genesis import Genesis
from swoosh.machine import Machine, MemorySource, Source


class Finding(msgspec.Struct, frozen=True):
    """A failed check: which one, where, and what was seen."""

    check: str
    place: str
    reason: str


class Subject(NamedTuple):
    """What is examined: a store and its genesis, with the charts of this build."""

    store: Store
    chart: Chart
    genesis: Genesis

    @property
    def cluster_id(self) -> str:
        """The cluster id to which its signatures are bound."""
        return genesis.cluster_id(self.genesis)

    def machine(self) -> Machine:
        """A machine on the store."""
        return Machine(self.chart, self.cluster_id, self.store)

    def replay(self, base: Source | None = None) -> Replay:
        """A replay that begins with ``base``, or with the genesis."""
        if base is None:
            base = MemorySource(genesis.initial_projects(self.genesis, self.chart), ORIGIN)
        return Replay(self.chart, self.cluster_id, base)


def subject(kv: KeyValue, chart: Chart) -> Subject:
    """Prepare a store for examination.

    Raises:
        Corrupt: it holds no state or no genesis.
    """
    store = Store(kv)
    document = store.meta("genesis")
    if document is None:
        raise Corrupt("the store holds no genesis document")
    return Subject(store, chart, genesis.decode(document))


def first_logged(kv: KeyValue) -> int:
    """The index at which the log in a store begins."""
    return _journal(kv).first_index


def last_logged(kv: KeyValue) -> int:
    """The index at which the log in a store ends."""
    return _journal(kv).last_index


def log(kv: KeyValue, first: int, last: int) -> Iterator[Entry]:
    """Entries ``first`` to ``last`` of the log in a store. A damaged log ends the process.

    Raises:
        Corrupt: the log does not reach that far.
    """
    journal, index = _journal(kv), first
    while index <= last:
        base = journal.first_index
        found = journal[index - base : last + 1 - base] if index >= base else []
        if not found:
            raise Corrupt(f"the log holds {base} to {journal.last_index}; entry {index} is not there")
        for command, at, term in found:
            yield at, term, payload_of(command)
        index += len(found)


def _journal(kv: KeyValue) -> Journal:
    """The log, for reading only. Without barriers, the rest of the journal's state is not used."""
    return Journal(kv, MemoryWitness(), Meta("", "", b"", boots=0, sequence=0, term=0, vote=None, commit=0))


def fields_of(sent: bytes) -> dict[str, Any]:
    """The fields of a stored JSON object. Raises Corrupt if it is none."""
    try:
        return msgspec.json.decode(sent, type=dict[str, Any])
    except UNREADABLE as error:
        raise Corrupt(f"object does not decode: {error}") from None


def short(value: object) -> str:
    """A value as a finding shows it."""
    text = value.decode(errors="replace") if isinstance(value, bytes) else str(value)
    return text if len(text) <= 200 else text[:200] + "…"
