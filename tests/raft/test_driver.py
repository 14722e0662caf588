"""`Raft` as the node uses it: outcomes of proposals, durability, time, and restarts."""

import itertools

import pytest
from msgspec.structs import replace

from cluster.raft import driver
from cluster.raft.driver import CommitResult, Role
from cluster.raft.interfaces import ProposalCallback
from cluster.runtime.exits import ExitCode
from cluster.storage.kv import ColumnFamily, KeyValueBatch
from tests.helpers.raft.raft_group import APPLIED, IDENTITY, QUICK, STAMP, Cluster, OurHost

SECOND_US = 1_000_000


def stamps_of(host: OurHost) -> list[int]:
    return [STAMP.unpack_from(payload)[0] for _, payload in host.kv.iterate(ColumnFamily.HEAD)]


def claim_applied(host: OurHost, index: int) -> None:
    """Change the state of a stopped node so that it claims to hold the entries up to `index`."""
    batch = KeyValueBatch()
    batch.put(ColumnFamily.META, APPLIED, index.to_bytes(8))
    host.kv.write(batch, sync=True)


def note_positions(host: OurHost, positions: list[tuple[int, int | None]]) -> None:
    """Record, each time this node is asked for an entry, its term as leader and the term of its last applied entry."""
    next_entry = host.machine.build_next_entry

    def asked(term: int, stamp: int) -> tuple[bytes, ProposalCallback] | None:
        positions.append((term, host.journal.get_term_at_index(host.machine.applied)))
        return next_entry(term, stamp)

    host.machine.build_next_entry = asked  # type: ignore[method-assign]


# --- outcomes ---------------------------------------------------------------------------------------------------------


def test_a_new_leader_applies_all_committed_entries_before_it_judges_proposals() -> None:
    """Otherwise it would judge proposals on an old state, and refuse them for reasons that no longer hold."""
    for seed in range(5):
        with Cluster(seed, latency=QUICK) as group:
            first = group.settled()
            first.propose(b"w")
            group.run_until(lambda: b"w" in group.acknowledged())
            first.kill()
            judged_on: list[tuple[int, int | None]] = []
            for other in group.others(first):
                note_positions(group.hosts[other.name], judged_on)
                other.propose(b"next")
            group.run_until(lambda: b"next" in group.acknowledged())
            assert judged_on
            assert all(leads_in == applied for leads_in, applied in judged_on), judged_on


def test_an_entry_overwritten_by_the_next_leader_is_refused(group: Cluster) -> None:
    deposed = group.settled()
    group.isolate(deposed)
    deposed.propose(b"ghost", at_once=True)
    group.run_until(lambda: any(host.is_leader() for host in group.others(deposed)))
    assert b"ghost" not in group.fates, "not known yet, so not said yet"
    successor = next(host for host in group.others(deposed) if host.is_leader())
    successor.propose(b"w")
    group.run(0.5)
    group.heal()
    group.run(2.0)
    assert group.fates == {b"ghost": CommitResult.REFUSED, b"w": CommitResult.COMMITTED}


def test_an_entry_kept_by_the_next_leader_is_committed(group: Cluster, leader: OurHost) -> None:
    group.deafen(leader)
    leader.propose(b"w", at_once=True)
    group.run_until(lambda: any(host.is_leader() for host in group.others(leader)))
    group.heal()
    group.run(2.0)
    assert group.fates == {b"w": CommitResult.COMMITTED}


def test_a_proposal_in_flight_when_the_node_stops_is_unknown(group: Cluster, leader: OurHost) -> None:
    group.isolate(leader)
    leader.propose(b"w", at_once=True)
    group.wait(leader.raft.stop())
    assert group.fates == {b"w": CommitResult.UNKNOWN}


def test_one_entry_at_a_time_waits_for_a_commit(group: Cluster, leader: OurHost) -> None:
    committed = leader.raft.commit_index
    for number in range(100):
        leader.propose(b"w%d" % number)
    group.run(0.001)
    assert leader.raft.last_index - committed == 1
    group.run(5.0)
    assert len(group.acknowledged()) == 100


def test_a_fault_in_regular_work_stops_the_node(monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(peer: str) -> None:
        raise MemoryError(peer)

    with Cluster(5) as group:
        leader = group.settled()
        monkeypatch.setattr(leader.raft._skew, "send_clock_probe", fail)
        group.run(2.0)
        assert leader.stopped and leader.stopped.code is ExitCode.MEMORY


def test_an_entry_too_large_for_one_message_stops_the_node(group: Cluster, leader: OurHost) -> None:
    leader.propose(bytes(512 << 10))
    group.run(0.1)
    assert leader.stopped and leader.stopped.code is ExitCode.BUG


def test_a_follower_proposes_nothing(group: Cluster, follower: OurHost) -> None:
    follower.propose(b"w")
    group.run(1.0)
    assert len(follower.machine.queue) == 1


# --- restarts ---------------------------------------------------------------------------------------------------------


def test_a_restart_applies_only_the_entries_missing_in_the_store(group: Cluster, leader: OurHost) -> None:
    """The recorder asserts that indices come in order and only once, across all restarts of a store."""
    for number in range(100):
        leader.propose(b"w%d" % number)
    group.run(3.0)
    follower = group.others(leader)[0]
    for _ in range(5):
        follower.kill()
        applied = int.from_bytes(follower.kv.get(ColumnFamily.META, APPLIED) or b"")
        assert applied > 0
        follower.start()
        group.run(0.001)
        assert follower.raft.commit_index >= follower.raft.applied_index >= applied
        group.run(2.0)
        assert follower.state() == leader.state()


def test_a_long_replay_pauses_for_other_tasks() -> None:
    with Cluster(11, nodes=1) as group:
        alone = group.settled()
        for number in range(200):
            alone.propose(b"w%d" % number)
        group.run_until(lambda: len(group.acknowledged()) == 200)
        alone.kill()
        claim_applied(alone, 0)
        alone.start()
        seen: list[int] = []
        group.loop.call_soon(lambda: seen.append(alone.machine.applied))
        group.run(0.0)
        assert seen == [driver.ENTRIES_PER_SLICE]
        alone.run(alone.raft.request_tick)  # somebody asks for a read meanwhile
        group.run_until(lambda: alone.machine.applied >= 200)


@pytest.mark.parametrize("applied", [9, 1000], ids=["begins after it", "ends before it"])
def test_a_log_that_does_not_reach_the_state_is_refused(group: Cluster, leader: OurHost, applied: int) -> None:
    for number in range(20):
        leader.propose(b"w%d" % number)
    group.run_until(lambda: len(group.acknowledged()) == 20)
    leader.journal.delete_entries_before(10)
    leader.journal.sync_changes_blocking()
    leader.kill()
    claim_applied(leader, applied)
    leader.start()
    assert leader.stopped and leader.stopped.code is ExitCode.DAMAGED


def test_an_entry_that_would_be_applied_twice_stops_the_node(group: Cluster, leader: OurHost) -> None:
    """The consensus library must never do that."""
    follower = group.others(leader)[0]
    leader.propose(b"once")
    group.run(0.5)
    follower.raft._core._applied -= 1
    leader.propose(b"more")
    group.run(0.5)
    assert follower.stopped and follower.stopped.code is ExitCode.BUG


def test_an_idle_journal_is_synced_every_minute_and_the_witness_at_the_end(monkeypatch: pytest.MonkeyPatch) -> None:
    with Cluster(12, nodes=1) as group:
        alone = group.settled()
        journal_syncs: list[float] = []
        witness_syncs: list[float] = []
        alone.journal.record_sync_seconds = journal_syncs.append
        monkeypatch.setattr(alone.witness, "sync", lambda: witness_syncs.append(group.now))
        group.run(driver.IDLE_SYNC_SECONDS)
        assert len(journal_syncs) == 1
        group.wait(alone.raft.stop())
        assert len(witness_syncs) == 1


def test_a_deposed_leader_keeps_no_log_for_its_peers() -> None:
    with Cluster(12) as group:
        leader = group.settled()
        slow, _ = group.others(leader)
        group.isolate(slow)
        leader.propose(b"x")
        group.run(0.5)
        leader.raft.retention.retain_log_for_peer(slow.raft.me, leader.raft.last_index)
        assert leader.raft.retention.list_active_leases()
        assert group.wait(leader.raft.transfer_leadership(None))
        assert leader.raft.retention.list_active_leases() == {}


# --- time -------------------------------------------------------------------------------------------------------------


def test_stamps_increase_strictly_across_leaders_and_clock_changes() -> None:
    with Cluster(10, wall_offsets_us=(0, 200_000, -200_000), latency=QUICK) as group:
        leader = group.settled()
        for name in ("n1", "n2", "n0", "n1", "n2"):
            if leader.name != name:
                assert group.wait(leader.raft.transfer_leadership(name))
                leader = group.hosts[name]
                group.run_until(leader.is_leader, 0.1)
            for number in range(10):
                leader.propose(b"%s/%d" % (name.encode(), number))
            group.run(0.05)
        group.run(0.5)
        stamps = stamps_of(leader)
        assert len(stamps) == 50
        assert all(earlier < later for earlier, later in itertools.pairwise(stamps))


def test_a_leader_with_a_wrong_clock_hands_over_and_writes_no_entries(group: Cluster, leader: OurHost) -> None:
    leader.propose(b"before")
    group.run(0.5)
    leader.set_wall_offset(3600 * SECOND_US)
    group.run(0.6)
    leader.propose(b"an hour ahead")
    group.run(1.0)
    assert not leader.is_leader()
    assert not leader.raft.are_clocks_in_agreement
    successor = group.settled()
    successor.propose(b"after")
    group.run(0.5)
    assert successor.state() == [b"before", b"after"]
    first, second = stamps_of(successor)
    assert second - first < 10 * SECOND_US
    assert successor.raft.are_clocks_in_agreement


def test_a_node_with_a_wrong_clock_campaigns_after_the_others() -> None:
    for seed in range(5):
        with Cluster(seed, wall_offsets_us=(3600 * SECOND_US, 0, 0)) as group:
            group.run(1.5)
            for _ in range(3):
                leader = group.settled()
                assert leader.name != "n0"
                leader.kill()
                leader.start()
                group.run(2.0)
            assert all(role is not Role.LEADER for role, _, _ in group.hosts["n0"].machine.roles)


def test_a_node_with_a_wrong_clock_campaigns_if_no_other_node_can_win() -> None:
    """Five nodes. Of those still running, only this one has all committed entries. It leads, replicates, and hands
    over."""
    with Cluster(20, nodes=5, latency=QUICK) as group:
        holder = group.settled()
        first, second, third, fourth = group.others(holder)
        for absent in (first, second):
            absent.kill()
        holder.propose(b"w")
        group.run(0.5)
        holder.kill()
        for absent in (third, fourth):
            absent.kill()
        holder.wall_offset_us = 3600 * SECOND_US
        for host in (holder, first, second):
            host.start()
        group.run(10.0)
        leader = group.settled()
        assert leader in (first, second)
        assert leader.state() == [b"w"]


def test_a_suspended_node_campaigns_if_no_other_node_can_win() -> None:
    """Only it and a dead node have the newest committed entry. It leads, replicates, and hands over."""
    with Cluster(17, latency=QUICK) as group:
        dead = group.settled()
        suspended, behind = group.others(dead)
        suspended.run(lambda: suspended.raft.suspend_applying_and_serving("it does not know the chart in force"))
        group.hold(dead.name, behind.name)
        dead.propose(b"w")
        group.run_until(lambda: b"w" in group.acknowledged())
        dead.kill()
        group.release(dead.name, behind.name)
        group.run_until(behind.is_leader)
        assert not group.lost()


def test_two_nodes_whose_clocks_differ_write_with_the_stamps_of_the_slower_one() -> None:
    """The faster one leads at first. The slower one would refuse its stamps, and nobody knows which clock is wrong."""
    with Cluster(13, wall_offsets_us=(0, 0, -5 * SECOND_US), latency=QUICK) as group:
        fast = group.settled()
        slow = group.hosts["n2"]
        fast.propose(b"before")
        group.run(1.0)
        group.others(fast, slow)[0].kill()
        group.run_until(slow.is_leader)
        slow.propose(b"w")
        group.run_until(lambda: b"w" in group.acknowledged())
        term = group.highest_term()
        group.run(10.0)
        assert slow.is_leader() and slow.term() == term, "leadership stays"


def test_followers_refuse_a_new_entry_stamped_far_ahead_of_their_clocks(group: Cluster, leader: OurHost) -> None:
    """A leader that writes stamps ten years ahead cannot commit, and is replaced. Its own check is turned off here."""
    leader.raft._skew._limit_us = 2**62
    leader.set_wall_offset(10 * 365 * 86400 * SECOND_US)
    leader.propose(b"from the future", at_once=True)
    group.run(0.3)
    assert all(host.raft.last_index < leader.raft.last_index for host in group.hosts.values() if host is not leader)
    group.run(4.0)
    successor = group.settled()
    assert successor is not leader
    successor.propose(b"now")
    group.run(0.5)
    assert successor.state() == [b"now"]
    assert group.fates[b"from the future"] is CommitResult.REFUSED


def test_a_follower_with_a_slow_clock_only_delays_its_own_newest_entries() -> None:
    """A follower five seconds behind refuses new entries, and accepts them once the others have committed them."""
    with Cluster(13, wall_offsets_us=(0, 0, -5 * SECOND_US), latency=QUICK) as group:
        leader = group.settled()
        assert leader.name != "n2"
        for number in range(50):
            leader.propose(b"%d" % number)
        group.run(3.0)
        assert len(group.acknowledged()) == 50
        assert group.leader() is leader
        slow = group.hosts["n2"]
        assert slow.state() == leader.state()


def test_a_leader_that_knows_too_few_clocks_writes_no_entries(group: Cluster, leader: OurHost) -> None:
    for peer in group.others(leader):
        leader.raft._skew.forget(peer.name)
    assert leader.raft.are_clocks_in_agreement, "a lost majority is no fault of a clock"
    leader.propose(b"w")
    group.run(0.001)
    assert len(leader.machine.queue) == 1
    group.run(1.0)
    assert b"w" in group.acknowledged()


def test_a_clock_behind_the_newest_stamp_counts_as_wrong() -> None:
    with Cluster(15, nodes=1) as group:
        alone = group.settled()
        alone.propose(b"w")
        group.run(0.2)
        assert alone.raft.are_clocks_in_agreement
        alone.set_wall_offset(-10 * SECOND_US)
        assert not alone.raft.are_clocks_in_agreement


# --- what there is to see ---------------------------------------------------------------------------------------------


def test_every_member_is_told_who_leads(group: Cluster, leader: OurHost) -> None:
    for host in group.hosts.values():
        assert host.raft.leader == leader.name
        role = Role.LEADER if host is leader else Role.FOLLOWER
        assert host.machine.roles[-1] == (role, leader.term(), leader.name)
    leader.kill()
    group.run(3.0)
    assert group.settled().machine.roles[-1][0] is Role.LEADER


def test_peers_and_quorum_as_the_leader_sees_them(group: Cluster, leader: OurHost) -> None:
    gone, present = group.others(leader)
    leader.propose(b"w")
    group.run(0.5)
    gone.kill()
    leader.propose(b"w2")
    group.run(2.0)
    seen = {peer.id: peer for peer in leader.raft.list_peer_statuses()}
    here = seen[present.name]
    assert (here.reachable, here.match_index, here.lag, here.counts) == (True, leader.raft.last_index, 0, True)
    assert not seen[gone.name].reachable
    assert (seen[gone.name].last_contact_ms or 0) > 1000
    assert leader.raft.has_quorum_contact()
    present.kill()
    group.run(2.0)
    assert not leader.raft.has_quorum_contact()


def test_a_hello_of_another_cluster_or_configuration_is_refused(group: Cluster) -> None:
    node = group.hosts["n0"].raft
    hello = group.hosts["n1"].raft.build_local_hello()
    assert node.on_hello("n1", hello) is None
    for name, other in (("cluster_id", "x"), ("genesis_hash", "x"), ("config_epoch", 2), ("member_set_hash", "x")):
        refusal = node.on_hello("n1", replace(hello, **{name: other}))
        assert refusal is not None and name in refusal
    assert node.on_hello("n2", hello) is not None, "a certificate of n2, a hello of n1"
    assert node.on_hello("n7", replace(hello, node="n7")) is not None
    assert hello.cluster_id == IDENTITY.cluster_id


def test_nothing_runs_after_stop(group: Cluster, leader: OurHost) -> None:
    group.wait(leader.raft.stop())
    sent = group.messages
    leader.raft.request_tick()
    group.run(0.01)
    assert leader.journal.durable_index == leader.journal.last_index
    assert group.messages >= sent
    with pytest.raises(Exception, match="is stopping"):
        group.wait(leader.raft.reads.wait_until_caught_up(leader.clock.monotonic() + 0.1))
