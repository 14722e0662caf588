"""Electors: nodes that may vote, as after `swoosh init`, what they vote on, and their votes."""

from collections.abc import Callable, Sequence
from typing import Any

import msgspec

from chaos.workload.solo import Solo, key_of
from cluster.providers.hmmm_votes import VOTE_MESSAGE_TYPE
from swoosh.machine import Machine
from swoosh.outcome import Accepted, FactAccepted
from swoosh.principal import NODE_ROLES, format_principal
from swoosh.proposal import DEFAULT_PROJECT
from swoosh.quorum import APPROVE_MOTION, SubmittedVote
from swoosh.regions.council import CouncilPoll, build_council_poll
from swoosh.state import as_project

NODES = ("n1", "n2", "n3")


def let_nodes_vote(solo: Solo, names: Sequence[str] = NODES) -> None:
    """Register a key for each node, with the roles node and elector."""
    for name in names:
        key = solo.keys.setdefault(name, key_of(name))
        principal = format_principal(key.public_key().public_bytes_raw())
        solo.names[principal] = name
        solo.principals[name] = principal
        accepted(solo.propose("IDENTITY_ADDED", {"principal": principal, "name": name, "roles": list(NODE_ROLES)}))


def register(solo: Solo, *agents: str, lasts_ms: int = 900_000) -> None:
    """Report agents without keys as present, signed by a node."""
    for name in agents:
        said = solo.fact("agent", f"whoosh:{name}", {"name": name}, by="n1", expires_at=solo.now_ms + lasts_ms)
        assert isinstance(said, FactAccepted), said


def claim(solo: Solo, role: str, agent: str) -> None:
    """Claim a role for an agent without a key, signed by a node."""
    inputs = {"role": role, "agent": agent}
    accepted(solo.propose("COUNCIL_ROLE_CLAIMED", inputs, signer="n1", behalf=f"whoosh:{agent}"))


def accepted(outcome: Any) -> Accepted:
    """The outcome, which must be an acceptance."""
    assert isinstance(outcome, Accepted), outcome
    return outcome


def asked(machine: Machine, motion: str = APPROVE_MOTION, project: str = DEFAULT_PROJECT) -> CouncilPoll:
    """The motion that electors may vote on now."""
    held = machine.project(project)
    assert held is not None
    known = machine.registry.cluster.identities.entries.get
    found = build_council_poll(project, as_project(held.regions).council, motion, known)
    assert isinstance(found, CouncilPoll), found
    return found


def cast(on: CouncilPoll, machine: Machine, voter: str, sign: Callable[[bytes], str], **changed: Any) -> SubmittedVote:
    """A vote on that motion, with changes if given."""
    ballot = {
        "cluster_id": machine.cluster_id,
        "project": on.project,
        "election": on.election,
        "member_set_hash": on.member_set_hash,
        "vote": on.motion,
        **changed,
    }
    unsigned = SubmittedVote(**ballot, voter=voter, signature="")
    return msgspec.structs.replace(unsigned, signature=sign(unsigned.signed_bytes))


def message(data: Any, **changed: Any) -> dict[str, Any]:
    """A vote, or another message, in the form of HMMM."""
    envelope = {"type": VOTE_MESSAGE_TYPE, "from": "12D3KooWsomebody", "timestamp": "2026-01-01T00:00:00Z"}
    return {**envelope, "data": msgspec.to_builtins(data), **changed}
