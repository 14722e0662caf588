"""The log that a leader keeps for a slow follower gives way before the leader's disk is too low for writes."""

import random
from contextlib import closing

from cluster.raft.retention import LogRetentionLimits
from cluster.storage import layout
from cluster.storage.history import History
from cluster.storage.kv import ColumnFamily, KeyValueBatch, RocksKeyValue
from cluster.storage.purge import DiskErasurePurger
from tests.helpers.raft.group import Group, accepted


def test_a_leader_whose_disk_fills_up_stops_waiting_for_a_follower_and_frees_the_space(monkeypatch):
    with Group(seed=1, keep=LogRetentionLimits(entries=2)) as group:
        leader = group.leading()
        node = leader.node
        slow = next(host for host in group.live() if host is not leader)
        slow.kill()
        accepted(group.propose(leader.name, group.create("first")))
        needed = node.raft.last_index
        node.raft.retention.retain_log_for_peer(slow.name, needed)
        for number in range(8):
            accepted(group.propose(leader.name, group.create(f"p{number}")))
        node.snapshots.request_urgent_snapshot()
        group.run_until(lambda: node.snapshots.verified > needed + 7, 60)
        group.run(3)
        assert node.raft.first_index == needed
        compactions = []

        async def compact_log(_self, _has_room_for):
            compactions.append((node.raft.first_index, node.snapshots.list_manifests()))

        monkeypatch.setattr(type(node._parts.purger), "compact_log", compact_log)
        leader.free_bytes = 400 << 20
        group.run(6)
        [(first_index, snapshots)] = compactions
        assert first_index > needed + 5 and snapshots == [], "snapshots would keep the deleted files"
        assert node.snapshots.newest_manifest is not None
        accepted(group.propose(leader.name, group.create("last")))
        slow.start()
        group.converge()


async def test_the_files_of_deleted_entries_are_freed_without_further_writes(tmp_path):
    with closing(RocksKeyValue.create(tmp_path / "store")) as store:
        batch = KeyValueBatch()
        for index in range(40):
            batch.put(ColumnFamily.LOG, layout.encode_number_key(index), random.Random(index).randbytes(50_000))
        store.write(batch, sync=False)
        store.flush()
        batch = KeyValueBatch()
        batch.delete_range(ColumnFamily.LOG, b"", layout.encode_number_key(38))
        store.write(batch, sync=False)
        await DiskErasurePurger(store, tmp_path, tmp_path, History(tmp_path)).compact_log(lambda size: True)
        assert store.size(ColumnFamily.LOG).tables < 150_000
        assert len(list(store.iterate(ColumnFamily.LOG))) == 2
