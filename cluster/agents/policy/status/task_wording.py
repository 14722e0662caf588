"""Puts the status of a task into words: why the task waits, what a person can do, and how its attempts have ended.

Titles, reasons, questions and agents' names are untrusted text. Each is reduced to one line of plain text here, so that
it cannot pass for a line that SWOOSH wrote. The terminal and the web page share this wording.
"""

import shlex
from collections.abc import Iterator, Mapping, Sequence
from typing import TYPE_CHECKING

from cluster.agents.policy.plans.goals import format_plan_review_command
from cluster.agents.policy.scheduling.routing import (
    PresentWorkerPools,
    format_label_phrase,
    format_start_worker_command,
)
from cluster.agents.policy.status.queue_status import explain_why_not_merged, format_elapsed_time
from cluster.agents.policy.status.result import format_submission_evidence
from cluster.agents.policy.status.task_status import (
    AgentAwaitingAnswer,
    AgentWorking,
    ApprovedByCouncil,
    AwaitingForgeMerge,
    BeingChecked,
    BlockedAfterGivingUp,
    CompletedWithoutMerge,
    DroppedStatus,
    EndedWithQuestion,
    GoalPlanned,
    InReview,
    MergeDelayed,
    MergedStatus,
    NoMatchingMember,
    NoMatchingWorker,
    PlanProposed,
    QueuedForMerge,
    ReadyToClaim,
    RemovedAfterRetention,
    ReservedForOtherAgentKinds,
    RetryLimitReached,
    ReturnedQuestionAnswered,
    StuckUntilRetry,
    TaskReturnReason,
    TaskStatus,
    WaitingForConflictingTask,
    WaitingForCouncilCycle,
    WaitingForDependencies,
    WaitingForIssue,
    derive_task_status,
)
from cluster.agents.policy.status.usage import (
    BudgetUse,
    compute_task_budget_use,
    format_budget_limit,
    format_used_amount,
    summarize_task_usage,
    summarize_usage,
)
from cluster.agents.policy.submissions.findings import NOT_COVERED_LABEL, list_coverage_findings
from cluster.agents.policy.tasks.revert import describe_revert_status
from cluster.common.text import (
    SHORT_COMMIT_DIGITS,
    format_count_with_noun,
    format_name_list,
    to_one_line,
    to_short_line,
    to_short_reason,
)
from swoosh import budgets, limits
from swoosh.board_council import ClaimObstacle
from swoosh.client.check_status import MergedCheckStatus
from swoosh.hlc import duration_text, format_timestamp
from swoosh.state import (
    AgentInputRequest,
    AgentPause,
    Attempt,
    AttemptCause,
    AttemptOutcome,
    AttemptRole,
    BoardTask,
    ProjectUsage,
    PullState,
    RequestKind,
    RunningCheck,
    TaskState,
    Usage,
    WaitCause,
)

if TYPE_CHECKING:
    from swoosh.client.tasks import BoardSnapshot

_DEPENDENCIES_SHOWN_MAX = 8
"""A task that closes a large phase waits for hundreds of others."""

LISTED_NEW_TASKS_MAX = 10
"""If more tasks than this are added to the board at once, only their number is reported instead of each task."""
_LABEL_BY_ATTEMPT_CAUSE: Mapping[str, str] = {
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
_LABEL_BY_WAIT_CAUSE: Mapping[str, str] = {
    WaitCause.BUDGET: "over budget",
    WaitCause.STOPPED: "stopped",
    WaitCause.DECLINED: "declined",
    WaitCause.NO_PROGRESS: "making no progress",
    WaitCause.REVIEWS: "over its limit of reviews",
}
_WAIT_PHRASE_BY_OBSTACLE: Mapping[ClaimObstacle, str] = {
    ClaimObstacle.ROLE: "waits for the election of the council",
    ClaimObstacle.RECOVERY: "waits for a majority of the council to be present",
    ClaimObstacle.WINDOW: "waits for the work window",
}
"""Maps the obstacles in a council's cycle to phrases that say what a task waits for.

For any obstacle that is not listed, the task waits for the council's next plan.
"""

# --- why a task waits -------------------------------------------------------------------------------------------------


def explain_task_wait(
    name: str, board: BoardSnapshot, running: RunningCheck | None = None, workers: PresentWorkerPools | None = None
) -> str | None:
    """Say in one line why the task ``name`` waits.

    Return None if the task is making progress, is finished, or only waits for its turn. ``running`` and ``workers`` are
    passed to ``derive_task_status``.
    """
    return explain_wait_from_status(derive_task_status(name, board, running, workers))


def explain_wait_from_status(status: TaskStatus) -> str | None:
    """Say in one line why a task waits.

    Return None if it is making progress, is finished, or simply has not had its turn yet.
    """
    match status:
        case ReadyToClaim(TaskReturnReason(reason, AttemptOutcome.BLOCKED)):
            return f"no longer blocked: {to_short_reason(reason)}"
        case ReadyToClaim(last) | RetryLimitReached(last=last):
            return describe_last_return_reason(last) if last else None
        case WaitingForDependencies(tasks):
            return f"after {format_name_list(tasks, _DEPENDENCIES_SHOWN_MAX)}"
        case BlockedAfterGivingUp(reason, after) if after:
            return f"after {format_name_list(after, _DEPENDENCIES_SHOWN_MAX)}; blocked: {to_short_reason(reason)}"
        case BlockedAfterGivingUp(reason, merges=merges):
            more = "1 more task is" if merges == 1 else f"{merges} more tasks are"
            return f"blocked until {more} finished, or nothing else is under way: {to_short_reason(reason)}"
        case NoMatchingWorker(labels):
            return f"{describe_missing_worker(labels)}; start one: {format_start_worker_command(labels)}"
        case WaitingForIssue(wait):
            return wait.task_reason
        case NoMatchingMember():
            return describe_missing_council_member(status)
        case WaitingForCouncilCycle(obstacle, last):
            return _WAIT_PHRASE_BY_OBSTACLE.get(obstacle, "waits for the council's next cycle") + (
                f"; {describe_last_return_reason(last)}" if last else ""
            )
        case ApprovedByCouncil():
            return "approved, and waits for REVERB"
        case WaitingForConflictingTask(first):
            return f"redone after {first}, which conflicts in the same files"
        case ReservedForOtherAgentKinds(kinds, last):
            return f"left to {to_one_line(' or '.join(kinds))} after a failure: {describe_last_return_reason(last)}"
        case AgentAwaitingAnswer(request):
            return f"the agent {get_request_verb(request)}: {to_short_line(request.text)}"
        case EndedWithQuestion(question):
            return f"question: {to_short_line(question)}"
        case StuckUntilRetry(code, reason):
            return f"{get_stuck_label(code)}: {to_short_reason(reason)}"
        case PlanProposed(tasks):
            return f"a plan of {format_count_with_noun(len(tasks), 'task')} waits for you to accept it"
        case InReview(requirements):
            notes = [f"only a person can approve it: {to_short_line('; '.join(requirements))}"] if requirements else []
            return "; ".join([*notes, *explain_missing_verdict(status)]) or None
        case QueuedForMerge() | BeingChecked() | MergeDelayed() | AwaitingForgeMerge():
            return explain_why_not_merged(status)
        case (
            AgentWorking()
            | GoalPlanned()
            | CompletedWithoutMerge()
            | MergedStatus()
            | DroppedStatus()
            | RemovedAfterRetention()
        ):
            return None


def describe_last_return_reason(last: TaskReturnReason | ReturnedQuestionAnswered | None) -> str:
    """Describe why an agent, a reviewer or the merger last returned a task to the board."""
    if last is None:
        return "no reason was given"
    if isinstance(last, ReturnedQuestionAnswered):
        return f"answered: {to_short_line(last.answer)}"
    reason = to_short_reason(last.reason)
    return (
        f"{_format_outcome_with_cause(last.outcome, last.cause, last.until_ms)}: {reason}" if last.outcome else reason
    )


def get_stuck_label(code: str) -> str:
    """Return a short label, such as "over budget", for the ``WaitCause`` code of a stuck task."""
    return _LABEL_BY_WAIT_CAUSE.get(code, "stuck")


def explain_stuck_status(status: RetryLimitReached | StuckUntilRetry) -> str:
    """Say why a task waits for a person to retry it, as a phrase without a subject, such as "failed 3 times: ..."."""
    if isinstance(status, RetryLimitReached):
        return f"failed {format_repeat_count(status.failures)}: {describe_last_return_reason(status.last)}"
    return (
        f"{'was' if status.code in (WaitCause.STOPPED, WaitCause.DECLINED) else 'is'} "
        f"{explain_wait_from_status(status)}"
    )


def explain_pause_or_spent_budget(board: BoardSnapshot, usage: ProjectUsage, now_ms: int) -> str | None:
    """Say why no agent may begin any task now: a hold, a pause of the agents, or today's spent budget.

    Return None if the agents may work.
    """
    if board.hold:
        return board.hold.reason
    if board.rules.paused:
        return describe_agent_pause(board.rules.paused)
    spent = budgets.day_spent(board.rules, usage, now_ms)
    return spent and f"{spent}, and go on at 00:00 UTC"


def suggest_command_to_resume_agents(board: BoardSnapshot) -> str:
    """Say which command explains a hold, ends a pause or raises the spent daily budget."""
    if board.hold:
        return "`swoosh explain` says who can change that"
    return "`swoosh resume` lets them go on" if board.rules.paused else "`swoosh budget --day` raises the budget"


def describe_agent_pause(pause: AgentPause) -> str:
    """Say that the agents are paused, and whether they still finish their running work."""
    return "the agents are paused" + ("" if pause.now else ", and only finish what they have begun")


def describe_unread_messages(task: BoardTask) -> str | None:
    """Say how many messages about an unfinished task no agent has read yet, such as ``1 unread message``."""
    unread = 0 if task.is_finished else task.messages_sent - (task.messages_read or 0)
    return format_count_with_noun(unread, "unread message") if unread > 0 else None


def get_request_verb(request: AgentInputRequest) -> str:
    """Return the verb that describes a running agent's ``request``: "asks for permission" or just "asks"."""
    return "asks for permission" if request.kind == RequestKind.PERMISSION else "asks"


def describe_missing_worker(labels: Sequence[str]) -> str:
    """Format the message that no present agent has all of ``labels``."""
    return f"no agent that is present has {format_label_phrase(labels)}"


def describe_missing_council_member(status: NoMatchingMember) -> str:
    """Say why no council member can take a task that needs the role in ``status``."""
    role = to_one_line(status.role)
    if status.seat is None:
        return f"it is for the role {role}, which no member of the council can have"
    why = f"{to_one_line(status.seat.agent)} is absent" if status.seat.agent else "nobody holds it"
    return f"waits for an agent in the role {role}, since {why}"


def explain_missing_verdict(status: InReview) -> Iterator[str]:
    """Yield the reasons why agents have given no verdict on a submission.

    Yield nothing if the submission only waits for a free reviewer.
    """
    yield from filter(None, [status.unpushed])
    yield from map(_explain_undecided_review, status.undecided[-1:])
    if status.budget_spent:
        yield f"no agent reviews it, because {status.budget_spent}"
    if status.lacks_reviewers:
        yield "the council has too few other members to approve it, so a person reviews it"


def _explain_undecided_review(review: Attempt) -> str:
    """Say why a review has ended without a verdict."""
    match review.outcome:
        case AttemptOutcome.QUESTION:
            what = "asks"
        case AttemptOutcome.UNAVAILABLE | AttemptOutcome.INTERRUPTED:
            what = f"was {_format_outcome_with_cause(review.outcome, review.cause)}"
        case _:
            what = "came to no verdict"
    return _append_reason(f"the reviewer {to_one_line(review.agent)} {what}", review.reason)


def _format_outcome_with_cause(outcome: str, why: str | None, until_ms: int = 0) -> str:
    """Format an outcome with its cause, such as ``unavailable (rate or usage limit, until 2026-01-01 17:00 UTC)``."""
    notes = [_LABEL_BY_ATTEMPT_CAUSE.get(why, why)] if why else []
    if 0 < until_ms <= limits.HLC_MS_MAX:  # an agent may report a time for which no date can be written
        notes.append(format_until_time(until_ms))
    return to_one_line(f"{outcome} ({', '.join(notes)})" if notes else outcome)


def format_until_time(until_ms: int) -> str:
    """Format the end of a wait, such as ``until 2026-01-01 17:00 UTC``."""
    return f"until {format_timestamp(until_ms)[:16].replace('T', ' ')} UTC"


def format_repeat_count(count: int) -> str:
    """Format a count as ``once``, ``3 times`` and so on."""
    return "once" if count == 1 else f"{count} times"


def capitalize_first_letter(text: str) -> str:
    """Capitalize the first letter of a phrase, and leave the rest unchanged."""
    return text[:1].upper() + text[1:]


def _append_reason(text: str, reason: str) -> str:
    return f"{text}: {to_short_reason(reason)}" if reason.strip() else text


# --- what a person can do ---------------------------------------------------------------------------------------------


def suggest_next_command(name: str, task: BoardTask, status: TaskStatus) -> str | None:
    """Return the commands with which a person can advance a task, or None if there is nothing for them to do."""
    match status:
        case EndedWithQuestion():
            return f"swoosh task answer {name} 'your answer'"
        case StuckUntilRetry(WaitCause.BUDGET):
            return f"swoosh task retry {name} gives it a new budget, or raise all with swoosh budget --task AMOUNT"
        case StuckUntilRetry() | RetryLimitReached() | BlockedAfterGivingUp(after=[]):
            return f"swoosh task retry {name}, or swoosh task drop {name}"
        case PlanProposed():
            return format_plan_review_command(name)
        case InReview():
            which = f"{name} --commit {task.commit[:SHORT_COMMIT_DIGITS]}" if task.commit else name
            first = "allow-push" if status.is_withheld else "approve"
            return f"swoosh task {first} {which}, or swoosh task reject {which} 'what is wrong'"
        case AgentAwaitingAnswer(request):
            choices = ", ".join(shlex.quote(to_one_line(choice.id)) for choice in request.choices)
            return f"swoosh task answer {name} " + (f"CHOICE, one of: {choices}" if choices else "'your answer'")
        case AgentWorking():
            return f"swoosh task release {name} takes it from the agent"
        case _:
            return None


def format_diff_command(name: str) -> str:
    """Return the command that shows the changes of a task that has a commit."""
    return f"swoosh task diff {name}"


def _format_git_diff_command(task: BoardTask, target: str) -> str:
    if task.state == TaskState.MERGED:
        return f"git show --first-parent {task.merged[:SHORT_COMMIT_DIGITS]}"
    return f"git diff {shlex.quote(to_one_line(target))}...{task.commit[:SHORT_COMMIT_DIGITS]}"


# --- tables and details -----------------------------------------------------------------------------------------------


def describe_task_state(state: str) -> str:
    """Return the word for a state in a sentence such as "task parser is ...". DONE would sound like finished."""
    return "in review" if state == TaskState.DONE else state


def format_task_state_line(task: BoardTask, now_ms: int) -> str:
    """Say which state a task is in and since when, and which agent has it or had it last."""
    agent = to_one_line(task.agent)
    elapsed = format_elapsed_time(now_ms - task.since_ms)
    if task.state == TaskState.CLAIMED:
        return f"{task.state} by {agent} for {elapsed}"
    state = f"{task.state} (in review)" if task.state == TaskState.DONE else task.state
    return f"{state} for {elapsed}" + (f"; {agent} worked on it" if agent else "")


def format_task_summary(
    name: str, board: BoardSnapshot, running: RunningCheck | None = None, workers: PresentWorkerPools | None = None
) -> str:
    """Format a task's title with notes on its status, for a row of a table."""
    task = board.tasks[name]
    status = derive_task_status(name, board, running, workers)
    match status:
        case EndedWithQuestion() | AgentAwaitingAnswer() | PlanProposed():
            note = suggest_next_command(name, task, status)
        case AgentWorking() | DroppedStatus():
            note = to_short_line(task.note)
        case GoalPlanned(added):
            note = f"planned as {format_count_with_noun(len(added), 'task')}"
        case InReview():
            note = f"in review: {format_diff_command(name)}" if task.commit else "in review"
        case MergedStatus(is_reverted=True):
            note = "reverted"
        case MergedStatus() if task.unapproved:
            note = "merged without approval"
        case MergedStatus(is_altered=True):
            note = "altered at the forge"
        case MergedStatus() if list_coverage_findings(task):
            note = NOT_COVERED_LABEL
        case MergedStatus(check=check) if check is not MergedCheckStatus.CHECKED:
            note = check
        case _:
            note = None
    notes = "; ".join(filter(None, (explain_wait_from_status(status), note, describe_unread_messages(task))))
    return to_one_line(task.title) + (f" ({notes})" if notes else "")


def format_task_details(
    name: str, board: BoardSnapshot, running: RunningCheck | None = None, workers: PresentWorkerPools | None = None
) -> Iterator[str]:
    """Yield lines with everything that the board knows about a task's current state, and what a person can do."""
    task = board.tasks[name]
    status = derive_task_status(name, board, running, workers)
    if isinstance(status, RemovedAfterRetention):
        yield f"{capitalize_first_letter(status.text)}."
    if task.note:
        yield to_one_line(task.note)
    yield from _format_wait_details(status)
    if task.state == TaskState.MERGED and (reverted := describe_revert_status(name, board.tasks)):
        yield reverted
    if task.state == TaskState.MERGED and task.unapproved:
        yield f"It was merged without the approval that the rules ask for: {to_one_line('; '.join(task.unapproved))}"
    if pull := task.pull_request:
        yield f"Pull request ({pull.state}): {to_one_line(pull.url)}"
        if pull.altered:
            yield "People have altered the work there, so the merge is not what was approved in SWOOSH."
        elif pull.state == PullState.OPEN and pull.content and pull.content.dependencies:
            first = [each.task for each in pull.content.dependencies]
            yield f"It is a draft until these tasks are merged: {format_name_list(first)}"
    if task.state in (TaskState.OPEN, TaskState.CLAIMED, TaskState.STUCK):
        yield from _format_rejection_comments(task)
    if task.state in (TaskState.DONE, TaskState.ACCEPTED, TaskState.MERGED):
        yield from format_submission_evidence(task)
    for verdict in task.verdicts.values():
        judged = "approved" if verdict.verdict == "approve" else "rejected"
        yield f"A reviewer {judged} it: {to_one_line(verdict.reason)}".removesuffix(": ")
    for message in task.messages or ():
        state = "read" if message.number <= (task.messages_read or 0) else "not read yet"
        yield f"Message {message.number} ({state}): {to_one_line(message.text)}"
    budget = compute_task_budget_use(board.rules.task_budget, task)
    if task.used and (budget or task.used.usage != Usage()):
        yield _format_task_usage_line(task, budget)
    if task.commit:
        yield f"Look at the work: {format_diff_command(name)}, or {_format_git_diff_command(task, board.rules.target)}"
    if isinstance(status, PlanProposed):
        which = f"{name} --commit {shlex.quote(to_one_line(task.evidence))}"
        yield f"Accept it as it is: swoosh task approve {which}"
        yield f"Ask for another plan: swoosh task reject {which} 'what must change'"
        yield f"Edit it first: {format_plan_review_command(name)}"
    elif step := suggest_next_command(name, task, status):
        yield f"You can: {step}"


def _format_task_usage_line(task: BoardTask, budget: BudgetUse | None) -> str:
    """Say what a task has used, and how much of its ``budget`` that is, as far as its agents have reported it."""
    used = f"Used: {format_used_amount(summarize_task_usage(task))}"
    if budget is None:
        return used
    if budget.percent is None:
        return f"{used}; its budget is {budget.limit_text}"
    return f"{used}; of its budget: {budget.text}"


def _format_wait_details(status: TaskStatus) -> Iterator[str]:
    """Yield lines that say why a task waits.

    Include the full text of any question, and of any reason why only a person may approve. The person needs that text
    in order to act.
    """
    match status:
        case EndedWithQuestion(question):
            yield f"The agent asks: {to_one_line(question)}"
        case AgentAwaitingAnswer(request):
            yield f"The agent {get_request_verb(request)}: {to_one_line(request.text)}"
            yield from (f"    {to_one_line(line)}" for line in request.detail.splitlines())
            yield from (f"  {to_one_line(choice.id)}: {to_one_line(choice.label)}" for choice in request.choices)
        case InReview(requirements, undecided, spent, unpushed=unpushed):
            yield from (f"Only a person can approve it: {to_one_line(each)}" for each in requirements)
            if unpushed:
                yield capitalize_first_letter(unpushed)
            yield from (f"Cause: {_explain_undecided_review(review)}" for review in undecided)
            if spent:
                yield f"No agent reviews it, because {spent}"
            if status.lacks_reviewers:
                yield "The council has too few other members to approve it, so a person reviews it"
        case MergeDelayed(reason):
            yield to_one_line(reason)
        case _:
            if why := explain_wait_from_status(status):
                yield f"Cause: {why}"


def _format_rejection_comments(task: BoardTask) -> Iterator[str]:
    """Yield the line comments with which the task's last submission was rejected."""
    for verdict in (task.past_verdicts or ())[-1:]:
        for each in verdict.comments if verdict.commit == task.commit else ():
            yield f"Comment on {to_one_line(each.file)}{f':{each.line}' if each.line else ''}: {to_one_line(each.text)}"


def describe_removed_task_count(count: int) -> str:
    """Say how many finished tasks were removed after the retention period, and so are missing from the lists."""
    return (
        f"{format_count_with_noun(count, 'finished task')} "
        f"{'was' if count == 1 else 'were'} removed after the retention period."
    )


def describe_todays_usage(board: BoardSnapshot, usage: ProjectUsage, now_ms: int) -> str | None:
    """Describe today's usage and budget. Return None if there is no budget and no agent has reported any usage."""
    running = (board.tasks[name] for name in board.in_state(TaskState.CLAIMED))
    today = summarize_usage(budgets.get_day_usage(usage, now_ms), running)
    budget = board.rules.day_budget
    if budget:
        return f"{today.text}; the budget is {format_budget_limit(budget)}"
    return None if today.tokens is None and today.cost_micros is None else today.text


def format_attempt_line(attempt: Attempt) -> str:
    """Format one line that says who made an attempt, how it ended, how long it took and what it used."""
    what = format_attempt_title(attempt.role, attempt.number)
    outcome = describe_attempt_outcome(attempt)
    took = duration_text(max(1_000, attempt.ended_ms - attempt.started_ms))
    line = f"{what} by {to_one_line(attempt.agent)}: {outcome} after {took}; {format_attempt_usage(attempt.usage)}"
    return f"{line}; {to_short_reason(attempt.reason)}" if attempt.reason else line


def format_attempt_title(role: str, number: int) -> str:
    """Format a title such as ``Attempt 2`` or ``Review of attempt 2``."""
    return f"Review of attempt {number}" if role == AttemptRole.REVIEW else f"Attempt {number}"


def describe_attempt_outcome(attempt: Attempt) -> str:
    """Describe how an attempt ended, including the cause."""
    has_verdict = (attempt.role, attempt.outcome) == (AttemptRole.REVIEW, AttemptOutcome.SUBMITTED)
    return "verdict given" if has_verdict else _format_outcome_with_cause(attempt.outcome, attempt.cause)


def format_attempt_usage(usage: Usage) -> str:
    """Format tokens and cost. A figure that the agent did not report is shown as unknown, never as zero."""
    if usage == Usage():
        return "usage unknown"
    cached = "" if usage.cached_tokens is None else f" ({usage.cached_tokens:,} cached)"
    tokens_in = "input unknown" if usage.input_tokens is None else f"{usage.input_tokens:,} tokens in"
    tokens_out = "output unknown" if usage.output_tokens is None else f"{usage.output_tokens:,} tokens out"
    return f"{tokens_in}{cached}, {tokens_out}, {_format_cost(usage.cost_micros)}"


def _format_cost(micros: int | None) -> str:
    return "cost unknown" if micros is None else budgets.format_dollars(micros)
