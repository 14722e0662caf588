"""Holds the council's rules that no statechart after version 6 names. Never edit them."""

from collections.abc import Callable, Mapping
from typing import Annotated, Any

import msgspec
from msgspec import UNSET, Meta
from msgspec.structs import replace

from swoosh import facts, limits, pins, quorum, windows
from swoosh.catalog import Context, Verdict, passed, refused, retired
from swoosh.guards import has_role, is_revoked, said, signed_by_operator
from swoosh.hlc import duration_text
from swoosh.inputs import (
    Count,
    Formation,
    Inputs,
    Principal,
    Text,
    Word,
    check_distinct,
    check_hashes,
    check_names,
    is_printable,
)
from swoosh.principal import normalise
from swoosh.state import Claim, Council, Identity, Member

Known = Callable[[str], Identity | None]
"""The registered identity of a principal, revoked or not."""


# --- inputs -----------------------------------------------------------------------------------------------------------


@retired("inputs", until=5)
class Profiles(Inputs, frozen=True):
    """The roles to fill, the principals who may vote, how many of them it takes, and whether the cluster asks agents
    to claim the roles."""

    roles: Annotated[tuple[str, ...], Meta(min_length=1, max_length=limits.ROLES_MAX)]
    electorate: Annotated[tuple[Principal, ...], Meta(min_length=1, max_length=limits.ELECTORS_MAX)]
    threshold: Count
    formation: Formation | None = None

    def __post_init__(self) -> None:
        check_names("roles", *self.roles)
        check_distinct("roles", self.roles)
        if self.formation is not None:
            self.formation.check_beside("roles", self.roles)
        check_distinct("electorate", tuple(map(normalise, self.electorate)))


class Ballot(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """One vote: ``approve``, ``eject:<role>`` or ``reelect``, signed by its voter (see signing.vote_preimage)."""

    voter: Principal
    vote: quorum.Motion
    signature: quorum.Signature


Ballots = Annotated[tuple[Ballot, ...], Meta(max_length=limits.ELECTORS_MAX)]


@retired("inputs", until=6)
class Reelection(Inputs, frozen=True):
    """Why all members are removed. Needs votes on the current member set, which may be empty, unless an operator
    signs."""

    reason: Text
    election: Count = 0
    member_set_hash: str = ""
    votes: Ballots = ()

    def __post_init__(self) -> None:
        _check_ballots(self.votes)


@retired("inputs", until=2)
class Tooling(Inputs, frozen=True):
    """The pin of every tool (docs/deploy.md#tool-servers-mcp), and the content the council is then ready for."""

    content_hash: str
    pins: Annotated[dict[str, Word], Meta(min_length=1, max_length=limits.TOOLS_MAX)]

    def __post_init__(self) -> None:
        check_hashes("content_hash", self.content_hash)
        check_names("pins", *self.pins)
        for tool, pin in self.pins.items():
            try:
                pins.parse(pin)
            except ValueError as error:
                raise ValueError(f"pins: {tool}: {error}") from None


# --- guards and effects -----------------------------------------------------------------------------------------------


@retired("guard", until=2)
def agent_eligible(c: Context) -> Verdict:
    """Reads the claimant's identity and the claims; refuses one that is not an agent, or that has another role."""
    vouched = c.principal != c.signer
    if is_revoked(c, c.principal):
        return refused(f"the identity {c.principal} was revoked")
    if not vouched and not has_role(c, c.principal, "agent"):
        return refused(f"{c.principal} lacks the role agent in {c.project}")
    if not is_printable(c.principal):
        return refused(f"{c.principal!r} cannot be a member: use printable ASCII without spaces")
    taken = sorted(role for role, claim in _live_claims(c).items() if claim.principal == c.principal)
    if taken:
        return refused(f"{c.principal} has already claimed {taken[0]}; an agent can have one role")
    return passed(f"{c.inputs.agent} is an agent{' its node vouches for' if vouched else ''} without a role")


@retired("effect", until=2)
def open_election(c: Context) -> Mapping[str, Any]:
    """Start a new election with the given rules."""
    rules = replace(
        c.regions.council,
        planned_roles=c.inputs.roles,
        electorate=tuple(sorted(map(normalise, c.inputs.electorate))),
        threshold=c.inputs.threshold,
        formation=None if c.inputs.formation is None else c.inputs.formation.kept,
    )
    return {"council": _new_election(rules, {})}


@retired("effect", until=5)
def begin_election(c: Context) -> Mapping[str, Any]:
    """Start a new election with the given rules. Earlier removals end, unless a node repeats the rules by itself."""
    council = open_election(c)["council"]
    by_itself = c.signer == c.principal and "node" in c.roles
    return {"council": replace(council, removed=c.regions.council.removed if by_itself else UNSET)}


@retired("effect", until=6)
def begin_election_v2(c: Context) -> Mapping[str, Any]:
    """As `begin_election`. But if a node only replaces electors that have left the cluster, the election goes on with
    its claims."""
    held, new, known = c.regions.council, begin_election(c)["council"], c.registry.cluster.identities.entries
    by_itself = c.signer == c.principal and "node" in c.roles
    is_same = (held.phase, held.planned_roles, held.formation) == ("ELECT", new.planned_roles, new.formation)
    if by_itself and is_same and any(known[elector].retired for elector in held.electorate):
        return {"council": replace(held, electorate=new.electorate, threshold=new.threshold)}
    return {"council": new}


@retired("effect", until=2)
def release_role(c: Context) -> Mapping[str, Any]:
    """Open the role again. The number of releases distinguishes a later claim from a repeated one."""
    council, role = c.regions.council, c.inputs.role
    claims = {name: claim for name, claim in council.claims.items() if name != role}
    releases = {**council.releases, role: council.releases.get(role, 0) + 1}
    return {"council": replace(council, claims=claims, releases=releases)}


@retired("guard", until=3)
def tools_green_or_unused(c: Context) -> Verdict:
    """Reads what `tools_green` reads; refuses also to pin none where tools are known, unless an operator signs."""
    if c.inputs.pins:
        return _tools_green(c)
    facts_known = c.registry.facts.entries.values()
    known = sorted(each.subject for each in facts_known if each.kind == "tool" and each.expires_at > c.now_ms)
    if known and not signed_by_operator(c):
        names = ", ".join(known[:10])
        return refused(f"tools are known here ({names}); pin those that the council uses, or let an operator say none")
    return passed("the council uses no tools")


@retired("guard", until=6)
def tools_green_or_unused_v2(c: Context) -> Verdict:
    """Reads the facts about tools, and the signer; refuses if a tool does not match its pin. Unless an operator signs,
    it also refuses to pin no tool at all if one was reported within the last day."""
    # A tool is known until its probe was silent for a day.
    return tools_green_or_unused(c if c.inputs.pins else c._replace(stamp_us=c.stamp_us - facts.KEPT_MS * 1000))


@retired("effect", until=2)
def eject_member(c: Context) -> Mapping[str, Any]:
    """Remove one member. The others keep their roles as claims, which the new election must certify again."""
    others = {m.role: Claim(m.agent, m.principal) for m in c.regions.council.members if m.role != c.inputs.role}
    return {"council": _new_election(c.regions.council, others)}


@retired("effect", until=6)
def unseat_member(c: Context) -> Mapping[str, Any]:
    """Remove one member, and remember that. The others keep their roles as claims, which the new election must certify
    again."""
    council = c.regions.council
    taken = tuple(member for member in council.members if member.role == c.inputs.role)
    return {"council": _with_removed(eject_member(c)["council"], council, taken)}


@retired("effect", until=6)
def clear_council(c: Context) -> Mapping[str, Any]:
    """Remove all members and claims."""
    return {"council": _new_election(c.regions.council, {})}


# --- helpers ----------------------------------------------------------------------------------------------------------


def _check_ballots(ballots: tuple[Ballot, ...]) -> None:
    check_distinct("votes", tuple(normalise(ballot.voter) for ballot in ballots))


def _tools_green(c: Context) -> Verdict:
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


def _new_election(council: Council, claims: dict[str, Claim]) -> Council:
    return Council(
        phase=council.phase,
        planned_roles=council.planned_roles,
        electorate=council.electorate,
        threshold=council.threshold,
        formation=council.formation,
        election=council.election + 1,
        claims=claims,
    )


def _with_removed(council: Council, before: Council, taken: tuple[Member, ...]) -> Council:
    removed = (*(before.removed or ()), *taken)[-limits.REMOVALS_KEPT :]
    return replace(council, removed=removed or UNSET)


def _live_claims(c: Context) -> dict[str, Claim]:
    return _unrevoked(c.regions.council.claims, c.registry.cluster.identities.entries.get)


def _unrevoked(claims: Mapping[str, Claim], known: Known) -> dict[str, Claim]:
    """The claims that are not by a revoked identity. An unregistered claimant counts: a node reported it."""
    holders = {role: known(claim.principal) for role, claim in claims.items()}
    return {role: claims[role] for role, holder in holders.items() if holder is None or not holder.revoked}
