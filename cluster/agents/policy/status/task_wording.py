"""The status of a task in words: why it waits, what a person can do, and how its attempts have ended.

Titles, reasons, questions and agents' names come from others. Each becomes one line of plain text here, so that it
cannot pass for a line of ours. The terminal and the page's views share this wording.
"""

from __future__ import annotations

import shlex
from collections.abc import Iterator, Mapping, Sequence
from typing import TYPE_CHECKING

from cluster.agents.policy.plans.goals import plan_command
from cluster.agents.policy.scheduling.routing import Workers, labels_text, start_command
from cluster.agents.policy.status.queue_status import why_not_merged
from cluster.agents.policy.status.result import evidence_lines
from cluster.agents.policy.status.task_status import (
    After,
    Answered,
    Asked,
    Asking,
    Blocked,
    Checking,
    Completed,
    Delayed,
    Delivered,
    Dropped,
    InReview,
    LeftToOthers,
    Merged,
    NoWorker,
    OutOfTries,
    Planned,
    PlanProposed,
    Queued,
    Ready,
    RedoneAfter,
    Removed,
    Returned,
    Stuck,
    TaskStatus,
    Working,
    status_of,
)
from cluster.agents.policy.status.usage import budget_text, task_budget_use, used, used_by
from cluster.agents.policy.tasks.revert import revert_note
from cluster.agents.policy.text import SHORT, counted, listed, one_line, short_line
from swoosh import budgets, limits
from swoosh.client.check_status import CheckStatus
from swoosh.hlc import duration_text, time_text
from swoosh.state import (
    AgentPause,
    AgentRequest,
    Attempt,
    AttemptCause,
    AttemptOutcome,
    AttemptRole,
    BoardTask,
    ProjectUsage,
    PullState,
    RequestKind,
    RunningCheck,
    TaskRules,
    TaskState,
    Usage,
    WaitCause,
)

if TYPE_CHECKING:
    from swoosh.client.tasks import Seen

MANY = 10
"""Of more new tasks than this, only the number is told."""
_CAUSES: Mapping[str, str] = {
    AttemptCause.LOGIN: "not logged in",
    AttemptCause.LIMIT: "rate or usage limit",
    AttemptCause.OUTAGE: "service outage",
    AttemptCause.MACHINE: "no workspace",
    AttemptCause.UNKNOWN: "command failed at once",
    AttemptCause.STOPPED: "stopped",
    AttemptCause.SLEEP: "machine slept",
    AttemptCause.LEASE: "no heartbeat",
    AttemptCause.BUDGET: "budget spent",
    AttemptCause.PAUSE: "agents paused",
}
_WAITS: Mapping[str, str] = {
    WaitCause.BUDGET: "over budget",
    WaitCause.STOPPED: "stopped",
    WaitCause.DECLINED: "declined",
    WaitCause.NO_PROGRESS: "making no progress",
}

# --- why a task waits -------------------------------------------------------------------------------------------------


def cause(name: str, board: Seen, running: RunningCheck | None = None, workers: Workers | None = None) -> str | None:
    """The ``cause_text`` of a task. The arguments are those of ``status_of``."""
    return cause_text(status_of(name, board, running, workers))


def cause_text(status: TaskStatus) -> str | None:
    """Why a task waits, in one line. None if it gets on, is finished, or simply has not had its turn yet."""
    match status:
        case Ready(Returned(reason, AttemptOutcome.BLOCKED)):
            return f"no longer blocked: {short_line(reason)}"
        case Ready(last) | OutOfTries(last=last):
            return return_text(last) if last else None
        case After(tasks):
            return f"after {', '.join(tasks)}"
        case Blocked(reason, after) if after:
            return f"after {', '.join(after)}; blocked: {short_line(reason)}"
        case Blocked(reason, merges=merges):
            more = "1 more task is" if merges == 1 else f"{merges} more tasks are"
            return f"blocked until {more} finished, or nothing else is under way: {short_line(reason)}"
        case NoWorker(labels):
            return f"{no_worker_text(labels)}; start one: {start_command(labels)}"
        case RedoneAfter(first):
            return f"redone after {first}, which conflicts in the same files"
        case LeftToOthers(kinds, last):
            return f"left to {one_line(' or '.join(kinds))} after a failure: {return_text(last)}"
        case Asking(request):
            return f"the agent {asks_text(request)}: {short_line(request.text)}"
        case Asked(question):
            return f"question: {short_line(question)}"
        case Stuck(code, reason):
            return f"{stuck_text(code)}: {short_line(reason)}"
        case PlanProposed(tasks):
            return f"a plan of {counted(len(tasks), 'task')} waits for you to accept it"
        case InReview(holds):
            held = [f"only a person can approve it: {short_line('; '.join(holds))}"] if holds else []
            return "; ".join([*held, *why_unreviewed(status)]) or None
        case Queued() | Checking() | Delayed() | Delivered():
            return why_not_merged(status)
        case Working() | Planned() | Completed() | Merged() | Dropped() | Removed():
            return None


def return_text(last: Returned | Answered | None) -> str:
    """What last happened to an open or stuck task."""
    if last is None:
        return "no reason was given"
    if isinstance(last, Answered):
        return f"answered: {short_line(last.answer)}"
    reason = short_line(last.reason)
    return f"{_outcome(last.outcome, last.cause, last.until_ms)}: {reason}" if last.outcome else reason


def stuck_text(code: str) -> str:
    """A word or two for the code of a stuck task."""
    return _WAITS.get(code, "stuck")


def why_stuck(status: OutOfTries | Stuck) -> str:
    """Why a task waits for a retry, in words that follow "it"."""
    if isinstance(status, OutOfTries):
        return f"failed {times(status.failures)}: {return_text(status.last)}"
    return f"{'was' if status.code in (WaitCause.STOPPED, WaitCause.DECLINED) else 'is'} {cause_text(status)}"


def standstill(board: Seen, usage: ProjectUsage, now_ms: int) -> str | None:
    """Why no agent may begin any task now: a person has paused them, or today's budget is spent."""
    if board.rules.paused:
        return pause_text(board.rules.paused)
    spent = budgets.day_spent(board.rules, usage, now_ms)
    return spent and f"{spent}, and go on at 00:00 UTC"


def standstill_step(rules: TaskRules) -> str:
    """What a person can do about a standstill."""
    return "`swoosh resume` lets them go on" if rules.paused else "`swoosh budget --day` raises the budget"


def pause_text(pause: AgentPause) -> str:
    """What a pause means."""
    return "the agents are paused" + ("" if pause.now else ", and only finish what they have begun")


def unread_messages(task: BoardTask) -> str | None:
    """How many messages about an unfinished task no agent has had yet, such as ``1 unread message``."""
    unread = 0 if task.is_finished else task.messages_sent - (task.messages_read or 0)
    return counted(unread, "unread message") if unread > 0 else None


def asks_text(request: AgentRequest) -> str:
    """What a running agent does, in words that follow its name."""
    return "asks for permission" if request.kind == RequestKind.PERMISSION else "asks"


def no_worker_text(labels: Sequence[str]) -> str:
    """Why tasks with these labels do not begin."""
    return f"no agent that is present has {labels_text(labels)}"


def why_unreviewed(status: InReview) -> Iterator[str]:
    """Why agents have given no verdict, other than that none has come to it yet."""
    yield from filter(None, [status.unpushed])
    yield from map(_review_trouble, status.undecided[-1:])
    if status.budget_spent:
        yield f"no agent reviews it, because {status.budget_spent}"


def _review_trouble(review: Attempt) -> str:
    """Why a review has ended without a verdict."""
    match review.outcome:
        case AttemptOutcome.QUESTION:
            what = "asks"
        case AttemptOutcome.UNAVAILABLE | AttemptOutcome.INTERRUPTED:
            what = f"was {_outcome(review.outcome, review.cause)}"
        case _:
            what = "came to no verdict"
    return _with_reason(f"the reviewer {one_line(review.agent)} {what}", review.reason)


def _outcome(outcome: str, why: str | None, until_ms: int = 0) -> str:
    """An outcome with its cause, such as ``unavailable (rate or usage limit, until 2026-01-01 17:00 UTC)``."""
    notes = [_CAUSES.get(why, why)] if why else []
    if 0 < until_ms <= limits.HLC_MS_MAX:  # an agent may report a time for which no date can be written
        notes.append(until_text(until_ms))
    return one_line(f"{outcome} ({', '.join(notes)})" if notes else outcome)


def until_text(until_ms: int) -> str:
    """The end of a wait, such as ``until 2026-01-01 17:00 UTC``."""
    return f"until {time_text(until_ms)[:16].replace('T', ' ')} UTC"


def times(count: int) -> str:
    """Such as ``once`` or ``3 times``."""
    return "once" if count == 1 else f"{count} times"


def capitalized(text: str) -> str:
    """A phrase as the beginning of a sentence."""
    return text[:1].upper() + text[1:]


def _with_reason(text: str, reason: str) -> str:
    return f"{text}: {short_line(reason)}" if reason.strip() else text


# --- what a person can do ---------------------------------------------------------------------------------------------


def next_step(name: str, task: BoardTask, status: TaskStatus) -> str | None:
    """The commands with which a person can move a task on. None if there is nothing for them to do."""
    match status:
        case Asked():
            return f"swoosh task answer {name} 'your answer'"
        case Stuck(WaitCause.BUDGET):
            return f"swoosh task retry {name} gives it a new budget, or raise all with swoosh budget --task AMOUNT"
        case Stuck() | OutOfTries():
            return f"swoosh task retry {name}, or swoosh task drop {name}"
        case PlanProposed():
            return plan_command(name)
        case InReview():
            which = f"{name} --commit {task.commit[:SHORT]}" if task.commit else name
            first = "allow-push" if status.is_withheld else "approve"
            return f"swoosh task {first} {which}, or swoosh task reject {which} 'what is wrong'"
        case Asking(request):
            choices = ", ".join(shlex.quote(one_line(choice.id)) for choice in request.choices)
            return f"swoosh task answer {name} " + (f"CHOICE, one of: {choices}" if choices else "'your answer'")
        case Working():
            return f"swoosh task release {name} takes it from the agent"
        case _:
            return None


def diff_command(name: str) -> str:
    """The command that shows what was changed for a task that has a commit."""
    return f"swoosh task diff {name}"


def _git_command(task: BoardTask, target: str) -> str:
    if task.state == TaskState.MERGED:
        return f"git show --first-parent {task.merged[:SHORT]}"
    return f"git diff {shlex.quote(one_line(target))}...{task.commit[:SHORT]}"


# --- tables and details -----------------------------------------------------------------------------------------------


def summary(name: str, board: Seen, running: RunningCheck | None = None, workers: Workers | None = None) -> str:
    """The title of a task and what to know about its state, for a row of a table."""
    task, status = board.tasks[name], status_of(name, board, running, workers)
    match status:
        case Asked() | Asking() | PlanProposed():
            note = next_step(name, task, status)
        case Working() | Dropped():
            note = short_line(task.note)
        case Planned(added):
            note = f"planned as {counted(len(added), 'task')}"
        case InReview() if task.commit:
            note = f"look: {diff_command(name)}"
        case Merged(is_reverted=True):
            note = "reverted"
        case Merged(is_altered=True):
            note = "altered at the forge"
        case Merged(check=check) if check is not CheckStatus.CHECKED:
            note = check
        case _:
            note = None
    told = "; ".join(filter(None, (cause_text(status), note, unread_messages(task))))
    return one_line(task.title) + (f" ({told})" if told else "")


def details(
    name: str, board: Seen, running: RunningCheck | None = None, workers: Workers | None = None
) -> Iterator[str]:
    """All that the board knows about the present state of a task, and what a person can do, line by line."""
    task, status = board.tasks[name], status_of(name, board, running, workers)
    if isinstance(status, Removed):
        yield f"{capitalized(status.text)}."
    if task.note:
        yield one_line(task.note)
    yield from _cause_lines(status)
    if task.state == TaskState.MERGED and (reverted := revert_note(name, board.tasks)):
        yield reverted
    if pull := task.pull_request:
        yield f"Pull request ({pull.state}): {one_line(pull.url)}"
        if pull.altered:
            yield "People have altered the work there, so the merge is not what was approved in SWOOSH."
        elif pull.state == PullState.OPEN and pull.content and pull.content.dependencies:
            first = [each.task for each in pull.content.dependencies]
            yield f"It is a draft until these tasks are merged: {listed(first)}"
    if task.state in (TaskState.OPEN, TaskState.CLAIMED, TaskState.STUCK):
        yield from _line_comments(task)
    if task.state in (TaskState.DONE, TaskState.ACCEPTED, TaskState.MERGED):
        yield from evidence_lines(task)
    for verdict in task.verdicts.values():
        yield f"A reviewer {verdict.verdict}s it: {one_line(verdict.reason)}".removesuffix(": ")
    for message in task.messages or ():
        state = "read" if message.number <= (task.messages_read or 0) else "not read yet"
        yield f"Message {message.number} ({state}): {one_line(message.text)}"
    budget = task_budget_use(board.rules.task_budget, task)
    if task.used and (budget or task.used.usage != Usage()):
        yield f"Used: {used_by(task).text}" + (f"; of its budget: {budget.text}" if budget else "")
    if task.commit:
        yield f"Look at the work: {diff_command(name)}, or {_git_command(task, board.rules.target)}"
    if isinstance(status, PlanProposed):
        which = f"{name} --commit {shlex.quote(one_line(task.evidence))}"
        yield f"Accept it as it is: swoosh task approve {which}"
        yield f"Ask for another plan: swoosh task reject {which} 'what must change'"
        yield f"Edit it first: {plan_command(name)}"
    elif step := next_step(name, task, status):
        yield f"You can: {step}"


def _cause_lines(status: TaskStatus) -> Iterator[str]:
    """As ``cause_text``, but with the whole of what a person must read in order to act."""
    match status:
        case Asked(question):
            yield f"The agent asks: {one_line(question)}"
        case Asking(request):
            yield f"The agent {asks_text(request)}: {one_line(request.text)}"
            yield from (f"    {one_line(line)}" for line in request.detail.splitlines())
            yield from (f"  {one_line(choice.id)}: {one_line(choice.label)}" for choice in request.choices)
        case InReview(holds, undecided, spent, unpushed=unpushed):
            yield from (f"Only a person can approve it: {one_line(hold)}" for hold in holds)
            if unpushed:
                yield capitalized(unpushed)
            yield from (f"Cause: {_review_trouble(review)}" for review in undecided)
            if spent:
                yield f"No agent reviews it, because {spent}"
        case Delayed(reason):
            yield one_line(reason)
        case _:
            if why := cause_text(status):
                yield f"Cause: {why}"


def _line_comments(task: BoardTask) -> Iterator[str]:
    """The comments with which the task's last submission was rejected."""
    for verdict in (task.past_verdicts or ())[-1:]:
        for each in verdict.comments if verdict.commit == task.commit else ():
            yield f"Comment on {one_line(each.file)}{f':{each.line}' if each.line else ''}: {one_line(each.text)}"


def removed_text(count: int) -> str:
    """How many tasks the lists leave out."""
    return f"{counted(count, 'finished task')} {'was' if count == 1 else 'were'} removed after the retention period."


def today_text(board: Seen, usage: ProjectUsage, now_ms: int) -> str | None:
    """What was used today, and of which budget. None if there is no budget, and no agent has reported anything."""
    running = (board.tasks[name] for name in board.in_state(TaskState.CLAIMED))
    today, budget = used(budgets.used_on(usage, now_ms), running), board.rules.day_budget
    if budget:
        return f"{today.text}; the budget is {budget_text(budget)}"
    return None if today.tokens is None and today.cost_micros is None else today.text


def attempt_line(attempt: Attempt) -> str:
    """Who made an attempt, how it ended, how long it took and what it used."""
    what, outcome = attempt_title(attempt.role, attempt.number), attempt_outcome(attempt)
    took = duration_text(max(1_000, attempt.ended_ms - attempt.started_ms))
    line = f"{what} by {one_line(attempt.agent)}: {outcome} after {took}; {usage_text(attempt.usage)}"
    return f"{line}; {short_line(attempt.reason)}" if attempt.reason else line


def attempt_title(role: str, number: int) -> str:
    """Such as ``Attempt 2`` or ``Review of attempt 2``."""
    return f"Review of attempt {number}" if role == AttemptRole.REVIEW else f"Attempt {number}"


def attempt_outcome(attempt: Attempt) -> str:
    """How an attempt ended, with the cause."""
    has_verdict = (attempt.role, attempt.outcome) == (AttemptRole.REVIEW, AttemptOutcome.SUBMITTED)
    return "verdict given" if has_verdict else _outcome(attempt.outcome, attempt.cause)


def usage_text(usage: Usage) -> str:
    """Tokens and cost. What the agent did not report is called unknown, never zero."""
    if usage == Usage():
        return "usage unknown"
    cached = "" if usage.cached_tokens is None else f" ({usage.cached_tokens:,} cached)"
    tokens_in = "input unknown" if usage.input_tokens is None else f"{usage.input_tokens:,} tokens in"
    tokens_out = "output unknown" if usage.output_tokens is None else f"{usage.output_tokens:,} tokens out"
    return f"{tokens_in}{cached}, {tokens_out}, {_cost(usage.cost_micros)}"


def _cost(micros: int | None) -> str:
    return "cost unknown" if micros is None else budgets.money_text(micros)
