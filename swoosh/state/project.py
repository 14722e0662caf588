"""A ``Project`` is the whole state of one project, or of ``@cluster``: its regions and their hashes."""

from typing import Any, cast

import msgspec
from msgspec import field

from swoosh.hlc import ZERO_HLC
from swoosh.proposal import CLUSTER
from swoosh.state.base import StateValue
from swoosh.state.board.region import Tasks
from swoosh.state.boot import BootRegion
from swoosh.state.council import Council
from swoosh.state.environment import EnvironmentRegion
from swoosh.state.execution import Execution
from swoosh.state.ingestion import IngestionRegion
from swoosh.state.license import LicenseRegion
from swoosh.state.lifecycle import LifecycleRegion, MetaRegion
from swoosh.state.members import MembersRegion
from swoosh.state.pause import PauseRegion, RecoveryRegion
from swoosh.state.policy import Policy
from swoosh.state.registry import (
    ActiveChartRegion,
    FlagsRegion,
    IdentitiesRegion,
    LedgerHorizonsRegion,
    RolloutRegion,
    SettingsRegion,
)
from swoosh.state.results import CouncilResultsRegion
from swoosh.state.retention import RetentionRegion


class HlcLast(StateValue, frozen=True):
    """Holds the HLC, signer and idempotency key of the last applied proposal. Later proposals must be ordered after
    it.
    """

    hlc: str = field(default=str(ZERO_HLC), name="HLC")
    """The proposal's HLC, such as ``2026-01-05T12:00:00.000+00:00#0``, or that of the start of 1970 if there was none.
    Make the ``hlc`` of the next proposal later."""
    signer: str = ""
    """The principal that signed the proposal. Empty if there was none."""
    idem_key: str = ""
    """The proposal's idempotency key. Empty if there was none."""


class ProjectRegions(msgspec.Struct, frozen=True, rename="pascal"):
    """Holds all regions of a project that are covered by its state hash."""

    meta: MetaRegion = MetaRegion()
    """What the project is for. Its phase is ``ABSENT`` or ``CREATED``."""
    lifecycle: LifecycleRegion = LifecycleRegion()
    """The project as a whole. Its phase is ``BOOT``, ``PROJECT_LIFECYCLE``, ``EXECUTION`` or ``TERMINATED``."""
    boot: BootRegion = BootRegion()
    """The license check at the start. Its phase is ``UNINITIALIZED``, ``LICENSE_CHECK`` or ``LICENSED``."""
    ingestion: IngestionRegion = IngestionRegion()
    """The project's content. Its phase is ``DISCOVER``, ``FETCH``, ``VALIDATE``, ``INDEX`` or ``READY``."""
    council: Council = Council()
    """The council and its election. Its phase is ``PLAN_ROLES``, ``ELECT``, ``TOOLING_SYNC`` or ``READY``."""
    environment: EnvironmentRegion = EnvironmentRegion()
    """The project's assets. Its phase is ``ALLOCATE``, ``PROVISION``, ``HEALTHCHECK``, ``READY`` or ``DEGRADED``."""
    execution: Execution = Execution()
    """The council's cycle. Its phase is ``IDLE``, ``PLAN``, ``WORK``, ``REVIEW`` or ``REVERB``."""
    license: LicenseRegion = LicenseRegion()
    """The current license. Its phase is ``NONE``, ``ACTIVE``, ``GRACE`` or ``EXPIRED``."""
    pause: PauseRegion = PauseRegion()
    """An operator's pause of the whole project. Its phase is ``RUNNING`` or ``PAUSED``."""
    recovery: RecoveryRegion = RecoveryRegion()
    """Whether the council has lost its quorum. Its phase is ``STEADY`` or ``RECOVERY``."""
    policy: Policy = Policy()
    """The quarantine and its findings. Its phase is ``CLEAR`` or ``QUARANTINED``."""
    tasks: Tasks = Tasks()
    """The task board, always in the phase ``OPEN``. Missing until the project first uses it."""
    retention: RetentionRegion = RetentionRegion()
    """What is kept and removed. Its phase is ``OPEN`` or ``ERASED``. Missing until the project first uses it."""
    results: CouncilResultsRegion = CouncilResultsRegion()
    """The results of earlier cycles, always in the phase ``OPEN``. Missing until the project first uses it."""
    epoch: dict[str, int] = {}
    """How many transitions have set each region's phase, even to the same one, by its name, such as ``Council``. A
    missing name means 0."""
    hlc_last: HlcLast = field(default=HlcLast(), name="HLCLast")
    """The last proposal that was applied to the project."""

    @property
    def cycle(self) -> int:
        """Return the number of the council's cycle that is running or comes next.

        Statecharts before version 7 did not count cycles in the region ``results``. So the length of the execution's
        history is considered too.
        """
        return max(self.results.cycles, len(self.execution.history)) + 1


ADDED_REGIONS = ("tasks", "retention", "results")
"""Lists the regions that were added after the first release.

Until a project first uses such a region, the region is in no hash, row or response, so older states keep their hashes.
"""


class ClusterRegions(msgspec.Struct, frozen=True, rename="pascal"):
    """Holds all regions of ``@cluster`` that are covered by its state hash. Their phase is always ``OPEN``."""

    identities: IdentitiesRegion = IdentitiesRegion()
    """The registered keys and their roles."""
    flags: FlagsRegion = FlagsRegion()
    """The flags of the rollout from WHOOSH, and an admin's acceptance of the clocks."""
    settings: SettingsRegion = SettingsRegion()
    """The settings that differ from their defaults, and the cluster's retention policy."""
    members: MembersRegion = MembersRegion()
    """The voting nodes, and any change to them that is in progress."""
    chart: ActiveChartRegion = ActiveChartRegion()
    """The active statechart."""
    ledgers: LedgerHorizonsRegion = LedgerHorizonsRegion()
    """How far the idempotency keys of each project have been pruned."""
    rollout: RolloutRegion = RolloutRegion()
    """The plan of the rollout from WHOOSH, and whether it is halted."""
    epoch: dict[str, int] = {}
    """How many transitions have concerned each region, by its name, such as ``Identities``. A missing name means 0."""
    hlc_last: HlcLast = field(default=HlcLast(), name="HLCLast")
    """The last proposal that was applied to ``@cluster``."""


Regions = ProjectRegions | ClusterRegions


class Project(msgspec.Struct, frozen=True):
    """Holds a project's regions, their hashes, and the latest hashes of its record chains."""

    id: str
    regions: Regions
    region_hashes: dict[str, str]
    state_hash: str
    seq: int = 0
    wal_head: str = ""
    dr_head: str = ""
    ledger_digest: str = ""

    @property
    def quarantined(self) -> bool:
        """Return whether the project is in quarantine."""
        return isinstance(self.regions, ProjectRegions) and self.regions.policy.phase == "QUARANTINED"


def get_regions_type(project_id: str) -> type[Any]:
    """Return ``ClusterRegions`` for ``@cluster``, and ``ProjectRegions`` for any other project."""
    return ClusterRegions if project_id == CLUSTER else ProjectRegions


def as_project(regions: Regions) -> ProjectRegions:
    """Cast the regions to ``ProjectRegions``, for rules that the chart never applies to ``@cluster``."""
    return cast(ProjectRegions, regions)


def as_cluster_regions(regions: Regions) -> ClusterRegions:
    """Cast the regions to ``ClusterRegions``, for the rules of ``@cluster``."""
    return cast(ClusterRegions, regions)


def derive_control_flags(regions: ProjectRegions) -> dict[str, bool]:
    """Derive the flags Paused, Degraded and Recovering from the phases of the project's regions.

    The design brief lists these flags as the region CONTROL. They are not part of the state hash.
    """
    return {
        "Paused": regions.pause.phase == "PAUSED" or regions.license.phase == "EXPIRED",
        "Degraded": regions.license.phase == "GRACE" or regions.environment.phase == "DEGRADED",
        "Recovering": regions.recovery.phase == "RECOVERY",
    }
