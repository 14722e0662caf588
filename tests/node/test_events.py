"""What whole nodes record in their histories. tests/simulation/test_signals.py covers the faults."""

import pytest

from chaos.workload.solo import next_build
from cluster.events.event import EventKind
from cluster.events.merging import merge_histories
from cluster.events.problems import NodeProblemCode
from tests.helpers.raft.group import accepted, activation, restart


def read_events(group, kind):
    histories = {host.name: host.node.events.build_excerpt(0, 2**53).events for host in group.live()}
    return [event for event in merge_histories(histories) if event.kind is kind]


def test_an_accepted_step_writes_no_event(group, leader):
    group.run(4.0)
    before = [len(host.event_file.content) for host in group.live()]
    for number in range(5):
        accepted(group.propose(leader.name, group.create(f"p{number}")))
    group.run(1.0)
    assert [len(host.event_file.content) for host in group.live()] == before


def test_any_warning_becomes_an_event(group, follower):
    follower.node.health.add_warning(NodeProblemCode.CERTIFICATE, lambda: "its certificate expires")
    group.run(3.0)
    [event] = [each for each in read_events(group, EventKind.PROBLEM) if each.node]
    assert (event.code, event.node, event.text) == ("certificate", follower.name, "its certificate expires, ongoing")


@pytest.mark.slow
def test_an_activation_is_one_event_also_after_restarts(group, leader):
    for name in group.names:
        restart(group, name, next_build())
    leader = group.leading()
    accepted(group.propose(leader.name, activation(group, leader, next_build())))
    group.run(1.0)
    for name in group.names:
        restart(group, name, next_build())
    [event] = read_events(group, EventKind.OPERATION)
    assert (event.text, event.seen_by) == (f"activated statechart {next_build().version}", tuple(group.names))


@pytest.mark.slow
def test_a_start_with_a_wrong_clock_gets_the_time_of_the_majority(group, leader, follower):
    follower.kill()
    follower.set_wall_offset(-3_600_000_000)
    group.run(5.0)
    follower.start()
    started_ms = leader.node.events.now_ms
    group.run(4.0)
    assert read_events(group, EventKind.START)[-1].at_ms == pytest.approx(started_ms, abs=1_000)


@pytest.mark.slow
def test_a_wrong_clock_stays_named_while_only_one_other_clock_is_left(group, leader, follower):
    accepted(group.propose(leader.name, group.create("before")))
    follower.set_wall_offset(-10_000_000)
    group.run(4.0)
    [third] = [host for host in group.others(leader) if host is not follower]
    third.kill()
    group.run(15.0)
    problems = read_events(group, EventKind.PROBLEM)
    [clock] = [each for each in problems if each.code == NodeProblemCode.CLOCK]
    assert clock.text == f"the clock of {follower.name} is 10 s behind the other members', ongoing"
    assert not [each for each in problems if "clock accept" in each.text]
    assert "too few were left to tell which was right" in read_events(group, EventKind.ELECTION)[-1].text

    follower.set_wall_offset(0)
    group.run(4.0)
    assert not follower.raft.own_clock_error_us


def keep_freezing(group, hosts, frozen, running):
    for _ in range(round(40 / (frozen + running))):
        for host in hosts:
            host.process.wait_for_processor(frozen)
        group.run(frozen + running)


@pytest.mark.slow
@pytest.mark.parametrize(("frozen", "running"), [(0.4, 0.2), (0.3, 0.5)])
def test_a_leader_that_keeps_freezing_is_named_and_hands_over_once(group, leader, frozen, running):
    term = leader.raft.term
    keep_freezing(group, [leader], frozen, running)
    named = [(event.code, event.node) for event in read_events(group, EventKind.PROBLEM) if event.node]
    assert named == [("slow_processor", leader.name)]
    assert group.highest_term() == term + 1
    cause = f"{leader.name} had handed over because it was slower than the others"
    assert read_events(group, EventKind.ELECTION)[-1].text.endswith(cause)


@pytest.mark.slow
def test_the_leadership_stays_if_all_nodes_keep_freezing(group, leader):
    term = leader.raft.term
    keep_freezing(group, group.live(), 0.3, 0.2)
    assert group.highest_term() == term


def test_a_wrong_clock_does_not_blame_the_certificate(group, follower):
    follower.set_wall_offset(-90_000_000)
    group.run(2.0)
    follower.node.health.add_warning(NodeProblemCode.CALLER_CERTIFICATE, lambda: "it is not valid yet")
    assert [each.code for each in follower.node.health.list_problems()] == ["clock"]


def test_a_node_that_is_cut_off_does_not_blame_all_clocks_for_its_own(group, leader, follower):
    accepted(group.propose(leader.name, group.create("before")))
    group.isolate(follower)
    group.run(4.0)
    follower.set_wall_offset(-60_000_000)
    group.run(2.0)
    assert "the log is" in follower.raft.clock_problem
    assert NodeProblemCode.CLOCK not in [each.code for each in follower.node.health.list_problems()]


@pytest.mark.parametrize(("is_starved", "codes"), [(False, ["disk_stalled"]), (True, [])])
def test_a_node_that_waits_for_its_processor_does_not_blame_its_disk(follower, monkeypatch, is_starved, codes):
    monkeypatch.setattr(type(follower.node.disk), "stall_problem", "a sync has taken 2 s so far")
    follower.raft.timeouts.is_starved = is_starved
    assert [each.code for each in follower.node.health.list_problems()] == codes


@pytest.mark.parametrize(
    ("seconds", "text"),
    [
        (9.98, "10 s"),
        (10.02, "10 s"),
        (140, "2 min 20 s"),
        (3_601, "1 h"),
        (9_000, "2 h 30 min"),
        (7_190, "2 h"),
        (260_000, "3 d"),
    ],
)
def test_the_error_of_a_clock_is_rounded(group, follower, seconds, text):
    follower.set_wall_offset(round(seconds * 1_000_000))
    group.run(2.0)
    assert f"is {text} ahead" in follower.raft.describe_own_clock_error()
