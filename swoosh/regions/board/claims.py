"""Lets an agent claim a task, and keep it while it works.

A claim lasts until a time that its owner extends with heartbeats. Whoever claims a task becomes one of its authors.
"""

from collections.abc import Mapping
from typing import Any

from msgspec import UNSET
from msgspec.structs import replace

from swoosh import budgets
from swoosh.catalog import Context, Verdict, effect, guard, inputs, passed, refused
from swoosh.inputs import Count, HasTask, Inputs, OptionalText, Text, Word
from swoosh.regions.board.fields import LeaseMs
from swoosh.regions.board.messages import mark_messages_read
from swoosh.regions.board.tasks import (
    append_reopen_reason,
    change_task_state,
    get_proposal_task,
    refuse_unknown_task,
    store_proposal_task,
)
from swoosh.regions.board.usage import UsageReport, store_task_with_added_usage
from swoosh.state import Usage, UsageTotal

# --- claiming ---------------------------------------------------------------------------------------------------------


@inputs
class TaskClaim(Inputs, frozen=True):
    """Names the task and the agent, and says how long the claim lasts unless it is extended."""

    task: str
    """The id of an ``OPEN`` task that waits for no other: a key of ``Tasks.Entries``."""
    agent: Word
    """The name that the agent chooses for itself. The claim belongs to your principal, not to this name."""
    lease_ms: LeaseMs
    """How long you want the claim to last, in milliseconds from now. ``TASK_RENEWED`` extends it."""


@guard
def task_ready(c: Context[TaskClaim]) -> Verdict:
    """Reads the task and its dependencies; refuses if it is not open, or still waits for another task."""
    name, tasks = c.inputs.task, c.regions.tasks.entries
    task = tasks.get(name)
    if task is None:
        return refuse_unknown_task(name)
    if task.state != "OPEN":
        by = f" by {task.agent}" if task.state == "CLAIMED" else ""
        return refused(f"task {name} is {task.state}{by}; choose an open one")
    if missing := task.waits_for(tasks):
        return refused(f"task {name} waits for {', '.join(missing)}; choose one that waits for none")
    return passed(f"task {name} is open")


@effect
def take_task(c: Context[TaskClaim]) -> Mapping[str, Any]:
    """Record the claim, and add the claiming agent to the task's authors. Clear anything that the task was waiting for.

    The branch and the commit of an earlier attempt stay, so that the work can go on from there.
    """
    task = get_proposal_task(c)
    claimed = replace(
        change_task_state(task, "CLAIMED", c.now_ms),
        owner=c.principal,
        agent=c.inputs.agent,
        expires_ms=c.now_ms + c.inputs.lease_ms,
        claims=task.claims + 1,
        authors={c.principal: task.claims + 1, **(task.authors or {})},
        note="",
        wait=UNSET,
        holds=UNSET,
        remarks=UNSET,
    )
    return {"tasks": store_proposal_task(c, claimed)}


# --- heartbeats -------------------------------------------------------------------------------------------------------


@inputs
class Heartbeat(Inputs, frozen=True):
    """Extends an agent's claim on a task, and reports its progress."""

    task: str
    """The id of the task that you have claimed: a key of ``Tasks.Entries``."""
    lease_ms: LeaseMs
    """How long you want the claim to last, in milliseconds from now. It replaces the remaining time."""
    note: OptionalText = ""
    """The agent's progress, as free text. Empty keeps the previous note."""
    usage: UsageReport = UsageReport()
    """The attempt's total usage so far, not the increase. A figure lower than an earlier one is ignored."""
    messages: Count = 0
    """The ``Number`` of the last of ``Tasks.Entries[task].Messages`` that the agent has received, or 0 for none."""
    withdraws: bool = False
    """Whether the agent no longer waits for an answer to its open request."""


@guard
def task_held(c: Context[HasTask]) -> Verdict:
    """Reads the task; refuses anyone but the agent that claimed it. After the claim expires, that agent may continue
    until the task is returned."""
    name, task = c.inputs.task, c.regions.tasks.entries.get(c.inputs.task)
    if task is None:
        return refuse_unknown_task(name)
    if task.state != "CLAIMED" or task.owner != c.principal:
        by = f" by {task.agent}" if task.state == "CLAIMED" else ""
        return refused(f"task {name} is {task.state}{by}, not claimed by you; claim a task before you work on it")
    return passed(f"{task.agent} has task {name}")


@effect
def extend_claim(c: Context[Heartbeat]) -> Mapping[str, Any]:
    """Extend the claim from now, and record what the heartbeat reports. Add the usage that is new."""
    task, sent = get_proposal_task(c), c.inputs
    renewed = replace(task, expires_ms=c.now_ms + sent.lease_ms, note=sent.note or task.note)
    renewed = mark_messages_read(renewed, sent.messages)
    if sent.withdraws and task.open_request:
        renewed = replace(renewed, request=replace(task.open_request, withdrawn=True))
    before = task.so_far or Usage()
    so_far = budgets.larger(before, sent.usage.usage)
    if so_far == before:
        return {"tasks": store_proposal_task(c, renewed)}
    more = UsageTotal(budgets.growth(before, so_far))
    return {"tasks": store_task_with_added_usage(c, replace(renewed, so_far=so_far), more, c.now_ms)}


# --- another try within the same claim --------------------------------------------------------------------------------


@inputs
class FailedTry(Inputs, frozen=True):
    """Says why the work goes back to the agent that still has the task."""

    task: str
    """The id of the task that you have claimed: a key of ``Tasks.Entries``."""
    reason: Text
    """How the work failed, as free text for later attempts."""


@guard
def another_try_left(c: Context[FailedTry]) -> Verdict:
    """Reads the task's failures; refuses if this attempt is the last within its retry limit."""
    board, name = c.regions.tasks, c.inputs.task
    if name in board.entries and board.entries[name].failures + 1 >= board.rules.tries:
        return refused(f"this was the last try of task {name}; give it back with TASK_RETURNED")
    return passed(f"task {name} has another try")


@effect
def count_failed_try(c: Context[FailedTry]) -> Mapping[str, Any]:
    """Count a failed attempt at the task, and record its reason. The agent keeps its claim."""
    task = get_proposal_task(c)
    failed = replace(
        task, failures=task.failures + 1, reasons=append_reopen_reason(task, c.inputs.reason), reason_report=UNSET
    )
    return {"tasks": store_proposal_task(c, failed)}
