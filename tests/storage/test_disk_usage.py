"""What takes a node's disk, measured on a real store."""

import os
from contextlib import closing

from cluster.storage.disk_usage import DiskCategory, measure_disk_usage
from cluster.storage.kv import ColumnFamily, KeyValueBatch, RocksKeyValue

KIB = 1024


def fill(kv, family, kib):
    batch = KeyValueBatch()
    for number in range(kib):
        batch.put(family, number.to_bytes(8), os.urandom(KIB))
    kv.write(batch, sync=False)


async def test_each_part_is_measured_and_shared_files_count_once(tmp_path):
    folders = {name: tmp_path / name for name in ("store", "snapshots", "history")}
    with closing(RocksKeyValue.create(folders["store"])) as kv:
        sizes = {
            ColumnFamily.WAL: 600,
            ColumnFamily.DECISION: 400,
            ColumnFamily.LEDGER: 300,
            ColumnFamily.PROJECT: 500,
            ColumnFamily.LOG: 800,
        }
        for family, kib in sizes.items():
            fill(kv, family, kib)
        unflushed = await measure_disk_usage(kv, **folders)
        assert unflushed.parts[DiskCategory.OTHER] > 2_600 * KIB and unflushed.parts[DiskCategory.RECORDS] == 0

        kv.flush()
        folders["snapshots"].mkdir()
        for name in ("1", "2"):
            kv.create_checkpoint(folders["snapshots"] / name)
        shared = (await measure_disk_usage(kv, **folders)).parts[DiskCategory.SNAPSHOTS]
        assert shared < 600 * KIB, "only their small files; the tables are the store's"

        (folders["snapshots"] / "1" / "compacted.sst").write_bytes(os.urandom(200 * KIB))
        os.link(folders["snapshots"] / "1" / "compacted.sst", folders["snapshots"] / "2" / "compacted.sst")
        (folders["history"] / "0-0").mkdir(parents=True)
        (folders["history"] / "0-0" / "state.gz").write_bytes(os.urandom(100 * KIB))
        usage = await measure_disk_usage(kv, **folders)

    parts = usage.parts | {DiskCategory.SNAPSHOTS: usage.parts[DiskCategory.SNAPSHOTS] - shared, DiskCategory.OTHER: 0}
    hundreds = {part: round(size / KIB / 100) for part, size in parts.items()}
    assert hundreds == {"records": 10, "keys": 3, "state": 5, "log": 8, "snapshots": 2, "history": 1, "other": 0}
    assert 2_600 * KIB < usage.live_bytes < 2_750 * KIB
