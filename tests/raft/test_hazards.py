"""Schedules on which PySyncObj as released loses entries, repeats them, or loses its leader for ever."""

import pytest

from cluster.raft.driver import RaftTiming
from cluster.runtime.exits import ExitCode
from tests.helpers.raft.raft_group import CALM, QUICK, Cluster, OurHost


def kill_the_leader_of_a_lagging_group(seed: int) -> tuple[int, int]:
    """Three nodes, one lagging; a burst of proposals; the leader dies in the middle. (lost, divergences)."""
    with Cluster(seed, latency=QUICK) as group:
        leader = group.elected()
        group.run(1.0)
        laggard = group.others(leader)[1]
        group.isolate(laggard)
        group.run(0.2)
        proposed = 0

        def burst(count: int, pause: float) -> None:
            nonlocal proposed
            for _ in range(count):
                leader.propose(b"c%05d" % proposed + b"x" * 400)
                proposed += 1
            group.run(group.random.random() * pause)

        for _ in range(40):
            burst(12, 0.006)
        leader.kill_within(group.random.randrange(5, 60))
        for _ in range(40):
            if leader.alive:
                burst(1, 0.003)
        leader.kill()
        group.heal()
        group.run_until(lambda: group.leader() is not None)
        successor = group.elected()
        for number in range(3):
            successor.propose(b"z%d" % number)
            group.run(0.5)
        leader.start()
        group.run(6.0)
        assert len(group.acknowledged()) > 40, "the story needs acknowledged entries to lose"
        return len(group.lost()), len(group.divergences)


def test_a_follower_never_loses_an_acknowledged_entry() -> None:
    """The library's leader goes back after each acknowledgement and sends a prefix again. Its follower then cuts off
    entries that it has already acknowledged. If the leader is killed at that moment, they are lost."""
    for seed in range(109, 117):
        assert kill_the_leader_of_a_lagging_group(seed) == (0, 0)


def test_an_acknowledgement_from_an_earlier_term_does_not_count() -> None:
    """A follower's acknowledgements are delayed in an open connection during two elections. By then, their indices hold
    other entries."""
    with Cluster(1, nodes=5, timing=CALM, latency=QUICK) as group:
        group.run(0.5)
        leader, stalled, successor, listener, bystander = (group.hosts[name] for name in group.names)
        majority = [successor, listener, bystander]
        group.elect(leader)
        leader.propose(b"first")
        group.run(0.3)
        group.hold(stalled.name, leader.name)
        for host in majority:
            group.cut(leader.name, host.name)
        for number in range(5):
            leader.propose(b"ghost%d" % number, at_once=True)
        group.run(0.3)
        group.elect(successor)
        group.run(0.5)
        for host in majority:
            group.mend(leader.name, host.name)
        group.run(0.7)
        group.elect(leader)
        for host in (successor, bystander):
            group.cut(leader.name, host.name)
        group.hold(leader.name, stalled.name)
        for number in range(4):
            leader.propose(b"claimed%d" % number, at_once=True)
        group.run(0.3)
        assert not claimed(group), "two copies of five are no majority"
        group.release(stalled.name, leader.name)
        group.run(0.3)
        assert not claimed(group)


def claimed(group: Cluster) -> set[bytes]:
    return {body for body in group.acknowledged() if body.startswith(b"claimed")}


def test_a_log_that_was_never_compared_is_not_committed() -> None:
    """A replaced leader with entries of its own returns, and the group has already compacted its log beyond them. The
    library commits these entries without comparing them, and reports success to its clients."""
    with Cluster(3, latency=QUICK) as group:
        deposed = group.elected()
        group.run(1.0)
        for number in range(5):
            deposed.propose(b"a%d" % number)
        group.run(0.5)
        group.isolate(deposed)
        for number in range(20):
            deposed.propose(b"ghost%02d" % number, at_once=True)
        group.run_until(lambda: any(host.is_leader() for host in group.others(deposed)))
        leader = next(host for host in group.others(deposed) if host.is_leader())
        group.run(0.5)
        for number in range(60):
            leader.propose(b"real%02d" % number)
        group.run(1.0)
        leader.journal.deleteEntriesTo(leader.raft.applied_index - 1 - leader.journal.first_index)
        leader.journal.sync_changes_blocking()
        group.run(0.1)
        group.heal()
        group.run(4.0)
        assert not any(body.startswith(b"ghost") for body in group.acknowledged())
        assert not group.divergences
        assert leader.is_leader(), "the one that cannot be served keeps quiet and costs nobody the leader"


@pytest.mark.parametrize("steps", [0, 400], ids=["with a complete log", "behind"])
def test_a_node_that_cannot_hear_the_leader_does_not_depose_it(steps: int) -> None:
    """One node gets no messages from any leader, but all others get its messages."""
    with Cluster(7, timing=RaftTiming(election_min=0.4, election_max=1.4)) as group:
        leader = group.elected()
        deaf = group.others(leader)[0]
        group.run(2.0)
        term = group.highest_term()
        for number in range(steps or 200):
            for host in group.others(deaf):
                if host.is_leader():
                    group.delay(host.name, deaf.name, 60.0)
            if steps:
                leader.propose(b"k%04d" % number)
            group.run(0.05)
        assert (group.leader(), group.highest_term()) == (leader, term)
        assert len(group.acknowledged()) >= steps - 5


def test_an_entry_that_cannot_be_applied_is_tried_once(group: Cluster, leader: OurHost) -> None:
    """The state machine raises on one entry, on every node. The library tries again at every tick and sends no
    heartbeats, and so does each next leader, for ever. Our version stops the node with a named exit code."""
    group.run(1.0)

    def poison(body: bytes) -> None:
        if body == b"poison":
            raise ValueError("a bug in the state machine")

    for host in group.hosts.values():
        host.poison = poison
        host.apply_attempts = 0
    leader.propose(b"poison")
    group.run(20.5)
    stops = [host.stopped.code for host in group.hosts.values() if host.stopped]
    assert stops and set(stops) == {ExitCode.BUG}
    assert sum(host.apply_attempts for host in group.hosts.values()) == len(stops)


def test_a_callback_that_raises_does_not_apply_its_entry_twice(group: Cluster, leader: OurHost) -> None:
    """The callback of a proposal raises. By then, the library has applied the entry but has not counted it as
    applied."""
    group.run(1.0)

    def raise_once(*_: object) -> None:
        raise RuntimeError("a bug in the caller")

    leader.machine.queue.append((b"once", raise_once))
    leader.raft.request_tick()
    group.run(1.0)
    assert leader.stopped and leader.stopped.code is ExitCode.BUG
    leader.start()
    group.run(3.0)
    assert [host.state().count(b"once") for host in group.hosts.values()] == [1, 1, 1]
