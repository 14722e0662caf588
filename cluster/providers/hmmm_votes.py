"""HMMM: collects electors' votes until they form a quorum certificate (Brief §6).

Nodes do not speak libp2p. A bridge that does submits the messages it receives on HMMM, as the original JSON; electors
may also submit their votes directly. The leader keeps each verified vote of the *current* election. Once a quorum has
signed exactly the current set of role claims, it proposes the certificate under its own key. Ejections and re-elections
must be proposed by a person or a program; their votes are collected too, for `swoosh council certify`.

Nothing depends on the votes kept here. They are limited in number, held in memory, and lost when the leader changes. A
vote is valid as long as its election, so its sender can send it again. There is one idempotency key per election, so
two leaders never seat a council twice; a guard checks the certificate once it is in the log. This module must never
count a vote that it has not verified.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any

import msgspec

from cluster.providers.provider import Leadership
from cluster.runtime.clock import WakeupSignal
from swoosh import limits, signing
from swoosh.errors import Malformed
from swoosh.machine import Machine
from swoosh.outcome import Accepted, Answer, Code, Refused, Unavailable, build_not_admitted
from swoosh.principal import normalise, parse_public_key
from swoosh.proposal import STEWARD_KEY
from swoosh.quorum import APPROVE_MOTION, SubmittedVote
from swoosh.regions.council import CouncilPoll, build_poll, is_vote_already_certified
from swoosh.state import Council, Project, ProjectRegions

POLL_SECONDS, IDLE_SECONDS = 0.25, 60.0
VOTES_MAX = 4_096

# --- messages ---------------------------------------------------------------------------------------------------------

TYPE_PREFIX = "swoosh."
VOTE = "swoosh.vote.v1"
PROPOSAL = "swoosh.proposal.v1"


class HmmmEnvelope(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The envelope of every HMMM message.

    The sender, time and hop count are only informative. Nothing is trusted but the signature inside ``data``.
    """

    type: str
    from_: str = msgspec.field(name="from")
    timestamp: str | int
    data: dict[str, Any]
    hop_count: int = 0


def parse_message(document: Any) -> SubmittedVote | dict[str, Any] | None:
    """Return the vote or the proposal in an HMMM message, or None if the message is not addressed to SWOOSH.

    Raises:
        Malformed: the document is not an HMMM message, or its type is unknown, or its vote or proposal is invalid.
    """
    kind = document.get("type") if isinstance(document, dict) else None
    if not isinstance(kind, str) or len(kind) > limits.NAME_CHARS_MAX:
        raise Malformed(f"a message is a JSON object with a type of at most {limits.NAME_CHARS_MAX} characters")
    if not kind.startswith(TYPE_PREFIX):
        return None
    if kind not in (VOTE, PROPOSAL):
        raise Malformed(f"type: this node reads {VOTE} and {PROPOSAL}, got {kind!r}")
    try:
        data = msgspec.convert(document, HmmmEnvelope).data
        return data if kind == PROPOSAL else msgspec.convert(data, SubmittedVote)
    except msgspec.ValidationError as error:
        raise Malformed(f"{kind}: {error}") from None


def is_signed(vote: SubmittedVote) -> bool:
    """Return whether the voter's signature covers exactly this ballot."""
    key = parse_public_key(vote.voter)
    return key is not None and signing.verify(key, vote.preimage, vote.signature)


def build_certificate_inputs(motion_poll: CouncilPoll, votes: list[SubmittedVote]) -> dict[str, Any]:
    """Build the inputs that carry a quorum's votes in a proposal: the election, the member set and the ballots."""
    ballots = [vote.ballot for vote in sorted(votes, key=lambda vote: normalise(vote.voter))]
    return {"election": motion_poll.election, "member_set_hash": motion_poll.member_set_hash, "votes": ballots}


# --- collecting votes -------------------------------------------------------------------------------------------------


class Tally(msgspec.Struct, frozen=True, tag=True):
    """The votes collected on a project's council.

    ``became`` says what happened to the submitted vote. It is ``counted`` for a new vote, ``known`` for a repeated one,
    ``settled`` if the council that the vote approves is already seated, and empty if no vote was submitted.
    """

    project: str
    election: int
    threshold: int
    electorate: tuple[str, ...]
    votes: tuple[SubmittedVote, ...]
    became: str = ""


TallyResult = Tally | Refused | Unavailable


@dataclass(slots=True)
class BallotBox:
    """The votes that the leader has collected for one project, by motion and voter.

    ``proposed_at_hash`` is the project's state hash when a certificate with exactly these votes was proposed.
    ``problem`` says why that proposal failed.
    """

    votes: dict[tuple[str, str], SubmittedVote] = field(default_factory=dict)
    proposed_at_hash: str = ""
    problem: str | None = None


class VoteCollector:
    """The provider that collects votes on the leader, and proposes a certificate once they reach a quorum."""

    name = "hmmm"

    def __init__(self, machine: Machine) -> None:
        self._machine = machine
        self._boxes: dict[str, BallotBox] = {}
        self._bell = WakeupSignal()
        self.problem: str | None = None

    # --- from callers -------------------------------------------------------------------------------------------------

    def tally(self, project_id: str, vote: SubmittedVote | None = None) -> TallyResult:
        """Add ``vote`` if one is given, and return the votes on the project's council, or the reason for a refusal."""
        council = self._get_council(project_id)
        if council is None:
            return Refused(Code.UNKNOWN_PROJECT, (f"no project {project_id[:80]!r} exists",), project_id)
        vote_status = "" if vote is None else self._add_vote(council, vote)
        if not isinstance(vote_status, str):
            return vote_status
        collected = self._boxes.get(project_id, BallotBox()).votes
        votes = tuple(collected[key] for key in sorted(collected))
        return Tally(project_id, council.election, council.threshold, council.electorate, votes, vote_status)

    def _add_vote(self, council: Council, vote: SubmittedVote) -> str | Refused | Unavailable:
        """Store a vote if its signature is valid and it belongs to the current election.

        Return a value for `Tally.became`, or the reason why the vote was not accepted.
        """
        voter = normalise(vote.voter)
        if vote.cluster_id != self._machine.cluster_id:
            return _refuse_vote(Code.BAD_SIGNATURE, vote, f"the vote is for cluster {vote.cluster_id}, not this one")
        if not is_signed(vote):
            return _refuse_vote(Code.BAD_SIGNATURE, vote, f"the signature is not {voter[:120]}'s over this ballot")
        if self._machine.registry.identity(voter) is None:
            return _refuse_vote(Code.UNKNOWN_SIGNER, vote, f"{voter[:120]} is not registered, or revoked")
        if is_vote_already_certified(council, vote):
            return "settled"
        motion_poll = self._get_poll(vote.project, council, vote.vote)
        refusal = motion_poll if isinstance(motion_poll, Refused) else motion_poll.objection(vote)
        if refusal is not None:
            return refusal
        box, key = self._boxes.get(vote.project, BallotBox()), (vote.vote, voter)
        if key in box.votes:
            return "known"
        if sum(len(each.votes) for each in self._boxes.values()) >= VOTES_MAX:
            return build_not_admitted(Code.OVERLOADED, f"{VOTES_MAX} votes wait for a quorum already")
        self._boxes[vote.project] = box
        box.votes[key], box.proposed_at_hash = vote, ""
        self._bell.wake()
        return "counted"

    # --- at the leader ------------------------------------------------------------------------------------------------

    async def run(self, leadership: Leadership) -> None:
        """Drop outdated votes and propose a certificate for each quorum, until cancelled."""
        for box in self._boxes.values():
            box.proposed_at_hash = ""
        while True:
            for project_id in list(self._boxes):
                await self._certify_if_quorum(leadership, project_id)
                await leadership.clock.sleep(0)  # let callers go first
            self.problem = next((box.problem for box in self._boxes.values() if box.problem), None)
            if not self._boxes:
                await self._bell.wait_for_wakeup(leadership.clock, IDLE_SECONDS)
            await leadership.clock.sleep(POLL_SECONDS)

    async def _certify_if_quorum(self, leadership: Leadership, project_id: str) -> None:
        project, council, box = (
            self._machine.project(project_id),
            self._get_council(project_id),
            self._boxes[project_id],
        )
        if project is None or council is None:
            return
        box.votes = {key: vote for key, vote in box.votes.items() if self._is_still_valid(council, vote)}
        if not box.votes:
            del self._boxes[project_id]
            return
        approvals = [vote for vote in box.votes.values() if vote.vote == APPROVE_MOTION]
        motion_poll = self._get_poll(project_id, council, APPROVE_MOTION)
        if isinstance(motion_poll, Refused) or motion_poll.lacking or len(approvals) < motion_poll.threshold:
            return
        if box.proposed_at_hash != project.state_hash:
            box.proposed_at_hash = project.state_hash
            answer = await self._propose_certificate(leadership, project, motion_poll, approvals)
            box.problem = (
                None if isinstance(answer, Accepted) else f"{project_id}: no certificate: {_describe_failure(answer)}"
            )
            if isinstance(answer, Unavailable):
                box.proposed_at_hash = ""

    async def _propose_certificate(
        self, leadership: Leadership, project: Project, motion_poll: CouncilPoll, votes: list[SubmittedVote]
    ) -> Answer:
        inputs = {**build_certificate_inputs(motion_poll, votes), "threshold": motion_poll.threshold}
        item = leadership.sign_proposal(
            project, motion_poll.transition, inputs, key=f"{STEWARD_KEY}{motion_poll.transition}:{motion_poll.election}"
        )
        voters = tuple(sorted(normalise(vote.voter) for vote in votes))
        (answer,) = await leadership.submit([item._replace(voters=voters)])
        return answer

    def _is_still_valid(self, council: Council, vote: SubmittedVote) -> bool:
        motion_poll = self._get_poll(vote.project, council, vote.vote)
        return not isinstance(motion_poll, Refused) and motion_poll.objection(vote) is None

    def _get_poll(self, project_id: str, council: Council, motion: str) -> CouncilPoll | Refused:
        return build_poll(project_id, council, motion, self._machine.registry.cluster.identities.entries.get)

    def _get_council(self, project_id: str) -> Council | None:
        project = self._machine.project(project_id)
        return project.regions.council if project and isinstance(project.regions, ProjectRegions) else None


def _describe_failure(answer: Answer) -> str:
    return "; ".join(answer.reasons) if isinstance(answer, Refused) else getattr(answer, "reason", "")


def _refuse_vote(code: Code, vote: SubmittedVote, reason: str) -> Refused:
    return Refused(code, (reason,), vote.project)
