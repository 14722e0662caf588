"""After a secret is sent to a group, no node stores, logs or forwards it, and the project is quarantined on all
nodes."""

import asyncio
from collections.abc import Iterator, MutableMapping
from typing import Any

import pytest
from structlog.testing import capture_logs

from cluster.providers.policy import PolicyFactProvider
from cluster.providers.provider import LeaderTermContext
from cluster.security.node_key import NodeKey
from cluster.shhh.policy import BUILT_IN, decode_policy
from cluster.shhh.report import select_quarantining_findings
from cluster.shhh.scanner import Scanner
from cluster.storage.kv import ColumnFamily
from swoosh import canonical, signing
from swoosh.outcome import Answer, Code, FactAccepted, Refused
from swoosh.proposal import CLUSTER
from tests.helpers.common.secrets import CANARY
from tests.helpers.node.leading import Leading
from tests.helpers.raft.group import Group, NodeHost, accepted

Logged = list[MutableMapping[str, Any]]


@pytest.fixture
def logged() -> Iterator[Logged]:
    with capture_logs() as lines:
        yield lines


def paused(group: Group, reason: str) -> dict[str, Any]:
    """A signed pause of the project apollo."""
    head = group.node(group.names[0]).machine.project("apollo")
    assert head is not None
    document = group._now(group.people.document("CONTROL_PAUSED", {"reason": reason}, project="apollo", key="p"))
    document["current_state_hash"] = head.state_hash
    preimage = signing.proposal_preimage(document, group.people.machine.cluster_id)
    return {**document, "signature": signing.sign_to_base64url(group.people.keys["op"], preimage)}


def send(group: Group, name: str, document: dict[str, Any]) -> Answer:
    """Handle a request as a node does: admit it, check it for secrets, then refuse it with a breach or submit it."""
    node = group.node(name)

    async def take() -> list[Answer]:
        item = node.admission.admit_or_refuse_proposal(document)
        assert not isinstance(item, Refused), item
        deadline = node.clock.monotonic() + 10
        grave = select_quarantining_findings(node.secret_check.scan_request(document))
        if not grave:
            return await node.submitter.submit([item], deadline)
        refused = await node.secret_check.quarantine_projects_and_refuse(document, grave, deadline, dry_run=False)
        if isinstance(refused, Refused):
            node.refusals.record_refusal(refused, group.people.principals["op"])
        return [refused]

    task: asyncio.Task[list[Answer]] = group.loop.create_task(take())
    [answer] = group.answers(task)
    return answer


def stored(host: NodeHost) -> bytes:
    """Every row of every family, log and refusals included, and every snapshot."""
    rows = [key + value for family in ColumnFamily for key, value in host.kv.iterate(family)]
    return b"\n".join([*rows, repr(vars(host.shelf)).encode()])


def started(group: Group) -> NodeHost:
    leader = group.leading()
    accepted(group.propose(leader.name, group.create("apollo")))
    group.converge()
    return leader


@pytest.mark.parametrize("asked_leader", [True, False])
def test_a_secret_sent_to_any_node_is_stored_nowhere_and_quarantines_the_project(
    group: Group, logged: Logged, asked_leader: bool
) -> None:
    leader = started(group)
    asked = leader.name if asked_leader else next(name for name in group.names if name != leader.name)
    first, again = (send(group, asked, paused(group, f"deploy with {CANARY}")) for _ in range(2))
    assert isinstance(first, Refused) and first.code is Code.QUARANTINED and first == again
    [finding] = first.findings
    assert finding["location"] == "inputs.reason" and finding["rule"] == "openai-secret"
    group.converge()
    for host in group.live():
        project = host.node.machine.project("apollo")
        assert project is not None and project.quarantined
        assert CANARY.encode() not in stored(host) and b"inputs.reason" in stored(host)
    breaches = [each for each in group.records(asked, "apollo") if b"POLICY_BREACHED" in each]
    assert len(breaches) == 1 and canonical.parse(breaches[0])["signer"] == group.people.principals["n1"]
    assert logged and CANARY not in repr(logged) and CANARY not in repr((first, again))


def test_the_leader_records_its_policy_and_nodes_with_another_one_report_it(group: Group) -> None:
    leader = started(group)
    other = decode_policy({"version": "other"})

    async def observed() -> list[Answer]:
        provider = PolicyFactProvider(Scanner(BUILT_IN))
        task = group.loop.create_task(provider.run(_leadership(group, leader)))
        while leader.node.machine.registry.get_newest_fact("policy", "policy") is None:
            await leader.clock.sleep(0.1)
        task.cancel()
        return []

    group.answers(group.loop.create_task(observed()))
    group.converge()
    for host in group.live():
        assert host.node.secret_check.build_status()["leader"] == {"version": "built-in", "hash": BUILT_IN.hash}
        assert host.node.secret_check.build_status()["agrees"]
        host.node.secret_check.scanner.policy = other
        assert not host.node.secret_check.build_status()["agrees"]


async def test_a_policy_fact_that_the_cluster_refuses_is_reported() -> None:
    house = Leading()
    house.provider = PolicyFactProvider(Scanner(BUILT_IN))
    house.instead = Refused(Code.FACT_REFUSED, ("n1 lacks the role",), CLUSTER)
    await house.run()
    assert house.provider.problem == "the cluster refuses the policy fact: n1 lacks the role"


def test_facts_of_providers_are_stored_without_secrets(group: Group) -> None:
    leader = started(group)
    body = {"status": "red", "detail": f"401 for {CANARY}"}

    async def observed() -> list[Answer]:
        leadership = _leadership(group, leader)
        first = await leadership.record_fact_if_changed_or_due("health", "apollo", body, lives_ms=60_000)
        assert isinstance(first, FactAccepted)
        assert await leadership.record_fact_if_changed_or_due("health", "apollo", body, lives_ms=60_000) is None, (
            "it says nothing new"
        )
        return []

    group.answers(group.loop.create_task(observed()))
    group.converge()
    fact = leader.node.machine.registry.get_newest_fact("health", "apollo")
    assert fact is not None and fact.body["detail"] == "401 for [REDACTED]"
    assert all(CANARY.encode() not in stored(host) for host in group.live())


def _leadership(group: Group, host: NodeHost) -> LeaderTermContext:
    """A node's say, under a key that may sign facts; that of a node in this group may not."""
    node = host.node
    key = NodeKey.from_private_key(group.people.keys["probe"])
    return LeaderTermContext(
        node.raft.term,
        node.machine,
        node.clock,
        key,
        node.submitter.submit_as_leader,
        scanner=node.secret_check.scanner,
    )


def test_a_node_whose_clock_is_fast_quarantines_the_project_too(group: Group) -> None:
    leader = started(group)
    asked = next(host for host in group.live() if host is not leader)
    document = paused(group, f"deploy with {CANARY}")
    asked.set_wall_offset(3_600_000_000)
    assert isinstance(send(group, asked.name, document), Refused)
    group.converge()
    project = leader.node.machine.project("apollo")
    assert project is not None and project.quarantined
