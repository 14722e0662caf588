"""Allocates the assets of a project's environment, provisions them step by step, and reverts them.

Provisioning is a saga (Brief §4, §11): a step is committed *before* anything happens outside, and its receipt
afterwards. Only one step is in flight at a time, so after a crash it is known exactly what may have happened. An asset
has these states:

    ALLOCATED → REQUESTED → CONFIRMED
                    └───────────┴→ REVERTING → REVERTED

A timeout means "unknown", not "failed": if a request is never answered, its effect is reverted.

A project may also need no assets: then nothing is allocated, and its environment is healthy from the start.

Health facts take an environment out of service and put it back. What an operator took out, only an operator puts back.
"""

from collections.abc import Mapping
from typing import Annotated, Any, NamedTuple

import msgspec
from msgspec import UNSET, Meta
from msgspec.structs import replace

from swoosh import facts, limits
from swoosh.catalog import Context, Verdict, effect, guard, inputs, passed, refused
from swoosh.guards import find_pending_asset, said, signed_by_operator
from swoosh.hashing import digest
from swoosh.inputs import Content, Count, Inputs, OptionalText, Reason, Word, check_distinct, check_hashes, check_names
from swoosh.merkle import MerkleMap
from swoosh.state import Asset, Trial

DEFAULT_CAPACITY_POOL = "default"


class AssetProvisioningStep(NamedTuple):
    """Describes one step in provisioning or reverting an asset.

    ``sources`` are the states that the asset may be in, and ``target`` is the state that it enters. ``requests`` is
    true if the step sends a request, and false if it records a receipt.
    """

    sources: tuple[str, ...]
    target: str
    requests: bool


_SAGA_STEPS_BY_TRANSITION = {
    "ENVIRONMENT_EFFECT_REQUESTED": AssetProvisioningStep(("ALLOCATED",), "REQUESTED", requests=True),
    "ENVIRONMENT_EFFECT_CONFIRMED": AssetProvisioningStep(("REQUESTED",), "CONFIRMED", requests=False),
    "ENVIRONMENT_EFFECT_REVERT_REQUESTED": AssetProvisioningStep(
        ("REQUESTED", "CONFIRMED"), "REVERTING", requests=True
    ),
    "ENVIRONMENT_EFFECT_REVERTED": AssetProvisioningStep(("REVERTING",), "REVERTED", requests=False),
}


class WantedAsset(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Describes one asset to allocate for a project's environment."""

    name: str
    """A name of your choice: 1 to 128 printable ASCII characters without spaces."""
    kind: Word
    """The type of asset that you want, such as ``vm``. The provisioner decides what it means."""
    units: Count
    """The size that you want, in the units of the ``capacity`` fact. The provisioner decides what they mean."""

    def __post_init__(self) -> None:
        check_names("name", self.name)


@inputs
class Allocation(Inputs, frozen=True):
    """Lists all assets of the environment."""

    assets: Annotated[tuple[WantedAsset, ...], Meta(min_length=1, max_length=limits.ASSETS_MAX)]
    """The assets that you want, with distinct names. The sum of their units must be within the free capacity and the
    setting ``project_quota_units``."""

    def __post_init__(self) -> None:
        check_distinct("assets", tuple(asset.name for asset in self.assets))


@inputs
class AssetStep(Inputs, frozen=True):
    """Names an asset, and the effect that is about to be requested for it."""

    asset: str
    """The name of the asset: a key of ``Environment.Assets``."""
    effect: Word
    """A new, unique name of your choice for this request, also when you revert an earlier one. A provisioner carries
    out each named effect only once."""

    def __post_init__(self) -> None:
        check_names("asset", self.asset)


@inputs
class AssetReceipt(Inputs, frozen=True):
    """Gives the receipt with which the provisioner has responded to a request."""

    asset: str
    """The name of the asset: a key of ``Environment.Assets``."""
    effect: Word
    """The name of the request. Copy it from ``Environment.Assets[asset].Effect``."""
    receipt: str
    """The ``receipt`` of the provisioner's response (docs/reference/effect-hooks.md): ``sha256-`` and 64 lower-case hex
    digits. Nodes check only its form."""

    def __post_init__(self) -> None:
        check_names("asset", self.asset)
        check_hashes("receipt", self.receipt)


@inputs
class EnvironmentBuilt(Inputs, frozen=True):
    """Gives the hash of the environment that was built."""

    environment_hash: str
    """A hash of your choice that identifies the environment: ``sha256-`` and 64 lower-case hex digits. SWOOSH's worker
    uses ``H("environment", {name: [Kind, Units, Receipt]})`` of ``Environment.Assets`` (docs/reference/hashes.md)."""

    def __post_init__(self) -> None:
        check_hashes("environment_hash", self.environment_hash)


@inputs
class TrialReport(Inputs, frozen=True):
    """Reports a trial run of the board's setup command."""

    passed: bool
    """Whether your trial run has passed."""
    setup: OptionalText = ""
    """The command that you ran. It must equal ``Tasks.Rules.Setup``, or be empty if that is missing."""
    output: OptionalText = ""
    """The command's output, as text. It may be shortened or empty."""


@guard
def setup_current(c: Context[TrialReport]) -> Verdict:
    """Reads the board's rules; refuses the trial run of another setup command than theirs."""
    if c.inputs.setup != (c.regions.tasks.rules.setup or ""):
        return refused("the board has another setup command by now; try that one")
    return passed("the board's setup command was tried")


@effect
def record_trial(c: Context[TrialReport]) -> Mapping[str, Any]:
    """Record the trial run of the setup command, with the hash of the content version that is pinned now."""
    sent, content = c.inputs, c.regions.ingestion.content_hash
    return _replace_environment_fields(c, trial=Trial(sent.setup, sent.passed, content, c.now_ms, sent.output))


@guard
def capacity_available(c: Context[Allocation]) -> Verdict:
    """Reads the capacity fact and the project's quota; refuses more than was last reported as free, or is allowed.
    Other allocations since that report are not subtracted."""
    wanted, quota = sum(asset.units for asset in c.inputs.assets), c.registry.setting("project_quota_units")
    fact = c.fresh("capacity", DEFAULT_CAPACITY_POOL)
    if fact is None:
        return refused(f"the free capacity of pool {DEFAULT_CAPACITY_POOL} is unknown; wait for its provider to report")
    free = said(fact, facts.CapacityFact).units_free
    faults = []
    if wanted > quota:
        faults.append(f"the assets need {wanted} units, but the project may use {quota} (setting project_quota_units)")
    if wanted > free:
        faults.append(f"the assets need {wanted} units, but {free} are free")
    if faults:
        return refused(*faults, facts=(fact.digest,))
    return passed(f"{wanted} units of {free} free and {quota} granted", facts=(fact.digest,))


@guard
def saga_step_next(c: Context[AssetStep | AssetReceipt]) -> Verdict:
    """Reads the assets; refuses a step that is not the named asset's next one, and any step while another request
    awaits its confirmation."""
    step, name, assets = _SAGA_STEPS_BY_TRANSITION[c.transition.name], c.inputs.asset, c.regions.environment.assets
    asset = assets.get(name)
    if asset is None:
        return refused(f"there is no asset {name}")
    if asset.state not in step.sources:
        return refused(f"asset {name} is {asset.state}; this step needs it to be {' or '.join(step.sources)}")
    if not step.requests:
        return _require_matching_receipt(c, asset)
    other = find_pending_asset(c.regions.environment)
    if other not in (None, name):
        return refused(f"asset {other} is still {assets[other].state}; assets are changed one at a time")
    if c.inputs.effect == asset.effect:
        return refused(f"the effect {asset.effect} was requested before; give the new request a new name")
    return passed(f"{name} is {asset.state} and no other effect is in flight")


@guard
def all_assets_present(c: Context[object]) -> Verdict:
    """Reads the assets; refuses unless there is at least one, and all are CONFIRMED."""
    if not c.regions.environment.assets:
        return refused("the project has no assets; allocate them first")
    return _require_asset_states(c, ("CONFIRMED",))


@guard
def all_assets_reverted(c: Context[object]) -> Verdict:
    """Reads the assets; refuses while an asset that was requested is not yet REVERTED."""
    return _require_asset_states(c, ("REVERTED", "ALLOCATED"))


@guard
def in_service_or_operator(c: Context[object]) -> Verdict:
    """Reads the environment and the signer; refuses if an operator took the environment out of service, unless an
    operator signs."""
    held = c.regions.environment
    if not held.withdrawn_by:
        return passed("no operator has taken the environment out of service")
    if signed_by_operator(c):
        return passed("an operator puts the environment back into service")
    return refused(
        f"the operator {held.withdrawn_by} took the environment out of service ({held.health[:200]}); "
        "only an operator can put it back"
    )


@guard
def withdrawal_respected(c: Context[object]) -> Verdict:
    """Reads the environment and the signer; refuses if an operator took an environment without assets out of service,
    unless an operator signs."""
    if c.regions.environment.assets:
        return passed("the next environment will have other assets")
    return in_service_or_operator(c)


@guard
def unhealthy_or_operator(c: Context[object]) -> Verdict:
    """Reads the health fact and the signer; refuses if an operator has already taken the environment out of service.
    Other signers than operators are also refused unless it is in service and reported as unhealthy."""
    environment = c.regions.environment
    if environment.withdrawn_by:
        return refused(f"the operator {environment.withdrawn_by} took the environment out of service already")
    if signed_by_operator(c):
        return passed("an operator takes the environment out of service")
    if environment.phase == "DEGRADED":
        return refused("the environment is out of service already; only an operator can make that last")
    fact = c.fresh("health", c.project)
    if fact is None:
        return refused(
            f"the health of {c.project} is unknown; wait for its probe to report, or ask an operator to sign"
        )
    health = said(fact, facts.Health)
    if health.status == "green":
        return refused("the environment is healthy; only an operator can take it out of service", facts=(fact.digest,))
    return passed(f"health is {health.status[:40]}: {health.detail[:200]}", facts=(fact.digest,))


@guard
def no_fault_reported(c: Context[object]) -> Verdict:
    """Reads the health fact; refuses unless it is fresh and green. A project without assets needs no health fact."""
    fact = c.fresh("health", c.project)
    if fact is None:
        if not c.regions.environment.assets:
            return passed("the project has no assets that could be ill")
        return refused(f"the health of {c.project} is unknown; wait for its probe to report")
    health = said(fact, facts.Health)
    if health.status != "green":
        return refused(
            f"the environment's health is {health.status[:40]}, not green: {health.detail[:200]}", facts=(fact.digest,)
        )
    return passed("health is green", facts=(fact.digest,))


@guard
def assets_present_or_unneeded(c: Context[object]) -> Verdict:
    """Reads the assets, the capacity facts and the signer; refuses unless all assets are CONFIRMED. A project without
    assets is refused only if an outside system has offered capacity within the last day, and no operator signs."""
    environment, capacity = c.regions.environment, c.registry.get_newest_fact("capacity", DEFAULT_CAPACITY_POOL)
    if environment.assets:
        return _require_asset_states(c, ("CONFIRMED",))
    is_offered = capacity is not None and capacity.expires_at > c.now_ms - facts.KEPT_MS
    if environment.phase == "ALLOCATE" and is_offered and not signed_by_operator(c):
        return refused(
            "an effect receiver provides assets here; allocate those of the project (`swoosh worker provision`), "
            "or let an operator say that it needs none"
        )
    return passed("the project needs no assets")


@effect
def allocate(c: Context[Allocation]) -> Mapping[str, Any]:
    """Record the planned assets. Nothing is requested yet."""
    held = c.regions.environment
    assets = MerkleMap({asset.name: Asset("ALLOCATED", asset.kind, asset.units) for asset in c.inputs.assets})
    return _replace_environment_fields(
        c, assets=assets, allocation=held.allocation + 1, environment_hash="", health="", basis=""
    )


@effect
def saga_step(c: Context[AssetStep | AssetReceipt]) -> Mapping[str, Any]:
    """Move the asset to the step's state. Store the name and log index of a request, or the receipt of an answer."""
    step, assets, sent = _SAGA_STEPS_BY_TRANSITION[c.transition.name], c.regions.environment.assets, c.inputs
    news = {"effect": sent.effect, "index": c.log_index} if isinstance(sent, AssetStep) else {"receipt": sent.receipt}
    return _replace_environment_fields(
        c, assets=assets.set(sent.asset, replace(assets[sent.asset], state=step.target, **news))
    )


@effect
def record_environment(c: Context[EnvironmentBuilt]) -> Mapping[str, Any]:
    """Record the hash of the environment that was built, and that it has not been in service."""
    return _replace_environment_fields(c, environment_hash=c.inputs.environment_hash, never_healthy=True)


@effect
def return_to_service(c: Context[Content]) -> Mapping[str, Any]:
    """Record that the environment is healthy for the given content, even if an operator had taken it out of service.

    An environment without assets also gets its hash here.
    """
    built = c.regions.environment.environment_hash or digest("environment", {})
    changes = {"health": "green", "basis": c.inputs.content_hash, "withdrawn_by": UNSET, "never_healthy": UNSET}
    return _replace_environment_fields(c, environment_hash=built, **changes)


@effect
def take_out_of_service(c: Context[Reason]) -> Mapping[str, Any]:
    """Record why the environment is out of service, and which operator signed, if any.

    The environment then no longer counts as healthy for any content version.
    """
    operator = c.signer if signed_by_operator(c) else UNSET
    return _replace_environment_fields(c, health=c.inputs.reason, basis="", withdrawn_by=operator)


@effect
def remove_environment(c: Context[Reason]) -> Mapping[str, Any]:
    """Remove all assets of the environment, and forget that an operator has taken it out of service.

    The reason is kept until the next allocation.
    """
    return _replace_environment_fields(
        c,
        assets=MerkleMap(),
        environment_hash="",
        health=c.inputs.reason,
        basis="",
        withdrawn_by=UNSET,
        never_healthy=UNSET,
    )


def _require_matching_receipt(c: Context[AssetStep | AssetReceipt], asset: Asset) -> Verdict:
    """Return a passing verdict if the receipt in the inputs is for the effect that was requested for ``asset``, and
    otherwise a refusal.
    """
    if c.inputs.effect != asset.effect:
        return refused(f"the receipt is for the effect {c.inputs.effect}, but {asset.effect} was requested")
    return passed(f"the receiver answered effect {asset.effect}")


def _require_asset_states(c: Context[object], states: tuple[str, ...]) -> Verdict:
    """Return a passing verdict if every asset of the environment is in one of ``states``, and otherwise a refusal."""
    assets = c.regions.environment.assets
    others = sorted(name for name, asset in assets.items() if asset.state not in states)
    if others:
        seen = f"{others[0]} is {assets[others[0]].state}"
        return refused(f"{len(others)} of {len(assets)} assets are not yet {' or '.join(states)}: {seen}")
    return passed(f"{len(assets)} assets are {' or '.join(states)}")


def _replace_environment_fields(c: Context[object], **changes: Any) -> Mapping[str, Any]:
    return {"environment": replace(c.regions.environment, **changes)}
