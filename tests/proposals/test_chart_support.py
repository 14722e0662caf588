"""A node only judges entries if its build has their chart, and a chart is only activated if all members have it."""

import pytest

from chaos.workload.solo import next_build, next_chart, the_chart
from cluster.proposals.chart_support import encode_supported_charts, member_supports_chart
from cluster.raft import wire
from cluster.raft.driver import Role
from swoosh.outcome import Code, Refused, Unavailable
from swoosh.state import as_project
from tests.helpers.raft.group import Group, NodeHost, accepted, activation, restart
from tests.helpers.raft.peer_members import hello


def with_other_build(group: Group, name: str) -> NodeHost:
    """Restart a node with a build that lacks the chart in force."""
    return restart(group, name, next_chart())


def others(group: Group, *besides: NodeHost) -> list[NodeHost]:
    return [host for host in group.live() if host not in besides]


@pytest.mark.slow
def test_nodes_get_another_chart_one_by_one_and_without_a_stop(group: Group, leader: NodeHost) -> None:
    """Each build judges by the old chart until the activation, and by the new one after it. Until then, the old build
    may come back."""
    for name in group.names:
        leader = group.leading()
        refused = group.propose(leader.name, activation(group, leader, next_chart()))
        assert isinstance(refused, Refused)
        assert (refused.code, refused.failing_guard) == (Code.GUARD_REJECTED, "chart_supported")
        assert f"{name}" in refused.reasons[0] and "did not report" in refused.reasons[0]
        for build in (next_build(), the_chart(), next_build()):
            restart(group, name, build)
            accepted(group.propose(name, group.create(f"{name}-{group.serial}")))
    leader = group.leading()
    assert leader.node.chart == the_chart()
    assert accepted(group.propose(leader.name, activation(group, leader, next_chart())))
    after = accepted(group.propose(leader.name, group.create("later")))
    group.converge()
    for host in group.live():
        assert host.node.chart.hash == next_chart().hash
        made = host.node.machine.project(after.project)
        assert made is not None and as_project(made.regions).meta.chart_hash == next_chart().hash
    group.run(1.0)  # the leader proposes what follows from its creation
    later = group.leading().node.machine.project("later")
    assert later is not None
    held = group.people.document("HOLD", {"reason": "r"}, project="later", signer="op", head=later.state_hash)
    assert accepted(group.propose(leader.name, group.people.item(group._now(held)))).transition == "CONTROL_PAUSED"
    restart(group, group.names[0], next_build())
    group.converge()


@pytest.mark.slow
def test_a_chart_is_not_activated_while_a_member_is_unreachable(group: Group) -> None:
    for name in group.names:
        restart(group, name, next_build())
    leader = group.leading()
    away = others(group, leader)[0]
    away.kill()
    refused = group.propose(leader.name, activation(group, leader, next_chart()))
    assert isinstance(refused, Refused) and f"{away.name} did not report" in refused.reasons[0]
    away.start()
    group.run_until(lambda: away.node.health.unready_reason is None)
    assert accepted(group.propose(leader.name, activation(group, leader, next_chart())))


def test_a_chart_that_lacks_a_phase_is_not_activated() -> None:
    """A project may be in it, and could never leave it."""
    pause = next_chart().project.regions["pause"]
    regions = {**next_chart().project.regions, "pause": pause._replace(phases=("RUNNING",))}
    smaller = next_chart()._replace(project=next_chart().project._replace(regions=regions))
    with Group(140, nodes=1) as group:
        leader = restart(group, "n0", smaller._replace(others=(the_chart(),)))
        group.leading()
        refused = group.propose("n0", activation(group, leader, smaller))
        assert isinstance(refused, Refused) and "lacks pause.PAUSED" in refused.reasons[0]
        batch = group.people.batch([group.people.document("SETTING_SET", {"name": "x", "value": 1})], "root")
        _ = group.answers(group.ask("n0", batch))  # the rule does not apply to other commands


def test_what_a_hello_says_about_a_build() -> None:
    """`chart_hash` counts too, since the list has no room for old statecharts."""
    for version, has_next in (("0" * 12, False), (encode_supported_charts(next_build()), True)):
        said = hello("n0", chart_hash=the_chart().hash, reducer_version=version)
        assert member_supports_chart(said, the_chart().hash)
        assert member_supports_chart(said, next_chart().hash) is has_next
    many = next_chart()._replace(others=(the_chart(),) * 100)
    assert len(encode_supported_charts(many)) <= wire.NAME_CHARS_MAX


@pytest.mark.slow
def test_a_build_without_the_chart_only_stores_entries_and_votes_until_it_is_replaced() -> None:
    with Group(133) as group:
        leader = group.leading()
        odd = with_other_build(group, others(group, leader)[0].name)
        applied = odd.node.machine.position
        away = others(group, leader, odd)[0]
        away.kill()
        made = [accepted(group.propose(leader.name, group.create(f"p{number}"))) for number in range(3)]
        group.run_until(lambda: odd.raft.last_index == leader.raft.last_index)
        assert odd.node.machine.position == applied, "its copy counts, what it would compute does not"
        assert (
            odd.node.health.unready_reason is not None
            and "this build has" in odd.node.health.unready_reason
            and not odd.node.health.has_caught_up
        )
        answer = group.propose(odd.name, group.create("atlas"))
        assert accepted(answer), "it forwards still"
        away.start()
        group.run_until(lambda: away.node.health.unready_reason is None)
        leader.kill()
        group.run_until(away.is_leader)
        group.run_until(lambda: away.raft.applied_index == away.raft.last_index)
        assert away.node.machine.project(made[0].project) is not None, "elected with its vote"
        restart(group, odd.name, the_chart())
        group.run_until(lambda: odd.node.health.unready_reason is None)
        assert odd.node.machine.project("atlas") is not None


@pytest.mark.slow
def test_a_build_without_the_chart_applies_nothing_at_its_start(group: Group, leader: NodeHost) -> None:
    """Its log and its commit index reach further than its state."""
    odd = others(group, leader)[0]
    odd.raft.suspend_applying_and_serving("the test wants entries that are committed and not applied")
    applied = odd.node.machine.position
    for number in range(3):
        accepted(group.propose(leader.name, group.create(f"p{number}")))
    group.run_until(lambda: odd.raft.last_index == leader.raft.last_index)
    odd.kv.flush()
    with_other_build(group, odd.name)
    assert odd.raft.commit_index > applied.index and odd.node.machine.position == applied


@pytest.mark.slow
def test_a_build_without_the_chart_leads_only_to_hand_over(group: Group, leader: NodeHost) -> None:
    """It may be the only one with the newest committed entry. Meanwhile it asks no outside system."""
    odd = with_other_build(group, others(group, leader)[0].name)
    patient = others(group, leader, odd)[0]
    assert not group.wait(leader.raft.transfer_leadership(odd.name))
    assert leader.is_leader()
    leader.kill()
    patient.core()._SyncObj__raftElectionDeadline = group.now + 1_000.0
    works: list[tuple[Role, bool]] = []
    odd.node.on_leader.append(lambda: works.append((odd.raft.role, odd.node.leader_work.is_running)))
    group.run_until(patient.is_leader)
    assert (Role.LEADER, False) in works and (Role.LEADER, True) not in works


def test_a_hand_over_goes_to_a_member_that_has_the_chart(group: Group, leader: NodeHost) -> None:
    odd = with_other_build(group, max(host.name for host in others(group, leader)))
    able = others(group, leader, odd)[0]
    group.run_until(lambda: leader.raft._core.match_index(odd.name) == leader.raft.last_index)
    assert group.wait(leader.raft.transfer_leadership(None))
    group.run_until(able.is_leader, 1.0)


@pytest.mark.slow
def test_no_node_answers_if_every_build_lacks_the_chart(group: Group, leader: NodeHost) -> None:
    for name in group.names:
        with_other_build(group, name)
    group.run(5.0)
    answer = group.propose("n0", group.create("atlas"))
    assert isinstance(answer, Unavailable) and not answer.admitted
    assert all(host.node.health.unready_reason is not None for host in group.live())
