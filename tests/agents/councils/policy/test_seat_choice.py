"""Agents claim only seats that the guards let them have."""

from cluster.agents.councils.policy.seats import (
    ABSENT_MEMBER_WAIT_SECONDS,
    ClaimSeat,
    NoSeatAvailable,
    SeatHeldOrClaimed,
    decide_seat_action,
)
from tests.helpers.core.board_council import SoloCouncil


def choose(story, name, role=None):
    return decide_seat_action(story.council, story.solo.principals[name], name, role)


def take_seat(story, name, role=None):
    claim = choose(story, name, role)
    assert isinstance(claim, ClaimSeat), claim
    story.does(name, claim.transition, **claim.inputs)
    return claim


def test_required_roles_are_claimed_first_and_an_optional_one_also_after_the_election():
    story = SoloCouncil(seats={"lead": "alice"}, roles=("lead", "build"), optional=("docs",))
    assert isinstance(choose(story, "bob", "lead"), NoSeatAvailable)
    assert "lead, build, docs" in choose(story, "bob", "boss").reason
    take_seat(story, "bob")
    assert choose(story, "bob") == SeatHeldOrClaimed("build")
    story.elect()
    assert take_seat(story, "carol").patience_seconds == 0
    assert choose(story, "carol") == SeatHeldOrClaimed("docs")


def test_a_seat_is_offered_once_its_members_report_has_expired():
    story = SoloCouncil()
    story.solo.fact("agent", story.solo.principals["bob"], {"name": "bob"}, expires_at=story.solo.now_ms + 180_000)
    story.announce("bob", lease_ms=0)
    assert isinstance(choose(story, "dave"), NoSeatAvailable), "a member that has just left may come back"
    story.solo.tick(180_000)
    assert take_seat(story, "dave").patience_seconds == ABSENT_MEMBER_WAIT_SECONDS
    assert choose(story, "dave") == SeatHeldOrClaimed("build")
    assert isinstance(choose(story, "bob", "build"), NoSeatAvailable)


def test_an_ejected_member_does_not_claim_its_role_again():
    story = SoloCouncil()
    story.does("op", "COUNCIL_MEMBER_EJECTED", role="build", reason="it breaks the tests")
    assert "took the role build" in choose(story, "bob", "build").reason
    take_seat(story, "dave")


def test_a_council_with_its_own_electors_offers_no_seat():
    story = SoloCouncil(formed=False)
    story.announce("bob", lease_ms=0)
    assert isinstance(choose(story, "dave"), NoSeatAvailable)
