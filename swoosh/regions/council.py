"""Elects the council, whose members are the agents that work on a project (Brief §4, §6, §11).

An election fixes the roles, the electors and the number of votes needed. Agents claim open roles, and electors sign the
exact set of claims. The claimants then become members. Two nodes that saw different claims cannot both get a quorum, so
there are never two councils. Removing a member starts a new election, so old votes never count again. Claims and votes
of a revoked identity do not count.

If the cluster forms the council, the nodes invite agents and vote without a person. An agent from which people have
taken a role therefore cannot claim that role again until there is a re-election or new election rules.

The pinned tools belong to the project's work and not to the members, so an election leaves them as they are.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Annotated, Any, NamedTuple, Protocol

import msgspec
from msgspec import UNSET, Meta
from msgspec.structs import replace

from swoosh import facts, limits, pins, quorum, windows
from swoosh.board_council import SeatAttendance
from swoosh.catalog import Context, Verdict, effect, guard, inputs, passed, refused
from swoosh.council_description import build_board_council
from swoosh.guards import has_role, holds, is_revoked, said, signed_by_operator
from swoosh.hlc import duration_text
from swoosh.inputs import (
    CouncilFormationWithDescriptions,
    Count,
    Inputs,
    Principal,
    RoleName,
    Text,
    Word,
    check_distinct,
    check_hashes,
    check_names,
    is_printable,
)
from swoosh.late_copies import get_step_time
from swoosh.outcome import Code, Refused
from swoosh.principal import normalise
from swoosh.settings import TASKS_ON_BOARD
from swoosh.state import (
    DEFAULT_PHASE_DURATION_MS,
    BoardRule,
    Certificate,
    CertifiedVote,
    Claim,
    Council,
    Identity,
    Member,
    RolesRequest,
)

ELECTORS_MIN = 3  # fewer cannot outvote one that is wrong; a one-node cluster has only one

# --- inputs -----------------------------------------------------------------------------------------------------------


@inputs
class Profiles(Inputs, frozen=True):
    """Lists the roles to fill and the principals who may vote. It also says how many votes it takes, and whether the
    cluster asks agents to claim the roles."""

    roles: Annotated[tuple[str, ...], Meta(min_length=1, max_length=limits.ROLES_MAX)]
    """The distinct roles that must be filled, chosen freely or copied from ``Meta.PlannedRoles``. Each has 1 to 128
    printable ASCII characters without spaces."""
    electorate: Annotated[tuple[Principal, ...], Meta(min_length=1, max_length=limits.ELECTORS_MAX)]
    """The distinct principals who may vote: keys of ``Identities.Entries`` in ``@cluster`` with the role ``elector`` in
    this project. Name at least 3, unless the cluster has only one node."""
    threshold: Count
    """The number of votes that you require: more than half of ``electorate``, and at most all of it."""
    formation: CouncilFormationWithDescriptions | None = None
    """Send this to have the cluster ask agents to claim the roles, and its nodes vote. With null, it does neither."""

    def __post_init__(self) -> None:
        check_names("roles", *self.roles)
        check_distinct("roles", self.roles)
        if self.formation is not None:
            self.formation.check_beside("roles", self.roles)
        check_distinct("electorate", tuple(map(normalise, self.electorate)))


@inputs
class SeatClaim(Inputs, frozen=True):
    """Names a role, and the agent that claims it."""

    role: str
    """The role to claim, from ``Council.PlannedRoles`` or ``Council.Formation.OptionalRoles``."""
    agent: str
    """The name that the agent chooses for itself: 1 to 128 printable ASCII characters without spaces."""

    def __post_init__(self) -> None:
        check_names("role", self.role)
        check_names("agent", self.agent)


@inputs
class RoleClaim(SeatClaim, frozen=True):
    """Names a role, and the agent that claims it."""

    vacated_ms: Annotated[int, Meta(ge=0, le=limits.HLC_MS_MAX)] | None = None
    """A copy of ``Council.VacatedMs[role]``, or 0 if that is missing. The claim is then refused if the role has changed
    hands since you read it. With null, that is not checked."""


class ElectorVoteInput(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Holds one elector's signed vote."""

    voter: Principal
    """The elector's principal, from ``Council.Electorate``."""
    vote: quorum.Motion
    """``approve`` for ``COUNCIL_QUORUM_CERT``, ``eject:ROLE`` for ``COUNCIL_MEMBER_EJECTED``, or ``reelect`` for
    ``COUNCIL_REELECTION_CALLED``. Any other vote does not count."""
    signature: quorum.Signature
    """The elector's Ed25519 signature in base64url without padding, computed as in
    docs/reference/signatures.md#the-format-of-a-vote."""


Ballots = Annotated[tuple[ElectorVoteInput, ...], Meta(max_length=limits.ELECTORS_MAX)]


def _check_voters_distinct(ballots: tuple[ElectorVoteInput, ...]) -> None:
    check_distinct("votes", tuple(normalise(ballot.voter) for ballot in ballots))


@inputs
class QuorumCertificate(Inputs, frozen=True):
    """Holds the electors' votes that certify exactly the current set of role claims as the council."""

    election: Count
    """The number of the election. Copy it from ``Council.Election``."""
    member_set_hash: str
    """The hash of the claims: ``sha256-`` and 64 lower-case hex digits. Compute it from ``Council.Claims``, as in
    docs/reference/signatures.md#the-format-of-a-vote."""
    threshold: Count
    """The number of votes needed. Copy it from ``Council.Threshold``."""
    votes: Ballots
    """The ``approve`` votes that you have collected from distinct electors. At least ``threshold`` must be valid."""

    def __post_init__(self) -> None:
        check_hashes("member_set_hash", self.member_set_hash)
        _check_voters_distinct(self.votes)


@inputs
class Ejection(Inputs, frozen=True):
    """Names the role whose member is removed from the council.

    The removal needs the electors' votes on the current member set, unless an operator signs.
    """

    role: str
    """The ``Role`` of the member to remove, from ``Council.Members``."""
    reason: Text
    """Why the member is removed, as free text."""
    election: Count = 0
    """The number of the election, copied from ``Council.Election``. An operator may leave it out."""
    member_set_hash: str = ""
    """The hash of the current members, copied from ``Council.MemberSetHash``. An operator may leave it out."""
    votes: Ballots = ()
    """The ``eject:ROLE`` votes of at least ``Council.Threshold`` distinct electors. An operator needs none."""

    def __post_init__(self) -> None:
        check_names("role", self.role)
        _check_voters_distinct(self.votes)


@inputs
class ReelectionCall(Inputs, frozen=True):
    """Says why all members of the council are removed.

    The removal needs the electors' votes on the current member set, which may be empty, unless an operator signs.
    """

    reason: Text
    """Why a new election is needed, as free text."""
    election: Count = 0
    """The number of the current election, copied from ``Council.Election``. An operator may leave it out."""
    member_set_hash: str = ""
    """A copy of ``Council.MemberSetHash``, which is empty if there are no members. An operator may leave it out."""
    votes: Ballots = ()
    """The ``reelect`` votes of at least ``Council.Threshold`` distinct electors. An operator needs none."""
    end_formation: bool = False
    """Whether you want the cluster to stop offering the roles to agents and voting by itself."""

    def __post_init__(self) -> None:
        _check_voters_distinct(self.votes)


@inputs
class Tools(Inputs, frozen=True):
    """Gives the pin of every tool that the council uses, if any (docs/deploy.md#tool-servers-mcp), and the
    content for which the council is then ready."""

    content_hash: str
    """The hash of the content for which the council is ready. Copy it from ``Ingestion.ContentHash``."""
    pins: Annotated[dict[str, Word], Meta(max_length=limits.TOOLS_MAX)] = msgspec.field(default_factory=dict)
    """Maps each tool's name (the subject of its ``tool`` fact) to the versions that you accept; empty means no tools. A
    pin is an exact version or a range such as ``>=1.4,<2``, or ``#`` and the fact's ``tools_hash``, or both in that
    order."""

    def __post_init__(self) -> None:
        check_hashes("content_hash", self.content_hash)
        check_names("pins", *self.pins)
        for tool, pin in self.pins.items():
            try:
                pins.parse(pin)
            except ValueError as error:
                raise ValueError(f"pins: {tool}: {error}") from None


# --- electing ---------------------------------------------------------------------------------------------------------


class _AnyProfiles(Protocol):
    """Stands for ``Profiles`` and its retired versions."""

    @property
    def electorate(self) -> Sequence[str]: ...

    @property
    def threshold(self) -> int: ...


@guard
def electorate_valid(c: Context[_AnyProfiles]) -> Verdict:
    """Reads the identities and the cluster's size; refuses too few electors, one without the role elector, and a
    threshold that is not a majority of them."""
    electors = tuple(map(normalise, c.inputs.electorate))
    count, threshold = len(electors), c.inputs.threshold
    needed = 1 if len(c.registry.cluster.members.nodes) == 1 else ELECTORS_MIN
    faults = [f"{elector} cannot vote: it needs a valid identity with the role elector" for elector in electors
              if not has_role(c, elector, "elector")]  # fmt: skip
    if count < needed:
        faults.append(f"the inputs name {count} electors; at least {needed} are needed")
    if not quorum.majority(count) <= threshold <= count:
        faults.append(
            f"the threshold {threshold} is no majority of {count} electors; choose {quorum.majority(count)} to {count}"
        )
    return refused(*faults) if faults else passed(f"{count} electors, {threshold} of whom decide")


@guard
def role_open(c: Context[SeatClaim]) -> Verdict:
    """Reads the planned and optional roles and the claims; refuses a role that is not listed, or is claimed already."""
    role, council = c.inputs.role, c.regions.council
    if role not in list_claimable_roles(council):
        return refused(f"the council has no role {role}; its roles are {', '.join(list_claimable_roles(council))}")
    claim = _get_unrevoked_role_claims(c).get(role)
    if claim is not None:
        return refused(f"{claim.agent} ({claim.principal}) has already claimed {role}; it must be released first")
    return passed(f"{role} is open")


@guard
def role_not_vacated_again(c: Context[RoleClaim]) -> Verdict:
    """Reads when the role last became open; refuses a claim that was decided before that."""
    role = c.inputs.role
    if c.inputs.vacated_ms not in (None, (c.regions.council.vacated_ms or {}).get(role, 0)):
        return refused(f"{role} has changed hands since this claim was decided; read the council, and claim it again")
    return passed(f"the claim of {role} is current")


@guard
def agent_welcome(c: Context[SeatClaim]) -> Verdict:
    """Reads the claimant's identity, the claims and the members that were removed; refuses a claimant that is not an
    agent or has another role. If the cluster formed the council, it also refuses a role that was taken from this
    agent."""
    council, role, is_vouched_for = c.regions.council, c.inputs.role, c.principal != c.signer
    removed = [(each.role, each.principal) for each in council.removed or ()]
    if council.formation is not None and (role, c.principal) in removed:
        return refused(f"{role} was taken from {c.principal}; claim another role, or wait for a re-election")
    if is_revoked(c, c.principal):
        return refused(f"the identity {c.principal} was revoked")
    if not is_vouched_for and not has_role(c, c.principal, "agent"):
        return refused(f"{c.principal} lacks the role agent in {c.project}")
    if not is_printable(c.principal):
        return refused(f"{c.principal!r} cannot be a member: use printable ASCII without spaces")
    if claimed := sorted(
        name for name, claim in _get_unrevoked_role_claims(c).items() if claim.principal == c.principal
    ):
        return refused(f"{c.principal} has already claimed {claimed[0]}; an agent can have one role")
    return passed(f"{c.inputs.agent} is an agent{' its node vouches for' if is_vouched_for else ''} without a role")


@guard
def claim_owner_or_operator(c: Context[RoleName]) -> Verdict:
    """Reads the claim; refuses anyone but the claimant or an operator."""
    role = c.inputs.role
    claim = c.regions.council.claims.get(role)
    if claim is None:
        return refused(f"the role {role} is not claimed, so there is nothing to release")
    if claim.principal == c.principal:
        return passed(f"{claim.agent} gives {role} back")
    if signed_by_operator(c):
        return passed(f"an operator frees {role} from {claim.agent}")
    return refused(f"{claim.principal} has claimed {role}; only that agent or an operator can release it")


@guard
def quorum_certificate(c: Context[QuorumCertificate]) -> Verdict:
    """Reads claims, election, electorate and verified votes; refuses unless a quorum voted for exactly these claims."""
    council, sent, claims = c.regions.council, c.inputs, _get_unrevoked_role_claims(c)
    held = _hash_members(_convert_claims_to_members(claims))
    electors = _list_valid_voters(c)
    faults = [f"the role {role} is not claimed yet" for role in council.planned_roles if role not in claims]
    if sent.election != council.election:
        faults.append(f"the certificate is for election {sent.election}, but this is election {council.election}")
    if sent.member_set_hash != held:
        faults.append(
            f"the certificate is for the members {sent.member_set_hash}, but the present claims hash to {held}"
        )
    if sent.threshold != council.threshold:
        faults.append(
            f"the certificate has the threshold {sent.threshold}, but this election needs {council.threshold}"
        )
    if len(electors) < council.threshold:
        faults.append(_describe_missing_votes(c, electors))
    return refused(*faults) if faults else passed(f"{_describe_turnout(c, electors)} signed {held}")


@effect
def begin_election(c: Context[Profiles]) -> Mapping[str, Any]:
    """Start a new election of the council with the given roles, electors and threshold.

    Agents from which people have taken a role may claim it again, unless a node signs this step by itself. If a node
    only replaces electors that have left the cluster, the running election continues with its claims. In a project's
    first election, the council is set to work on the task board if the setting council_tasks says so.
    """
    held, sent, known = c.regions.council, c.inputs, c.registry.cluster.identities.entries
    if held.phase == "PLAN_ROLES" and c.registry.setting("council_tasks") == TASKS_ON_BOARD:
        held = replace(held, board=held.board or BoardRule())
    formation = None if sent.formation is None else sent.formation.kept
    electors = replace(held, electorate=tuple(sorted(map(normalise, sent.electorate))), threshold=sent.threshold)
    by_itself = c.signer == c.principal and "node" in c.roles
    is_same = (held.phase, held.planned_roles, held.formation) == ("ELECT", sent.roles, formation)
    if by_itself and is_same and any(known[elector].retired for elector in held.electorate):
        return {"council": electors}
    rules = replace(electors, planned_roles=sent.roles, formation=formation)
    council = replace(_begin_next_election(rules), removed=held.removed if by_itself else UNSET)
    if not by_itself and (now_ms := get_step_time(c)):
        council = replace(council, request=RolesRequest(council.election, now_ms, c.report))
    return {"council": _record_vacated_roles(c, council)}


@effect
def claim_role(c: Context[SeatClaim]) -> Mapping[str, Any]:
    """Record the claim. It holds until the council is certified or the role is released."""
    claims = {**c.regions.council.claims, c.inputs.role: Claim(c.inputs.agent, c.principal)}
    return {"council": replace(c.regions.council, claims=claims)}


@effect
def free_role(c: Context[RoleName]) -> Mapping[str, Any]:
    """Remove the claim, so that the role is open again.

    If an operator takes the role from its claimant, record that removal.

    The role's count of releases increases, which distinguishes a later claim from a repeated request.
    """
    council, role = c.regions.council, c.inputs.role
    claim = council.claims[role]
    released = replace(
        council,
        claims={name: each for name, each in council.claims.items() if name != role},
        releases={**council.releases, role: council.releases.get(role, 0) + 1},
    )
    taken = () if claim.principal == c.principal else (Member(role, claim.agent, claim.principal),)
    return {"council": _record_vacated_roles(c, _record_removed_members(released, council, taken))}


@effect
def seat_members(c: Context[QuorumCertificate]) -> Mapping[str, Any]:
    """Make the certified claimants members, and store the votes that counted in the certificate."""
    council, electors = c.regions.council, _list_valid_voters(c)
    members = _convert_claims_to_members(_get_unrevoked_role_claims(c))
    signatures = {normalise(ballot.voter): ballot.signature for ballot in c.inputs.votes}
    certificate = Certificate(
        election=council.election,
        member_set_hash=_hash_members(members),
        threshold=council.threshold,
        votes=tuple(CertifiedVote(elector, signatures[elector]) for elector in electors),
    )
    seated = replace(
        council, members=members, member_set_hash=certificate.member_set_hash, certificate=certificate, claims={}
    )
    return {"council": seated}


# --- tools ------------------------------------------------------------------------------------------------------------


class _AnyTools(Protocol):
    """Stands for ``Tools`` and its retired versions."""

    @property
    def content_hash(self) -> str: ...

    @property
    def pins(self) -> dict[str, str]: ...


@guard
def tools_green(c: Context[_AnyTools]) -> Verdict:
    """Reads the newest fact about each pinned tool; refuses if a fact is too old, or a tool is unreachable or differs
    from its pin."""
    faults, cited = [], []
    limit_ms = windows.age_limit_ms(c.registry, "tool", c.now_ms)
    for tool, pin in sorted(c.inputs.pins.items()):
        fact = c.fresh("tool", tool)
        if fact is None:
            faults.append(f"the state of tool {tool} is unknown; wait for its probe to report")
            continue
        cited.append(fact.digest)
        seen, age_ms = said(fact, facts.Tool), c.now_ms - fact.observed_at
        if age_ms >= limit_ms:
            faults.append(f"tool {tool} was last probed {duration_text(age_ms)} ago; wait for a newer probe")
        elif not seen.reachable:
            reason = f"does not work: {seen.detail[:300]}" if seen.detail else "is unreachable"
            faults.append(f"tool {tool} {reason}")
        elif (objection := pins.parse(pin).objection(seen.version, seen.tools_hash)) is not None:
            faults.append(f"tool {tool} {objection}")
    if faults:
        return refused(*faults, facts=tuple(cited))
    return passed(f"{len(cited)} tools answer with their pinned versions", facts=tuple(cited))


@guard
def tools_pinned_or_unneeded(c: Context[Tools]) -> Verdict:
    """Reads the council's pins, the facts about tools and the signer; refuses to pin no tool if one was reported within
    the last day, unless an operator signs or the council has been ready without tools before."""
    council = c.regions.council
    if c.inputs.pins:
        return passed("the council's tools are pinned")
    if (council.basis and not council.tool_pins) or signed_by_operator(c):
        return passed("the council uses no tools")
    since_ms, reported = c.now_ms - facts.KEPT_MS, c.registry.facts.entries.values()
    known = sorted(each.subject for each in reported if each.kind == "tool" and each.expires_at > since_ms)
    if not known:
        return passed("the council uses no tools")
    command = f"swoosh propose COUNCIL_TOOLING_SYNCED --project {c.project} --key operator.pem"
    return refused(
        f"tools are known here ({', '.join(known[:10])}); pin those that the council uses, or let an operator say once "
        f"""that it uses none: {command} --inputs '{{"content_hash": "{c.inputs.content_hash}"}}'"""
    )


@effect
def pin_tools(c: Context[_AnyTools]) -> Mapping[str, Any]:
    """Record the council's tool pins, and the hash of the content that the council is ready for."""
    return {"council": replace(c.regions.council, tool_pins=c.inputs.pins, basis=c.inputs.content_hash)}


# --- unseating --------------------------------------------------------------------------------------------------------


@guard
def member_named(c: Context[Ejection]) -> Verdict:
    """Reads the members; refuses a role without a member."""
    seat = next((member for member in c.regions.council.members if member.role == c.inputs.role), None)
    if seat is None:
        return refused(f"the council has no member with the role {c.inputs.role}")
    return passed(f"{seat.agent} is seated as {seat.role}")


class _HasElection(Protocol):
    """Stands for any inputs that name the election and the members that their votes are about."""

    @property
    def election(self) -> int: ...

    @property
    def member_set_hash(self) -> str: ...


@guard
def operator_or_quorum(c: Context[_HasElection]) -> Verdict:
    """Reads the signer and the votes; refuses unless an operator signs, or a quorum has voted for this step."""
    if signed_by_operator(c):
        return passed("an operator decides")
    council, sent, electors = c.regions.council, c.inputs, _list_valid_voters(c)
    faults: list[str] = []
    if sent.election != council.election:
        faults.append(f"the votes are for election {sent.election}, but this is election {council.election}")
    if sent.member_set_hash != council.member_set_hash:
        faults.append(f"the votes are for the members {sent.member_set_hash or '(none)'}, but the council's are "
                      f"{council.member_set_hash or '(none)'}")  # fmt: skip
    if len(electors) < council.threshold:
        faults.append(_describe_missing_votes(c, electors))
    return refused(*faults) if faults else passed(f"{_describe_turnout(c, electors)} decide")


@effect
def unseat_member(c: Context[Ejection]) -> Mapping[str, Any]:
    """Remove one member from the council, record the removal, and begin a new election.

    The other members keep their roles as claims, which the new election must certify again.
    """
    council, role = c.regions.council, c.inputs.role
    taken = tuple(each for each in council.members if each.role == role)
    election = _record_removed_members(_begin_replacement_election(council, role), council, taken)
    return {"council": _record_vacated_roles(c, election)}


@effect
def clear_council(c: Context[ReelectionCall]) -> Mapping[str, Any]:
    """Remove all members and claims. If the inputs say so, the cluster stops forming the council by itself."""
    council = _record_vacated_roles(c, _begin_next_election(c.regions.council))
    return {"council": replace(council, formation=None) if c.inputs.end_formation else council}


# --- councils on the board --------------------------------------------------------------------------------------------

PhaseDurationMs = Annotated[int, Meta(ge=1_000, le=limits.DURATION_MS_MAX)]


@inputs
class BoardChoice(Inputs, frozen=True):
    """Says whether and how the council works on the board. A field that is left out is reset to its default."""

    on_board: bool = True
    """Whether the council works on the board, which only an operator may change. If false, its plans have their own
    tasks, and the other fields are not stored."""
    brief_owner: Annotated[str, Meta(max_length=limits.NAME_CHARS_MAX)] = ""
    """The role that plans the goals, from ``Council.PlannedRoles``, or from ``Meta.PlannedRoles`` while that is empty.
    Empty means the council's first role."""
    work_ms: PhaseDurationMs = DEFAULT_PHASE_DURATION_MS
    """After how many milliseconds you let WORK end although tasks are left."""
    review_ms: PhaseDurationMs = DEFAULT_PHASE_DURATION_MS
    """After how many milliseconds you let REVIEW, and likewise REVERB, end although tasks are left."""


@guard
def board_choice_sound(c: Context[BoardChoice]) -> Verdict:
    """Reads the council and the signer; refuses an owner of the brief that is no required role. Only an operator may
    choose or leave the board."""
    sent, council = c.inputs, c.regions.council
    roles = council.planned_roles or c.regions.meta.planned_roles
    if sent.on_board != bool(council.board) and not signed_by_operator(c):
        return refused("only an operator decides whether a council works on the board")
    if sent.brief_owner and roles and sent.brief_owner not in roles:
        return refused(f"the council requires no role {sent.brief_owner}; give the brief to one of {', '.join(roles)}")
    return passed("the council works on the board" if sent.on_board else "the council's plans have their own tasks")


@effect
def set_board_rule(c: Context[BoardChoice]) -> Mapping[str, Any]:
    """Record whether the council works on the task board, with the owner of the brief and the time limits.

    The tasks of the board stay as they are.
    """
    sent = c.inputs
    rule = BoardRule(sent.brief_owner, sent.work_ms, sent.review_ms) if sent.on_board else UNSET
    return {"council": replace(c.regions.council, board=rule)}


@guard
def claimant_has_key(c: Context[object]) -> Verdict:
    """Reads the council and the signer; refuses an agent without a key of its own if the council works on the board."""
    if c.regions.council.board and c.signer != c.principal:
        return refused("this council works on the board, which needs agents with keys, such as `swoosh agent`")
    return passed("the agent can do the council's work")


@guard
def seat_vacant(c: Context[SeatClaim]) -> Verdict:
    """Reads the members and which are present; refuses unless the role is open or its member is absent, the claimant
    has no seat, and the nodes elect this council on the board."""
    council, role = build_board_council(c.regions, c.registry, c.now_ms), c.inputs.role
    if council is None or not council.is_formed:
        return refused("only a council on the board that the nodes elect offers seats; ask its electors to eject one")
    seat = next((each for each in council.seats if each.role == role), None)
    if seat is None:
        return refused(
            f"the council has no role {role}; its roles are {', '.join(list_claimable_roles(c.regions.council))}"
        )
    if own := council.find_member_seat(c.principal):
        return refused(f"{c.principal} is seated as {own.role}; an agent can have one role")
    if seat.attendance not in (SeatAttendance.OPEN, SeatAttendance.ABSENT):
        return refused(f"{seat.agent} is seated as {role}, and is present; wait until it has left")
    return passed(f"{seat.agent} is absent" if seat.is_certified else f"{role} is open")


@effect
def claim_seat(c: Context[SeatClaim]) -> Mapping[str, Any]:
    """Begin an election in which the signer claims the vacant role, and the other members claim their current roles.

    An absent member who is replaced may claim a role again later.
    """
    council, sent = c.regions.council, c.inputs
    election = _begin_replacement_election(council, sent.role)
    claims = {**election.claims, sent.role: Claim(sent.agent, c.principal)}
    return {"council": replace(election, claims=claims, removed=council.removed)}


# --- before a vote is in a certificate --------------------------------------------------------------------------------

IdentityLookup = Callable[[str], Identity | None]
"""Returns the registered identity of a principal, whether or not it is revoked."""


class CouncilPoll(NamedTuple):
    """Describes a motion on which a council's electors may vote now.

    Each vote must name this election and exactly this set of members. ``lacking`` lists the roles that must still be
    claimed before a vote can seat the council.
    """

    project: str
    motion: str
    transition: str
    election: int
    members: tuple[Member, ...]
    member_set_hash: str
    threshold: int
    electors: tuple[str, ...]
    lacking: tuple[str, ...]

    def objection(self, vote: quorum.SubmittedVote) -> Refused | None:
        """Return a refusal if ``vote`` does not count in this poll, even with a valid signature, because its voter,
        election or member set is wrong. Return None if the vote counts.
        """
        voter = normalise(vote.voter)
        if voter not in self.electors:
            reason = f"{voter[:120]} cannot vote in election {self.election}"
            return Refused(Code.NOT_AUTHORISED, (reason,), self.project, self.transition)
        if vote.election != self.election:
            reason = f"the vote is for election {vote.election}, but this is election {self.election}"
        elif vote.member_set_hash != self.member_set_hash:
            reason = f"the vote is for the members {vote.member_set_hash or '(none)'}, but the present ones hash to "
            reason += self.member_set_hash or "(none)"
        else:
            return None
        return Refused(Code.STALE_STATE, (reason,), self.project, self.transition)


def build_council_poll(project: str, council: Council, motion: str, known: IdentityLookup) -> CouncilPoll | Refused:
    """Describe the vote on ``motion`` that a council's electors may hold now.

    Return a refusal if they cannot vote on it.

    The result states what the guards will require of the votes. This function checks no votes itself.
    """
    lacking: tuple[str, ...] = ()
    if motion == quorum.APPROVE_MOTION:
        if council.members or not council.electorate:
            return _refuse_poll(
                project,
                "there is no open election: the council is already elected, or its roles and electors are not set yet",
            )
        transition, claims = "COUNCIL_QUORUM_CERT", _drop_revoked_claims(council.claims, known)
        members = _convert_claims_to_members(claims)
        lacking = tuple(role for role in council.planned_roles if role not in claims)
    elif motion == quorum.REELECT_MOTION:
        transition, members = "COUNCIL_REELECTION_CALLED", council.members
    elif motion in [quorum.EJECT_MOTION_PREFIX + member.role for member in council.members]:
        transition, members = "COUNCIL_MEMBER_EJECTED", council.members
    else:
        seats = ", ".join(quorum.EJECT_MOTION_PREFIX + member.role for member in council.members)
        return _refuse_poll(
            project,
            f"a vote cannot say {motion[:80]!r}; "
            f"it can say {seats or quorum.APPROVE_MOTION} or {quorum.REELECT_MOTION}",
        )
    return CouncilPoll(
        project=project,
        motion=motion,
        transition=transition,
        election=council.election,
        members=members,
        member_set_hash=_hash_members(members) if members or motion == quorum.APPROVE_MOTION else "",
        threshold=council.threshold,
        electors=tuple(name for name in council.electorate if holds(known(name), "elector", project)),
        lacking=lacking,
    )


def list_claimable_roles(council: Council) -> tuple[str, ...]:
    """Return every role that may be claimed: first the planned ones, which are required, then the optional ones."""
    return council.planned_roles + (council.formation.optional_roles if council.formation is not None else ())


def is_vote_already_certified(council: Council, vote: quorum.SubmittedVote) -> bool:
    """Return whether the council's quorum certificate already confirms what ``vote`` approves: the same election,
    and the same set of members.
    """
    held = council.certificate
    if held is None or vote.vote != quorum.APPROVE_MOTION:
        return False
    return (vote.election, vote.member_set_hash) == (held.election, held.member_set_hash)


def _refuse_poll(project: str, reason: str) -> Refused:
    return Refused(Code.STALE_STATE, (reason,), project)


# --- shared -----------------------------------------------------------------------------------------------------------


def _begin_next_election(council: Council) -> Council:
    """Return ``council`` as it is at the start of its next election: with the same roles, electors and tools, and
    without members or claims.
    """
    return Council(
        phase=council.phase,
        planned_roles=council.planned_roles,
        electorate=council.electorate,
        threshold=council.threshold,
        formation=council.formation,
        election=council.election + 1,
        tool_pins=council.tool_pins,
        basis=council.basis,
        board=council.board,
        request=council.request,
        vacated_ms=council.vacated_ms,
    )


def _record_vacated_roles(c: Context[object], after: Council) -> Council:
    """Return the council ``after`` this step, with the step's time for each role that the step has left open."""
    now_ms = get_step_time(c)
    if not now_ms:
        return after
    before = c.regions.council
    held = (*before.claims, *(each.role for each in before.members))
    times = (after.vacated_ms or {}) | {role: now_ms for role in held if role not in after.claims}
    return replace(
        after, vacated_ms={role: times[role] for role in list_claimable_roles(after) if role in times} or UNSET
    )


def _begin_replacement_election(council: Council, role: str) -> Council:
    """Return ``council`` as it is at the start of an election that replaces the member in ``role``.

    All other members keep their roles as claims.
    """
    others = tuple(each for each in council.members if each.role != role)
    claims = {each.role: Claim(each.agent, each.principal) for each in others}
    return replace(_begin_next_election(council), claims=claims, continuing=others if council.board else UNSET)


def _record_removed_members(council: Council, before: Council, taken: tuple[Member, ...]) -> Council:
    """Record in a copy of ``council`` that the members in ``taken`` were removed, and return the copy.

    ``before`` is the council before the change, and its list of removed members is continued. The oldest entries are
    dropped if there are too many.
    """
    removed = (*(before.removed or ()), *taken)[-limits.REMOVALS_KEPT :]
    return replace(council, removed=removed or UNSET)


def _get_unrevoked_role_claims(c: Context[object]) -> dict[str, Claim]:
    return _drop_revoked_claims(c.regions.council.claims, c.registry.cluster.identities.entries.get)


def _drop_revoked_claims(claims: Mapping[str, Claim], known: IdentityLookup) -> dict[str, Claim]:
    """Return the role claims whose claimants are not revoked.

    A claimant that is not registered is kept, because it is an agent without a key that a node has reported.
    """
    holders = {role: known(claim.principal) for role, claim in claims.items()}
    return {role: claims[role] for role, holder in holders.items() if holder is None or not holder.revoked}


def _convert_claims_to_members(claims: Mapping[str, Claim]) -> tuple[Member, ...]:
    return tuple(Member(role, claim.agent, claim.principal) for role, claim in sorted(claims.items()))


def _hash_members(members: Iterable[Member]) -> str:
    return quorum.member_set_hash((member.role, member.agent, member.principal) for member in members)


def _list_valid_voters(c: Context[object]) -> tuple[str, ...]:
    """Return the electors of this election whose vote was verified and who may still vote, in sorted order."""
    return tuple(elector for elector in c.regions.council.electorate
                 if elector in c.voters and has_role(c, elector, "elector"))  # fmt: skip


def _describe_missing_votes(c: Context[object], electors: tuple[str, ...]) -> str:
    return f"{_describe_turnout(c, electors)} have signed; {c.regions.council.threshold} are needed"


def _describe_turnout(c: Context[object], electors: tuple[str, ...]) -> str:
    return f"{len(electors)} of {len(c.regions.council.electorate)} electors"
