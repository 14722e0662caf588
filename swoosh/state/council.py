"""The region ``council`` has the roles of a council, the claims to them, and its certified members."""

from __future__ import annotations

import msgspec

from swoosh.state.base import StateRegion, StateValue

DEFAULT_PHASE_DURATION_MS = 30 * 60_000


class CouncilRoleDescription(StateValue, frozen=True):
    """Describes a role to the agents to whom it is offered. No rule reads it."""

    role: str
    display_name: str = ""
    description: str = ""
    skills: tuple[str, ...] = ()


class Formation(StateValue, frozen=True):
    """Says that the cluster forms the council by itself: it asks the agents that it knows to claim open roles, and its
    nodes vote.

    ``optional_roles`` may be claimed, but may also stay open. The cluster stops asking at ``until_ms`` (milliseconds
    since 1970), or never if that is 0. ``project_name`` and ``descriptions`` are passed on to the agents.
    """

    optional_roles: tuple[str, ...]
    until_ms: int
    project_name: str | msgspec.UnsetType = msgspec.UNSET
    descriptions: tuple[CouncilRoleDescription, ...] | msgspec.UnsetType = msgspec.UNSET


class Claim(StateValue, frozen=True):
    """Records an agent's claim to a council role.

    ``principal`` is the key that signed the claim, or the caller on whose behalf a node signed it. ``agent`` is the
    name that the agent gives itself.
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
    """Says that a council works on the task board: the council's plans name tasks of the board, and have no tasks of
    their own.

    The member with the role ``brief_owner`` plans the goals. If the council requires no such role, the member with its
    first role does. The phase WORK may end after ``work_ms`` although tasks are left, and REVIEW and REVERB may each
    end after ``review_ms``.
    """

    brief_owner: str = ""
    work_ms: int = DEFAULT_PHASE_DURATION_MS
    review_ms: int = DEFAULT_PHASE_DURATION_MS


class Council(StateRegion, frozen=True):
    """Holds the roles, claims and members of a project's council (Brief §7).

    ``basis`` is the hash of the content that the council is ready for. ``election`` counts the elections. ``removed``
    lists the agents from which people have taken a role, newest last. While a council on the ``board`` elects a
    replacement for one member, the other members are in ``continuing`` and keep their rights.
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
