"""The region ``environment`` has a project's assets in outside systems."""

from __future__ import annotations

import msgspec
from msgspec import field

from swoosh.merkle import MerkleMap
from swoosh.state.base import StateRegion, StateValue


class Asset(StateValue, frozen=True):
    """Describes one provisioned asset and the progress of its effect.

    ``state`` is ALLOCATED, REQUESTED, CONFIRMED, REVERTING or REVERTED. ``effect`` names the request to a receiver, and
    ``index`` is that request's log index. A receiver refuses requests with a lower index
    (docs/reference/effect-hooks.md).
    """

    state: str
    kind: str
    units: int
    effect: str = ""
    receipt: str = ""
    index: int = 0


class Trial(StateValue, frozen=True):
    """Records a trial run of the board's ``setup`` command on the content with the hash ``content_hash``: whether
    it ``passed``, and its ``output``.
    """

    setup: str
    passed: bool
    content_hash: str
    ended_ms: int
    output: str = ""


class EnvironmentRegion(StateRegion, frozen=True):
    """Holds the project's resources in outside systems, which are called assets (Brief §7).

    ``basis`` is the hash of the content for which the environment was found healthy. ``withdrawn_by`` is the operator
    who took the environment out of service, if any. ``trial`` is the last trial run of the setup command, which must
    have passed before a council on the board can lock a plan.
    """

    phase: str = "ALLOCATE"
    assets: MerkleMap[Asset] = field(default_factory=MerkleMap)
    environment_hash: str = ""
    health: str = ""
    basis: str = ""
    allocation: int = 0
    withdrawn_by: str | msgspec.UnsetType = msgspec.UNSET
    trial: Trial | msgspec.UnsetType = msgspec.UNSET
