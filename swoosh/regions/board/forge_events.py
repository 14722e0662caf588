"""Acts on what people say about a task at a forge, once for each comment, review or other event.

A driver compares the forge with the board and takes these steps. It decides who has rights at the forge, which the
rules cannot know. Each step names the events that it acts on, and the task remembers them. So an event takes effect
once, however many drivers read it and however often they restart.
"""

from collections.abc import Mapping
from typing import Annotated, Any, Protocol

from msgspec import UNSET, Meta, UnsetType
from msgspec.structs import replace

from swoosh import limits
from swoosh.catalog import Context, Verdict, effect, guard, inputs, passed, refused
from swoosh.inputs import HasTask, Inputs, OptionalText, Word, check_member
from swoosh.regions.board import attempts, messages, questions, stopping, usage
from swoosh.regions.board.tasks import (
    collect_task_authors,
    get_proposal_task,
    refuse_unknown_task,
    reopen,
    store_proposal_task,
)
from swoosh.state import BoardTask, HandledEvents, RequestKind, SteeringAction, TaskState

EventTimeMs = Annotated[int, Meta(ge=0, le=limits.HLC_MS_MAX)]
ForgeEventTimes = Annotated[dict[Word, EventTimeMs], Meta(max_length=limits.FORGE_EVENTS_KEPT)]
"""Maps the id of each comment, review or other event at a forge to its time by the forge's clock, in milliseconds."""


class _HasEvents(HasTask, Protocol):
    """Stands for any inputs that act on events at the forge."""

    @property
    def events(self) -> Mapping[str, int]: ...


@guard
def events_unhandled(c: Context[_HasEvents]) -> Verdict:
    """Reads the task; refuses a step that acts on an event at the forge a second time."""
    sent, task = c.inputs, c.regions.tasks.entries.get(c.inputs.task)
    if task is None:
        return refuse_unknown_task(sent.task)
    if again := sorted(event for event, at_ms in sent.events.items() if task.has_handled(event, at_ms)):
        return refused(f"the event {again[0]} has been acted on already; read the board again")
    return passed(f"{len(sent.events)} events are new")


def add_handled_events(task: BoardTask, events: Mapping[str, int]) -> HandledEvents | UnsetType:
    """Return the task's record of handled forge events, with ``events`` added.

    If there are too many events, the oldest are dropped. The record then keeps a cutoff time instead, and all events
    before it count as handled.
    """
    handled = task.handled or HandledEvents()
    oldest_first = sorted({**handled.latest, **events}.items(), key=lambda each: (each[1], each[0]))
    forgotten, kept = oldest_first[: -limits.FORGE_EVENTS_KEPT], oldest_first[-limits.FORGE_EVENTS_KEPT :]
    before_ms = max([handled.before_ms, *(at_ms + 1 for _, at_ms in forgotten)])
    return HandledEvents(dict(sorted(kept)), before_ms) if kept else UNSET


@inputs
class Steering(Inputs, frozen=True):
    """Gives a command that a person has given for a task at the forge."""

    task: str
    """The id of the task: a key of ``Tasks.Entries``."""
    action: str
    """The command: ``message``, ``answer``, ``retry``, ``drop``, or ``nothing`` to only record the events as
    handled."""
    by: Word
    """The person's name at the forge, such as ``gitea:grace``. You must check their rights there yourself."""
    events: ForgeEventTimes
    """Maps your stable id for each forge event with the command, such as ``comment-17``, to its time at the forge in
    milliseconds since 1970. Send at least one, and none that ``Tasks.Entries[task].Handled`` covers."""
    reason: OptionalText = ""
    """The person's text, which may be empty only for ``nothing``. To answer a request with choices, send the ``Id`` of
    one."""
    state: str = ""
    """The state that the task must still be in, copied from ``Tasks.Entries[task].State``: ``OPEN``, ``CLAIMED``,
    ``DONE``, ``ACCEPTED``, ``MERGED``, ``STUCK`` or ``DROPPED``. Empty means any."""

    def __post_init__(self) -> None:
        check_member("action", self.action, SteeringAction)
        if self.state:
            check_member("state", self.state, TaskState)
        if not self.events:
            raise ValueError("events: name at least one event at the forge")
        if not self.reason and self.action != SteeringAction.NOTHING:
            raise ValueError("reason: give the words of the person")


@guard
def steering_possible(c: Context[Steering]) -> Verdict:
    """Reads the task; refuses an answer if no question is open, a retry unless the task is stuck or finished, a message
    to a finished task, and dropping a task that is merged or dropped."""
    sent, task = c.inputs, c.regions.tasks.entries.get(c.inputs.task)
    if task is None:
        return refuse_unknown_task(sent.task)
    possible = {
        SteeringAction.MESSAGE: not task.is_finished,
        SteeringAction.ANSWER: questions.is_waiting_for_answer(task)
        or _may_forge_comment_answer_request(task, sent.reason),
        SteeringAction.RETRY: task.state == "STUCK" or task.is_finished,
        SteeringAction.DROP: task.state not in ("MERGED", "DROPPED"),
        SteeringAction.NOTHING: True,
    }
    if sent.state not in ("", task.state) or not possible[SteeringAction(sent.action)]:
        return refused(f"task {sent.task} is {task.state} and takes no such {sent.action} now; read the board again")
    return passed(f"task {sent.task} is {task.state}")


def _may_forge_comment_answer_request(task: BoardTask, answer: str) -> bool:
    """Return whether a comment at the forge may give ``answer`` to the open request of the task's running agent.

    A comment may answer only a question, because only an operator may grant a permission.
    """
    request = task.open_request
    if request is None or request.kind != RequestKind.QUESTION:
        return False
    return not request.choices or answer in (choice.id for choice in request.choices)


@effect
def steer_task(c: Context[Steering]) -> Mapping[str, Any]:
    """Record the forge's events as handled, and carry out the action: store the message or the answer, reopen the task
    with its failures reset, or drop the task.

    A task that has spent its budget gets no new budget.
    """
    sent, action = c.inputs, SteeringAction(c.inputs.action)
    task = replace(get_proposal_task(c), handled=add_handled_events(get_proposal_task(c), sent.events))
    if action == SteeringAction.DROP:
        dropped = stopping.drop(task, sent.reason, c.now_ms)
        return {"tasks": attempts.store_task_and_interrupt_attempt(c, dropped, sent.reason)}
    if action == SteeringAction.MESSAGE:
        task = messages.append_message(task, sent.reason, sent.by, c.now_ms)
    elif action == SteeringAction.ANSWER and task.open_request:
        task = replace(task, request=replace(task.open_request, answer=sent.reason))
    elif action == SteeringAction.ANSWER:
        task = questions.reopen_with_answer(task, sent.reason, c.now_ms)
    elif action == SteeringAction.RETRY:
        task = replace(reopen(task, sent.reason, c.now_ms), failures=0, authors=collect_task_authors(task), wait=UNSET)
    return {"tasks": store_proposal_task(c, usage.mark_stuck_if_budget_spent(task, c.regions.tasks.rules, c.now_ms))}
