"""Makes sure that an edit of an issue is never dropped in silence.

If agents may not get an edit, a new comment says so. A note on the task makes its pull request warn of it too.
"""

from collections.abc import Iterator

from cluster.agents.issues.policy.edit_messages import is_edit_passed_on
from cluster.agents.issues.policy.issue_tasks import hash_title_and_text
from cluster.agents.issues.policy.issue_view import IssueView
from cluster.agents.issues.policy.steps import SteerTask
from cluster.agents.issues.policy.writes import PostIssueComment, post_with_mention
from cluster.agents.policy.inert_text import escape_as_one_line
from cluster.agents.policy.issue_notes import (
    IssueNoteTopic,
    build_missed_edit_note,
    has_missed_edit,
    read_latest_issue_note,
)
from swoosh.state import BoardTask, SteeringAction


def lacks_edit(view: IssueView, task: BoardTask) -> bool:
    """Return whether the issue has a text that neither the task nor a message has given to agents.

    If only the task was edited, on the board, the issue still has the text that the task once got.
    """
    if not view.differs_from_task(task) or is_edit_passed_on(view, task):
        return False
    last = read_latest_issue_note(task, IssueNoteTopic.TEXT)
    if last not in (view.text_hash, hash_title_and_text(view.agent_text.title, view.agent_text.text)):
        return True
    return task.outside and view.agent_text.is_outside and view.has_task_label and not view.is_text_approved


def decide_missed_edit_step(view: IssueView, task: BoardTask) -> Iterator[SteerTask]:
    """Yield the step that notes whether the agents lack an edit, if that has changed."""
    if not task.is_finished and (is_missed := lacks_edit(view, task)) != has_missed_edit(task):
        yield SteerTask(SteeringAction.NOTHING, build_missed_edit_note(task, is_missed=is_missed))


def announce_unapproved_edit(view: IssueView) -> Iterator[PostIssueComment]:
    """Yield the comment about an edit that agents may not get. Further edits get none until the next label."""
    label = view.last_label_event
    paragraphs = (
        "**SWOOSH: agents do not get the edit of this issue, and keep its earlier text.**",
        "An outside contributor has written or edited this issue, and the forge does not prove that only "
        "collaborators have edited it since it was labelled.",
        format_approval_instructions(view),
    )
    return post_with_mention(view, f"edit after {label.id if label else 'start'}", paragraphs)


def format_approval_instructions(view: IssueView) -> str:
    """Say how an issue's new text is approved."""
    return (
        "To approve the new text, a collaborator reads it, "
        f"takes the label {escape_as_one_line(view.label)} off and "
        "puts it on again."
    )
