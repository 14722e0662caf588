"""The next step of the execution worker in each state of a project, and the steps it leaves to others."""

from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from chaos.workload import steer
from chaos.workload.steer import TOOLS
from cluster.helper.common import POLL_INTERVAL_SECONDS, WorkerDone, WorkerGaveUp, WorkerStep, WorkerWait
from cluster.helper.corpus import Corpus
from cluster.helper.run import ExecutionSettings, ExecutionWorker
from swoosh.client import Client
from swoosh.outcome import Accepted
from swoosh.state import ProjectRegions
from tests.helpers.agents.worker_world import PROJECT, World, sdk, seen

BRIEF = "- [ ] Lead it {#t1}\n- [ ] Build it {#t2}\n- [ ] Test it {#t3}\n"


@pytest.fixture
def brief(tmp_path: Path) -> Path:
    path = tmp_path / "BRIEF.md"
    path.write_text(BRIEF)
    return path


def reached(phase: str) -> Callable[[ProjectRegions], bool]:
    return lambda regions: bool(regions.execution.phase == phase)


def world_in(phase: str, *, windows: str = "always_open") -> World:
    """A project in which all participants have acted up to this phase of execution."""
    world = World(windows=windows)
    world.busy = False
    steer.drive(world.solo, reached(phase))
    return world


async def due(world: World, brief: Path | None, tmp_path: Path, **orders: Any) -> WorkerStep | WorkerWait | WorkerDone:
    async with sdk(world, "pam") as client:
        return await worker(client, brief, tmp_path, world, **orders).decide(seen(world))


def worker(client: Client, brief: Path | None, tmp_path: Path, world: World, **orders: Any) -> ExecutionWorker:
    asked = ExecutionSettings(**{"pins": TOOLS, "brief_file": brief, **orders})
    return ExecutionWorker(client, PROJECT, Corpus(tmp_path / "work"), asked, world)


async def test_execution_starts_only_when_all_three_regions_are_ready(brief: Path, tmp_path: Path) -> None:
    world = World()
    world.busy = False
    steer.drive(world.solo, lambda r: r.ingestion.phase == "READY")
    found = await due(world, brief, tmp_path)
    assert found == WorkerWait("council, environment to be ready for the same content")


async def test_tools_are_pinned_again_when_other_versions_are_wanted(brief: Path, tmp_path: Path) -> None:
    world = world_in("PLAN")
    found = await due(world, brief, tmp_path, pins={"git": "3.0"})
    content = world.regions.ingestion.content_hash
    assert found == WorkerStep("COUNCIL_TOOLING_SYNCED", {"content_hash": content, "pins": {"git": "3.0"}})


async def test_workers_with_different_pins_come_to_rest(brief: Path, tmp_path: Path) -> None:
    world = world_in("PLAN")
    synced = 0
    for tool in ("git", "search"):
        for version in ("2.0", "3.0"):
            world.solo.fact("tool", f"{tool}-{version}", {"reachable": True, "version": version})
    async with sdk(world, "pam") as client:
        workers = [worker(client, brief, tmp_path, world, pins={f"git-{v}": v}) for v in ("2.0", "3.0")]
        for _ in range(5):
            for each in workers:
                found = await each.decide(seen(world))
                if isinstance(found, WorkerStep) and found.transition == "COUNCIL_TOOLING_SYNCED":
                    assert isinstance(world.solo.propose(found.transition, found.inputs), Accepted)
                    synced += 1
                    await each.decide(seen(world))
    assert synced == 2


async def test_a_plan_that_an_operator_dropped_is_not_locked_again(brief: Path, tmp_path: Path) -> None:
    world = world_in("PLAN")
    async with sdk(world, "pam") as client:
        it = worker(client, brief, tmp_path, world, follow=True)
        lock = await it.decide(seen(world))
        assert isinstance(lock, WorkerStep)
        for _ in range(2):
            assert isinstance(world.solo.propose(lock.transition, lock.inputs, window=lock.window_id), Accepted)
            assert await it.decide(seen(world)) == WorkerWait("3 of 3 tasks to be done")
            assert isinstance(world.solo.propose("EXECUTION_PLAN_CHANGED", {"reason": "wrong plan"}), Accepted)
            found = await it.decide(seen(world))
            assert isinstance(found, WorkerWait) and "an operator dropped plan" in found.what
        brief.write_text(BRIEF + "- [ ] Another\n")
        found = await it.decide(seen(world))
        assert isinstance(found, WorkerStep) and found.transition == "EXECUTION_PLAN_LOCKED"


async def test_a_plan_is_locked_to_the_ready_regions_with_the_configured_time_limits(
    brief: Path, tmp_path: Path
) -> None:
    world = world_in("PLAN")
    found = await due(world, brief, tmp_path, terms={"claim_ms": 60_000})
    assert isinstance(found, WorkerStep) and found.transition == "EXECUTION_PLAN_LOCKED"
    assert found.inputs["claim_ms"] == 60_000
    assert found.inputs["tasks"] == {"t1": "Lead it", "t2": "Build it", "t3": "Test it"}
    assert found.inputs["environment_hash"] == world.regions.environment.environment_hash
    outcome = world.solo.propose(found.transition, found.inputs, window=found.window_id, signer="pam")
    assert isinstance(outcome, Accepted), outcome


async def test_a_brief_is_read_from_the_pinned_content(tmp_path: Path) -> None:
    world = world_in("PLAN")
    with pytest.raises(WorkerGaveUp, match=r"no brief: .*Add the file to the repository"):
        await due(world, None, tmp_path)


async def test_a_brief_without_open_items_ends_the_worker_or_makes_it_wait(brief: Path, tmp_path: Path) -> None:
    brief.write_text("- [x] all done\n")
    world = world_in("PLAN")
    assert isinstance(await due(world, brief, tmp_path), WorkerDone)
    found = await due(world, brief, tmp_path, follow=True)
    assert isinstance(found, WorkerWait) and "no open item" in found.what


async def test_the_review_opens_when_all_work_is_done_or_time_is_over(brief: Path, tmp_path: Path) -> None:
    world = world_in("PLAN")
    lock = await due(world, brief, tmp_path, terms={"plan_ms": 60_000})
    assert isinstance(lock, WorkerStep)
    world.solo.propose(lock.transition, lock.inputs, window=lock.window_id, signer="pam")
    assert await due(world, brief, tmp_path) == WorkerWait("3 of 3 tasks to be done")
    world.solo.tick(60_000)
    found = await due(world, brief, tmp_path)
    assert isinstance(found, WorkerStep) and found.transition == "EXECUTION_REVIEW_OPENED"
    outcome = world.solo.propose(found.transition, window=found.window_id, signer="pam")
    assert isinstance(outcome, Accepted), outcome


async def test_a_plan_with_a_changed_hash_is_left_to_an_operator(brief: Path, tmp_path: Path) -> None:
    world = world_in("WORK")
    world.solo.propose("COUNCIL_REELECTION_CALLED", {"reason": "a story"}, signer="op")
    found = await due(world, brief, tmp_path)
    assert isinstance(found, WorkerWait) and "an operator to drop the plan" in found.what


async def test_the_worker_waits_for_verdicts(brief: Path, tmp_path: Path) -> None:
    assert await due(world_in("REVIEW"), brief, tmp_path) == WorkerWait(
        "3 of 3 tasks to be judged, by members or with `swoosh review`"
    )


async def test_work_passes_without_verdicts_if_reviews_are_optional(brief: Path, tmp_path: Path) -> None:
    world = world_in("REVIEW")
    world.solo.propose("SETTING_SET", {"name": "council_review", "value": "optional"})
    found = await due(world, brief, tmp_path)
    assert isinstance(found, WorkerStep) and found.transition == "EXECUTION_APPROVED"
    assert isinstance(world.solo.propose(found.transition, window=found.window_id), Accepted)


async def test_an_operators_rejection_outweighs_the_members_approvals(brief: Path, tmp_path: Path) -> None:
    world = world_in("REVIEW")
    while steer.next_move(world.solo).transition == "EXECUTION_APPROVAL_RECORDED":
        steer.step(world.solo)
    world.solo.propose(
        "EXECUTION_APPROVAL_RECORDED", {"verdict": "reject", "tasks": ["t1"], "reason": "no"}, signer="op"
    )
    found = await due(world, brief, tmp_path)
    assert isinstance(found, WorkerStep) and found.transition == "EXECUTION_REVIEW_REJECTED"


async def test_rejected_work_is_sent_back(brief: Path, tmp_path: Path) -> None:
    world = world_in("REVIEW")
    (name, task), *_ = world.regions.execution.tasks.items()
    for member in world.regions.council.members:
        if member.principal != task.owner:
            verdict = {"verdict": "reject", "tasks": [name], "reason": "no tests"}
            world.solo.propose("EXECUTION_APPROVAL_RECORDED", verdict, signer=world.solo.names[member.principal])
    found = await due(world, brief, tmp_path)
    assert isinstance(found, WorkerStep) and found.transition == "EXECUTION_REVIEW_REJECTED"
    outcome = world.solo.propose(found.transition, window=found.window_id, signer="pam")
    assert isinstance(outcome, Accepted) and world.regions.execution.tasks[name].rejections == ("no tests",) * 2


async def test_a_task_that_was_reopened_when_time_was_over_can_still_be_done(brief: Path, tmp_path: Path) -> None:
    world = world_in("PLAN")
    lock = await due(world, brief, tmp_path, terms={"plan_ms": 60_000})
    assert isinstance(lock, WorkerStep)
    world.solo.propose(lock.transition, lock.inputs, window=lock.window_id, signer="pam")
    world.solo.tick(60_000)
    for transition in ("EXECUTION_REVIEW_OPENED", "EXECUTION_REVIEW_REJECTED"):
        found = await due(world, brief, tmp_path)
        assert isinstance(found, WorkerStep) and found.transition == transition
        assert isinstance(world.solo.propose(transition, window=found.window_id, signer="pam"), Accepted)
        for member in world.regions.council.members:
            verdict = {"verdict": "reject", "tasks": ["t1"], "reason": "not done"}
            world.solo.propose("EXECUTION_APPROVAL_RECORDED", verdict, signer=world.solo.names[member.principal])
    assert await due(world, brief, tmp_path) == WorkerWait("3 of 3 tasks to be done")


async def test_a_tie_is_named(brief: Path, tmp_path: Path) -> None:
    world = world_in("REVIEW")
    tasks = world.regions.execution.tasks
    for name, task in tasks.items():
        judges = [each.principal for each in world.regions.council.members if each.principal != task.owner]
        for judge, verdict in zip(judges, ("approve", "reject"), strict=True):
            said = {"verdict": verdict, "tasks": [name], "reason": "so"}
            world.solo.propose("EXECUTION_APPROVAL_RECORDED", said, signer=world.solo.names[judge])
    found = await due(world, brief, tmp_path)
    assert isinstance(found, WorkerStep) and found.advice.startswith(f"{min(tasks)}: 1 approves, 1 rejects; ")


async def test_an_operator_may_keep_the_final_approval(brief: Path, tmp_path: Path) -> None:
    world = world_in("REVIEW")
    while steer.next_move(world.solo).transition == "EXECUTION_APPROVAL_RECORDED":
        steer.step(world.solo)
    found = await due(world, brief, tmp_path, approve=False)
    assert found == WorkerWait("a person to approve the work (EXECUTION_APPROVED)")
    assert isinstance(await due(world, brief, tmp_path), WorkerStep)


async def test_the_worker_waits_until_the_tide_opens_a_closed_window(brief: Path, tmp_path: Path) -> None:
    world = world_in("WORK", windows="tidal")
    while steer.next_move(world.solo).transition.startswith("EXECUTION_TASK"):
        steer.step(world.solo)
    tide = world.solo.machine.registry.setting("tidal_schedule")["period_ms"]
    world.solo.tick(tide - world.solo.now_ms % tide + tide // 2)
    found = await due(world, brief, tmp_path)
    assert found == WorkerWait("the review window to open", tide / 6 / 1000)
    world.solo.tick(tide // 6)
    assert isinstance(await due(world, brief, tmp_path), WorkerStep)


async def test_the_next_plan_needs_a_new_window(brief: Path, tmp_path: Path) -> None:
    world = world_in("REVERB", windows="tidal")
    found = await due(world, brief, tmp_path)
    assert isinstance(found, WorkerStep) and found.transition == "EXECUTION_SUBMITTED"
    world.solo.propose(found.transition, found.inputs, window=found.window_id, signer="pam")
    tide = world.solo.machine.registry.setting("tidal_schedule")["period_ms"]
    active = int(world.regions.execution.active_window_id.removeprefix("tidal:"))
    world.solo.now_ms = active * tide + 1
    assert await due(world, brief, tmp_path) == WorkerWait("the next window", POLL_INTERVAL_SECONDS)
    world.solo.tick(tide)
    assert await due(world, brief, tmp_path) == WorkerStep("EXECUTION_NEXT_WINDOW", window_id=f"tidal:{active + 1}")


async def test_each_plan_is_submitted(brief: Path, tmp_path: Path) -> None:
    """Also when another was submitted before it."""
    world = world_in("REVERB")
    steer.drive(world.solo, lambda r: r.execution.phase == "REVERB" and len(r.execution.history) == 1)
    assert len(world.regions.execution.submissions) == 1
    found = await due(world, brief, tmp_path)
    assert isinstance(found, WorkerStep) and found.transition == "EXECUTION_SUBMITTED"


async def test_the_same_state_gives_the_same_artifact(brief: Path, tmp_path: Path) -> None:
    world = world_in("REVERB")
    one, other = await due(world, brief, tmp_path / "a"), await due(world, brief, tmp_path / "b")
    assert one == other


async def test_the_worker_waits_for_a_council(brief: Path, tmp_path: Path) -> None:
    world = world_in("WORK")
    world.solo.propose("EXECUTION_QUORUM_LOST", {}, signer="n1")
    found = await due(world, brief, tmp_path)
    assert found == WorkerWait("a majority of the council to be present again")


async def test_a_closed_project_ends_the_worker(brief: Path, tmp_path: Path) -> None:
    world = World()
    world.busy = False
    world.solo.project = "atlas"
    steer.drive(world.solo, lambda r: r.boot.phase == "LICENSED")
    world.solo.propose("PROJECT_CLOSED", {"reason": "no money"}, signer="op")
    async with sdk(world, "pam") as client:
        with pytest.raises(WorkerGaveUp, match="no money"):
            await worker(client, brief, tmp_path, world).decide(seen(world, "atlas"))
