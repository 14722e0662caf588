"""Decides the next step in the life cycle of a project whose council works on the task board.

The statechart's guards say when a phase may end. This module also waits while members will still claim or review a
task, which only the scheduler knows. It ends a phase at once if that frees other work; whatever still runs joins the
next cycle. A plan is locked only if its cycle has work to do, so an idle project takes no steps.
"""

from collections.abc import Container
from dataclasses import dataclass
from typing import Any

from cluster.agents.policy.attempts import supervision
from cluster.agents.policy.scheduling import members, scheduler
from cluster.agents.policy.scheduling.routing import PresentWorkerPools
from cluster.common.text import format_count_with_noun
from swoosh import limits
from swoosh.board_council import BoardCouncil, Opening, is_task_running
from swoosh.client.task_index import sort_by_start_order
from swoosh.client.tasks import BoardSnapshot, FullBoardSnapshot
from swoosh.state import TaskState
from swoosh.status.issue_stops import find_forge_problem

SETUP_RETRY_MS = 10 * 60_000
"""Sets how long to wait before a failed setup command is tried again, since it may have failed only because the
network was down.
"""
CLAIM_WAIT_MS = 5_000
"""Idle members get this long to claim the tasks of a new plan, before WORK ends early.

A member may only seem idle, since the members of one `swoosh up` share its `--count`.
"""
MEMBER_WAIT_SECONDS_MAX = 30.0
"""Limits how long the driver waits before it reads the board again, because no step announces that a member has
become absent or that a day has ended.
"""


@dataclass(frozen=True, slots=True)
class Propose:
    """Tells the council's driver to propose ``transition`` with ``inputs``."""

    transition: str
    inputs: dict[str, Any]
    window_id: str = ""


@dataclass(frozen=True, slots=True)
class TakeIngestionStep:
    """Tells the council's driver to take the next step of ingestion."""


@dataclass(frozen=True, slots=True)
class RunSetupTrial:
    """Tells the council's driver to try the ``setup`` command, and to record the result."""

    setup: str


@dataclass(frozen=True, slots=True)
class WaitForBoardChange:
    """Tells the council's driver to wait until the board changes, or for at most ``seconds`` if that is given.

    ``reason`` names what the driver waits for.
    """

    reason: str
    seconds: float | None = None


def decide_cycle_step(
    snapshot: FullBoardSnapshot, *, is_content_current: bool, merged_later: Container[str] = ()
) -> Propose | TakeIngestionStep | RunSetupTrial | WaitForBoardChange:
    """Decide what the council's project does next.

    ``is_content_current`` says whether the ingested commit is new enough for a plan. ``merged_later`` has the tasks
    that were merged after that commit was chosen.
    """
    council = snapshot.board.council
    if council is None:
        return WaitForBoardChange("a council that works on the board")
    if council.is_held:
        return WaitForBoardChange("the end of its hold")
    if council.is_recovering:
        return WaitForBoardChange("a majority of its council to be present again")
    for name, reason in members.find_impossible_verifications(snapshot.board).items():
        return Propose("TASK_DROPPED", {"task": name, "reason": reason})
    if council.plan is None:
        if not (council.is_ingested and is_content_current):
            return TakeIngestionStep()
        return _decide_preparation_step(snapshot.board, council) or _decide_whether_to_lock_plan(
            snapshot, council, merged_later
        )
    if council.phase == "REVERB":
        return _decide_cycle_end(snapshot, council)
    if council.has_new_members:
        return Propose("CYCLE_INTERRUPTED", {})
    if not council.has_pins:
        return WaitForBoardChange(
            "an operator to drop the plan" if council.is_elected else "the election of its council"
        )
    return (
        _decide_work_phase_end(snapshot, council)
        if council.phase == "WORK"
        else _decide_review_phase_end(snapshot, council)
    )


def _decide_preparation_step(
    board: BoardSnapshot, council: BoardCouncil
) -> Propose | RunSetupTrial | WaitForBoardChange | None:
    """Return the step that is needed before a cycle's plan can be locked, such as a trial of the setup command.

    Return None if the project is ready.
    """
    trial = council.trial
    setup = board.rules.setup or ""
    content = {"content_hash": council.content_hash}
    if trial is None or trial.setup != setup:
        return RunSetupTrial(setup)
    if not trial.passed:
        left_ms = trial.ended_ms + SETUP_RETRY_MS - council.now_ms
        is_due = left_ms <= 0 or trial.content_hash != council.content_hash
        return RunSetupTrial(setup) if is_due else WaitForBoardChange("a setup that works", left_ms / 1000)
    if not council.is_elected:
        return WaitForBoardChange("the election of its council")
    if not council.are_tools_ready:
        return Propose("COUNCIL_TOOLING_SYNCED", {**content, "pins": council.tool_pins})
    if not council.is_environment_ready:
        return Propose("ENVIRONMENT_HEALTHY", content)
    if council.phase == "IDLE":
        return _propose_if_window_open(
            council.openings["plan"], "the plan window", "EXECUTION_BEGUN", _build_pinned_hash_inputs(council)
        )
    return None


def _decide_whether_to_lock_plan(
    snapshot: FullBoardSnapshot, council: BoardCouncil, merged_later: Container[str]
) -> Propose | WaitForBoardChange:
    """Decide whether to lock the cycle's plan now.

    The plan includes the tasks that are running, are submitted or can begin on the ingested commit. If there are too
    many, the tasks that cannot make progress now are left out first.
    """
    board = snapshot.board
    tasks = snapshot.board.tasks
    begun = [
        name
        for name in board.in_state(TaskState.CLAIMED, TaskState.DONE)
        if council.can_include_in_plan(tasks[name], tasks)
    ]
    moving = [name for name in begun if _can_task_progress(snapshot, council, name)]
    too_early = {name for name in board.ready if any(each in merged_later for each in tasks[name].after)}
    claimable = [name for name in _list_member_claimable_tasks(snapshot, council) if name not in too_early]
    if not (moving or claimable or council.list_work_missing_from_cycle_submission(tasks)):
        return WaitForBoardChange("a task that can begin", MEMBER_WAIT_SECONDS_MAX if board.unfinished else None)
    ready = [
        name
        for name in sort_by_start_order(tasks, board.ready)
        if name not in too_early and council.can_include_in_plan(tasks[name], tasks)
    ]
    planned = list(dict.fromkeys((*moving, *claimable, *begun, *ready)))[: limits.PLANNED_TASKS_MAX]
    inputs = {**_build_pinned_hash_inputs(council), "cycle": council.cycle, "tasks": planned}
    return _propose_if_window_open(council.openings["plan"], "the plan window", "CYCLE_PLAN_LOCKED", inputs)


def _decide_work_phase_end(snapshot: FullBoardSnapshot, council: BoardCouncil) -> Propose | WaitForBoardChange:
    tasks = snapshot.board.tasks
    open_tasks = _list_member_claimable_tasks(snapshot, council)
    work = council.count_remaining_work(tasks, open_tasks)
    if council.plan and council.list_tasks_held_up_by_phase(tasks, snapshot.board.rules, open_tasks):
        wait_ms = min(council.plan.locked_ms + CLAIM_WAIT_MS, council.deadline_ms) - council.now_ms
        if wait_ms > 0 and work.is_claim_due:
            return WaitForBoardChange("the claims of idle members", wait_ms / 1000)
    elif (left := work.running + work.claimable) and not council.is_past_deadline:
        return _build_wait_until_deadline(council, f"the work on {format_count_with_noun(left, 'task')}")
    elif not council.is_past_deadline and any(
        council.will_certainly_be_claimed(name, tasks[name], tasks) for name in _list_stopped_tasks(snapshot, council)
    ):
        return _build_wait_until_deadline(council, "tasks that are stopped at the forge")
    return _propose_if_window_open(council.openings["review"], "the review window", "CYCLE_REVIEW_OPENED", {})


def _decide_review_phase_end(snapshot: FullBoardSnapshot, council: BoardCouncil) -> Propose | WaitForBoardChange:
    board = snapshot.board
    planned = council.list_planned_tasks(snapshot.board.tasks)
    left = sum(_is_awaiting_member_review(snapshot, council, name) for name, _ in planned)
    stopped = _list_stopped_tasks(snapshot, council)
    left += sum(council.will_certainly_get_verdict(board.tasks[name], board.rules) for name in stopped)
    if left and not _must_phase_end(snapshot, council):
        return _build_wait_until_deadline(council, f"verdicts on {format_count_with_noun(left, 'task')}")
    approved = ((name, task) for name, task in planned if council.is_submission_approved(task, board.rules))
    inputs = {"submissions": [{"task": name, "commit": task.commit or task.evidence} for name, task in approved]}
    return _propose_if_window_open(council.openings["reverb"], "the reverb window", "CYCLE_WORK_ACCEPTED", inputs)


def _decide_cycle_end(snapshot: FullBoardSnapshot, council: BoardCouncil) -> Propose | WaitForBoardChange:
    board = snapshot.board
    if (merging := council.list_tasks_awaiting_merger(board.tasks)) and not _must_phase_end(snapshot, council):
        return _build_wait_until_deadline(council, f"the merge of {format_count_with_noun(len(merging), 'task')}")
    if council.list_work_missing_from_cycle_submission(board.tasks):
        return _propose_if_window_open(council.openings["reverb"], "the reverb window", "CYCLE_SUBMITTED", {})
    return _propose_if_window_open(council.next_window, "the next window", "CYCLE_ENDED", {})


def _list_stopped_tasks(snapshot: FullBoardSnapshot, council: BoardCouncil) -> list[str]:
    """List the plan's tasks that wait for their issues. The guards do not know that, and keep the phase open."""
    board = snapshot.board
    return [name for name, _ in council.list_planned_tasks(board.tasks) if find_forge_problem(name, board)]


def _must_phase_end(snapshot: FullBoardSnapshot, council: BoardCouncil) -> bool:
    board = snapshot.board
    return council.may_phase_end(board.tasks, board.rules, _list_member_claimable_tasks(snapshot, council))


def _list_member_claimable_tasks(snapshot: FullBoardSnapshot, council: BoardCouncil) -> list[str]:
    """Return the tasks that an available member would claim if a plan allowed it, with the most urgent first."""
    board = snapshot.board
    if supervision.find_run_blocker(snapshot, council.now_ms):
        return []
    tasks = (
        (name, board.tasks[name])
        for name in scheduler.list_claimable_tasks(
            board, PresentWorkerPools.from_announced_pools(snapshot.pools, council.now_ms)
        )
    )
    return [name for name, task in tasks if not task.goal and council.has_available_worker(task)]


def _can_task_progress(snapshot: FullBoardSnapshot, council: BoardCouncil, name: str) -> bool:
    """Return whether a cycle would bring the running or submitted task nearer to its merge."""
    task = snapshot.board.tasks[name]
    is_approved = council.is_submission_approved(task, snapshot.board.rules)
    return is_task_running(task) or is_approved or _is_awaiting_member_review(snapshot, council, name)


def _is_awaiting_member_review(snapshot: FullBoardSnapshot, council: BoardCouncil, name: str) -> bool:
    """Return whether council members will review the task's submission without needing a person."""
    task = snapshot.board.tasks[name]
    rules = snapshot.board.rules
    if not council.has_available_reviewers(task, rules) or supervision.find_run_blocker(snapshot, council.now_ms):
        return False
    return scheduler.is_left_to_reviewers(name, snapshot.board)


def _build_pinned_hash_inputs(council: BoardCouncil) -> dict[str, str]:
    return {
        "content_hash": council.content_hash,
        "member_set_hash": council.member_set_hash,
        "environment_hash": council.environment_hash,
    }


def _propose_if_window_open(
    opening: Opening, window: str, transition: str, inputs: dict[str, Any]
) -> Propose | WaitForBoardChange:
    """Return the decision to propose ``transition`` if its time window is open, and otherwise the decision to wait.

    The wait is limited, because the cluster's schedule of windows may change.
    """
    if opening.is_open:
        return Propose(transition, inputs, opening.window_id)
    return WaitForBoardChange(
        window, min(MEMBER_WAIT_SECONDS_MAX, (opening.opens_in_ms or MEMBER_WAIT_SECONDS_MAX * 1000) / 1000)
    )


def _build_wait_until_deadline(council: BoardCouncil, reason: str) -> WaitForBoardChange:
    return WaitForBoardChange(reason, min(MEMBER_WAIT_SECONDS_MAX, (council.deadline_ms - council.now_ms) / 1000))
