"""Defines the regions of ``@cluster``, except ``members``. Together they are the registry, which all projects share."""

from __future__ import annotations

from typing import Any

import msgspec
from msgspec import field

from swoosh.merkle import MerkleMap
from swoosh.state.base import StateRegion, StateValue
from swoosh.state.retention import RetentionPolicy


class Identity(StateValue, frozen=True):
    """Describes a registered key. An empty ``projects`` means all projects.

    An invitation has ``expires_ms`` (since 1970), and ``used_by`` once a key has joined with it. ``registered_by`` is
    the admin of an invitation, the invitation of an invited key, and the person whose own agent a key is. ``retired``
    marks a key that was revoked because its node left the cluster. The facts that it has reported still count.
    """

    name: str
    roles: tuple[str, ...]
    projects: tuple[str, ...] = ()
    revoked: bool = False
    expires_ms: int | msgspec.UnsetType = msgspec.UNSET
    used_by: str | msgspec.UnsetType = msgspec.UNSET
    registered_by: str | msgspec.UnsetType = msgspec.UNSET
    retired: bool | msgspec.UnsetType = msgspec.UNSET


class IdentitiesRegion(StateRegion, frozen=True):
    """Holds the registered identities, by principal."""

    phase: str = "OPEN"
    entries: MerkleMap[Identity] = field(default_factory=MerkleMap)


class FeatureFlag(StateValue, frozen=True):
    """Holds the value of a feature flag. If ``expires_ms`` is 0, it never expires."""

    value: str
    expires_ms: int = 0


class FlagsRegion(StateRegion, frozen=True):
    """Holds the routing and bypass flags (Brief §13)."""

    phase: str = "OPEN"
    values: dict[str, FeatureFlag] = {}


class SettingsRegion(StateRegion, frozen=True):
    """Holds the cluster's settings that differ from their defaults.

    ``retention`` is the retention policy for projects that have none of their own. ``accepted_gaps`` lists recent spans
    of time that no leader has observed, each as a start and an end. Admins have accepted these spans, so they count
    toward the age of records.
    """

    phase: str = "OPEN"
    values: dict[str, Any] = {}
    retention: RetentionPolicy | msgspec.UnsetType = msgspec.UNSET
    accepted_gaps: tuple[tuple[int, int], ...] | msgspec.UnsetType = msgspec.UNSET


class ActiveChartRegion(StateRegion, frozen=True):
    """Identifies the chart, and so the rules, that apply to the next log entry."""

    phase: str = "OPEN"
    chart_hash: str = ""
    version: str = ""


class LedgerHorizonsRegion(StateRegion, frozen=True):
    """Holds the pruning horizon of each project.

    Idempotency keys that were applied before the log index ``horizons[project]`` may be used again.
    """

    phase: str = "OPEN"
    horizons: dict[str, int] = {}


class RolloutRegion(StateRegion, frozen=True):
    """Holds the current plan for the rollout from WHOOSH to SWOOSH, and when it was signed (Brief §13).

    If a measurement has halted the rollout, ``sign``, ``value`` and ``source`` describe it.
    """

    phase: str = "OPEN"
    sign: str = ""
    value: str = ""
    source: str = ""
    plan: dict[str, Any] | msgspec.UnsetType = msgspec.UNSET
    planned_ms: int | msgspec.UnsetType = msgspec.UNSET
