"""Carries messages from people to the agent that works on a task, and to every agent that works on the task later."""

from collections.abc import Mapping
from typing import Any, Protocol

from msgspec import UNSET
from msgspec.structs import replace

from swoosh import limits
from swoosh.catalog import Context, Verdict, effect, guard, inputs, passed, refused
from swoosh.inputs import HasTask, Inputs, Text
from swoosh.regions.board.tasks import get_proposal_task, refuse_unknown_task, store_proposal_task
from swoosh.state import BoardTask, TaskMessage


@inputs
class NewMessage(Inputs, frozen=True):
    """Holds a person's message for the agent that works on a task, and for every agent that works on the task later."""

    task: str
    """The id of an ``OPEN``, ``CLAIMED`` or ``STUCK`` task: a key of ``Tasks.Entries``."""
    text: Text
    """The message, as free text."""


@guard
def task_takes_messages(c: Context[NewMessage]) -> Verdict:
    """Reads the task; refuses if its work has been submitted, since no agent would read the message."""
    name, task = c.inputs.task, c.regions.tasks.entries.get(c.inputs.task)
    if task is None:
        return refuse_unknown_task(name)
    if task.state == "DONE":
        return refused(f"task {name} has been handed in; send your text with `swoosh task reject {name} TEXT`")
    if task.state not in ("OPEN", "CLAIMED", "STUCK"):
        return refused(f"task {name} is {task.state}, so no agent would read it; add a task, or retry this one")
    return passed(f"task {name} is {task.state}")


@effect
def add_message(c: Context[NewMessage]) -> Mapping[str, Any]:
    """Store the message in the task, for its running attempt and all later attempts."""
    return {"tasks": store_proposal_task(c, append_message(get_proposal_task(c), c.inputs.text, c.principal, c.now_ms))}


def append_message(task: BoardTask, text: str, by: str, now_ms: int) -> BoardTask:
    """Return a copy of ``task`` with a new message from ``by`` appended.

    The oldest messages are dropped if there are too many.
    """
    message = TaskMessage(task.messages_sent + 1, text, by, now_ms)
    return replace(task, messages=(*(task.messages or ()), message)[-limits.MESSAGES_KEPT :])


class _AnyAttemptReport(Protocol):
    """Stands for ``AttemptReport`` and its retired versions."""

    @property
    def number(self) -> int: ...

    @property
    def messages(self) -> int | None: ...


class HasAttemptReport(HasTask, Protocol):
    """Stands for any inputs that may report on the attempt that they end."""

    @property
    def attempt(self) -> _AnyAttemptReport | None: ...


@guard
def messages_read(c: Context[HasAttemptReport]) -> Verdict:
    """Reads the task's messages; refuses a submission if the agent reports that it has not received all of them."""
    report, task = c.inputs.attempt, c.regions.tasks.entries.get(c.inputs.task)
    if task is not None and report is not None and report.messages is not None and report.messages < task.messages_sent:
        return refused(f"there is a new message about task {c.inputs.task}; act on it, and then submit")
    return passed("no message is unread")


def mark_messages_read(task: BoardTask, reported: int) -> BoardTask:
    """Return a copy of ``task`` in which the first ``reported`` messages count as read.

    The number of read messages never decreases.
    """
    return replace(task, messages_read=max(task.messages_read or 0, min(reported, task.messages_sent)) or UNSET)
