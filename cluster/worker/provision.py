"""``swoosh worker provision``: creates a project's environment, or removes it.

Up: allocate the assets, request each effect and wait for its receipt, commit the hash of what was built, and wait until
it is healthy. Down: revert one asset after the other until none is left. Once one asset has been reverted, all are. If
a receipt does not come within `patience` seconds, everything is reverted as well: a silent receiver has not refused.

A project that needs no assets has nothing to create, but somebody must say so for each version of its content.

Two workers with opposite goals come to an end: each works on one allocation only. Who builds gives up when another
takes it back, and who tears down leaves what was allocated afterwards.

The next step follows from the committed environment alone, so a restarted worker continues from there. The leader
obtains the receipts (cluster/providers/environment.py).
"""

from __future__ import annotations

from collections.abc import Callable

import msgspec

from cluster.worker.common import Done, GaveUp, Step, Wait, unless_held
from swoosh.client import State
from swoosh.client.tasks import HOLDS
from swoosh.client.transport import Clock
from swoosh.hashing import digest
from swoosh.regions.environment import Allocation
from swoosh.state import Asset


class Seen(msgspec.Struct, frozen=True, rename="pascal"):
    """A project's committed environment."""

    phase: str
    assets: dict[str, Asset]
    allocation: int
    withdrawn_by: str = ""

    def first(self, *states: str) -> str | None:
        """The first asset in one of these states."""
        return min((name for name, asset in self.assets.items() if asset.state in states), default=None)


class Removal:
    """Removes the environment that it finds first."""

    regions: tuple[str, ...] = ("Environment", "Execution")

    def __init__(self) -> None:
        self._allocation: int | None = None

    async def decide(self, state: State | None) -> Step | Wait | Done:
        if state is None:
            return Done("the project does not exist")
        seen, execution = seen_in(state)
        if self._allocation is None:
            self._allocation = seen.allocation
        if self._allocation != seen.allocation:
            return Done("it is torn down; another environment was allocated since")
        return down(seen, execution, "it is torn down")


class Provisioning:
    """Creates the environment, and reverts it if a step takes longer than ``patience`` seconds. It remembers only how
    long it has waited, and the allocation that it builds."""

    regions = Removal.regions

    def __init__(self, wanted: Allocation, patience: float, clock: Clock, say: Callable[[str], None]) -> None:
        self._wanted, self._patience, self._clock, self._say = wanted, patience, clock, say
        self._waits_for, self._since = "", 0.0
        self._failure: str | None = None
        self._allocation: int | None = None

    async def decide(self, state: State | None) -> Step | Wait | Done:
        if state is None:
            return Wait("the project to be created")
        seen, execution = seen_in(state)
        if self._failure is None:
            self._check_that_it_stands(seen)
            due = up(seen, execution, self._wanted)
            if not isinstance(due, Wait) or seen.withdrawn_by or self._is_patient(due.what):
                return due
            self._failure = f"waited {self._patience:g} s for {due.what}"
            self._say(f"{self._failure}; everything will be reverted")
        due = down(seen, execution, self._failure)
        if isinstance(due, Done):
            raise GaveUp(f"{self._failure}; everything was reverted")
        return due

    def _check_that_it_stands(self, seen: Seen) -> None:
        if seen.assets and seen.first("REVERTING", "REVERTED") is None:
            self._allocation = seen.allocation
        elif self._allocation == seen.allocation:
            raise GaveUp("somebody else takes the assets back; run this again when the environment is wanted")

    def _is_patient(self, what: str) -> bool:
        if what != self._waits_for:
            self._waits_for, self._since = what, self._clock.monotonic()
        return self._clock.monotonic() - self._since < self._patience


class NoAssets:
    """Confirms that the project needs no assets for its present content. With ``follow``, it does so for each later
    version too."""

    regions: tuple[str, ...] = ("Ingestion", "Environment", *HOLDS)

    def __init__(self, project: str, *, follow: bool) -> None:
        self._project, self._follow = project, follow

    async def decide(self, state: State | None) -> Step | Wait | Done:
        project = unless_held(state)
        if isinstance(project, Wait):
            return project
        if assets := project.projection["Environment"]["Assets"]:
            raise GaveUp(f"assets are allocated: {', '.join(sorted(assets))}; remove them first with --teardown")
        due = without_assets(self._project, project)
        return Wait("another version") if isinstance(due, Done) and self._follow else due


def without_assets(name: str, project: State) -> Step | Wait | Done:
    """The next step to make an environment without assets ready for the ingested content."""
    ingestion, environment = project.projection["Ingestion"], project.projection["Environment"]
    if ingestion["Phase"] != "READY":
        return Wait("the content to be ingested")
    if environment["Phase"] == "READY" and environment["Basis"] == ingestion["ContentHash"]:
        return Done("the environment is ready, and has no assets")
    due = Step("ENVIRONMENT_HEALTHY", {"content_hash": ingestion["ContentHash"]})
    if environment["Phase"] == "ALLOCATE" or environment.get("WithdrawnBy"):
        command = f"swoosh worker provision --project {name} --no-assets --key operator.pem"
        return due._replace(advice=f"an operator does that with `{command}`")
    return due


def seen_in(state: State) -> tuple[Seen, str]:
    """The environment, and the phase of execution."""
    phase: str = state.projection["Execution"]["Phase"]
    return msgspec.convert(state.projection["Environment"], Seen), phase


def up(seen: Seen, execution: str, wanted: Allocation) -> Step | Wait | Done:
    """The next step to create the environment.

    Raises:
        GaveUp: other assets are allocated.
    """
    if seen.phase == "ALLOCATE":
        return Step("ENVIRONMENT_CAPACITY_ALLOCATED", msgspec.to_builtins(wanted))
    if seen.first("REVERTING", "REVERTED") is not None:
        return down(seen, execution, "it begins again")
    if not seen.assets:
        raise GaveUp("the project already has an environment without assets; an operator removes it with --teardown")
    held = {name: (asset.kind, asset.units) for name, asset in seen.assets.items()}
    if held != {asset.name: (asset.kind, asset.units) for asset in wanted.assets}:
        raise GaveUp(f"other assets are allocated: {', '.join(sorted(held))}; tear them down first")
    if seen.phase == "PROVISION":
        return _next_asset(seen)
    if seen.phase == "READY":
        return Done(f"{len(held)} assets are provisioned and healthy")
    if seen.withdrawn_by:
        return Wait(f"an operator to put the environment back into service: {seen.withdrawn_by} took it out")
    return Wait("the assets to be healthy, and the content to be ingested")


def down(seen: Seen, execution: str, reason: str) -> Step | Wait | Done:
    """The next step to remove the environment."""
    if seen.phase == "ALLOCATE":
        return Done("nothing is provisioned")
    if execution not in ("IDLE", "PLAN"):
        return Wait(f"execution to leave {execution}: assets in use are not removed")
    if seen.phase in ("HEALTHCHECK", "READY"):
        return Step("ENVIRONMENT_DEGRADED", {"reason": reason})
    going = seen.first("REVERTING")
    if going is not None:
        return Wait(f"the receipt for the removal of {going}")
    name = seen.first("REQUESTED") or seen.first("CONFIRMED")
    if name is not None:
        inputs = {"asset": name, "effect": f"down-{seen.allocation}"}
        return Step("ENVIRONMENT_EFFECT_REVERT_REQUESTED", inputs)
    return Step("ENVIRONMENT_DEPROVISIONED", {"reason": reason})


def _next_asset(seen: Seen) -> Step | Wait:
    asked = seen.first("REQUESTED")
    if asked is not None:
        return Wait(f"the receipt for {asked}")
    name = seen.first("ALLOCATED")
    if name is not None:
        return Step("ENVIRONMENT_EFFECT_REQUESTED", {"asset": name, "effect": f"up-{seen.allocation}"})
    return Step("ENVIRONMENT_PROVISIONED", {"environment_hash": environment_hash(seen.assets)})


def environment_hash(assets: dict[str, Asset]) -> str:
    """The hash of the environment: every asset with its receipt."""
    return digest("environment", {name: [each.kind, each.units, each.receipt] for name, each in assets.items()})
