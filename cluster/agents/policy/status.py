"""Everything that SWOOSH says about the state of a task: why it waits, what a person can do, and what has changed.

Titles, reasons, questions and agents' names come from others. Each becomes one line of plain text here, so that it
cannot pass for a line of ours. The terminal and the page's views share this wording.
"""

from __future__ import annotations

import shlex
from collections.abc import Iterator, Mapping, Sequence
from typing import TYPE_CHECKING

from cluster.agents.policy import scheduling
from cluster.agents.policy.goals import awaited_proposal, is_planned, plan_command, standing
from cluster.agents.policy.queue_status import counted, why_not_merged
from cluster.agents.policy.revert import is_reverted, revert_note
from cluster.agents.policy.routing import Workers, labels_text, start_command
from cluster.agents.policy.text import SHORT, one_line, short_line
from cluster.agents.policy.usage import budget_text, task_budget_use, used, used_by
from swoosh import budgets, limits
from swoosh.client.check_status import CheckStatus, check_status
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
}

# --- why a task waits -------------------------------------------------------------------------------------------------


def cause(name: str, board: Seen, running: RunningCheck | None = None, workers: Workers | None = None) -> str | None:
    """Why a task waits, in one line. None if it gets on, is finished, or simply has not had its turn yet.

    ``running`` is the check that runs now, and ``workers`` are those present, if the caller knows them.
    """
    task = board.tasks[name]
    match task.state:
        case TaskState.OPEN:
            return _why_open(name, board, workers)
        case TaskState.CLAIMED if request := task.open_request:
            return f"{_asks(request)}: {short_line(request.text)}"
        case TaskState.STUCK:
            return _why_returned(task)
        case TaskState.DONE if proposal := awaited_proposal(task):
            return f"a plan of {counted(len(proposal), 'task')} waits for you to accept it"
        case TaskState.DONE:
            spent = budgets.task_spent(board.rules, task)
            unreviewed = spent and f"no agent reviews it, because {spent}"
            return "; ".join(filter(None, (_why_unapproved(task), unreviewed))) or None
        case TaskState.ACCEPTED:
            return why_not_merged(name, task, running)
        case _:
            return None


def waits_for_person(task: BoardTask, rules: TaskRules) -> bool:
    """Whether only a person can move the task on, or its running agent waits for one."""
    return task.open_request is not None or scheduling.needs_a_person(task, rules)


def question(task: BoardTask) -> str | None:
    """The whole question that a stuck task waits to have answered."""
    if task.state == TaskState.STUCK and task.wait and task.wait.outcome == AttemptOutcome.QUESTION:
        return task.wait.reason
    return None


def why_stuck(task: BoardTask) -> str:
    """Why a stuck task without a question waits, in words that follow "it"."""
    why = _why_returned(task) or "no reason was given"
    if task.wait and task.wait.outcome in tuple(WaitCause):
        return f"{'is' if task.wait.outcome == WaitCause.BUDGET else 'was'} {why}"
    return f"failed {times(task.failures)}: {why}"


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


def _asks(request: AgentRequest) -> str:
    return "the agent asks for permission" if request.kind == RequestKind.PERMISSION else "the agent asks"


def no_worker_text(labels: Sequence[str]) -> str:
    """Why tasks with these labels do not begin."""
    return f"no agent that is present has {labels_text(labels)}"


def _why_open(name: str, board: Seen, workers: Workers | None) -> str | None:
    task = board.tasks[name]
    needed = ", ".join(task.waits_for(board.tasks))
    if not needed and workers and task.labels and not workers.have(task.labels):
        return f"{no_worker_text(task.labels)}; start one: {start_command(task.labels)}"
    if not needed and (first := scheduling.redone_after(board, name, workers)):
        return f"redone after {first}, which conflicts in the same files"
    if not needed and workers and (kinds := workers.left_to(task)):
        return f"left to {one_line(' or '.join(kinds))} after a failure: {_why_returned(task)}"
    if not task.wait or task.wait.outcome != AttemptOutcome.BLOCKED:
        return f"after {needed}" if needed else _why_returned(task)
    reason = short_line(task.wait.reason)
    merges = task.wait.until_merges - scheduling.merges(board)
    if needed:
        return f"after {needed}; blocked: {reason}"
    if merges > 0:
        more = "1 more task is" if merges == 1 else f"{merges} more tasks are"
        return f"blocked until {more} finished, or nothing else is under way: {reason}"
    return f"no longer blocked: {reason}"


def _why_returned(task: BoardTask) -> str | None:
    """What last happened to an open or stuck task. None if it is new."""
    last = next((each for each in reversed(task.attempts or ()) if each.role == AttemptRole.WORK), None)
    if task.wait and task.wait.outcome in _WAITS:
        return f"{_WAITS[task.wait.outcome]}: {short_line(task.wait.reason)}"
    if task.wait:
        label = _outcome(task.wait.outcome, last.cause if last else "", task.wait.until_ms)
        return f"{label}: {short_line(task.wait.reason)}"
    if last and last.outcome == AttemptOutcome.QUESTION and task.answers:
        answered = task.answers[-1]
        if answered.question.startswith(last.reason):
            return f"answered: {short_line(answered.answer)}"
    if not task.reasons:
        return None
    reason = short_line(task.reasons[-1])
    if last and last.outcome == AttemptOutcome.INTERRUPTED and last.ended_ms == task.since_ms:
        return f"{_outcome(last.outcome, last.cause)}: {reason}"
    return reason


def _why_unapproved(task: BoardTask) -> str | None:
    """What keeps a submission from being accepted, other than that no reviewer has come to it yet."""
    causes = [f"only a person can approve it: {short_line('; '.join(task.holds))}"] if task.holds else []
    causes += [review_trouble(review) for review in reviews_without_verdict(task)[-1:]]
    return "; ".join(causes) or None


def reviews_without_verdict(task: BoardTask) -> list[Attempt]:
    """The latest review of the present submission by each reviewer who came to no verdict, oldest first."""
    latest: dict[str, Attempt] = {}
    for each in task.attempts or ():
        if (each.role, each.number) == (AttemptRole.REVIEW, task.claims) and each.owner not in task.verdicts:
            latest.pop(each.owner, None)
            latest[each.owner] = each
    return [each for each in latest.values() if each.outcome != AttemptOutcome.SUBMITTED]


def review_trouble(review: Attempt) -> str:
    """Why a review has ended without a verdict."""
    match review.outcome:
        case AttemptOutcome.QUESTION:
            what = "asks"
        case AttemptOutcome.UNAVAILABLE | AttemptOutcome.INTERRUPTED:
            what = f"was {_outcome(review.outcome, review.cause)}"
        case _:
            what = "came to no verdict"
    return _with_reason(f"the reviewer {one_line(review.agent)} {what}", review.reason)


def _outcome(outcome: str, why: str, until_ms: int = 0) -> str:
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


def next_step(name: str, task: BoardTask) -> str | None:
    """The commands with which a person can move a task on. None if there is nothing for them to do."""
    match task.state:
        case TaskState.STUCK if question(task) is not None:
            return f"swoosh task answer {name} 'your answer'"
        case TaskState.STUCK if task.wait and task.wait.outcome == WaitCause.BUDGET:
            return f"swoosh task retry {name} gives it a new budget, or raise all with swoosh budget --task AMOUNT"
        case TaskState.STUCK:
            return f"swoosh task retry {name}, or swoosh task drop {name}"
        case TaskState.DONE if awaited_proposal(task):
            return plan_command(name)
        case TaskState.DONE:
            which = f"{name} --commit {task.commit[:SHORT]}" if task.commit else name
            return f"swoosh task approve {which}, or swoosh task reject {which} 'what is wrong'"
        case TaskState.CLAIMED if request := task.open_request:
            choices = ", ".join(shlex.quote(one_line(choice.id)) for choice in request.choices)
            return f"swoosh task answer {name} " + (f"CHOICE, one of: {choices}" if choices else "'your answer'")
        case TaskState.CLAIMED:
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
    task = board.tasks[name]
    notes = [cause(name, board, running, workers)]
    if question(task) is not None or task.open_request or awaited_proposal(task):
        notes.append(next_step(name, task))
    elif task.state in (TaskState.CLAIMED, TaskState.DROPPED):
        notes.append(short_line(task.note))
    elif task.goal and is_planned(task):
        notes.append(f"planned as {counted(len(task.goal.added), 'task')}")
    elif task.state == TaskState.DONE and task.commit:
        notes.append(f"look: {diff_command(name)}")
    elif task.state == TaskState.MERGED and is_reverted(name, board.tasks):
        notes.append("reverted")
    elif task.state == TaskState.MERGED and (checked := check_status(task)) is not CheckStatus.CHECKED:
        notes.append(checked)
    told = "; ".join(filter(None, (*notes, unread_messages(task))))
    return one_line(task.title) + (f" ({told})" if told else "")


def details(
    name: str, board: Seen, running: RunningCheck | None = None, workers: Workers | None = None
) -> Iterator[str]:
    """All that the board knows about the present state of a task, and what a person can do, line by line."""
    task = board.tasks[name]
    if task.delay or task.note:
        yield one_line(task.delay or task.note)
    if (asked := question(task)) is not None:
        yield f"The agent asks: {one_line(asked)}"
    elif request := task.open_request:
        yield f"{capitalized(_asks(request))}: {one_line(request.text)}"
        yield from (f"    {one_line(line)}" for line in request.detail.splitlines())
        yield from (f"  {one_line(choice.id)}: {one_line(choice.label)}" for choice in request.choices)
    elif task.state in (TaskState.OPEN, TaskState.STUCK) and (why := cause(name, board, workers=workers)):
        yield f"Cause: {why}"
    elif running and name in running.tasks and task.state == TaskState.ACCEPTED:
        yield f"Cause: {cause(name, board, running)}"
    if task.state == TaskState.MERGED and (reverted := revert_note(name, board.tasks)):
        yield reverted
    if pull := task.pull_request:
        yield f"Pull request ({pull.state}): {one_line(pull.url)}"
    if task.state in (TaskState.OPEN, TaskState.CLAIMED, TaskState.STUCK):
        yield from _line_comments(task)
    if task.state == TaskState.DONE:
        yield from (f"Only a person can approve it: {one_line(hold)}" for hold in task.holds or ())
        yield from (f"Cause: {review_trouble(review)}" for review in reviews_without_verdict(task))
        if spent := budgets.task_spent(board.rules, task):
            yield f"No agent reviews it, because {spent}"
    if task.state in (TaskState.DONE, TaskState.ACCEPTED):
        yield from (f"For the reviewer: {one_line(remark)}" for remark in task.remarks or ())
    for verdict in task.verdicts.values():
        yield f"{verdict.verdict}: {one_line(verdict.reason)}".removesuffix(": ")
    for message in task.messages or ():
        state = "read" if message.number <= (task.messages_read or 0) else "not read yet"
        yield f"Message {message.number} ({state}): {one_line(message.text)}"
    budget = task_budget_use(board.rules.task_budget, task)
    if task.used and (budget or task.used.usage != Usage()):
        yield f"Used: {used_by(task).text}" + (f"; of its budget: {budget.text}" if budget else "")
    if task.commit:
        yield f"Look at the work: {diff_command(name)}, or {_git_command(task, board.rules.target)}"
    if awaited_proposal(task):
        which = f"{name} --commit {shlex.quote(one_line(task.evidence))}"
        yield f"Accept it as it is: swoosh task approve {which}"
        yield f"Ask for another plan: swoosh task reject {which} 'what must change'"
        yield f"Edit it first: {plan_command(name)}"
    elif step := next_step(name, task):
        yield f"You can: {step}"


def _line_comments(task: BoardTask) -> Iterator[str]:
    """The comments with which the task's last submission was rejected."""
    for verdict in (task.past_verdicts or ())[-1:]:
        for each in verdict.comments if verdict.commit == task.commit else ():
            yield f"Comment on {one_line(each.file)}{f':{each.line}' if each.line else ''}: {one_line(each.text)}"


def overview(board: Seen, usage: ProjectUsage, now_ms: int) -> Iterator[str]:
    """What to know beside a list of tasks: today's usage, what keeps all agents from working, and work to review."""
    if today := today_text(board, usage, now_ms):
        yield f"Today: {today}."
    if why := standstill(board, usage, now_ms):
        yield f"{capitalized(why)}; {standstill_step(board.rules)}."
    if count := board.count_in(TaskState.DONE):
        yield f"{counted(count, 'task')} in review; `swoosh review` goes through {'it' if count == 1 else 'them'}."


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


# --- news -------------------------------------------------------------------------------------------------------------


def news(before: Mapping[str, BoardTask], after: Mapping[str, BoardTask]) -> Iterator[str]:
    """One sentence for each task that is new or has changed its state, asks something, or has trouble in review."""
    new = after.keys() - before.keys()
    if len(new) > MANY:
        yield f"{len(new)} new tasks"
    for name, task in after.items():
        old = before.get(name)
        if old is None and len(new) <= MANY:
            yield f"new task {name}: {one_line(task.title)}"
        if _is_news(old, task):
            yield sentence(name, task)


def _is_news(old: BoardTask | None, task: BoardTask) -> bool:
    if old is None:
        return task.state != TaskState.OPEN
    if (old.state, old.claims, old.failures) != (task.state, task.claims, task.failures):
        return True
    if task.open_request:
        return task.request != old.request
    if task.is_delivered:
        return not old.is_delivered
    return task.state == TaskState.DONE and _why_unapproved(task) not in (None, _why_unapproved(old))


def sentence(name: str, task: BoardTask) -> str:
    """Where a task stands."""
    agent = one_line(task.agent)
    match task.state:
        case TaskState.CLAIMED if request := task.open_request:
            return f"{name} needs you, {_asks(request)}: {short_line(request.text)} (`{next_step(name, task)}`)"
        case TaskState.CLAIMED:
            return f"{agent} {'plans' if task.goal else 'works on'} {name}"
        case TaskState.DONE if proposal := awaited_proposal(task):
            return f"{name} needs you, {agent} proposes {counted(len(proposal), 'task')} (`{next_step(name, task)}`)"
        case TaskState.ACCEPTED if is_planned(task):
            return standing(name, task)
        case TaskState.DONE if trouble := _why_unapproved(task):
            return f"{agent} has done {name}; {trouble} (`swoosh task show {name}`)"
        case TaskState.DONE:
            return f"{agent} has done {name}; somebody else must look at it"
        case TaskState.ACCEPTED if task.is_delivered:
            return f"{name} {why_not_merged(name, task, None)}"
        case TaskState.ACCEPTED:
            return f"{name} is accepted" + ("" if task.is_finished else " and waits to be merged")
        case TaskState.MERGED:
            return f"{name} is merged as {task.merged[:SHORT]}"
        case TaskState.DROPPED:
            return f"{name} is dropped: {short_line(task.note)}"
        case TaskState.STUCK if (asked := question(task)) is not None:
            return f"{name} needs you, the agent asks: {short_line(asked)} (`{next_step(name, task)}`)"
        case TaskState.STUCK:
            return f"{name} needs you, it {why_stuck(task)} (`swoosh task show {name}`)"
        case _:
            return f"{name} is open again: {_why_returned(task) or 'no reason was given'}"
