"""The region ``council`` has the roles of a council, the claims to them, and its certified members."""

from __future__ import annotations

import msgspec

from swoosh.state.base import Item, Region

PHASE_MS = 30 * 60_000


class RoleDescription(Item, frozen=True):
    """What agents are told about a role when it is offered to them. No rule reads it."""

    role: str
    display_name: str = ""
    description: str = ""
    skills: tuple[str, ...] = ()


class Formation(Item, frozen=True):
    """The cluster forms the council: it asks the agents it knows to claim open roles, and its nodes vote.

    ``optional_roles`` may be claimed and may stay open; ``until_ms`` (since 1970, 0 for no end) ends the asking.
    ``project_name`` and ``descriptions`` are passed on to the agents.
    """

    optional_roles: tuple[str, ...]
    until_ms: int
    project_name: str | msgspec.UnsetType = msgspec.UNSET
    descriptions: tuple[RoleDescription, ...] | msgspec.UnsetType = msgspec.UNSET


class Claim(Item, frozen=True):
    """A claim to a role. ``principal`` signed it (or an adapter names it); ``agent`` is the agent's own name for
    itself."""

    agent: str
    principal: str


class Member(Item, frozen=True):
    """A member of the certified council."""

    role: str
    agent: str
    principal: str


class Vote(Item, frozen=True):
    """One elector's vote in a certificate."""

    elector: str
    signature: str


class Certificate(Item, frozen=True):
    """The quorum certificate of the council (Brief §6)."""

    election: int
    member_set_hash: str
    threshold: int
    votes: tuple[Vote, ...]


class BoardRule(Item, frozen=True):
    """Says that a council works on the board: its plans name tasks of the board, and have none of their own.

    The member with the role ``brief_owner`` plans the goals. If the council requires no such role, its first one does.
    WORK may end after ``work_ms`` although tasks are left, and REVIEW and REVERB each after ``review_ms``.
    """

    brief_owner: str = ""
    work_ms: int = PHASE_MS
    review_ms: int = PHASE_MS


class Council(Region, frozen=True):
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
