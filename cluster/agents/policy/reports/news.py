"""Describes the changes on a board in one line per task, for the running output of `swoosh up`."""

from collections.abc import Collection, Iterator

from cluster.agents.policy.plans.goals import describe_goal_status
from cluster.agents.policy.status.briefs import derive_brief_status
from cluster.agents.policy.status.task_status import (
    AgentAwaitingAnswer,
    AgentWorking,
    ApprovedByCouncil,
    AwaitingForgeMerge,
    BeingChecked,
    CompletedWithoutMerge,
    DroppedStatus,
    EndedWithQuestion,
    GoalPlanned,
    InReview,
    MergeDelayed,
    MergedStatus,
    PlanProposed,
    QueuedForMerge,
    RetryLimitReached,
    StuckUntilRetry,
    derive_task_status,
    find_last_return_reason,
)
from cluster.agents.policy.status.task_wording import (
    LISTED_NEW_TASKS_MAX,
    describe_last_return_reason,
    explain_stuck_status,
    explain_wait_from_status,
    suggest_next_command,
)
from cluster.common.text import SHORT_COMMIT_DIGITS, format_count_with_noun, to_one_line, to_short_line
from swoosh.client.task_index import find_changed_tasks
from swoosh.client.tasks import BoardSnapshot
from swoosh.state import CriterionVerdict, TaskState


def describe_board_changes(
    before: BoardSnapshot, after: BoardSnapshot, agents: Collection[str] = (), *, only_milestones: bool = False
) -> Iterator[str]:
    """Yield one sentence for each task that is new, has changed its state, asks a question, or has a problem in review.

    Leave out the events that the named ``agents`` print themselves: claiming, submitting or giving back a task. With
    ``only_milestones``, also leave out new tasks and the steps from an approval to the merge.
    """
    changed = {name: task for name, task in find_changed_tasks(before.tasks, after.tasks).items() if not task.removed}
    new = sum(name not in before.tasks for name in changed)
    if new > LISTED_NEW_TASKS_MAX:
        yield f"{new} new tasks"
    for name, task in changed.items():
        is_new = name not in before.tasks
        if task.brief or task.is_verification:
            yield from _describe_new_verification(name, before, after)
            if (
                task.state == TaskState.OPEN
                or task.is_checklist_brief
                or (task.is_verification and task.state == TaskState.ACCEPTED)
            ):
                continue
        if only_milestones and (
            is_new or isinstance(derive_task_status(name, after), ApprovedByCouncil | QueuedForMerge)
        ):
            continue
        if is_new and new <= LISTED_NEW_TASKS_MAX:
            yield f"new task {name}: {to_one_line(task.title)}"
        if task.state != TaskState.OPEN if is_new else _is_change_worth_reporting(name, before, after, agents):
            yield describe_task_progress(name, after)


def _describe_new_verification(name: str, before: BoardSnapshot, after: BoardSnapshot) -> Iterator[str]:
    task = after.tasks[name]
    old = before.tasks.get(name)
    if task.is_verification and task.part_of and task.state == TaskState.ACCEPTED and old and not old.is_finished:
        status = derive_brief_status(task.part_of, after)
        yield f"{status.headline}, says {to_one_line(task.agent)}."
        for each in status.criteria:
            if each.verdict is CriterionVerdict.UNMET:
                yield to_one_line(f"Unmet: {each.text.rstrip('.')}. {each.evidence}")


def _is_change_worth_reporting(name: str, before: BoardSnapshot, after: BoardSnapshot, agents: Collection[str]) -> bool:
    old = before.tasks[name]
    task = after.tasks[name]
    has_moved = (old.state, old.claims, old.failures) != (task.state, task.claims, task.failures)
    if task.state == TaskState.OPEN:
        return has_moved and not (old.state == TaskState.CLAIMED and old.agent in agents)
    match derive_task_status(name, before), derive_task_status(name, after):
        case was, ApprovedByCouncil():
            return not isinstance(was, ApprovedByCouncil)
        case _, AgentWorking() | InReview(approval_requirements=()) if (
            task.agent in agents and old.state != TaskState.ACCEPTED
        ):
            return False
        case _ if has_moved:
            return True
        case was, AgentAwaitingAnswer() as now:
            return now != was
        case was, AwaitingForgeMerge():
            return not isinstance(was, AwaitingForgeMerge)
        case InReview() as was, InReview() as now:
            return _get_last_review_problem(now) not in ([], _get_last_review_problem(was))
        case _:
            return False


def _get_last_review_problem(status: InReview) -> list[tuple[str, str, str]]:
    return [(each.owner, each.outcome, each.cause) for each in status.undecided[-1:]]


def describe_task_progress(name: str, board: BoardSnapshot) -> str:
    """Describe the current status of a task in one sentence."""
    task = board.tasks[name]
    status = derive_task_status(name, board)
    agent = to_one_line(task.agent)
    why = explain_wait_from_status(status)
    step = suggest_next_command(name, task, status)
    match status:
        case AgentWorking(is_planning):
            return f"{agent} {'plans' if is_planning else 'works on'} {name}"
        case AgentAwaitingAnswer():
            return f"{name} needs you, {why} (`{step}`)"
        case EndedWithQuestion(question):
            return f"{name} needs you, the agent asks: {to_short_line(question)} (`{step}`)"
        case RetryLimitReached() | StuckUntilRetry():
            return f"{name} needs you, it {explain_stuck_status(status)} (`swoosh task show {name}`)"
        case PlanProposed(tasks):
            author = agent or "its checklist"
            return f"{name} needs you, {author} proposes {format_count_with_noun(len(tasks), 'task')} (`{step}`)"
        case InReview() if task.is_held_after_acceptance:
            return f"{name} is in review again; {why or 'its approvals no longer suffice'} (`swoosh task show {name}`)"
        case InReview() if why:
            return f"{agent} has submitted {name}; {why} (`swoosh task show {name}`)"
        case InReview():
            return f"{agent} has submitted {name} for review"
        case ApprovedByCouncil():
            return f"{name} is {why}"
        case GoalPlanned():
            return describe_goal_status(name, task)
        case CompletedWithoutMerge():
            return f"{name} is accepted"
        case QueuedForMerge() | BeingChecked() | MergeDelayed():
            return f"{name} is accepted and waits to be merged"
        case MergedStatus(commit):
            return f"{name} is merged as {commit[:SHORT_COMMIT_DIGITS]}"
        case DroppedStatus(reason):
            return f"{name} is dropped: {to_short_line(reason)}"
        case _ if task.state == TaskState.OPEN:
            return f"{name} is open again: {describe_last_return_reason(find_last_return_reason(task))}"
        case _:
            return f"{name} {why}"
