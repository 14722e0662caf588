"""A group that has nothing to do says little, and still notices at once when there is news or the leader is gone."""

from cluster.raft.driver import RaftTiming
from tests.helpers.raft.raft_group import QUICK, Cluster, OurHost


def test_a_quiet_group_says_little(group: Cluster, leader: OurHost) -> None:
    group.run(1.0)
    before = group.messages
    group.run(10.0)
    heartbeats = 2 * 6
    questions_for_the_time = 6 * 2
    assert group.messages - before <= 10 * 2 * (heartbeats + questions_for_the_time), "each has one answer"
    assert group.leader() is leader


def test_followers_learn_within_a_heartbeat_what_is_committed(group: Cluster, leader: OurHost) -> None:
    for number in range(10):
        group.run(0.5 + number / 100)
        leader.propose(b"%d" % number)
        group.run_until(lambda number=number: b"%d" % number in group.acknowledged())  # type: ignore[misc]
        group.run(group.timing.heartbeat + max(QUICK))
        assert {len(host.state()) for host in group.hosts.values()} == {number + 1}


def test_a_quiet_leader_that_dies_is_replaced_as_soon_as_a_busy_one() -> None:
    for seed in range(10):
        with Cluster(seed, latency=QUICK) as group:
            leader = group.elected()
            group.run(2.0)
            leader.kill()
            group.run_until(lambda group=group: group.leader() is not None, 1.5)  # type: ignore[misc]


def test_three_heartbeats_fit_into_every_election_timeout() -> None:
    assert 3 * RaftTiming().idle_heartbeat_seconds <= RaftTiming().election_min
    assert RaftTiming(election_min=3.0).idle_heartbeat_seconds == RaftTiming().idle_heartbeat_seconds, (
        "others may still have the default"
    )
    assert RaftTiming(heartbeat=0.9, election_min=3.0).idle_heartbeat_seconds == 0.9
    assert RaftTiming(heartbeat=0.01, election_min=0.06).idle_heartbeat_seconds == 0.02
