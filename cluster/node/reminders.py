"""Reports what an operator must not forget: backups, and limits that are filling up.

It reads the replicated state, so every node says the same, also after a restart or with a new disk.
"""

from enum import StrEnum

import msgspec

from cluster.proposals.project_quota import ProjectQuota
from cluster.runtime.clock import Clock
from swoosh import limits
from swoosh.machine import Machine
from swoosh.regions.backups import BACKUP_FINISHED

LIMIT_WARNING_RATIO = 0.8
"""The alert SwooshLimitNear has the same threshold."""


class BackupState(StrEnum):
    """Says what the cluster knows about its backups."""

    FINISHED = "finished"
    NEVER = "never"
    UNKNOWN = "unknown"
    """The active statechart records no backups."""


class BackupFailureStatus(msgspec.Struct, frozen=True):
    """Says why a backup has failed, and how long ago."""

    reason: str
    age_s: int


class BackupStatus(msgspec.Struct, frozen=True, omit_defaults=True):
    """Describes the last backup. Without one, ``age_s`` is the age of the cluster."""

    state: BackupState
    age_s: int
    failure: BackupFailureStatus | None = None
    """Is set if a later one has failed."""


class LimitUsage(msgspec.Struct, frozen=True):
    """Says how much is used of a limit that never frees up. ``signer`` names the key if each has its own."""

    name: str
    used: int
    limit: int
    signer: str | None = None

    @property
    def ratio(self) -> float:
        return self.used / self.limit


class Reminders:
    """Computes the age of the last backup and the usage of limits. ``created_ms`` is the time of the genesis."""

    def __init__(self, machine: Machine, quota: ProjectQuota, clock: Clock, created_ms: int) -> None:
        self._machine = machine
        self._quota = quota
        self._clock = clock
        self._created_ms = created_ms
        self._backup_sent_at = clock.monotonic()

    def on_backup_sent(self) -> None:
        """Remember that this node has sent a whole backup, which is all that is known before statechart 9."""
        self._backup_sent_at = self._clock.monotonic()

    def describe_last_backup(self, *, with_reason: bool = True) -> BackupStatus:
        """Describe this cluster's last finished backup. Those of a cluster from which it was restored do not count."""
        if self._machine.chart.cluster.find_transition(BACKUP_FINISHED) is None:
            return BackupStatus(BackupState.UNKNOWN, int(self._clock.monotonic() - self._backup_sent_at))
        settings = self._machine.registry.cluster.settings
        last = settings.last_backup
        failed = settings.failed_backup
        failure = None
        if last is msgspec.UNSET or last.cluster_id != self._machine.cluster_id:
            state = BackupState.NEVER
            since_ms = self._created_ms
        else:
            state = BackupState.FINISHED
            since_ms = last.finished_ms
        if (
            failed is not msgspec.UNSET
            and failed.cluster_id == self._machine.cluster_id
            and failed.failed_ms > since_ms
        ):
            reason = failed.reason if with_reason else "a key for all projects shows the cause"
            failure = BackupFailureStatus(reason, self._compute_age_s(failed.failed_ms))
        return BackupStatus(state, self._compute_age_s(since_ms), failure)

    def _compute_age_s(self, since_ms: int) -> int:
        return max(0, self._clock.wall_us() // 1000 - since_ms) // 1000

    def list_limit_usage(self) -> list[LimitUsage]:
        """List the usage of each limit. For projects, that is the usage of the key that has created the most."""
        registry = self._machine.registry
        usage = [LimitUsage("identities", len(registry.cluster.identities.entries), limits.IDENTITIES_MAX)]
        if self._quota.limit and (top := self._quota.find_top_creator(registry)):
            usage.append(LimitUsage("projects_per_signer", top.projects, self._quota.limit, top.name))
        return usage

    def list_near_limits(self, *, with_signers: bool) -> list[LimitUsage]:
        """List the limits that deserve a warning."""
        near = [each for each in self.list_limit_usage() if each.ratio >= LIMIT_WARNING_RATIO]
        return near if with_signers else [msgspec.structs.replace(each, signer=None) for each in near]
