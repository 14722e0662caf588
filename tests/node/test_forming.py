"""A whole cluster forms a council: it asks agents, they claim roles, and the nodes vote, even if the leader changes.

The agents are simulated: they accept an opportunity at once, and later claim a role through any live node, as an
adapter does. No elector, proposer or operator takes part.
"""

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import count
from typing import Any
from unittest.mock import Mock
from urllib.parse import urlsplit

import msgspec
import pytest

from cluster.network.outbound import OutboundCall, OutboundClient, Reply
from cluster.node import automatic_votes
from cluster.providers import agents, watchlist
from cluster.providers.agents import AgentInviter
from cluster.providers.provider import Provider
from cluster.providers.whoosh_settings import WhooshSettings
from cluster.runtime.randomness import SeededEntropy
from swoosh.entry import Item, ProposalItem
from swoosh.outcome import Accepted, Code, FactAccepted, Refused
from swoosh.proposal import encode_for_log
from swoosh.regions.council import build_council_poll
from swoosh.state import ProjectRegions, as_project
from tests.helpers.common.secrets import nothing_redacted
from tests.helpers.raft.group import Group, NodeHost, accepted

ROLES = ("lead", "build", "test")
DAY_MS = 86_400_000
PATTERNS = ("*.agents.test:9000",)
REBROADCAST_S = 3.0
THINKING_S = 0.05


class Crowd:
    """Agents that answer at once, think, and claim a role that was open when they were asked."""

    def __init__(self, names: list[str]) -> None:
        self.names = names
        self.group: Group | None = None
        self._turn = count()
        self._claiming: list[asyncio.Task[None]] = []

    def providers(self, host: NodeHost, rules: Any, _: Any) -> list[Provider]:
        async def send(call: OutboundCall, patience: float) -> Reply:
            self._hear(call)
            return Reply(202, {}, b"{}")

        whoosh = WhooshSettings(agents=PATTERNS, rebroadcast_seconds=REBROADCAST_S)
        return [AgentInviter(whoosh, OutboundClient(rules, send), SeededEntropy(1), nothing_redacted)]

    def _hear(self, call: OutboundCall) -> None:
        name = (urlsplit(call.url).hostname or "").removesuffix(".agents.test")
        told = msgspec.json.decode(call.body or b"")
        assert self.group is not None
        self._claiming.append(self.group.loop.create_task(self._claim(name, told["council_id"], told["metadata"])))

    async def _claim(self, name: str, project: str, told: dict[str, Any]) -> None:
        """Try every open role of the opportunity. Each agent starts with another one."""
        roles = told["open_roles"]
        group = self.group
        assert group is not None
        await asyncio.sleep(THINKING_S)
        first = self.names.index(name) % len(roles)
        for role in (*roles[first:], *roles[:first]):
            able = [host for host in group.live() if host.node.machine.project(project) is not None]
            if not able:
                return  # it is asked again
            item = claim(able[next(self._turn) % len(able)], project, role, name, told["election"])
            (answer,) = await able[next(self._turn) % len(able)].node.submitter.submit([item], group.now + 5)
            if isinstance(answer, Accepted) or (isinstance(answer, Refused) and answer.code is Code.WRONG_PHASE):
                return


def claim(host: NodeHost, project: str, role: str, agent: str, election: int) -> ProposalItem:
    """A claim that a node signs for an agent."""
    node = host.node
    inputs = {"role": role, "agent": agent}
    held = node.machine.project(project)
    assert held is not None
    key = f"legacy:{agent}:{role}:{election}"
    behalf = f"whoosh:{agent}"
    document = node.signer.sign_proposal_document(held, "COUNCIL_ROLE_CLAIMED", inputs, key=key, behalf=behalf)
    return ProposalItem(encode_for_log(document))


def put(group: Group, host: NodeHost, *items: Item) -> None:
    for answer in group.answers(group.ask(host.name, *items)):
        assert isinstance(answer, FactAccepted), answer


@contextmanager
def town(seed: int, names: list[str] | None = None) -> Iterator[tuple[Group, Crowd]]:
    """A licensed cluster whose nodes vote, and agents that are registered with it."""
    crowd = Crowd([f"a{number}" for number in range(5)] if names is None else names)
    with Group(seed, voting=True, providers=crowd.providers, agents=PATTERNS) as group:
        crowd.group = group
        leader = group.leading()
        group.people.now_ms = leader.clock.wall_us() // 1000
        body = {"license_id": "l", "status": "active", "valid_until": group.people.now_ms + DAY_MS}
        put(group, leader, group.people.fact_item("license", group.people.machine.cluster_id, body))
        for name in crowd.names:
            told = {"name": name, "endpoint": f"http://{name}.agents.test:9000"}
            put(group, leader, leader.node.signer.sign_fact("agent", f"whoosh:{name}", told, lives_ms=DAY_MS))
        yield group, crowd


def create(group: Group) -> None:
    inputs = {"brief": "a story", "planned_roles": list(ROLES), "formation": {"optional_roles": ["ux"]}}
    document = group._now(group.people.document("PROJECT_CREATED", inputs, project="atlas"))
    accepted(group.propose(group.leading().name, group.people.item(document)))


def regions(host: NodeHost) -> ProjectRegions | None:
    held = host.node.machine.project("atlas")
    return None if held is None else as_project(held.regions)


def is_electing(host: NodeHost, claims: int = 0) -> bool:
    held = regions(host)
    return held is not None and held.council.phase == "ELECT" and len(held.council.claims) >= claims


def is_seated(host: NodeHost) -> bool:
    held = regions(host)
    return held is not None and bool(held.council.members)


def seated(group: Group) -> None:
    """Every live node has seated the council, by one certificate that a majority of nodes signed."""

    group.run_until(lambda: all(map(is_seated, group.live())), 60.0)
    group.converge()
    host = group.live()[0]
    held = regions(host)
    assert held is not None
    council = held.council
    assert set(ROLES) <= {member.role for member in council.members}
    assert all(member.principal == f"whoosh:{member.agent}" for member in council.members)
    assert council.certificate is not None and len(council.certificate.votes) >= 2
    identities = host.node.machine.registry.cluster.identities.entries
    assert {identities[vote.elector].name for vote in council.certificate.votes} <= set(group.names)
    kept = [record for record in group.records(host.name, "atlas") if b'"COUNCIL_QUORUM_CERT"' in record]
    assert len(kept) == 1


@pytest.mark.parametrize("claims", range(len(ROLES) + 1))
def test_a_council_forms_although_the_leader_is_killed(claims: int) -> None:
    with town(50 + claims) as (group, _):
        create(group)
        group.run_until(lambda: any(is_electing(host, claims) for host in group.live()))
        leader = group.leader()
        assert isinstance(leader, NodeHost)
        leader.kill()
        group.run_until(lambda: group.leader() is not None)
        seated(group)
        leader.start()
        seated(group)


@pytest.mark.slow
@pytest.mark.parametrize("steps", range(1, 13))
def test_a_council_forms_if_the_leader_dies_at_any_point_after_the_last_claim(steps: int) -> None:
    """This covers all stages: votes sent, collected, certified, written, and committed."""
    with town(60 + steps) as (group, _):
        create(group)
        group.run_until(lambda: any(is_electing(host, len(ROLES)) for host in group.live()))
        leader = group.leader()
        assert isinstance(leader, NodeHost)
        leader.kill_within(steps)
        group.run_until(lambda: not leader.alive)
        group.run_until(lambda: group.leader() is not None)
        seated(group)


@pytest.mark.slow
def test_councils_that_never_form_take_turns_and_delay_no_other(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(watchlist, "IDLE_PROJECTS_PER_PASS", 1)
    forsaken = [f"forsaken-{number}" for number in range(12)]
    seconds = 4.0
    inputs = {"brief": "a story", "planned_roles": list(ROLES), "formation": {"until_ms": 1}}
    with town(1) as (group, _):
        for name in forsaken:
            document = group._now(group.people.document("PROJECT_CREATED", inputs, project=name))
            accepted(group.propose(group.leading().name, group.people.item(document)))
        group.loop.run_until_complete(asyncio.sleep(seconds))
        by_leader = Mock(wraps=build_council_poll)
        by_all = Mock(wraps=build_council_poll)
        monkeypatch.setattr(agents, "build_council_poll", by_leader)
        monkeypatch.setattr(automatic_votes, "build_council_poll", by_all)
        group.loop.run_until_complete(asyncio.sleep(seconds))
        assert not by_leader.called, "nothing has changed, so nobody needs an offer"
        assert {call.args[0] for call in by_all.call_args_list} == set(forsaken)
        assert by_all.call_count <= 3 * (seconds / agents.POLL_SECONDS + 1)
        monkeypatch.setattr(watchlist, "IDLE_PROJECTS_PER_PASS", 0)  # so only its own changes can wake a council
        create(group)
        seated(group)
