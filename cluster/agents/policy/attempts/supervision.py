"""What a person's steering and the budgets mean for agents: whether anything may begin, and what running ones must do.

    on the board                         new attempts and reviews     running ones
    the agents are paused                none begin                   finish
    they are paused with ``now``         none begin                   stop
    the project is on hold               none begin                   stop
    the day's budget is spent            none begin until 00:00 UTC   stop
    a task's budget is spent             none begin for that task     of that task stop
    a task is stopped or dropped         none begin for that task     of that task stop

Budgets count what the board knows, plus what the attempt itself has used and not yet reported. So an attempt stops at
its task's budget even while the cluster is away.
"""

from dataclasses import dataclass

from msgspec.structs import replace

from cluster.common.text import to_short_line
from swoosh import budgets
from swoosh.briefs import is_verification_outdated
from swoosh.client.tasks import Ending, FullBoardSnapshot
from swoosh.state import (
    Attempt,
    AttemptCause,
    AttemptOutcome,
    AttemptRole,
    BoardTask,
    Budget,
    TaskMessage,
    TaskState,
    Usage,
    UsageTotal,
)
from swoosh.status.issue_stops import find_forge_problem

BUDGET_STOP_GRACE_SECONDS = 3.0
"""An agent's program may keep running for this many seconds after a budget is spent.

Some programs report their usage just before they exit, when their work is already finished.
"""
STOPPED_WORK_SAVE_WAIT_MS = 20_000
"""After a person stops an attempt, the task's next attempt waits up to this many milliseconds for the stopped
attempt to save its work.
"""
UNREPORTED_USAGE_DIVISOR = 10
"""Limits how much usage running attempts may leave unreported.

Together, they may leave at most the remaining budget divided by this number.
"""
FOLLOW_UP_RUNS_MAX = 10
"""An attempt may run its agent again this many times, to pass on missed messages or to correct a plan."""
AGENTS_PAUSED_REASON = "the agents are paused"
_ANSWERABLE_OUTCOMES = (AttemptOutcome.QUESTION, AttemptOutcome.BLOCKED, AttemptOutcome.FAILED)


@dataclass(frozen=True, slots=True)
class RunBlocker:
    """Says why no attempt or review may begin, and what a person can do.

    If ``until_ms`` is set, runs may begin again at that time.
    """

    cause: AttemptCause
    reason: str
    until_ms: int | None = None


def find_run_blocker(snapshot: FullBoardSnapshot, now_ms: int) -> RunBlocker | None:
    """Return the hold, pause or spent daily budget that prevents new attempts and reviews, or None."""
    rules = snapshot.board.rules
    if hold := snapshot.board.hold:
        return RunBlocker(AttemptCause.PAUSE, hold.reason)
    if spent := budgets.day_spent(rules, snapshot.usage, now_ms):
        reason = f"{spent}; wait until 00:00 UTC, or raise it with `swoosh budget --day`"
        return RunBlocker(AttemptCause.BUDGET, reason, budgets.compute_next_day_start_ms(now_ms))
    return (
        RunBlocker(AttemptCause.PAUSE, f"{AGENTS_PAUSED_REASON}; `swoosh resume` lets them go on")
        if rules.paused
        else None
    )


# --- running attempts and reviews -------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class RunningAttempt:
    """Describes a running attempt or a running review.

    For a review, ``number`` identifies the attempt whose submission is reviewed.

    - ``usage`` is the total usage so far, whether reported or not.
    - ``messages`` is the number of the last message that the agent has received.
    - ``request`` is the board's number of the request that awaits an answer.
    """

    task: str
    number: int
    usage: Usage
    messages: int = 0
    request: int | None = None


@dataclass(frozen=True, slots=True)
class AttemptClaimLost:
    """Reports that an attempt no longer holds the claim on its task.

    ``is_stopped`` is true if a person ended the claim, and false if the claim's lease expired.
    """

    reason: str
    is_stopped: bool


@dataclass(frozen=True, slots=True)
class StopRunOrder:
    """Tells an attempt to stop its agent's program and to start no further run.

    The program gets ``grace_seconds`` to exit by itself. The stop does not count as a failed attempt.
    """

    cause: AttemptCause
    reason: str
    grace_seconds: float = 0.0

    @property
    def ending(self) -> Ending:
        """This is the "interrupted" outcome with which the stopped attempt ends."""
        return Ending(AttemptOutcome.INTERRUPTED, self.reason, self.cause)


@dataclass(frozen=True, slots=True)
class ForwardAnswer:
    """Tells an attempt to pass a person's answer on to its agent."""

    answer: str


@dataclass(frozen=True, slots=True)
class ForwardMessages:
    """Tells an attempt to pass a person's ``messages`` on to its agent."""

    messages: tuple[TaskMessage, ...]


def decide_attempt_action(
    snapshot: FullBoardSnapshot, running: RunningAttempt, now_ms: int
) -> AttemptClaimLost | StopRunOrder | ForwardAnswer | ForwardMessages | None:
    """Return the most urgent action for a running attempt, or None if the attempt just continues.

    ``snapshot`` must have been read after the attempt claimed its task.
    """
    task = snapshot.board.tasks[running.task]
    if lost := detect_lost_claim(task, running.number):
        return lost
    if wait := find_forge_problem(running.task, snapshot.board):
        return StopRunOrder(AttemptCause.PAUSE, wait.task_reason)
    if is_verification_outdated(task, snapshot.board.tasks):
        return StopRunOrder(AttemptCause.STOPPED, "the brief or its work has changed, and is verified later")
    if stop := _decide_pause_or_budget_stop(
        snapshot, task, budgets.growth(task.so_far or Usage(), running.usage), now_ms
    ):
        return stop
    if task.request and task.request.number == running.request and task.request.answer is not None:
        return ForwardAnswer(task.request.answer)
    messages = list_unread_messages(task, running.messages)
    return ForwardMessages(messages) if messages else None


def decide_whether_to_stop_review(
    snapshot: FullBoardSnapshot, running: RunningAttempt, reviewer: str, now_ms: int
) -> StopRunOrder | None:
    """Return an order to stop the running review by ``reviewer``, or None if the review may continue.

    A review may finish if the reviewer's own verdict is already on the board.
    """
    board = snapshot.board
    task = snapshot.board.tasks[running.task]
    is_approved = board.council is not None and board.council.is_submission_approved(task, board.rules)
    if (is_approved or (task.state, task.claims) != (TaskState.DONE, running.number)) and reviewer not in task.verdicts:
        why = "the task was dropped" if task.state == TaskState.DROPPED else "somebody else decided first"
        return StopRunOrder(AttemptCause.STOPPED, why)
    if wait := find_forge_problem(running.task, snapshot.board):
        return StopRunOrder(AttemptCause.PAUSE, wait.task_reason)
    return _decide_pause_or_budget_stop(snapshot, task, running.usage, now_ms)


def detect_lost_claim(task: BoardTask, number: int) -> AttemptClaimLost | None:
    """Return why attempt ``number`` has lost its claim on ``task``, or None if the attempt still holds the claim."""
    if (task.state, task.claims) == (TaskState.CLAIMED, number):
        return None
    ended = next((each for each in _list_work_attempts(task) if each.number == number), None)
    if ended is None or ended.cause != AttemptCause.STOPPED:
        return AttemptClaimLost("its claim has ended", is_stopped=False)
    verb = {"DROPPED": "dropped", "MERGED": "merged"}.get(task.state, "stopped")
    return AttemptClaimLost(f"a person has {verb} it: {to_short_line(ended.reason)}", is_stopped=True)


def _decide_pause_or_budget_stop(
    snapshot: FullBoardSnapshot, task: BoardTask, unreported: Usage, now_ms: int
) -> StopRunOrder | None:
    rules = snapshot.board.rules
    more = UsageTotal(unreported)
    if hold := snapshot.board.hold:
        return StopRunOrder(AttemptCause.PAUSE, hold.reason)
    if rules.paused and rules.paused.now:
        return StopRunOrder(AttemptCause.PAUSE, AGENTS_PAUSED_REASON)
    spent = None
    if rules.task_budget:
        spent = budgets.task_spent(rules, replace(task, used=budgets.summed([task.used or UsageTotal(), more])))
    if rules.day_budget and not spent:
        spent = budgets.day_spent(rules, budgets.with_use(snapshot.usage, more, now_ms), now_ms)
    return StopRunOrder(AttemptCause.BUDGET, spent, BUDGET_STOP_GRACE_SECONDS) if spent else None


def is_usage_report_due(snapshot: FullBoardSnapshot, name: str, unreported: Usage, now_ms: int) -> bool:
    """Return whether an attempt at the task ``name`` should report its usage now, before its next regular heartbeat.

    The less budget is left, the sooner a report is due. So no budget runs out because of unreported usage.
    """
    board = snapshot.board
    task_budget = board.rules.task_budget
    day_budget = board.rules.day_budget
    if task_budget and _is_unreported_usage_significant(
        task_budget, budgets.get_usage_since_budget_reset(board.tasks[name]), unreported, 1
    ):
        return True
    if not day_budget:
        return False
    today = budgets.get_day_usage(snapshot.usage, now_ms).usage
    return _is_unreported_usage_significant(day_budget, today, unreported, board.count_in(TaskState.CLAIMED))


def _is_unreported_usage_significant(budget: Budget, used: Usage, unreported: Usage, attempts: int) -> bool:
    figures = (
        (budget.tokens, used.tokens, unreported.tokens),
        (budget.cost_micros, used.cost_micros, unreported.cost_micros),
    )
    return any(
        limit and more and more * attempts * UNREPORTED_USAGE_DIVISOR >= limit - (known or 0)
        for limit, known, more in figures
    )


# --- messages ---------------------------------------------------------------------------------------------------------


def list_unread_messages(task: BoardTask, read: int) -> tuple[TaskMessage, ...]:
    """Return the task's messages whose number is higher than ``read``."""
    return tuple(each for each in task.messages or () if each.number > read)


def can_message_change_outcome(ending: Ending) -> bool:
    """Return whether a message that the agent has missed could change the attempt's outcome, ``ending``.

    If so, another run is worth its cost.

    A person's message may answer a question or help with a failure. It cannot lift a usage limit, so in that case the
    message waits for the next attempt.
    """
    return ending.outcome in _ANSWERABLE_OUTCOMES


def decide_stop_for_run_limit(runs: int) -> StopRunOrder | None:
    """Return a stop order if an attempt has had more ``runs`` of its agent than are allowed, or else None.

    Unread messages are not lost, because the task's next attempt begins with all messages.
    """
    if runs <= FOLLOW_UP_RUNS_MAX:
        return None
    return StopRunOrder(AttemptCause.STOPPED, f"new messages kept coming, and it was not finished after {runs} runs")


# --- after a stop -----------------------------------------------------------------------------------------------------


def must_wait_for_previous_agent_to_save(task: BoardTask, principal: str, now_ms: int) -> bool:
    """Return whether the agent ``principal`` should delay opening its workspace, because the task's previous agent is
    still saving its work.

    Stopping an attempt ends its claim at once. The stopped agent then saves its work on a branch, and finally adds the
    base commit to the record of its attempt.
    """
    return any(
        last.cause == AttemptCause.STOPPED
        and not last.base
        and last.owner != principal
        and task.is_written_by(last.owner)
        and now_ms < last.ended_ms + STOPPED_WORK_SAVE_WAIT_MS
        for last in _list_work_attempts(task)[-1:]
    )


def _list_work_attempts(task: BoardTask) -> list[Attempt]:
    return [each for each in task.attempts or () if each.role == AttemptRole.WORK]
