"""A store refuses a write-ahead log that has lost synced batches, and opens one that has only a torn write."""

import os
import random
import shutil
from contextlib import closing

import pytest

from cluster.runtime import exits
from cluster.runtime.exits import ExitCode
from cluster.storage import log_damage
from cluster.storage.kv import ColumnFamily, KeyValueBatch, RocksKeyValue

SIZES = (10, 300, 40_000, 20, 5_000, 70_000, 30, 200)
"""Some batches are split over several blocks of the log."""


class Writer:
    def __init__(self, folder):
        self.store = RocksKeyValue.create(folder / "store")
        self.copy = folder / "copy"
        self.rows = 0
        self.manifest_bytes = None

    def write(self, *, sync):
        """Write some batches, and return the length of the newest log."""
        for size in SIZES:
            batch = KeyValueBatch()
            batch.put(ColumnFamily.LOG, self.rows.to_bytes(2), random.Random(self.rows).randbytes(size))
            self.store.write(batch, sync=sync)
            self.rows += 1
        return max(self.store.path.glob("*.log")).stat().st_size

    def begin_second_log(self, *, finish_flush=False):
        """A flush of one column family begins a log. It syncs the previous log only before it ends."""
        [manifest] = self.store.path.glob("MANIFEST-*")
        self.manifest_bytes = None if finish_flush else manifest.stat().st_size
        self.store._db.put(b"", b"")
        self.store._db.flush()

    def crash(self):
        """Return the logs in a copy of the files as they are now."""
        shutil.copytree(self.store.path, self.copy)
        if self.manifest_bytes is not None:
            os.truncate(*self.copy.glob("MANIFEST-*"), self.manifest_bytes)
        return sorted(self.copy.glob("*.log"))

    def count_recovered_rows(self):
        with closing(RocksKeyValue.open(self.copy)) as store:
            keys = [int.from_bytes(key) for key, _ in store.iterate(ColumnFamily.LOG)]
            assert not list(store.iterate(ColumnFamily.META)), "sync records leave no row"
        assert keys == list(range(len(keys)))
        return len(keys)

    def expect_refusal(self, reason, check_meta=None):
        before = {file: file.read_bytes() for file in self.copy.iterdir()}
        with pytest.raises(exits.FatalExit, match=reason) as stop:
            RocksKeyValue.open(self.copy, check_meta)
        assert stop.value.code is ExitCode.DAMAGED
        assert {file: file.read_bytes() for file in self.copy.iterdir()} == before


@pytest.fixture
def writer(tmp_path):
    writer = Writer(tmp_path)
    yield writer
    writer.store.close()


def overwrite(file, offset, data):
    with file.open("r+b") as opened:
        opened.seek(offset)
        opened.write(data)


def test_a_flipped_bit_is_damage_exactly_if_a_sync_has_covered_it(writer):
    sync_record_bytes = 46
    synced = writer.write(sync=True) - sync_record_bytes
    end = writer.write(sync=False)
    [log] = writer.crash()
    content = log.read_bytes()
    for offset in (*range(90), *range(90, end, 4_999), 32_768, 32_772, 32_774, synced - 1, synced):
        overwrite(log, offset, bytes([content[offset] ^ 1 << offset % 8]))
        gap = log_damage.find_log_gap(writer.copy)
        assert (gap is not None and gap.is_damage) == (offset < synced), offset
        overwrite(log, offset, content[offset : offset + 1])


@pytest.mark.parametrize("offset", [0, 4_096, 32_768])
def test_a_zeroed_block_is_refused_and_no_file_changes(writer, offset):
    writer.write(sync=True)
    overwrite(writer.crash()[0], offset, bytes(4_096))
    writer.expect_refusal("lost batches that it had synced")


def test_unsynced_batches_may_reach_the_disk_out_of_order(writer):
    synced = writer.write(sync=True)
    writer.write(sync=False)
    overwrite(writer.crash()[0], synced, bytes(512))
    assert writer.count_recovered_rows() == len(SIZES)


@pytest.mark.parametrize("is_emptied", [False, True])
@pytest.mark.parametrize("sync", [False, True])
def test_batches_after_a_gap_between_two_files_are_never_applied(writer, sync, is_emptied):
    boundary = writer.write(sync=sync)
    writer.write(sync=sync)
    writer.begin_second_log()
    writer.write(sync=sync)
    older, _ = writer.crash()
    os.truncate(older, 0 if is_emptied else boundary)
    if sync:
        writer.expect_refusal("lost batches that it had synced")
    else:
        assert writer.count_recovered_rows() == (0 if is_emptied else len(SIZES))


def test_a_torn_record_of_a_type_on_which_rocksdb_would_hang_is_dropped(writer):
    end = writer.write(sync=True)
    overwrite(writer.crash()[0], end, bytes([1, 2, 3, 4, 9, 0, 5]) + bytes(20))
    assert writer.count_recovered_rows() == len(SIZES)


def test_a_missing_log_is_refused(writer):
    writer.write(sync=True)
    writer.begin_second_log()
    writer.write(sync=True)
    writer.crash()[0].unlink()
    writer.expect_refusal("is missing")


@pytest.mark.parametrize("share", [0, 0.5, None])
def test_a_log_that_ends_before_the_writes_in_a_table_is_refused(writer, share):
    """The log has no sync record, but one column family has been flushed."""
    writer.write(sync=False)
    writer.begin_second_log(finish_flush=True)
    first, _ = writer.crash()
    if share is None:
        first.unlink()
    else:
        os.truncate(first, int(first.stat().st_size * share))
    writer.expect_refusal(f"{first.name} is (missing|damaged)")


def test_a_flush_of_one_column_family_is_no_damage(writer):
    writer.write(sync=False)
    writer.begin_second_log(finish_flush=True)
    writer.crash()
    assert log_damage.find_log_gap(writer.copy) is None
    assert writer.count_recovered_rows() == len(SIZES)


def test_a_file_that_only_ends_in_log_is_ignored(writer):
    writer.write(sync=True)
    writer.crash()
    (writer.copy / "notes.log").write_text("An operator has left this here.")
    assert log_damage.find_log_gap(writer.copy) is None


def test_the_first_log_after_a_start_may_vanish(writer):
    writer.write(sync=True)
    writer.begin_second_log(finish_flush=True)
    shutil.copytree(writer.store.path, restarted := writer.copy.with_name("restarted"))
    writer.store.close()
    writer.store = RocksKeyValue.open(restarted)
    [log] = writer.crash()
    log.unlink()
    assert writer.count_recovered_rows() == len(SIZES)


@pytest.mark.parametrize("has_later_log", [False, True])
def test_a_log_that_was_never_synced_may_vanish(writer, has_later_log):
    """On btrfs, nothing makes the name of such a log durable."""
    writer.write(sync=True)
    writer.store.flush()
    if has_later_log:
        writer.write(sync=False)
        writer.begin_second_log()
        writer.write(sync=False)
    writer.crash()[0].unlink()
    for _ in range(2):
        assert writer.count_recovered_rows() == len(SIZES)


def test_a_manifest_that_has_forgotten_a_table_is_refused_before_rocksdb_deletes_the_table(writer):
    """Such a store looks like one whose empty log has vanished, so only a witness can tell."""
    batch = KeyValueBatch()
    batch.put(ColumnFamily.META, b"promise", b"")
    writer.store.write(batch, sync=True)
    [manifest] = writer.store.path.glob("MANIFEST-*")
    length = manifest.stat().st_size
    writer.store.close()
    shutil.copytree(writer.store.path, writer.copy)
    writer.store = RocksKeyValue.open(writer.store.path)
    os.truncate(writer.copy / manifest.name, length)

    def require_promise(unrecovered):
        if unrecovered.get(ColumnFamily.META, b"promise") is None:
            exits.exit_fatally(ExitCode.DAMAGED, "a promise is lost")

    writer.expect_refusal("a promise is lost", require_promise)


def test_starts_without_a_write_leave_nothing_that_looks_like_damage(writer):
    for _ in range(2):
        writer.store.close()
        writer.store = RocksKeyValue.open(writer.store.path)
    writer.write(sync=True)
    writer.crash()
    assert writer.count_recovered_rows() == len(SIZES)
