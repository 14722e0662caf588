"""A ``Project`` is the whole state of one project, or of ``@cluster``: its regions and their hashes."""

from __future__ import annotations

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
    signer: str = ""
    idem_key: str = ""


class ProjectRegions(msgspec.Struct, frozen=True, rename="pascal"):
    """Holds all regions of a project that are covered by its state hash."""

    meta: MetaRegion = MetaRegion()
    lifecycle: LifecycleRegion = LifecycleRegion()
    boot: BootRegion = BootRegion()
    ingestion: IngestionRegion = IngestionRegion()
    council: Council = Council()
    environment: EnvironmentRegion = EnvironmentRegion()
    execution: Execution = Execution()
    license: LicenseRegion = LicenseRegion()
    pause: PauseRegion = PauseRegion()
    recovery: RecoveryRegion = RecoveryRegion()
    policy: Policy = Policy()
    tasks: Tasks = Tasks()
    retention: RetentionRegion = RetentionRegion()
    results: CouncilResultsRegion = CouncilResultsRegion()
    epoch: dict[str, int] = {}
    hlc_last: HlcLast = field(default=HlcLast(), name="HLCLast")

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
    """Holds all regions of ``@cluster`` that are covered by its state hash."""

    identities: IdentitiesRegion = IdentitiesRegion()
    flags: FlagsRegion = FlagsRegion()
    settings: SettingsRegion = SettingsRegion()
    members: MembersRegion = MembersRegion()
    chart: ActiveChartRegion = ActiveChartRegion()
    ledgers: LedgerHorizonsRegion = LedgerHorizonsRegion()
    rollout: RolloutRegion = RolloutRegion()
    epoch: dict[str, int] = {}
    hlc_last: HlcLast = field(default=HlcLast(), name="HLCLast")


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
