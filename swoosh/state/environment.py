"""The region ``environment`` has a project's assets in outside systems."""

import msgspec
from msgspec import field

from swoosh.merkle import MerkleMap
from swoosh.state.base import StateRegion, StateValue


class Asset(StateValue, frozen=True):
    """Describes one provisioned asset and the progress of its effect."""

    state: str
    """``ALLOCATED``, ``REQUESTED``, ``CONFIRMED``, ``REVERTING`` or ``REVERTED``."""
    kind: str
    """The kind of resource, in a word that the provisioner understands. No guard reads it."""
    units: int
    """The capacity that the asset needs, in the same unit as ``units_free`` of the capacity fact."""
    effect: str = ""
    """The name of the latest request to create or remove the asset, or empty. Send it as ``effect`` in
    ENVIRONMENT_EFFECT_CONFIRMED or ENVIRONMENT_EFFECT_REVERTED."""
    receipt: str = ""
    """The hash of the provisioner's latest receipt (``sha256-`` and 64 hex digits), or empty before the first."""
    index: int = 0
    """The log index of the latest request, or 0. A provisioner refuses requests with a lower index
    (docs/reference/effect-hooks.md)."""


class Trial(StateValue, frozen=True):
    """Records a trial run of the board's setup command."""

    setup: str
    """The command that was tried. Empty if the board had none."""
    passed: bool
    """Whether the command succeeded."""
    content_hash: str
    """The value of ``Ingestion.ContentHash`` when the run was recorded."""
    ended_ms: int
    """When the run was recorded, in ms since 1970."""
    output: str = ""
    """The command's output as text, or empty."""


class EnvironmentRegion(StateRegion, frozen=True):
    """Holds the project's resources in outside systems, which are called assets (Brief §7)."""

    phase: str = "ALLOCATE"
    assets: MerkleMap[Asset] = field(default_factory=MerkleMap)
    """The assets by name, from ENVIRONMENT_CAPACITY_ALLOCATED until ENVIRONMENT_DEPROVISIONED."""
    environment_hash: str = ""
    """``sha256-`` and 64 hex digits, or empty until ENVIRONMENT_PROVISIONED sets it; without assets,
    ENVIRONMENT_HEALTHY does. Send it as ``environment_hash`` when execution begins or a plan is locked."""
    health: str = ""
    """``green`` after ENVIRONMENT_HEALTHY, or the free text of ``reason`` after ENVIRONMENT_DEGRADED and
    ENVIRONMENT_DEPROVISIONED. Empty at first, and after each allocation."""
    basis: str = ""
    """The content hash that ENVIRONMENT_HEALTHY has named, or empty outside the phase READY. It must equal
    ``Ingestion.ContentHash`` before execution begins or a plan is locked."""
    allocation: int = 0
    """How often ENVIRONMENT_CAPACITY_ALLOCATED was accepted. It is not an amount of capacity."""
    withdrawn_by: str | msgspec.UnsetType = msgspec.UNSET
    """The principal of the operator who took the environment out of service, if any. While it is present, only an
    operator may propose ENVIRONMENT_HEALTHY."""
    trial: Trial | msgspec.UnsetType = msgspec.UNSET
    """The last trial run, from ENVIRONMENT_TRIAL_RECORDED, if any. CYCLE_PLAN_LOCKED needs one that has passed with the
    board's current setup command."""
    never_healthy: bool | msgspec.UnsetType = msgspec.UNSET
    """True from ENVIRONMENT_PROVISIONED until the assets first go into service, since statechart 10. Otherwise
    missing."""
