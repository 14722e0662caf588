"""Decides the next step in the life of a project whose council works on the board.

The guards say when a phase may end. This waits for as long as members will still claim or review something, which only
the scheduler knows. A plan is locked only if its cycle has something to do, so an idle project takes no steps.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

from cluster.agents.policy.attempts import supervision
from cluster.agents.policy.scheduling import scheduler
from cluster.agents.policy.scheduling.routing import PresentWorkers
from cluster.agents.policy.text import format_count_with_noun
from swoosh import limits
from swoosh.board_council import BoardCouncil, Obstacle, Opening, is_running
from swoosh.client.task_index import sort_by_rank
from swoosh.client.tasks import BoardSnapshot, FullBoardSnapshot
from swoosh.state import BoardTask, TaskState

TRIAL_AGAIN_MS = 10 * 60_000
"""A setup that has failed is tried again after this time, since it may have lacked only the network."""
LOOK_SECONDS = 30.0
"""No step announces that a member has become absent or a day has ended, so a wait for members lasts at most so long."""


@dataclass(frozen=True, slots=True)
class Propose:
    """The driver proposes this step."""

    transition: str
    inputs: dict[str, Any]
    window_id: str = ""


@dataclass(frozen=True, slots=True)
class Ingest:
    """The driver takes the next step of ingestion."""


@dataclass(frozen=True, slots=True)
class RunTrial:
    """The driver tries this setup command, and records the result."""

    setup: str


@dataclass(frozen=True, slots=True)
class Wait:
    """The driver waits for a change, or for ``seconds`` if they are given. ``reason`` completes "It waits for …"."""

    reason: str
    seconds: float | None = None


def decide_cycle_step(snapshot: FullBoardSnapshot, *, is_content_current: bool) -> Propose | Ingest | RunTrial | Wait:
    """Decide what the project does next. ``is_content_current`` says that the pinned content is the branch's newest."""
    council = snapshot.board.council
    if council is None:
        return Wait("a council that works on the board")
    if council.is_held:
        return Wait("the end of its hold")
    if council.is_recovering:
        return Wait("a majority of its council to be present again")
    if council.plan is None:
        if not (council.is_ingested and is_content_current):
            return Ingest()
        return _prepare(snapshot.board, council) or _lock_plan(snapshot, council)
    if council.phase == "REVERB":
        return _finish_cycle(snapshot.board, council)
    if council.has_new_members:
        return Propose("CYCLE_INTERRUPTED", {})
    if not council.has_pins:
        return Wait("an operator to drop the plan" if council.is_elected else "the election of its council")
    return _finish_work(snapshot, council) if council.phase == "WORK" else _finish_review(snapshot, council)


def _prepare(board: BoardSnapshot, council: BoardCouncil) -> Propose | RunTrial | Wait | None:
    """Return what is due before a plan can be locked on the pinned content, or None if nothing is."""
    trial, setup, content = council.trial, board.rules.setup or "", {"content_hash": council.content_hash}
    if trial is None or trial.setup != setup:
        return RunTrial(setup)
    if not trial.passed:
        left_ms = trial.ended_ms + TRIAL_AGAIN_MS - council.now_ms
        is_due = left_ms <= 0 or trial.content_hash != council.content_hash
        return RunTrial(setup) if is_due else Wait("a setup that works", left_ms / 1000)
    if not council.is_elected:
        return Wait("the election of its council")
    if not council.are_tools_ready:
        return Propose("COUNCIL_TOOLING_SYNCED", {**content, "pins": council.tool_pins})
    if not council.is_environment_ready:
        return Propose("ENVIRONMENT_HEALTHY", content)
    if council.phase == "IDLE":
        return _propose_in(council.openings["plan"], "the plan window", "EXECUTION_BEGUN", _list_pins(council))
    return None


def _lock_plan(snapshot: FullBoardSnapshot, council: BoardCouncil) -> Propose | Wait:
    """Lock the tasks that are running or submitted, or can begin. In a full plan, those that wait come last."""
    board, tasks = snapshot.board, snapshot.board.tasks
    begun = [
        name for name in board.list_in_states(TaskState.CLAIMED, TaskState.DONE) if council.can_plan(tasks[name], tasks)
    ]
    moving = [name for name in begun if _is_moving(snapshot, council, tasks[name])]
    claimable = _list_claimable(snapshot, council)
    if not (moving or claimable or council.list_unsubmitted(tasks)):
        return Wait("a task that can begin", LOOK_SECONDS if board.unfinished else None)
    ready = [name for name in sort_by_rank(tasks, board.ready) if council.can_plan(tasks[name], tasks)]
    planned = list(dict.fromkeys((*moving, *claimable, *begun, *ready)))[: limits.PLANNED_TASKS_MAX]
    inputs = {**_list_pins(council), "cycle": council.cycle, "tasks": planned}
    return _propose_in(council.openings["plan"], "the plan window", "CYCLE_PLAN_LOCKED", inputs)


def _finish_work(snapshot: FullBoardSnapshot, council: BoardCouncil) -> Propose | Wait:
    tasks = snapshot.board.tasks
    left = sum(is_running(task) for _, task in council.list_planned(tasks))
    obstacles = (council.find_obstacle(name, tasks[name]) for name in _list_claimable(snapshot, council))
    left += sum(each in (None, Obstacle.WINDOW) for each in obstacles)
    if left and not council.is_past_deadline:
        return _wait_until_deadline(council, f"the work on {format_count_with_noun(left, 'task')}")
    return _propose_in(council.openings["review"], "the review window", "CYCLE_REVIEW_OPENED", {})


def _finish_review(snapshot: FullBoardSnapshot, council: BoardCouncil) -> Propose | Wait:
    board, planned = snapshot.board, council.list_planned(snapshot.board.tasks)
    left = sum(_is_in_review(snapshot, council, task) for _, task in planned)
    if left and not council.is_past_deadline:
        return _wait_until_deadline(council, f"verdicts on {format_count_with_noun(left, 'task')}")
    approved = ((name, task) for name, task in planned if council.is_approved(task, board.rules))
    inputs = {"submissions": [{"task": name, "commit": task.commit or task.evidence} for name, task in approved]}
    return _propose_in(council.openings["reverb"], "the reverb window", "CYCLE_WORK_ACCEPTED", inputs)


def _finish_cycle(board: BoardSnapshot, council: BoardCouncil) -> Propose | Wait:
    if (merging := council.list_merging(board.tasks)) and not council.is_past_deadline:
        return _wait_until_deadline(council, f"the merge of {format_count_with_noun(len(merging), 'task')}")
    if council.list_unsubmitted(board.tasks):
        return _propose_in(council.openings["reverb"], "the reverb window", "CYCLE_SUBMITTED", {})
    return _propose_in(council.next_window, "the next window", "CYCLE_ENDED", {})


def _list_claimable(snapshot: FullBoardSnapshot, council: BoardCouncil) -> list[str]:
    """Return the tasks that an available member would claim if a plan allowed it, with the most urgent first."""
    board = snapshot.board
    if supervision.find_work_hold(snapshot, council.now_ms):
        return []
    tasks = (
        (name, board.tasks[name])
        for name in scheduler.list_claimable_tasks(
            board, PresentWorkers.from_announced_pools(snapshot.pools, council.now_ms)
        )
    )
    return [name for name, task in tasks if not task.goal and council.has_available_worker(task)]


def _is_moving(snapshot: FullBoardSnapshot, council: BoardCouncil, task: BoardTask) -> bool:
    """Say whether a cycle would bring the running or submitted task nearer to its merge."""
    is_approved = council.is_approved(task, snapshot.board.rules)
    return is_running(task) or is_approved or _is_in_review(snapshot, council, task)


def _is_in_review(snapshot: FullBoardSnapshot, council: BoardCouncil, task: BoardTask) -> bool:
    """Say whether members will decide the task's submission without a person."""
    rules = snapshot.board.rules
    if not council.has_available_reviewers(task, rules) or supervision.find_work_hold(snapshot, council.now_ms):
        return False
    return not scheduler.needs_a_person(task, rules, council)


def _list_pins(council: BoardCouncil) -> dict[str, str]:
    return {
        "content_hash": council.content_hash,
        "member_set_hash": council.member_set_hash,
        "environment_hash": council.environment_hash,
    }


def _propose_in(opening: Opening, window: str, transition: str, inputs: dict[str, Any]) -> Propose | Wait:
    """Propose the step if its window is open, and otherwise wait for that. The cluster's schedule may change."""
    if opening.is_open:
        return Propose(transition, inputs, opening.window_id)
    return Wait(window, min(LOOK_SECONDS, (opening.opens_in_ms or LOOK_SECONDS * 1000) / 1000))


def _wait_until_deadline(council: BoardCouncil, reason: str) -> Wait:
    return Wait(reason, min(LOOK_SECONDS, (council.deadline_ms - council.now_ms) / 1000))
