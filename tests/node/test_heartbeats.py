"""A heartbeat renews only its signer's own lease, and only under a statechart that knows heartbeats."""

import pytest

from chaos.workload.solo import Solo, the_chart
from cluster.runtime.clock import ManualClock
from swoosh.entry import FactItem
from swoosh.outcome import Code, FactAccepted
from tests.helpers.core.charts import released_chart
from tests.helpers.node.unreplicated_node import KEYS, UnreplicatedNode

POOL = {"kind": "sh", "role": "work", "lease_ms": 60_000, "heartbeats": True}


def admit(node, lease="pool/default", by="agent"):
    return node.admission.admit_or_refuse_fact(node.fact("heartbeat", f"{lease}/{KEYS['agent'].principal}", {}, by))


def send(node, lease="pool/default"):
    [outcome] = node._judge(admit(node, lease), dry_run=False)
    return outcome


@pytest.fixture
def present():
    node = UnreplicatedNode()
    node.begins("default")
    node.does("default", "AGENTS_PRESENT", POOL, "agent")
    assert isinstance(send(node), FactAccepted)
    return node


def test_a_node_refuses_heartbeats_for_other_leases(present):
    for other in "operator", "provider", "node":
        assert admit(present, by=other).code is Code.NOT_AUTHORISED
    assert admit(present, "runner/default").code is Code.NOT_AUTHORISED
    assert send(present, "pool/unknown").code is Code.FACT_REFUSED
    assert send(present, "pool/@cluster").code is Code.FACT_REFUSED
    assert admit(present, "default").code is Code.MALFORMED


def test_a_heartbeat_does_not_revive_a_lease(present):
    present.does("default", "AGENTS_PRESENT", {**POOL, "lease_ms": 0}, "agent")
    assert send(present).code is Code.FACT_REFUSED


def test_only_the_leader_looks_for_the_lease(present):
    assert isinstance(admit(present, "pool/unknown"), FactItem)


def test_a_closed_project_takes_no_heartbeat():
    node = UnreplicatedNode(clock=ManualClock())
    node.begins("atlas")
    node.does("atlas", "AGENTS_PRESENT", {**POOL, "lease_ms": 1}, "agent")
    assert isinstance(admit(node, "pool/atlas"), FactItem)
    node.does("atlas", "PROJECT_CLOSED", {"reason": "done"})
    assert send(node, "pool/atlas").code is Code.FACT_REFUSED
    node.clock.advance(1)
    node.does("atlas", "LEASES_EXPIRED", {}, "node")


def test_the_state_machine_checks_the_signer_and_the_duration():
    solo = Solo(the_chart())
    subject = f"pool/default/{solo.principals['alice']}"
    assert solo.fact("heartbeat", subject, {}, by="bob").code is Code.FACT_REFUSED
    assert solo.fact("heartbeat", subject, {}, by="alice", expires_at=2 * solo.now_ms).code is Code.FACT_REFUSED
    assert isinstance(solo.fact("heartbeat", subject, {}, by="alice"), FactAccepted)


def test_statechart_10_refuses_a_heartbeat_in_the_words_of_its_release():
    solo = Solo(released_chart(10))
    refusal = solo.fact("heartbeat", f"pool/default/{solo.principals['alice']}", {}, by="alice")
    kinds = "agent, bar_report, beat, capacity, finding, health, license, policy, tool"
    assert refusal.reasons == (f"fact: unknown kind 'heartbeat'; the kinds are {kinds}",)
