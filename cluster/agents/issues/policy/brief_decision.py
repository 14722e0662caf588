"""Decides what the issue with a council's design brief means for the board when it is edited, closed or reopened.

As in decision.py, a step is due as long as the board lacks its effect, so it does not matter when a helper looks.
"""

from collections.abc import Iterator, Mapping
from enum import Enum, auto

from cluster.agents.councils.policy.briefs import has_text_of, list_brief_work
from cluster.agents.forges.policy.material import remove_gap_notes
from cluster.agents.forges.policy.trust import TextTrust, decide_agent_text
from cluster.agents.issues.policy.closing import ISSUE_GONE_REASON
from cluster.agents.issues.policy.facts import IssueFacts
from cluster.agents.issues.policy.issue_tasks import CLOSED, REOPENED
from cluster.agents.issues.policy.issue_view import IssueView
from cluster.agents.issues.policy.steps import AddBrief, CompleteChecklist, IssueStep, ReviseBrief, SteerTask
from cluster.agents.policy.handled_events import build_undated_event_entry
from cluster.agents.policy.issue_notes import build_missed_edit_note, has_missed_edit
from cluster.agents.policy.plans.goals import NewGoal
from cluster.common.received_text import sanitize_text
from cluster.common.text import get_secret_scanner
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
    return _join_brief(view.agent_text.title, view.agent_text.text)


def _join_brief(title: str, text: str) -> str:
    return get_secret_scanner().redact_text(f"{sanitize_text(title)}\n\n{sanitize_text(text)}".strip())


def decide_brief_steps(facts: IssueFacts) -> Iterator[IssueStep]:
    """Yield the steps that keep the board in step with the issue's text, and with whether it is open."""
    view = facts.view
    goal = facts.task
    council = facts.board.council
    if goal:
        yield from _decide_close_and_reopen_steps(view, goal, facts.work)
    if not view or not council or council.is_held or view.counts_as_closed(goal):
        return
    if goal and goal.is_checklist_brief and not facts.is_checklist_complete:
        yield CompleteChecklist(facts.name)
    if is_brief_empty(view, facts):
        return
    text = read_brief_text(view)
    source = view.issue.url
    outside = view.agent_text.is_outside
    if not goal:
        if view.is_text_approved:
            yield AddBrief(text, source, outside)
        elif facts.project.first_text is not None and view.trusted_label_event:  # it was edited after the webhook
            title, _, body = facts.project.first_text.partition("\n\n")
            first = decide_agent_text(body, set(), view.writers, title=title)
            if first.trust is not TextTrust.ONLY_HIDDEN:
                yield AddBrief(_join_brief(first.title, first.text), source, outside=True)
    elif outside or not facts.is_being_edited:
        edit = classify_edit(view, facts.name, facts.board.tasks)
        if edit is not BriefEdit.NONE:
            yield from _note_edit_on_begun_tasks(facts.work)
        if edit is BriefEdit.REVISION:
            yield ReviseBrief(text, outside)
        elif edit is BriefEdit.NEW_BRIEF:
            yield AddBrief(text, source, outside)


def _note_edit_on_begun_tasks(work: Mapping[str, BoardTask]) -> Iterator[SteerTask]:
    """Yield the notes that make the pull requests of work for an earlier text of the brief say so."""
    for name, task in work.items():
        if task.claims and not (task.brief or task.is_verification or task.is_finished or has_missed_edit(task)):
            yield SteerTask(SteeringAction.NOTHING, build_missed_edit_note(task, is_missed=True), part=name)


def is_brief_empty(view: IssueView, facts: IssueFacts) -> bool:
    """Return whether the issue has only a title. That is enough for a webhook's project."""
    return facts.project.first_text is None and not view.issue.text.strip()


def classify_edit(view: IssueView, name: str, tasks: Mapping[str, BoardTask]) -> BriefEdit:
    """Compare the issue with the brief ``name``, which is the newest that came from it."""
    goal = tasks[name]
    source = _join_brief(view.issue.title, view.issue.text)  # earlier releases have stored this
    text = read_brief_text(view)
    if view.counts_as_closed(goal) or any(_has_text(goal, each) for each in {text, source, remove_gap_notes(text)}):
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


def _decide_close_and_reopen_steps(
    view: IssueView | None, goal: BoardTask, work: Mapping[str, BoardTask]
) -> Iterator[SteerTask]:
    """Yield the tasks to drop because the issue is closed or gone, or to retry because it is open again.

    Other work that has begun is kept, and stopping.py stops its agents. The order lets no task begin because its
    dependency is dropped. Each closing drops a task only once, so a person can retry it on the board.
    """
    if view and not view.counts_as_closed(goal):
        for each, task in work.items():
            if task.state == TaskState.DROPPED and task.note in (CLOSED, ISSUE_GONE_REASON):
                events = build_undated_event_entry(task, f"reopened-{task.since_ms}")
                by = view.reopen_event.by if view.reopen_event else None
                yield SteerTask(SteeringAction.RETRY, events, by, REOPENED, each)
        return
    closing, reason = (view.last_close_event, CLOSED) if view else (None, ISSUE_GONE_REASON)
    for each, task in reversed(list(work.items())):
        events = build_undated_event_entry(task, f"closed-{closing.id}" if closing else "closed")
        is_new = not all(task.has_handled(*event) for event in events.items())
        if is_new and not task.is_finished and (task.goal or briefs.is_unbegun(task)):
            yield SteerTask(SteeringAction.DROP, events, closing.by if closing else None, reason, each)
