"""A salvage saves exactly the entries that are intact, deletes nothing, and survives a kill or a full disk."""

import errno
import os
import random
import shutil
import subprocess
from contextlib import closing
from types import SimpleNamespace

import pytest

from chaos.power.damage import damage_a_file
from cluster import config
from cluster.integrity import salvage, store_files, stored
from cluster.integrity.salvage import Loss, SalvageRefused, salvage_store
from cluster.runtime import exits
from cluster.runtime.exits import ExitCode
from cluster.storage.history import History
from cluster.storage.kv import ColumnFamily, RocksKeyValue
from cluster.storage.log_records import BLOCK_BYTES, FRAGMENT_HEADER, read_intact_records
from cluster.storage.sync_marker import FileSyncMarker, SyncMark, read_sync_mark
from swoosh.restore import RESTORE_INDEX_GAP
from tests.integrity.damaged_node import (
    FIRST_SNAPSHOT,
    FLUSHED,
    LAST,
    SECOND_SNAPSHOT,
    KilledNode,
    copy_node,
    load_settings,
    read_state,
)

PUT_HEADER_BYTES = 13
"""The type, the column family, the key and the lengths come before an entry's row."""


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    return KilledNode(tmp_path_factory.mktemp("salvage"))


@pytest.fixture
def home(node, tmp_path):
    return copy_node(node.home, tmp_path / "node")


def run_salvage(home):
    with exits.raise_instead_of_exiting():
        return salvage_store(load_settings(home), config.packaged_chart())


def find_log(home):
    return max(home.glob("store/*.log"), key=lambda file: file.stat().st_size)


def locate_entries(node):
    """Return the offsets of each entry's bytes in the undamaged write-ahead log."""
    content = find_log(node.home).read_bytes()
    offsets = [offset for offset in range(len(content)) if offset % BLOCK_BYTES >= FRAGMENT_HEADER.size]
    payload = bytes(content[offset] for offset in offsets)
    starts = {index: payload.index(node.rows[index]) for index in range(FLUSHED + 1, LAST + 1)}
    return {index: offsets[start - PUT_HEADER_BYTES : start + len(node.rows[index])] for index, start in starts.items()}


def find_last_intact_entry(node, home):
    """Compare the log with its original. Every other file has a substitute, so damage there may cost no entry."""
    original = find_log(node.home)
    damaged = home / "store" / original.name
    before = original.read_bytes()
    after = damaged.read_bytes() if damaged.exists() else b""
    for index, (put_type, _family, *rest) in locate_entries(node).items():
        if any(after[offset : offset + 1] != before[offset : offset + 1] for offset in (put_type, *rest)):
            return index - 1
    return LAST


def flip_bit(file, offset):
    with file.open("r+b") as opened:
        [byte] = os.pread(opened.fileno(), 1, offset)
        os.pwrite(opened.fileno(), bytes([byte ^ 1]), offset)


def damage_entry(node, home, index):
    flip_bit(find_log(home), locate_entries(node)[index][-1])


def read_contents(home):
    """Return the content of each file that holds data, whatever its name."""
    files = [
        file for pattern in ("store*/*", "snapshots/*/*", "history*/*/*", "witness*") for file in home.glob(pattern)
    ]
    return {file.read_bytes() for file in files if file.name != "rocksdict-config.json"}


def assert_saved(node, home, report, index):
    assert report.saved.index == index
    assert read_state(home) == (report.continues_after, node.hashes[index])
    assert not (home / "salvaging").exists()
    if index < LAST:
        assert report.loss is not Loss.NONE
        assert report.continues_after >= index + RESTORE_INDEX_GAP


def try_generated_damage(node, folder, seeds):
    """Return how many of the damaged nodes were refused."""
    refused = 0
    for seed in seeds:
        home = copy_node(node.home, folder / str(seed))
        damage = damage_a_file(home, random.Random(seed))
        print(seed, damage)
        intact = find_last_intact_entry(node, home)
        condition = store_files.diagnose_store(load_settings(home), config.packaged_chart())
        if condition.exit_code is None:
            with closing(RocksKeyValue.open(home / "store")) as kv:
                assert stored.read_last_log_index(kv) == LAST
        else:
            assert condition.exit_code is ExitCode.DAMAGED
            assert_saved(node, home, run_salvage(home), intact)
            refused += 1
        shutil.rmtree(home)
    return refused


def test_generated_damage_costs_only_the_entries_from_a_damaged_one_on(node, tmp_path):
    assert try_generated_damage(node, tmp_path, range(8))


@pytest.mark.extended
@pytest.mark.timeout(1800)
def test_much_generated_damage(node, tmp_path):
    assert try_generated_damage(node, tmp_path, range(8, 400)) > 100


@pytest.mark.parametrize("distance", [20, 700], ids=["term and vote of the same batch", "computed state"])
def test_damage_beside_the_entries_costs_nothing(node, home, distance):
    flip_bit(find_log(home), locate_entries(node)[FLUSHED + 2][-1] + distance)
    before = read_contents(home)
    report = run_salvage(home)
    assert (report.loss, report.continues_after) == (Loss.NONE, LAST)
    assert_saved(node, home, report, LAST)
    assert before <= read_contents(home)


def test_the_entries_of_a_batch_that_looks_torn_survive_the_refused_start(node, home):
    """After a power cut, no sync record follows the last batch. Only the witness knows that it was synced."""
    end = locate_entries(node)[LAST][-1]
    os.truncate(find_log(home), end + 20)
    assert store_files.diagnose_store(load_settings(home)).exit_code is ExitCode.DAMAGED
    report = run_salvage(home)
    assert report.loss is Loss.POSSIBLE
    assert_saved(node, home, report, LAST)


def turn_back_witness(home, batches):
    """Leave the witness as a power cut does, if it comes before the witness is synced."""
    mark = read_sync_mark(home / "witness")
    (home / "witness").unlink()
    with closing(FileSyncMarker.create(home / "witness")) as witness:
        witness.write(SyncMark(mark.incarnation, mark.sequence - batches))


def find_end_of_batch(node, index):
    first = locate_entries(node)[index][0]
    return next(each.end_offset for each in read_intact_records(find_log(node.home)) if each.end_offset > first)


def test_an_old_witness_does_not_prove_that_a_log_has_ended_where_it_was_cut(node, home):
    """The entry, term and vote of the last batch are intact, and the witness knows of just that batch."""
    os.truncate(find_log(home), find_end_of_batch(node, LAST - 2) - 1)
    turn_back_witness(home, 2)
    assert_saved(node, home, run_salvage(home), LAST - 2)


def test_an_old_witness_does_not_prove_that_the_damaged_end_of_the_log_held_no_entry(node, home):
    first = locate_entries(node)[LAST][0]
    end = find_end_of_batch(node, LAST)
    with find_log(home).open("r+b") as log:
        os.pwrite(log.fileno(), bytes(end - first), first)
    turn_back_witness(home, 1)
    assert_saved(node, home, run_salvage(home), LAST - 1)


def test_an_old_witness_does_not_prove_that_a_missing_log_held_no_entry(tmp_path):
    node = KilledNode(tmp_path / "source", flushed_last=[ColumnFamily.META])
    home = copy_node(node.home, tmp_path / "node")
    find_log(home).unlink()
    turn_back_witness(home, LAST - FLUSHED)
    assert_saved(node, home, run_salvage(home), FLUSHED)


def test_a_store_with_some_column_families_flushed_gives_no_mixed_state(tmp_path):
    node = KilledNode(tmp_path / "source", flushed_last=[ColumnFamily.META])
    home = copy_node(node.home, tmp_path / "node")
    for folder in ("snapshots", "history"):
        shutil.rmtree(home / folder)
    flip_bit(find_log(home), locate_entries(node)[FLUSHED + 3][0] - 1)
    assert_saved(node, home, run_salvage(home), LAST)


def test_after_a_loss_no_index_or_term_is_used_again(node, home):
    damage_entry(node, home, LAST - 4)
    report = run_salvage(home)
    assert (report.loss, report.lost_entries_min) == (Loss.CERTAIN, 5)
    assert report.continues_after == LAST + RESTORE_INDEX_GAP
    with closing(RocksKeyValue.open(home / "store")) as kv:
        [(_, term, _)] = stored.read_log(kv, report.continues_after, report.continues_after)
    assert term == 1 + salvage.SKIPPED_TERMS
    ends = [part.end_position.index for part in History(home / "history").list_parts()]
    assert ends == [LAST - 5, report.continues_after], "the earlier states are kept"

    (home / "witness").unlink()
    again = run_salvage(home)
    assert again.continues_after == report.continues_after + RESTORE_INDEX_GAP
    assert read_state(home) == (again.continues_after, node.hashes[LAST - 5])


def test_without_any_stored_state_the_history_and_the_log_are_replayed_from_the_genesis(node, home):
    shutil.rmtree(home / "snapshots")
    [manifest] = home.glob("store/MANIFEST-*")
    manifest.unlink()
    assert_saved(node, home, run_salvage(home), LAST)


def test_snapshots_that_are_newer_than_the_saved_state_are_set_aside(node, home):
    shutil.rmtree(home / "store")
    shutil.rmtree(home / "history")
    newer = home / "snapshots" / str(SECOND_SNAPSHOT)
    for file in (*newer.glob("*.sst"), *newer.glob("*.log")):  # RocksDB may not have dropped a flushed log yet
        file.unlink()
    before = read_contents(home)
    report = run_salvage(home)
    assert_saved(node, home, report, FIRST_SNAPSHOT)
    assert {path.name for path in (home / "snapshots").iterdir()} == {str(FIRST_SNAPSHOT), f"{newer.name}.damaged-1"}
    assert before <= read_contents(home)


def test_nothing_changes_if_no_state_is_left(home):
    for name in ("snapshots", "history"):
        shutil.rmtree(home / name)
    for table in home.glob("store/*.sst"):
        table.unlink()
    before = set(home.rglob("*"))
    with pytest.raises(SalvageRefused, match="Restore a backup"):
        run_salvage(home)
    assert {path for path in home.rglob("*") if not path.name.startswith("LOG")} == {
        path for path in before if not path.name.startswith("LOG")
    }


def test_a_node_without_any_intact_entry_or_history_is_refused(home):
    for folder in ("snapshots", "history"):
        shutil.rmtree(home / folder)
    for file in (*home.glob("store/*.sst"), *home.glob("store/*.log")):
        file.write_bytes(b"")
    before = read_contents(home)
    with pytest.raises(SalvageRefused, match="no intact state is left"):
        run_salvage(home)
    assert read_contents(home) == before


def test_nothing_is_reported_as_lost_if_the_tables_hold_the_whole_log(tmp_path):
    node = KilledNode(tmp_path / "source", flushed_last=ColumnFamily)
    home = copy_node(node.home, tmp_path / "node")
    (home / "store" / "CURRENT").write_text("damaged")
    report = run_salvage(home)
    assert (report.loss, report.continues_after) == (Loss.NONE, LAST)


@pytest.mark.parametrize(("nodes", "change"), [(("n1", "n2"), None), (("n1",), "n2 joins")])
def test_a_store_that_knows_other_members_is_not_salvaged_whatever_the_configuration_says(
    node, home, monkeypatch, nodes, change
):
    cluster = SimpleNamespace(members=SimpleNamespace(nodes=nodes, change=change))
    machine = SimpleNamespace(registry=SimpleNamespace(cluster=cluster))
    monkeypatch.setattr(salvage.salvaged_store, "apply_intact_entries", lambda *_: machine)
    damage_entry(node, home, LAST - 2)
    with pytest.raises(SalvageRefused, match="has other members"):
        run_salvage(home)


def test_a_page_that_the_disk_cannot_read_costs_only_the_entries_from_there_on(node, home, monkeypatch):
    log = find_log(home)
    bad = locate_entries(node)[LAST - 3][-1]
    flip_bit(log, bad)
    pread = os.pread

    def fail_at_bad_byte(descriptor, size, offset):
        if os.path.samestat(os.fstat(descriptor), log.stat()) and offset <= bad < offset + size:
            raise OSError(errno.EIO, "Input/output error")
        return pread(descriptor, size, offset)

    page = range(bad - bad % 4096, bad - bad % 4096 + 4096)
    first_lost = min(index for index, offsets in locate_entries(node).items() if set(offsets) & set(page))
    with monkeypatch.context() as patched:
        patched.setattr(os, "pread", fail_at_bad_byte)
        patched.setattr(salvage, "_replace_store", lambda *_: None)
        assert run_salvage(home).saved.index == first_lost - 1


# --- interruptions ----------------------------------------------------------------------------------------------------


def copy_before_each_call(home, folder, names, monkeypatch):
    """Salvage the node, and return its directory as a kill before each call of these functions would have left it."""
    copies = []

    def copying(function):
        def call(*arguments, **options):
            copies.append(copy_node(home, folder / f"killed-{len(copies)}"))
            return function(*arguments, **options)

        return call

    with monkeypatch.context() as patched:
        for name in names:
            patched.setattr(os, name, copying(getattr(os, name)))
        run_salvage(home)
    return copies


@pytest.mark.parametrize(
    "names",
    [
        ("rename",),
        pytest.param(("mkdir", "fsync", "unlink", "rmdir"), marks=[pytest.mark.extended, pytest.mark.timeout(900)]),
    ],
    ids=["renames", "all other steps"],
)
def test_a_second_run_finishes_a_salvage_that_was_killed(node, home, tmp_path, monkeypatch, names):
    damage_entry(node, home, LAST - 2)
    before = read_contents(home)
    copies = copy_before_each_call(home, tmp_path, names, monkeypatch)
    assert len(copies) > 5
    for killed in copies:
        is_finished = store_files.diagnose_store(load_settings(killed)).exit_code is None
        if not is_finished:
            assert_saved(node, killed, run_salvage(killed), LAST - 3)
        assert read_state(killed) == (LAST + RESTORE_INDEX_GAP, node.hashes[LAST - 3])
        assert before <= read_contents(killed)
        shutil.rmtree(killed)


def test_a_prepared_store_is_not_used_if_the_node_may_have_run_since(node, home, monkeypatch):
    original = find_log(home).read_bytes()
    damage_entry(node, home, LAST - 2)
    with monkeypatch.context() as patched, pytest.raises(KeyboardInterrupt):
        patched.setattr(salvage, "_replace_store", lambda *_: signal_interrupt())
        run_salvage(home)
    find_log(home).write_bytes(original)
    with pytest.raises(SalvageRefused, match="the store is healthy"):
        run_salvage(home)
    assert read_state(home) == (LAST, node.hashes[LAST])


def signal_interrupt():
    raise KeyboardInterrupt


@pytest.mark.needs_root
def test_a_full_disk_never_makes_the_salvage_settle_for_an_older_state(node, home, tmp_path):
    flip_bit(find_log(home), locate_entries(node)[FLUSHED + 2][-1] + 700)
    disk = tmp_path / "disk"
    disk.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=8m", "tmpfs", disk], check=True)
    try:
        home = copy_node(home, disk / "node")
        before = read_contents(home)
        filler = disk / "filler"
        filler.write_bytes(bytes(shutil.disk_usage(disk).free))
        failures = 0
        while True:
            try:
                report = run_salvage(home)
                break
            except (OSError, exits.FatalExit, SalvageRefused) as error:
                assert "space" in str(error).lower()
            failures += 1
            os.truncate(filler, filler.stat().st_size - (failures + 1) * 4096)
        assert failures > 5
        filler.unlink()
        assert_saved(node, home, report, LAST)
        assert before <= read_contents(home)
    finally:
        subprocess.run(["umount", "--lazy", disk], check=True)
