"""Runs the cycle PLAN → WORK → REVIEW → REVERB → PLAN of a council that works on the task board.

The council's plan names tasks of the board, and the board's own transitions do the work. The transitions here only
decide when tasks may begin, and when approved work is accepted. None of them takes a task from its agent or discards a
result, so any task that is unfinished at the end of a cycle joins a later plan.

A phase may end at its deadline, when it no longer waits for anything that is certain to happen, or when it holds up
other work. The driver that proposes the transitions may choose to wait longer.
"""

from collections.abc import Mapping, Sequence
from typing import Annotated, Any

from msgspec import Meta
from msgspec.structs import replace

from swoosh import budgets, limits, windows
from swoosh.board_council import BoardCouncil, is_goal_being_planned, is_task_running, record_cycle_result
from swoosh.catalog import Context, Verdict, effect, guard, inputs, passed, refused
from swoosh.council_description import build_board_council
from swoosh.hashing import digest
from swoosh.hlc import format_timestamp
from swoosh.inputs import Address, Agreement, Count, Inputs, Word, check_distinct
from swoosh.state import BoardPlan, BoardRule, BoardTask, CycleOutcome, Execution, Plan, SlurpSubmission

_NO_CYCLE_REASON = "the project has no cycle on the board; `swoosh projects` shows what it waits for"


@guard
def council_on_board(c: Context[object]) -> Verdict:
    """Reads the council; refuses unless it works on the board."""
    if not c.regions.council.board:
        return refused("the council does not work on the board; an operator chooses that with COUNCIL_BOARD_SET")
    return passed("the council works on the board")


@guard
def plan_has_own_tasks(c: Context[object]) -> Verdict:
    """Reads the council; refuses if it works on the board, where other steps run the cycle."""
    if c.regions.council.board:
        return refused("the council works on the board; use the steps CYCLE_*, which the current `swoosh helper` takes")
    return passed("the council's plans have their own tasks")


# --- plan -------------------------------------------------------------------------------------------------------------


@inputs
class CyclePlan(Agreement, frozen=True):
    """Gives the number of the cycle, the hashes that its plan is based on, and the ids of its tasks on the board."""

    cycle: Count
    """The number of the cycle: 1 plus the larger of ``Results.Cycles`` (0 if missing) and the length of
    ``Execution.History``."""
    tasks: Annotated[tuple[Word, ...], Meta(max_length=limits.PLANNED_TASKS_MAX)]
    """Distinct ids from ``Tasks.Entries``: all ``CLAIMED`` and ``DONE`` tasks that fit, and any ``OPEN`` ones that a
    member can begin, but no goal that is being planned. It may be empty only if earlier work is left to submit."""

    def __post_init__(self) -> None:
        Agreement.__post_init__(self)
        check_distinct("tasks", self.tasks)


@guard
def setup_passed(c: Context[object]) -> Verdict:
    """Reads the last trial run and the board's setup command; refuses unless that command has passed."""
    council = _describe_board_council(c)
    if council is None or not council.has_passed_trial_run(c.regions.tasks.rules):
        return refused("the setup has not passed a trial run; record one with ENVIRONMENT_TRIAL_RECORDED")
    return passed("the setup has passed its trial run")


@guard
def tasks_plannable(c: Context[CyclePlan]) -> Verdict:
    """Reads the board and the members; refuses a plan for another cycle, one with a task that cannot begin, and one
    that has room for a running or submitted task but leaves it out. A plan without tasks only submits late merges."""
    council, tasks, named = _describe_board_council(c), c.regions.tasks.entries, c.inputs.tasks
    if council is None:
        return refused(_NO_CYCLE_REASON)
    if c.inputs.cycle != council.cycle:
        return refused(f"the plan is for cycle {c.inputs.cycle}, but this is cycle {council.cycle}")
    if unfit := [name for name in named if name not in tasks or not council.can_include_in_plan(tasks[name], tasks)]:
        return refused(f"task {unfit[0]} is not running or submitted, and no member can begin it; leave it out")
    left_out = {name for name, _ in tasks.iter_matching(_is_task_claimed_or_submitted)}.difference(named)
    if left_out and len(named) < limits.PLANNED_TASKS_MAX:
        return refused(f"task {min(left_out)} is running or submitted; name it too")
    if not named and not council.list_work_missing_from_cycle_submission(tasks):
        return refused("the plan has no tasks, and nothing is left to submit; wait until a task can begin")
    return passed(f"{len(named)} tasks are running or submitted, or can begin")


def _is_task_claimed_or_submitted(task: BoardTask) -> bool:
    return task.state in ("CLAIMED", "DONE") and not is_goal_being_planned(task)


@effect
def lock_cycle_plan(c: Context[CyclePlan]) -> Mapping[str, Any]:
    """Record the cycle's plan, with the hashes of the content, members and environment that it is based on.

    Work that the previous cycle has accepted but not submitted becomes part of this cycle.
    """
    sent, ended = c.inputs, c.regions.results.ended
    plan = Plan(
        plan_hash=digest("cycle", {"cycle": sent.cycle, "tasks": sorted(sent.tasks)}),
        content_hash=sent.content_hash,
        member_set_hash=sent.member_set_hash,
        environment_hash=sent.environment_hash,
        window_id=c.window_id,
        deadline_ms=c.now_ms + _get_council_board_settings(c).work_ms,
        board=BoardPlan(sent.tasks, c.now_ms, accepted=ended[-1].pending if ended else ()),
    )
    return {"execution": _set_plan_and_active_window(c, plan)}


# --- work -------------------------------------------------------------------------------------------------------------


@guard
def work_over(c: Context[object]) -> Verdict:
    """Reads the plan's tasks, the members and the time; refuses before the deadline while a task is running, or an
    available member can claim one, unless the phase holds up other work."""
    council, tasks = _describe_board_council(c), c.regions.tasks.entries
    if council is None:
        return refused(_NO_CYCLE_REASON)
    may_begin = _may_agents_start_attempts(c)
    left = [
        name
        for name, task in council.list_planned_tasks(tasks)
        if is_task_running(task) or (may_begin and council.will_certainly_be_claimed(name, task, tasks))
    ]
    return _check_phase_may_end(c, council, left, "running or can be claimed")


@effect
def open_cycle_review(c: Context[object]) -> Mapping[str, Any]:
    """Record the window of the review, and its deadline."""
    return {
        "execution": _set_plan_and_active_window(
            c, replace(_get_locked_plan(c), deadline_ms=c.now_ms + _get_council_board_settings(c).review_ms)
        )
    }


# --- review -----------------------------------------------------------------------------------------------------------


class ApprovedWork(Inputs, frozen=True):
    """Names a task and its submitted commit, or its evidence if it has no commit."""

    task: Word
    """The id of the task, from ``Execution.Plan.Board.Tasks``."""
    commit: Address
    """The approved submission. Copy ``Tasks.Entries[task].Commit``, or the task's ``Evidence`` if that is empty."""


@inputs
class AcceptedWork(Inputs, frozen=True):
    """Lists the approved submissions that the council accepts in this cycle. The list may be empty."""

    submissions: Annotated[tuple[ApprovedWork, ...], Meta(max_length=limits.PLANNED_TASKS_MAX)] = ()
    """The ``DONE`` tasks of the plan that have the approvals that they need, each at most once."""

    def __post_init__(self) -> None:
        check_distinct("submissions", tuple(each.task for each in self.submissions))


@guard
def review_over(c: Context[object]) -> Verdict:
    """Reads the plan's submissions, the members and the time; refuses before the deadline while available members can
    decide one, unless the phase holds up other work."""
    council, board = _describe_board_council(c), c.regions.tasks
    if council is None:
        return refused(_NO_CYCLE_REASON)
    planned = council.list_planned_tasks(board.entries) if _may_agents_start_attempts(c) else ()
    left = [name for name, task in planned if council.will_certainly_get_verdict(task, board.rules)]
    return _check_phase_may_end(c, council, left, "in review by members")


@guard
def work_approved(c: Context[AcceptedWork]) -> Verdict:
    """Reads the named tasks and their verdicts; refuses a task outside the plan, another commit than the submitted one,
    and a submission that lacks its approvals."""
    council, board = _describe_board_council(c), c.regions.tasks
    if council is None:
        return refused(_NO_CYCLE_REASON)
    planned = dict(council.list_planned_tasks(board.entries))
    for each in c.inputs.submissions:
        task = planned.get(each.task)
        if task is None:
            return refused(f"task {each.task} is not in the plan; leave it to a later one")
        if task.state != "DONE" or each.commit != (task.commit or task.evidence):
            return refused(f"task {each.task} is {task.state}, and {each.commit[:80]} does not await its acceptance")
        if not council.is_submission_approved(task, board.rules):
            return refused(f"task {each.task} lacks the approvals that it needs; leave it to a later plan")
    return passed(f"{len(c.inputs.submissions)} submissions have the approvals that they need")


@effect
def accept_cycle_work(c: Context[AcceptedWork]) -> Mapping[str, Any]:
    """Accept the named tasks, which puts them into the merge queue.

    The deadline for merging them is as long as the time limit for the review.
    """
    board, names = c.regions.tasks, [each.task for each in c.inputs.submissions]
    accepted = ((name, replace(board.entries[name], state="ACCEPTED", since_ms=c.now_ms, delay="")) for name in names)
    planned = _get_board_plan(c)
    planned = replace(planned, accepted=tuple(dict.fromkeys((*planned.accepted, *names))))
    plan = replace(_get_locked_plan(c), board=planned, deadline_ms=c.now_ms + _get_council_board_settings(c).review_ms)
    return {
        "execution": _set_plan_and_active_window(c, plan),
        "tasks": replace(board, entries=board.entries.update(accepted)),
    }


# --- reverb -----------------------------------------------------------------------------------------------------------


@guard
def merges_over(c: Context[object]) -> Verdict:
    """Reads the accepted tasks and the time; refuses before the deadline while one is not yet merged, delivered,
    delayed or sent back, unless the phase holds up other work."""
    council = _describe_board_council(c)
    if council is None:
        return refused(_NO_CYCLE_REASON)
    return _check_phase_may_end(
        c, council, council.list_tasks_awaiting_merger(c.regions.tasks.entries), "in the merge queue"
    )


@guard
def work_to_submit(c: Context[object]) -> Verdict:
    """Reads the accepted tasks; refuses unless one was merged or delivered, and no submission names it yet."""
    council = _describe_board_council(c)
    delivered = council.list_work_missing_from_cycle_submission(c.regions.tasks.entries) if council else ()
    if not delivered:
        return refused("the cycle has nothing new to submit; end it with CYCLE_ENDED")
    return passed(f"{len(delivered)} tasks were merged or delivered")


@guard
def work_submitted(c: Context[object]) -> Verdict:
    """Reads the accepted tasks; refuses while one was merged or delivered, and no submission names it."""
    council = _describe_board_council(c)
    if delivered := council.list_work_missing_from_cycle_submission(c.regions.tasks.entries) if council else ():
        return refused(f"no submission names task {delivered[0].task}; propose CYCLE_SUBMITTED first")
    return passed("all that the cycle has delivered is submitted")


@effect
def submit_cycle_work(c: Context[object]) -> Mapping[str, Any]:
    """Record a submission of the cycle's merged commits and pull requests, including those that no earlier
    submission has named. The hash of this list is the submission's artifact.
    """
    council, planned = _describe_board_council(c), _get_board_plan(c)
    assert council is not None, "council_on_board has seen it"
    delivered = (*planned.delivered, *council.list_work_missing_from_cycle_submission(c.regions.tasks.entries))
    plan = replace(_get_locked_plan(c), board=replace(planned, delivered=delivered))
    artifact = digest("delivered", [[each.task, each.commit, each.merged, each.pull_request] for each in delivered])
    submission = SlurpSubmission(plan.plan_hash, c.window_id, (artifact,), c.principal)
    submissions = (*c.regions.execution.submissions, submission)[-limits.SUBMISSIONS_KEPT :]
    return {"execution": replace(_set_plan_and_active_window(c, plan), submissions=submissions)}


@effect
def complete_cycle(c: Context[object]) -> Mapping[str, Any]:
    """End the council's cycle, and record which work it has delivered.

    The project's active time window stays the same until work begins in another window.
    """
    history = (*c.regions.execution.history, _get_locked_plan(c).plan_hash)[-limits.HISTORY_KEPT :]
    execution = replace(c.regions.execution, plan=None, history=history)
    return {"execution": execution, "results": record_cycle_result(c.regions, CycleOutcome.COMPLETED, c.now_ms)}


# --- another council --------------------------------------------------------------------------------------------------


@guard
def members_replaced(c: Context[object]) -> Verdict:
    """Reads the plan and the members; refuses unless an election has seated other members than the plan's."""
    council = _describe_board_council(c)
    if council is None or not council.has_new_members:
        return refused("no other members were seated since the plan was locked; only an operator can drop it")
    return passed(f"the members {council.member_set_hash} were seated since the plan was locked")


@effect
def interrupt_cycle(c: Context[object]) -> Mapping[str, Any]:
    """End the council's cycle early. The cycle's tasks keep their claims, work and verdicts."""
    results = record_cycle_result(c.regions, CycleOutcome.INTERRUPTED, c.now_ms)
    return {"execution": replace(c.regions.execution, plan=None), "results": results}


# --- shared -----------------------------------------------------------------------------------------------------------


def _describe_board_council(c: Context[object]) -> BoardCouncil | None:
    return build_board_council(c.regions, c.registry, c.now_ms)


def _may_agents_start_attempts(c: Context[object]) -> bool:
    board = c.regions.tasks
    return not (board.rules.paused or budgets.day_spent(board.rules, board.usage, c.now_ms))


def _is_task_open(task: BoardTask) -> bool:
    return task.state == "OPEN"


def _check_phase_may_end(c: Context[object], council: BoardCouncil, left: Sequence[str], what: str) -> Verdict:
    """Decide whether the council's current phase may end, and return the guard's verdict.

    ``left`` lists the tasks that the phase still waits for, and ``what`` describes their state.
    """
    if not left:
        return passed(f"no task is {what}")
    if council.is_past_deadline:
        return passed(f"the deadline is past; {len(left)} tasks are left to a later cycle")
    board = c.regions.tasks
    candidates = board.entries.iter_matching(_is_task_open) if _may_agents_start_attempts(c) else ()
    if held_up := council.list_tasks_held_up_by_phase(board.entries, board.rules, (name for name, _ in candidates)):
        return passed(f"the phase holds up task {min(held_up)}; {len(left)} tasks are left to the next cycle")
    return refused(
        f"task {left[0]} is {what}; wait for that, or for the deadline at {format_timestamp(council.deadline_ms)}"
    )


def _set_plan_and_active_window(c: Context[object], plan: Plan) -> Execution:
    """Return a copy of the region ``execution`` that has ``plan`` as its plan.

    The time window named in the proposal becomes its active window.
    """
    beat = windows.beat_index(c.registry)
    return replace(c.regions.execution, plan=plan, active_window_id=c.window_id, beat_index=beat)


def _get_council_board_settings(c: Context[object]) -> BoardRule:
    assert c.regions.council.board, "council_on_board has seen it"
    return c.regions.council.board


def _get_locked_plan(c: Context[object]) -> Plan:
    assert c.regions.execution.plan is not None, "WORK, REVIEW and REVERB have a plan"
    return c.regions.execution.plan


def _get_board_plan(c: Context[object]) -> BoardPlan:
    planned = _get_locked_plan(c).board
    assert planned, "a council cannot choose or leave the board while a plan is locked"
    return planned
