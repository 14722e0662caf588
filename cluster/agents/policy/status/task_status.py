"""What a task is doing or waiting for, as one typed value.

The log keeps a task as flat fields, some of which outlive the state in which they were set. Only this module works out
what they mean for a person. Views match on the result: task_wording.py words it, and views/needs.py says what it needs.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from msgspec import Struct

from cluster.agents.policy.scheduling import scheduler
from cluster.agents.policy.scheduling.routing import Workers
from cluster.agents.policy.submissions.unpushed import UNPUSHED, waiting_text
from cluster.agents.policy.tasks.revert import is_reverted
from cluster.agents.policy.tasks.unmerged_dependencies import (
    has_closed_request,
    recorded_dependencies,
    unmerged_dependencies,
)
from swoosh import budgets
from swoosh.client.check_status import CheckStatus, check_status
from swoosh.removed_tasks import removal_text
from swoosh.state import (
    AgentRequest,
    Attempt,
    AttemptOutcome,
    AttemptRole,
    BoardTask,
    ProposedTask,
    RunningCheck,
    TaskRules,
    TaskState,
)

if TYPE_CHECKING:
    from swoosh.client.tasks import Seen


class Returned(Struct, frozen=True):
    """Why a task came back from an agent, a reviewer or the merger. The codes are set if it has cost no try."""

    reason: str
    outcome: str | None = None
    cause: str | None = None
    until_ms: int = 0


class Answered(Struct, frozen=True):
    """The task came back with a question, which a person has answered."""

    answer: str


class Ready(Struct, frozen=True):
    """An agent can take it now. ``last`` is None if it is new."""

    last: Returned | Answered | None


class After(Struct, frozen=True):
    """These tasks must be finished first."""

    tasks: list[str]


class Blocked(Struct, frozen=True):
    """Its agent gave up. It waits for the tasks ``after``, or else until ``merges`` more are finished."""

    reason: str
    after: list[str]
    merges: int


class NoWorker(Struct, frozen=True):
    """No worker that is present has its labels."""

    labels: tuple[str, ...]


class RedoneAfter(Struct, frozen=True):
    """Another task has conflicted in the same files, and is redone first."""

    task: str


class LeftToOthers(Struct, frozen=True):
    """It has failed, and is left to these kinds of agents for a while."""

    kinds: list[str]
    last: Returned | Answered | None


class Working(Struct, frozen=True):
    """An agent works on it, or plans it if it is a goal."""

    is_planning: bool


class Asking(Struct, frozen=True):
    """Its agent is running, and waits for an answer or a permission."""

    request: AgentRequest


class Asked(Struct, frozen=True):
    """Its attempt has ended with a question."""

    question: str


class OutOfTries(Struct, frozen=True):
    """It has failed too often."""

    failures: int
    last: Returned | Answered | None


class Stuck(Struct, frozen=True):
    """It waits for a retry. ``code`` is a ``WaitCause``, or a value that a newer statechart has added."""

    code: str
    reason: str


class PlanProposed(Struct, frozen=True):
    """A goal whose plan waits for a person's verdict."""

    tasks: tuple[ProposedTask, ...]


class InReview(Struct, frozen=True):
    """Its submission awaits verdicts.

    Attributes:
        holds: why only a person may approve it.
        undecided: the latest review by each reviewer who came to no verdict, oldest first.
        budget_spent: what it has used, if that leaves nothing for a review.
        needs_person: no agent will review it, even if reviewers are present.
        unpushed: where it is and why, if it waits for its push. With ``is_withheld``, that needs an operator's word.
    """

    holds: tuple[str, ...]
    undecided: list[Attempt]
    budget_spent: str | None
    needs_person: bool
    unpushed: str | None = None
    is_withheld: bool = False


class Queued(Struct, frozen=True):
    """It is accepted, and waits for its turn in the merge queue."""


class Checking(Struct, frozen=True):
    """It is part of the running check."""

    check: RunningCheck


class Delayed(Struct, frozen=True):
    """It is accepted, but the merger cannot go on with it. ``code`` is a ``Problem``; older mergers give none."""

    reason: str
    code: str | None


class Delivered(Struct, frozen=True):
    """Its pull request waits for people at the forge.

    A draft has the work of other tasks, and waits for those in ``after``, or else for its rebuild. ``closed`` are
    those among them whose requests were closed.
    """

    url: str
    is_draft: bool = False
    after: tuple[str, ...] = ()
    closed: tuple[str, ...] = ()


class Planned(Struct, frozen=True):
    """A goal whose plan was accepted, and has added these tasks."""

    added: tuple[str, ...]


class Completed(Struct, frozen=True):
    """It is accepted, and has no commit to merge."""


class Merged(Struct, frozen=True):
    """Its work has reached the target. ``is_altered``: people have changed it in its pull request."""

    commit: str
    check: CheckStatus
    is_reverted: bool
    is_altered: bool = False


class Dropped(Struct, frozen=True):
    """Nobody wants it any more."""

    reason: str


class Removed(Struct, frozen=True):
    """It has been finished for longer than the retention period. ``text`` says how it has ended."""

    text: str


Open = Ready | After | Blocked | NoWorker | RedoneAfter | LeftToOthers
AwaitsInput = Asking | Asked | OutOfTries | Stuck
Accepted = Queued | Checking | Delayed | Delivered | Planned | Completed
TaskStatus = Open | Working | AwaitsInput | PlanProposed | InReview | Accepted | Merged | Dropped | Removed


def status_of(
    name: str, board: Seen, running: RunningCheck | None = None, workers: Workers | None = None
) -> TaskStatus:
    """The status of a task. ``running`` is the check that runs now, and ``workers`` are those present, if known."""
    task = board.tasks[name]
    if task.removed:
        return Removed(removal_text(name, task))
    match task.state:
        case TaskState.OPEN:
            return _open(name, board, workers)
        case TaskState.CLAIMED | TaskState.STUCK:
            return awaited_input(task) or Working(bool(task.goal))
        case TaskState.DONE:
            return _submitted(task, board.rules)
        case TaskState.ACCEPTED:
            return _accepted(name, board, running)
        case TaskState.MERGED:
            return Merged(task.merged, check_status(task), is_reverted(name, board.tasks), is_altered(task))
        case _:
            return Dropped(task.note)


def is_altered(task: BoardTask) -> bool:
    """Whether the forge has merged another change than the one that was approved in SWOOSH."""
    return bool(task.pull_request and task.pull_request.altered)


def awaited_input(task: BoardTask) -> AwaitsInput | None:
    """The status of a task that waits for an answer or a retry. This part of ``status_of`` needs no board."""
    if task.state != TaskState.STUCK:
        return Asking(request) if task.state == TaskState.CLAIMED and (request := task.open_request) else None
    if not task.wait:
        return OutOfTries(task.failures, last_return(task))
    code, reason = task.wait.outcome, task.wait.reason
    return Asked(reason) if code == AttemptOutcome.QUESTION else Stuck(code, reason)


def waits_for_person(status: TaskStatus) -> bool:
    """Whether only a person's answer, verdict or retry can move the task on, whichever agents are present."""
    return status.needs_person if isinstance(status, InReview) else isinstance(status, AwaitsInput | PlanProposed)


def last_return(task: BoardTask) -> Returned | Answered | None:
    """What last happened to an open or stuck task. None if it is new."""
    last = next((each for each in reversed(task.attempts or ()) if each.role == AttemptRole.WORK), None)
    if task.wait:
        return Returned(task.wait.reason, task.wait.outcome, last.cause if last else None, task.wait.until_ms)
    if last and last.outcome == AttemptOutcome.QUESTION and task.answers:
        answered = task.answers[-1]
        if answered.question.startswith(last.reason):  # the log links an answer to its attempt in no other way
            return Answered(answered.answer)
    if not task.reasons:
        return None
    if last and last.outcome == AttemptOutcome.INTERRUPTED and last.ended_ms == task.since_ms:
        return Returned(task.reasons[-1], last.outcome, last.cause)
    return Returned(task.reasons[-1])


def _open(name: str, board: Seen, workers: Workers | None) -> Open:
    task = board.tasks[name]
    after = task.waits_for(board.tasks)
    if not after:
        if workers and task.labels and not workers.have(task.labels):
            return NoWorker(task.labels)
        if first := scheduler.redone_after(board, name, workers):
            return RedoneAfter(first)
        if workers and (kinds := workers.left_to(task)):
            return LeftToOthers(kinds, last_return(task))
    if task.wait and task.wait.outcome == AttemptOutcome.BLOCKED:
        merges = task.wait.until_merges - scheduler.merges(board)
        if after or merges > 0:
            return Blocked(task.wait.reason, after, merges)
    return After(after) if after else Ready(last_return(task))


def _submitted(task: BoardTask, rules: TaskRules) -> PlanProposed | InReview:
    if task.goal and task.goal.proposal:
        return PlanProposed(task.goal.proposal)
    latest: dict[str, Attempt] = {}
    for each in task.attempts or ():
        if (each.role, each.number) == (AttemptRole.REVIEW, task.claims) and each.owner not in task.verdicts:
            latest.pop(each.owner, None)
            latest[each.owner] = each
    undecided = [each for each in latest.values() if each.outcome != AttemptOutcome.SUBMITTED]
    spent = budgets.task_spent(rules, task)
    needs_person = scheduler.needs_a_person(task, rules)
    return InReview(task.holds or (), undecided, spent, needs_person, waiting_text(task), task.is_withheld)


def _accepted(name: str, board: Seen, running: RunningCheck | None) -> Accepted:
    """A delay goes before a check: a merger clears it before it checks, so the check's merger must have ended since."""
    task = board.tasks[name]
    if task.goal and task.goal.added:
        return Planned(task.goal.added)
    if task.pull_request and task.is_delivered:
        if not recorded_dependencies(task):
            return Delivered(task.pull_request.url)
        after = tuple(each.task for each in unmerged_dependencies(name, board.tasks))
        closed = tuple(each for each in after if has_closed_request(board.tasks[each]))
        return Delivered(task.pull_request.url, is_draft=True, after=after, closed=closed)
    if unpushed := waiting_text(task):
        return Delayed(unpushed, UNPUSHED)
    if task.delay:
        return Delayed(task.delay, task.delay_cause or None)
    if running and name in running.tasks:
        return Checking(running)
    return Queued() if task.commit else Completed()
