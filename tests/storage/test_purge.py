"""Deleted rows leave the files of a real store, while it stays open."""

import random
import shutil
from collections.abc import Iterator
from pathlib import Path
from unittest.mock import Mock

import pytest

from cluster.storage import layout, purge
from cluster.storage.history import History
from cluster.storage.kv import MANIFEST_REPLACEMENT_BYTES, ColumnFamily, KeyValueBatch, RocksKeyValue
from cluster.storage.purge import DiskErasurePurger, mark_directory_cleaned
from tests.helpers.common.planted import PLANTED, files_with_it

ERASED_AT = 40


class Node:
    def __init__(self, data: Path) -> None:
        self.data = data
        self.kv = RocksKeyValue.create(data / "store")
        self.purger = DiskErasurePurger(self.kv, data, data / "snapshots", History(data / "history"))

    def put(self, family: ColumnFamily, project: str, key: str, value: str = "") -> None:
        batch = KeyValueBatch()
        batch.put(family, layout.join_key_parts(project, key), (value + "padding " * 40).encode())
        self.kv.write(batch, sync=False)

    def delete(self, family: ColumnFamily, project: str, key: str | None = None) -> None:
        batch = KeyValueBatch()
        if key is None:
            batch.delete_range(family, *layout.build_prefix_range(project))
        else:
            batch.delete(family, layout.join_key_parts(project, key))
        self.kv.write(batch, sync=False)

    async def purge(self, *projects: str) -> None:
        await self.purger.compact_erased_projects(projects, lambda size: None)
        assert not await self.purger.has_obsolete_files()
        await self.purger.remove_leftover_files(ERASED_AT, ERASED_AT)

    def directory(self, name: str) -> Path:
        (self.data / name).mkdir(parents=True)
        (self.data / name / "000001.log").write_text(PLANTED)
        return self.data / name


@pytest.fixture
def node(tmp_path: Path) -> Iterator[Node]:
    made = Node(tmp_path / "data")
    yield made
    made.kv.close()


@pytest.mark.parametrize("family", [ColumnFamily.LEDGER, ColumnFamily.REGISTRY])
async def test_keys_and_values_leave_every_kind_of_file(node: Node, family: ColumnFamily) -> None:
    node.put(family, "atlas", PLANTED)
    node.put(family, "atlas-2", "key", "value")
    node.kv.compact(family, layout.join_key_parts("atlas", PLANTED), None)
    node.put(family, "atlas", "other", f"{'padding ' * 9}{PLANTED}")
    node.delete(family, "atlas")
    assert {Path(name).suffix or Path(name).name[:3] for name in files_with_it(node.data)} == {
        *(".sst", ".log", "MAN", "LOG")
    }
    await node.purge("atlas")
    assert files_with_it(node.data) == []
    assert [key for key, _ in node.kv.iterate(family)] == [layout.join_key_parts("atlas-2", "key")]


async def test_a_deletion_that_is_alone_in_its_file_leaves_too(node: Node) -> None:
    """RocksDB would only move such a file to the last level."""
    node.delete(ColumnFamily.PROJECT, "atlas", PLANTED)
    node.kv.flush()
    assert files_with_it(node.data)
    await node.purge("atlas")
    assert files_with_it(node.data) == []


async def test_the_search_sees_into_compressed_blocks(node: Node) -> None:
    node.put(ColumnFamily.WAL, "atlas", "key", f"{PLANTED[:15]} {PLANTED[12:]} {PLANTED}")
    node.delete(ColumnFamily.WAL, "kept")
    node.kv.flush()
    [name] = [name for name in files_with_it(node.data) if name.endswith(".sst")]
    assert PLANTED[-14:].encode() not in (node.data / name).read_bytes()


async def test_the_files_of_other_projects_are_not_rewritten(node: Node) -> None:
    node.put(ColumnFamily.WAL, "kept", "key")
    node.kv.compact(ColumnFamily.WAL, None, None)
    [table] = node.kv.path.glob("*.sst")
    node.put(ColumnFamily.WAL, "atlas", "key", PLANTED)
    node.delete(ColumnFamily.WAL, "atlas")
    await node.purge("atlas")
    assert table.exists()
    assert files_with_it(node.data) == []


async def test_many_projects_are_purged_as_one_range(node: Node) -> None:
    projects = [f"project-{number}" for number in range(purge.COMPACTION_RANGES_MAX + 1)]
    for project in projects:
        node.put(ColumnFamily.LEDGER, project, PLANTED)
    node.kv.flush()
    for project in projects:
        node.delete(ColumnFamily.LEDGER, project)
    await node.purge(*projects)
    assert files_with_it(node.data) == []


async def test_a_file_that_an_iterator_reads_is_waited_for(node: Node) -> None:
    node.put(ColumnFamily.PROJECT, "atlas", "key", PLANTED)
    node.kv.flush()
    reading = node.kv.iterate(ColumnFamily.PROJECT)
    next(reading)
    node.delete(ColumnFamily.PROJECT, "atlas")
    await node.purger.compact_erased_projects(["atlas"], lambda size: None)
    assert await node.purger.has_obsolete_files()
    del reading
    assert not await node.purger.has_obsolete_files()
    assert files_with_it(node.data) == []


async def test_leftovers_are_removed_and_other_files_stay(node: Node, tmp_path: Path) -> None:
    old = ("store-3", "store.damaged-1", "incoming.damaged-1", "history.damaged-2", "history/39-7", "snapshots/39")
    for name in (*old, "snapshots/12.damaged-1", "snapshots/39.reading-7"):
        node.directory(name)
    mark_directory_cleaned(node.data / "history.damaged-2", ERASED_AT - 1)
    (node.data / "store-1.damaged-3").symlink_to(shutil.move(node.directory("linked"), tmp_path))
    staying = [node.directory(name) for name in ("history/40-9", "notes", "snapshots/40", "store.damaged-4")]
    mark_directory_cleaned(staying[-1], ERASED_AT)
    await node.purge()
    assert files_with_it(tmp_path) == [f"{path.relative_to(tmp_path)}/000001.log" for path in staying]


async def test_a_checkpoint_does_not_count_as_cleaned(node: Node, tmp_path: Path) -> None:
    assert node.purger.read_last_cleaned_erasure_index() == 0
    await node.purger.mark_erasure_cleaned(ERASED_AT)
    node.kv.create_checkpoint(tmp_path / "copy")
    assert (node.purger.read_last_cleaned_erasure_index(), purge.read_cleaned_marker(tmp_path / "copy")) == (
        ERASED_AT,
        0,
    )


async def test_the_room_that_a_compaction_asks_for_covers_what_it_rewrites_but_not_what_is_deleted(node: Node) -> None:
    def fill(project: str) -> None:
        for number in range(200):
            node.put(ColumnFamily.WAL, project, str(number), random.Random(number).randbytes(2_000).hex())

    async def ask(project: str) -> int:
        asked: list[int] = []
        node.delete(ColumnFamily.WAL, project)
        await node.purger.compact_erased_projects([project], asked.append)
        return asked[0] - MANIFEST_REPLACEMENT_BYTES

    fill("alone")
    node.kv.flush()
    assert await ask("alone") < 20_000
    for project in ("alpha", "omega"):
        fill(project)
    node.put(ColumnFamily.WAL, "mini", "1")
    node.kv.flush()
    assert await ask("mini") >= 0.9 * node.kv.size(ColumnFamily.WAL).tables > 500_000


async def test_a_compaction_stops_when_the_disk_fills_meanwhile_and_can_be_repeated(node: Node) -> None:
    node.put(ColumnFamily.WAL, "atlas", "1", PLANTED)
    node.kv.flush()
    node.delete(ColumnFamily.WAL, "atlas")
    with pytest.raises(OSError, match="no room"):
        await node.purger.compact_erased_projects(["atlas"], Mock(side_effect=[None, None, OSError("no room")]))
    await node.purge("atlas")
    assert not files_with_it(node.data)


async def test_an_erasure_is_not_complete_while_the_snapshots_cannot_be_listed(node: Node, monkeypatch) -> None:
    snapshots = node.directory("snapshots/1").parent
    iterdir = Path.iterdir

    def refuse(path):
        if path == snapshots:
            raise PermissionError(path)
        return iterdir(path)

    monkeypatch.setattr(Path, "iterdir", refuse)
    with pytest.raises(PermissionError):
        await node.purge("atlas")
