"""The region ``council`` has the roles of a council, the claims to them, and its certified members."""

import msgspec

from swoosh.state.base import StateRegion, StateValue
from swoosh.state.reports import ReportReference

DEFAULT_PHASE_DURATION_MS = 30 * 60_000


class CouncilRoleDescription(StateValue, frozen=True):
    """Describes a role to the agents to whom it is offered. No rule reads it."""

    role: str
    """The name of the role, as claims give it."""
    display_name: str = ""
    """The role's name for people, or empty."""
    description: str = ""
    """What the member in this role does, or empty."""
    skills: tuple[str, ...] = ()
    """The skills that the role asks for, in any words."""


class Formation(StateValue, frozen=True):
    """Says that the cluster forms the council by itself.

    It asks the agents that it knows to claim open roles, and its nodes vote.
    """

    optional_roles: tuple[str, ...]
    """The names of further roles that may be claimed, but may also stay open."""
    until_ms: int
    """When the cluster stops asking, in ms since 1970, or 0 for never."""
    project_name: str | msgspec.UnsetType = msgspec.UNSET
    """A name for the project that is passed on to the agents. Missing if none was given."""
    descriptions: tuple[CouncilRoleDescription, ...] | msgspec.UnsetType = msgspec.UNSET
    """Descriptions of the roles that are passed on to the agents. Missing if none were given."""


class Claim(StateValue, frozen=True):
    """Records an agent's claim to a council role."""

    agent: str
    """The name that the agent gives itself."""
    principal: str
    """The principal that signed the claim, or the caller on whose behalf a node signed, such as ``whoosh:<id>``."""


class Member(StateValue, frozen=True):
    """Identifies one member of the certified council, and its role."""

    role: str
    """The name of the council role."""
    agent: str
    """The name that the agent gave itself in its claim."""
    principal: str
    """The agent's principal, or ``whoosh:<id>`` for an agent without a key."""


class CertifiedVote(StateValue, frozen=True):
    """Holds one elector's signature in a quorum certificate."""

    elector: str
    """The elector's principal."""
    signature: str
    """The Ed25519 signature of the vote as it was sent, in base64url
    (docs/reference/signatures.md#the-format-of-a-vote)."""


class Certificate(StateValue, frozen=True):
    """Holds the quorum certificate with which the council was elected (Brief §6)."""

    election: int
    """The number of the election that the votes are for."""
    member_set_hash: str
    """The hash of the members that the electors have voted for. It equals ``Council.MemberSetHash``."""
    threshold: int
    """How many votes were needed."""
    votes: tuple[CertifiedVote, ...]
    """The votes that counted, sorted by elector. Each is a vote for ``approve``."""


class BoardRule(StateValue, frozen=True):
    """Says that a council works on the task board.

    The council's plans name tasks of the board, and have no tasks of their own.
    """

    brief_owner: str = ""
    """The role whose member plans the goals. If it is empty or not a required role, the council's first role does."""
    work_ms: int = DEFAULT_PHASE_DURATION_MS
    """After how many milliseconds the phase WORK may end although tasks are left."""
    review_ms: int = DEFAULT_PHASE_DURATION_MS
    """After how many milliseconds REVIEW and REVERB may each end although tasks are left."""


class RolesRequest(StateValue, frozen=True):
    """Says which request has set a council's roles."""

    election: int
    """The number of the election that the request has begun."""
    applied_ms: int
    """When it was applied, in ms since 1970."""
    report: ReportReference | msgspec.UnsetType = msgspec.UNSET
    """The report with the request's brief and repository, if those were not the project's."""


class Council(StateRegion, frozen=True):
    """Holds the roles, claims and members of a project's council (Brief §7)."""

    phase: str = "PLAN_ROLES"
    planned_roles: tuple[str, ...] = ()
    """The roles that must all be claimed before the council is certified, from COUNCIL_PROFILES_LOADED."""
    electorate: tuple[str, ...] = ()
    """The principals that may vote, sorted, from COUNCIL_PROFILES_LOADED."""
    threshold: int = 0
    """How many votes decide, or 0 before the first election. Send it as ``threshold`` in COUNCIL_QUORUM_CERT."""
    election: int = 0
    """The number of the latest election, or 0 before the first. Votes, and inputs with votes, name it as
    ``election``."""
    claims: dict[str, Claim] = {}
    """The claims in the running election, by role. COUNCIL_QUORUM_CERT turns them into ``Members``, and empties
    this."""
    releases: dict[str, int] = {}
    """How often COUNCIL_ROLE_RELEASED has freed each role in this election, by role; a missing role means 0. The count
    distinguishes a later claim from a repeated request."""
    members: tuple[Member, ...] = ()
    """The members that COUNCIL_QUORUM_CERT has certified, sorted by role. Empty during an election."""
    member_set_hash: str = ""
    """The hash of ``Members``, to send as ``member_set_hash`` when execution begins or a plan is locked. It is empty
    during an election, so voters hash ``Claims`` themselves (docs/reference/signatures.md#the-format-of-a-vote)."""
    certificate: Certificate | None = None
    """The certificate of the current members. Null while there are none."""
    tool_pins: dict[str, str] = {}
    """The pins from COUNCIL_TOOLING_SYNCED, by the tool's name. A pin is a version or a range such as ``>=1.4,<2``, or
    ``#`` and the hash of the server's tools, or both."""
    basis: str = ""
    """The content hash that COUNCIL_TOOLING_SYNCED has named last, or empty. It must equal ``Ingestion.ContentHash``
    before execution begins or a plan is locked."""
    formation: Formation | None = None
    """Set if the cluster forms the council by itself. Null if the council's own electors must vote."""
    removed: tuple[Member, ...] | msgspec.UnsetType = msgspec.UNSET
    """The latest 64 agents from which people have taken a role, newest last, or missing. With a ``Formation``, they
    cannot claim that role again while they are listed."""
    board: BoardRule | msgspec.UnsetType = msgspec.UNSET
    """Present if the council works on the task board, by COUNCIL_BOARD_SET or the setting ``council_tasks``. The
    transitions ``CYCLE_*`` then run its cycle."""
    continuing: tuple[Member, ...] | msgspec.UnsetType = msgspec.UNSET
    """The members that keep their rights while a council on the board elects a replacement for another member. Ignore
    it outside the phase ELECT, since the end of the election does not remove it."""
    request: RolesRequest | msgspec.UnsetType = msgspec.UNSET
    """The latest COUNCIL_PROFILES_LOADED that the leader has not proposed by itself. Since statechart 12."""
    vacated_ms: dict[str, int] | msgspec.UnsetType = msgspec.UNSET
    """When each role last lost its claimant or member, in ms since 1970, by role. Since statechart 12."""
