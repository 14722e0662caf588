"""Turns an edit of an issue into a message, since a task's text cannot change while agents have the task."""

from collections.abc import Iterator
from difflib import SequenceMatcher

from cluster.agents.forges.policy.material import label_outside_text, shorten_with_note
from cluster.agents.issues.policy.issue_tasks import can_change_task_text, hash_title_and_text
from cluster.agents.issues.policy.issue_view import IssueView
from cluster.agents.issues.policy.steps import SteerTask
from cluster.agents.policy.issue_notes import build_passed_edit_note, read_passed_edit
from cluster.common.text import sanitize_text
from swoosh import limits
from swoosh.state import BoardTask, SteeringAction

_EXACT_DIFF_LINES_MAX = 600
_HEADING = "The task's issue was edited. This replaces any earlier message about an edit."


def decide_edit_message(view: IssueView, task: BoardTask) -> Iterator[SteerTask]:
    """Yield the message about the issue's current text, if it is due. Messages stay, so an outdated one is revoked."""
    passed = read_passed_edit(task)
    if is_edit_passed_on(view, task):
        return
    if view.differs_from_task(task):
        needs_fewer_permissions = view.agent_text.is_outside and not task.outside
        if not view.is_text_approved or needs_fewer_permissions or can_change_task_text(task):
            return
        text = _describe_edit(view, task)
    elif passed:
        text = f"{_HEADING} The issue now has the same text as the task."
    else:
        return
    text = shorten_with_note(text, limits.TEXT_CHARS_MAX)
    yield SteerTask(SteeringAction.MESSAGE, build_passed_edit_note(task, _hash_agent_text(view)), text=text)


def is_edit_passed_on(view: IssueView, task: BoardTask) -> bool:
    """Return whether a message has told agents of the issue's current text."""
    passed = read_passed_edit(task)
    return passed is not None and passed.text_hash == _hash_agent_text(view)


def explain_late_edit(view: IssueView, task: BoardTask) -> str:
    """Say how much agents get of an edit that the task's text lacks."""
    if not is_edit_passed_on(view, task):
        return "The task gets the new text if it is opened again."
    if len(_describe_edit(view, task)) > limits.TEXT_CHARS_MAX:
        return "The edit is long, so agents get its beginning as a message, and all of it with their next run."
    return "Agents get the edit as a message."


def _describe_edit(view: IssueView, task: BoardTask) -> str:
    old = f"{task.title}\n\n{task.text}"
    new = sanitize_text(f"{view.agent_text.title}\n\n{view.agent_text.text}").strip()
    warning = " A stranger may have written it, like the task." if view.agent_text.is_outside else ""
    whole = f"{_HEADING}{warning} It now says:\n\n{new}"
    if len(whole) <= limits.TEXT_CHARS_MAX:
        return whole
    diff = "\n".join(_list_changed_lines(old.splitlines(), new.splitlines()))
    for quotation in view.agent_text.quotations[:1]:  # the changed lines may lack its label
        warning += f" It quotes what {label_outside_text(quotation.author).removesuffix(':')}."
    return f"{_HEADING}{warning} These lines were removed (-) or added (+):\n\n{diff}"


def _list_changed_lines(old: list[str], new: list[str]) -> Iterator[str]:
    # The default would count the lines that a log repeats as changed, but it is much faster.
    matcher = SequenceMatcher(None, old, new, autojunk=len(new) > _EXACT_DIFF_LINES_MAX)
    for change, old_start, old_end, new_start, new_end in matcher.get_opcodes():
        if change != "equal":
            yield from (f"-{line}" for line in old[old_start:old_end])
            yield from (f"+{line}" for line in new[new_start:new_end])


def _hash_agent_text(view: IssueView) -> str:
    return hash_title_and_text(view.agent_text.title, view.agent_text.text)
