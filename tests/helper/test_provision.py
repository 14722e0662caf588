"""The provisioning worker finds the next step from any committed state, to provision and to tear down."""

import json
from collections.abc import Awaitable, Callable

import msgspec
import pytest

from chaos.workload import steer
from chaos.workload.solo import Solo, the_chart
from cluster.helper.common import WorkerDone, WorkerGaveUp, WorkerStep, WorkerWait
from cluster.helper.provision import EmptyEnvironmentWorker, ProvisioningWorker, TeardownWorker
from swoosh import state
from swoosh.client import State
from swoosh.outcome import Accepted
from swoosh.regions.environment import Allocation
from tests.helpers.agents.worker_world import World, seen
from tests.helpers.core.charts import released_chart
from tests.helpers.standins.scripted_transport import LeapClock

WANTED = msgspec.convert({"assets": [{"name": name, "kind": "vm", "units": 1} for name in ("a", "b", "c")]}, Allocation)


class Stage:
    """A project, a leader that answers requests when the test says so, and workers that may be replaced."""

    def __init__(self, patience: float = 60.0, chart=None) -> None:
        self.solo = Solo(chart or the_chart())
        self.clock = LeapClock()
        self.patience = patience
        steer.drive(self.solo, lambda regions: regions.ingestion.phase == "READY")
        self.solo.fact("capacity", "default", {"units_free": 9})
        self.said: list[str] = []
        self.steps: list[str] = []
        self.ascent, self.descent = self.replaced(), TeardownWorker()

    def replaced(self) -> ProvisioningWorker:
        """A new worker without the memory of the previous one."""
        self.ascent = ProvisioningWorker(WANTED, self.patience, self.clock, self.said.append)
        return self.ascent

    def look(self) -> State:
        regions = self.solo.regions()
        projection = {
            name: json.loads(b"".join(state.iter_region_json_chunks(regions, name)))
            for name in ("Environment", "Execution")
        }
        return State(self.solo.head(), regions.hlc_last.hlc, 1, "n1", "n1", "linearizable", projection)

    async def ascend(self) -> WorkerStep | WorkerWait | WorkerDone:
        return await self.ascent.decide(self.look())

    async def descend(self) -> WorkerStep | WorkerWait | WorkerDone:
        return await self.descent.decide(self.look())

    def take(self, due: WorkerStep) -> None:
        signer = "op" if due.transition == "ENVIRONMENT_DEGRADED" else "pam"
        outcome = self.solo.propose(due.transition, due.inputs, signer=signer)
        assert isinstance(outcome, Accepted), outcome
        self.steps.append(due.transition.removeprefix("ENVIRONMENT_"))

    def answer(self) -> None:
        """Do the steps of the leader, and report the facts."""
        environment = self.solo.regions().environment
        if environment.phase == "HEALTHCHECK":
            self.solo.tick(1)
            self.solo.fact("health", "default", {"status": "green"})
            outcome = self.solo.propose(
                "ENVIRONMENT_HEALTHY", {"content_hash": self.solo.regions().ingestion.content_hash}
            )
            assert isinstance(outcome, Accepted), outcome
        for name, asset in environment.assets.items():
            if asset.state in ("REQUESTED", "REVERTING"):
                done = "CONFIRMED" if asset.state == "REQUESTED" else "REVERTED"
                inputs = {"asset": name, "effect": asset.effect, "receipt": self.solo.named(asset.effect)}
                assert isinstance(self.solo.propose(f"ENVIRONMENT_EFFECT_{done}", inputs), Accepted)

    async def go(
        self,
        decide: Callable[[], Awaitable[WorkerStep | WorkerWait | WorkerDone]],
        *,
        each: Callable[[], object] = lambda: None,
    ) -> WorkerDone:
        for _ in range(60):
            each()
            due = await decide()
            match due:
                case WorkerDone():
                    return due
                case WorkerStep():
                    self.take(due)
                case WorkerWait():
                    self.answer()
        raise AssertionError(self.steps)

    async def degrade_and_run_out_of_patience(self) -> None:
        self.solo.fact("health", "default", {"status": "amber"})
        assert isinstance(self.solo.propose("ENVIRONMENT_DEGRADED", {"reason": "amber"}), Accepted)
        self.replaced()
        self.steps.clear()
        assert isinstance(await self.ascend(), WorkerWait)
        self.clock.now += self.patience

    @property
    def phase(self) -> str:
        return self.solo.regions().environment.phase


async def test_assets_are_requested_one_by_one_until_the_environment_is_healthy() -> None:
    stage = Stage()
    done = await stage.go(stage.ascend)
    assert stage.phase == "READY" and "3 assets" in done.what
    assert stage.steps == ["CAPACITY_ALLOCATED", *["EFFECT_REQUESTED"] * 3, "PROVISIONED"]


async def test_a_worker_replaced_before_every_step_gives_the_same_result() -> None:
    one = Stage()
    many = Stage()
    await one.go(one.ascend)
    await many.go(many.ascend, each=many.replaced)
    assert many.steps == one.steps
    assert many.solo.regions().environment == one.solo.regions().environment


async def test_tearing_down_removes_everything() -> None:
    stage = Stage()
    await stage.go(stage.ascend)
    stage.steps.clear()
    await stage.go(stage.descend)
    assert stage.phase == "ALLOCATE" and len(stage.solo.regions().environment.assets) == 0
    assert stage.steps == ["DEGRADED", *["EFFECT_REVERT_REQUESTED"] * 3, "DEPROVISIONED"]


@pytest.mark.parametrize("steps", range(1, 6))
async def test_an_environment_in_any_state_can_be_torn_down_and_provisioned_again(steps: int) -> None:
    stage = Stage()
    while len(stage.steps) < steps:
        due = await stage.ascend()
        if isinstance(due, WorkerStep):
            stage.take(due)
        else:
            stage.answer()
    await stage.go(stage.descend)
    assert stage.phase == "ALLOCATE"
    stage.replaced()
    await stage.go(stage.ascend)
    assert stage.phase == "READY"


async def test_a_partly_reverted_environment_is_fully_reverted_first() -> None:
    stage = Stage()
    while len(stage.steps) < 3:
        due = await stage.ascend()
        if isinstance(due, WorkerStep):
            stage.take(due)
        else:
            stage.answer()
    stage.answer()
    due = await stage.descend()
    assert isinstance(due, WorkerStep)
    stage.take(due)
    stage.steps.clear()
    stage.replaced()
    await stage.go(stage.ascend)
    assert stage.phase == "READY"
    assert stage.steps[:3] == ["EFFECT_REVERT_REQUESTED", "DEPROVISIONED", "CAPACITY_ALLOCATED"]


async def test_everything_is_reverted_if_the_receiver_does_not_answer_in_time() -> None:
    stage = Stage(patience=30.0)
    for _ in range(2):
        due = await stage.ascend()
        assert isinstance(due, WorkerStep)
        stage.take(due)
    assert isinstance(await stage.ascend(), WorkerWait)
    stage.clock.now += 29.0
    assert isinstance(await stage.ascend(), WorkerWait)
    stage.clock.now += 2.0
    stage.steps.clear()
    with pytest.raises(WorkerGaveUp, match="waited 30 s for the receipt for a; everything was reverted"):
        await stage.go(stage.ascend)
    assert stage.steps == ["EFFECT_REVERT_REQUESTED", "DEPROVISIONED"]
    assert stage.phase == "ALLOCATE"


@pytest.mark.parametrize("is_upgraded", [True, False])
async def test_assets_that_have_been_in_service_are_not_reverted(is_upgraded):
    stage = Stage(chart=the_chart() if is_upgraded else released_chart(9))
    await stage.go(stage.ascend)
    await stage.degrade_and_run_out_of_patience()
    with pytest.raises(WorkerGaveUp, match=r"nothing was removed.*--teardown"):
        await stage.ascend()

    stage.take(await stage.descend())  # a teardown that is interrupted after the first asset
    stage.answer()
    stage.replaced()
    assert "--teardown" in (await stage.ascend()).what


@pytest.mark.parametrize("recovers", [True, False])
async def test_assets_that_were_never_healthy_are_reverted_unless_they_recover_first(recovers):
    stage = Stage()
    while stage.phase != "HEALTHCHECK":
        stage.answer()
        stage.take(await stage.ascend())
    await stage.degrade_and_run_out_of_patience()
    assert (await stage.ascend()).transition == "ENVIRONMENT_EFFECT_REVERT_REQUESTED"
    if recovers:
        stage.solo.fact("health", "default", {"status": "green"})
        stage.solo.propose("ENVIRONMENT_HEALTHY", {"content_hash": stage.solo.regions().ingestion.content_hash})
        assert isinstance(await stage.ascend(), WorkerDone)
    else:
        with pytest.raises(WorkerGaveUp, match="everything was reverted"):
            await stage.go(stage.ascend)


async def test_the_timeout_applies_to_each_asset_separately() -> None:
    stage = Stage(patience=30.0)

    def slowly() -> None:
        stage.clock.now += 20.0

    await stage.go(stage.ascend, each=slowly)
    assert stage.phase == "READY"


async def test_assets_allocated_by_others_are_not_changed() -> None:
    stage = Stage()
    other = {"assets": [{"name": "z", "kind": "vm", "units": 1}]}
    assert isinstance(stage.solo.propose("ENVIRONMENT_CAPACITY_ALLOCATED", other), Accepted)
    with pytest.raises(WorkerGaveUp, match="other assets are allocated: z"):
        await stage.ascend()


async def test_an_environment_in_use_is_not_torn_down() -> None:
    stage = Stage()
    steer.drive(stage.solo, lambda regions: regions.execution.phase == "WORK")
    due = await stage.descend()
    assert isinstance(due, WorkerWait) and "WORK" in due.what


async def test_a_worker_that_builds_and_one_that_tears_down_come_to_an_end() -> None:
    """Both act in turn, and whoever starts the builder again does so after every end."""
    stage = Stage()
    await stage.go(stage.ascend)
    stage.steps.clear()
    ended: list[str] = []
    for _ in range(60):
        for decide in (stage.descend, stage.ascend):
            try:
                due = await decide()
            except WorkerGaveUp as error:
                ended.append(str(error))
                stage.replaced()
                continue
            if isinstance(due, WorkerStep):
                stage.take(due)
            elif isinstance(due, WorkerWait):
                stage.answer()
    assert len(ended) == 1 and "somebody else is removing the assets" in ended[0]
    assert isinstance(await stage.descend(), WorkerDone)
    assert stage.phase == "READY" and stage.steps.count("DEPROVISIONED") == 1


async def test_an_environment_that_an_operator_took_out_of_service_is_not_taken_back() -> None:
    stage = Stage(patience=30.0)
    await stage.go(stage.ascend)
    assert isinstance(stage.solo.propose("ENVIRONMENT_DEGRADED", {"reason": "maintenance"}, signer="op"), Accepted)
    for _ in range(3):
        due = await stage.ascend()
        assert isinstance(due, WorkerWait) and "an operator to put the environment back" in due.what
        stage.clock.now += 60.0


async def test_where_a_receiver_is_known_an_operator_confirms_once_that_there_are_no_assets():
    world = World()
    world.busy = False
    steer.drive(world.solo, lambda regions: regions.ingestion.phase == "READY")
    world.solo.fact("capacity", "default", {"units_free": 9})
    due = await EmptyEnvironmentWorker("default", follow=False).decide(seen(world))
    assert not isinstance(world.solo.propose(due.transition, due.inputs, signer="pam"), Accepted)
    assert "swoosh worker provision --project default --no-assets" in due.advice
    await world.run("op", lambda _: EmptyEnvironmentWorker("default", follow=False))
    assert isinstance(await EmptyEnvironmentWorker("default", follow=True).decide(seen(world)), WorkerWait)

    world.solo.propose("ENVIRONMENT_HEALTHY", {"content_hash": world.solo.named("an earlier version")})
    await world.run("pam", lambda _: EmptyEnvironmentWorker("default", follow=False))
    assert world.regions.environment.basis == world.regions.ingestion.content_hash


async def test_an_environment_without_assets_is_torn_down_before_it_gets_some():
    stage = Stage()
    content = {"content_hash": stage.solo.regions().ingestion.content_hash}
    stage.solo.propose("ENVIRONMENT_HEALTHY", content, signer="op")
    with pytest.raises(WorkerGaveUp, match=r"without assets.*--teardown"):
        await stage.ascend()
    while isinstance(due := await stage.descend(), WorkerStep):
        assert isinstance(stage.solo.propose(due.transition, due.inputs, signer="op"), Accepted)
    assert "3 assets" in (await stage.go(stage.ascend)).what


async def test_assets_that_exist_are_not_declared_unneeded():
    world = World()
    steer.drive(world.solo, lambda regions: regions.environment.phase == "HEALTHCHECK")
    with pytest.raises(WorkerGaveUp, match="--teardown"):
        await EmptyEnvironmentWorker("default", follow=False).decide(seen(world))
