"""The leader proposes the transitions that follow from facts, each once."""

from collections.abc import Sequence
from contextlib import AbstractAsyncContextManager
from random import Random
from typing import Any
from unittest.mock import AsyncMock, call

import pytest

from chaos.workload import steer
from chaos.workload.solo import TERM, the_chart
from cluster.node import automatic_proposals
from cluster.node.automatic_proposals import (
    BATCH_PROPOSALS_MAX,
    CHANGE_CHECK_PAUSE_SECONDS,
    ENDED_CLAIMS_PER_PROJECT_MAX,
    SWEEP_INTERVAL_SECONDS,
    AutomaticProposer,
)
from swoosh import proposal
from swoosh.entry import Item, ProposalItem
from swoosh.outcome import Accepted, Answer, Code, build_not_admitted_response
from swoosh.state import Formation
from tests.helpers.common.running import running
from tests.helpers.core.charts import released_chart
from tests.helpers.core.electors import NODES, accepted, claim, let_nodes_vote, register
from tests.helpers.core.walk import At, walk
from tests.helpers.node.leading import Leading

SOON, LATER = 1.0, 5.0
"""Seconds in which everything that is due is done, and in which what was reported shortly has run out."""


class House(Leading):
    """What a leader proposes by itself."""

    step = max(CHANGE_CHECK_PAUSE_SECONDS, SWEEP_INTERVAL_SECONDS / 4)
    settling = 8

    def __init__(self, *, boots_default: bool = True) -> None:
        self.boots_default = boots_default
        self.answers: list[list[Answer]] = []
        """Those of each batch."""
        super().__init__()

    def lead(self, term: int = TERM) -> None:
        super().lead(term)
        self.proposer = AutomaticProposer(self.leadership, boots_default=self.boots_default)
        self.leadership.on_applied.append(self.proposer.on_applied)

    def running(self) -> AbstractAsyncContextManager[None]:
        return running(self.proposer.run())

    async def submit(self, items: Sequence[Item], deadline: float) -> list[Answer]:
        self.answers.append(await super().submit(items, deadline))
        return self.answers[-1]

    def proposed(self) -> list[tuple[str, str]]:
        """The transitions that were proposed, in order, with their keys."""
        sent = [proposal.decode_proposal(item.sent) for item in self.submitted if isinstance(item, ProposalItem)]
        return [(each.transition, each.idem_key) for each in sent]

    def phase(self, region: str, project: str = "default") -> str:
        held: str = getattr(self.solo.regions(project), region).phase
        return held

    async def health(self, status: str) -> str:
        """Report how the environment is. Returns its phase after that."""
        self.solo.fact("health", "default", {"status": status})
        await self.run(SOON)
        return self.phase("environment")


async def test_a_project_is_booted_as_far_as_the_facts_allow() -> None:
    house = House()
    await house.run(LATER)
    assert house.phase("boot") == "LICENSE_CHECK"
    house.grant_license()
    await house.run(LATER)
    assert house.phase("boot") == "LICENSED"
    assert [name for name, _ in house.proposed()] == ["BOOT_CONFIGURED", "BOOT_LICENSE_GRANTED"]
    assert all(isinstance(answer, Accepted) for [answer] in house.answers), "only what changes something is proposed"


async def test_two_stewards_that_see_the_same_state_propose_one_operation() -> None:
    """The last proposal of a replaced leader arrives together with the first one of the new leader."""
    house = House()
    house.instead = build_not_admitted_response(Code.NO_LEADER, "not now")
    await house.run(SOON)
    house.lead()
    await house.run(SOON)
    first, *others = house.submitted
    assert len(others) > 1, "what was not admitted is repeated"
    answers = house.solo.apply(first, others[-1]).outcomes
    assert [isinstance(a, Accepted) and a.duplicate for a in answers] == [False, True]


@pytest.mark.slow
async def test_many_projects_are_handled_in_batches() -> None:
    house = House()
    names = [f"p{number:03}" for number in range(3 * BATCH_PROPOSALS_MAX)]
    for name in names:
        house.must("PROJECT_CREATED", {"brief": "a story"}, project=name)
    await house.run(LATER)
    assert max(map(len, house.answers)) <= BATCH_PROPOSALS_MAX
    assert {house.phase("boot", name) for name in names} == {"LICENSE_CHECK"}


async def test_the_steward_leaves_the_default_project_of_a_development_cluster_alone() -> None:
    house = House(boots_default=False)
    house.must("PROJECT_CREATED", {"brief": "a story"}, project="atlas")
    house.grant_license()
    await house.run(LATER)
    assert (house.phase("boot"), house.phase("boot", "atlas")) == ("UNINITIALIZED", "LICENSED")


async def test_an_expired_license_starts_grace_and_a_new_one_ends_it() -> None:
    house = House()
    house.grant_license(lasts_ms=5_000)
    for seconds, phase in ((SOON, "ACTIVE"), (LATER, "GRACE")):
        await house.run(seconds)
        assert house.phase("license") == phase
    house.grant_license()
    await house.run(SOON)
    assert house.phase("license") == "ACTIVE"
    assert len(set(house.proposed())) == len(house.proposed()), "every round trip has keys of its own"


# --- what a person signed ---------------------------------------------------------------------------------------------


async def test_projects_in_recovery_or_degraded_are_counted_until_that_ends() -> None:
    house = House()
    house.drive(lambda regions: regions.execution.phase == "WORK")
    await house.health("red")
    await house.run(LATER)
    assert house.proposer.recovering_projects == house.proposer.degraded_projects == {"default"}
    for member in house.solo.regions().council.members:
        house.solo.fact("agent", member.principal, {"name": member.agent})
    await house.health("green")
    await house.run(LATER)
    assert house.proposer.recovering_projects == house.proposer.degraded_projects == set()


async def test_an_operator_takes_a_healthy_environment_out_of_service_and_puts_it_back() -> None:
    house = House()
    house.drive(lambda regions: regions.environment.phase == "HEALTHCHECK")
    assert await house.health("green") == "READY"
    house.must("ENVIRONMENT_DEGRADED", {"reason": "maintenance"}, signer="op")
    assert [await house.health(status) for status in ("green", "amber", "green")] == ["DEGRADED"] * 3
    assert len(house.proposed()) == 1
    content = {"content_hash": house.solo.regions().ingestion.content_hash}
    house.must("ENVIRONMENT_HEALTHY", content, signer="op")
    assert [await house.health(status) for status in ("red", "green")] == ["DEGRADED", "READY"]


@pytest.mark.parametrize(
    ("provider", "signer", "phase"), [("n1", "n1", "READY"), ("n1", "op", "DEGRADED"), ("probe", "n1", "DEGRADED")]
)
async def test_an_environment_without_assets_recovers_only_from_what_a_receiver_said(provider, signer, phase):
    house = House()
    house.drive(lambda regions: regions.ingestion.phase == "READY")
    house.must("ENVIRONMENT_HEALTHY", {"content_hash": house.solo.regions().ingestion.content_hash})
    house.solo.fact("health", "default", {"status": "red"}, by=provider, expires_at=house.solo.now_ms + 2_000)
    house.must("ENVIRONMENT_DEGRADED", {"reason": "health facts are not green"}, signer=signer)
    await house.run(LATER)
    assert house.phase("environment") == phase


@pytest.mark.parametrize(("provider", "phase"), [("n1", "READY"), ("probe", "DEGRADED")])
async def test_only_a_probe_of_its_own_degrades_an_environment_without_assets(provider, phase):
    house = House()
    house.drive(lambda regions: regions.ingestion.phase == "READY")
    house.must("ENVIRONMENT_HEALTHY", {"content_hash": house.solo.regions().ingestion.content_hash})
    house.solo.fact("health", "default", {"status": "red"}, by=provider)
    await house.run(SOON)
    assert house.phase("environment") == phase


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(4))
async def test_nothing_automatic_leads_back_to_what_a_person_has_left(seed: int) -> None:
    """After each step of a random walk that a person signed, the leader does whatever it finds due."""
    house = House()
    people = {"op", "pol"}
    at = At(house.solo, Random(seed), seats=3)
    judged = 0
    for name, source in walk(at):
        region = the_chart().project.transitions[name].region
        if house.solo.names[house.solo.regions().hlc_last.signer] not in people or house.phase(region) == source:
            continue
        judged += 1
        for _ in range(4):
            house.clock.set_wall_time_us(house.solo.now_ms * 1000)
            for item in await house.proposer._collect_due_proposals(["default"]):
                accepted(house.solo.apply(item).outcomes[0])
                assert house.phase(region) != source, f"{name} was undone"
    assert judged, "the walk had no step of a person"


# --- councils that the cluster forms ----------------------------------------------------------------------------------

FORMED = {"brief": "a story", "planned_roles": ["lead"], "formation": {"optional_roles": ["ux"], "until_ms": 7}}
RULES = (("lead",), Formation(("ux",), 7))


async def forming(project: dict[str, Any], *, voting: bool = True) -> House:
    """A licensed cluster whose nodes vote, and which has begun to form the council of this project."""
    house = House()
    if voting:
        let_nodes_vote(house.solo)
    house.grant_license()
    house.must("PROJECT_CREATED", project, project="atlas")
    await house.run(LATER)
    house.solo.project = "atlas"
    return house


def elected(house: House) -> tuple[int, tuple[str, ...], Formation | None]:
    """The number of the election, and its rules."""
    council = house.solo.regions().council
    return council.election, council.planned_roles, council.formation


async def test_a_project_with_a_formation_gets_an_election_with_the_nodes_as_electors() -> None:
    house = await forming(FORMED)
    house.must("PROJECT_CREATED", {"brief": "b", "planned_roles": ["lead"]}, project="other")
    await house.run(LATER)
    council = house.solo.regions().council
    assert (council.phase, *elected(house)) == ("ELECT", 1, *RULES)
    assert {house.solo.names[each] for each in council.electorate} == set(NODES) and council.threshold == 2
    assert house.phase("council", "other") == "PLAN_ROLES", "others see to that one"
    assert [name for name, _ in house.proposed()].count("COUNCIL_PROFILES_LOADED") == 1
    house.must("COUNCIL_REELECTION_CALLED", {"reason": "again"}, signer="op")
    await house.run(LATER)
    assert elected(house) == (2, *RULES), "a new election keeps its rules"


async def test_a_council_waits_for_nodes_that_may_vote_and_for_the_end_of_a_hold() -> None:
    """In an older cluster, an admin must first give the role elector to the nodes."""
    house = await forming(FORMED, voting=False)
    assert house.phase("council", "atlas") == "PLAN_ROLES"
    house.must("CONTROL_PAUSED", {"reason": "lunch"})
    let_nodes_vote(house.solo)
    await house.run(LATER)
    assert house.phase("council", "atlas") == "PLAN_ROLES"
    house.must("CONTROL_RESUMED", {"reason": "after lunch"})
    await house.run(LATER)
    assert house.phase("council", "atlas") == "ELECT"


async def test_an_election_begins_anew_when_too_few_of_its_nodes_are_left() -> None:
    house = await forming(FORMED)
    let_nodes_vote(house.solo, ("m1", "m2", "m3"))
    for name, election in (("n3", 1), ("n2", 2)):
        house.must("IDENTITY_REVOKED", {"principal": house.solo.principals[name]})
        await house.run(LATER)
        assert elected(house) == (election, *RULES)
    assert {house.solo.names[each] for each in house.solo.regions().council.electorate} == {"n1", "m1", "m2", "m3"}


async def test_sweeps_skip_an_election_in_which_nobody_has_claimed_a_role(monkeypatch: pytest.MonkeyPatch) -> None:
    house = await forming(FORMED)
    read = AsyncMock(wraps=house.proposer._claims.read)
    monkeypatch.setattr(house.proposer._claims, "read", read)
    await house.run(LATER)
    assert read.called and call("atlas") not in read.call_args_list


async def test_nodes_do_not_take_over_the_election_of_people() -> None:
    house = await forming(FORMED)
    people = [house.solo.principals[name] for name in ("ed", "eli", "eva")]
    rules = {"roles": ["lead"], "electorate": people, "threshold": 2, "formation": {"until_ms": 7}}
    house.must("COUNCIL_PROFILES_LOADED", rules, signer="op")
    for name in people:
        house.must("IDENTITY_REVOKED", {"principal": name})
    await house.run(LATER)
    assert elected(house)[0] == 2


async def test_the_nodes_of_a_restored_cluster_take_over_an_election() -> None:
    house = await forming(FORMED)
    let_nodes_vote(house.solo, ("m1", "m2", "m3"))
    for name in NODES:
        house.must("IDENTITY_REVOKED", {"principal": house.solo.principals[name]})
    house.signer = "m1"
    house.lead()
    await house.run(LATER)
    assert elected(house) == (2, *RULES)
    assert {house.solo.names[each] for each in house.solo.regions().council.electorate} == {"m1", "m2", "m3"}


async def test_all_projects_are_listed_once_for_each_turn(monkeypatch: pytest.MonkeyPatch) -> None:
    house = House()
    listed = 0
    for number in range(5):
        house.must("PROJECT_CREATED", {"brief": "b"}, project=f"p{number}")
    monkeypatch.setattr(automatic_proposals, "PROJECTS_PER_SWEEP", 2)
    every = house.solo.machine.project_ids

    def project_ids() -> list[str]:
        nonlocal listed
        listed += 1
        return every()

    monkeypatch.setattr(house.solo.machine, "project_ids", project_ids)
    seen = [name for _ in range(8) for name in house.proposer._take_next_sweep_batch()]
    assert seen == 2 * every()
    assert listed == 2


async def test_the_role_of_an_agent_that_is_heard_no_more_becomes_free() -> None:
    house = await forming({"brief": "b", "planned_roles": ["build", "lead", "test"], "formation": {"until_ms": 7}})
    register(house.solo, "gone", "away", lasts_ms=2_000)
    register(house.solo, "here")
    for role, agent in (("build", "gone"), ("lead", "here"), ("test", "away")):
        claim(house.solo, role, agent)
    await house.run(SOON)
    assert set(house.solo.regions().council.claims) == {"build", "lead", "test"}, "all were heard lately"
    await house.run(LATER)
    council = house.solo.regions().council
    assert set(council.claims) == {"lead"} and council.releases == {"build": 1, "test": 1}
    register(house.solo, "new")
    claim(house.solo, "build", "new")


async def test_the_role_of_an_agent_with_a_key_stays_claimed() -> None:
    """Such an agent signs for itself and need not report that it is there."""
    house = House()
    house.drive(lambda regions: bool(regions.council.claims))
    claims = house.solo.regions().council.claims
    house.clock.set_wall_time_us(house.solo.now_ms * 1000 + 3_600_000_000)
    await house.run(LATER)
    assert house.solo.regions().council.claims == claims


async def test_a_task_comes_back_when_its_agent_is_not_heard_any_more() -> None:
    house = House()
    house.grant_license()
    await house.run(LATER)
    house.must("TASKS_ADDED", {"tasks": [{"id": "parser", "title": "Write the parser"}]}, signer="alice")
    house.must("TASK_CLAIMED", {"task": "parser", "agent": "ada", "lease_ms": 2_000}, signer="alice")
    await house.run(SOON)
    assert house.solo.regions().tasks.entries["parser"].state == "CLAIMED", "the claim still holds"
    await house.run(LATER)
    task = house.solo.regions().tasks.entries["parser"]
    assert (task.state, task.failures, task.reasons) == ("OPEN", 0, ("ada missed its heartbeats",))
    assert [(each.outcome, each.cause) for each in task.attempts] == [("interrupted", "lease")]


async def claimed(lease_ms, house=None, **how):
    """A leader, and a task that has just been claimed."""
    house = house or House()
    house.grant_license()
    await house.run(LATER)
    house.must("TASKS_ADDED", {"tasks": [{"id": "parser", "title": "Write the parser"}]}, signer="alice")
    house.must("TASK_CLAIMED", {"task": "parser", "agent": "ada", "lease_ms": lease_ms}, **{"signer": "alice", **how})
    return house


def parser(house):
    return house.solo.regions().tasks.entries["parser"]


async def test_an_agent_without_a_key_that_is_gone_costs_its_task_no_try():
    house = House()
    register(house.solo, "ada", lasts_ms=8_000)
    await claimed(3_600_000, house, signer="n1", behalf="whoosh:ada")
    await house.run(LATER)
    task = parser(house)
    assert (task.state, task.failures, task.attempts[-1].cause) == ("OPEN", 0, "lease")


async def test_many_claims_are_not_read_after_each_step_and_the_first_still_ends_in_time(monkeypatch):
    monkeypatch.setattr(automatic_proposals, "SCAN_PAUSE_SECONDS_PER_CLAIM", 100.0)  # as if there were 50,000
    house = await claimed(20_000)
    read = []
    monkeypatch.setattr(house.proposer, "_has_agent_timed_out", read.append)
    async with house.running():
        for number in range(3):
            house.must("TASKS_ADDED", {"tasks": [{"id": f"t{number}", "title": "More"}]}, signer="alice")
            await house.pass_time(0.25)
        assert len(read) == 1
        assert parser(house).state == "CLAIMED"
        await house.pass_time(21.0)
    assert parser(house).state == "OPEN"


@pytest.mark.parametrize(
    ("transition", "inputs"),
    [("TASK_CLAIMED", {"task": "other", "agent": "bob"}), ("TASK_RENEWED", {"task": "parser"})],
)
async def test_a_short_lease_among_many_long_ones_ends_in_time(monkeypatch, transition, inputs):
    monkeypatch.setattr(automatic_proposals, "SCAN_PAUSE_SECONDS_PER_CLAIM", 100.0)
    house = await claimed(3_600_000)
    house.must("TASKS_ADDED", {"tasks": [{"id": "other", "title": "More"}]}, signer="alice")
    async with house.running():
        await house.pass_time(0.5)
        house.must(transition, {**inputs, "lease_ms": 1_000}, signer="alice")
        await house.pass_time(2.0)
    assert house.solo.regions().tasks.entries[inputs["task"]].state == "OPEN"


async def claimed_together(count):
    house = await claimed(3_600_000)
    names = [f"t{number}" for number in range(count)]
    house.must("TASKS_ADDED", {"tasks": [{"id": name, "title": "More"} for name in names]}, signer="alice")
    for name in names:
        house.must("TASK_CLAIMED", {"task": name, "agent": name, "lease_ms": 1_000}, signer="alice")
    house.answers.clear()
    return house


def list_claimed(house):
    return [name for name, task in house.solo.regions().tasks.entries.items() if task.state == "CLAIMED"]


async def test_claims_that_expire_together_end_in_batches():
    house = await claimed_together(ENDED_CLAIMS_PER_PROJECT_MAX + 2)
    await house.run(LATER)
    assert [len(batch) for batch in house.answers] == [ENDED_CLAIMS_PER_PROJECT_MAX, 2]
    assert list_claimed(house) == ["parser"]


async def test_a_claim_ends_although_only_the_rest_of_its_batch_was_applied(monkeypatch):
    house = await claimed_together(3)
    submit = house.leadership.submit
    monkeypatch.setattr(house.leadership, "submit", lambda items: submit(items[1:] or items))
    await house.run(LATER)
    assert [len(batch) for batch in house.answers] == [2, 1]
    assert list_claimed(house) == ["parser"]


@pytest.mark.parametrize("statechart", [4, 11])
async def test_no_claim_ends_under_an_outdated_statechart(monkeypatch, statechart):
    """Its agent may have been refused."""
    monkeypatch.setattr("tests.helpers.node.leading.the_chart", lambda: released_chart(statechart))
    house = await claimed(2_000)
    house.answers.clear()
    await house.run(3 * LATER)
    assert parser(house).state == "CLAIMED"
    assert not house.answers


@pytest.mark.parametrize(("gap", "grace"), [(7, 7), (8 * 3600, 60)])
@pytest.mark.parametrize("how", ["frozen", "asleep"])
async def test_a_leader_that_did_not_run_gives_agents_time_to_be_heard(how, gap, grace):
    house = await claimed(4_000)
    async with house.running():
        await house.pass_time(SOON)
        if how == "frozen":
            house.clock.advance(gap)
        else:
            house.clock.set_wall_time_us(house.clock.wall_us() + gap * 1_000_000)  # timers stand still
        await house.pass_time(grace - 1)
        assert parser(house).state == "CLAIMED"
        await house.pass_time(2)
        assert (parser(house).state, parser(house).failures) == ("OPEN", 0), "it did not renew its claim"


async def test_a_leader_that_stalls_again_and_again_still_ends_claims():
    house = await claimed(4_000)
    async with house.running():
        for _ in range(3):
            house.clock.advance(2)
            await house.pass_time(3)
    assert parser(house).state == "OPEN"


@pytest.mark.slow
@pytest.mark.parametrize("hold", ["pause", "no leader"])
async def test_an_agent_keeps_its_task_over_a_time_in_which_nobody_is_heard(hold: str) -> None:
    house = House()
    house.grant_license()
    await house.run(LATER)
    lease = {"task": "parser", "lease_ms": 60_000}
    house.must("TASKS_ADDED", {"tasks": [{"id": "parser", "title": "Write the parser"}]}, signer="alice")
    house.must("TASK_CLAIMED", {**lease, "agent": "ada"}, signer="alice")
    if hold == "pause":
        async with house.running():
            house.must("CONTROL_PAUSED", {"reason": "lunch"})
            await house.pass_time(61.0)
            house.must("CONTROL_RESUMED", {"reason": "after lunch"})
            await house.pass_time(SOON)
    else:
        house.clock.advance(61.0)
        house.lead()
        await house.run(SOON)
    house.must("TASK_RENEWED", lease, signer="alice")
    await house.run(SOON)
    assert parser(house).state == "CLAIMED"
    await house.run(61.0)
    assert parser(house).state == "OPEN", "it did not renew its claim again"


async def test_the_plan_of_a_council_that_the_cluster_formed_waits_for_whoever_comes_back() -> None:
    """A session that ends gives its task back, and puts nothing on hold."""
    house = await forming({"brief": "b", "planned_roles": ["lead"], "formation": {}})
    register(house.solo, "ada", lasts_ms=3_000)
    claim(house.solo, "lead", "ada")
    house.must("COUNCIL_QUORUM_CERT", house.solo.ballots(NODES[:2]) | {"threshold": 2})
    steer.drive(house.solo, lambda regions: regions.execution.phase == "WORK")
    task = {"task": next(iter(house.solo.regions().execution.tasks))}
    house.must("EXECUTION_TASK_CLAIMED", task, signer="n1", behalf="whoosh:ada")
    await house.run(LATER)
    regions = house.solo.regions()
    assert regions.execution.tasks[task["task"]].state == "OPEN"
    assert (regions.execution.phase, regions.recovery.phase) == ("WORK", "STEADY")
    register(house.solo, "ada")
    house.must("EXECUTION_TASK_CLAIMED", task, signer="n1", behalf="whoosh:ada")


@pytest.mark.parametrize("hold", [None, "CONTROL_PAUSED"])
async def test_a_lease_ends_when_its_heartbeats_stop(hold: str | None) -> None:
    house = House()
    house.grant_license()
    await house.run(SOON)
    solo = house.solo
    pool = {"kind": "sh", "role": "work", "lease_ms": 3_000, "heartbeats": True}
    house.must("AGENTS_PRESENT", pool, signer="alice")
    house.must("AGENTS_PRESENT", pool, signer="bob")
    if hold:
        house.must(hold, {"reason": "a holiday"}, signer="op")
    alice = solo.principals["alice"]
    async with house.running():
        for _ in range(5):
            slow_clock_ms = solo.now_ms - 300_000
            times = {"observed_at": slow_clock_ms, "expires_at": slow_clock_ms + 3_000}
            solo.fact("heartbeat", f"pool/default/{alice}", {}, by="alice", **times)
            await house.pass_time(SOON)
        assert list(solo.regions().tasks.pools) == [alice]
        await house.pass_time(LATER)
    assert not solo.regions().tasks.pools


@pytest.mark.parametrize(("outage", "grace"), [("frozen", 10), pytest.param("no leader", 60, marks=pytest.mark.slow)])
async def test_a_pool_gets_time_for_its_heartbeat_after_an_outage(outage, grace):
    house = await claimed(4_000)
    house.must("AGENTS_PRESENT", {"kind": "sh", "role": "work", "lease_ms": 4_000, "heartbeats": True}, signer="alice")
    subject = f"pool/default/{house.solo.principals['alice']}"
    house.solo.fact("heartbeat", subject, {}, by="alice", expires_at=house.solo.now_ms + 4_000)
    if outage == "no leader":
        house.clock.advance(10)
        house.lead(TERM + 1)
    async with house.running():
        await house.pass_time(SOON)
        if outage == "frozen":
            house.clock.advance(10)
        await house.pass_time(grace - 2)
        assert house.solo.regions().tasks.pools
        await house.pass_time(3)
        assert not house.solo.regions().tasks.pools
