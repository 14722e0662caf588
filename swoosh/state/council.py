"""The region ``council`` has the roles of a council, the claims to them, and its certified members."""

from __future__ import annotations

import msgspec

from swoosh.state.base import StateRegion, StateValue

PHASE_MS = 30 * 60_000


class CouncilRoleDescription(StateValue, frozen=True):
    """Describes a role to the agents to whom it is offered. No rule reads it."""

    role: str
    display_name: str = ""
    description: str = ""
    skills: tuple[str, ...] = ()


class Formation(StateValue, frozen=True):
    """The cluster forms the council: it asks the agents it knows to claim open roles, and its nodes vote.

    ``optional_roles`` may be claimed and may stay open; ``until_ms`` (since 1970, 0 for no end) ends the asking.
    ``project_name`` and ``descriptions`` are passed on to the agents.
    """

    optional_roles: tuple[str, ...]
    until_ms: int
    project_name: str | msgspec.UnsetType = msgspec.UNSET
    descriptions: tuple[CouncilRoleDescription, ...] | msgspec.UnsetType = msgspec.UNSET


class Claim(StateValue, frozen=True):
    """Records an agent's claim to a role.

    ``principal`` signed it or was named by an adapter, and ``agent`` is the agent's own name for itself.
    """

    agent: str
    principal: str


class Member(StateValue, frozen=True):
    """Identifies one member of the certified council, and its role."""

    role: str
    agent: str
    principal: str


class CertifiedVote(StateValue, frozen=True):
    """Holds one elector's signature in a quorum certificate."""

    elector: str
    signature: str


class Certificate(StateValue, frozen=True):
    """Holds the quorum certificate with which the council was elected (Brief §6)."""

    election: int
    member_set_hash: str
    threshold: int
    votes: tuple[CertifiedVote, ...]


class BoardRule(StateValue, frozen=True):
    """Says that a council works on the board: its plans name tasks of the board, and have none of their own.

    The member with the role ``brief_owner`` plans the goals. If the council requires no such role, its first one does.
    WORK may end after ``work_ms`` although tasks are left, and REVIEW and REVERB each after ``review_ms``.
    """

    brief_owner: str = ""
    work_ms: int = PHASE_MS
    review_ms: int = PHASE_MS


class Council(StateRegion, frozen=True):
    """Brief §7 council. The roles, claims and members of the council. ``basis`` is the hash of the content that it is
    ready for. ``election`` counts elections. ``removed`` lists the agents that people took a role from, newest last.

    While a council on the ``board`` elects a replacement, its ``continuing`` members keep their rights.
    """

    phase: str = "PLAN_ROLES"
    planned_roles: tuple[str, ...] = ()
    electorate: tuple[str, ...] = ()
    threshold: int = 0
    election: int = 0
    claims: dict[str, Claim] = {}
    releases: dict[str, int] = {}
    members: tuple[Member, ...] = ()
    member_set_hash: str = ""
    certificate: Certificate | None = None
    tool_pins: dict[str, str] = {}
    basis: str = ""
    formation: Formation | None = None
    removed: tuple[Member, ...] | msgspec.UnsetType = msgspec.UNSET
    board: BoardRule | msgspec.UnsetType = msgspec.UNSET
    continuing: tuple[Member, ...] | msgspec.UnsetType = msgspec.UNSET
