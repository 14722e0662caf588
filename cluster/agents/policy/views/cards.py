"""How a task appears wherever it is listed, and what a person can do with it."""

from __future__ import annotations

from collections.abc import Iterator
from enum import StrEnum

import msgspec

from cluster.agents.policy.plans.goals import PRIORITIES
from cluster.agents.policy.status import task_wording
from cluster.agents.policy.status.result import reasons_to_read
from cluster.agents.policy.status.task_status import (
    After,
    Asked,
    Asking,
    Blocked,
    Delivered,
    InReview,
    Merged,
    Planned,
    PlanProposed,
    Ready,
    RedoneAfter,
    Returned,
    Stuck,
    Working,
    awaited_input,
)
from cluster.agents.policy.status.usage import Used, used_by
from cluster.agents.policy.text import counted, short_line
from cluster.agents.policy.views.source import Activity, Source
from cluster.agents.policy.views.wording import why_waiting
from swoosh.client.check_status import CheckStatus
from swoosh.state import PRIORITY_NORMAL, AttemptOutcome, BoardTask, RequestKind, TaskState, WaitCause

TITLE_CHARS = 200
_BADGE_CHARS = 36


class Action(StrEnum):
    """What a person can do. The values are the names in ``POST local/actions/NAME``."""

    ANSWER = "answer"
    ANSWER_REQUEST = "answer-request"
    ALLOW_PUSH = "allow-push"
    APPROVE = "approve"
    REJECT = "reject"
    MESSAGE = "message"
    EDIT = "edit"
    STOP = "stop"
    RETRY = "retry"
    DROP = "drop"
    REVERT = "revert"
    FOLLOW_UP = "follow-up"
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
    match source.status(name):
        case Asking(request) if request.kind == RequestKind.PERMISSION:
            return Badge("Needs permission", Tone.WARNING)
        case Asking() | Asked():
            return Badge("Question", Tone.WARNING)
        case Stuck(code):
            by_person = code in (WaitCause.STOPPED, WaitCause.DECLINED)
            return Badge(task_wording.stuck_text(code).capitalize(), Tone.WARNING if by_person else Tone.DANGER)
        case PlanProposed():
            return Badge("Plan to review", Tone.WARNING)
        case Planned():
            return Badge("Planned", Tone.SUCCESS)
        case Delivered():
            return Badge("Pull request", Tone.SUCCESS)
        case Working(is_planning=True):
            return Badge("Planning", Tone.ACTIVE)
        case After(after) | Blocked(after=after) if after:
            return Badge("Waiting")
        case Merged(is_reverted=True):
            return Badge("Reverted")
        case _:
            return _STATUSES[TaskState(source.board.tasks[name].state)]


def _line(name: str, source: Source) -> str | None:
    task = source.board.tasks[name]
    if isinstance(found := source.status(name), Planned):
        added = [source.board.tasks[each] for each in found.added]
        return f"{sum(each.is_finished for each in added)} of {counted(len(added), 'task')} finished"
    if why := why_waiting(found, source):
        return why
    for agent in source.agents:
        if agent.task == name and (agent.activity, task.state) == (Activity.REVIEWING, TaskState.DONE):
            return short_line(f"{agent.name} reviews it")
        if agent.task == name and (agent.activity, task.state) == (Activity.WORKING, TaskState.CLAIMED):
            return short_line(agent.detail or task.note) or None
    return short_line(task.note) or None if task.state != TaskState.MERGED else None


def _badges(name: str, source: Source) -> Iterator[Badge]:
    task, rules, found = source.board.tasks[name], source.board.rules, source.status(name)
    if isinstance(found, Merged) and found.is_altered:
        yield Badge("Altered at the forge", Tone.WARNING)
    elif isinstance(found, Merged) and found.check is not CheckStatus.CHECKED:
        is_doubtful = rules.check and found.check is not CheckStatus.AT_FORGE
        yield Badge(found.check.capitalize(), Tone.WARNING if is_doubtful else Tone.NEUTRAL)
    if task.state in (TaskState.DONE, TaskState.ACCEPTED, TaskState.MERGED) and (reasons := reasons_to_read(task)):
        yield Badge(counted(len(reasons), "finding"), Tone.DANGER if reasons[0].serious else Tone.NEUTRAL)
    if task.goal:
        yield Badge("Goal", Tone.ACTIVE)
    if task.added_by:
        yield Badge(short_line(f"Added by {source.name_of(task.added_by)}", _BADGE_CHARS))
    if task.is_finished or isinstance(found, PlanProposed):
        return
    if priority := priority_badge(task.effective_priority):
        yield priority
    if task.awaited_push:
        yield Badge("Not pushed", Tone.WARNING)
    match found:
        case InReview(holds) if holds:
            yield Badge("Held", Tone.WARNING)
        case Ready(Returned(outcome=AttemptOutcome.CONFLICT)) | RedoneAfter():
            yield Badge("Conflict", Tone.WARNING)
        case Blocked():
            yield Badge("Blocked", Tone.WARNING)
        case _:
            pass
    if isinstance(found, InReview) and rules.approvals > 1:
        yield Badge(f"{len(task.verdicts)} of {rules.approvals} approvals")
    if task.failures:
        yield Badge(f"Failed {task.failures} of {max(rules.tries, task.failures)} tries", Tone.WARNING)
    if unread := task_wording.unread_messages(task):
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
        case _ if task.removed:
            return []
        case TaskState.OPEN:
            return [Action.EDIT, Action.MESSAGE, Action.STOP, Action.DROP]
        case TaskState.CLAIMED:
            answer = [Action.ANSWER_REQUEST] if isinstance(awaited_input(task), Asking) else []
            return [*answer, Action.MESSAGE, Action.STOP, Action.DROP]
        case TaskState.STUCK:
            answer = [Action.ANSWER] if isinstance(awaited_input(task), Asked) else []
            return [*answer, Action.RETRY, Action.EDIT, Action.MESSAGE, Action.DROP]
        case TaskState.DONE:
            return [*[Action.ALLOW_PUSH] * task.is_withheld, Action.APPROVE, Action.REJECT, Action.RETRY, Action.DROP]
        case TaskState.ACCEPTED:
            return [Action.RETRY, Action.DROP]
        case TaskState.MERGED:
            return [Action.RETRY, Action.FOLLOW_UP, Action.REVERT]
        case _:
            return [Action.RETRY]
