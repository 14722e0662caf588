"""Defines the regions of ``@cluster``, except ``members``. Together they are the registry, which all projects share."""

from typing import Any

import msgspec
from msgspec import field

from swoosh.merkle import MerkleMap
from swoosh.state.base import StateRegion, StateValue
from swoosh.state.retention import RetentionPolicy


class Identity(StateValue, frozen=True):
    """Describes a registered key."""

    name: str
    """The key's name for people. It need not be unique."""
    roles: tuple[str, ...]
    """Any of ``admin``, ``operator``, ``policy``, ``agent``, ``elector``, ``node``, ``registrar``,
    ``proposer:<region>``, ``proposer:*``, ``provider:<kind>``, ``provider:*``, ``reader`` and ``backup``. An invitation
    has ``invitation`` and ``grants:<role>``."""
    projects: tuple[str, ...] = ()
    """The ids of the projects in which the roles apply, possibly with ``@cluster``. Empty means all projects."""
    revoked: bool = False
    """True once the key is revoked. It cannot be registered again."""
    expires_ms: int | msgspec.UnsetType = msgspec.UNSET
    """When an invitation expires, in ms since 1970. Missing for every other key."""
    used_by: str | msgspec.UnsetType = msgspec.UNSET
    """The principal that has joined with this invitation. Missing until INVITATION_ACCEPTED, and for other keys."""
    registered_by: str | msgspec.UnsetType = msgspec.UNSET
    """For an invited key, the principal of its invitation; for a person's own agents, that person; for an invitation,
    its admin. Otherwise missing, and also if an admin registered the key before statechart 9."""
    retired: bool | msgspec.UnsetType = msgspec.UNSET
    """True if the key was revoked because its node left the cluster, and otherwise missing. Its facts still count."""


class IdentitiesRegion(StateRegion, frozen=True):
    """Holds the registered identities, by principal."""

    phase: str = "OPEN"
    entries: MerkleMap[Identity] = field(default_factory=MerkleMap)
    """All keys, including revoked ones, by principal: ``hmmm:pubkey:ed25519:`` and 64 lower-case hex digits."""


class FeatureFlag(StateValue, frozen=True):
    """Holds the value of a feature flag."""

    value: str
    """``legacy``, ``shadow`` or ``swoosh`` for a route, ``on`` or ``off`` for ``bypass``, and ``accepted`` for
    ``clocks``."""
    expires_ms: int = 0
    """When the value expires, in ms since 1970, or 0 for never. An expired flag stays in the state."""


class FlagsRegion(StateRegion, frozen=True):
    """Holds the routing and bypass flags (Brief §13)."""

    phase: str = "OPEN"
    values: dict[str, FeatureFlag] = {}
    """The flags that were ever set, by name. FLAG_SET sets ``route.council``, ``route.ingestion``, ``route.execution``
    and ``bypass``, and CLOCK_ACCEPTED sets ``clocks``."""


class FinishedBackup(StateValue, frozen=True):
    """Describes a backup that was stored and verified."""

    cluster_id: str
    """The id of the cluster that was backed up. After a restore, it is the earlier cluster's until the next backup."""
    index: int
    """The log index of the backup's state."""
    finished_ms: int
    """When the backup was reported, in ms since 1970."""


class FailedBackup(StateValue, frozen=True):
    """Describes a backup that could not be stored or verified."""

    cluster_id: str
    """The id of the cluster whose backup has failed."""
    reason: str
    """The error, as text."""
    failed_ms: int
    """When the failure was reported, in ms since 1970."""


class SettingsRegion(StateRegion, frozen=True):
    """Holds the cluster's settings that differ from their defaults."""

    phase: str = "OPEN"
    values: dict[str, Any] = {}
    """The values by the setting's name (docs/reference/settings.md). A missing setting has its default."""
    retention: RetentionPolicy | msgspec.UnsetType = msgspec.UNSET
    """The policy for projects that have none of their own, from CLUSTER_RETENTION_SET. Missing means forever."""
    accepted_gaps: tuple[tuple[int, int], ...] | msgspec.UnsetType = msgspec.UNSET
    """Recent spans of time that no leader has observed, each as ``[start, end]`` in ms since 1970, or missing. Admins
    have accepted them with TIME_GAPS_ACCEPTED, so they count toward the age of records."""
    last_backup: FinishedBackup | msgspec.UnsetType = msgspec.UNSET
    """The backup of the latest BACKUP_FINISHED. Missing before the first."""
    failed_backup: FailedBackup | msgspec.UnsetType = msgspec.UNSET
    """The failure of the latest BACKUP_FAILED, which stays after later backups. Missing before the first."""


class ActiveChartRegion(StateRegion, frozen=True):
    """Identifies the chart, and so the rules, that apply to the next log entry."""

    phase: str = "OPEN"
    chart_hash: str = ""
    """The active statechart's hash (``sha256-`` and 64 hex digits). Send it as ``chart_hash`` in BOOT_CONFIGURED."""
    version: str = ""
    """The active statechart's version, such as ``9``. CHART_ACTIVATED changes it."""


class LedgerHorizonsRegion(StateRegion, frozen=True):
    """Holds the pruning horizon of each project."""

    phase: str = "OPEN"
    horizons: dict[str, int] = {}
    """The log index of ``before_index`` in the latest LEDGER_PRUNED, by project id; a missing project means 0.
    Idempotency keys that were applied before it may be used again."""


class RolloutRegion(StateRegion, frozen=True):
    """Holds the current plan for the rollout from WHOOSH to SWOOSH, and whether it is halted (Brief §13)."""

    phase: str = "OPEN"
    sign: str = ""
    """The name of the measurement that has halted the rollout, such as a key of the plan's ``stop``, or ``missing
    data``. It is set from ROLLOUT_HALTED until ROLLOUT_PLANNED, and otherwise empty."""
    value: str = ""
    """The measured value as text, which need not be a number. Empty unless the rollout is halted."""
    source: str = ""
    """The source of the measurement, such as ``p99_ms``. Empty unless the rollout is halted."""
    plan: dict[str, Any] | msgspec.UnsetType = msgspec.UNSET
    """The inputs of the latest ROLLOUT_PLANNED, with their snake_case names, or missing. The next plan needs a higher
    ``number``."""
    planned_ms: int | msgspec.UnsetType = msgspec.UNSET
    """The time of the latest ROLLOUT_PLANNED, in ms since 1970. Missing without a plan."""
