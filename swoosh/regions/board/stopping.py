"""Lets a person pause all agents, stop the work on one task, or drop a task.

A pause only keeps agents from claiming. The agents that are running read the board, save their work and give their
tasks back.
"""

from collections.abc import Mapping
from typing import Any

from msgspec import UNSET
from msgspec.structs import replace

from swoosh.catalog import Context, Verdict, effect, guard, inputs, passed, refused
from swoosh.inputs import HasTask, Inputs, Text
from swoosh.regions.board import attempts
from swoosh.regions.board.tasks import change_task_state, clear_owner, get_proposal_task, refuse_unknown_task
from swoosh.state import AgentPause, BoardTask, Wait, WaitCause

# --- pausing all agents -----------------------------------------------------------------------------------------------


@inputs
class PauseRequest(Inputs, frozen=True):
    """Asks for a pause of all agents."""

    now: bool = False
    """Whether you want running attempts to stop too. Otherwise they may finish, unless an earlier pause stops them."""


@guard
def agents_unpaused(c: Context[object]) -> Verdict:
    """Reads the rules; refuses a claim while a person has paused the agents."""
    if c.regions.tasks.rules.paused:
        return refused("the agents are paused; `swoosh resume` lets them go on")
    return passed("the agents are not paused")


@effect
def pause_agents(c: Context[PauseRequest]) -> Mapping[str, Any]:
    """Record that the agents are paused."""
    board = c.regions.tasks
    now = c.inputs.now or bool(board.rules.paused and board.rules.paused.now)
    return {"tasks": replace(board, rules=replace(board.rules, paused=AgentPause(c.now_ms, now)))}


@effect
def resume_agents(c: Context[object]) -> Mapping[str, Any]:
    """End the pause of the agents, if they are paused."""
    board = c.regions.tasks
    return {"tasks": replace(board, rules=replace(board.rules, paused=UNSET))}


# --- stopping a task --------------------------------------------------------------------------------------------------


@inputs
class TaskStop(Inputs, frozen=True):
    """Says why a task must wait until a person opens it again."""

    task: str
    """The id of an ``OPEN`` or ``CLAIMED`` task: a key of ``Tasks.Entries``."""
    reason: Text
    """Why you stop the task, as free text."""


@guard
def task_stoppable(c: Context[TaskStop]) -> Verdict:
    """Reads the task; refuses unless it is open or being worked on."""
    name, task = c.inputs.task, c.regions.tasks.entries.get(c.inputs.task)
    if task is None:
        return refuse_unknown_task(name)
    if task.state not in ("OPEN", "CLAIMED"):
        return refused(f"task {name} is {task.state}; only an open or claimed task can be stopped")
    return passed(f"task {name} is {task.state}")


@effect
def stop_task(c: Context[TaskStop]) -> Mapping[str, Any]:
    """End the task's running attempt, if there is one, and let the task wait for a person.

    The stop does not count as a failed attempt.
    """
    task = mark_task_stuck(get_proposal_task(c), WaitCause.STOPPED, c.inputs.reason, c.now_ms)
    return {"tasks": attempts.store_task_and_interrupt_attempt(c, task, c.inputs.reason)}


def mark_task_stuck(task: BoardTask, cause: WaitCause, reason: str, now_ms: int) -> BoardTask:
    """Return a copy of ``task`` that is stuck, has no owner, and waits for a person because of ``cause`` and
    ``reason``.
    """
    return replace(clear_owner(change_task_state(task, "STUCK", now_ms)), wait=Wait(cause.value, reason))


# --- dropping a task --------------------------------------------------------------------------------------------------


@inputs
class TaskReturn(Inputs, frozen=True):
    """Says why a task is dropped."""

    task: str
    """The id of a task that is neither ``MERGED`` nor ``DROPPED``: a key of ``Tasks.Entries``."""
    reason: Text
    """Why the task is no longer wanted, as free text."""
    failed: bool = False
    """Leave it out. It counts only in statecharts 3 and 4, which also use these inputs to give a task back."""


@guard
def task_unfinished(c: Context[HasTask]) -> Verdict:
    """Reads the task; refuses if it was merged or dropped."""
    name, task = c.inputs.task, c.regions.tasks.entries.get(c.inputs.task)
    if task is None:
        return refuse_unknown_task(name)
    if task.state in ("MERGED", "DROPPED"):
        return refused(f"task {name} is already {task.state}")
    return passed(f"task {name} is {task.state}")


@effect
def drop_task(c: Context[TaskReturn]) -> Mapping[str, Any]:
    """Drop the task, and end its attempt if there is one. No other task waits for it any more."""
    task = drop(get_proposal_task(c), c.inputs.reason, c.now_ms)
    return {"tasks": attempts.store_task_and_interrupt_attempt(c, task, c.inputs.reason)}


def drop(task: BoardTask, reason: str, now_ms: int) -> BoardTask:
    """Return a copy of ``task`` in the state DROPPED, with ``reason`` as its note."""
    return replace(change_task_state(task, "DROPPED", now_ms), note=reason, expires_ms=0)
