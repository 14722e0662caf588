"""A ``Project`` is the whole state of one project, or of ``@cluster``: its regions and their hashes."""

from __future__ import annotations

from typing import Any, cast

import msgspec
from msgspec import field

from swoosh.hlc import ZERO
from swoosh.proposal import CLUSTER
from swoosh.state.base import Item
from swoosh.state.board.region import Tasks
from swoosh.state.boot import Boot
from swoosh.state.council import Council
from swoosh.state.environment import Environment
from swoosh.state.execution import Execution
from swoosh.state.ingestion import Ingestion
from swoosh.state.license import License
from swoosh.state.lifecycle import Lifecycle, Meta
from swoosh.state.members import Members
from swoosh.state.pause import Pause, Recovery
from swoosh.state.policy import Policy
from swoosh.state.registry import ChartInForce, Flags, Identities, Ledgers, Rollout, Settings
from swoosh.state.results import Results
from swoosh.state.retention import Retention


class HlcLast(Item, frozen=True):
    """The HLC, signer and key of the last applied proposal, which later ones must follow."""

    hlc: str = field(default=str(ZERO), name="HLC")
    signer: str = ""
    idem_key: str = ""


class ProjectRegions(msgspec.Struct, frozen=True, rename="pascal"):
    """All regions of a project that are hashed."""

    meta: Meta = Meta()
    lifecycle: Lifecycle = Lifecycle()
    boot: Boot = Boot()
    ingestion: Ingestion = Ingestion()
    council: Council = Council()
    environment: Environment = Environment()
    execution: Execution = Execution()
    license: License = License()
    pause: Pause = Pause()
    recovery: Recovery = Recovery()
    policy: Policy = Policy()
    tasks: Tasks = Tasks()
    retention: Retention = Retention()
    results: Results = Results()
    epoch: dict[str, int] = {}
    hlc_last: HlcLast = field(default=HlcLast(), name="HLCLast")

    @property
    def cycle(self) -> int:
        """The number of the cycle that is running or comes next. Before statechart 7, only the history counted them."""
        return max(self.results.cycles, len(self.execution.history)) + 1


ADDED_REGIONS = ("tasks", "retention", "results")
"""Regions that came after the first release. Until a project first uses one, it is in no hash, row or answer, so older
states keep theirs."""


class ClusterRegions(msgspec.Struct, frozen=True, rename="pascal"):
    """All regions of ``@cluster`` that are hashed."""

    identities: Identities = Identities()
    flags: Flags = Flags()
    settings: Settings = Settings()
    members: Members = Members()
    chart: ChartInForce = ChartInForce()
    ledgers: Ledgers = Ledgers()
    rollout: Rollout = Rollout()
    epoch: dict[str, int] = {}
    hlc_last: HlcLast = field(default=HlcLast(), name="HLCLast")


Regions = ProjectRegions | ClusterRegions


class Project(msgspec.Struct, frozen=True):
    """A project's regions, their hashes, and the ends of its chains."""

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
        """Whether the project is in quarantine."""
        return isinstance(self.regions, ProjectRegions) and self.regions.policy.phase == "QUARANTINED"


def regions_type(project_id: str) -> type[Any]:
    """ClusterRegions for ``@cluster``, else ProjectRegions."""
    return ClusterRegions if project_id == CLUSTER else ProjectRegions


def as_project(regions: Regions) -> ProjectRegions:
    """Narrows the type for rules that only apply to projects; the chart never uses them for ``@cluster``."""
    return cast(ProjectRegions, regions)


def as_cluster(regions: Regions) -> ClusterRegions:
    """Narrows the type for rules of ``@cluster``."""
    return cast(ClusterRegions, regions)


def control(regions: ProjectRegions) -> dict[str, bool]:
    """The brief's CONTROL, derived from other regions and not hashed."""
    return {
        "Paused": regions.pause.phase == "PAUSED" or regions.license.phase == "EXPIRED",
        "Degraded": regions.license.phase == "GRACE" or regions.environment.phase == "DEGRADED",
        "Recovering": regions.recovery.phase == "RECOVERY",
    }
