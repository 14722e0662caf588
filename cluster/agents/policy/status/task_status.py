"""Derives what a task is doing or waiting for, as one typed value.

The log keeps a task as flat fields, some of which outlive the state in which they were set. This module collects the
details that a person should see, and swoosh/status/task_waits.py decides who must act. Views match on the resulting
status: task_wording.py puts it into words, and views/needs.py says what a person must do about it.
"""

from typing import TYPE_CHECKING

from msgspec import Struct

from cluster.agents.policy.scheduling import members, scheduler
from cluster.agents.policy.scheduling.routing import PresentWorkerPools
from cluster.agents.policy.submissions.unpushed import UNPUSHED_REASON_CODE, explain_pending_push
from cluster.agents.policy.tasks.revert import is_task_reverted
from cluster.agents.policy.tasks.unmerged_dependencies import (
    get_pull_request_dependencies,
    has_closed_pull_request,
    list_unmerged_dependencies,
)
from swoosh import budgets
from swoosh.board_council import ClaimObstacle, CouncilSeat
from swoosh.client.check_status import MergedCheckStatus, get_merged_check_status
from swoosh.removed_tasks import describe_removed_task
from swoosh.state import (
    AgentInputRequest,
    Attempt,
    AttemptOutcome,
    AttemptRole,
    BoardTask,
    ProposedTask,
    RunningCheck,
    TaskState,
)
from swoosh.status.issue_stops import find_forge_problem
from swoosh.status.problem_codes import ProblemCode
from swoosh.status.task_waits import TaskWait, find_seat_required_by_task, requires_unfilled_role

if TYPE_CHECKING:
    from swoosh.client.tasks import BoardSnapshot


class TaskReturnReason(Struct, frozen=True):
    """Says why an agent, a reviewer or the merger has returned a task to the board.

    ``outcome`` and ``cause`` are set only if the return did not count as a failed attempt.
    """

    reason: str
    outcome: str | None = None
    cause: str | None = None
    until_ms: int = 0


class ReturnedQuestionAnswered(Struct, frozen=True):
    """Says that an agent returned the task with a question, to which a person has given ``answer``."""

    answer: str


class ReadyToClaim(Struct, frozen=True):
    """Says that an agent can claim the task now.

    ``last`` is why the task was last returned to the board, or None if the task is new.
    """

    last: TaskReturnReason | ReturnedQuestionAnswered | None


class WaitingForDependencies(Struct, frozen=True):
    """Says that a task waits until its dependencies, listed in ``tasks``, are finished."""

    tasks: list[str]


class BlockedAfterGivingUp(Struct, frozen=True):
    """The task's agent gave up.

    The task waits for the tasks in ``after``, or else until ``merges`` more tasks are finished.
    """

    reason: str
    after: list[str]
    merges: int


class NoMatchingWorker(Struct, frozen=True):
    """No worker that is present has the task's labels."""

    labels: tuple[str, ...]


class WaitingForIssue(Struct, frozen=True):
    """No agent may work on the task or review it, until somebody acts at the forge."""

    wait: ProblemCode


class NoMatchingMember(Struct, frozen=True):
    """Says that a task needs a council ``role`` that no member can fill now.

    ``seat`` is None if the council has no such role.
    """

    role: str
    seat: CouncilSeat | None


class WaitingForCouncilCycle(Struct, frozen=True):
    """Says that a council member could take the task, but that the council's cycle does not allow it yet."""

    obstacle: ClaimObstacle
    last: TaskReturnReason | ReturnedQuestionAnswered | None


class WaitingForConflictingTask(Struct, frozen=True):
    """Says that a task waits because another ``task`` had a merge conflict in the same files and is redone first."""

    task: str


class ReservedForOtherAgentKinds(Struct, frozen=True):
    """Says that an attempt at the task has failed.

    For a while, only the other kinds of agents, listed in ``kinds``, may take the task.
    """

    kinds: list[str]
    last: TaskReturnReason | ReturnedQuestionAnswered | None


class AgentWorking(Struct, frozen=True):
    """An agent is working on the task, or planning it if it is a goal."""

    is_planning: bool


class AgentAwaitingAnswer(Struct, frozen=True):
    """The task's agent is running, and waits for an answer or a permission."""

    request: AgentInputRequest


class EndedWithQuestion(Struct, frozen=True):
    """The task's attempt has ended with a question."""

    question: str


class RetryLimitReached(Struct, frozen=True):
    """Says that a task has reached its retry limit, and waits for a person."""

    failures: int
    last: TaskReturnReason | ReturnedQuestionAnswered | None


class StuckUntilRetry(Struct, frozen=True):
    """The task waits for a person to retry it.

    ``code`` is a ``WaitCause``, or a value that a newer statechart has added.
    """

    code: str
    reason: str


class PlanProposed(Struct, frozen=True):
    """The task is a goal whose plan waits for a person's verdict."""

    tasks: tuple[ProposedTask, ...]


class InReview(Struct, frozen=True):
    """Says that the task's submission awaits verdicts.

    Attributes:
        approval_requirements: They say why only a person may approve the submission.
        undecided: It lists the latest review of each reviewer who reached no verdict, oldest first.
        budget_spent: It describes the task's usage, if that leaves no budget for a review.
        needs_person: No agent will review the submission, even if reviewers are present.
        unpushed: If the work is not pushed yet, it says where the work is and why.
        is_withheld: An operator must allow the push.
        lacks_reviewers: The council has too few members besides the submission's authors.
    """

    approval_requirements: tuple[str, ...]
    undecided: list[Attempt]
    budget_spent: str | None
    needs_person: bool
    unpushed: str | None = None
    is_withheld: bool = False
    lacks_reviewers: bool = False


class ApprovedByCouncil(Struct, frozen=True):
    """Says that the task's submission has enough approvals, and waits for the council to accept it in the phase
    REVERB.
    """


class QueuedForMerge(Struct, frozen=True):
    """The task is accepted, and waits for its turn in the merge queue."""


class BeingChecked(Struct, frozen=True):
    """Says that the task is in the batch that the merge queue is checking now."""

    check: RunningCheck


class MergeDelayed(Struct, frozen=True):
    """Says that the task is accepted, but that a problem keeps the merger from merging it.

    ``code`` is a ``ProblemCode``, or None if an older merger has recorded the delay.
    """

    reason: str
    code: str | None


class AwaitingForgeMerge(Struct, frozen=True):
    """Says that the task's pull request waits for people to merge it at the forge.

    A draft pull request also contains the work of the tasks in ``after``. It waits until they are merged, and SWOOSH
    then rebuilds it. ``closed`` lists those of them whose pull requests were closed without a merge.
    """

    url: str
    is_draft: bool = False
    after: tuple[str, ...] = ()
    closed: tuple[str, ...] = ()


class GoalPlanned(Struct, frozen=True):
    """Says that the task is a goal whose plan was accepted. ``added`` lists the tasks that the plan has added."""

    added: tuple[str, ...]


class CompletedWithoutMerge(Struct, frozen=True):
    """The task is accepted, and has no commit to merge."""


class MergedStatus(Struct, frozen=True):
    """Says that the task's work is merged into the target branch.

    ``is_altered`` is true if people have changed the work in its pull request.
    """

    commit: str
    check: MergedCheckStatus
    is_reverted: bool
    is_altered: bool = False


class DroppedStatus(Struct, frozen=True):
    """The task was dropped, because it is no longer wanted."""

    reason: str


class RemovedAfterRetention(Struct, frozen=True):
    """Says that the finished task's data was removed after the retention period. ``text`` says how the task ended."""

    text: str


OpenStatus = (
    ReadyToClaim
    | WaitingForDependencies
    | BlockedAfterGivingUp
    | NoMatchingWorker
    | NoMatchingMember
    | WaitingForIssue
    | WaitingForCouncilCycle
    | WaitingForConflictingTask
    | ReservedForOtherAgentKinds
)
AwaitingInputStatus = AgentAwaitingAnswer | EndedWithQuestion | RetryLimitReached | StuckUntilRetry
AcceptedStatus = QueuedForMerge | BeingChecked | MergeDelayed | AwaitingForgeMerge | GoalPlanned | CompletedWithoutMerge
TaskStatus = (
    OpenStatus
    | AgentWorking
    | AwaitingInputStatus
    | PlanProposed
    | InReview
    | ApprovedByCouncil
    | AcceptedStatus
    | MergedStatus
    | DroppedStatus
    | RemovedAfterRetention
)


def derive_task_status(
    name: str, board: BoardSnapshot, running: RunningCheck | None = None, workers: PresentWorkerPools | None = None
) -> TaskStatus:
    """Derive the status of the task ``name``.

    ``running`` is the merge queue's running check, and ``workers`` are the workers that are present. Either may be None
    if it is unknown.
    """
    task = board.tasks[name]
    if task.removed:
        return RemovedAfterRetention(describe_removed_task(name, task))
    match task.state:
        case TaskState.OPEN | TaskState.DONE if wait := find_forge_problem(name, board):
            return WaitingForIssue(wait)
        case TaskState.OPEN:
            return _derive_open_status(name, board, workers)
        case TaskState.CLAIMED | TaskState.STUCK:
            return derive_awaiting_input_status(task) or AgentWorking(bool(task.goal) and not task.is_verification)
        case TaskState.DONE:
            return _derive_submitted_status(name, board)
        case TaskState.ACCEPTED:
            return _derive_accepted_status(name, board, running)
        case TaskState.MERGED:
            return MergedStatus(
                task.merged,
                get_merged_check_status(task),
                is_task_reverted(name, board.tasks),
                was_change_altered_at_forge(task),
            )
        case _:
            return DroppedStatus(task.note)


def was_change_altered_at_forge(task: BoardTask) -> bool:
    """Return whether the forge has merged a different change from the one that was approved in SWOOSH."""
    return bool(task.pull_request and task.pull_request.altered)


def derive_awaiting_input_status(task: BoardTask) -> AwaitingInputStatus | None:
    """Return the status of ``task`` if it waits for a person's answer or retry, or else None.

    Unlike ``derive_task_status``, this function needs only the task and not the whole board.
    """
    if task.state != TaskState.STUCK:
        return (
            AgentAwaitingAnswer(request) if task.state == TaskState.CLAIMED and (request := task.open_request) else None
        )
    if not task.wait:
        return RetryLimitReached(task.failures, find_last_return_reason(task))
    code = task.wait.outcome
    reason = task.wait.reason
    return EndedWithQuestion(reason) if code == AttemptOutcome.QUESTION else StuckUntilRetry(code, reason)


def find_last_return_reason(task: BoardTask) -> TaskReturnReason | ReturnedQuestionAnswered | None:
    """Return why an open or stuck ``task`` was last returned to the board, or None if the task is new."""
    last = next((each for each in reversed(task.attempts or ()) if each.role == AttemptRole.WORK), None)
    if task.wait:
        return TaskReturnReason(task.wait.reason, task.wait.outcome, last.cause if last else None, task.wait.until_ms)
    if last and last.outcome == AttemptOutcome.QUESTION and task.answers:
        answered = task.answers[-1]
        if answered.question.startswith(last.reason):  # the log links an answer to its attempt in no other way
            return ReturnedQuestionAnswered(answered.answer)
    if not task.reasons:
        return None
    if last and last.outcome == AttemptOutcome.INTERRUPTED and last.ended_ms == task.since_ms:
        return TaskReturnReason(task.reasons[-1], last.outcome, last.cause)
    return TaskReturnReason(task.reasons[-1])


def _derive_open_status(name: str, board: BoardSnapshot, workers: PresentWorkerPools | None) -> OpenStatus:
    task = board.tasks[name]
    after = task.waits_for(board.tasks)
    council = board.council
    workers = workers and members.add_council_members_to_workers(board, workers)
    if not after:
        if council and requires_unfilled_role(council, task):
            return NoMatchingMember(
                " and ".join(council.list_required_roles(task)), find_seat_required_by_task(council, task)
            )
        if workers and task.labels and not workers.has_pool_with_labels(task.labels):
            return NoMatchingWorker(task.labels)
        if first := scheduler.find_task_to_redo_first(board, name, workers):
            return WaitingForConflictingTask(first)
        if workers and not council and (kinds := workers.list_preferred_agent_kinds(task)):
            return ReservedForOtherAgentKinds(kinds, find_last_return_reason(task))
    if task.wait and task.has_given_up:
        merges = task.wait.until_merges - scheduler.count_finished_tasks(board)
        if after or merges > 0:
            return BlockedAfterGivingUp(task.wait.reason, after, merges)
    if after:
        return WaitingForDependencies(after)
    obstacle = council and council.find_claim_obstacle(name, task)
    return (
        WaitingForCouncilCycle(obstacle, find_last_return_reason(task))
        if obstacle
        else ReadyToClaim(find_last_return_reason(task))
    )


def _derive_submitted_status(name: str, board: BoardSnapshot) -> PlanProposed | InReview | ApprovedByCouncil:
    task = board.tasks[name]
    rules = board.rules
    council = board.council
    if task.goal and scheduler.find_wait(name, board) is TaskWait.PLAN_APPROVAL:
        return PlanProposed(task.goal.proposal)
    if council and council.is_submission_approved(task, rules):
        return ApprovedByCouncil()
    latest: dict[str, Attempt] = {}
    for each in task.attempts or ():
        if (each.role, each.number) == (AttemptRole.REVIEW, task.claims) and each.owner not in task.verdicts:
            latest.pop(each.owner, None)
            latest[each.owner] = each
    undecided = [each for each in latest.values() if each.outcome != AttemptOutcome.SUBMITTED]
    spent = budgets.task_spent(rules, task)
    needs_person = not scheduler.is_left_to_reviewers(name, board)
    lacks_reviewers = council is not None and council.lacks_reviewers(task, rules)
    return InReview(
        task.holds or (),
        undecided,
        spent,
        needs_person,
        explain_pending_push(task),
        task.is_withheld,
        lacks_reviewers,
    )


def _derive_accepted_status(name: str, board: BoardSnapshot, running: RunningCheck | None) -> AcceptedStatus:
    """Derive the status of an accepted task.

    A recorded delay takes precedence over the ``running`` check. A merger clears the delay before it starts a check, so
    if both exist, the merger that started the check has ended.
    """
    task = board.tasks[name]
    if task.goal and (task.goal.added or (task.brief and task.brief.is_accepted)):
        return GoalPlanned(task.goal.added)
    if task.pull_request and task.is_delivered:
        if not get_pull_request_dependencies(task):
            return AwaitingForgeMerge(task.pull_request.url)
        after = tuple(each.task for each in list_unmerged_dependencies(name, board.tasks))
        closed = tuple(each for each in after if has_closed_pull_request(board.tasks[each]))
        return AwaitingForgeMerge(task.pull_request.url, is_draft=True, after=after, closed=closed)
    if unpushed := explain_pending_push(task):
        return MergeDelayed(unpushed, UNPUSHED_REASON_CODE)
    if task.delay:
        return MergeDelayed(task.delay, task.delay_cause or None)
    if running and name in running.tasks:
        return BeingChecked(running)
    return QueuedForMerge() if task.commit else CompletedWithoutMerge()
