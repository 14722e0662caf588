"""How a task appears wherever it is listed, and what a person can do with it."""

from __future__ import annotations

from collections.abc import Iterator
from enum import StrEnum

import msgspec

from cluster.agents.policy import status
from cluster.agents.policy.goals import PRIORITIES, awaited_proposal, is_planned
from cluster.agents.policy.queue_status import counted
from cluster.agents.policy.revert import is_reverted
from cluster.agents.policy.scheduling import merges
from cluster.agents.policy.text import short_line
from cluster.agents.policy.usage import Used, used_by
from cluster.agents.policy.views.source import Activity, Source
from cluster.agents.policy.views.wording import why_waiting
from swoosh.client.check_status import CheckStatus, check_status
from swoosh.state import PRIORITY_NORMAL, AttemptOutcome, BoardTask, RequestKind, TaskState, WaitCause

TITLE_CHARS = 200
_BADGE_CHARS = 36


class Action(StrEnum):
    """What a person can do. The values are the names in ``POST local/actions/NAME``."""

    ANSWER = "answer"
    ANSWER_REQUEST = "answer-request"
    APPROVE = "approve"
    REJECT = "reject"
    MESSAGE = "message"
    EDIT = "edit"
    STOP = "stop"
    RETRY = "retry"
    DROP = "drop"
    ADD = "add"
    BUDGETS = "budgets"
    PAUSE = "pause"
    RESUME = "resume"


class Tone(StrEnum):
    """The colour in which something is shown."""

    NEUTRAL = "neutral"
    ACTIVE = "active"
    SUCCESS = "success"
    WARNING = "warning"
    DANGER = "danger"


class Badge(msgspec.Struct, frozen=True):
    """A word or two, in a colour."""

    text: str
    tone: Tone = Tone.NEUTRAL


class TaskLink(msgspec.Struct, frozen=True):
    """A task that something refers to. ``status`` words its ``state``."""

    id: str
    title: str
    state: str
    status: Badge


class Card(TaskLink, frozen=True, kw_only=True):
    """A task on the board.

    Attributes:
        since_ms: when it came into its state.
        agent: who works on it, or has submitted it.
        line: why it waits, or what its agent does.
        badges: what else is worth a look, such as failed tries.
        used: None if no agent has run on it.
    """

    since_ms: int
    agent: str | None
    line: str | None
    badges: list[Badge]
    used: Used | None


_STATUSES = {
    TaskState.OPEN: Badge("Open"),
    TaskState.CLAIMED: Badge("In progress", Tone.ACTIVE),
    TaskState.DONE: Badge("In review", Tone.WARNING),
    TaskState.ACCEPTED: Badge("Accepted", Tone.SUCCESS),
    TaskState.MERGED: Badge("Merged", Tone.SUCCESS),
    TaskState.STUCK: Badge("Stuck", Tone.DANGER),
    TaskState.DROPPED: Badge("Dropped"),
}
_STUCK_STATUSES: dict[str, Badge] = {
    AttemptOutcome.QUESTION: Badge("Question", Tone.WARNING),
    WaitCause.BUDGET: Badge("Over budget", Tone.DANGER),
    WaitCause.STOPPED: Badge("Stopped", Tone.WARNING),
    WaitCause.DECLINED: Badge("Declined", Tone.WARNING),
}


def link(name: str, source: Source) -> TaskLink:
    """The id, title and status of a task."""
    task = source.board.tasks[name]
    return TaskLink(name, short_line(task.title, TITLE_CHARS), task.state, _status(name, source))


def card(name: str, source: Source) -> Card:
    """The card of a task."""
    task = source.board.tasks[name]
    return Card(
        *msgspec.structs.astuple(link(name, source)),
        since_ms=task.since_ms,
        agent=short_line(task.agent) or None,
        line=_line(name, source),
        badges=list(_badges(name, source)),
        used=used_by(task) if task.claims else None,
    )


def _status(name: str, source: Source) -> Badge:
    task = source.board.tasks[name]
    if request := task.open_request:
        return Badge("Needs permission" if request.kind == RequestKind.PERMISSION else "Question", Tone.WARNING)
    if awaited_proposal(task):
        return Badge("Plan to review", Tone.WARNING)
    if is_planned(task):
        return Badge("Planned", Tone.SUCCESS)
    if task.is_delivered:
        return Badge("Pull request", Tone.SUCCESS)
    if task.goal and task.state == TaskState.CLAIMED:
        return Badge("Planning", Tone.ACTIVE)
    if task.state == TaskState.STUCK and task.wait and task.wait.outcome in _STUCK_STATUSES:
        return _STUCK_STATUSES[task.wait.outcome]
    if task.state == TaskState.OPEN and task.waits_for(source.board.tasks):
        return Badge("Waiting")
    if task.state == TaskState.MERGED and is_reverted(name, source.board.tasks):
        return Badge("Reverted")
    return _STATUSES[TaskState(task.state)]


def _line(name: str, source: Source) -> str | None:
    task = source.board.tasks[name]
    if task.goal and is_planned(task):
        added = [source.board.tasks[each] for each in task.goal.added]
        return f"{sum(each.is_finished for each in added)} of {counted(len(added), 'task')} finished"
    if why := why_waiting(name, source):
        return why
    for agent in source.agents:
        if agent.task == name and (agent.activity, task.state) == (Activity.REVIEWING, TaskState.DONE):
            return short_line(f"{agent.name} reviews it")
        if agent.task == name and (agent.activity, task.state) == (Activity.WORKING, TaskState.CLAIMED):
            return short_line(agent.detail or task.note) or None
    return short_line(task.note) or None if task.state != TaskState.MERGED else None


def _badges(name: str, source: Source) -> Iterator[Badge]:
    board = source.board
    task, rules = board.tasks[name], board.rules
    if task.state == TaskState.MERGED and (checked := check_status(task)) is not CheckStatus.CHECKED:
        is_doubtful = rules.check and checked is not CheckStatus.AT_FORGE
        yield Badge(checked.capitalize(), Tone.WARNING if is_doubtful else Tone.NEUTRAL)
    if task.goal:
        yield Badge("Goal", Tone.ACTIVE)
    if task.added_by:
        yield Badge(short_line(f"Added by {source.name_of(task.added_by)}", _BADGE_CHARS))
    if task.is_finished or awaited_proposal(task):
        return
    if priority := priority_badge(task.effective_priority):
        yield priority
    if task.state == TaskState.DONE and task.holds:
        yield Badge("Held", Tone.WARNING)
    if task.state == TaskState.DONE and rules.approvals > 1:
        yield Badge(f"{len(task.verdicts)} of {rules.approvals} approvals")
    if task.wait and task.wait.outcome == AttemptOutcome.CONFLICT:
        yield Badge("Conflict", Tone.WARNING)
    blocked = task.wait if task.wait and task.wait.outcome == AttemptOutcome.BLOCKED else None
    if blocked and (blocked.until_merges > merges(board) or task.waits_for(board.tasks)):
        yield Badge("Blocked", Tone.WARNING)
    if task.failures:
        yield Badge(f"Failed {task.failures} of {max(rules.tries, task.failures)} tries", Tone.WARNING)
    if unread := status.unread_messages(task):
        yield Badge(unread)
    yield from (Badge(short_line(label)) for label in task.labels or ())
    if task.outside:
        yield Badge("Outside text")


def priority_badge(priority: int) -> Badge | None:
    """None for the normal priority."""
    if priority == PRIORITY_NORMAL or not 0 <= priority < len(PRIORITIES):
        return None
    tone = Tone.WARNING if priority < PRIORITY_NORMAL else Tone.NEUTRAL
    return Badge(f"{PRIORITIES[priority].capitalize()} priority", tone)


def actions_for(task: BoardTask) -> list[Action]:
    """The actions that the statechart accepts for a task in its state, the most likely one first."""
    match task.state:
        case TaskState.OPEN:
            return [Action.EDIT, Action.MESSAGE, Action.STOP, Action.DROP]
        case TaskState.CLAIMED:
            return [*([Action.ANSWER_REQUEST] if task.open_request else []), Action.MESSAGE, Action.STOP, Action.DROP]
        case TaskState.STUCK:
            answer = [] if status.question(task) is None else [Action.ANSWER]
            return [*answer, Action.RETRY, Action.EDIT, Action.MESSAGE, Action.DROP]
        case TaskState.DONE:
            return [Action.APPROVE, Action.REJECT, Action.RETRY, Action.DROP]
        case TaskState.ACCEPTED:
            return [Action.RETRY, Action.DROP]
        case _:
            return [Action.RETRY]
