"""A node whose configuration does not say who may read serves as 0.14.0 does, until statechart 13 is active."""

from chaos.simulation import node_config
from cluster.config import packaged_chart
from cluster.config.file import HttpSection
from cluster.node.shared_settings import collect_shared_settings
from tests.helpers.raft import group as groups


def test_the_activation_closes_reads_without_a_restart(monkeypatch):
    newest = packaged_chart()
    previous = next(each for each in newest.others if each.version == "12")
    monkeypatch.setattr(groups, "the_chart", lambda: previous)
    monkeypatch.setattr(node_config, "HttpSection", lambda listen, readers: HttpSection(listen))
    with groups.Group(1, nodes=1) as group:
        groups.restart(group, "n0", newest)
        leader = group.leading()
        node = leader.node
        assert not node.config.read_tokens and collect_shared_settings(node.config)["http.readers"] == "anybody"
        groups.accepted(group.propose("n0", groups.activation(group, leader, newest)))
        assert node.config.read_tokens and collect_shared_settings(node.config)["http.readers"] == "keys"
        assert groups.restart(group, "n0", newest).node.config.read_tokens
