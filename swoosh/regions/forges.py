"""Forges: delivery by pull request, and what people at a forge say about a task. Statechart 5 adds these rules.

A helper compares the forge with the board and takes these steps. It decides who has rights at the forge; the rules
cannot know that. Each step names the events at the forge that it acts on, and the task remembers them. So every comment
and review takes effect once, however many helpers read it and however often they restart.

This is the same region as tasks.py.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Annotated, Any

from msgspec import UNSET, Meta, UnsetType, field
from msgspec.structs import replace

from swoosh import limits
from swoosh.catalog import Context, Verdict, effect, guard, inputs, passed, refused
from swoosh.guards import signed_by_operator
from swoosh.inputs import Inputs, OptionalText, Text, Word, check_member
from swoosh.regions import attempts, steering, tasks
from swoosh.state import (
    BoardTask,
    Delivery,
    ForgeKind,
    HandledEvents,
    PullRequest,
    PullState,
    RequestKind,
    SteeringAction,
    TaskState,
    WaitCause,
)

Number = Annotated[int, Meta(ge=1, le=limits.COUNT_MAX)]
Time = Annotated[int, Meta(ge=0, le=limits.HLC_MS_MAX)]
Events = Annotated[dict[Word, Time], Meta(max_length=limits.FORGE_EVENTS_KEPT)]

# --- what is sent -----------------------------------------------------------------------------------------------------


@inputs
class DeliveryRule(Inputs, frozen=True):
    """The kind of ``forge`` that gets pull requests; see ``Delivery``. Without one, SWOOSH merges by itself."""

    forge: str = ""
    reopens: bool = False

    def __post_init__(self) -> None:
        if self.forge or self.reopens:
            check_member("forge", self.forge, ForgeKind)

    @property
    def delivery(self) -> Delivery | UnsetType:
        """The rule, as the state keeps it."""
        return Delivery(self.forge, self.reopens) if self.forge else UNSET


@inputs
class PullRequestReport(Inputs, frozen=True):
    """The task's pull request, the submission that it has, and whether it has been closed without a merge."""

    task: str
    number: Number
    url: tasks.Source
    commit: str
    closed: bool = False

    def __post_init__(self) -> None:
        tasks.check_commit("commit", self.commit)
        if not self.url.startswith(("https://", "http://")):
            raise ValueError(f"url: expected the https or http address of the pull request, got {self.url[:80]!r}")


@inputs
class ChangeRequest(Inputs, frozen=True):
    """What ``by``, a person or a check at the forge, holds against the accepted commit.

    ``events`` has the id and time of each review, comment and check that this is made of.
    """

    task: str
    commit: str
    by: Word
    reason: Text
    comments: Annotated[tuple[attempts.NewComment, ...], Meta(max_length=limits.COMMENTS_MAX)] = ()
    events: Events = field(default_factory=dict)

    def __post_init__(self) -> None:
        tasks.check_commit("commit", self.commit)


@inputs
class PullRequestClosure(Inputs, frozen=True):
    """The pull request that a person has closed, what they said, and the ``events`` in which they said it."""

    task: str
    number: Number
    reason: Text
    events: Events = field(default_factory=dict)


@inputs
class PullRequestMerge(Inputs, frozen=True):
    """The pull request that a person has merged, and the commit of the base branch that contains it."""

    task: str
    number: Number
    merged: str

    def __post_init__(self) -> None:
        tasks.check_commit("merged", self.merged)


@inputs
class Steering(Inputs, frozen=True):
    """What the person ``by`` wants, in which ``events`` at the forge, and in which words (``reason``).

    ``action`` is message, answer, retry, drop, or nothing if the events are only to be recorded as handled. With
    ``state``, the step is refused if the task is in another state by now.
    """

    task: str
    action: str
    by: Word
    events: Events
    reason: OptionalText = ""
    state: str = ""

    def __post_init__(self) -> None:
        check_member("action", self.action, SteeringAction)
        if self.state:
            check_member("state", self.state, TaskState)
        if not self.events:
            raise ValueError("events: name at least one event at the forge")
        if not self.reason and self.action != SteeringAction.NOTHING:
            raise ValueError("reason: give the words of the person")


# --- the rule ---------------------------------------------------------------------------------------------------------


@guard
def delivery_settable(c: Context) -> Verdict:
    """Reads the board's rules; refuses to change or turn off delivery by pull request, unless an operator signs."""
    held = c.regions.tasks.rules.delivery
    if held and held != c.inputs.delivery and not signed_by_operator(c):
        return refused(f"the project delivers pull requests at {held.forge}; only an operator can change that")
    return passed("the delivery may be set")


@effect
def set_delivery(c: Context) -> Mapping[str, Any]:
    """Record how accepted work is delivered."""
    board = c.regions.tasks
    return {"tasks": replace(board, rules=replace(board.rules, delivery=c.inputs.delivery))}


# --- pull requests ----------------------------------------------------------------------------------------------------


@guard
def pull_request_current(c: Context) -> Verdict:
    """Reads the task; refuses a pull request that is already merged, a second open pull request, and a commit that is
    not the task's submission."""
    sent, task = c.inputs, c.regions.tasks.entries.get(c.inputs.task)
    if task is None:
        return tasks._no_task(sent.task)
    held = task.pull_request
    if held and held.state == PullState.OPEN and held.number != sent.number:
        return refused(f"task {sent.task} has the open pull request {held.number}; read the board again")
    if held and (held.number, held.state) == (sent.number, PullState.MERGED):
        return refused(f"pull request {sent.number} of task {sent.task} is merged; new work needs a new request")
    if sent.commit != task.commit and not (held and (held.number, held.commit) == (sent.number, sent.commit)):
        return refused(f"the submission of task {sent.task} is {task.commit or 'none'} by now; read the board again")
    return passed(f"pull request {sent.number} has {sent.commit}")


@effect
def record_pull_request(c: Context) -> Mapping[str, Any]:
    """Record the pull request, in place of an earlier one."""
    sent = c.inputs
    pull = PullRequest(sent.number, sent.url, sent.commit, (PullState.CLOSED if sent.closed else PullState.OPEN).value)
    return tasks._put(c, [(sent.task, replace(tasks._task(c), pull_request=pull))])


@guard
def pull_request_open(c: Context) -> Verdict:
    """Reads the task; refuses unless the pull request is the task's, and is recorded as open."""
    sent, task = c.inputs, c.regions.tasks.entries.get(c.inputs.task)
    if task is None:
        return tasks._no_task(sent.task)
    if not task.open_pull_request or task.open_pull_request.number != sent.number:
        return refused(f"task {sent.task} has no open pull request {sent.number}; read the board again")
    return passed(f"pull request {sent.number} was open")


@effect
def request_changes(c: Context) -> Mapping[str, Any]:
    """Record a rejection with its comments, fail the attempt, and open the task again."""
    task, sent = tasks._task(c), c.inputs
    return attempts.amended(
        c,
        tasks._reopened(c, failed=True),
        attempts=attempts.set_back(task, "failed", sent.reason),
        authors=attempts.with_owner(task) or UNSET,
        past_verdicts=attempts.verdicts_with(c, tasks.REJECT, sent.by),
        handled=_handled(c),
    )


@effect
def decline_task(c: Context) -> Mapping[str, Any]:
    """End the attempt, if there is one, and let the task wait for a person. Later attempts get the reason."""
    task = tasks._task(c)
    return attempts.amended(
        c,
        steering.stopped(c, WaitCause.DECLINED, "its pull request was closed"),
        authors=attempts.with_owner(task) or UNSET,
        reasons=tasks._opened(task, c.inputs.reason)["reasons"],
        pull_request=_ended(task, PullState.CLOSED),
        handled=_handled(c),
    )


@effect
def record_forge_merge(c: Context) -> Mapping[str, Any]:
    """End the attempt, if there is one. The task is merged, with the submission that its pull request had."""
    task, sent = tasks._task(c), c.inputs
    pull = _ended(task, PullState.MERGED)
    merged = tasks._changed(c, state="MERGED", merged=sent.merged, commit=pull.commit, expires_ms=0)
    cleared = dict.fromkeys(("wait", "holds", "checks", "check_failure", "conflicts"), UNSET)
    later_work = {"verdicts": {}, "signature": UNSET} if task.commit != pull.commit else {}
    finished = attempts.amended(c, merged, pull_request=pull, **cleared, **later_work)
    return attempts.cut_short(c, finished, f"pull request {sent.number} was merged")


def _ended(task: BoardTask, state: PullState) -> PullRequest:
    assert task.pull_request  # `pull_request_open` has seen it
    return replace(task.pull_request, state=state.value)


# --- what people say --------------------------------------------------------------------------------------------------


@guard
def events_unhandled(c: Context) -> Verdict:
    """Reads the task; refuses a step that acts on an event at the forge a second time."""
    sent, task = c.inputs, c.regions.tasks.entries.get(c.inputs.task)
    if task is None:
        return tasks._no_task(sent.task)
    if again := sorted(event for event, at_ms in sent.events.items() if task.has_handled(event, at_ms)):
        return refused(f"the event {again[0]} has been acted on already; read the board again")
    return passed(f"{len(sent.events)} events are new")


@guard
def steering_possible(c: Context) -> Verdict:
    """Reads the task; refuses an answer if no question is open, a retry unless the task is stuck or finished, a message
    to a finished task, and dropping a task that is merged or dropped."""
    sent, task = c.inputs, c.regions.tasks.entries.get(c.inputs.task)
    if task is None:
        return tasks._no_task(sent.task)
    possible = {
        SteeringAction.MESSAGE: not task.is_finished,
        SteeringAction.ANSWER: _waits_for_answer(task) or _may_answer_request(task, sent.reason),
        SteeringAction.RETRY: task.state == "STUCK" or task.is_finished,
        SteeringAction.DROP: task.state not in ("MERGED", "DROPPED"),
        SteeringAction.NOTHING: True,
    }
    if sent.state not in ("", task.state) or not possible[SteeringAction(sent.action)]:
        return refused(f"task {sent.task} is {task.state} and takes no such {sent.action} now; read the board again")
    return passed(f"task {sent.task} is {task.state}")


def _waits_for_answer(task: BoardTask) -> bool:
    return task.state == "STUCK" and task.wait is not UNSET and task.wait.outcome == "question"


def _may_answer_request(task: BoardTask, answer: str) -> bool:
    """Only an operator grants a permission, so a comment can answer nothing but a question."""
    request = task.open_request
    if request is None or request.kind != RequestKind.QUESTION:
        return False
    return not request.choices or answer in (choice.id for choice in request.choices)


@effect
def steer_task(c: Context) -> Mapping[str, Any]:
    """Keep the message or the answer, open the task again with all its tries, or drop it. A budget stays spent."""
    task, sent = tasks._task(c), c.inputs
    changed: Mapping[str, Any] = {"tasks": c.regions.tasks}
    match SteeringAction(sent.action):
        case SteeringAction.MESSAGE:
            changed = attempts.amended(c, changed, messages=steering.messages_with(c, sent.reason, sent.by))
        case SteeringAction.ANSWER if task.open_request:
            changed = attempts.amended(c, changed, request=replace(task.open_request, answer=sent.reason))
        case SteeringAction.ANSWER:
            changed = attempts.answered(c, sent.reason)
        case SteeringAction.RETRY:
            opened = tasks._changed(c, **tasks._opened(task, sent.reason), failures=0)
            changed = attempts.amended(c, opened, authors=attempts.with_owner(task) or UNSET, wait=UNSET)
        case SteeringAction.DROP:
            changed = steering.drop_task_v2(c)
        case SteeringAction.NOTHING:
            pass
    return attempts.amended(c, changed, handled=_handled(c))


def _handled(c: Context) -> HandledEvents | UnsetType:
    """The task's handled events, with those of this step."""
    held = tasks._task(c).handled or HandledEvents()
    oldest_first = sorted({**held.latest, **c.inputs.events}.items(), key=lambda each: (each[1], each[0]))
    forgotten, kept = oldest_first[: -limits.FORGE_EVENTS_KEPT], oldest_first[-limits.FORGE_EVENTS_KEPT :]
    before_ms = max([held.before_ms, *(at_ms + 1 for _, at_ms in forgotten)])
    return HandledEvents(dict(sorted(kept)), before_ms) if kept else UNSET
