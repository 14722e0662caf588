"""Decides what the issue with a council's design brief means for the board when it is edited, closed or reopened.

As in decision.py, a step is due as long as the board lacks its effect, so it does not matter when a helper looks.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from enum import Enum, auto
from graphlib import TopologicalSorter

from cluster.agents.councils.policy.briefs import has_text_of
from cluster.agents.forges.policy.handled_events import build_undated_event_entry
from cluster.agents.issues.policy.decision import ISSUE_GONE_REASON, SteerTask
from cluster.agents.issues.policy.issue_tasks import CLOSED, REOPENED
from cluster.agents.issues.policy.issue_view import IssueView
from cluster.agents.policy.plans.goals import NewGoal
from cluster.agents.policy.text import get_secret_scanner
from swoosh import briefs
from swoosh.state import BoardTask, SteeringAction, TaskState


class BriefEdit(Enum):
    """Says what the issue's current text is to the brief on the board."""

    NONE = auto()
    UNAPPROVED = auto()
    """It counts once a collaborator labels the issue again."""
    AFTER_CHECKLIST = auto()
    """It counts once the tasks that the brief has listed are finished."""
    REVISION = auto()
    NEW_BRIEF = auto()


def read_brief_text(view: IssueView) -> str:
    """Return the brief that an issue's title and text make, without secrets."""
    return get_secret_scanner().redact_text(f"{view.issue.title}\n\n{view.issue.text}".strip())


def list_brief_work(name: str, tasks: Mapping[str, BoardTask]) -> list[str]:
    """List the brief ``name``, its tasks, its verification and agents' follow-ups, each after its dependencies."""
    goal = tasks[name]

    def belongs(task: BoardTask) -> bool:
        if task.part_of or task.goal:
            return task.part_of == name
        return task.number > goal.number and bool(goal.is_checklist_brief or task.added_by)

    own = sorted((each for each in tasks if each == name or belongs(tasks[each])), key=lambda each: tasks[each].number)
    graph = {each: tasks[each].after for each in own}
    return [each for each in TopologicalSorter(graph).static_order() if each in graph]


def classify_edit(view: IssueView, name: str, tasks: Mapping[str, BoardTask]) -> BriefEdit:
    """Compare the issue with the brief ``name``, which is the newest that came from it."""
    goal = tasks[name]
    if view.counts_as_closed(goal) or _has_text(goal, read_brief_text(view)):
        return BriefEdit.NONE
    if not view.is_text_approved:
        return BriefEdit.UNAPPROVED
    if goal.is_checklist_brief:
        has_ended = all(tasks[each].is_finished for each in list_brief_work(name, tasks))
        return BriefEdit.NEW_BRIEF if has_ended else BriefEdit.AFTER_CHECKLIST
    return BriefEdit.NEW_BRIEF if briefs.has_brief_ended(goal, tasks) else BriefEdit.REVISION


def _has_text(goal: BoardTask, text: str) -> bool:
    try:
        written = NewGoal.from_text(text)
    except ValueError:
        return False
    return has_text_of(goal, written)


def decide_close_and_reopen_steps(
    view: IssueView | None, name: str, tasks: Mapping[str, BoardTask]
) -> Iterator[tuple[str, SteerTask]]:
    """Yield the tasks to drop because the issue is closed or gone, or to retry because it is open again.

    Planning and verification stop, and other work that has begun goes on. The order lets no task begin because its
    dependency is dropped. Each closing drops a task only once, so a person can retry it on the board.
    """
    work = [(each, tasks[each]) for each in list_brief_work(name, tasks)]
    if view and not view.counts_as_closed(tasks[name]):
        for each, task in work:
            if task.state == TaskState.DROPPED and task.note in (CLOSED, ISSUE_GONE_REASON):
                events = build_undated_event_entry(task, f"reopened-{task.since_ms}")
                by = view.reopen_event.by if view.reopen_event else None
                yield each, SteerTask(SteeringAction.RETRY, events, by, REOPENED)
        return
    closing, reason = (view.last_close_event, CLOSED) if view else (None, ISSUE_GONE_REASON)
    for each, task in reversed(work):
        events = build_undated_event_entry(task, f"closed-{closing.id}" if closing else "closed")
        is_new = not all(task.has_handled(*event) for event in events.items())
        if is_new and not task.is_finished and (task.goal or briefs.is_unbegun(task)):
            yield each, SteerTask(SteeringAction.DROP, events, closing.by if closing else None, reason)
