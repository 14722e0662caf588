"""Decides what an unfinished task waits for, and so who must act on it.

This is the only place that decides it. A project's status, the metric of waits, "Needs you" and the agents' scheduler
all call ``find_task_wait``. The result is derived from the committed state and the time, and no statechart rule reads
it. In which order agents take the tasks that wait for them is the business of the scheduler and of a council's cycle.
"""

from collections.abc import Iterable, Mapping, Sequence
from enum import Enum
from functools import cached_property

import msgspec

from swoosh import budgets
from swoosh.board_council import BoardCouncil, CouncilSeat, SeatAttendance, build_role_label
from swoosh.briefs import find_recorded_brief, get_proposed_criteria
from swoosh.merkle import MerkleMap
from swoosh.state import (
    AgentPool,
    AttemptOutcome,
    AttemptRole,
    BoardTask,
    MergeQueue,
    ProjectHold,
    PushCause,
    TaskRules,
    TaskState,
    WaitCause,
)
from swoosh.status.issue_stops import find_forge_problem
from swoosh.status.problem_codes import GRACE_PERIOD_MS, ProblemCode
from swoosh.status.problems import Problem
from swoosh.status.wait_reasons import ResponsibleParty

REVIEWS_WITHOUT_VERDICT_MAX = 10
"""After this many reviews without a verdict, whatever the causes, a submission needs a person.

The value must be less than ``limits.ATTEMPTS_KEPT``.
"""
_AWAITING_PERSON_OUTCOMES = (AttemptOutcome.QUESTION, *WaitCause)
"""If a task is stuck with one of these attempt outcomes, it has not failed. It continues once a person allows it to."""


class TaskWait(Enum):
    """Names what a task waits for. Each row has the party that must act, if any, and the reason."""

    HOLD = ResponsibleParty.OPERATOR, "the whole project is on hold"
    PAUSE = ResponsibleParty.OPERATOR, "the agents are paused"
    DAY_BUDGET = ResponsibleParty.OPERATOR, "today's budget is spent"
    FORGE = ResponsibleParty.OPERATOR, "its issue is closed, stopped or not confirmed"

    OTHER_TASKS = None, "it needs the work of other tasks"
    MEMBER = ResponsibleParty.OPERATOR, "no member that is present has its role"
    LABELLED_WORKER = ResponsibleParty.OPERATOR, "none of the workers that are present has its labels"
    CLAIM = ResponsibleParty.AGENTS, "it is ready"

    RESULT = ResponsibleParty.AGENTS, "an agent works on it"
    REPLY = ResponsibleParty.OPERATOR, "its running agent has asked something"
    RETRY = ResponsibleParty.OPERATOR, "it is stuck"

    PLAN_APPROVAL = ResponsibleParty.OPERATOR, "it has proposed a plan"
    PUSH_PERMISSION = ResponsibleParty.OPERATOR, "its push is withheld"
    APPROVAL = ResponsibleParty.OPERATOR, "its submission has an approval requirement"
    PUSH = ResponsibleParty.HELPER, "its work is about to be pushed"
    BLOCKED_PUSH = ResponsibleParty.OPERATOR, "its push is refused, or its machine does not try it"
    TASK_BUDGET = ResponsibleParty.OPERATOR, "it has no budget left for a review"
    UNDECIDED_REVIEW = ResponsibleParty.OPERATOR, "a reviewer has asked a question, or too many gave no verdict"
    TOO_FEW_MEMBERS = ResponsibleParty.OPERATOR, "the council has too few members besides its authors"
    REVIEWER = ResponsibleParty.OPERATOR, "no agent that may review it is present"
    OPTIONAL_REVIEW = None, "a caller of WHOOSH's routes has completed it, and expects no further step"
    VERDICT = ResponsibleParty.AGENTS, "agents will review it"
    COUNCIL_ACCEPTANCE = ResponsibleParty.HELPER, "it is approved, and its council accepts it in the phase REVERB"

    MERGE = ResponsibleParty.HELPER, "it is accepted"
    DELAYED_MERGE = ResponsibleParty.HELPER, "its merger has met a problem that may end by itself"
    BLOCKED_MERGE = ResponsibleParty.OPERATOR, "its merger has met a lasting problem"
    FORGE_MERGE = ResponsibleParty.OPERATOR, "its pull request is open"

    def __init__(self, party: ResponsibleParty | None, reason: str) -> None:
        self.party = party
        self.reason = reason

    @property
    def needs_person(self) -> bool:
        """Return whether the wait ends only when a person acts."""
        return self.party is ResponsibleParty.OPERATOR


class BoardConditions(msgspec.Struct, frozen=True, dict=True):
    """Holds the parts of a project's state on which the waits of its tasks depend, at the time ``now_ms``.

    The defaults describe a project in which nothing else is wrong. With them, a caller learns whether agents and
    mergers may advance a task, whichever of them are present.

    Attributes:
        workers: These are the pools of workers that are present.
        reviewers: It maps the first agent of each present pool of reviewers to that pool. It is None if unknown.
    """

    rules: TaskRules
    tasks: Mapping[str, BoardTask]
    council: BoardCouncil | None = None
    now_ms: int = 0
    hold: ProjectHold | None = None
    is_day_budget_spent: bool = False
    queue: MergeQueue = MergeQueue()
    workers: Sequence[AgentPool] = ()
    reviewers: Mapping[str, AgentPool] | None = None

    @cached_property
    def briefs_with_unmerged_work(self) -> set[str | None]:
        """These briefs have work that may be merged next. None stands for the tasks that belong to no brief."""
        tasks = self.tasks
        found = tasks.iter_matching(may_be_merged_next) if isinstance(tasks, MerkleMap) else tasks.items()
        names = (name for name, task in found if may_be_merged_next(task) and not find_forge_problem(name, self, task))
        return {find_recorded_brief(name, tasks) for name in names}


def find_task_wait(name: str, task: BoardTask, board: BoardConditions) -> TaskWait | None:
    """Return what ``task``, which has the id ``name``, waits for. Return None if it is finished."""
    if task.is_finished:
        return None
    wait = _find_own_wait(name, task, board)
    if board.hold and wait.party in (ResponsibleParty.AGENTS, ResponsibleParty.HELPER):
        return TaskWait.HOLD
    if wait in (TaskWait.CLAIM, TaskWait.VERDICT):
        if board.rules.paused:
            return TaskWait.PAUSE
        if board.is_day_budget_spent:
            return TaskWait.DAY_BUDGET
    return wait


def _find_own_wait(name: str, task: BoardTask, board: BoardConditions) -> TaskWait:
    if task.state == TaskState.ACCEPTED:  # accepted work goes on despite a stop at the forge
        return _find_accepted_wait(task, board)
    if find_forge_problem(name, board, task):
        return TaskWait.FORGE
    match task.state:
        case TaskState.OPEN:
            return _find_open_wait(name, task, board)
        case TaskState.CLAIMED:
            return TaskWait.REPLY if task.open_request else TaskWait.RESULT
        case TaskState.DONE:
            return _find_submitted_wait(task, board)
        case _:
            return TaskWait.RETRY


def find_present_pools(pools: Mapping[str, AgentPool], role: AttemptRole, now_ms: int) -> dict[str, AgentPool]:
    """Return the agent pools with the given ``role`` that are still present.

    A pool is present until its announcement on the board expires. The keys are the principals that announced the pools.
    """
    return {principal: pool for principal, pool in pools.items() if pool.role == role and pool.until_ms > now_ms}


# --- open tasks -------------------------------------------------------------------------------------------------------


def _find_open_wait(name: str, task: BoardTask, board: BoardConditions) -> TaskWait:
    council = board.council
    if task.after and task.waits_for(board.tasks):
        return TaskWait.OTHER_TASKS
    if council and requires_unfilled_role(council, task):
        return TaskWait.MEMBER if council.is_elected else TaskWait.CLAIM  # the election may still fill the role
    # If no worker at all is present, they may just be starting.
    if task.labels and board.workers and not _has_worker_with_labels(task.labels, board):
        return TaskWait.LABELLED_WORKER
    if task.has_given_up and find_recorded_brief(name, board.tasks) in board.briefs_with_unmerged_work:
        return TaskWait.OTHER_TASKS
    return TaskWait.CLAIM


def may_be_merged_next(task: BoardTask) -> bool:
    """Return whether the task is submitted or accepted, or is stuck without having failed."""
    if task.state == TaskState.STUCK:
        return task.wait.outcome in _AWAITING_PERSON_OUTCOMES if task.wait else False
    return task.state in (TaskState.DONE, TaskState.ACCEPTED) and task.counts_against_limit


def find_seat_required_by_task(council: BoardCouncil, task: BoardTask) -> CouncilSeat | None:
    """Return the council seat whose role ``task`` requires.

    Return None if the council has no such role, or if the task does not require exactly one role.
    """
    return next((seat for seat in council.seats if (seat.role,) == council.list_required_roles(task)), None)


def requires_unfilled_role(council: BoardCouncil, task: BoardTask) -> bool:
    """Return whether ``task`` requires a role that no present council member holds.

    That is so if the council has no such role, if nobody has claimed the role, or if the role's agent is absent.
    """
    if not council.list_required_roles(task):
        return False
    seat = find_seat_required_by_task(council, task)
    return seat is None or not _is_present(seat)


def list_labels_of_present_members(council: BoardCouncil) -> list[tuple[str, ...]]:
    """List the labels of each member that is present. A member's role counts as one of its labels."""
    return [(*seat.labels, build_role_label(seat.role)) for seat in council.seats if _is_present(seat)]


def _is_present(seat: CouncilSeat) -> bool:
    return seat.attendance in (SeatAttendance.AVAILABLE, SeatAttendance.UNAVAILABLE)


def _has_worker_with_labels(labels: Iterable[str], board: BoardConditions) -> bool:
    wanted = set(labels)
    if any(wanted.issubset(pool.labels) for pool in board.workers):
        return True
    return board.council is not None and any(map(wanted.issubset, list_labels_of_present_members(board.council)))


# --- submissions ------------------------------------------------------------------------------------------------------


def _find_submitted_wait(task: BoardTask, board: BoardConditions) -> TaskWait:
    rules = board.rules
    council = board.council
    if task.goal and (task.goal.proposal or get_proposed_criteria(task)):
        return TaskWait.PLAN_APPROVAL
    if council and council.is_submission_approved(task, rules):
        return TaskWait.BLOCKED_PUSH if is_push_blocked(task, board.now_ms) else TaskWait.COUNCIL_ACCEPTANCE
    if task.is_withheld:
        return TaskWait.PUSH_PERMISSION
    if task.holds:
        return TaskWait.APPROVAL
    if task.awaited_push:
        return _find_push_wait(task, board)
    if budgets.task_spent(rules, task):
        return TaskWait.TASK_BUDGET
    if _have_reviewers_given_up(task, rules):
        return TaskWait.UNDECIDED_REVIEW
    if council and council.lacks_reviewers(task, rules):
        return TaskWait.TOO_FEW_MEMBERS
    if task.is_completed_by_caller and not council:
        return TaskWait.OPTIONAL_REVIEW
    return TaskWait.VERDICT if has_present_reviewers(task, board) else TaskWait.REVIEWER


def _have_reviewers_given_up(task: BoardTask, rules: TaskRules) -> bool:
    """Return whether reviews have ended without a verdict so that a person is needed. A later one may still decide."""
    reviews = (each for each in task.attempts or () if (each.role, each.number) == (AttemptRole.REVIEW, task.claims))
    ended = [each.outcome for each in reviews if each.outcome != AttemptOutcome.SUBMITTED]
    return (
        AttemptOutcome.QUESTION in ended
        or ended.count(AttemptOutcome.FAILED) >= rules.tries
        or len(ended) >= REVIEWS_WITHOUT_VERDICT_MAX
    )


def has_present_reviewers(task: BoardTask, board: BoardConditions) -> bool:
    """Return whether agents are present who may review the submission. Of a pool, only its first agent is known."""
    if board.reviewers is None:
        return True
    if council := board.council:
        present = sum(map(_is_present, council.list_remaining_reviewers(task)))
        return not council.is_elected or present >= council.count_missing_approvals(task, board.rules)
    return any(
        not (task.is_written_by(first) or first in task.verdicts) or pool.size > max(1, len(task.verdicts))
        for first, pool in board.reviewers.items()
    )


def is_push_blocked(task: BoardTask, now_ms: int) -> bool:
    """Return whether the task's work may be pushed, but the remote refuses it or its machine has not tried in time."""
    if (push := task.awaited_push) is None or task.is_withheld:
        return False
    return push.cause == PushCause.REFUSED or now_ms - max(push.since_ms, task.since_ms) >= GRACE_PERIOD_MS


def _find_push_wait(task: BoardTask, board: BoardConditions) -> TaskWait:
    return TaskWait.BLOCKED_PUSH if is_push_blocked(task, board.now_ms) else TaskWait.PUSH


# --- accepted work ----------------------------------------------------------------------------------------------------


def _find_accepted_wait(task: BoardTask, board: BoardConditions) -> TaskWait:
    if task.is_delivered:
        return TaskWait.FORGE_MERGE
    if task.awaited_push:
        return _find_push_wait(task, board)
    if task.delay:
        return TaskWait.BLOCKED_MERGE if _is_delay_lasting(task, board) else TaskWait.DELAYED_MERGE
    return TaskWait.MERGE


def _is_delay_lasting(task: BoardTask, board: BoardConditions) -> bool:
    """Return whether the cause of the delay needs a person. Older mergers name no cause, not even a broken target."""
    code = task.delay_cause or ProblemCode.TARGET_BROKEN
    if code == ProblemCode.TARGET_BROKEN and board.queue.target_failure:
        return True
    problems = (Problem.from_warning(each) for each in board.queue.warnings or () if each.code == code)
    if listed := [each for each in problems if each.heading]:
        return not all(each.is_in_grace_period(board.now_ms) for each in listed)
    return board.now_ms - task.since_ms >= GRACE_PERIOD_MS
