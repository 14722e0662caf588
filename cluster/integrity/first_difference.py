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

RecordFields = dict[str, Any]


class ProjectHead(NamedTuple):
    """The sequence number and the hash of a project's newest record, and the hash of its state."""

    seq: int
    record_hash: str
    state_hash: str


NO_HEAD = ProjectHead(0, "", "")


class StateCopy(Protocol):
    """One of the two copies of the state that are compared: a running node, or a store on disk."""

    async def read_heads(self) -> tuple[int, Mapping[str, ProjectHead]]:
        """Return the index of the last applied entry, and the head of every project at that entry or later."""
        ...

    async def first_seq(self, project: str) -> int:
        """Return the number of a project's oldest record that is not removed."""
        ...

    async def record(self, project: str, seq: int) -> RecordFields | None:
        """Return the n-th record of a project, or None."""
        ...


class StoredCopy:
    """The copy of the state in a store that no node is running on."""

    def __init__(self, store: Store) -> None:
        self.store = store

    async def read_heads(self) -> tuple[int, Mapping[str, ProjectHead]]:
        heads = ((project_id, self.store.head(project_id)) for project_id, _ in self.store.projects())
        ends = {name: ProjectHead(head.seq, head.wal_head, head.state_hash) for name, head in heads if head is not None}
        return self.store.position().index, ends

    async def first_seq(self, project: str) -> int:
        return self.store.first_seq(project)

    async def record(self, project: str, seq: int) -> RecordFields | None:
        data = self.store.record(project, seq)
        return None if data is None else msgspec.json.decode(data, type=RecordFields)


class RecordDifference(NamedTuple):
    """The first records of a project that differ between two copies of the state.

    A record is None if that copy accepted nothing there. If both are None, the states differ although all records are
    equal. With ``may_be_earlier``, one copy has removed the records before these.
    """

    entry: int
    project: str
    seq: int
    records: tuple[RecordFields | None, RecordFields | None]
    may_be_earlier: bool = False


class CopyComparison(NamedTuple):
    """The result of comparing two copies of the state up to the log entry ``upto``.

    ``not_compared`` lists the projects of which one copy has removed all records that the other has.
    """

    upto: int
    difference: RecordDifference | None
    not_compared: tuple[str, ...] = ()


async def compare_copies(one: StateCopy, other: StateCopy) -> CopyComparison:
    """Find the first difference between two copies of the state, as far as both have applied the log."""
    (applied, ends), (others_applied, others_ends) = await one.read_heads(), await other.read_heads()
    upto, differences = min(applied, others_applied), list[RecordDifference]()
    for project in sorted({*ends, *others_ends}):
        end, others_end = ends.get(project, NO_HEAD), others_ends.get(project, NO_HEAD)
        if end != others_end:
            differences.append(await _find_first_difference(project, min(end.seq, others_end.seq), one, other))
    first = min((each for each in differences if each.entry <= upto), default=None, key=_entry_index)
    return CopyComparison(
        upto, first, tuple(each.project for each in differences if each.may_be_earlier and each.entry > upto)
    )


def _entry_index(difference: RecordDifference) -> int:
    return difference.entry


async def _find_first_difference(project: str, both_have: int, one: StateCopy, other: StateCopy) -> RecordDifference:
    """Find by binary search the first record of a project that differs. Both copies have reached ``both_have``."""

    async def read_both(seq: int) -> tuple[RecordFields | None, RecordFields | None]:
        return await one.record(project, seq), await other.record(project, seq)

    oldest = max(await one.first_seq(project), await other.first_seq(project))
    same, differs = oldest - 1, max(oldest, both_have + 1)
    probe = both_have  # most often, one side is only a little behind
    while differs - same > 1:
        left, right = await read_both(probe)
        same, differs = (probe, differs) if left == right else (same, probe)
        probe = (same + differs) // 2
    differing = await read_both(differs)
    nearest = differing if any(differing) else await read_both(same)
    entry = min((each["index"] for each in nearest if each), default=0)
    return RecordDifference(entry, project, differs, differing, may_be_earlier=1 < oldest == differs)
