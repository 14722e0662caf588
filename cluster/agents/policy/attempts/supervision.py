"""What a person's steering and the budgets mean for agents: whether anything may begin, and what running ones must do.

    on the board                         new attempts and reviews     running ones
    the agents are paused                none begin                   finish
    they are paused with ``now``         none begin                   stop
    the day's budget is spent            none begin until 00:00 UTC   stop
    a task's budget is spent             none begin for that task     of that task stop
    a task is stopped or dropped         none begin for that task     of that task stop

Budgets count what the board knows, plus what the attempt itself has used and not yet reported. So an attempt stops at
its task's budget even while the cluster is away.
"""

from __future__ import annotations

from dataclasses import dataclass

from msgspec.structs import replace

from cluster.agents.policy.text import short_line
from swoosh import budgets
from swoosh.client.tasks import Ending, Snapshot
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

LAST_REPORT_SECONDS = 3.0
"""How long a program may go on once a budget is spent. Some report their usage just before they exit, with their work
finished."""
SAVE_WAIT_MS = 20_000
"""How long after a stop the next attempt waits for the stopped one to save its work."""
UNREPORTED_PART = 10
"""Running attempts together keep at most one part in so many of what is left of a budget to themselves."""
FOLLOW_UPS_MAX = 10
"""How many further runs one attempt may have, for missed messages and for corrections of a plan."""
PAUSED = "the agents are paused"
_ANSWERABLE = (AttemptOutcome.QUESTION, AttemptOutcome.BLOCKED, AttemptOutcome.FAILED)


@dataclass(frozen=True, slots=True)
class Hold:
    """Why no attempt and no review may begin, and what a person can do. It ends by itself at ``until_ms``, if ever."""

    cause: AttemptCause
    reason: str
    until_ms: int | None = None


def hold(snapshot: Snapshot, now_ms: int) -> Hold | None:
    """Why nothing may begin now. None if agents may work."""
    rules = snapshot.board.rules
    if spent := budgets.day_spent(rules, snapshot.usage, now_ms):
        reason = f"{spent}; wait until 00:00 UTC, or raise it with `swoosh budget --day`"
        return Hold(AttemptCause.BUDGET, reason, budgets.next_day_ms(now_ms))
    return Hold(AttemptCause.PAUSE, f"{PAUSED}; `swoosh resume` lets them go on") if rules.paused else None


# --- running attempts and reviews -------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Running:
    """A running attempt at a task, or a review of the submission that attempt ``number`` has made.

    Attributes:
        usage: all that it has used, reported or not.
        messages: the number of the last message that its agent has had.
        request: the board's number for the request whose answer it waits for.
    """

    task: str
    number: int
    usage: Usage
    messages: int = 0
    request: int | None = None


@dataclass(frozen=True, slots=True)
class Lost:
    """The attempt no longer has its claim. ``is_stopped``: a person has ended it, and not its lease."""

    reason: str
    is_stopped: bool


@dataclass(frozen=True, slots=True)
class Stop:
    """Stop the program, unless it ends by itself within ``grace_seconds``, and start no other. That costs no try."""

    cause: AttemptCause
    reason: str
    grace_seconds: float = 0.0

    @property
    def ending(self) -> Ending:
        """The outcome of the attempt."""
        return Ending(AttemptOutcome.INTERRUPTED, self.reason, self.cause)


@dataclass(frozen=True, slots=True)
class Answer:
    """Pass on a person's answer to the agent's request."""

    answer: str


@dataclass(frozen=True, slots=True)
class Tell:
    """Pass on these messages."""

    messages: tuple[TaskMessage, ...]


def for_attempt(snapshot: Snapshot, running: Running, now_ms: int) -> Lost | Stop | Answer | Tell | None:
    """The most urgent thing that an attempt must do; None if it just goes on. ``snapshot`` is newer than its claim."""
    task = snapshot.board.tasks[running.task]
    if lost := why_lost(task, running.number):
        return lost
    if stop := _why_stop(snapshot, task, budgets.growth(task.so_far or Usage(), running.usage), now_ms):
        return stop
    if task.request and task.request.number == running.request and task.request.answer is not None:
        return Answer(task.request.answer)
    messages = unread(task, running.messages)
    return Tell(messages) if messages else None


def for_review(snapshot: Snapshot, running: Running, reviewer: str, now_ms: int) -> Stop | None:
    """Why the review by the principal ``reviewer`` must stop. One whose command has signed its verdict may finish."""
    board, task = snapshot.board, snapshot.board.tasks[running.task]
    is_approved = board.council is not None and board.council.is_approved(task, board.rules)
    if (is_approved or (task.state, task.claims) != (TaskState.DONE, running.number)) and reviewer not in task.verdicts:
        why = "the task was dropped" if task.state == TaskState.DROPPED else "somebody else decided first"
        return Stop(AttemptCause.STOPPED, why)
    return _why_stop(snapshot, task, running.usage, now_ms)


def why_lost(task: BoardTask, number: int) -> Lost | None:
    """Why attempt ``number`` no longer has its task. None if it has."""
    if (task.state, task.claims) == (TaskState.CLAIMED, number):
        return None
    ended = next((each for each in _work(task) if each.number == number), None)
    if ended is None or ended.cause != AttemptCause.STOPPED:
        return Lost("its claim has ended", is_stopped=False)
    verb = {"DROPPED": "dropped", "MERGED": "merged"}.get(task.state, "stopped")
    return Lost(f"a person has {verb} it: {short_line(ended.reason)}", is_stopped=True)


def _why_stop(snapshot: Snapshot, task: BoardTask, unreported: Usage, now_ms: int) -> Stop | None:
    rules, more = snapshot.board.rules, UsageTotal(unreported)
    if rules.paused and rules.paused.now:
        return Stop(AttemptCause.PAUSE, PAUSED)
    spent = None
    if rules.task_budget:
        spent = budgets.task_spent(rules, replace(task, used=budgets.summed([task.used or UsageTotal(), more])))
    if rules.day_budget and not spent:
        spent = budgets.day_spent(rules, budgets.with_use(snapshot.usage, more, now_ms), now_ms)
    return Stop(AttemptCause.BUDGET, spent, LAST_REPORT_SECONDS) if spent else None


def is_usage_due(snapshot: Snapshot, name: str, unreported: Usage, now_ms: int) -> bool:
    """Whether an attempt at the task ``name`` should report this usage now, and not with its next regular heartbeat.

    The less is left of a budget, the sooner that is. So no budget runs out on usage that agents keep to themselves.
    """
    board = snapshot.board
    task_budget, day_budget = board.rules.task_budget, board.rules.day_budget
    if task_budget and _matters(task_budget, budgets.counted(board.tasks[name]), unreported, 1):
        return True
    if not day_budget:
        return False
    today = budgets.used_on(snapshot.usage, now_ms).usage
    return _matters(day_budget, today, unreported, board.count_in(TaskState.CLAIMED))


def _matters(budget: Budget, used: Usage, unreported: Usage, attempts: int) -> bool:
    figures = (
        (budget.tokens, used.tokens, unreported.tokens),
        (budget.cost_micros, used.cost_micros, unreported.cost_micros),
    )
    return any(
        limit and more and more * attempts * UNREPORTED_PART >= limit - (known or 0) for limit, known, more in figures
    )


# --- messages ---------------------------------------------------------------------------------------------------------


def unread(task: BoardTask, read: int) -> tuple[TaskMessage, ...]:
    """The messages after the one with the number ``read``."""
    return tuple(each for each in task.messages or () if each.number > read)


def may_be_answered(ending: Ending) -> bool:
    """Whether a message that the agent has missed may change this outcome, so that a follow-up run is worth its cost.

    It may answer a question, or help with what failed. It cannot lift a limit: then it waits for the next attempt.
    """
    return ending.outcome in _ANSWERABLE


def why_no_follow_up(runs: int) -> Stop | None:
    """Why an attempt that has had so many runs gets no further one. The next attempt begins with all messages."""
    if runs <= FOLLOW_UPS_MAX:
        return None
    return Stop(AttemptCause.STOPPED, f"new messages kept coming, and it was not finished after {runs} runs")


# --- after a stop -----------------------------------------------------------------------------------------------------


def awaits_stopped_work(task: BoardTask, principal: str, now_ms: int) -> bool:
    """Whether the agent ``principal`` should wait with its workspace, since the agent before it is still saving.

    A stop ends a claim at once. The stopped agent then puts its work on a branch, and last completes its record
    with the base commit.
    """
    return any(
        last.cause == AttemptCause.STOPPED
        and not last.base
        and last.owner != principal
        and task.is_written_by(last.owner)
        and now_ms < last.ended_ms + SAVE_WAIT_MS
        for last in _work(task)[-1:]
    )


def _work(task: BoardTask) -> list[Attempt]:
    return [each for each in task.attempts or () if each.role == AttemptRole.WORK]
