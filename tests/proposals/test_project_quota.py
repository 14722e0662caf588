"""The number of projects that a signer has created, counted by whole nodes across restarts and changes of leader."""

from collections import Counter
from dataclasses import replace

import pytest
from msgspec import structs

from chaos.workload.solo import Solo, the_chart
from cluster.proposals.project_quota import ProjectQuota
from swoosh.entry import ProposalItem
from swoosh.errors import CorruptDataError
from swoosh.machine import StateOverlay
from swoosh.outcome import Answer, Code, Refused
from swoosh.reducer import Place
from tests.helpers.raft.group import Group, accepted

MOST = 2


def refused(answer: Answer) -> Code:
    assert isinstance(answer, Refused), answer
    return answer.code


def full(group: Group) -> str:
    """Create as many projects as pam may have. Returns the leader."""
    leader = group.leading()
    for number in range(MOST):
        accepted(group.propose(leader.name, group.create(f"p{number}")))
    return leader.name


def test_a_restarted_node_counts_earlier_projects() -> None:
    """Neither those below the applied index, which only the store knows, nor those the log applies again."""
    with Group(22, nodes=1, projects_per_signer=MOST) as group:
        name = full(group)
        for _ in range(2):
            host = group.host(name)
            host.kill()
            group.run(1.0)
            host.start()
            assert group.leading().name == name
            assert refused(group.propose(name, group.create("beyond"))) is Code.TOO_MANY_PROJECTS


def test_a_new_leader_has_counted_all_projects() -> None:
    with Group(23, projects_per_signer=MOST) as group:
        old = group.host(full(group))
        group.converge()
        old.kill()
        leader = group.leading()
        assert leader is not old
        assert refused(group.propose(leader.name, group.create("beyond"))) is Code.TOO_MANY_PROJECTS


def test_a_follower_counts_projects_but_never_refuses() -> None:
    """If one node takes up another limit, the leader's limit applies, and the replicas stay equal."""
    with Group(24, projects_per_signer=MOST) as group:
        full(group)
        leader = group.leading()

        async def reconfigure() -> bool:
            held = leader.node.config
            return leader.node.apply_reloaded_config(
                replace(held, file=structs.replace(held.file, projects_per_signer=0))
            )

        taken = group.call(leader, reconfigure())
        group.run_until(taken.done)
        accepted(group.propose(leader.name, group.create("beyond")))
        group.converge()
        assert all(group.node(name).machine.project("beyond") is not None for name in group.names)


def test_a_stored_count_that_cannot_be_read_is_damage() -> None:
    with pytest.raises(CorruptDataError):
        ProjectQuota(the_chart(), [b"{}"], MOST)


def test_the_quota_applies_to_the_principal_a_node_signs_for() -> None:
    """Otherwise callers of WHOOSH's routes would have no quota, because nodes have none."""
    solo = Solo(the_chart())
    creators = ProjectQuota(the_chart(), [], limit=1)

    def wanted(project: str) -> ProposalItem:
        how = {"project": project, "signer": "n1", "behalf": "whoosh:dev"}
        return solo.item(solo.document("PROJECT_CREATED", {"brief": "x"}, **how))

    creators.on_applied(solo.apply(wanted("first")))
    trial = StateOverlay(solo.machine, solo.chart)
    trial.evaluate_item(Place(solo.machine.position.index + 1, 1, solo.machine.position.stamp_us + 1), wanted("second"))
    assert "whoosh:dev has created 1" in (creators.explain_exceeded_quota(trial, Counter()) or "")
