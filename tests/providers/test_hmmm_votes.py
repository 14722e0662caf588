"""Votes from outside: which ones count, how long they are stored, and when they become a certificate."""

from typing import Any

import msgspec
import pytest

from chaos.workload.solo import ELECTORS, Solo
from cluster.providers import hmmm_votes
from cluster.providers.hmmm_votes import POLL_SECONDS, PROPOSAL_MESSAGE_TYPE, Tally, VoteCollector
from swoosh import principal, proposal, signing
from swoosh.entry import ProposalItem
from swoosh.errors import Malformed
from swoosh.outcome import Accepted, Code, Refused, Unavailable, build_not_admitted_response
from swoosh.quorum import APPROVE_MOTION, REELECT_MOTION, SubmittedVote
from tests.helpers.core.electors import asked, cast, message
from tests.helpers.node.leading import Leading
from tests.providers.elections import elected


def ballot(
    solo: Solo, name: str, motion: str = APPROVE_MOTION, *, by: str | None = None, **changed: Any
) -> SubmittedVote:
    """An elector's vote on the current motion. The motion and the signer can be changed."""
    on = asked(solo.machine, motion)
    key = solo.keys[by or name]
    return cast(
        on, solo.machine, solo.principals[name], lambda covered: signing.sign_to_base64url(key, covered), **changed
    )


class Hall(Leading):
    """A cluster in an election, and what gathers its votes on the node that leads."""

    step = POLL_SECONDS

    def __init__(self) -> None:
        super().__init__()
        elected(self.solo)
        self.votes = self.provider = VoteCollector(self.solo.machine)

    def take(self, vote: SubmittedVote) -> str:
        """The result for a vote: a short text, or the code of its refusal."""
        found = self.votes.add_vote_and_get_tally(vote.project, vote)
        return found.became if isinstance(found, Tally) else found.code

    def held(self) -> list[str]:
        found = self.votes.add_vote_and_get_tally(self.solo.project)
        assert isinstance(found, Tally)
        return [self.solo.names[principal.normalise(vote.voter)] for vote in found.votes]

    @property
    def phase(self) -> str:
        return self.solo.regions().council.phase


@pytest.fixture
def hall() -> Hall:
    return Hall()


# --- which votes count ------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("change", "code"),
    [
        ({"by": "eva"}, Code.BAD_SIGNATURE),
        ({"cluster_id": "swoosh-another"}, Code.BAD_SIGNATURE),
        ({"election": 7}, Code.STALE_STATE),
        ({"member_set_hash": "sha256-" + "0" * 64}, Code.STALE_STATE),
        ({"vote": "eject:lead"}, Code.STALE_STATE),
        ({"vote": "hang:everybody"}, Code.STALE_STATE),
        ({"project": "nobodys"}, Code.UNKNOWN_PROJECT),
    ],
)
def test_a_vote_for_another_motion_is_refused(hall: Hall, change: dict[str, Any], code: Code) -> None:
    assert hall.take(ballot(hall.solo, "ed", **change)) == code
    assert hall.held() == []


def test_only_electors_of_this_election_vote(hall: Hall) -> None:
    assert hall.take(ballot(hall.solo, "alice")) == Code.NOT_AUTHORISED
    stranger = msgspec.structs.replace(ballot(hall.solo, "ed"), voter="hmmm:pubkey:" + "ab" * 32)
    assert hall.take(stranger) == Code.BAD_SIGNATURE
    vote = ballot(hall.solo, "ed")
    hall.solo.propose("IDENTITY_REVOKED", {"principal": hall.solo.principals["ed"]})
    assert hall.take(vote) == Code.UNKNOWN_SIGNER


def test_the_number_of_stored_votes_is_limited(hall: Hall, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(hmmm_votes, "COLLECTED_VOTES_MAX", 2)
    assert [hall.take(ballot(hall.solo, name)) for name in ("ed", "eli")] == ["counted", "counted"]
    full = hall.votes.add_vote_and_get_tally(hall.solo.project, ballot(hall.solo, "eva"))
    assert isinstance(full, Unavailable) and not full.admitted
    assert hall.take(ballot(hall.solo, "ed")) == "known"


# --- making a certificate ---------------------------------------------------------------------------------------------


async def test_a_quorum_seats_exactly_the_members_it_signed(hall: Hall) -> None:
    on = asked(hall.solo.machine)
    for name in ("eva", "ed"):
        hall.take(ballot(hall.solo, name))
    await hall.run(2 * POLL_SECONDS)
    (item,) = hall.submitted
    assert isinstance(item, ProposalItem)
    sent = proposal.decode_proposal(item.sent)
    assert (sent.signer, sent.idem_key) == (hall.solo.principals["n1"], f"steward:COUNCIL_QUORUM_CERT:{on.election}")
    council = hall.solo.regions().council
    assert (council.phase, council.members) == ("TOOLING_SYNC", on.members)
    assert council.certificate is not None
    assert [hall.solo.names[vote.elector] for vote in council.certificate.votes] == sorted(
        ("ed", "eva"), key=lambda name: hall.solo.principals[name]
    )
    assert hall.held() == [], "the election is over"
    assert hall.votes.problem is None


async def test_a_vote_for_a_seated_council_is_settled_and_one_of_an_older_election_is_stale(hall: Hall) -> None:
    late = ballot(hall.solo, "eli")
    others = [ballot(hall.solo, name) for name in ("ed", "eva")]
    for vote in others:
        hall.take(vote)
    await hall.run(2 * POLL_SECONDS)
    assert [hall.take(vote) for vote in (late, *others)] == ["settled"] * 3
    hall.solo.propose("COUNCIL_REELECTION_CALLED", {"reason": "again"}, signer="op")
    assert hall.take(late) == Code.STALE_STATE


async def test_two_leaders_apply_a_certificate_once(hall: Hall) -> None:
    """A deposed leader's certificate arrives after its successor's."""
    votes = [ballot(hall.solo, name) for name in ELECTORS]
    hall.instead = build_not_admitted_response(Code.NO_LEADER, "deposed")
    for vote in votes[:2]:
        hall.take(vote)
    await hall.run(POLL_SECONDS)
    late = hall.submitted[-1]
    hall.instead = None
    hall.votes = hall.provider = VoteCollector(hall.solo.machine)
    for vote in votes:
        hall.take(vote)
    await hall.run(2 * POLL_SECONDS)
    seated = hall.solo.regions().council
    assert seated.phase == "TOOLING_SYNC"
    (answer,) = hall.solo.apply(late).outcomes
    assert isinstance(answer, Refused) and answer.code == Code.IDEM_KEY_REUSED
    assert hall.solo.regions().council == seated


async def test_a_certificate_that_was_not_admitted_is_proposed_again(hall: Hall) -> None:
    hall.instead = build_not_admitted_response(Code.NO_LEADER, "not now")
    for name in ("ed", "eva"):
        hall.take(ballot(hall.solo, name))
    await hall.run(3 * POLL_SECONDS)
    assert len(hall.submitted) > 1 and hall.phase == "ELECT"
    assert hall.votes.problem is not None and "not now" in hall.votes.problem
    hall.instead = None
    await hall.run(2 * POLL_SECONDS)
    assert hall.phase == "TOOLING_SYNC" and hall.votes.problem is None


async def test_a_refused_certificate_is_proposed_again_after_another_vote_or_change(hall: Hall) -> None:
    for name in ("ed", "eva"):
        hall.take(ballot(hall.solo, name))
    hall.solo.propose("CONTROL_PAUSED", {"reason": "lunch"})
    async with hall.running():
        await hall.pass_time(5 * POLL_SECONDS)
        assert len(hall.submitted) == 1, "the same on the same state is refused again"
        assert hall.votes.problem is not None and "paused" in hall.votes.problem.lower()
        hall.take(ballot(hall.solo, "eli"))
        await hall.pass_time(3 * POLL_SECONDS)
        assert len(hall.submitted) == 2, "once for each set of votes"
    await hall.run(3 * POLL_SECONDS)
    assert len(hall.submitted) == 3, "and when it leads again: who knows what came of the last"
    hall.solo.propose("CONTROL_RESUMED", {"reason": "after lunch"})
    await hall.run(2 * POLL_SECONDS)
    assert hall.phase == "TOOLING_SYNC"


async def test_changed_claims_invalidate_the_votes(hall: Hall) -> None:
    hall.take(ballot(hall.solo, "ed"))
    (claim,) = hall.solo.regions().council.claims.values()
    owner = hall.solo.names[claim.principal]
    hall.solo.propose("COUNCIL_ROLE_RELEASED", {"role": "lead"}, signer=owner)
    late = ballot(hall.solo, "eva")
    assert hall.take(late) == "counted", "a vote on fewer claims is counted, and seats no member"
    await hall.run(2 * POLL_SECONDS)
    assert hall.held() == ["eva"]
    hall.take(ballot(hall.solo, "eli"))
    await hall.run(2 * POLL_SECONDS)
    assert not hall.submitted, "a role is open"


async def test_a_revoked_elector_no_longer_counts(hall: Hall) -> None:
    for name in ("ed", "eva"):
        hall.take(ballot(hall.solo, name))
    hall.solo.propose("IDENTITY_REVOKED", {"principal": hall.solo.principals["ed"]})
    await hall.run(2 * POLL_SECONDS)
    assert (hall.held(), hall.submitted) == (["eva"], [])


async def test_votes_to_remove_a_member_are_only_collected(hall: Hall) -> None:
    for name in ("ed", "eva"):
        hall.take(ballot(hall.solo, name))
    await hall.run(2 * POLL_SECONDS)
    before = len(hall.submitted)
    for motion in (REELECT_MOTION, "eject:lead"):
        assert hall.take(ballot(hall.solo, "ed", motion)) == hall.take(ballot(hall.solo, "eva", motion)) == "counted"
    await hall.run(2 * POLL_SECONDS)
    assert len(hall.submitted) == before and len(hall.held()) == 4
    found = hall.votes.add_vote_and_get_tally(hall.solo.project)
    assert isinstance(found, Tally)
    votes = [vote for vote in found.votes if vote.vote == "eject:lead"]
    inputs = {
        **hmmm_votes.build_certificate_inputs(asked(hall.solo.machine, "eject:lead"), votes),
        "role": "lead",
        "reason": "gone",
    }
    assert isinstance(hall.solo.propose("COUNCIL_MEMBER_EJECTED", inputs, signer="pam"), Accepted)
    await hall.run(2 * POLL_SECONDS)
    assert hall.held() == []


# --- messages ---------------------------------------------------------------------------------------------------------


def test_only_messages_with_a_vote_or_a_proposal_are_handled(hall: Hall) -> None:
    vote = ballot(hall.solo, "ed")
    assert hmmm_votes.parse_hmmm_message(message(vote, hop_count=3)) == vote
    assert hmmm_votes.parse_hmmm_message(message({"transition": "T"}, type=PROPOSAL_MESSAGE_TYPE)) == {
        "transition": "T"
    }
    assert (
        hmmm_votes.parse_hmmm_message({"type": "hmmm.message", "from": {"agent_id": "a", "role": "b"}, "message": "hm"})
        is None
    )
    assert hmmm_votes.parse_hmmm_message({"type": "task_claim"}) is None


@pytest.mark.parametrize(
    "change",
    [
        {"type": 7},
        {"type": "swoosh." + "x" * 122},
        {"type": "swoosh.vote.v2"},
        {"data": "a vote"},
        {"data": {"voter": "somebody"}},
        {"extra": 1},
        {"hop_count": "1"},
        {"from": None},
    ],
)
def test_handled_messages_are_read_strictly(hall: Hall, change: dict[str, Any]) -> None:
    with pytest.raises(Malformed):
        hmmm_votes.parse_hmmm_message({**message(ballot(hall.solo, "ed")), **change})
