"""The behaviour of a node whose disk is slow, hangs or fails.

The group asserts for every message that no acknowledgement and no vote is sent before it is on disk.
"""

import itertools
import math
from collections.abc import Callable
from typing import Any

import pytest

from cluster.raft import slow_disk
from cluster.raft.driver import CommitResult, Role
from cluster.runtime.exits import ExitCode
from cluster.storage.kv import ColumnFamily
from tests.helpers.raft.raft_group import APPLIED, QUICK, Cluster, OurHost


def always(seconds: float) -> Callable[[], float]:
    return lambda: seconds


def once(seconds: float) -> Callable[[], float]:
    """One slow sync, then only fast ones."""
    left = itertools.chain([seconds], itertools.repeat(0.0))
    return lambda: next(left)


def sent_by(host: OurHost, kind: str) -> list[dict[str, Any]]:
    """The messages of one kind that this node sends from now on."""
    sent: list[dict[str, Any]] = []
    check = host.check_durable

    def note(message: dict[str, Any]) -> None:
        if message["type"] == kind:
            sent.append(message)
        check(message)

    host.check_durable = note  # type: ignore[method-assign]
    return sent


# --- slow -------------------------------------------------------------------------------------------------------------


def test_a_follower_with_a_slow_disk_sends_all_answers_in_order_after_the_sync(group: Cluster, leader: OurHost) -> None:
    slow = group.others(leader)[0]
    answers = sent_by(slow, "next_node_idx")
    slow.get_sync_seconds = once(0.3)
    leader.propose(b"a")
    group.run_until(lambda: b"a" in group.acknowledged())
    assert slow.raft.disk_stall_seconds is not None
    applied = slow.machine.applied
    answers[:] = []
    leader.propose(b"b")
    group.run_until(lambda: b"b" in group.acknowledged())
    group.run(0.1)
    assert (slow.machine.applied, answers) == (applied, []), "its core is frozen"
    group.run(0.4)
    assert slow.raft.disk_stall_seconds is None
    assert slow.state() == leader.state() == [b"a", b"b"]
    acknowledged = [answer["next_node_idx"] for answer in answers if answer["success"]]
    assert acknowledged == sorted(acknowledged)


def test_a_node_notices_the_end_of_a_sync_without_a_signal(group: Cluster, leader: OurHost) -> None:
    """The signal of the writer thread can get lost between two writes."""
    slow = group.others(leader)[0]
    slow.journal.on_written = lambda: None
    slow.get_sync_seconds = once(0.3)
    leader.propose(b"a")
    group.run_until(lambda: slow.raft.disk_stall_seconds is not None)
    group.run_until(lambda: slow.raft.disk_stall_seconds is None, 1.0)
    group.run_until(lambda: slow.state() == [b"a"], 1.0)


@pytest.mark.slow
@pytest.mark.parametrize("seconds", [0.03, 0.2, 0.4])
def test_a_leader_with_a_slow_disk_keeps_leading(group: Cluster, leader: OurHost, seconds: float) -> None:
    """Every sync is slow, but heartbeats and commits go on."""
    term = leader.term()
    leader.get_sync_seconds = always(seconds)
    for number in range(10):
        leader.propose(b"w%d" % number)
        group.run_until(lambda number=number: b"w%d" % number in group.acknowledged())  # type: ignore[misc]
        group.run(0.3)
    assert (group.leader(), group.highest_term()) == (leader, term)


def test_heartbeats_during_a_slow_sync_commit_no_new_entries(group: Cluster, leader: OurHost) -> None:
    leader.get_sync_seconds = always(0.4)
    sent = sent_by(leader, "append_entries")
    leader.propose(b"w")
    group.run_until(lambda: leader.raft.disk_stall_seconds is not None)
    durable = leader.journal.durable_index
    sent[:] = []
    group.run(0.3)
    assert len(sent) >= 2 * 4, "to both followers, every 50 ms"
    assert not any(append["entries"] for append in sent)
    assert max(append["commit_index"] for append in sent) <= durable
    assert b"w" not in group.acknowledged(), "on two disks, but not on that of the one who counts itself"
    group.run(0.5)
    assert b"w" in group.acknowledged()


def test_a_leader_that_cannot_write_stops_sending_and_is_replaced() -> None:
    with Cluster(4, latency=QUICK) as group:
        old = group.settled()
        old.get_sync_seconds = once(4.0)
        sent = sent_by(old, "append_entries")
        old.propose(b"in doubt")
        group.run(0.6)
        sent.clear()
        group.run_until(lambda: any(host.is_leader() for host in group.others(old)), 3.0)
        assert sent == []
        new = group.settled()
        assert new is not old
        new.propose(b"by the new one")
        group.run_until(lambda: b"by the new one" in group.acknowledged())
        assert (old.raft.role, old.raft.disk_stall_seconds is None) == (Role.LEADER, False), (
            "it knows nothing of it yet"
        )
        group.run(5.0)
        assert (old.raft.role, old.raft.disk_stall_seconds) == (Role.FOLLOWER, None)
        assert {tuple(host.state()) for host in group.hosts.values()} == {(b"in doubt", b"by the new one")}
        assert group.fates[b"in doubt"] in (CommitResult.COMMITTED, CommitResult.UNKNOWN)


def test_no_entry_is_applied_during_a_write(group: Cluster, leader: OurHost) -> None:
    slow = group.others(leader)[0]
    group.hold(slow.name, leader.name)  # so it gets the next entry late, when that is committed
    leader.propose(b"a")
    group.run_until(lambda: b"a" in group.acknowledged())
    slow.get_sync_seconds = once(0.4)
    leader.propose(b"b")
    group.run_until(lambda: b"b" in group.acknowledged())
    group.release(slow.name, leader.name)
    group.run_until(lambda: slow.raft.disk_stall_seconds is not None)
    assert slow.core().raftCommitIndex > slow.machine.applied, "what came with the entry commits it"
    applied = slow.machine.applied
    slow.run(lambda: slow.core().doTick(0.0))
    assert slow.machine.applied == applied
    group.run(0.6)
    assert slow.state() == [b"a", b"b"]


def test_a_group_of_one_with_a_slow_disk_acknowledges_only_synced_entries() -> None:
    for seed in range(10):
        with Cluster(seed, nodes=1) as group:
            alone = group.settled()
            alone.get_sync_seconds = always(0.3)
            alone.propose(b"w")
            group.run_until(lambda: b"w" in group.acknowledged())
            alone.kill()
            alone.start()
            group.settled()
            assert alone.state() == [b"w"]


def test_a_leader_answers_reads_during_a_slow_sync_with_what_is_committed(group: Cluster, leader: OurHost) -> None:
    leader.get_sync_seconds = once(0.4)
    leader.propose(b"w")
    group.run_until(lambda: leader.raft.disk_stall_seconds is not None)
    reading = group.loop.create_task(leader.raft.reads.confirm_leadership(leader.clock.monotonic() + 5.0))
    group.run(0.2)
    assert reading.result() == leader.machine.applied == leader.journal.durable_index < leader.raft.last_index


@pytest.mark.parametrize(("seconds", "moves"), [(0.05, True), (0.4, True), (math.inf, False)])
def test_a_hand_over_waits_for_the_disk_but_not_for_ever(
    group: Cluster, leader: OurHost, seconds: float, moves: bool
) -> None:
    """A busy leader has a sync under way most of the time."""
    leader.get_sync_seconds = once(seconds)
    leader.propose(b"w")
    group.run_until(lambda: leader.raft.disk_stall_seconds is not None)
    began = group.now
    assert group.wait(leader.raft.transfer_leadership(None)) is moves
    assert group.now - began < group.timing.election_max + 0.1


# --- waiting messages -------------------------------------------------------------------------------------------------


def test_messages_of_an_ended_link_are_not_answered_on_the_next_one(group: Cluster, leader: OurHost) -> None:
    slow = group.others(leader)[0]
    answers = sent_by(slow, "next_node_idx")
    slow.get_sync_seconds = once(0.4)
    leader.propose(b"a")
    group.run_until(lambda: slow.raft.disk_stall_seconds is not None)
    group.run(0.1)
    answers.clear()
    group.network.reset_link(leader.name, slow.name)
    group.network.connect(leader.name, slow.name)
    group.hold(leader.name, slow.name)
    group.run(0.5)
    assert (slow.raft.disk_stall_seconds, answers) == (None, []), "the next link has carried nothing yet"
    group.release(leader.name, slow.name)
    group.run(0.5)
    assert slow.state() == leader.state() == [b"a"]


def test_the_number_of_waiting_messages_per_peer_is_limited(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(slow_disk, "HELD_BYTES_MAX", 1_000)
    with Cluster(8, latency=QUICK) as group:
        leader = group.settled()
        slow = group.others(leader)[0]
        resets: list[str] = []
        reset = slow.transport.close_link
        slow.transport.close_link = slow.raft._stall._reset = lambda peer: (resets.append(peer), reset(peer))  # type: ignore
        slow.get_sync_seconds = once(0.4)
        for number in range(8):
            leader.propose(b"%d" % number)
            group.run(0.04)
        assert resets
        assert set(resets) == {leader.name}
        group.run(1.0)
        assert slow.state() == leader.state()


def test_a_hello_counts_only_batches_that_are_on_disk(group: Cluster, leader: OurHost) -> None:
    """If a power cut removed a reported batch, this node would look as if its disk had been restored to an older
    state."""
    slow = group.others(leader)[0]
    before = slow.raft.build_local_hello().barrier_seq
    slow.get_sync_seconds = once(0.4)
    leader.propose(b"a")
    group.run_until(lambda: slow.raft.disk_stall_seconds is not None)
    assert slow.raft.build_local_hello().barrier_seq == before
    group.run(0.5)
    assert slow.raft.build_local_hello().barrier_seq > before


# --- the end ----------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("seconds", [0.0, 0.3])
def test_a_failed_sync_is_never_tried_again(group: Cluster, leader: OurHost, seconds: float) -> None:
    """After a failed fsync the kernel may have dropped the pages, so a successful second one proves nothing."""
    syncs = 0

    def sync_seconds() -> float:
        nonlocal syncs
        syncs += 1
        return seconds

    leader.get_sync_seconds = sync_seconds
    leader.sync_fails = True
    durable = leader.journal.durable_index
    leader.propose(b"w")
    group.run(1.0)
    assert leader.stopped is not None and leader.stopped.code is ExitCode.DISK
    assert syncs == 1
    assert b"w" not in group.acknowledged()
    assert int.from_bytes(leader.kv.durable_tables.get_last_key(ColumnFamily.LOG) or b"") == durable
    successor = group.settled()
    successor.propose(b"x")
    group.run_until(lambda: b"x" in group.acknowledged())


@pytest.mark.slow
def test_a_node_starts_normally_on_a_slow_disk(group: Cluster, leader: OurHost) -> None:
    """A start writes and syncs a boot counter. That sync ends before the node takes part."""
    slow = group.others(leader)[0]
    for number in range(200):
        leader.propose(b"%03d" % number)
        group.run(0.01)
    group.run(1.0)
    slow.kill()
    slow.kv._live.values[ColumnFamily.META].pop(APPLIED)  # so that it applies everything again
    slow.kv._disk.values[ColumnFamily.META].pop(APPLIED, None)
    slow.get_sync_seconds = once(0.5)
    slow.start()
    group.run(1.0)
    assert slow.stopped is None
    assert slow.state() == leader.state()


def test_a_group_of_one_waits_for_the_disk_when_it_commits_its_first_entry() -> None:
    """It commits that entry in the same tick in which it is elected."""
    with Cluster(12, nodes=1) as group:
        alone = group.settled()
        alone.kill()
        alone.get_sync_seconds = always(0.5)
        alone.start()
        group.run_until(alone.is_leader)
        assert alone.raft.commit_index <= alone.journal.durable_index
