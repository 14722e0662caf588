"""Collects electors' votes on a council until they form a quorum certificate (Brief §6).

Votes may come through the outside system HMMM. Nodes do not speak its protocol, libp2p, so a bridge submits the
messages that it receives on HMMM as their original JSON. Electors may also submit their votes directly. The leader
keeps each verified vote of the *current* election. Once a quorum has signed exactly the current set of role claims, the
leader proposes the certificate under its own key. Ejections and re-elections must be proposed by a person or a program.
The votes for them are collected too, for `swoosh council certify`.

Nothing depends on the votes kept here. They are limited in number, held in memory, and lost when the leader changes. A
vote stays valid as long as its election lasts, so its sender can send it again. There is one idempotency key per
election, so two leaders never seat a council twice. A guard checks the certificate once it is in the log. This module
must never count a vote that it has not verified.
"""

from dataclasses import dataclass, field
from typing import Any

import msgspec

from cluster.providers.provider import LeaderTermContext
from cluster.runtime.clock import WakeupSignal
from cluster.security.permissions import compute_key_scope, explain_foreign_project
from swoosh import limits, signing
from swoosh.errors import Malformed
from swoosh.machine import Machine
from swoosh.outcome import Accepted, Answer, Code, Refused, Unavailable, build_not_admitted_response
from swoosh.principal import normalise, parse_public_key
from swoosh.proposal import STEWARD_KEY
from swoosh.quorum import APPROVE_MOTION, SubmittedVote
from swoosh.regions.council import CouncilPoll, build_council_poll, is_vote_already_certified
from swoosh.state import Council, Project, ProjectRegions

POLL_SECONDS = 0.25
IDLE_SECONDS = 60.0
COLLECTED_VOTES_MAX = 4_096

# --- messages ---------------------------------------------------------------------------------------------------------

MESSAGE_TYPE_PREFIX = "swoosh."
VOTE_MESSAGE_TYPE = "swoosh.vote.v1"
PROPOSAL_MESSAGE_TYPE = "swoosh.proposal.v1"


class HmmmEnvelope(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Holds the fields that wrap every HMMM message.

    The sender, time and hop count are only informative. Nothing is trusted but the signature inside ``data``.
    """

    type: str
    from_: str = msgspec.field(name="from")
    timestamp: str | int
    data: dict[str, Any]
    hop_count: int = 0


def parse_hmmm_message(document: Any) -> SubmittedVote | dict[str, Any] | None:
    """Return the vote or the proposal in an HMMM message, or None if the message is not addressed to SWOOSH.

    Raises:
        Malformed: the document is not an HMMM message, or its type is unknown, or its vote or proposal is invalid.
    """
    kind = document.get("type") if isinstance(document, dict) else None
    if not isinstance(kind, str) or len(kind) > limits.NAME_CHARS_MAX:
        raise Malformed(f"a message is a JSON object with a type of at most {limits.NAME_CHARS_MAX} characters")
    if not kind.startswith(MESSAGE_TYPE_PREFIX):
        return None
    if kind not in (VOTE_MESSAGE_TYPE, PROPOSAL_MESSAGE_TYPE):
        raise Malformed(f"type: this node reads {VOTE_MESSAGE_TYPE} and {PROPOSAL_MESSAGE_TYPE}, got {kind!r}")
    try:
        data = msgspec.convert(document, HmmmEnvelope).data
        return data if kind == PROPOSAL_MESSAGE_TYPE else msgspec.convert(data, SubmittedVote)
    except msgspec.ValidationError as error:
        raise Malformed(f"{kind}: {error}") from None


def has_valid_vote_signature(vote: SubmittedVote) -> bool:
    """Return whether ``vote`` carries a valid signature of its voter over exactly its ballot."""
    key = parse_public_key(vote.voter)
    return key is not None and signing.is_signature_valid(key, vote.signed_bytes, vote.signature)


def build_certificate_inputs(motion_poll: CouncilPoll, votes: list[SubmittedVote]) -> dict[str, Any]:
    """Build the inputs of a proposal that presents a quorum's votes.

    They hold the election, the council's members and the ballots.
    """
    ballots = [vote.certificate_entry for vote in sorted(votes, key=lambda vote: normalise(vote.voter))]
    return {"election": motion_poll.election, "member_set_hash": motion_poll.member_set_hash, "votes": ballots}


# --- collecting votes -------------------------------------------------------------------------------------------------


class Tally(msgspec.Struct, frozen=True, tag=True):
    """Holds the votes that the leader has collected on a project's council.

    ``became`` says what happened to the submitted vote. It is ``counted`` for a new vote, ``known`` for a repeated
    vote, ``settled`` if the council that the vote approves is already seated, and empty if no vote was submitted.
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
    """Holds the votes that the leader has collected for one project, by motion and voter.

    ``proposed_at_hash`` is the state hash that the project had when a certificate with exactly these votes was
    proposed. ``problem`` says why that proposal failed.
    """

    votes: dict[tuple[str, str], SubmittedVote] = field(default_factory=dict)
    proposed_at_hash: str = ""
    problem: str | None = None


class VoteCollector:
    """Collects votes on councils, and proposes a quorum certificate once the votes reach a quorum.

    It runs as a provider on the leader.
    """

    name = "hmmm"

    def __init__(self, machine: Machine) -> None:
        self._machine = machine
        self._boxes: dict[str, BallotBox] = {}
        self._bell = WakeupSignal()
        self.problem: str | None = None

    # --- from callers -------------------------------------------------------------------------------------------------

    def add_vote_and_get_tally(self, project_id: str, vote: SubmittedVote | None = None) -> TallyResult:
        """Add ``vote`` if one is given, and return the votes on the project's council, or the reason for a refusal."""
        if vote is not None and (refusal := self._find_voter_refusal(vote)) is not None:
            return refusal
        council = self._get_council(project_id)
        if council is None:
            return Refused(Code.UNKNOWN_PROJECT, (f"no project {project_id[:80]!r} exists",), project_id)
        vote_status = "" if vote is None else self._add_vote(council, vote)
        if not isinstance(vote_status, str):
            return vote_status
        collected = self._boxes.get(project_id, BallotBox()).votes
        votes = tuple(collected[key] for key in sorted(collected))
        return Tally(project_id, council.election, council.threshold, council.electorate, votes, vote_status)

    def _find_voter_refusal(self, vote: SubmittedVote) -> Refused | None:
        """Check the vote's signature and key. This comes first, so that an outsider learns nothing of the project."""
        voter = normalise(vote.voter)
        if vote.cluster_id != self._machine.cluster_id:
            return _refuse_vote(Code.BAD_SIGNATURE, vote, f"the vote is for cluster {vote.cluster_id}, not this one")
        if not has_valid_vote_signature(vote):
            return _refuse_vote(Code.BAD_SIGNATURE, vote, f"the signature is not {voter[:120]}'s over this ballot")
        if (identity := self._machine.registry.get_active_identity(voter)) is None:
            return _refuse_vote(Code.UNKNOWN_SIGNER, vote, f"{voter[:120]} is not registered, or revoked")
        if vote.project not in compute_key_scope(identity):
            reason = explain_foreign_project(identity, vote.project) or f"{voter[:120]} lacks the role elector"
            return _refuse_vote(Code.NOT_AUTHORISED, vote, reason)
        return None

    def _add_vote(self, council: Council, vote: SubmittedVote) -> str | Refused | Unavailable:
        """Store ``vote`` if it belongs to the council's current election.

        Return the vote's status (``counted``, ``known`` or ``settled``, as in `Tally.became`), or a refusal.
        """
        voter = normalise(vote.voter)
        if is_vote_already_certified(council, vote):
            return "settled"
        motion_poll = self._get_poll(vote.project, council, vote.vote)
        refusal = motion_poll if isinstance(motion_poll, Refused) else motion_poll.objection(vote)
        if refusal is not None:
            return refusal
        box = self._boxes.get(vote.project, BallotBox())
        key = (vote.vote, voter)
        if key in box.votes:
            return "known"
        if sum(len(each.votes) for each in self._boxes.values()) >= COLLECTED_VOTES_MAX:
            return build_not_admitted_response(
                Code.OVERLOADED, f"{COLLECTED_VOTES_MAX} votes wait for a quorum already"
            )
        self._boxes[vote.project] = box
        box.votes[key] = vote
        box.proposed_at_hash = ""
        self._bell.wake()
        return "counted"

    # --- at the leader ------------------------------------------------------------------------------------------------

    async def run(self, leadership: LeaderTermContext) -> None:
        """Drop outdated votes and propose a certificate for each quorum, until cancelled."""
        for box in self._boxes.values():
            box.proposed_at_hash = ""
        while True:
            for project_id in list(self._boxes):
                await self._propose_certificate_if_quorum(leadership, project_id)
                await leadership.clock.sleep(0)  # let callers go first
            self.problem = next((box.problem for box in self._boxes.values() if box.problem), None)
            if not self._boxes:
                await self._bell.wait_for_wakeup(leadership.clock, IDLE_SECONDS)
            await leadership.clock.sleep(POLL_SECONDS)

    async def _propose_certificate_if_quorum(self, leadership: LeaderTermContext, project_id: str) -> None:
        project = self._machine.read_outline(project_id)
        council = self._get_council(project_id)
        box = self._boxes[project_id]
        if project is None or council is None:
            return
        box.votes = {key: vote for key, vote in box.votes.items() if self._is_vote_still_valid(council, vote)}
        if not box.votes:
            del self._boxes[project_id]
            return
        approvals = [vote for vote in box.votes.values() if vote.vote == APPROVE_MOTION]
        motion_poll = self._get_poll(project_id, council, APPROVE_MOTION)
        if isinstance(motion_poll, Refused) or motion_poll.lacking or len(approvals) < motion_poll.threshold:
            return
        if box.proposed_at_hash != project.state_hash:
            loaded = await leadership.projects.load(project_id)
            if loaded is None or loaded.state_hash != project.state_hash:
                return  # the next pass counts again
            box.proposed_at_hash = project.state_hash
            answer = await self._propose_certificate(leadership, loaded, motion_poll, approvals)
            box.problem = (
                None
                if isinstance(answer, Accepted)
                else f"{project_id}: no certificate: {_describe_failed_answer(answer)}"
            )
            if isinstance(answer, Unavailable):
                box.proposed_at_hash = ""

    async def _propose_certificate(
        self, leadership: LeaderTermContext, project: Project, motion_poll: CouncilPoll, votes: list[SubmittedVote]
    ) -> Answer:
        inputs = {**build_certificate_inputs(motion_poll, votes), "threshold": motion_poll.threshold}
        item = leadership.sign_proposal(
            project, motion_poll.transition, inputs, key=f"{STEWARD_KEY}{motion_poll.transition}:{motion_poll.election}"
        )
        voters = tuple(sorted(normalise(vote.voter) for vote in votes))
        (answer,) = await leadership.submit([item._replace(voters=voters)])
        return answer

    def _is_vote_still_valid(self, council: Council, vote: SubmittedVote) -> bool:
        motion_poll = self._get_poll(vote.project, council, vote.vote)
        return not isinstance(motion_poll, Refused) and motion_poll.objection(vote) is None

    def _get_poll(self, project_id: str, council: Council, motion: str) -> CouncilPoll | Refused:
        return build_council_poll(project_id, council, motion, self._machine.registry.cluster.identities.entries.get)

    def _get_council(self, project_id: str) -> Council | None:
        project = self._machine.read_outline(project_id)
        return project.regions.council if project and isinstance(project.regions, ProjectRegions) else None


def _describe_failed_answer(answer: Answer) -> str:
    if isinstance(answer, Refused):
        return "; ".join(answer.reasons)
    return answer.reason if isinstance(answer, Unavailable) else ""


def _refuse_vote(code: Code, vote: SubmittedVote, reason: str) -> Refused:
    return Refused(code, (reason,), vote.project)
