"""A leader that does not hear a majority steps down, whether it is cut off in one or both directions, or paused."""

import pytest

from cluster.raft.driver import CommitResult, NotLeader, Role
from tests.helpers.raft.raft_group import QUICK, Cluster, OurHost


def silence(group: Cluster, host: OurHost) -> None:
    """Drop all messages from this node. Links stay open, and it still gets all messages."""
    for peer in group.others(host):
        group.hold(host.name, peer.name)


@pytest.mark.parametrize("nodes", [3, 5])
def test_a_leader_that_hears_no_majority_steps_down_within_an_election_timeout(nodes: int) -> None:
    with Cluster(1, nodes=nodes, latency=QUICK) as group:
        leader = group.settled()
        heard = group.others(leader)[: nodes // 2 - 1]
        group.deafen(leader, *group.others(leader, *heard))
        group.run(group.timing.election_max - 0.2)
        assert leader.is_leader(), "a heartbeat or two may be lost"
        group.run(0.3)
        assert leader.raft.role is not Role.LEADER


@pytest.mark.slow
def test_a_leader_that_hears_a_bare_majority_keeps_leading() -> None:
    with Cluster(2, nodes=5, latency=QUICK) as group:
        leader = group.settled()
        term = leader.term()
        group.deafen(leader, *group.others(leader)[:2])
        group.run(10.0)
        assert (group.leader(), leader.term()) == (leader, term)


def test_a_leader_that_can_only_send_is_replaced_and_acknowledges_nothing() -> None:
    """Its heartbeats prevent an election until it steps down by itself. The others then elect a new leader."""
    with Cluster(3, latency=QUICK) as group:
        old = group.settled()
        group.deafen(old)
        old.propose(b"in doubt")
        reading = group.loop.create_task(old.raft.reads.confirm_leadership(old.clock.monotonic() + 5.0))
        group.run_until(lambda: any(host.is_leader() for host in group.others(old)), 5.0)
        assert not old.is_leader()
        assert reading.done()
        assert isinstance(reading.exception(), NotLeader)
        assert group.fates.get(b"in doubt") is not CommitResult.COMMITTED
        new = group.settled()
        new.propose(b"after")
        group.run_until(lambda: b"after" in group.acknowledged())
        group.heal()
        group.run(2.0)
        assert len({tuple(host.state()) for host in group.hosts.values()}) == 1
        assert group.acknowledged() <= set(new.state())


def test_a_leader_that_can_only_receive_is_replaced_and_learns_of_it() -> None:
    with Cluster(4, latency=QUICK) as group:
        old = group.settled()
        silence(group, old)
        group.run_until(lambda: any(host.is_leader() for host in group.others(old)), 5.0)
        group.run(0.1)
        assert old.raft.role is Role.FOLLOWER
        assert old.term() == group.highest_term()
        term = group.highest_term()
        group.run(5.0)
        assert group.highest_term() == term, "it cannot be heard, so it does not campaign either"
