"""Steering: how a person stops, pauses and talks to agents, and limits what they use. Statechart 5 adds these rules.

No claim is accepted while the agents are paused or a budget is spent. Attempts that already run are not ended by
these rules: their agents read the board, save their work and give their tasks back.

This is the same region as tasks.py.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Annotated, Any

from msgspec import UNSET, Meta, Struct, UnsetType
from msgspec.structs import replace

from swoosh import budgets, limits
from swoosh.catalog import Context, Verdict, effect, guard, inputs, passed, refused
from swoosh.inputs import Count, Inputs, OptionalText, Text, Word, check_distinct, check_member
from swoosh.regions import attempts, tasks
from swoosh.state import (
    AgentPause,
    AgentRequest,
    BoardTask,
    Budget,
    Choice,
    RequestKind,
    TaskMessage,
    TaskRules,
    Wait,
    WaitCause,
)

CHOICES_MAX = 16

Limit = Annotated[int, Meta(ge=1, le=limits.INTEGER_MAX)]

# --- what is sent -----------------------------------------------------------------------------------------------------


class BudgetLimits(Struct, frozen=True, forbid_unknown_fields=True):
    """See ``Budget``. One without any limit removes the budget."""

    tokens: Limit | None = None
    cost_micros: Limit | None = None


@inputs
class BudgetChanges(Inputs, frozen=True):
    """The budget of each task, and that of each day. One that is left out stays as it is."""

    task: BudgetLimits | UnsetType = UNSET
    day: BudgetLimits | UnsetType = UNSET


@inputs
class PauseRequest(Inputs, frozen=True):
    """With ``now``, running attempts are stopped too. Otherwise they finish."""

    now: bool = False


@inputs
class TaskStop(Inputs, frozen=True):
    """Why a task must wait until a person opens it again."""

    task: str
    reason: Text


@inputs
class NewMessage(Inputs, frozen=True):
    """What a person tells the agent that works on a task, and every later one."""

    task: str
    text: Text


class OfferedChoice(Struct, frozen=True, forbid_unknown_fields=True):
    """See ``Choice``."""

    id: Word
    label: Word
    allows: bool = False


@inputs
class NewRequest(Inputs, frozen=True):
    """What a running agent asks a person; see ``AgentRequest``. It replaces an earlier request."""

    task: str
    kind: str
    text: Text
    detail: OptionalText = ""
    choices: Annotated[tuple[OfferedChoice, ...], Meta(max_length=CHOICES_MAX)] = ()

    def __post_init__(self) -> None:
        check_member("kind", self.kind, RequestKind)
        check_distinct("choices", tuple(choice.id for choice in self.choices))


@inputs
class RequestAnswer(Inputs, frozen=True):
    """The answer to request ``number`` of attempt ``attempt``: the id of a choice, or any text if it offers none."""

    task: str
    attempt: Count
    number: Count
    answer: Text


# --- budgets and the pause --------------------------------------------------------------------------------------------


@guard
def agents_unpaused(c: Context) -> Verdict:
    """Reads the rules; refuses a claim while a person has paused the agents."""
    if c.regions.tasks.rules.paused:
        return refused("the agents are paused; `swoosh resume` lets them go on")
    return passed("the agents are not paused")


@guard
def budget_left(c: Context) -> Verdict:
    """Reads the budgets and the usage; refuses a claim if the day's or the task's budget is spent."""
    board = c.regions.tasks
    task = board.entries.get(c.inputs.task)
    if spent := budgets.day_spent(board.rules, board.usage, c.now_ms):
        return refused(f"{spent}; wait until 00:00 UTC, or raise it with `swoosh budget --day`")
    if task is not None and (spent := budgets.task_spent(board.rules, task)):
        return refused(f"{spent}; `swoosh task retry {c.inputs.task}` gives it a new one")
    return passed("no budget is spent")


@effect
def set_budgets(c: Context) -> Mapping[str, Any]:
    """Change the budgets that are named. Open tasks that have spent theirs wait, and those with some left go on."""
    board, sent = c.regions.tasks, c.inputs
    named = {"task_budget": sent.task, "day_budget": sent.day}
    rules = replace(board.rules, **{name: _budget(each) for name, each in named.items() if each is not UNSET})
    used = [(name, task) for name, task in board.unfinished() if task.used]
    changed = [(name, new) for name, task in used if (new := _under(rules, task, c.now_ms)) != task]
    return {"tasks": replace(board, rules=rules, entries=board.entries.update(changed))}


def _budget(sent: BudgetLimits) -> Budget | UnsetType:
    return Budget(sent.tokens, sent.cost_micros) if sent.tokens or sent.cost_micros else UNSET


def _under(rules: TaskRules, task: BoardTask, now_ms: int) -> BoardTask:
    """The task under a new budget."""
    if task.state != "STUCK" or not task.wait or task.wait.outcome != WaitCause.BUDGET:
        return attempts.within_budget(rules, task, now_ms)
    if spent := budgets.task_spent(rules, task):
        return replace(task, wait=Wait(WaitCause.BUDGET.value, spent))
    return replace(task, state="OPEN", wait=UNSET, since_ms=now_ms)


@effect
def pause_agents(c: Context) -> Mapping[str, Any]:
    """Record the pause."""
    return _with_pause(c, AgentPause(c.now_ms, c.inputs.now))


@effect
def resume_agents(c: Context) -> Mapping[str, Any]:
    """End the pause, if there is one."""
    return _with_pause(c, UNSET)


def _with_pause(c: Context, pause: AgentPause | UnsetType) -> Mapping[str, Any]:
    board = c.regions.tasks
    return {"tasks": replace(board, rules=replace(board.rules, paused=pause))}


# --- stopping ---------------------------------------------------------------------------------------------------------


@guard
def task_stoppable(c: Context) -> Verdict:
    """Reads the task; refuses unless it is open or being worked on."""
    name, task = c.inputs.task, c.regions.tasks.entries.get(c.inputs.task)
    if task is None:
        return tasks._no_task(name)
    if task.state not in ("OPEN", "CLAIMED"):
        return refused(f"task {name} is {task.state}; only an open or claimed task can be stopped")
    return passed(f"task {name} is {task.state}")


@effect
def stop_task(c: Context) -> Mapping[str, Any]:
    """End the attempt, if there is one, and let the task wait for a person. That costs no try."""
    return stopped(c, WaitCause.STOPPED, c.inputs.reason)


def stopped(c: Context, cause: WaitCause, attempt_reason: str) -> Mapping[str, Any]:
    """The board after the task has lost its agent, if it had one, and waits for a person."""
    stuck = tasks._changed(c, state="STUCK", owner="", agent="", expires_ms=0, note="")
    return attempts.cut_short(c, attempts.amended(c, stuck, wait=Wait(cause.value, c.inputs.reason)), attempt_reason)


@effect
def drop_task_v2(c: Context) -> Mapping[str, Any]:
    """Take the task off the board, and end its attempt if there is one. Nothing waits for it any more."""
    return attempts.cut_short(c, tasks.drop_task(c), c.inputs.reason)


# --- messages ---------------------------------------------------------------------------------------------------------


@guard
def task_takes_messages(c: Context) -> Verdict:
    """Reads the task; refuses if its work has been handed in, since no agent would read the message."""
    name, task = c.inputs.task, c.regions.tasks.entries.get(c.inputs.task)
    if task is None:
        return tasks._no_task(name)
    if task.state == "DONE":
        return refused(f"task {name} has been handed in; send your text with `swoosh task reject {name} TEXT`")
    if task.state not in ("OPEN", "CLAIMED", "STUCK"):
        return refused(f"task {name} is {task.state}, so no agent would read it; add a task, or retry this one")
    return passed(f"task {name} is {task.state}")


@effect
def add_message(c: Context) -> Mapping[str, Any]:
    """Keep the message for the present attempt and the next ones."""
    task = tasks._task(c)
    return tasks._put(c, [(c.inputs.task, replace(task, messages=messages_with(c, c.inputs.text, c.principal)))])


def messages_with(c: Context, text: str, by: str) -> tuple[TaskMessage, ...]:
    """The task's messages, and a new one."""
    task = tasks._task(c)
    return (*(task.messages or ()), TaskMessage(task.messages_sent + 1, text, by, c.now_ms))[-limits.MESSAGES_KEPT :]


@guard
def messages_read(c: Context) -> Verdict:
    """Reads the task's messages; refuses a submission if the agent reports that it has not received all of them."""
    report, task = c.inputs.attempt, c.regions.tasks.entries.get(c.inputs.task)
    if task is not None and report is not None and report.messages is not None and report.messages < task.messages_sent:
        return refused(f"there is a new message about task {c.inputs.task}; act on it, and then submit")
    return passed("no message is unread")


# --- requests of running agents ---------------------------------------------------------------------------------------


@effect
def record_request(c: Context) -> Mapping[str, Any]:
    """Keep the request until the next one comes or the attempt ends."""
    task, sent = tasks._task(c), c.inputs
    choices = tuple(Choice(each.id, each.label, each.allows) for each in sent.choices)
    number = task.request.number + 1 if task.request else 1
    request = AgentRequest(number, sent.kind, sent.text, sent.detail, choices, c.now_ms)
    return tasks._put(c, [(sent.task, replace(task, request=request))])


@guard
def request_open(c: Context) -> Verdict:
    """Reads the agent's current request; refuses an answer to a different request, a second answer, and a choice that
    was not offered."""
    sent, task = c.inputs, c.regions.tasks.entries.get(c.inputs.task)
    if task is None:
        return tasks._no_task(sent.task)
    request = task.open_request
    if request is None or (task.claims, request.number) != (sent.attempt, sent.number):
        return refused(f"the agent no longer waits for this answer; `swoosh task show {sent.task}` says more")
    offered = [choice.id for choice in request.choices]
    if offered and sent.answer not in offered:
        return refused(f"the agent offers these answers: {', '.join(offered)}")
    return passed(f"request {request.number} waits for an answer")


@effect
def answer_request(c: Context) -> Mapping[str, Any]:
    """Record the answer, which the agent reads from the board."""
    task = tasks._task(c)
    request = replace(task.request, answer=c.inputs.answer) if task.request else UNSET
    return tasks._put(c, [(c.inputs.task, replace(task, request=request))])
