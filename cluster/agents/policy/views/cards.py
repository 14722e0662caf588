"""Builds the card and link with which a task appears in lists, and lists the actions that a person can take on it."""

from collections.abc import Iterator
from enum import StrEnum

import msgspec

from cluster.agents.policy.plans.goals import PRIORITY_NAMES
from cluster.agents.policy.status import task_wording
from cluster.agents.policy.status.result import list_review_concerns
from cluster.agents.policy.status.task_status import (
    AgentAwaitingAnswer,
    AgentWorking,
    ApprovedByCouncil,
    AwaitingForgeMerge,
    BlockedAfterGivingUp,
    EndedWithQuestion,
    GoalPlanned,
    InReview,
    MergedStatus,
    NoMatchingMember,
    PlanProposed,
    ReadyToClaim,
    StuckUntilRetry,
    TaskReturnReason,
    WaitingForConflictingTask,
    WaitingForCouncilCycle,
    WaitingForDependencies,
    WaitingForIssue,
    derive_awaiting_input_status,
)
from cluster.agents.policy.status.usage import UsageSummary, summarize_task_usage
from cluster.agents.policy.submissions.findings import NOT_COVERED_LABEL, list_coverage_findings
from cluster.agents.policy.views.source import AgentActivity, BoardViewInputs
from cluster.agents.policy.views.wording import explain_wait_for_page
from cluster.common.text import format_count_with_noun, to_short_line
from swoosh.client.check_status import MergedCheckStatus
from swoosh.state import PRIORITY_NORMAL, AttemptOutcome, BoardTask, RequestKind, TaskState, WaitCause

TITLE_CHARS_MAX = 200
_BADGE_CHARS_MAX = 36


class PageActionName(StrEnum):
    """Names an action that a person can take on the page. The values are the names in ``POST local/actions/NAME``."""

    ANSWER = "answer"
    ANSWER_REQUEST = "answer-request"
    ALLOW_PUSH = "allow-push"
    APPROVE = "approve"
    REJECT = "reject"
    MESSAGE = "message"
    EDIT = "edit"
    STOP = "stop"
    RETRY = "retry"
    DROP = "drop"
    REVERT = "revert"
    FOLLOW_UP = "follow-up"
    ADD = "add"
    BUDGETS = "budgets"
    PAUSE = "pause"
    RESUME = "resume"


class ColourTone(StrEnum):
    """Names the colour in which the page shows an element."""

    NEUTRAL = "neutral"
    ACTIVE = "active"
    SUCCESS = "success"
    WARNING = "warning"
    DANGER = "danger"


class Badge(msgspec.Struct, frozen=True):
    """Holds a short label and its colour."""

    text: str
    tone: ColourTone = ColourTone.NEUTRAL


class TaskLink(msgspec.Struct, frozen=True):
    """Refers to a task from another part of the page. ``status`` shows its ``state`` in words."""

    id: str
    title: str
    state: str
    status: Badge


class TaskCard(TaskLink, frozen=True, kw_only=True):
    """Describes a task's card on the board.

    Attributes:
        since_ms: The task entered its state at this time.
        agent: This agent works on the task, or has submitted it.
        line: It says why the task waits, or what its agent does.
        badges: They show other notable facts, such as failed attempts.
        used: It is None if no agent has run on the task.
    """

    since_ms: int
    agent: str | None
    line: str | None
    badges: list[Badge]
    used: UsageSummary | None


_BADGE_BY_TASK_STATE = {
    TaskState.OPEN: Badge("Open"),
    TaskState.CLAIMED: Badge("In progress", ColourTone.ACTIVE),
    TaskState.DONE: Badge("In review", ColourTone.WARNING),
    TaskState.ACCEPTED: Badge("Accepted", ColourTone.SUCCESS),
    TaskState.MERGED: Badge("Merged", ColourTone.SUCCESS),
    TaskState.STUCK: Badge("Stuck", ColourTone.DANGER),
    TaskState.DROPPED: Badge("Dropped"),
}


def build_task_link(name: str, source: BoardViewInputs) -> TaskLink:
    """Build a link with the id, title and status of a task."""
    task = source.board.tasks[name]
    return TaskLink(name, to_short_line(task.title, TITLE_CHARS_MAX), task.state, _build_status_badge(name, source))


def build_task_card(name: str, source: BoardViewInputs) -> TaskCard:
    """Build the card of a task."""
    task = source.board.tasks[name]
    return TaskCard(
        *msgspec.structs.astuple(build_task_link(name, source)),
        since_ms=task.since_ms,
        agent=to_short_line(task.agent) or None,
        line=_format_card_status_line(name, source),
        badges=list(_build_extra_badges(name, source)),
        used=summarize_task_usage(task) if task.claims else None,
    )


def _build_status_badge(name: str, source: BoardViewInputs) -> Badge:
    match source.get_task_status(name):
        case AgentAwaitingAnswer(request) if request.kind == RequestKind.PERMISSION:
            return Badge("Needs permission", ColourTone.WARNING)
        case AgentAwaitingAnswer() | EndedWithQuestion():
            return Badge("Question", ColourTone.WARNING)
        case StuckUntilRetry(code):
            by_person = code in (WaitCause.STOPPED, WaitCause.DECLINED)
            return Badge(
                task_wording.get_stuck_label(code).capitalize(), ColourTone.WARNING if by_person else ColourTone.DANGER
            )
        case PlanProposed():
            return Badge("Plan to review", ColourTone.WARNING)
        case GoalPlanned():
            return Badge("Planned", ColourTone.SUCCESS)
        case AwaitingForgeMerge():
            return Badge("Pull request", ColourTone.SUCCESS)
        case AgentWorking(is_planning=True):
            return Badge("Planning", ColourTone.ACTIVE)
        case WaitingForDependencies(after) | BlockedAfterGivingUp(after=after) if after:
            return Badge("Waiting")
        case WaitingForCouncilCycle() | NoMatchingMember() | WaitingForIssue():
            return Badge("Waiting")
        case ApprovedByCouncil():
            return Badge("Approved", ColourTone.SUCCESS)
        case MergedStatus(is_reverted=True):
            return Badge("Reverted")
        case _:
            return _BADGE_BY_TASK_STATE[TaskState(source.board.tasks[name].state)]


def _format_card_status_line(name: str, source: BoardViewInputs) -> str | None:
    task = source.board.tasks[name]
    if isinstance(found := source.get_task_status(name), GoalPlanned):
        added = [source.board.tasks[each] for each in found.added]
        return f"{sum(each.is_finished for each in added)} of {format_count_with_noun(len(added), 'task')} finished"
    if why := explain_wait_for_page(found, source):
        return why
    for agent in source.agents:
        if agent.task == name and (agent.activity, task.state) == (AgentActivity.REVIEWING, TaskState.DONE):
            return to_short_line(f"{agent.name} reviews it")
        if agent.task == name and (agent.activity, task.state) == (AgentActivity.WORKING, TaskState.CLAIMED):
            return to_short_line(agent.detail or task.note) or None
    return to_short_line(task.note) or None if task.state != TaskState.MERGED else None


def _build_extra_badges(name: str, source: BoardViewInputs) -> Iterator[Badge]:
    task = source.board.tasks[name]
    rules = source.board.rules
    found = source.get_task_status(name)
    if isinstance(found, MergedStatus) and task.unapproved:
        yield Badge("Merged without approval", ColourTone.DANGER)
    if isinstance(found, MergedStatus) and found.is_altered:
        yield Badge("Altered at the forge", ColourTone.WARNING)
    elif isinstance(found, MergedStatus) and list_coverage_findings(task):
        yield Badge(NOT_COVERED_LABEL.capitalize(), ColourTone.WARNING)
    elif isinstance(found, MergedStatus) and found.check is not MergedCheckStatus.CHECKED:
        is_doubtful = rules.check and found.check is not MergedCheckStatus.AT_FORGE
        yield Badge(found.check.capitalize(), ColourTone.WARNING if is_doubtful else ColourTone.NEUTRAL)
    if task.state in (TaskState.DONE, TaskState.ACCEPTED, TaskState.MERGED) and (reasons := list_review_concerns(task)):
        yield Badge(
            format_count_with_noun(len(reasons), "finding"),
            ColourTone.DANGER if reasons[0].serious else ColourTone.NEUTRAL,
        )
    if task.goal:
        if task.is_verification:
            goal_label = "Verification"
        elif task.brief:
            goal_label = "Brief"
        else:
            goal_label = "Goal"
        yield Badge(goal_label, ColourTone.ACTIVE)
    if task.added_by:
        yield Badge(to_short_line(f"Added by {source.get_principal_name(task.added_by)}", _BADGE_CHARS_MAX))
    if task.is_finished or isinstance(found, PlanProposed):
        return
    if priority := build_priority_badge(task.effective_priority):
        yield priority
    if task.awaited_push:
        yield Badge("Not pushed", ColourTone.WARNING)
    match found:
        case InReview(requirements) if requirements:
            yield Badge("Held", ColourTone.WARNING)
        case ReadyToClaim(TaskReturnReason(outcome=AttemptOutcome.CONFLICT)) | WaitingForConflictingTask():
            yield Badge("Conflict", ColourTone.WARNING)
        case BlockedAfterGivingUp():
            yield Badge("Blocked", ColourTone.WARNING)
        case _:
            pass
    if isinstance(found, InReview) and rules.approvals > 1:
        yield Badge(f"{len(task.verdicts)} of {rules.approvals} approvals")
    if task.failures:
        yield Badge(f"Failed {task.failures} of {max(rules.tries, task.failures)} attempts", ColourTone.WARNING)
    if unread := task_wording.describe_unread_messages(task):
        yield Badge(unread)
    yield from (Badge(to_short_line(label)) for label in task.labels or ())
    if task.outside:
        yield Badge("Outside contributor")


def build_priority_badge(priority: int) -> Badge | None:
    """Build the badge for a priority. Return None for the normal priority."""
    if priority == PRIORITY_NORMAL or not 0 <= priority < len(PRIORITY_NAMES):
        return None
    tone = ColourTone.WARNING if priority < PRIORITY_NORMAL else ColourTone.NEUTRAL
    return Badge(f"{PRIORITY_NAMES[priority].capitalize()} priority", tone)


def list_available_task_actions(task: BoardTask) -> list[PageActionName]:
    """List the actions that the statechart accepts for a task in its state, the most likely one first."""
    match task.state:
        case _ if task.removed:
            return []
        case TaskState.OPEN:
            retry = [PageActionName.RETRY] if task.has_given_up else []
            return [*retry, PageActionName.EDIT, PageActionName.MESSAGE, PageActionName.STOP, PageActionName.DROP]
        case TaskState.CLAIMED:
            answer = (
                [PageActionName.ANSWER_REQUEST]
                if isinstance(derive_awaiting_input_status(task), AgentAwaitingAnswer)
                else []
            )
            return [*answer, PageActionName.MESSAGE, PageActionName.STOP, PageActionName.DROP]
        case TaskState.STUCK:
            answer = (
                [PageActionName.ANSWER] if isinstance(derive_awaiting_input_status(task), EndedWithQuestion) else []
            )
            return [*answer, PageActionName.RETRY, PageActionName.EDIT, PageActionName.MESSAGE, PageActionName.DROP]
        case TaskState.DONE:
            allow_push = [PageActionName.ALLOW_PUSH] if task.is_withheld else []
            return [
                *allow_push,
                PageActionName.APPROVE,
                PageActionName.REJECT,
                PageActionName.RETRY,
                PageActionName.DROP,
            ]
        case TaskState.ACCEPTED:
            return [PageActionName.RETRY, PageActionName.DROP]
        case TaskState.MERGED:
            return [PageActionName.RETRY, PageActionName.FOLLOW_UP, PageActionName.REVERT]
        case _:
            return [PageActionName.RETRY]
