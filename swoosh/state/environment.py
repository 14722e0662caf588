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
    """Says whether the board's ``setup`` command has ``passed`` a trial run on some content, with its ``output``."""

    setup: str
    passed: bool
    content_hash: str
    ended_ms: int
    output: str = ""


class EnvironmentRegion(StateRegion, frozen=True):
    """Brief §7 environment. The project's resources in outside systems, called assets. ``basis`` is the hash of the
    content that it was found healthy for. ``withdrawn_by`` is the operator who took it out of service, if any.
    A council on the board needs a ``trial`` that has passed."""

    phase: str = "ALLOCATE"
    assets: MerkleMap[Asset] = field(default_factory=MerkleMap)
    environment_hash: str = ""
    health: str = ""
    basis: str = ""
    allocation: int = 0
    withdrawn_by: str | msgspec.UnsetType = msgspec.UNSET
    trial: Trial | msgspec.UnsetType = msgspec.UNSET
