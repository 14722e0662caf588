"""Cutting the log, and snapshots for nodes that need the removed entries. Uses whole nodes on virtual time."""

from typing import Any

import pytest

from cluster.node.parts import NodeIntervals
from cluster.raft.install import SnapshotInstaller
from cluster.raft.retention import LogRetentionLimits
from cluster.storage import layout
from cluster.storage.kv import ColumnFamily, KeyValueBatch
from cluster.storage.store import StateHashDivergence
from tests.helpers.raft.group import Group, Neighbours, NodeHost, NodeProcess, accepted

KEPT = 4
PACE = NodeIntervals(snapshot_entries=10, snapshot_seconds=0.5, snapshots_apart_seconds=0.1)
SHARED = (
    ColumnFamily.PROJECT,
    ColumnFamily.HEAD,
    ColumnFamily.LEDGER,
    ColumnFamily.WAL,
    ColumnFamily.DECISION,
    ColumnFamily.SUBMISSION,
    ColumnFamily.OUTBOX,
    ColumnFamily.REGISTRY,
)


def cutting(seed: int, **how: Any) -> Group:
    return Group(seed, keep=LogRetentionLimits(entries=KEPT), pace=PACE, **how)


def write(group: Group, count: int) -> None:
    leader = leading(group)
    for _ in range(count):
        accepted(group.propose(leader.name, group.load(leader.name)))


def left_behind(group: Group) -> NodeHost:
    """A follower that was down while the others made snapshots and removed the entries it lacks."""
    leader = group.leading()
    follower = next(host for host in group.live() if host is not leader)
    follower.kill()
    had = follower.journal.last_index
    write(group, 30)
    group.run_until(lambda: all(host.raft.first_index > had + 1 for host in group.live()), 60.0)
    return follower


def leading(group: Group) -> NodeHost:
    """Wait for a leader that can judge proposals. Other nodes may not be ready."""

    def found() -> NodeHost | None:
        leader = group.leader()
        return leader if isinstance(leader, NodeHost) and leader.node.health.unready_reason is None else None

    group.run_until(lambda: found() is not None)
    leader = found()
    assert leader is not None
    return leader


def rows(host: NodeHost) -> dict[ColumnFamily, list[tuple[bytes, bytes]]]:
    return {family: list(host.kv.iterate(family)) for family in SHARED}


def back(group: Group, follower: NodeHost, seconds: float = 60.0) -> None:
    """It has what the leader has, to the byte."""
    group.run_until(lambda: follower.alive and follower.node.health.unready_reason is None, seconds)
    group.converge()
    leader = group.leading()
    assert rows(follower) == rows(leader)


# --- the cut ----------------------------------------------------------------------------------------------------------


def test_every_log_is_cut_after_a_snapshot_and_keeps_entries_for_slower_peers() -> None:
    with cutting(1) as group:
        write(group, 40)
        group.run_until(lambda: all(host.raft.first_index > 1 for host in group.live()), 60.0)
        for host in group.live():
            newest = host.node.snapshots.newest_manifest
            assert newest is not None
            assert host.raft.first_index < newest.last_applied_index
            assert host.raft.first_index <= host.raft.applied_index - 1
            assert host.raft.last_index - host.raft.first_index + 1 >= KEPT
            assert len(list(host.kv.iterate(ColumnFamily.LOG))) == len(host.journal)


@pytest.mark.extended
@pytest.mark.parametrize("steps", range(1, 25, 3))
def test_a_kill_during_a_cut_does_not_damage_the_log(steps: int) -> None:
    """The node is killed at any write or send while snapshots are made and the log is cut."""
    with cutting(3) as group:
        write(group, 20)
        group.run(14.5)
        victim = group.live()[steps % 3]
        group.run_until(lambda: victim.node.snapshots.newest_manifest is not None, 5.0)
        victim.kill_within(steps)
        group.run_until(lambda: not victim.alive, 30.0)
        victim.start()
        assert victim.stopped is None
        back(group, victim)
        write(group, 5)
        back(group, victim)


@pytest.mark.extended
def test_stamps_keep_increasing_after_all_stamped_entries_were_cut() -> None:
    with cutting(4) as group:
        write(group, 20)
        group.run_until(lambda: all(host.raft.first_index > 1 for host in group.live()), 60.0)
        for _ in range(2 * KEPT):  # new terms begin with entries that carry no stamp
            leader = group.leading()
            leader.kill()
            group.leading()
            leader.start()
            group.converge()
        for host in group.live():
            host.set_wall_offset(-3_600_000_000)
        group.run(1.0)
        stamps = [host.raft._stamps._read_newest_stamp_us() for host in group.live()]
        assert stamps == [host.node.machine.position.stamp_us for host in group.live()]
        assert min(stamps) > 0


# --- the install ------------------------------------------------------------------------------------------------------


def test_a_follower_behind_the_cut_installs_the_snapshot_of_another_follower() -> None:
    with cutting(10, latency=(0.006, 0.01)) as group:  # a faster download could pass unseen
        follower = left_behind(group)
        promised = follower.journal.getCurrentTerm()
        incarnation = follower.journal.incarnation
        starts = follower.starts
        leader = group.leading()
        (donor,) = (host for host in group.live() if host is not leader)
        follower.start()
        group.run_until(lambda: donor.node.donor.active_download is not None)
        assert leader.node.donor.active_download is None
        back(group, follower)
        assert follower.starts == starts + 2, "one process to fetch, one to go on"
        assert (follower.journal.incarnation, follower.place.read_current_offer()) == (incarnation, None)
        assert follower.raft.first_index > 1 and follower.raft.term >= promised
        write(group, 5)
        back(group, follower)


def test_the_leader_keeps_leading_while_its_only_live_peer_installs() -> None:
    with cutting(12, bytes_per_second=20_000) as group:
        follower = left_behind(group)
        leader = group.leading()
        (other,) = (host for host in group.live() if host is not leader)
        term = leader.raft.term
        follower.start()
        group.run_until(lambda: follower.raft.leader == leader.name)
        other.kill()
        group.run_until(lambda: follower.node.installer.progress is not None)
        began = group.now
        starts = follower.starts
        while follower.starts == starts:
            group.run(0.1)
            assert (leader.is_leader(), leader.raft.term) == (True, term)
            assert group.now < began + 120.0
        assert group.now > began + 2.0, "that was no test: the snapshot came at once"
        other.start()
        back(group, follower)


@pytest.mark.extended
@pytest.mark.parametrize("steps", range(1, 12, 2))
def test_a_start_after_a_crash_at_any_write_of_an_install_repairs_it(
    steps: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    with cutting(14) as group:
        follower = left_behind(group)
        follower.start()
        group.run_until(lambda: follower.place.read_ready_manifest() is not None, 30.0)
        group.run_until(lambda: not follower.alive)

        def dying() -> NodeProcess:
            process = NodeProcess(follower)
            process.crash_points_left = steps
            return process

        with monkeypatch.context() as patched:
            patched.setattr(follower, "new_process", dying)
            follower.start()
        follower.kill()
        follower.start()
        back(group, follower)


@pytest.mark.extended
@pytest.mark.parametrize("victim", ["donor", "leader"])
def test_an_install_goes_on_although_another_node_dies(victim: str) -> None:
    with cutting(15, bytes_per_second=20_000) as group:
        follower = left_behind(group)
        leader = group.leading()
        (donor,) = (host for host in group.live() if host is not leader)
        follower.start()
        group.run_until(lambda: follower.node.installer.progress is not None)
        dies = donor if victim == "donor" else leader
        dies.kill()
        group.run(30.0)
        dies.start()
        back(group, follower, 120.0)


@pytest.mark.extended
def test_an_interrupted_transfer_resumes_when_the_link_returns() -> None:
    with cutting(16, bytes_per_second=10_000) as group:
        follower = left_behind(group)
        follower.start()
        group.run_until(lambda: follower.node.installer.progress is not None)
        group.run(1.0)
        progress = follower.node.installer.progress
        assert progress is not None
        received = progress.received
        assert "installing a snapshot" in follower.node.health.unready_reasons
        group.isolate(follower)
        group.run_until(lambda: follower.node.installer.progress is None)
        group.heal()
        group.run_until(lambda: follower.node.installer.progress is not None)
        resumed = follower.node.installer.progress
        assert resumed is not None
        assert resumed.received >= received
        back(group, follower, 120.0)


def test_a_damaged_snapshot_is_not_installed_but_that_of_another_member() -> None:
    with cutting(20) as group:
        follower = left_behind(group)
        (donor,) = (host for host in group.live() if host is not group.leading())
        index = donor.shelf.list_manifests()[-1].last_applied_index
        taken = donor.shelf.get_store_copy(index)
        key, value = next(iter(taken.iterate(ColumnFamily.HEAD)))
        taken._live.values[ColumnFamily.HEAD][key] = value[:-2] + bytes([value[-2] ^ 1]) + value[-1:]
        follower.start()
        group.run_until(lambda: donor.node.donor.active_download is not None)
        group.run_until(lambda: follower.place.read_ready_manifest() is not None, 60.0)
        assert donor.shelf.list_manifests()[-1].last_applied_index == index, "it still offers the damaged one"
        back(group, follower)


class Recovering(NodeProcess):
    """A process that only fetches a snapshot, as `swoosh serve` does if the state is known to be wrong."""

    def build(self) -> None:
        pass

    async def main(self) -> None:
        peers = [name for name in self.host.cluster.names if name != self.name]
        installer = SnapshotInstaller(peers, self.host.place, Neighbours(self.host), self.clock)
        await installer.replace_diverged_state(self.host.journal.first_index)


@pytest.mark.extended
def test_a_node_with_a_wrong_state_gets_a_new_one_and_keeps_its_log_and_vote(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    with cutting(21) as group:
        group.leading()  # the leader's own first proposal would race with the first write
        write(group, 25)
        group.run_until(lambda: all(host.raft.first_index > 1 for host in group.live()), 60.0)
        wrong = next(host for host in group.live() if host is not group.leading())
        write(group, 3)
        back(group, wrong)
        log = wrong.log()
        promised = (wrong.raft.term, wrong.journal.incarnation)
        wrong.node.store.mark_diverged(StateHashDivergence(3, "sha256-ours", "sha256-theirs"))
        batch = KeyValueBatch()
        row = next(iter(wrong.kv.iterate(ColumnFamily.HEAD)))
        batch.put(ColumnFamily.HEAD, row[0], b"wrong")
        wrong.kv.write(batch, sync=True)
        wrong.kill()
        with monkeypatch.context() as patched:
            patched.setattr(wrong, "new_process", lambda: Recovering(wrong))
            patched.setattr(group.network, "is_up", lambda a, b: True)
            wrong.start()
            group.run_until(lambda: wrong.place.read_ready_manifest() is not None)
            wrong.kill()
        wrong.start()
        assert wrong.log() == log[-len(wrong.log()) :]
        assert wrong.log()[-1] == log[-1]
        assert (wrong.journal.getCurrentTerm(), wrong.journal.incarnation) == promised
        assert wrong.kv.get(ColumnFamily.META, layout.DIVERGENCE_KEY) is None
        back(group, wrong)
