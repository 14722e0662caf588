"""What to do about a difference between a task and its pull request.

``decide`` gives one action. The driver carries it out, reads again and asks again, until none is left. Each action
leaves a state from which the next one follows, so a driver may die between any two.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace

from cluster.agents.forges.policy.comments import parse_marker
from cluster.agents.forges.policy.items import ForgeComment, ForgeEvent, ForgeEventKind, ForgePull
from cluster.agents.policy.status.task_status import Asked, awaited_input
from cluster.agents.pull_requests.policy import description
from cluster.agents.pull_requests.policy.feedback import (
    Bundle,
    Discussion,
    Remark,
    Weight,
    bundle,
    failures,
    name_of,
    remarks,
)
from swoosh.state import BoardTask, Delivery, PullContent, PullRequest, PullState, SteeringAction, TaskState

_OWN_CLOSING_MS = 60_000
"""If a request was closed so soon after SWOOSH's comment that it would close it, SWOOSH has done that."""


@dataclass(frozen=True, slots=True)
class Record:
    """Record that the request has this submission, and whether it is closed. The rest is as in ``PullRequest``."""

    commit: str
    closed: bool = False
    content: PullContent | None = None
    altered: bool = False


@dataclass(frozen=True, slots=True)
class ReportMerge:
    """Report that the forge has merged the request."""


@dataclass(frozen=True, slots=True)
class RequestChanges:
    """Reject the accepted submission, which costs a try. ``by`` is a login, or the name of a check."""

    by: str
    said: Bundle


@dataclass(frozen=True, slots=True)
class Decline:
    """Let the task wait for a person, because its request was closed."""

    said: Bundle


@dataclass(frozen=True, slots=True)
class Reopen:
    """Open the task again at the cost of a try, because its request was closed and the rule says so."""

    reason: str


@dataclass(frozen=True, slots=True)
class Steer:
    """Pass on a message or an answer, retry the task, or only mark events as handled."""

    action: SteeringAction
    by: str
    said: Bundle


@dataclass(frozen=True, slots=True)
class Post:
    """Add a comment to the request, unless it has one with this marker."""

    marker: str
    text: str


@dataclass(frozen=True, slots=True)
class Close:
    """Close the request."""


Action = Record | ReportMerge | RequestChanges | Decline | Reopen | Steer | Post | Close


@dataclass(frozen=True, slots=True)
class Request:
    """A pull request as the forge shows it. ``posted`` has the markers of comments that it may not show.

    ``unrecorded`` is set if it has the task's newest submission, although the log does not say so yet.
    """

    pull: ForgePull
    discussion: Discussion
    posted: frozenset[str] = frozenset()
    unrecorded: Record | None = None

    @property
    def own_comments(self) -> list[ForgeComment]:
        """SWOOSH's comments. A stranger's copy of a marker means nothing."""
        comments = self.discussion.conversation.comments
        return [each for each in comments if each.by in self.discussion.writers and parse_marker(each)]

    def has(self, post: Post) -> bool:
        """Whether this comment has been posted."""
        return post.marker in self.posted or any(parse_marker(each) == post.marker for each in self.own_comments)

    def last(self, kind: ForgeEventKind) -> ForgeEvent | None:
        """The event that has last closed or reopened the request, if it is of this kind."""
        events = self.discussion.conversation.events
        latest = [each for each in events if each.kind in (ForgeEventKind.CLOSED, ForgeEventKind.REOPENED)][-1:]
        return next((each for each in latest if each.kind is kind), None)


def is_followed(task: BoardTask) -> bool:
    """Whether a task has a request at which something can still happen that matters to it."""
    record = task.pull_request
    if not record or record.state == PullState.MERGED:
        return False
    return record.state == PullState.OPEN or not task.is_finished or task.state == TaskState.DROPPED


def for_unrecorded(name: str, task: BoardTask, pull: ForgePull, base: str) -> Record | Close | None:
    """What to do about a request from the task's branch, if SWOOSH has opened it and the log does not know it.

    An earlier release may have done that, or a helper that died then; for an accepted submission, the delivery finds
    it. Gitea also lets two helpers open one each in the same moment. Then the one that was recorded first stays.
    """
    record = task.pull_request
    if pull.state != PullState.OPEN or pull.is_from_fork or pull.base != base or not task.commit or task.removed:
        return None
    if (record and record.number == pull.number) or not description.is_about(name, pull.text):
        return None
    if task.open_pull_request or (record and (record.state, task.state) == (PullState.MERGED, TaskState.MERGED)):
        return Close()
    is_due = task.state in (TaskState.OPEN, TaskState.CLAIMED, TaskState.STUCK, TaskState.DROPPED)
    return Record(task.commit) if is_due else None


def decide(task: BoardTask, delivery: Delivery, request: Request) -> Action | None:
    """The next action for a task whose recorded request the forge shows like this. None if nothing is due."""
    record = task.pull_request
    if not record or not is_followed(task):
        return None
    match request.pull.state, PullState(record.state):
        case PullState.MERGED, _:
            return _merged(record, request)
        case PullState.CLOSED, PullState.OPEN:
            return _closed(task, record, delivery, request)
        case PullState.CLOSED, _:
            return _after_closing(task, request)
        case _, PullState.CLOSED:
            return _reopened(task, record, request)
        case _:
            return _open(task, record, request)


def told(name: str, step: RequestChanges | Decline | Reopen | Steer, pull: ForgePull) -> str | None:
    """What a helper says when it has taken a step. None if the step's effect is shown anyway, or is none."""
    match step:
        case RequestChanges(by):
            return f"{name} is sent back, for feedback from {name_of(by)} at {pull.url}"
        case Decline():
            return f"{name} waits for a person, because its pull request was closed: {pull.url}"
        case Steer(action, by) if action is not SteeringAction.NOTHING:
            what = "is tried again, at the wish of" if action is SteeringAction.RETRY else f"has a new {action} from"
            return f"{name} {what} {name_of(by)} at {pull.url}"
        case _:
            return None


def _merged(record: PullRequest, request: Request) -> Action:
    """The log may lag: a helper can die between its push and its step, and miss that the request was reopened."""
    return request.unrecorded or (ReportMerge() if record.state == PullState.OPEN else Record(record.commit))


def _closed(task: BoardTask, record: PullRequest, delivery: Delivery, request: Request) -> Action | None:
    closing, said = request.last(ForgeEventKind.CLOSED), remarks(task, request.discussion)
    if task.is_finished or _is_own(closing, request):
        return Record(record.commit, closed=True)
    if not delivery.reopens:
        who = name_of(closing.by) if closing else "somebody"
        why = bundle(f"{who} closed its pull request without merging it: {request.pull.url}", said)
        if closing and task.has_handled(closing.id, closing.at_ms) and task.state == TaskState.STUCK:
            return Record(record.commit, closed=True)
        return Decline(_with_event(task, why, closing))
    reason = f"its pull request was closed and not merged: {request.pull.url}"
    if task.is_delivered:  # the comments first, so that the next attempt begins with them
        return _message(request, said) if said else Reopen(reason)
    if task.state == TaskState.ACCEPTED and said:
        return RequestChanges(said[0].by, bundle(reason, said, lines_apart=True))
    return None if task.state == TaskState.DONE and said else Record(record.commit, closed=True)


def _is_own(closing: ForgeEvent | None, request: Request) -> bool:
    """Whether SWOOSH has closed the request, for a dropped task that has been retried since."""
    notices = [each for each in request.own_comments if description.is_drop_notice(parse_marker(each))]
    return closing is not None and any(0 <= closing.at_ms - each.at_ms <= _OWN_CLOSING_MS for each in notices)


def _after_closing(task: BoardTask, request: Request) -> Action | None:
    """People often explain only after they have closed a request, so even plain comments are passed on."""
    said = remarks(task, request.discussion)
    if task.state not in (TaskState.OPEN, TaskState.CLAIMED, TaskState.STUCK) or not said:
        return None
    return _command(task, request, said) or _message(request, said)


def _reopened(task: BoardTask, record: PullRequest, request: Request) -> Action | None:
    event = request.last(ForgeEventKind.REOPENED)
    if event is None:
        return None
    may_retry = event.by in request.discussion.writers and not task.has_handled(event.id, event.at_ms)
    if may_retry and task.state in (TaskState.STUCK, TaskState.DROPPED):
        heading = f"{name_of(event.by)} reopened its pull request: {request.pull.url}"
        said = bundle(heading, remarks(task, request.discussion))
        return Steer(SteeringAction.RETRY, event.by, _with_event(task, said, event))
    return None if task.is_finished else Record(record.commit)


def _open(task: BoardTask, record: PullRequest, request: Request) -> Action | None:
    if task.state in (TaskState.DROPPED, TaskState.MERGED):
        notice = Post(*(description.drop_notice if task.state == TaskState.DROPPED else description.merge_notice)(task))
        return Close() if request.has(notice) else notice
    if task.is_finished or task.state == TaskState.DONE:  # no agent reads anything until the review has ended
        return None
    if task.state == TaskState.ACCEPTED and request.unrecorded:
        return None  # its delivery is under way, and must be recorded first
    said = remarks(task, request.discussion)
    if task.state != TaskState.ACCEPTED or task.commit == record.commit:  # else they are about an earlier submission
        said += failures(task, request.discussion)
    if command := _command(task, request, said):
        return command
    if feedback := [each for each in said if each.weight is not Weight.NOTHING]:
        if task.state != TaskState.ACCEPTED:
            return _message(request, said)
        return RequestChanges(feedback[0].by, bundle(_heading(request), said, lines_apart=True))
    if task.state == TaskState.STUCK and not request.has(notice := Post(*description.stuck_notice(task))):
        return notice
    return None


def _command(task: BoardTask, request: Request, said: Sequence[Remark]) -> Steer | None:
    """What a command means that is no feedback. A retry of a task that is not stuck must not take effect later."""
    is_stuck = task.state == TaskState.STUCK
    for each in said:
        if each.weight is Weight.RETRY and is_stuck:
            others = [other for other in said if other is not each]
            return Steer(SteeringAction.RETRY, each.by, bundle(_heading(request), [each, *others]))
        if each.weight is Weight.RETRY and not each.words:
            return Steer(SteeringAction.NOTHING, each.by, Bundle("", {each.id: each.at_ms}))
        if each.weight is Weight.COMMAND and is_stuck and _follows_question(task, request, each):
            return Steer(SteeringAction.ANSWER, each.by, Bundle(each.words, {each.id: each.at_ms}))
    return None


def _follows_question(task: BoardTask, request: Request, remark: Remark) -> bool:
    """What was written before the request showed the agent's question cannot be its answer."""
    if not isinstance(awaited_input(task), Asked):
        return False
    marker = description.stuck_notice(task).marker
    return any(parse_marker(each) == marker and each.at_ms <= remark.at_ms for each in request.own_comments)


def _message(request: Request, said: Sequence[Remark]) -> Steer:
    first = next((each for each in said if each.weight is not Weight.NOTHING), said[0])
    return Steer(SteeringAction.MESSAGE, first.by, bundle(_heading(request), said))


def _heading(request: Request) -> str:
    return f"feedback at its pull request, {request.pull.url}"


def _with_event(task: BoardTask, said: Bundle, event: ForgeEvent | None) -> Bundle:
    if event is None or task.has_handled(event.id, event.at_ms):
        return said
    return replace(said, events={**said.events, event.id: event.at_ms})
