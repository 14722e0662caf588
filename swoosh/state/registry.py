"""The registry is the state of ``@cluster``, which all projects share. These are all its regions but ``members``."""

from __future__ import annotations

from typing import Any

import msgspec
from msgspec import field

from swoosh.merkle import MerkleMap
from swoosh.state.base import Item, Region
from swoosh.state.retention import RetentionPolicy


class Identity(Item, frozen=True):
    """A registered key. ``projects`` empty means all of them.

    An invitation has ``expires_ms`` (since 1970), and ``used_by`` once a key has joined with it. ``registered_by`` is
    the invitation of such a key, or for one of its agents that key. ``retired`` marks a key that was revoked because
    its node left the cluster: the facts that it has reported still count.
    """

    name: str
    roles: tuple[str, ...]
    projects: tuple[str, ...] = ()
    revoked: bool = False
    expires_ms: int | msgspec.UnsetType = msgspec.UNSET
    used_by: str | msgspec.UnsetType = msgspec.UNSET
    registered_by: str | msgspec.UnsetType = msgspec.UNSET
    retired: bool | msgspec.UnsetType = msgspec.UNSET


class Identities(Region, frozen=True):
    """The registered identities, by principal."""

    phase: str = "OPEN"
    entries: MerkleMap[Identity] = field(default_factory=MerkleMap)


class Flag(Item, frozen=True):
    """A feature flag; ``expires_ms`` 0 means never."""

    value: str
    expires_ms: int = 0


class Flags(Region, frozen=True):
    """Routing and bypass flags (Brief §13)."""

    phase: str = "OPEN"
    values: dict[str, Flag] = {}


class Settings(Region, frozen=True):
    """The settings that differ from their defaults, and the ``retention`` of projects that have none of their own."""

    phase: str = "OPEN"
    values: dict[str, Any] = {}
    retention: RetentionPolicy | msgspec.UnsetType = msgspec.UNSET


class ChartInForce(Region, frozen=True):
    """The chart and reducer semantics that apply to the next entry."""

    phase: str = "OPEN"
    chart_hash: str = ""
    version: str = ""


class Ledgers(Region, frozen=True):
    """Pruning horizons: keys applied before the log index ``horizons[project]`` may be used anew."""

    phase: str = "OPEN"
    horizons: dict[str, int] = {}


class Rollout(Region, frozen=True):
    """The plan in force, when it was signed, and the stop sign that halted it (Brief §13)."""

    phase: str = "OPEN"
    sign: str = ""
    value: str = ""
    source: str = ""
    plan: dict[str, Any] | msgspec.UnsetType = msgspec.UNSET
    planned_ms: int | msgspec.UnsetType = msgspec.UNSET
