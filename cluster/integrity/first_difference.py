"""Finds the first log entry after which two copies of a cluster's state differ.

Every record names the hash of the one before it. So if the n-th records of a project are equal, all earlier ones are
too, and a binary search finds the first that differs. Of a project that is the same on both sides, only its head is
read. Only records that both sides still keep can be compared, and the result says where that matters.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, NamedTuple, Protocol

import msgspec

from cluster.storage.store import Store

Record = dict[str, Any]


class End(NamedTuple):
    """Where a project stands: the number and the hash of its newest record, and the hash of its state."""

    seq: int
    record_hash: str
    state_hash: str


NO_END = End(0, "", "")


class Side(Protocol):
    """One of the two: a node, or its store."""

    async def ends(self) -> tuple[int, Mapping[str, End]]:
        """The last applied entry, and where every project stands there or later."""
        ...

    async def first_seq(self, project: str) -> int:
        """The number of a project's oldest record that is not removed."""
        ...

    async def record(self, project: str, seq: int) -> Record | None:
        """The n-th record of a project, or None."""
        ...


class StoreSide:
    """A store that no node is running on."""

    def __init__(self, store: Store) -> None:
        self.store = store

    async def ends(self) -> tuple[int, Mapping[str, End]]:
        heads = ((project_id, self.store.head(project_id)) for project_id, _ in self.store.projects())
        ends = {name: End(head.seq, head.wal_head, head.state_hash) for name, head in heads if head is not None}
        return self.store.position().index, ends

    async def first_seq(self, project: str) -> int:
        return self.store.first_seq(project)

    async def record(self, project: str, seq: int) -> Record | None:
        data = self.store.record(project, seq)
        return None if data is None else msgspec.json.decode(data, type=Record)


class Difference(NamedTuple):
    """The first records that differ. Each may be None: nothing was accepted there. If both are, the states differ
    though all records are equal. With ``may_be_earlier``, one side has removed the records before these."""

    entry: int
    project: str
    seq: int
    records: tuple[Record | None, Record | None]
    may_be_earlier: bool = False


class Compared(NamedTuple):
    """The result: both sides were compared up to the entry ``upto``. ``not_compared`` are the projects of which one
    side has removed all records that the other has."""

    upto: int
    difference: Difference | None
    not_compared: tuple[str, ...] = ()


async def compare(one: Side, other: Side) -> Compared:
    """Compare two sides as far as both have applied the log."""
    (applied, ends), (others_applied, others_ends) = await one.ends(), await other.ends()
    upto, found = min(applied, others_applied), list[Difference]()
    for project in sorted({*ends, *others_ends}):
        end, others_end = ends.get(project, NO_END), others_ends.get(project, NO_END)
        if end != others_end:
            found.append(await _first_in(project, min(end.seq, others_end.seq), one, other))
    first = min((each for each in found if each.entry <= upto), default=None, key=_entry_of)
    return Compared(upto, first, tuple(each.project for each in found if each.may_be_earlier and each.entry > upto))


def _entry_of(difference: Difference) -> int:
    return difference.entry


async def _first_in(project: str, both_have: int, one: Side, other: Side) -> Difference:
    """The first difference in a project, which has reached record ``both_have`` on both sides."""

    async def records(seq: int) -> tuple[Record | None, Record | None]:
        return await one.record(project, seq), await other.record(project, seq)

    oldest = max(await one.first_seq(project), await other.first_seq(project))
    same, differs = oldest - 1, max(oldest, both_have + 1)
    probe = both_have  # most often, one side is only a little behind
    while differs - same > 1:
        left, right = await records(probe)
        same, differs = (probe, differs) if left == right else (same, probe)
        probe = (same + differs) // 2
    found = await records(differs)
    seen = found if any(found) else await records(same)
    entry = min((each["index"] for each in seen if each), default=0)
    return Difference(entry, project, differs, found, may_be_earlier=1 < oldest == differs)
