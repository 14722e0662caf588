"""A snapshot is the state of exactly the entry its manifest names, stays as it was taken, and is complete or absent."""

import asyncio
import errno
import os
import shutil
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager
from pathlib import Path
from typing import Any

import msgspec
import pytest

from cluster.runtime import exits
from cluster.runtime.clock import ManualClock
from cluster.runtime.exits import ExitCode
from cluster.storage import snapshot_digests, snapshot_taker
from cluster.storage.kv import ColumnFamily, KeyValue, MemoryKeyValue, RocksKeyValue
from cluster.storage.snapshot_digests import SnapshotDamaged
from cluster.storage.snapshot_install import hash_file
from cluster.storage.snapshot_server import SnapshotServer
from cluster.storage.snapshot_taker import FIRST_SNAPSHOT_DELAY_SECONDS, SnapshotCheck, SnapshotTaker
from cluster.storage.snapshot_turns import SINGLE_MEMBER_SCHEDULE, SnapshotSchedule
from cluster.storage.snapshots import (
    MANIFEST_FILE_NAME,
    DiskSnapshotStorage,
    MemorySnapshotStorage,
    SnapshotStorage,
    open_snapshot_store,
)
from cluster.storage.store import Store
from swoosh import snapshot
from swoosh.errors import CorruptDataError
from swoosh.machine import Applied, Machine
from swoosh.retention import RecordRemoval
from tests.helpers.common.running import turns
from tests.helpers.node.store_history import create, dump, history

TURNS_MAX = 2_000


class Node:
    """The parts of a node that make snapshots. The test decides when it applies the entries of the history."""

    def __init__(
        self,
        kv: KeyValue,
        shelf: SnapshotStorage,
        *,
        turns: SnapshotSchedule = SINGLE_MEMBER_SCHEDULE,
        apart: float = 0.0,
        check: SnapshotCheck | None = None,
    ) -> None:
        self.kv = kv
        self.shelf = shelf
        self.clock = ManualClock()
        self.store = create(kv)
        self.machine: Machine = history().machine(self.store)
        self.snapshots = SnapshotTaker(
            *(self.store, shelf, history().chart, self.clock),
            turns=turns,
            min_interval=60.0,
            apart=apart,
            check=check,
        )

    def apply(self, upto: int) -> None:
        while self.machine.position.index < upto:
            applied = self.machine.apply(*history().entries[self.machine.position.index])
            self.store.commit_applied_entry(applied)
            self.snapshots.on_applied(applied)

    @contextmanager
    def open(self, index: int) -> Iterator[KeyValue]:
        """The store inside a snapshot."""
        if isinstance(self.shelf, MemorySnapshotStorage):
            yield self.shelf.get_store_copy(index)
        else:
            with open_snapshot_store(self.shelf.get_snapshot_path(index)) as kv:
                yield kv

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        task = asyncio.get_running_loop().create_task(self.snapshots.run(self.machine))
        await asyncio.sleep(0)
        self.clock.advance(FIRST_SNAPSHOT_DELAY_SECONDS)
        try:
            yield
        finally:
            task.cancel()
            await self.snapshots.wait_until_idle()
            await asyncio.gather(task, return_exceptions=True)

    async def newest(self, index: int) -> None:
        """Wait until the newest snapshot is the one at `index`."""
        for _ in range(TURNS_MAX):
            if (
                self.snapshots.newest_manifest is not None
                and self.snapshots.newest_manifest.last_applied_index == index
            ):
                return
            await asyncio.sleep(0.005)
        pytest.fail(f"no snapshot at {index}; newest is {self.snapshots.newest_manifest}")

    def indexes(self) -> list[int]:
        return [manifest.last_applied_index for manifest in self.snapshots.list_manifests()]


@pytest.fixture
def mounted(monkeypatch: pytest.MonkeyPatch) -> None:
    """The snapshots are on another file system than the store."""
    rename = Path.rename

    def refuse(source: Path, target: Path) -> Path:
        if source.is_dir():
            raise OSError(errno.EXDEV, "Invalid cross-device link", str(source))
        return rename(source, target)

    monkeypatch.setattr(Path, "rename", refuse)


@pytest.fixture(params=["twin", "rocks", "rocks elsewhere"])
def node(request: pytest.FixtureRequest) -> Node:
    if request.param == "twin":
        return Node(MemoryKeyValue(), MemorySnapshotStorage())
    if request.param == "rocks elsewhere":
        request.getfixturevalue("mounted")
    made: Node = request.getfixturevalue("rocks")
    return made


async def test_a_snapshot_holds_the_state_its_manifest_describes(node: Node) -> None:
    told = history()
    node.apply(30)
    manifest = await node.snapshots.take_snapshot(node.machine)
    assert manifest.last_applied_index == 30
    assert manifest.cluster_hash == told.hashes[29]
    assert manifest.last_applied_hlc == str(node.store.last_hlc)
    assert manifest.chart_hash == told.chart.hash
    before = dump(node.kv)
    node.apply(60)
    with node.open(30) as kv:
        held = Store(kv)
        assert dump(kv) == before
        assert held.read_snapshot_manifest(30) == snapshot.encode(manifest)
        snapshot.check(manifest, told.machine(held))


async def test_entries_applied_during_the_flush_are_in_the_snapshot(
    node: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The manifest must describe the state in the checkpoint, not that at the time of the request."""
    node.apply(20)
    flush = node.shelf.flush_before_checkpoint

    async def prepare(store: KeyValue, **how: bool) -> None:
        await flush(store, **how)
        node.apply(25)

    monkeypatch.setattr(node.shelf, "flush_before_checkpoint", prepare)
    manifest = await node.snapshots.take_snapshot(node.machine)
    assert manifest.last_applied_index == 25
    with node.open(25) as kv:
        snapshot.check(manifest, history().machine(Store(kv)))


async def test_two_snapshots_are_kept_and_none_is_made_without_new_entries(node: Node) -> None:
    for upto in (10, 20, 30, 40):
        node.apply(upto)
        await node.snapshots.take_snapshot(node.machine)
    await node.snapshots.take_snapshot(node.machine)
    assert node.indexes() == [30, 40] == [m.last_applied_index for m in node.shelf.list_manifests()]
    assert [key for key, _ in node.kv.iterate(ColumnFamily.SNAPSHOT)] == [(30).to_bytes(8), (40).to_bytes(8)]


async def test_snapshots_follow_the_start_and_the_number_of_entries() -> None:
    node = Node(MemoryKeyValue(), MemorySnapshotStorage(), turns=SnapshotSchedule(section=10))
    node.apply(3)
    async with node.running():
        await node.newest(3)
        node.apply(13)
        await turns(50)
        assert node.indexes() == [3], "the least interval was not kept"
        node.clock.advance(59.0)
        await turns(50)
        assert node.indexes() == [3]
        node.clock.advance(2.0)
        await node.newest(13)


async def test_a_quiet_node_replaces_its_snapshots_after_many_records_were_removed() -> None:
    node = Node(MemoryKeyValue(), MemorySnapshotStorage())
    node.apply(3)
    async with node.running():
        await node.newest(3)
        removal = RecordRemoval("atlas", 0, snapshot_taker.MANY_REMOVED, is_erasure=False)
        node.snapshots.on_applied(Applied(node.machine.position, removals=(removal,)))
        for index in range(4, 10):
            node.apply(index)
            for _ in range(5):
                node.clock.advance(snapshot_taker.AFTER_REMOVAL_SECONDS / 5)
                await turns(20)
    assert node.indexes() == [5, 6]


async def test_a_project_that_enters_reverb_causes_a_snapshot() -> None:
    told = history()
    node = Node(MemoryKeyValue(), MemorySnapshotStorage())
    entered = next(
        a.position.index for a in told.applied if any(r.transition_name == "EXECUTION_APPROVED" for r, _ in a.records)
    )
    node.apply(entered - 1)
    async with node.running():
        await node.newest(entered - 1)
        node.clock.advance(61.0)
        await turns(50)
        assert node.indexes() == [entered - 1]
        node.apply(entered)
        node.clock.advance(0.0)
        await node.newest(entered)


async def test_a_node_waits_for_its_turn_unless_it_is_asked() -> None:
    node = Node(MemoryKeyValue(), MemorySnapshotStorage(), turns=SnapshotSchedule(0, 3, section=10), apart=2.0)
    node.apply(5)
    async with node.running():
        await node.newest(5)
        node.clock.advance(61.0)
        node.apply(11)
        await turns(50)
        assert node.indexes() == [5], "two others are first"
        node.apply(12)
        node.clock.advance(4.0)
        await node.newest(12)
        node.clock.advance(61.0)
        node.apply(21)
        node.snapshots.request_snapshot()
        await node.newest(21)


async def test_each_snapshot_is_checked_and_every_other_replayed() -> None:
    seen: list[tuple[Path | None, Path, bool]] = []

    async def check(base: Path | None, target: Path, replayed: bool) -> None:
        seen.append((base, target, replayed))

    node = Node(MemoryKeyValue(), MemorySnapshotStorage(), turns=SnapshotSchedule(0, 2, section=10), check=check)
    node.apply(5)
    async with node.running():
        await node.newest(5)
        for upto in (11, 21, 32):
            node.apply(upto)
            await turns(50)
            node.clock.advance(61.0)
            await node.newest(upto)
    assert seen == [
        (None, Path("5"), True),
        (Path("5"), Path("11"), True),
        (Path("11"), Path("21"), False),
        (Path("21"), Path("32"), True),
    ]


async def test_an_ordered_snapshot_does_not_wait_for_a_check_and_the_next_check_leaves_nothing_out() -> None:
    """A check gets only idle time. Under steady load it lasts for hours, and backups must not."""
    seen: list[tuple[Path | None, Path]] = []
    may_end = asyncio.Semaphore(1)

    async def check(base: Path | None, target: Path, replayed: bool) -> None:
        seen.append((base, target))
        await may_end.acquire()

    node = Node(MemoryKeyValue(), MemorySnapshotStorage(), turns=SnapshotSchedule(section=10), check=check)

    async def a_minute_after(upto: int, ask: Callable[[], None] = lambda: None) -> list[int]:
        node.apply(upto)
        ask()
        await turns(50)
        node.clock.advance(61.0)
        await turns(50)
        return node.indexes()

    node.apply(5)
    async with node.running():
        await node.newest(5)
        assert await a_minute_after(11) == [5, 11]
        assert await a_minute_after(21) == [5, 11], "one that is merely due waits for the check"
        assert await a_minute_after(22, node.snapshots.request_urgent_snapshot) == [5, 11, 22]
        assert await a_minute_after(23, node.snapshots.request_urgent_snapshot) == [5, 11, 22, 23]
        assert await a_minute_after(24, node.snapshots.request_urgent_snapshot) == [5, 11, 23, 24], (
            "the check reads the first two"
        )
        assert node.snapshots.verified == 5, "the log stays for the checks to come"
        assert await a_minute_after(31, may_end.release) == [5, 11, 23, 24]
        assert node.snapshots.verified == 11
        assert await a_minute_after(32, may_end.release) == [24, 32]
    assert seen == [(None, Path("5")), (Path("5"), Path("11")), (Path("11"), Path("24")), (Path("24"), Path("32"))]


async def test_a_check_that_falls_behind_shows_how_long_it_has_run():
    may_end = asyncio.Event()
    node = Node(MemoryKeyValue(), MemorySnapshotStorage(), check=lambda *_: may_end.wait())
    node.apply(5)
    assert node.snapshots.seconds_in_current_check == 0
    async with node.running():
        await node.newest(5)
        await turns(50)
        node.clock.advance(2_000.0)
        assert node.snapshots.seconds_in_current_check == pytest.approx(2_000)
        may_end.set()
        await turns(50)
        assert (node.snapshots.verified, node.snapshots.seconds_in_current_check) == (5, 0)


async def test_replacing_the_snapshots_cancels_a_check_and_the_new_one_is_checked_at_once():
    begun = []
    ended = []

    async def check(base, target, replays):
        begun.append((base, target.name, replays))
        try:
            await (asyncio.Event().wait() if len(begun) == 1 else asyncio.sleep(0))
        finally:
            ended.append(target.name)

    node = Node(MemoryKeyValue(), MemorySnapshotStorage(), check=check)
    node.apply(5)
    async with node.running():
        await node.newest(5)
        await turns(50)
        node.apply(7)
        async with node.snapshots.replace_all_snapshots(node.machine):
            assert (ended, node.indexes(), node.shelf.list_manifests()) == (["5"], [], [])
        await turns(50)
        assert begun == [(None, "5", True), (None, "7", False)]
        assert (node.indexes(), node.snapshots.verified) == ([7], 7)


# --- on disk ----------------------------------------------------------------------------------------------------------


@pytest.fixture
def rocks(tmp_path: Path) -> Iterator[Node]:
    made = Node(RocksKeyValue.create(tmp_path / "store"), DiskSnapshotStorage(tmp_path / "snapshots"))
    yield made
    made.kv.close()


def test_other_files_are_left_alone(tmp_path: Path) -> None:
    for name in ("wal", "store", "7.reading-1", "8", "9.tmp", "2025"):
        (tmp_path / name).mkdir()
        (tmp_path / name / "000001.log").write_text("a log")
    (tmp_path / "2025" / "invoices.txt").write_text("a text")
    assert DiskSnapshotStorage(tmp_path).list_manifests() == []
    assert sorted(path.name for path in tmp_path.iterdir()) == ["2025", "store", "wal"]


def test_a_copy_may_vanish_while_it_is_removed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The process that reads it removes it too. That process ends a moment after its node was killed."""
    copy = tmp_path / "7.reading-1"
    unlink = os.unlink
    copy.mkdir()
    (copy / "000025.sst").write_bytes(b"rows")

    def unlink_twice(*file: Any, **options: Any) -> None:
        unlink(*file, **options)
        unlink(*file, **options)

    monkeypatch.setattr(os, "unlink", unlink_twice)
    DiskSnapshotStorage(tmp_path)
    assert not (copy / "000025.sst").exists()


async def test_an_interrupted_snapshot_is_removed_at_the_start(rocks: Node, tmp_path: Path) -> None:
    class Crash(BaseException):
        pass

    def crash() -> None:
        raise Crash

    rocks.apply(10)
    await rocks.snapshots.take_snapshot(rocks.machine)
    rocks.apply(20)
    exits.arm_failpoint("snapshot.checkpoint", 1, crash)
    with pytest.raises(Crash):
        await rocks.snapshots.take_snapshot(rocks.machine)
    shutil.copytree(rocks.kv.staging, tmp_path / "snapshots" / "20")  # as if it had been moved already
    shelf = DiskSnapshotStorage(tmp_path / "snapshots")
    assert [manifest.last_applied_index for manifest in shelf.list_manifests()] == [10]
    assert not (tmp_path / "snapshots" / "20").exists()
    again = SnapshotTaker(rocks.store, shelf, history().chart, rocks.clock)
    assert again.newest_manifest == shelf.list_manifests()[0]
    assert (await again.take_snapshot(rocks.machine)).last_applied_index == 20


async def test_a_snapshot_on_a_slow_disk_is_whole_without_a_flush(rocks: Node) -> None:
    rocks.apply(10)
    taker = SnapshotTaker(rocks.store, rocks.shelf, history().chart, rocks.clock, is_disk_slow=lambda: True)
    manifest = await taker.take_snapshot(rocks.machine)
    rocks.apply(20)
    assert not list(rocks.shelf.get_snapshot_path(10).glob("*.sst"))
    with open_snapshot_store(rocks.shelf.get_snapshot_path(10)) as copy:
        assert Machine(history().chart, rocks.machine.cluster_id, Store(copy)).cluster_hash == manifest.cluster_hash


@pytest.mark.usefixtures("mounted")
async def test_no_file_is_copied_to_another_file_system_while_the_node_waits(rocks: Node, tmp_path: Path) -> None:
    rocks.apply(10)
    rocks.shelf.create_checkpoint(rocks.kv, 10)
    assert not list((tmp_path / "snapshots").iterdir())
    await rocks.snapshots.take_snapshot(rocks.machine)  # as if the node had been killed and started again
    assert [path.name for path in (tmp_path / "snapshots").iterdir()] == ["10"]
    assert not (tmp_path / "store" / "checkpoint").exists()


async def test_reading_a_snapshot_does_not_change_it(rocks: Node, tmp_path: Path) -> None:
    rocks.apply(30)
    await rocks.snapshots.take_snapshot(rocks.machine)
    root = tmp_path / "snapshots"
    before = {path.name: path.read_bytes() for path in (root / "30").iterdir()}
    with open_snapshot_store(root / "30") as kv:
        Store(kv).commit_applied_entry(history().applied[30])
    assert {path.name: path.read_bytes() for path in (root / "30").iterdir()} == before
    assert [path.name for path in root.iterdir()] == ["30"]


async def test_a_snapshot_with_an_unreadable_manifest_is_ignored_and_kept(rocks: Node, tmp_path: Path) -> None:
    rocks.apply(10)
    await rocks.snapshots.take_snapshot(rocks.machine)
    (tmp_path / "snapshots" / "10" / MANIFEST_FILE_NAME).write_bytes(b"{}")
    assert DiskSnapshotStorage(tmp_path / "snapshots").list_manifests() == []
    assert (tmp_path / "snapshots" / "10").is_dir()


async def test_an_operator_may_remove_the_snapshots(rocks: Node, tmp_path: Path) -> None:
    shutil.rmtree(tmp_path / "snapshots")
    rocks.apply(10)
    await rocks.snapshots.take_snapshot(rocks.machine)
    assert [
        manifest.last_applied_index for manifest in DiskSnapshotStorage(tmp_path / "snapshots").list_manifests()
    ] == [10]


async def test_a_disk_that_fails_stops_the_node(rocks: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    def full(path: Path, data: bytes) -> int:
        raise OSError(28, "No space left on device")

    monkeypatch.setattr(Path, "write_bytes", full)
    rocks.apply(10)
    with pytest.raises(exits.FatalExit) as stop:
        await rocks.snapshots.take_snapshot(rocks.machine)
    assert stop.value.code is ExitCode.DISK


# --- the manifest -----------------------------------------------------------------------------------------------------


async def described() -> tuple[snapshot.SnapshotManifest, Machine]:
    node = Node(MemoryKeyValue(), MemorySnapshotStorage())
    node.apply(30)
    return await node.snapshots.take_snapshot(node.machine), node.machine


@pytest.mark.parametrize(
    "name", ["last_applied_index", "term", "last_applied_hlc", "stamp", "cluster_hash", "chart_hash"]
)
async def test_a_manifest_that_does_not_match_the_state_is_refused(name: str) -> None:
    manifest, machine = await described()
    value = getattr(manifest, name)
    changed = msgspec.structs.replace(manifest, **{name: value + 1 if isinstance(value, int) else value + "0"})
    snapshot.check(manifest, machine)
    with pytest.raises(CorruptDataError, match="the manifest says"):
        snapshot.check(changed, machine)


async def test_a_manifest_is_canonical_json_with_the_names_of_the_brief() -> None:
    manifest, _ = await described()
    data = snapshot.encode(manifest)
    assert snapshot.decode_manifest(data) == manifest
    assert {"lastAppliedIndex", "lastAppliedHLC"} <= set(msgspec.json.decode(data))
    with pytest.raises(CorruptDataError, match="format 2"):
        snapshot.decode_manifest(snapshot.encode(msgspec.structs.replace(manifest, format=2)))


@pytest.mark.parametrize("data", [b"", b"{}", b"\xff", b"[1]"])
def test_other_input_than_a_manifest_is_refused(data: bytes) -> None:
    with pytest.raises(CorruptDataError):
        snapshot.decode_manifest(data)


async def test_only_new_tables_are_read_to_take_and_list_the_next_snapshot(rocks, monkeypatch):
    """A store of many GiB would take minutes each time, and peers and backups wait for the list."""
    await take(rocks, 20)
    old = {file.name for file in await rocks.shelf.list_files(20)}
    read = []
    monkeypatch.setattr(snapshot_digests, "hash_file", lambda path: read.append(path.name) or hash_file(path))
    await take(rocks, 30)
    tables = {file.name for file in await rocks.shelf.list_files(30) if file.name.endswith(".sst")}
    assert tables & old
    assert tables & set(read) == tables - old


# --- damage -----------------------------------------------------------------------------------------------------------


async def take(node, index):
    node.apply(index)
    await node.snapshots.take_snapshot(node.machine)
    return node.shelf.get_snapshot_path(index)


def flip_a_bit(file):
    content = bytearray(file.read_bytes())
    content[len(content) // 2] ^= 1
    file.write_bytes(content)


@pytest.mark.parametrize("pattern", ["*.log", "MANIFEST-*", "OPTIONS-*", "CURRENT", "manifest.json", "digests"])
async def test_a_damaged_snapshot_is_neither_opened_nor_lent_and_is_replaced(rocks, pattern):
    rocks.snapshots._is_disk_slow = lambda: True
    path = await take(rocks, 20)
    flip_a_bit(max(path.glob(pattern)))
    with pytest.raises(SnapshotDamaged), rocks.open(20):
        pass
    server = SnapshotServer("n0", rocks.shelf, rocks.clock)
    assert await server.reserve_for_download("n1", 20) is None
    await rocks.snapshots.replace_damaged_snapshots(rocks.machine)
    assert await server.reserve_for_download("n1", 20) is not None
    with rocks.open(20) as kv:
        assert dump(kv) == dump(rocks.kv)


async def test_a_damaged_table_stops_the_node_only_if_the_store_uses_it(rocks):
    table = max((await take(rocks, 20)).glob("*.sst"))
    content = table.read_bytes()
    table.unlink()
    table.write_bytes(content)
    flip_a_bit(table)
    await rocks.snapshots.replace_damaged_snapshots(rocks.machine)
    assert table.read_bytes() == content
    snapshot_digests.check_shared_tables(table.parent, rocks.kv.path)
    flip_a_bit(table)
    with pytest.raises(CorruptDataError, match=table.name):
        snapshot_digests.check_shared_tables(table.parent, rocks.kv.path)
    with pytest.raises(exits.FatalExit, match="the store uses that file"):
        await rocks.snapshots.replace_damaged_snapshots(rocks.machine)


async def test_a_snapshot_whose_check_meets_damage_is_taken_and_checked_again(rocks):
    checked = []

    async def check(base, target, replays):
        checked.append(target.name)
        if len(checked) == 1:
            flip_a_bit(target / "CURRENT")
        snapshot_digests.check_digests(target)

    rocks.snapshots._check = check
    rocks.apply(20)
    async with rocks.running(), asyncio.timeout(30):
        while rocks.snapshots.verified != 20:
            rocks.clock.advance(1)
            await asyncio.sleep(0.005)
    assert checked == ["20", "20"]


async def test_an_ordered_snapshot_is_taken_and_checked_within_seconds():
    node = Node(MemoryKeyValue(), MemorySnapshotStorage())
    node.apply(20)
    async with node.running():
        await node.newest(20)
        node.apply(30)
        node.snapshots.request_urgent_snapshot()
        await turns(20)
        assert node.indexes() == [20]
        node.clock.advance(snapshot_taker.ORDER_INTERVAL_SECONDS)
        await turns(20)
        assert node.snapshots.verified == 30


async def test_a_snapshot_that_gets_no_turn_is_reported_until_it_is_taken():
    node = Node(MemoryKeyValue(), MemorySnapshotStorage())
    jobs = []
    node.snapshots._between_syncs = jobs.append
    taking = asyncio.ensure_future(take(node, 20))
    await turns(5)
    assert node.snapshots.describe_overdue_work() is None
    node.clock.advance(301)
    assert "backups wait" in node.snapshots.describe_overdue_work()
    jobs.pop()()
    await taking
    assert node.snapshots.describe_overdue_work() is None
