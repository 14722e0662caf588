"""Finds the first log entry after which two copies of a cluster's state differ.

Every record names the hash of the previous record. So if the n-th records of a project are equal in both copies, all
earlier records are equal too, and a binary search finds the first record that differs. If a project is the same in both
copies, only its head is read. Only records that both copies still keep can be compared, and the result says where that
limits the comparison.
"""

from collections.abc import Mapping
from typing import Any, NamedTuple, Protocol

import msgspec

from cluster.storage.store import Store

RecordFields = dict[str, Any]


class ProjectHead(NamedTuple):
    """Holds the sequence number and the hash of a project's newest record, and the hash of the project's state."""

    seq: int
    record_hash: str
    state_hash: str


EMPTY_PROJECT_HEAD = ProjectHead(0, "", "")


class StateCopyReader(Protocol):
    """Reads one of the two copies of a cluster's state that are compared.

    The copy is in a running node, or in a store on disk.
    """

    async def read_project_heads(self) -> tuple[int, Mapping[str, ProjectHead]]:
        """Return the index of the last applied log entry, and the head of every project.

        A head may be newer than that entry.
        """
        ...

    async def read_first_seq(self, project: str) -> int:
        """Return the sequence number of the project's oldest record that has not been removed."""
        ...

    async def read_record_fields(self, project: str, seq: int) -> RecordFields | None:
        """Return the fields of the project's record with the sequence number ``seq``, or None if this copy lacks
        the record.
        """
        ...


class StoredStateReader:
    """Reads the copy of a cluster's state from a store on which no node is running."""

    def __init__(self, store: Store) -> None:
        self.store = store

    async def read_project_heads(self) -> tuple[int, Mapping[str, ProjectHead]]:
        heads = ((project_id, self.store.read_project_head(project_id)) for project_id, _ in self.store.projects())
        ends = {name: ProjectHead(head.seq, head.wal_head, head.state_hash) for name, head in heads if head is not None}
        return self.store.position().index, ends

    async def read_first_seq(self, project: str) -> int:
        return self.store.read_first_stored_seq(project)

    async def read_record_fields(self, project: str, seq: int) -> RecordFields | None:
        data = self.store.read_wal_record(project, seq)
        return None if data is None else msgspec.json.decode(data, type=RecordFields)


class RecordDifference(NamedTuple):
    """Holds the first pair of a project's records that differ between two copies of the state.

    An item of ``records`` is None if that copy has no record with the sequence number ``seq``. If both items are None,
    the states differ although all records are equal. ``may_be_earlier`` is true if one copy has removed the preceding
    records, so that the first difference may be among them.
    """

    entry: int
    project: str
    seq: int
    records: tuple[RecordFields | None, RecordFields | None]
    may_be_earlier: bool = False


class CopyComparison(NamedTuple):
    """Holds the result of comparing two copies of a cluster's state up to the log index ``upto``.

    ``not_compared`` lists the projects that could not be compared, because one copy has removed all records that the
    other copy has.
    """

    upto: int
    difference: RecordDifference | None
    not_compared: tuple[str, ...] = ()


async def compare_state_copies(one: StateCopyReader, other: StateCopyReader) -> CopyComparison:
    """Find the first difference between two copies of the state, as far as both have applied the log."""
    applied, ends = await one.read_project_heads()
    others_applied, others_ends = await other.read_project_heads()
    upto = min(applied, others_applied)
    differences = list[RecordDifference]()
    for project in sorted({*ends, *others_ends}):
        end = ends.get(project, EMPTY_PROJECT_HEAD)
        others_end = others_ends.get(project, EMPTY_PROJECT_HEAD)
        if end != others_end:
            differences.append(await _find_first_difference(project, min(end.seq, others_end.seq), one, other))
    first = min((each for each in differences if each.entry <= upto), default=None, key=_get_entry_index)
    return CopyComparison(
        upto, first, tuple(each.project for each in differences if each.may_be_earlier and each.entry > upto)
    )


def _get_entry_index(difference: RecordDifference) -> int:
    return difference.entry


async def _find_first_difference(
    project: str, both_have: int, one: StateCopyReader, other: StateCopyReader
) -> RecordDifference:
    """Find by binary search the first record of ``project`` that differs between two copies of the state.

    ``both_have`` is the highest sequence number that both copies have reached.
    """

    async def read_both(seq: int) -> tuple[RecordFields | None, RecordFields | None]:
        return await one.read_record_fields(project, seq), await other.read_record_fields(project, seq)

    oldest = max(await one.read_first_seq(project), await other.read_first_seq(project))
    same = oldest - 1
    differs = max(oldest, both_have + 1)
    probe = both_have  # most often, one side is only a little behind
    while differs - same > 1:
        left, right = await read_both(probe)
        same, differs = (probe, differs) if left == right else (same, probe)
        probe = (same + differs) // 2
    differing = await read_both(differs)
    nearest = differing if any(differing) else await read_both(same)
    entry = min((each["index"] for each in nearest if each), default=0)
    return RecordDifference(entry, project, differs, differing, may_be_earlier=1 < oldest == differs)
