"""Two copies are compared by a few records, and the first difference is found wherever it is."""

from collections.abc import Mapping

import msgspec
import pytest

from cluster.integrity.first_difference import (
    CopyComparison,
    ProjectHead,
    RecordFields,
    StoredStateReader,
    compare_state_copies,
)
from cluster.storage import layout, store
from cluster.storage.kv import ColumnFamily, KeyValueBatch, MemoryKeyValue
from cluster.storage.store import Store
from swoosh import wal
from tests.helpers.node.store_history import history, recorded

LAST = len(history().entries)


class Counted(StoredStateReader):
    """Counts the records that are read."""

    reads = 0

    async def read_record_fields(self, project: str, seq: int) -> RecordFields | None:
        self.reads += 1
        return await super().read_record_fields(project, seq)


def change_from(kv: MemoryKeyValue, project: str, first: int) -> int:
    """Rewrite the records of a project from one on, as a node with a wrong reducer would. Returns its log index."""
    held = Store(kv)
    batch = KeyValueBatch()
    previous = None
    records = [wal.decode_wal_record(data) for data in held.wal(project, first, 1_000)]
    for record in records:
        changed = msgspec.structs.replace(
            record, window_id="wrong", prev_record_hash=previous or record.prev_record_hash
        )
        data = wal.encode(changed)
        store._put_with_checksum(batch, ColumnFamily.WAL, layout.build_record_key(project, record.seq), data)
        previous = wal.compute_record_hash(data)
    head = held.read_project_head(project)
    assert head is not None and previous is not None
    row = msgspec.json.encode(msgspec.structs.replace(head, wal_head=previous))
    store._put_with_checksum(batch, ColumnFamily.HEAD, layout.join_key_parts(project), row)
    kv.write(batch, sync=True)
    return records[0].index


@pytest.mark.parametrize("first", [1, 2, 9, 20])
async def test_the_first_record_that_differs_is_found_with_few_reads(first: int) -> None:
    wrong = MemoryKeyValue()
    recorded(wrong)
    index = change_from(wrong, "apollo", first)
    one, other = Counted(recorded(MemoryKeyValue())), StoredStateReader(Store(wrong))
    found = await compare_state_copies(one, other)
    assert found.upto == LAST and found.difference is not None
    assert (found.difference.entry, found.difference.project, found.difference.seq) == (index, "apollo", first)
    left, right = found.difference.records
    assert left and right and {name for name in left if left[name] != right[name]} == {"window_id"}
    assert one.reads <= 8


async def test_the_earliest_of_several_projects_counts() -> None:
    wrong = MemoryKeyValue()
    recorded(wrong)
    indexes = [change_from(wrong, "gemini", 1), change_from(wrong, "apollo", 5)]
    found = await compare_state_copies(StoredStateReader(recorded(MemoryKeyValue())), StoredStateReader(Store(wrong)))
    assert found.difference is not None and found.difference.entry == min(indexes)


async def test_a_copy_that_is_only_behind_does_not_differ() -> None:
    one, other = StoredStateReader(recorded(MemoryKeyValue(), 40)), StoredStateReader(recorded(MemoryKeyValue()))
    assert await compare_state_copies(one, other) == await compare_state_copies(other, one) == CopyComparison(40, None)


async def test_a_transition_that_only_one_side_accepted_is_a_difference() -> None:
    class Lacks(StoredStateReader):
        """Did not accept the last transition of a project, though it has applied the entry."""

        async def read_project_heads(self) -> tuple[int, Mapping[str, ProjectHead]]:
            index, ends = await super().read_project_heads()
            return index, {**ends, "apollo": ends["apollo"]._replace(seq=ends["apollo"].seq - 1)}

        async def read_record_fields(self, project: str, seq: int) -> RecordFields | None:
            _, ends = await self.read_project_heads()
            return await super().read_record_fields(project, seq) if seq <= ends[project].seq else None

    whole = recorded(MemoryKeyValue())
    found = await compare_state_copies(Lacks(whole), StoredStateReader(whole))
    assert found.difference is not None and found.difference.records[0] is None and found.difference.records[1]


async def test_states_that_differ_under_equal_records_are_reported() -> None:
    class Changed(StoredStateReader):
        async def read_project_heads(self) -> tuple[int, Mapping[str, ProjectHead]]:
            index, ends = await super().read_project_heads()
            return index, {**ends, "apollo": ends["apollo"]._replace(state_hash="other")}

    whole = recorded(MemoryKeyValue())
    found = await compare_state_copies(Changed(whole), StoredStateReader(whole))
    assert found.difference is not None and found.difference.records == (None, None)
    assert found.difference.project == "apollo"


class Pruned(StoredStateReader):
    """Has removed the first eight records of a project."""

    async def read_first_seq(self, project: str) -> int:
        return 9 if project == "apollo" else 1

    async def read_record_fields(self, project: str, seq: int) -> RecordFields | None:
        assert seq >= await self.read_first_seq(project), "a node would refuse this"
        return await super().read_record_fields(project, seq)


@pytest.mark.parametrize(("first", "expected"), [(3, (9, True)), (10, (10, False)), (20, (20, False))])
async def test_only_records_that_both_sides_keep_are_compared(first: int, expected: tuple[int, bool]) -> None:
    wrong = MemoryKeyValue()
    recorded(wrong)
    change_from(wrong, "apollo", first)
    found = await compare_state_copies(Pruned(recorded(MemoryKeyValue())), StoredStateReader(Store(wrong)))
    assert found.difference is not None and (found.difference.seq, found.difference.may_be_earlier) == expected


async def test_removed_records_are_no_difference() -> None:
    whole = recorded(MemoryKeyValue())
    for seq, not_compared in ((4, ("apollo",)), (12, ())):
        index = wal.decode_wal_record(whole.read_wal_record("apollo", seq) or b"").index
        behind = StoredStateReader(recorded(MemoryKeyValue(), index))
        assert await compare_state_copies(Pruned(whole), behind) == CopyComparison(index, None, not_compared)
