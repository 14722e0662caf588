"""RocksDB and the store in memory give the same answers, and a crash only loses writes that were not synced."""

import json
import os
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import closing, suppress
from pathlib import Path
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from rocksdict import BlockBasedOptions

from cluster.runtime import exits
from cluster.runtime.exits import ExitCode
from cluster.runtime.randomness import SeededEntropy
from cluster.storage import kv
from cluster.storage.endless_records import ENDLESS_LOOP_RECORD_TYPES
from cluster.storage.kv import (
    ColumnFamily,
    DeleteOperation,
    DeleteRangeOperation,
    KeyValue,
    KeyValueBatch,
    MemoryKeyValue,
    PutOperation,
    RocksKeyValue,
    StoreMissing,
)
from tests.helpers.node.store_history import overwrite


@pytest.fixture
def store(kv: KeyValue) -> KeyValue:
    return kv


def everything(store: KeyValue) -> dict[ColumnFamily, list[tuple[bytes, bytes]]]:
    return {family: list(store.iterate(family)) for family in ColumnFamily}


# --- one behaviour ----------------------------------------------------------------------------------------------------


def test_a_batch_takes_effect_in_the_order_it_was_written(store: KeyValue) -> None:
    batch = KeyValueBatch()
    for key in (b"a", b"b", b"c"):
        batch.put(ColumnFamily.LOG, key, b"old")
    batch.delete_range(ColumnFamily.LOG, b"a", b"c")
    batch.put(ColumnFamily.LOG, b"b", b"new")
    batch.delete(ColumnFamily.LOG, b"missing")
    batch.put(ColumnFamily.META, b"b", b"elsewhere")
    assert len(batch) == 7
    store.write(batch, sync=True)
    assert list(store.iterate(ColumnFamily.LOG)) == [(b"b", b"new"), (b"c", b"old")]
    assert store.get(ColumnFamily.META, b"b") == b"elsewhere"
    assert store.get(ColumnFamily.HEAD, b"b") is None


def test_a_range_includes_its_start_and_excludes_its_end(store: KeyValue) -> None:
    overwrite(store, *(PutOperation(ColumnFamily.LOG, key, key) for key in (b"a", b"b", b"c", b"d")))
    assert [key for key, _ in store.iterate(ColumnFamily.LOG, b"b", b"d")] == [b"b", b"c"]
    assert [key for key, _ in store.iterate(ColumnFamily.LOG, b"b", b"d", reverse=True)] == [b"c", b"b"]
    assert [key for key, _ in store.iterate(ColumnFamily.LOG, b"bb")] == [b"c", b"d"]
    assert [key for key, _ in store.iterate(ColumnFamily.LOG, reverse=True)] == [b"d", b"c", b"b", b"a"]
    assert list(store.iterate(ColumnFamily.LOG, b"d", b"a")) == []


def test_an_iteration_sees_the_store_as_it_was_when_it_began(store: KeyValue) -> None:
    overwrite(store, PutOperation(ColumnFamily.LOG, b"a", b"1"), PutOperation(ColumnFamily.LOG, b"b", b"1"))
    walk = store.iterate(ColumnFamily.LOG)
    first = next(walk)
    overwrite(store, PutOperation(ColumnFamily.LOG, b"b", b"2"), PutOperation(ColumnFamily.LOG, b"c", b"2"))
    assert [first, *walk] == [(b"a", b"1"), (b"b", b"1")]


keys = st.binary(min_size=1, max_size=3)
families = st.sampled_from([ColumnFamily.META, ColumnFamily.LOG, ColumnFamily.HEAD])
operations = st.one_of(
    st.builds(PutOperation, families, keys, st.binary(max_size=4)),
    st.builds(DeleteOperation, families, keys),
    st.builds(DeleteRangeOperation, families, keys, keys).filter(lambda operation: operation.start < operation.end),
)
queries = st.tuples(families, keys | st.just(b""), keys | st.none(), st.booleans())


@pytest.mark.system
@settings(max_examples=40, deadline=None)
@given(batches=st.lists(st.lists(operations, max_size=6), max_size=6), asked=st.lists(queries, max_size=4))
def test_the_store_in_memory_behaves_like_rocksdb(
    tmp_path_factory: pytest.TempPathFactory,
    batches: list[list[PutOperation | DeleteOperation | DeleteRangeOperation]],
    asked: list[tuple[ColumnFamily, bytes, bytes | None, bool]],
) -> None:
    path = tmp_path_factory.mktemp("twin") / "store"
    store = RocksKeyValue.create(path)
    twin = MemoryKeyValue()
    for written in batches:
        for one in (store, twin):
            overwrite(one, *written)
    assert everything(store) == everything(twin)
    for family, start, end, reverse in asked:
        assert list(store.iterate(family, start, end, reverse)) == list(twin.iterate(family, start, end, reverse))
    store.close()
    reopened = RocksKeyValue.open(path)
    assert everything(reopened) == everything(twin)
    reopened.close()


# --- loss -------------------------------------------------------------------------------------------------------------


@settings(max_examples=60, deadline=None)
@given(synced=st.lists(st.booleans(), min_size=1, max_size=12), seed=st.integers(0, 2**16))
def test_a_crash_of_the_store_in_memory_keeps_all_synced_writes(synced: list[bool], seed: int) -> None:
    twin = MemoryKeyValue()
    for number, sync in enumerate(synced):
        batch = KeyValueBatch()
        batch.put(ColumnFamily.LOG, number.to_bytes(2), b"x")
        batch.put(ColumnFamily.HEAD, number.to_bytes(2), b"x")
        twin.write(batch, sync=sync)
    twin.simulate_power_cut(SeededEntropy(seed).random())
    kept = [int.from_bytes(key) for key, _ in twin.iterate(ColumnFamily.LOG)]
    last_synced = max((number for number, sync in enumerate(synced) if sync), default=-1)
    assert kept == list(range(len(kept)))
    assert len(kept) > last_synced
    assert kept == [int.from_bytes(key) for key, _ in twin.iterate(ColumnFamily.HEAD)], (
        "batches are atomic over families"
    )


WRITER = """
import os, sys
from pathlib import Path
from cluster.storage.kv import KeyValueBatch, ColumnFamily, RocksKeyValue
store = RocksKeyValue.create(Path(sys.argv[1]))
for number in range(200):
    batch = KeyValueBatch()
    batch.put(ColumnFamily.LOG, number.to_bytes(2), b"x" * 100)
    store.write(batch, sync=number % 2 == 1)
os.kill(os.getpid(), 9)
"""


def test_recovered_writes_are_moved_out_of_the_write_ahead_log(tmp_path: Path) -> None:
    """A batch whose sync a kill interrupted may sit in the page cache only. Once `open` has shown it to this node, it
    may be acknowledged, so it must be durable by then: RocksDB writes it to a table and syncs that."""
    subprocess.run([sys.executable, "-c", WRITER, str(tmp_path / "store")], check=False)
    store = RocksKeyValue.open(tmp_path / "store")
    (tmp_path / "copy").mkdir()
    for file in (tmp_path / "store").iterdir():
        if file.name != "LOCK":
            (tmp_path / "copy" / file.name).write_bytes(b"" if file.suffix == ".log" else file.read_bytes())
    store.close()
    without_log = RocksKeyValue.open(tmp_path / "copy")
    assert len(list(without_log.iterate(ColumnFamily.LOG))) == 200
    without_log.close()


# --- opening ----------------------------------------------------------------------------------------------------------


def test_open_never_creates_a_store(tmp_path: Path) -> None:
    with pytest.raises(StoreMissing, match=r"is its disk mounted.*swoosh init"):
        RocksKeyValue.open(tmp_path / "store")
    assert list(tmp_path.iterdir()) == []


def test_the_log_that_rocksdb_writes_about_itself_is_limited(tmp_path: Path) -> None:
    RocksKeyValue.create(tmp_path / "store").close()
    options = max((tmp_path / "store").glob("OPTIONS-*")).read_text()
    assert "keep_log_file_num=3\n" in options and "max_log_file_size=8388608\n" in options


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux has priorities for threads")
def test_threads_that_flush_and_compact_let_requests_go_first_and_keep_a_share_of_a_busy_core(tmp_path: Path) -> None:
    RocksKeyValue.create(tmp_path / "store").close()
    threads = {(one / "comm").read_text().strip(): int(one.name) for one in Path("/proc/self/task").iterdir()}
    lower = min(os.getpriority(os.PRIO_PROCESS, 0) + 10, 19)  # Linux has no higher niceness than 19
    for thread in (threads["rocksdb:high"], threads["rocksdb:low"]):
        assert os.getpriority(os.PRIO_PROCESS, thread) == lower
        assert os.sched_getscheduler(thread) == os.sched_getscheduler(0)  # with SCHED_IDLE, tables pile up


def tables_made(store: Path) -> list[dict[str, Any]]:
    """What RocksDB has logged about each new table."""
    told = [line.partition("EVENT_LOG_v1")[2] for line in (store / "LOG").read_text().splitlines()]
    return [event for event in map(json.loads, filter(None, told)) if event["event"] == "table_file_creation"]


def test_tables_of_the_ledger_know_which_keys_they_lack(tmp_path: Path) -> None:
    store = RocksKeyValue.create(tmp_path / "store")
    overwrite(
        store,
        *(
            PutOperation(family, n.to_bytes(2), b"x")
            for family in (ColumnFamily.LEDGER, ColumnFamily.WAL)
            for n in range(1_000)
        ),
    )
    store.flush()
    filters = {made["cf_name"]: made["table_properties"]["filter_size"] for made in tables_made(tmp_path / "store")}
    assert filters["wal"] == 0
    assert 1_000 <= filters["ledger"] <= 2_000, "about 10 bits for each key"
    assert [store.get(ColumnFamily.LEDGER, number.to_bytes(2)) for number in (999, 1_000)] == [b"x", None]


def test_tables_go_to_the_disk_in_small_steps_and_are_compressed_in_large_ones(tmp_path: Path) -> None:
    with closing(RocksKeyValue.create(tmp_path / "store")) as store:
        overwrite(store, *(PutOperation(ColumnFamily.WAL, number.to_bytes(8), bytes(1_024)) for number in range(1_600)))
        store.flush()
    [made] = [table for table in tables_made(tmp_path / "store") if table["cf_name"] == ColumnFamily.WAL]
    assert 100 <= made["table_properties"]["num_data_blocks"] <= 110
    assert "  bytes_per_sync=1048576\n" in max((tmp_path / "store").glob("OPTIONS-*")).read_text()


@pytest.mark.slow
@pytest.mark.parametrize("family", [ColumnFamily.WAL, ColumnFamily.DECISION, ColumnFamily.LEDGER])
def test_the_index_of_a_table_does_not_stay_in_memory(tmp_path: Path, family: ColumnFamily) -> None:
    """History stays for good, so a node would grow with it. A whole index takes more than 10 bytes a block."""
    blocks = 2_000
    with closing(RocksKeyValue.create(tmp_path / "store")) as store:
        overwrite(store, *(PutOperation(family, number.to_bytes(8), bytes(16_384)) for number in range(blocks)))
        store.flush()
        held = store._tables[family].property_int_value("rocksdb.estimate-table-readers-mem")
    assert held is not None
    assert 0 < held < 3 * blocks


def test_create_refuses_an_existing_store(tmp_path: Path) -> None:
    RocksKeyValue.create(tmp_path / "store").close()
    with pytest.raises(FileExistsError):
        RocksKeyValue.create(tmp_path / "store")


def test_a_second_process_cannot_open_the_store(tmp_path: Path) -> None:
    store = RocksKeyValue.create(tmp_path / "store")
    (tmp_path / "store" / "000001.log").symlink_to("nowhere")  # as a log that the first one removes at this moment
    with pytest.raises(exits.FatalExit) as stop:
        RocksKeyValue.open(tmp_path / "store")
    assert stop.value.code is ExitCode.UNAVAILABLE
    store.close()


@pytest.mark.parametrize(
    ("error", "code"),
    [
        ("Corruption: Can't access /000012.sst: IO error: /store/000012.sst: Permission denied", "MISCONFIGURED"),
        ("IO error: While open a file for lock: /store/LOCK: Permission denied", "MISCONFIGURED"),
        ("IO error: While open a file for random read: /store/000012.sst: Too many open files", "MISCONFIGURED"),
        ("IO error: While open a file for lock: /store/LOCK: Read-only file system", "DISK"),
        ("IO error: No space left on device: While appending to file: /store/000013.sst", "DISK"),
        ("IO error: While mmap file: /store/000012.sst: Cannot allocate memory", "MEMORY"),
        ("IO error: lock hold by current process: /store/LOCK: No locks available", "UNAVAILABLE"),
        ("IO error: While pread: /store/000012.sst: Input/output error", "DAMAGED"),
        ("Corruption: Can't access /000012.sst: IO error: No such file or directory", "DAMAGED"),
    ],
)
def test_only_a_fault_of_the_content_is_damage(tmp_path: Path, error: str, code: str) -> None:
    """A damaged store may be replaced, and its votes are lost with it."""
    with pytest.raises(exits.FatalExit) as stop:
        kv.exit_on_open_error(tmp_path, OSError(error))
    assert stop.value.code is ExitCode[code]


@pytest.mark.parametrize(("error", "code"), [(ValueError("a bug"), "BUG"), (MemoryError(), "MEMORY")])
def test_an_error_of_our_own_is_blamed_on_neither_store_nor_disk(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, error: Exception, code: str
) -> None:
    def fail(*_: object) -> None:
        raise error

    store = RocksKeyValue.create(tmp_path / "store")
    monkeypatch.setattr(kv, "link_store_files", fail)
    with pytest.raises(exits.FatalExit) as in_use:
        store.create_checkpoint(tmp_path / "copy")
    store.close()
    monkeypatch.setattr("cluster.storage.endless_records.invalidate_records_that_hang_rocksdb", fail)
    with pytest.raises(exits.FatalExit) as at_start:
        RocksKeyValue.open(tmp_path / "store")
    assert in_use.value.code is at_start.value.code is ExitCode[code]


@pytest.mark.parametrize("place", ["the first block", "the index", "the footer", "all of it"])
def test_a_damaged_table_is_never_taken_for_a_locked_store(tmp_path: Path, place: str) -> None:
    """RocksDB may speak of a "block", which contains "lock"."""
    store = RocksKeyValue.create(tmp_path / "store")
    overwrite(store, *(PutOperation(ColumnFamily.PROJECT, b"%d" % number, b"x" * 100) for number in range(3_000)))
    store.flush()
    store.close()
    table = max((tmp_path / "store").glob("*.sst"), key=lambda path: path.stat().st_size)
    data = bytearray(table.read_bytes())
    places = {"the first block": [len(data)], "the index": range(1_000, 2_500), "the footer": range(1, 50)}
    for distance in places.get(place, ()):
        data[-distance] ^= 0x5A
    table.write_bytes(data)
    if place == "all of it":
        table.unlink()
    with pytest.raises(exits.FatalExit) as stop:
        list(RocksKeyValue.open(tmp_path / "store").iterate(ColumnFamily.PROJECT))
    assert stop.value.code is ExitCode.DAMAGED, stop.value


READER = """
import sys
from pathlib import Path
from cluster.storage.kv import ColumnFamily, RocksKeyValue
print(len(list(RocksKeyValue.open(Path(sys.argv[1])).iterate(ColumnFamily.LOG))))
"""


@pytest.mark.parametrize("kind", sorted(ENDLESS_LOOP_RECORD_TYPES))
@pytest.mark.parametrize("name", ["MANIFEST-*", "*.log"])
@pytest.mark.system
def test_a_damaged_record_type_never_hangs_a_start(tmp_path: Path, name: str, kind: int) -> None:
    subprocess.run([sys.executable, "-c", WRITER, str(tmp_path / "store")], check=False)
    file = max((tmp_path / "store").glob(name), key=lambda path: path.stat().st_size)
    data = bytearray(file.read_bytes())
    second = 7 + int.from_bytes(data[4:6], "little")  # a record begins with 4 bytes of checksum, 2 of length, 1 of type
    data[second + 6] = kind
    file.write_bytes(data)
    # In a process of its own, because RocksDB would hang where no signal reaches Python.
    command = [sys.executable, "-c", READER, str(tmp_path / "store")]
    read = subprocess.run(command, check=False, capture_output=True, timeout=60)
    assert read.returncode == ExitCode.DAMAGED, read


@pytest.fixture
def flipped(tmp_path: Path) -> Iterator[RocksKeyValue]:
    with closing(with_a_flipped_bit(tmp_path)) as store:
        yield store


def with_a_flipped_bit(tmp_path: Path) -> RocksKeyValue:
    """Rows from 000 to 199 in a table, one bit of whose middle is another."""
    store = RocksKeyValue.create(tmp_path / "store")
    entropy = SeededEntropy(1)
    overwrite(
        store,
        *(PutOperation(ColumnFamily.LOG, b"%03d" % number, entropy.generate_token_bytes(400)) for number in range(200)),
    )
    store.flush()
    store.close()
    table = max((tmp_path / "store").glob("*.sst"), key=lambda path: path.stat().st_size)
    data = bytearray(table.read_bytes())
    data[len(data) // 2] ^= 1
    table.write_bytes(data)
    return RocksKeyValue.open(tmp_path / "store")


@pytest.mark.parametrize("reverse", [False, True])
def test_rows_after_a_flipped_bit_are_not_skipped(flipped: RocksKeyValue, reverse: bool) -> None:
    """The library ends the iteration there without an error, so a log would lose its end unnoticed."""
    found = []
    with pytest.raises(exits.FatalExit) as stopped:
        found += [key for key, _ in flipped.iterate(ColumnFamily.LOG, reverse=reverse)]
    assert stopped.value.code is ExitCode.DAMAGED
    assert "checksum" in str(stopped.value.facts["error"])
    assert [key for key, _ in flipped.iterate(ColumnFamily.LOG, b"000", b"020")] == [
        b"%03d" % number for number in range(20)
    ]


def test_an_iteration_that_starts_after_a_flipped_bit_reports_it(flipped: RocksKeyValue) -> None:
    bad = []
    for number in range(200):
        try:
            flipped.get(ColumnFamily.LOG, b"%03d" % number)
        except exits.FatalExit as stopped:
            assert stopped.code is ExitCode.DAMAGED
            bad.append(number)
    assert 0 < len(bad) < 100
    with pytest.raises(exits.FatalExit):
        list(flipped.iterate(ColumnFamily.LOG, b"%03d" % bad[0]))
    with pytest.raises(exits.FatalExit):
        list(flipped.iterate(ColumnFamily.LOG, b"", b"%03d" % (bad[0] + 1), reverse=True))


@pytest.mark.parametrize("read", ["forward", "backward", "by key"])
def test_a_damaged_part_of_an_index_hides_no_rows(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, read: str) -> None:
    """A part that the cache has dropped is read again, long after the start. Long keys make several parts."""

    def uncached() -> BlockBasedOptions:
        tables = BlockBasedOptions()
        tables.disable_cache()
        return tables

    monkeypatch.setattr(kv, "BlockBasedOptions", uncached)
    rows = [(bytes(200) + number.to_bytes(2), bytes(16_384)) for number in range(100)]
    with closing(RocksKeyValue.create(tmp_path / "store")) as store:
        overwrite(store, *(PutOperation(ColumnFamily.WAL, *row) for row in rows))
        store.flush()
        [made] = (each for each in tables_made(tmp_path / "store") if each["cf_name"] == "wal")
        table = tmp_path / "store" / f"{made['file_number']:06}.sst"
        data = bytearray(table.read_bytes())
        data[made["table_properties"]["data_size"] + 700] ^= 1  # in the second part
        table.write_bytes(data)
        reads: dict[str, Callable[[], object]] = {
            "forward": lambda: list(store.iterate(ColumnFamily.WAL)),
            "backward": lambda: list(store.iterate(ColumnFamily.WAL, reverse=True)),
            "by key": lambda: [store.get(ColumnFamily.WAL, key) for key, _ in rows],
        }
        with pytest.raises(exits.FatalExit) as stopped:
            reads[read]()
    assert stopped.value.code is ExitCode.DAMAGED


def test_a_store_closes_after_a_compaction_has_met_a_flipped_bit(tmp_path: Path) -> None:
    """`swoosh serve --rejoin` opens and closes a damaged store before it replaces it."""
    with closing(with_a_flipped_bit(tmp_path)) as store, pytest.raises(exits.FatalExit) as stopped:
        while True:  # RocksDB compacts once there are enough tables, and then refuses to write
            overwrite(store, PutOperation(ColumnFamily.LOG, b"000", b""), PutOperation(ColumnFamily.LOG, b"199", b""))
            store.flush()
    assert stopped.value.code is ExitCode.DAMAGED
    with closing(RocksKeyValue.open(tmp_path / "store")) as again, pytest.raises(exits.FatalExit) as stopped:
        list(again.iterate(ColumnFamily.LOG))
    assert stopped.value.code is ExitCode.DAMAGED


@pytest.mark.parametrize("operation", ["iterate", "compact", "write", "sync record"])
def test_a_kept_error_does_not_keep_the_closed_store_locked(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, operation: str
) -> None:
    """RocksDB stays open while a cursor or a handle exists, and an exception keeps the variables of its frames."""
    store = with_a_flipped_bit(tmp_path)
    put = PutOperation(ColumnFamily.LOG, b"100", b"")

    def meet_the_damage(_path: Path) -> None:
        with suppress(OSError):
            store.compact(ColumnFamily.LOG, None, None)

    with closing(store), pytest.raises((exits.FatalExit, OSError)) as kept:
        match operation:
            case "iterate":
                list(store.iterate(ColumnFamily.LOG))
            case "compact":
                store.compact(ColumnFamily.LOG, None, None)
            case "write":
                meet_the_damage(store.path)
                overwrite(store, put)
            case "sync record":
                monkeypatch.setattr(kv.system, "flush_drive_cache", meet_the_damage)
                overwrite(store, put)
    with closing(RocksKeyValue.open(tmp_path / "store")) as again:
        assert again.get(ColumnFamily.LOG, b"000") is not None
    assert kept.traceback


def test_a_disk_that_fails_while_the_store_closes_is_reported(tmp_path: Path) -> None:
    store = RocksKeyValue.create(tmp_path / "store")
    overwrite(store, PutOperation(ColumnFamily.LOG, b"key", b"value"))
    (tmp_path / "store").rename(tmp_path / "elsewhere")
    with pytest.raises(exits.FatalExit) as stopped:
        store.close()
    assert (stopped.value.code, stopped.value.reason) == (ExitCode.DISK, "store close failed")
    (tmp_path / "elsewhere").rename(tmp_path / "store")
    with closing(RocksKeyValue.open(tmp_path / "store")) as again:
        assert again.get(ColumnFamily.LOG, b"key") == b"value"


def test_a_checkpoint_is_an_independent_store(store: KeyValue, tmp_path: Path) -> None:
    overwrite(store, PutOperation(ColumnFamily.HEAD, b"a", b"then"))
    store.create_checkpoint(tmp_path / "copy")
    overwrite(store, PutOperation(ColumnFamily.HEAD, b"a", b"now"))
    place = tmp_path / "copy"
    copy = store.checkpoints[place] if isinstance(store, MemoryKeyValue) else RocksKeyValue.open(place)
    assert (copy.get(ColumnFamily.HEAD, b"a"), store.get(ColumnFamily.HEAD, b"a")) == (b"then", b"now")
    copy.close()


def test_a_checkpoint_has_neither_later_writes_nor_unfinished_tables(tmp_path):
    with closing(RocksKeyValue.create(tmp_path / "store")) as store:
        overwrite(store, PutOperation(ColumnFamily.HEAD, b"flushed", b""))
        store.flush()
        overwrite(store, PutOperation(ColumnFamily.HEAD, b"logged", b""))
        (store.path / "999999.sst").write_bytes(b"a compaction is writing this")
        files = store.begin_checkpoint(tmp_path / "copy")
        overwrite(store, PutOperation(ColumnFamily.HEAD, b"later", b""))
        store.flush()
        store.complete_checkpoint(files)
    assert not (files.path / "999999.sst").exists()
    with closing(RocksKeyValue.open(files.path)) as copy:
        assert [key for key, _ in copy.iterate(ColumnFamily.HEAD)] == [b"flushed", b"logged"]


def test_a_checkpoint_is_whole_although_files_change_while_they_are_linked(tmp_path, monkeypatch):
    link = os.link

    def flush_and_link(source, target):
        monkeypatch.setattr(os, "link", link)
        store.drop_write_ahead_logs()
        link(source, target)

    with closing(RocksKeyValue.create(tmp_path / "store")) as store:
        overwrite(store, PutOperation(ColumnFamily.HEAD, b"a", b"then"))
        monkeypatch.setattr(os, "link", flush_and_link)
        store.create_checkpoint(tmp_path / "copy")
    with closing(RocksKeyValue.open(tmp_path / "copy")) as copy:
        assert copy.get(ColumnFamily.HEAD, b"a") == b"then"


def test_a_failed_write_stops_the_node(tmp_path: Path) -> None:
    store = RocksKeyValue.create(tmp_path / "store")
    store.close()
    with pytest.raises(exits.FatalExit) as stop:
        store.write(KeyValueBatch(), sync=True)
    assert stop.value.code is ExitCode.DISK


def test_removed_records_leave_the_files_without_further_writes(tmp_path: Path) -> None:
    def size() -> int:
        return sum(file["size"] for file in store._db.live_files())

    entropy = SeededEntropy(1)
    keys = [number.to_bytes(8) for number in range(1_000)]
    with closing(RocksKeyValue.create(tmp_path / "store")) as store:
        written = KeyValueBatch()
        removed = KeyValueBatch()
        for key in keys:
            written.put(ColumnFamily.WAL, key, entropy.generate_token_bytes(500))
        for key in keys[:900]:
            removed.delete(ColumnFamily.WAL, key)
        for batch in (written, removed):
            store.write(batch, sync=False)
            store.flush()
        deadline = time.monotonic() + 60
        while size() > 100_000:
            assert time.monotonic() < deadline, "no compaction has run"
            time.sleep(0.01)
