"""Implements ``swoosh worker provision``, which creates a project's environment, or removes it.

To create it, the worker allocates the assets, requests each effect and waits for its receipt, commits the hash of the
result, and waits until it is healthy. To remove it, the worker reverts one asset after the other until none is left.
Once one asset has been reverted, all are. If a receipt does not come within `patience` seconds, everything is reverted
as well, because a silent receiver has not refused. But only the teardown worker removes what has been in service.

A project that needs no assets has nothing to create, but somebody must say so for each version of its content.

Two workers with opposite goals both finish, because each works on only one allocation. The provisioning worker gives up
when another reverts its allocation, and the teardown worker leaves later allocations alone.

The next step follows from the committed environment alone, so a restarted worker continues from there. The leader
obtains the receipts (cluster/providers/environment.py).
"""

from collections.abc import Callable

import msgspec

from cluster.helper.common import WorkerDone, WorkerGaveUp, WorkerStep, WorkerWait, get_state_or_wait_reason
from swoosh.client import State
from swoosh.client.tasks import HOLD_REGIONS
from swoosh.client.transport import ClientClock
from swoosh.hashing import digest
from swoosh.regions.environment import Allocation
from swoosh.state import Asset


class CommittedEnvironment(msgspec.Struct, frozen=True, rename="pascal"):
    """Holds the committed state of a project's environment."""

    phase: str
    assets: dict[str, Asset]
    allocation: int
    withdrawn_by: str = ""
    never_healthy: bool = False

    @property
    def may_have_served(self) -> bool:
        """Return whether the assets may have been in service. Before statechart 10, any degraded ones may have."""
        return self.phase in ("READY", "DEGRADED") and not self.never_healthy

    def find_first_asset_in_states(self, *states: str) -> str | None:
        """Return the name of the first asset in one of these states, or None."""
        return min((name for name, asset in self.assets.items() if asset.state in states), default=None)


class TeardownWorker:
    """Removes the project environment that exists when the worker starts.

    An environment that is allocated later is left alone.
    """

    regions: tuple[str, ...] = ("Environment", "Execution")

    def __init__(self) -> None:
        self._allocation: int | None = None

    async def decide(self, state: State | None) -> WorkerStep | WorkerWait | WorkerDone:
        if state is None:
            return WorkerDone("the project does not exist")
        seen, execution = parse_environment_and_execution_phase(state)
        if self._allocation is None:
            self._allocation = seen.allocation
        if self._allocation != seen.allocation:
            return WorkerDone("it is torn down; another environment was allocated since")
        return decide_teardown_step(seen, execution, "it is torn down")


class ProvisioningWorker:
    """Provisions a project's environment, and reverts new assets if one step takes longer than ``patience`` seconds.

    The worker remembers only how long it has waited, and which allocation it is provisioning.
    """

    regions = TeardownWorker.regions

    def __init__(self, wanted: Allocation, patience: float, clock: ClientClock, say: Callable[[str], None]) -> None:
        self._wanted = wanted
        self._patience = patience
        self._clock = clock
        self._say = say
        self._waits_for = ""
        self._since = 0.0
        self._failure: str | None = None
        self._allocation: int | None = None

    async def decide(self, state: State | None) -> WorkerStep | WorkerWait | WorkerDone:
        if state is None:
            return WorkerWait("the project to be created")
        seen, execution = parse_environment_and_execution_phase(state)
        if self._failure is None or seen.may_have_served:
            self._give_up_if_assets_reverted(seen)
            due = decide_provisioning_step(seen, execution, self._wanted)
            if not isinstance(due, WorkerWait) or seen.withdrawn_by or self._is_within_timeout(due.what):
                return due
            self._failure = f"waited {self._patience:g} s for {due.what}"
            if seen.may_have_served:
                raise WorkerGaveUp(
                    f"{self._failure}; they may hold data, so nothing was removed. `swoosh explain` shows their "
                    "health: repair them, or remove them with --teardown"
                )
            self._say(f"{self._failure}; everything will be reverted")
        due = decide_teardown_step(seen, execution, self._failure)
        if isinstance(due, WorkerDone):
            raise WorkerGaveUp(f"{self._failure}; everything was reverted")
        return due

    def _give_up_if_assets_reverted(self, seen: CommittedEnvironment) -> None:
        if seen.assets and seen.find_first_asset_in_states("REVERTING", "REVERTED") is None:
            self._allocation = seen.allocation
        elif self._allocation == seen.allocation:
            raise WorkerGaveUp("somebody else is removing the assets; run this again when the environment is wanted")

    def _is_within_timeout(self, what: str) -> bool:
        if what != self._waits_for:
            self._waits_for = what
            self._since = self._clock.monotonic()
        return self._clock.monotonic() - self._since < self._patience


class EmptyEnvironmentWorker:
    """Confirms that a project's environment needs no assets for the current content version.

    With ``follow``, the worker confirms the same for each later version.
    """

    regions: tuple[str, ...] = ("Ingestion", "Environment", *HOLD_REGIONS)

    def __init__(self, project: str, *, follow: bool) -> None:
        self._project = project
        self._follow = follow

    async def decide(self, state: State | None) -> WorkerStep | WorkerWait | WorkerDone:
        project = get_state_or_wait_reason(state)
        if isinstance(project, WorkerWait):
            return project
        if assets := project.projection["Environment"]["Assets"]:
            raise WorkerGaveUp(f"assets are allocated: {', '.join(sorted(assets))}; remove them first with --teardown")
        due = decide_empty_environment_step(self._project, project)
        return WorkerWait("another version") if isinstance(due, WorkerDone) and self._follow else due


def decide_empty_environment_step(name: str, project: State) -> WorkerStep | WorkerWait | WorkerDone:
    """Return the next step for a project that needs no assets, to make its environment ready for the ingested
    content.
    """
    ingestion = project.projection["Ingestion"]
    environment = project.projection["Environment"]
    if ingestion["Phase"] != "READY":
        return WorkerWait("the content to be ingested")
    if environment["Phase"] == "READY" and environment["Basis"] == ingestion["ContentHash"]:
        return WorkerDone("the environment is ready, and has no assets")
    due = WorkerStep("ENVIRONMENT_HEALTHY", {"content_hash": ingestion["ContentHash"]})
    if environment["Phase"] == "ALLOCATE" or environment.get("WithdrawnBy"):
        command = f"swoosh worker provision --project {name} --no-assets --key operator.pem"
        return due._replace(advice=f"an operator does that with `{command}`")
    return due


def parse_environment_and_execution_phase(state: State) -> tuple[CommittedEnvironment, str]:
    """Extract the environment and the execution phase from a project's state."""
    phase: str = state.projection["Execution"]["Phase"]
    return msgspec.convert(state.projection["Environment"], CommittedEnvironment), phase


def decide_provisioning_step(
    seen: CommittedEnvironment, execution: str, wanted: Allocation
) -> WorkerStep | WorkerWait | WorkerDone:
    """Return the next step to create the environment.

    Raises:
        WorkerGaveUp: Other assets are allocated.
    """
    if seen.phase == "ALLOCATE":
        return WorkerStep("ENVIRONMENT_CAPACITY_ALLOCATED", msgspec.to_builtins(wanted))
    if seen.find_first_asset_in_states("REVERTING", "REVERTED") is not None:
        if seen.may_have_served:
            return WorkerWait("a run with --teardown to remove the remaining assets")
        return decide_teardown_step(seen, execution, "it begins again")
    if not seen.assets:
        raise WorkerGaveUp(
            "the project already has an environment without assets; an operator removes it with --teardown"
        )
    allocated = {name: (asset.kind, asset.units) for name, asset in seen.assets.items()}
    if allocated != {asset.name: (asset.kind, asset.units) for asset in wanted.assets}:
        raise WorkerGaveUp(f"other assets are allocated: {', '.join(sorted(allocated))}; tear them down first")
    if seen.phase == "PROVISION":
        return _decide_next_asset_step(seen)
    if seen.phase == "READY":
        return WorkerDone(f"{len(allocated)} assets are provisioned and healthy")
    if seen.withdrawn_by:
        return WorkerWait(f"an operator to put the environment back into service: {seen.withdrawn_by} took it out")
    return WorkerWait("the assets to be healthy, and the content to be ingested")


def decide_teardown_step(
    seen: CommittedEnvironment, execution: str, reason: str
) -> WorkerStep | WorkerWait | WorkerDone:
    """Decide the next step in removing a project's environment.

    Return the step to propose, a ``WorkerWait`` if the worker must wait, or a ``WorkerDone`` if the environment is
    gone. ``execution`` is the project's execution phase.
    """
    if seen.phase == "ALLOCATE":
        return WorkerDone("nothing is provisioned")
    if execution not in ("IDLE", "PLAN"):
        return WorkerWait(f"execution to leave {execution}: assets in use are not removed")
    if seen.phase in ("HEALTHCHECK", "READY"):
        return WorkerStep("ENVIRONMENT_DEGRADED", {"reason": reason})
    going = seen.find_first_asset_in_states("REVERTING")
    if going is not None:
        return WorkerWait(f"the receipt for the removal of {going}; if none comes, see `swoosh explain`")
    name = seen.find_first_asset_in_states("REQUESTED") or seen.find_first_asset_in_states("CONFIRMED")
    if name is not None:
        inputs = {"asset": name, "effect": f"down-{seen.allocation}"}
        return WorkerStep("ENVIRONMENT_EFFECT_REVERT_REQUESTED", inputs)
    return WorkerStep("ENVIRONMENT_DEPROVISIONED", {"reason": reason})


def _decide_next_asset_step(seen: CommittedEnvironment) -> WorkerStep | WorkerWait:
    asked = seen.find_first_asset_in_states("REQUESTED")
    if asked is not None:
        return WorkerWait(f"the receipt for {asked}")
    name = seen.find_first_asset_in_states("ALLOCATED")
    if name is not None:
        return WorkerStep("ENVIRONMENT_EFFECT_REQUESTED", {"asset": name, "effect": f"up-{seen.allocation}"})
    return WorkerStep("ENVIRONMENT_PROVISIONED", {"environment_hash": compute_environment_hash(seen.assets)})


def compute_environment_hash(assets: dict[str, Asset]) -> str:
    """Compute the hash of a project's environment from the name, kind, units and receipt of each asset."""
    return digest("environment", {name: [each.kind, each.units, each.receipt] for name, each in assets.items()})
