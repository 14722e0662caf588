"""Makes an admin's changes to ``@cluster``, which apply to all projects from one log index on (Brief §9, §13).

They are ordinary proposals: signed, ordered, idempotent and recorded. Their effects change only the regions of
``@cluster``. They affect projects because the guards of a project read the registry.
"""

from collections.abc import Mapping
from typing import Annotated, Any, Protocol

from msgspec import UNSET, Meta, UnsetType, to_builtins
from msgspec.structs import replace

from swoosh import delegation, limits, principal, proposal, settings
from swoosh.catalog import Context, Verdict, effect, guard, inputs, passed, refused
from swoosh.errors import Malformed
from swoosh.facts import KINDS
from swoosh.inputs import (
    Address,
    Count,
    Inputs,
    OptionalText,
    Principal,
    Word,
    check_distinct,
    check_hashes,
)
from swoosh.principal import BACKUP_ROLE, READER_ROLE
from swoosh.state import ADDED_REGIONS, ClusterRegions, FeatureFlag, Identity, ProjectRegions

_PROPOSER_ROLE_REGIONS = tuple(
    name for name in ProjectRegions.__struct_fields__ if name not in ("epoch", "hlc_last", *ADDED_REGIONS)
)
IDENTITY_ROLES = (
    *("admin", "operator", "policy", "agent", "elector", "node", READER_ROLE, BACKUP_ROLE),
    *(f"proposer:{region}" for region in ("*", *_PROPOSER_ROLE_REGIONS)),
    *(f"provider:{kind}" for kind in ("*", *KINDS)),
)
ROUTE_MODES = ("legacy", "shadow", "swoosh")
ALLOWED_FLAG_VALUES = {
    "route.council": ROUTE_MODES,
    "route.ingestion": ROUTE_MODES,
    "route.execution": ROUTE_MODES,
    "bypass": ("on", "off"),
}
CLOCK_ACCEPTANCE_FLAG = "clocks"
"""Names the entry among the cluster's flags in which the transition CLOCK_ACCEPTED records an admin's acceptance of
the clocks.
"""


# --- identities -------------------------------------------------------------------------------------------------------


@inputs
class NewIdentity(Inputs, frozen=True):
    """Gives a public key, its name, and its roles."""

    principal: Principal
    """The principal of the key, from its owner: ``hmmm:pubkey:ed25519:`` and 64 hex digits. ``IDENTITY_ADDED`` changes
    an existing identity unless it is revoked, and ``ADMIN_AGENT_REGISTERED`` needs a new key."""
    name: Word
    """A name of your choice for the key's owner."""
    roles: Annotated[tuple[str, ...], Meta(min_length=1, max_length=limits.IDENTITY_ROLES_MAX)]
    """The distinct roles that you grant: ``admin``, ``operator``, ``policy``, ``agent``, ``elector``, ``node``,
    ``proposer:REGION`` or ``provider:KIND``, but not ``policy`` with ``node`` or a provider role. KIND is ``*`` or a
    kind of fact (docs/reference/facts.md), and REGION is ``*`` or a project's region in lower case, except ``tasks``,
    ``results`` and ``retention``. ``reader`` only reads, and ``backup`` only makes backups and takes no ``projects``.
    ``ADMIN_AGENT_REGISTERED`` allows only ``agent`` and ``provider:agent``."""
    projects: Annotated[tuple[str, ...], Meta(max_length=limits.IDENTITY_PROJECTS_MAX)] | UnsetType = UNSET
    """The distinct ids of the projects in which you grant the roles, which may include ``@cluster``. Empty means all
    projects. If it is left out, a known key keeps its projects, and a new key gets all."""

    def __post_init__(self) -> None:
        check_distinct("roles", self.roles)
        check_distinct("projects", self.projects or ())
        for project in self.projects or ():
            _check_project_id(project)


@inputs
class IdentityName(Inputs, frozen=True):
    """Names an identity by its principal."""

    principal: Principal
    """The principal to revoke: a key of ``Identities.Entries``."""
    reason: OptionalText = ""
    """Why the key is revoked, as free text. It may be empty."""


class _AnyIdentity(Protocol):
    """Stands for ``NewIdentity`` and its retired versions."""

    @property
    def principal(self) -> str: ...

    @property
    def name(self) -> str: ...

    @property
    def roles(self) -> tuple[str, ...]: ...

    @property
    def projects(self) -> tuple[str, ...] | UnsetType: ...


@guard
def identity_sound(c: Context[_AnyIdentity]) -> Verdict:
    """Reads the identities; refuses a malformed or revoked key, an unknown role, the role policy together with a
    node or provider role, and the role backup for only some projects."""
    sent, entries = c.inputs, _get_cluster_regions(c).identities.entries
    faults = [
        f"there is no role {role[:80]!r}; the roles are {', '.join(IDENTITY_ROLES)}"
        for role in sent.roles
        if role not in IDENTITY_ROLES
    ]
    if principal.parse_public_key(sent.principal) is None:
        faults.append(
            f"{sent.principal!r} is not a public key; write it as {principal.CANONICAL_PREFIX}<64 hex digits>"
        )
    if "policy" in sent.roles and any(role == "node" or role.startswith("provider:") for role in sent.roles):
        faults.append("the role policy is for a person's key, which cannot also have a node or provider role")
    if BACKUP_ROLE in sent.roles and sent.projects:
        faults.append("a backup holds all projects, so the role backup cannot be limited to some; name no project")
    held = entries.get(principal.normalise(sent.principal))
    if held is not None and held.revoked:
        faults.append(f"this key was registered as {held.name} and revoked; use a new key")
    if held is None and len(entries) >= limits.IDENTITIES_MAX:
        faults.append(f"{len(entries)} identities are registered, which is the limit")
    return refused(*faults) if faults else passed(f"{sent.name} may be {', '.join(sent.roles)}")


@guard
def identity_changeable(c: Context[NewIdentity]) -> Verdict:
    """Reads the identities; refuses an invitation's key, and the role backup for a key that stays limited to some
    projects."""
    known = _get_cluster_regions(c).identities.entries.get(principal.normalise(c.inputs.principal))
    if known is None:
        return passed("the key is new")
    if known.expires_ms:
        return refused(f"this key is the invitation for {known.name}; name the key with which they have joined")
    if BACKUP_ROLE in c.inputs.roles and c.inputs.projects is UNSET and known.projects:
        return refused(
            f"a backup holds all projects, but {known.name} is limited to some; send an empty list of projects"
        )
    return passed(f"the key is known as {known.name}")


@guard
def identity_known(c: Context[IdentityName]) -> Verdict:
    """Reads the identities; refuses a key that is not registered, or is already revoked."""
    held = _get_cluster_regions(c).identities.entries.get(principal.normalise(c.inputs.principal))
    if held is None or held.revoked:
        return refused(f"{c.inputs.principal} is {'already revoked' if held else 'not registered'}")
    return passed(f"{held.name} is registered")


@guard
def admin_remains(c: Context[_AnyIdentity | IdentityName]) -> Verdict:
    """Reads the identities; refuses to leave the cluster without an admin."""
    entries, name = _get_cluster_regions(c).identities.entries, principal.normalise(c.inputs.principal)
    if isinstance(c.inputs, IdentityName):
        losing = [name, *delegation.list_dependent_keys(entries, name)]
    else:
        losing = [] if _is_admin(_build_identity(c.inputs)) else [name]
    admins = [key for key in losing if key in entries and _is_admin(entries[key])]
    if not admins:
        return passed("the number of admins does not fall")
    if not any(_is_admin(identity) for other, identity in entries.items() if other not in admins):
        return refused(f"{entries[admins[0]].name} is the last admin; add another one first")
    return passed("another admin remains")


@guard
def only_agent_roles(c: Context[_AnyIdentity]) -> Verdict:
    """Reads the inputs; refuses every role but agent and provider:agent."""
    if others := [role[:80] for role in c.inputs.roles if role not in ("agent", "provider:agent")]:
        return refused(f"an agent cannot be {', '.join(others)}; register such a key with IDENTITY_ADDED")
    return passed(f"{c.inputs.name} is an agent")


@effect
def register_admin_agent(c: Context[_AnyIdentity]) -> Mapping[str, Any]:
    """Register the key as the signer's own agent."""
    region, agent = _get_cluster_regions(c).identities, replace(_build_identity(c.inputs), registered_by=c.signer)
    return {"identities": replace(region, entries=region.entries.set(principal.normalise(c.inputs.principal), agent))}


@effect
def add_identity(c: Context[NewIdentity]) -> Mapping[str, Any]:
    """Register the key. A known key is still revoked with its owner, and keeps its projects unless the inputs have
    any."""
    region, key = _get_cluster_regions(c).identities, principal.normalise(c.inputs.principal)
    identity = _build_identity(c.inputs)
    if known := region.entries.get(key):
        projects = known.projects if c.inputs.projects is UNSET else identity.projects
        identity = replace(known, name=identity.name, roles=identity.roles, projects=projects)
    return {"identities": replace(region, entries=region.entries.set(key, identity))}


def _build_identity(sent: _AnyIdentity) -> Identity:
    return Identity(sent.name, tuple(sorted(sent.roles)), tuple(sorted(sent.projects or ())))


def _is_admin(identity: Identity) -> bool:
    """Return whether ``identity`` has the role admin, is not revoked, and may act on ``@cluster``."""
    reaches = not identity.projects or proposal.CLUSTER in identity.projects
    return "admin" in identity.roles and reaches and not identity.revoked


# --- flags, settings --------------------------------------------------------------------------------------------------


@inputs
class FlagValue(Inputs, frozen=True):
    """Gives a flag its new value."""

    name: Word
    """The flag: ``route.council``, ``route.ingestion``, ``route.execution`` or ``bypass``."""
    value: Word
    """The value that you choose: ``legacy``, ``shadow`` or ``swoosh`` for a route, and ``on`` or ``off`` for
    ``bypass``."""
    expires_ms: Annotated[int, Meta(ge=0, le=limits.HLC_MS_MAX)] = 0
    """When you want the value to expire, in milliseconds since 1970. It must be in the future to turn ``bypass`` on,
    and otherwise 0, which means never."""


@inputs
class SettingValue(Inputs, frozen=True):
    """Gives a setting its new value (docs/reference/settings.md)."""

    name: Word
    """The name of a setting from docs/reference/settings.md, such as ``max_skew_ms``."""
    value: Any
    """The value that you choose, with the JSON type and in the range that docs/reference/settings.md gives. To reset a
    setting, send its default."""


@guard
def flag_sound(c: Context[FlagValue]) -> Verdict:
    """Reads the inputs and the time; refuses an unknown flag or value, a bypass without an expiry time, and an expiry
    time for any other flag."""
    name, value, expires = c.inputs.name, c.inputs.value, c.inputs.expires_ms
    if name not in ALLOWED_FLAG_VALUES:
        return refused(f"there is no flag {name!r}; the flags are {', '.join(ALLOWED_FLAG_VALUES)}")
    if value not in ALLOWED_FLAG_VALUES[name]:
        return refused(f"{name} must be one of {', '.join(ALLOWED_FLAG_VALUES[name])}, not {value!r}")
    emergency = (name, value) == ("bypass", "on")
    if emergency and expires <= c.now_ms:
        return refused(f"a bypass must end by itself: set expires_ms to a time after {c.now_ms}")
    if expires and not emergency:
        return refused("only a bypass that is on can expire; leave expires_ms out")
    return passed(f"{name} may be {value}")


@inputs
class ClockAcceptance(Inputs, frozen=True):
    """Accepts the nodes' clocks for a while, although the log's time is ahead of them."""

    until_ms: Annotated[int, Meta(ge=0, le=limits.HLC_MS_MAX)]
    """When you want real time to have caught up with the log's time, in milliseconds since 1970. It must be later than
    the log's current time, and the clocks are accepted until then."""


@guard
def rollout_goes_on(c: Context[FlagValue]) -> Verdict:
    """Reads the rollout's last stop sign; refuses to route a part to SWOOSH while the rollout is halted."""
    held = _get_cluster_regions(c).rollout
    if held.sign and c.inputs.value == "swoosh":
        return refused(
            f"the rollout is halted: {held.sign} was {held.value}, measured by {held.source}; an admin signs a new plan"
        )
    return passed("no stop sign forbids it")


@guard
def clocks_meet_later(c: Context[ClockAcceptance]) -> Verdict:
    """Reads the log's time; refuses unless until_ms is later than that."""
    if c.inputs.until_ms <= c.now_ms:
        return refused(f"the log's time is {c.now_ms} already; set until_ms to a later time")
    return passed("the clocks meet later")


@guard
def setting_sound(c: Context[SettingValue]) -> Verdict:
    """Reads the table of settings; refuses an unknown setting, a value that is out of range, and what the active
    statechart does not have yet."""
    fault = settings.explain_invalid_setting(c.inputs.name, c.inputs.value, c.chart_version)
    return refused(fault) if fault else passed(f"{c.inputs.name} takes this value")


@effect
def set_flag(c: Context[FlagValue]) -> Mapping[str, Any]:
    """Record the flag's value, and its end if it has one."""
    held = _get_cluster_regions(c).flags
    return {
        "flags": replace(held, values={**held.values, c.inputs.name: FeatureFlag(c.inputs.value, c.inputs.expires_ms)})
    }


@effect
def accept_clocks(c: Context[ClockAcceptance]) -> Mapping[str, Any]:
    """Record the admin's acceptance of the nodes' clocks as a flag that expires at the given time."""
    held = _get_cluster_regions(c).flags
    return {
        "flags": replace(
            held, values={**held.values, CLOCK_ACCEPTANCE_FLAG: FeatureFlag("accepted", c.inputs.until_ms)}
        )
    }


@effect
def set_setting(c: Context[SettingValue]) -> Mapping[str, Any]:
    """Record the setting if it differs from the default."""
    held, name, value = _get_cluster_regions(c).settings, c.inputs.name, c.inputs.value
    values = {other: kept for other, kept in held.values.items() if other != name}
    if value != settings.SETTINGS[name].default:
        values[name] = value
    return {"settings": replace(held, values=values)}


# --- members, chart, ledgers, rollout ---------------------------------------------------------------------------------


@inputs
class Rejoin(Inputs, frozen=True):
    """Names a node that has lost its store, and its new store."""

    node: Word
    """The name of the node: a key of ``Members.Nodes``."""
    incarnation: Word
    """The id of the new store. Copy ``incarnation`` from the node's item of ``consensus.peers`` in another member's
    ``GET /health``, where ``rejoining`` is true."""


@inputs
class Activation(Inputs, frozen=True):
    """Names the new statechart, and the nodes that have reported that they have it."""

    chart_hash: str
    """The hash of the statechart to activate, from ``charts`` in ``GET /health``. It must differ from
    ``Chart.ChartHash``."""
    version: Word
    """The ``version`` that this statechart declares, as a string, such as ``9``."""
    supported_by: Annotated[tuple[Word, ...], Meta(max_length=limits.MEMBERS_MAX)]
    """The names of the nodes whose ``GET /health`` lists the hash in ``charts``. It must include every key of
    ``Members.Nodes``."""

    def __post_init__(self) -> None:
        check_hashes("chart_hash", self.chart_hash)


@inputs
class Pruning(Inputs, frozen=True):
    """Makes a project forget its oldest idempotency keys."""

    project: str
    """The id of the project whose idempotency keys you want forgotten."""
    before_index: Annotated[int, Meta(ge=0, le=limits.INTEGER_MAX)]
    """A log index of your choice, above ``Ledgers.Horizons[project]`` (0 if missing) and not past the log's end; keys
    applied before it are forgotten. It may be large, since each restore skips a billion indexes."""

    def __post_init__(self) -> None:
        _check_project_id(self.project)


@inputs
class StopSign(Inputs, frozen=True):
    """Reports a stop sign, which is a measurement that halts the rollout of SWOOSH: its name, its value, and where
    it was measured.
    """

    sign: Word
    """The name of the stop condition, usually a key of ``Rollout.Plan.stop``. Any name is accepted."""
    value: Word
    """The value that you measured, as a string."""
    source: Address
    """What or where you measured, as free text, such as ``failed_percent``."""


class RolloutStopLimit(Inputs, frozen=True):
    """Defines one measurement that can halt the rollout of SWOOSH."""

    source: Word
    """What is measured: ``differing_parts``, ``failed_percent``, ``p99_ms`` or ``quarantined_projects``. Any other word
    is accepted, but halts the rollout."""
    limit: Count
    """The highest value that you allow, as a count, a percentage or milliseconds, depending on ``source``. A value
    above it halts the rollout."""


@inputs
class RolloutPlan(Inputs, frozen=True):
    """Says when a part of WHOOSH's routes may be switched to SWOOSH, and which measurements halt that rollout."""

    number: Count
    """A number of your choice for the plan. It must be higher than ``Rollout.Plan.number``, if there is one."""
    clean_seconds: Count
    """How many seconds without a difference from WHOOSH you require before a part is switched. Time before this plan
    does not count."""
    events: Count
    """How many compared requests you require before a part is switched."""
    period_seconds: Annotated[int, Meta(ge=1, le=limits.COUNT_MAX)]
    """Over how many seconds you want errors and latency measured. A part can be switched only if it has had a request
    within two such periods."""
    stop: Annotated[dict[Word, RolloutStopLimit], Meta(max_length=limits.STOP_SIGNS_MAX)]
    """Maps a name of your choice for each stop condition (a stop sign) to its measurement and limit. It may be
    empty."""


@guard
def member_may_rejoin(c: Context[Rejoin]) -> Verdict:
    """Reads the members; refuses an unknown node, and a store that is already accepted. Unless the setting auto_rejoin
    is on, it also refuses every signer but an admin."""
    cluster, node, incarnation = _get_cluster_regions(c), c.inputs.node, c.inputs.incarnation
    member = cluster.members.nodes.get(node)
    if member is None:
        return refused(f"{node} is not a member; the members are {', '.join(sorted(cluster.members.nodes))}")
    if member.incarnation == incarnation:
        return refused(f"{node} is already accepted with the store {incarnation}")
    if "admin" not in c.roles and not c.registry.setting("auto_rejoin"):
        return refused("an admin must sign this; a node may only if the setting auto_rejoin is on")
    return passed(f"{node} returns with a new store")


@guard
def chart_supported(c: Context[Activation]) -> Verdict:
    """Reads the active statechart and the members; refuses a statechart that is already active, or that a member does
    not have."""
    cluster, sent = _get_cluster_regions(c), c.inputs
    if sent.chart_hash == cluster.chart.chart_hash:
        return refused(f"chart {sent.chart_hash} is already in force")
    lacking = sorted(node for node in cluster.members.nodes if node not in sent.supported_by)
    if lacking:
        return refused(f"chart {sent.chart_hash} is not supported by {', '.join(lacking)}; upgrade these nodes first")
    return passed(f"all {len(cluster.members.nodes)} members support chart {sent.chart_hash}")


class _AnyPruning(Protocol):
    """Stands for ``Pruning`` and its retired versions."""

    @property
    def project(self) -> str: ...

    @property
    def before_index(self) -> int: ...


@guard
def horizon_sound(c: Context[_AnyPruning]) -> Verdict:
    """Reads up to which log index the project's keys are forgotten; refuses an index that is not later than that, or
    that is past the end of the log."""
    horizons, project = _get_cluster_regions(c).ledgers.horizons, c.inputs.project
    held = horizons.get(project, 0)
    if c.inputs.before_index <= held:
        return refused(f"keys of {project} before index {held} are already forgotten; name a later index")
    if c.inputs.before_index > c.log_index:
        return refused(f"before_index is past the end of the log, which is at {c.log_index}")
    if project not in horizons and len(horizons) >= limits.HORIZONS_MAX:
        return refused(f"{len(horizons)} projects have forgotten keys, which is the limit")
    return passed(f"the horizon of {project} moves from {held} to {c.inputs.before_index}")


@effect
def rejoin_member(c: Context[Rejoin]) -> Mapping[str, Any]:
    """Record the id of the node's new store, which the peers accept from now on. The member keeps its address."""
    held, node = _get_cluster_regions(c).members, c.inputs.node
    member = replace(held.nodes[node], incarnation=c.inputs.incarnation, rejoined=held.nodes[node].rejoined + 1)
    return {"members": replace(held, nodes={**held.nodes, node: member})}


@effect
def activate_chart(c: Context[Activation]) -> Mapping[str, Any]:
    """Record the chart that applies from the next entry on."""
    held = _get_cluster_regions(c).chart
    return {"chart": replace(held, chart_hash=c.inputs.chart_hash, version=c.inputs.version)}


@effect
def prune_ledger(c: Context[_AnyPruning]) -> Mapping[str, Any]:
    """Record the log index before which the project's idempotency keys are forgotten.

    A proposal whose key is older than that can be applied a second time.
    """
    held = _get_cluster_regions(c).ledgers
    return {"ledgers": replace(held, horizons={**held.horizons, c.inputs.project: c.inputs.before_index})}


@effect
def halt_rollout(c: Context[StopSign]) -> Mapping[str, Any]:
    """Record the measurement (stop sign) that has halted the rollout."""
    held = _get_cluster_regions(c).rollout
    return {"rollout": replace(held, sign=c.inputs.sign, value=c.inputs.value, source=c.inputs.source)}


@guard
def plan_is_new(c: Context[RolloutPlan]) -> Verdict:
    """Reads the current rollout plan; refuses a plan whose number is not higher."""
    held = _get_cluster_regions(c).rollout.plan
    if held and c.inputs.number <= held["number"]:
        return refused(f"plan {held['number']} was signed already; a new plan needs a higher number")
    return passed(f"plan {c.inputs.number} is new")


@effect
def follow_plan(c: Context[RolloutPlan]) -> Mapping[str, Any]:
    """Record the new rollout plan and its time, and clear the stop sign that had halted the rollout, if any."""
    held, plan = _get_cluster_regions(c).rollout, to_builtins(c.inputs)
    return {"rollout": replace(held, sign="", value="", source="", plan=plan, planned_ms=c.now_ms)}


def _get_cluster_regions(c: Context[object]) -> ClusterRegions:
    return c.registry.cluster


def _check_project_id(text: str) -> None:
    try:
        proposal.project_id(text)
    except Malformed as error:
        raise ValueError(error.reason) from None
