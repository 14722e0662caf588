"""Defines the votes of quorum certificates, and the hash that identifies a set of members (Brief §6).

A vote is an Ed25519 signature over cluster, project, election, member set and motion, so it is valid only for these.
Signatures are verified before the log, and the guards count the principals with a valid vote. This module neither
verifies nor counts: it defines what a vote is and which bytes it covers.
"""

from collections.abc import Callable, Iterable, Mapping
from typing import Annotated, Any, NamedTuple

import msgspec
from msgspec import Meta

from swoosh import limits
from swoosh.hashing import digest
from swoosh.inputs import Count, Principal
from swoosh.principal import normalise
from swoosh.signing import build_vote_bytes_to_sign

APPROVE_MOTION = "approve"
REELECT_MOTION = "reelect"
EJECT_MOTION_PREFIX = "eject:"

Motion = Annotated[str, Meta(max_length=limits.NAME_CHARS_MAX + len(EJECT_MOTION_PREFIX))]
"""Names what an elector votes for: ``approve``, ``reelect``, or ``eject:`` followed by a role."""
Signature = Annotated[str, Meta(max_length=limits.NAME_CHARS_MAX)]

# The motion that each transition needs votes for. Votes for another motion do not count.
_MOTION_BY_TRANSITION: dict[str, Callable[[Mapping[str, Any]], str]] = {
    "COUNCIL_QUORUM_CERT": lambda inputs: APPROVE_MOTION,
    "COUNCIL_MEMBER_EJECTED": lambda inputs: f"{EJECT_MOTION_PREFIX}{inputs.get('role')}",
    "COUNCIL_REELECTION_CALLED": lambda inputs: REELECT_MOTION,
}


class SignedVote(NamedTuple):
    """Holds an elector, the bytes that the elector's vote covers, and the signature as it was sent."""

    voter: str
    preimage: bytes
    signature: str


class SubmittedVote(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Holds a vote as it is sent, before it is part of a certificate: the signed fields, the elector and the
    signature.
    """

    cluster_id: Annotated[str, Meta(max_length=limits.NAME_CHARS_MAX)]
    project: Annotated[str, Meta(max_length=limits.PROJECT_ID_CHARS_MAX)]
    election: Count
    member_set_hash: Annotated[str, Meta(max_length=limits.NAME_CHARS_MAX)]
    vote: Motion
    voter: Principal
    signature: Signature

    @property
    def signed_bytes(self) -> bytes:
        """Return the bytes that the vote's signature covers."""
        return build_vote_bytes_to_sign(self.cluster_id, self.project, self.election, self.member_set_hash, self.vote)

    @property
    def certificate_entry(self) -> dict[str, str]:
        """Return the fields of this vote that a quorum certificate lists for each elector.

        The vote's other fields are the same for all votes in a certificate.
        """
        return {"voter": self.voter, "vote": self.vote, "signature": self.signature}


def majority(count: int) -> int:
    """Return the smallest number that is more than half of ``count``."""
    return count // 2 + 1


def member_set_hash(members: Iterable[tuple[str, str, str]]) -> str:
    """Compute the ``sha256-…`` hash of a council from the role, agent and principal of every member, given in any
    order.
    """
    listed = [{"role": role, "agent": agent, "principal": principal} for role, agent, principal in sorted(members)]
    return digest("members", listed)


def extract_votes(transition: str, inputs: Mapping[str, Any], cluster_id: str, project: str) -> list[SignedVote]:
    """Extract the electors' votes from a proposal's inputs, so that their signatures can be verified before the
    proposal enters the log.

    Only votes for the proposal's own transition are returned. ``transition`` is the canonical name, and ``inputs`` is
    the object as it was sent. Malformed votes are skipped without an error, because the reducer refuses them later.
    """
    motion = _MOTION_BY_TRANSITION.get(transition)
    election, set_hash, votes = inputs.get("election"), inputs.get("member_set_hash", ""), inputs.get("votes")
    if motion is None or not isinstance(votes, list | tuple) or len(votes) > limits.ELECTORS_MAX:
        return []
    if not isinstance(election, int) or not isinstance(set_hash, str):
        return []
    wanted = motion(inputs)
    preimage = build_vote_bytes_to_sign(cluster_id, project, election, set_hash, wanted)
    return [
        SignedVote(normalise(vote["voter"]), preimage, vote["signature"])
        for vote in votes
        if isinstance(vote, Mapping)
        and vote.get("vote") == wanted
        and isinstance(vote.get("voter"), str)
        and isinstance(vote.get("signature"), str)
    ]
