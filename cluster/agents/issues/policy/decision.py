"""Decides which steps keep a task in sync with its issue, and in which order.

A step is due as long as the board lacks its effect, and each step names the forge events that it acts on. So it does
not matter which helper takes the step, how often the step is tried, or whether a webhook was quicker. The caller takes
the first step that the cluster has not refused, reads the board, and asks for the steps again.

The rules for each kind of step are in closing.py, task_text.py and task_comments.py.
"""

from collections.abc import Iterator

from cluster.agents.issues.policy.closing import decide_close_or_reopen_step, decide_step_for_missing_issue
from cluster.agents.issues.policy.issue_edits import decide_missed_edit_step
from cluster.agents.issues.policy.issue_view import IssueView
from cluster.agents.issues.policy.steps import AddIssueTask, IssueStep
from cluster.agents.issues.policy.task_comments import decide_comment_steps
from cluster.agents.issues.policy.task_text import decide_access_check_step, decide_text_sync_steps
from swoosh.state import BoardTask, TaskRules


def decide_issue_steps(
    view: IssueView | None,
    task: BoardTask | None,
    rules: TaskRules,
    *,
    is_pull_merged: bool = False,
    is_unchecked: bool = False,
) -> Iterator[IssueStep]:
    """Yield the steps that are due for an issue and its task, the most urgent first.

    Args:
        view: It is None if the issue was deleted or moved.
        task: It is None if the issue has no task yet.
        is_pull_merged: The task's pull request is merged, by the forge or by a push of its change.
        is_unchecked: A webhook has added the task, and agents wait until the forge confirms what the webhook has said.
    """
    if task is None:
        if view and view.is_text_approved and not view.counts_as_closed(None):
            text = view.agent_text
            yield AddIssueTask(text.title, text.text, view.issue.url, text.is_outside)
        return
    if task.removed:
        return
    if view is None:
        if drop := decide_step_for_missing_issue(task, rules, is_pull_merged=is_pull_merged):
            yield drop
        return

    if close_or_reopen := decide_close_or_reopen_step(view, task, rules, is_pull_merged=is_pull_merged):
        yield close_or_reopen

    if not is_unchecked:
        yield from decide_text_sync_steps(view, task)
        yield from decide_missed_edit_step(view, task)
    elif access_check := decide_access_check_step(view, task):
        yield access_check

    yield from decide_comment_steps(view, task)
