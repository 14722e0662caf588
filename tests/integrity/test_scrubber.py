"""The scrubber finds every change that was not made by the store: any bit of any family, and forged rows with a correct
checksum. It reads in small steps, the whole store once per period."""

import asyncio
import random
from typing import Any

import pytest

from cluster.integrity.scrubber import STEPS_PER_SLICE_MAX, StoreScrubber
from cluster.runtime.clock import ManualClock
from cluster.storage import layout
from cluster.storage.kv import ColumnFamily, KeyValue, MemoryKeyValue, PutOperation
from cluster.storage.store import StateHashCheckpoint, StateHashDivergence, Store
from swoosh.entry import CheckpointItem, OutboxDeliveredItem
from swoosh.errors import CorruptDataError
from swoosh.machine import Applied
from swoosh.outcome import Code, Refused
from tests.helpers.node.store_history import forge, history, overwrite, recorded
from tests.helpers.raft.group import Group

FIXED = random.Random(20)
PERIOD = 60.0


def filled(kv: KeyValue) -> Store:
    """A store with rows in every family."""
    store = recorded(kv)
    store.record_refusal(Refused(Code.STALE_STATE, ("long ago",)), 1)
    store.save_snapshot_manifest(5, b"{}", oldest=1)
    position = store.position()
    settled = CheckpointItem(position.index, "sha256-" + "0" * 64, ("n1", "n2"))
    undecided = CheckpointItem(position.index + 1, "", ("n1",))
    delivered = OutboxDeliveredItem("bubble", (("apollo", 3),))
    for offset, note in enumerate((settled, undecided), 1):
        there = type(position)(position.index + offset, position.term, position.stamp_us)
        store.commit_applied_entry(Applied(there, notes=(note, delivered)))
    assert all(next(kv.iterate(family), None) is not None for family in ColumnFamily)
    return store


def scrubber(store: Store, clock: ManualClock | None = None) -> StoreScrubber:
    told = history()
    return StoreScrubber(told.machine(store), store, told.chart, told.genesis, clock or ManualClock(), PERIOD)


def whole_pass(store: Store) -> int:
    return sum(1 for _ in scrubber(store).verify_whole_store())


def test_an_intact_store_is_read_to_the_end(kv: KeyValue) -> None:
    store = filled(kv)
    rows = sum(1 for family in ColumnFamily for _ in kv.iterate(family))
    assert whole_pass(store) > rows, "every row, and every record once more in its chain"


@pytest.mark.parametrize("family", list(ColumnFamily))
def test_a_flipped_bit_is_found_in_every_family(kv: KeyValue, family: ColumnFamily) -> None:
    store = filled(kv)
    rows = list(kv.iterate(family))
    for key, value in rows if isinstance(kv, MemoryKeyValue) else FIXED.sample(rows, min(3, len(rows))):
        reader = scrubber(store)  # built while all is well, as on a running node
        bit = FIXED.randrange(8 * len(value))
        flipped = bytearray(value)
        flipped[bit // 8] ^= 1 << bit % 8
        overwrite(kv, PutOperation(family, key, bytes(flipped)))
        with pytest.raises(CorruptDataError) as caught:
            list(reader.verify_whole_store())
        overwrite(kv, PutOperation(family, key, value))
        print(family, key, bit, caught.value)
    whole_pass(store)


@pytest.mark.parametrize(
    ("family", "change", "fault"),
    [
        (ColumnFamily.REGISTRY, {"expires_at": 1}, "in memory it is"),
        (ColumnFamily.PROJECT, {"Phase": "ELSEWHERE"}, "apollo"),
        (ColumnFamily.WAL, {"signer": "another"}, "apollo after seq 0"),
    ],
)
def test_a_row_rewritten_with_the_right_checksum_is_found(
    family: ColumnFamily, change: dict[str, Any], fault: str
) -> None:
    kv = MemoryKeyValue()
    store = filled(kv)
    reader = scrubber(store)
    within = () if family is ColumnFamily.REGISTRY else layout.build_prefix_range("apollo")
    forge(kv, family, next(kv.iterate(family, *within))[0], **change)
    with pytest.raises(CorruptDataError, match=fault):
        list(reader.verify_whole_store())


def test_the_checkpoint_survives_in_the_store() -> None:
    kv = MemoryKeyValue()
    store = filled(kv)
    end = store.position()
    settled = StateHashCheckpoint(end.index - 2, "sha256-" + "0" * 64, ("n1", "n2"), end.stamp_us)
    assert store.checkpoint == Store(kv).checkpoint == settled
    assert store.halt == Store(kv).halt == StateHashCheckpoint(end.index - 1, "", ("n1",), end.stamp_us)
    position = type(end)(end.index + 1, end.term, end.stamp_us)
    store.commit_applied_entry(
        Applied(position, notes=(CheckpointItem(end.index, "sha256-" + "1" * 64, ("n2", "n3")),))
    )
    assert Store(kv).halt is None and store.halt is None
    store.commit_applied_entry(
        Applied(type(end)(end.index + 2, end.term, end.stamp_us), notes=(CheckpointItem(1, "x", ()),))
    )
    assert Store(kv).checkpoint == store.checkpoint and store.checkpoint.at == end.index, "an older one changes nothing"
    store.mark_diverged(StateHashDivergence(3, "ours", "theirs"))
    assert Store(kv).divergence == StateHashDivergence(3, "ours", "theirs")


# --- how it goes about it ---------------------------------------------------------------------------------------------


@pytest.mark.parametrize("most", [STEPS_PER_SLICE_MAX, 1])
def test_the_number_of_rows_read_between_two_pauses_is_limited(most: int, monkeypatch: pytest.MonkeyPatch) -> None:
    """A store that is read one row at a time has as many pauses as one that is 32 times as large."""
    monkeypatch.setattr("cluster.integrity.scrubber.STEPS_PER_SLICE_MAX", most)
    store = filled(MemoryKeyValue())
    clock = ManualClock()
    reader = scrubber(store, clock)
    read: list[int] = []

    async def watch() -> None:
        running = asyncio.ensure_future(reader.run())
        before = 0
        for _ in range(10_000):
            await asyncio.sleep(0)
            await asyncio.sleep(0)
            if reader.steps != before:
                read.append(reader.steps - before)
                before = reader.steps
            if reader.passes:
                break
            clock.advance(0.005)
        running.cancel()

    asyncio.run(watch())
    assert reader.passes == 1 and len(read) > 10
    assert max(read) <= most
    assert clock.monotonic() - PERIOD / 10 < PERIOD / 2, "and a pass fits into half a period once it has begun"


def test_entries_applied_during_a_scrub_do_not_disturb_it() -> None:
    with Group(141, nodes=1, scrub_period=1.0) as group:
        leader = group.leading()
        for number in range(60):
            group.propose(leader.name, group.create(f"p{number}"))
            group.propose(leader.name, group.load(leader.name, f"p{number // 2}"))
            group.run(0.01)
        group.run_until(lambda: leader.node.scrubber.passes > 3)
        assert leader.alive


def test_health_shows_the_progress_of_the_scrub() -> None:
    with Group(143, nodes=1, scrub_period=10.0) as group:
        leader = group.leading()
        assert leader.node.scrubber.build_status()["age_s"] is None
        group.run_until(lambda: leader.node.scrubber.passes == 2)
        document = leader.node.scrubber.build_status()
        assert document["passes"] == 2 and document["steps_last_pass"] > 0 and 0 <= document["age_s"] <= 10.0


def test_a_pass_that_is_given_up_does_not_count_and_the_next_begins_at_once() -> None:
    with Group(144, nodes=1, scrub_period=10.0) as group:
        leader = group.leading()
        for number in range(10):
            group.propose(leader.name, group.create(f"p{number}"))
        reader = leader.node.scrubber
        group.run_until(lambda: reader.steps > STEPS_PER_SLICE_MAX)
        reader.restart_pass()
        group.run_until(lambda: reader.steps <= STEPS_PER_SLICE_MAX, 1.0)
        assert reader.passes == 0
        group.run_until(lambda: reader.passes == 1)
