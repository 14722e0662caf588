"""Nodes as electors: each votes only on the basis of its own state."""

from collections.abc import Sequence
from contextlib import AbstractAsyncContextManager
from typing import Any

import pytest
from structlog.testing import capture_logs

from chaos.workload.solo import ELECTORS
from cluster.node.automatic_votes import CHECK_SECONDS, VOTE_REPEAT_SECONDS, AutomaticCouncilVoter, build_council_inputs
from cluster.providers.hmmm_votes import TallyResult, VoteCollector
from cluster.providers.provider import NodeSigner
from cluster.security.node_key import NodeKey
from swoosh.outcome import Code, Refused, build_not_admitted_response
from swoosh.quorum import SubmittedVote
from swoosh.state import Formation
from tests.helpers.common.running import running
from tests.helpers.core.electors import NODES, claim, let_nodes_vote, register
from tests.helpers.node.leading import Leading


class Hall(Leading):
    """The electors of the nodes that hold one applied state, and the leader that gathers votes."""

    step = CHECK_SECONDS
    settling = 30

    def __init__(self) -> None:
        super().__init__()
        let_nodes_vote(self.solo)
        self.drive(lambda regions: regions.boot.licensed)
        self.votes = VoteCollector(self.solo.machine)
        self.cast: list[tuple[float, str, SubmittedVote]] = []
        self.polled: TallyResult | None = None
        """The answer to each vote, if the leader does not count them."""
        self.electors = [self.elector(name) for name in NODES]

    def elector(self, name: str) -> AutomaticCouncilVoter:
        """A node that starts now."""
        signer = NodeSigner(self.solo.machine, self.clock, NodeKey.from_private_key(self.solo.keys[name]))

        async def hand(project: str, vote: SubmittedVote | None, deadline: float) -> TallyResult:
            assert vote is not None and project == vote.project and deadline > self.clock.monotonic()
            self.cast.append((self.clock.monotonic(), name, vote))
            return self.polled or self.votes.add_vote_and_get_tally(project, vote)

        made = AutomaticCouncilVoter(signer, hand)
        self.leadership.on_applied.append(made.on_applied)
        return made

    def form(self, *roles: str, optional: Sequence[str] = (), electorate: Sequence[str] = NODES) -> None:
        """An election that the cluster forms, under these rules."""
        rules: dict[str, Any] = {
            "roles": roles,
            "electorate": [self.solo.principals[name] for name in electorate],
            "threshold": 2,
            "formation": {"optional_roles": list(optional)},
        }
        self.must("COUNCIL_PROFILES_LOADED", rules)

    def claimed(self) -> None:
        """An election whose only role is claimed."""
        register(self.solo, "ada")
        self.form("lead")
        claim(self.solo, "lead", "ada")

    def voting(self) -> AbstractAsyncContextManager[None]:
        """Let the nodes vote while no leader collects the votes."""
        return running(*(elector.run() for elector in self.electors))

    def gathering(self) -> AbstractAsyncContextManager[None]:
        """Let the nodes vote, and the leader propose the certificate of a quorum."""
        return running(*(elector.run() for elector in self.electors), self.votes.run(self.leadership))

    def voters(self) -> list[str]:
        """The nodes that voted since the last call, in order."""
        found = [name for _, name, _ in self.cast]
        self.cast = []
        return found


@pytest.fixture
async def hall() -> Hall:
    return Hall()


# --- the rules of such a council --------------------------------------------------------------------------------------


async def test_the_electorate_is_the_nodes_and_a_majority_of_them_decides(hall: Hall) -> None:
    formation = Formation(("ux",), 7)
    registry = hall.solo.machine.registry
    rules = build_council_inputs(registry, ("lead",), formation)
    assert {hall.solo.names[each] for each in rules["electorate"]} == set(NODES)
    assert (rules["roles"], rules["threshold"]) == (["lead"], 2)
    assert rules["formation"] == {"optional_roles": ["ux"], "until_ms": 7}
    hall.must("IDENTITY_REVOKED", {"principal": hall.solo.principals["n2"]})
    assert len(build_council_inputs(hall.solo.machine.registry, ("lead",), formation)["electorate"]) == 2


# --- when a node votes ------------------------------------------------------------------------------------------------


async def test_nodes_seat_the_council_once_every_planned_role_is_claimed(
    hall: Hall,
) -> None:
    register(hall.solo, "ada", "bob")
    async with hall.gathering():
        hall.form("lead", "build", optional=["ux"])
        claim(hall.solo, "lead", "ada")
        await hall.pass_time(5)
        assert hall.voters() == [], "a role that must be filled is open"
        claim(hall.solo, "build", "bob")
        await hall.pass_time(1)
    council = hall.solo.regions().council
    assert council.phase == "TOOLING_SYNC"
    assert {member.role: member.principal for member in council.members} == {
        "lead": "whoosh:ada",
        "build": "whoosh:bob",
    }
    assert council.certificate is not None and council.certificate.threshold == 2
    assert {hall.solo.names[vote.elector] for vote in council.certificate.votes} <= set(NODES)
    hall.voters()
    async with hall.gathering():
        await hall.pass_time(3 * VOTE_REPEAT_SECONDS)
        assert hall.voters() == [], "it is seated"


@pytest.mark.parametrize("role", ["lead", "ux"])
async def test_nodes_do_not_vote_for_an_absent_agent(hall: Hall, role: str) -> None:
    """An agent is absent if it never registered, or if its last report is too old."""
    register(hall.solo, "ada", lasts_ms=10_000)
    register(hall.solo, "bob")
    hall.form("lead", optional=["ux"])
    claim(hall.solo, role, "zoe")
    claim(hall.solo, "ux" if role == "lead" else "lead", "ada")
    async with hall.voting():
        await hall.pass_time(5)
        assert hall.voters() == []
        register(hall.solo, "zoe")
        await hall.pass_time(1)
        assert sorted(hall.voters()) == list(NODES)
        await hall.pass_time(6)
        hall.voters()
        await hall.pass_time(3 * VOTE_REPEAT_SECONDS)
        assert hall.voters() == [], "the fact about ada has run out"
        register(hall.solo, "ada")
        await hall.pass_time(VOTE_REPEAT_SECONDS + 1)
        assert set(hall.voters()) == set(NODES)


async def test_an_agent_with_its_own_key_counts_as_registered(hall: Hall) -> None:
    hall.form("lead")
    hall.must("COUNCIL_ROLE_CLAIMED", {"role": "lead", "agent": "alice"}, signer="alice")
    async with hall.voting():
        await hall.pass_time(2 * CHECK_SECONDS)
        assert sorted(hall.voters()) == list(NODES)
        hall.must("IDENTITY_REVOKED", {"principal": hall.solo.principals["alice"]})
        await hall.pass_time(3 * VOTE_REPEAT_SECONDS)
        assert hall.voters() == [], "a revoked claim leaves its role open"


async def test_nodes_do_not_vote_in_a_council_that_others_form(hall: Hall) -> None:
    register(hall.solo, "ada")
    electorate = [hall.solo.principals[name] for name in NODES]
    rules = {"roles": ["lead"], "electorate": electorate, "threshold": 2}
    hall.must("COUNCIL_PROFILES_LOADED", rules)
    claim(hall.solo, "lead", "ada")
    async with hall.voting():
        await hall.pass_time(2 * VOTE_REPEAT_SECONDS)
    assert hall.voters() == []


async def test_only_electors_of_the_current_election_vote(hall: Hall) -> None:
    register(hall.solo, "ada")
    hall.form("lead", electorate=["n1", *ELECTORS[:2]])
    claim(hall.solo, "lead", "ada")
    async with hall.voting():
        await hall.pass_time(2 * CHECK_SECONDS)
        assert hall.voters() == ["n1"]
        hall.must("IDENTITY_REVOKED", {"principal": hall.solo.principals["n1"]})
        await hall.pass_time(2 * VOTE_REPEAT_SECONDS)
        assert hall.voters() == []


async def test_a_node_votes_for_a_project_it_finds_when_it_starts(hall: Hall) -> None:
    hall.claimed()
    hall.electors = [hall.elector("n3")]
    async with hall.voting():
        await hall.pass_time(2 * CHECK_SECONDS)
    assert hall.voters() == ["n3"]


# --- what becomes of a vote -------------------------------------------------------------------------------------------


async def test_a_vote_is_repeated_regularly_and_at_once_after_claims_change(hall: Hall) -> None:
    hall.electors = hall.electors[:1]
    register(hall.solo, "ada", "bob", "cy")
    hall.form("lead", optional=["ux"])
    claim(hall.solo, "lead", "ada")
    async with hall.voting():
        await hall.pass_time(3 * VOTE_REPEAT_SECONDS + CHECK_SECONDS)
        times = [at for at, _, _ in hall.cast]
        assert times == [0, VOTE_REPEAT_SECONDS, 2 * VOTE_REPEAT_SECONDS, 3 * VOTE_REPEAT_SECONDS]
        assert len({vote for _, _, vote in hall.cast}) == 1
        claim(hall.solo, "ux", "bob")
        await hall.pass_time(CHECK_SECONDS)
        newest = hall.cast[-1]
        assert newest[0] < times[-1] + 1 and newest[2] != hall.cast[0][2]


async def test_a_refused_vote_is_logged_but_not_a_missing_leader(hall: Hall) -> None:
    hall.electors = hall.electors[:1]
    hall.claimed()
    with capture_logs() as logged:
        async with hall.voting():
            hall.polled = build_not_admitted_response(Code.NO_LEADER, "there is no leader")
            await hall.pass_time(VOTE_REPEAT_SECONDS)
            assert logged == []
            hall.polled = Refused(Code.STALE_STATE, ("this is election 2",))
            await hall.pass_time(VOTE_REPEAT_SECONDS)
            assert [(each["event"], each["reasons"]) for each in logged] == [
                ("vote not counted", ("this is election 2",))
            ]
            await hall.pass_time(VOTE_REPEAT_SECONDS)
    assert hall.voters() == ["n1"] * 4, "it goes on"
