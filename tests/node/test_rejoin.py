"""A member loses its machine or disk for good and gets a new store. Uses whole nodes."""

import msgspec
import pytest

from swoosh.outcome import Refused
from tests.helpers.raft.group import Group, NodeHost, accepted


def wiped(group: Group, victim: NodeHost) -> NodeHost:
    """Replace the node's lost store with a new one, start it, and wait until it asks to be accepted."""
    victim.lose_disk()
    leader = group.leader()
    assert isinstance(leader, NodeHost)
    group.run_until(lambda: victim.name in leader.raft.get_rejoining_store_ids())
    return victim


def followers(group: Group, leader: NodeHost) -> list[NodeHost]:
    return [host for host in group.live() if host is not leader]


@pytest.mark.parametrize("nodes", [3, 5])
def test_an_admin_accepts_the_new_store_and_the_node_is_a_member_again(nodes: int) -> None:
    with Group(20 + nodes, nodes=nodes) as group:
        leader = group.leading()
        made = [accepted(group.propose(leader.name, group.create(f"p{number}"))) for number in range(5)]
        victim = wiped(group, followers(group, leader)[0])
        group.run_until(lambda: victim.node.machine.cluster_hash == leader.node.machine.cluster_hash)
        group.run(3.0)
        assert not victim.node.health.has_caught_up, "it holds everything, and serves nothing"
        assert any("member replace" in reason for reason in victim.node.health.unready_reasons)
        incarnation = leader.raft.get_rejoining_store_ids()[victim.name]
        inputs = {"node": victim.name, "incarnation": incarnation}
        accepted(group.propose(leader.name, group.command(leader.name, "MEMBER_REJOINED", inputs)))
        group.run_until(lambda: victim.node.health.unready_reason is None)
        group.converge()
        for answer in made:
            assert victim.node.store.ledger(answer.project, answer.idem_key) is not None
        for host in [host for host in followers(group, leader) if host is not victim][: nodes // 2]:
            host.kill()
        accepted(group.propose(victim.name, group.create("with-its-vote")))
        again = group.command(leader.name, "MEMBER_REJOINED", inputs)
        assert isinstance(group.propose(leader.name, again), Refused), "it is accepted already"


def test_every_node_in_turn_loses_its_disk_and_nothing_is_lost(group: Group, leader: NodeHost) -> None:
    """This includes the leader. At the end, none of the original disks is left."""
    setting = {"name": "auto_rejoin", "value": True}
    accepted(group.propose(leader.name, group.command(leader.name, "SETTING_SET", setting)))
    made = [accepted(group.propose(leader.name, group.create(f"p{number}"))) for number in range(5)]
    for name in group.names:
        victim = group.host(name)
        victim.kill()
        group.leading()
        victim.new_store(rejoining=True)
        victim.start()
        group.run_until(lambda victim=victim: victim.node.health.unready_reason is None)  # type: ignore[misc]
    group.converge()
    for answer in made:
        for host in group.live():
            record = host.node.store.ledger(answer.project, answer.idem_key)
            assert record is not None and record.record_hash == answer.record_hash
    members = group.node("n0").machine.registry.cluster.members.nodes
    assert {name: (held.incarnation, held.rejoined) for name, held in members.items()} == {
        host.name: (host.journal.incarnation.hex(), 1) for host in group.live()
    }


def test_the_store_and_not_the_files_defines_the_members() -> None:
    """Three nodes made a cluster; then every file was changed to name five, and two more were started from it. If a
    node believed its file, n2 would make a majority of five with the new ones while n0 and n1 go on as one of three."""
    with Group(34, nodes=5) as group:
        for host in group.live():
            host.kill()
        three = msgspec.structs.replace(group.people.genesis, nodes=("n0", "n1", "n2"))
        for name in three.nodes:
            group.host(name).beginning = three
            group.host(name).new_store(rejoining=False)
        for a in ("n0", "n1"):
            for b in ("n2", "n3", "n4"):
                group.cut(a, b)
        for name in group.names:
            group.host(name).start()
        group.run(10.0)
        assert [host.name for host in group.live() if host.is_leader()] in (["n0"], ["n1"])
