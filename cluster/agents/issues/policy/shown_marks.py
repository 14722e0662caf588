"""Tells what the author of a comment on an issue could have seen of its tasks.

A comment cannot send a mark (swoosh/subjects.py). So the status comment hides the marks of what it shows, and a comment
has those that were there when it was posted. Only times of the forge's own clock are compared.
"""

import re
from collections.abc import Iterable, Mapping

from cluster.agents.forges.policy.items import ForgeComment
from cluster.agents.issues.policy.issue_thread import is_in_earlier_second
from cluster.agents.issues.policy.issue_view import IssueView
from cluster.agents.policy.inert_text import escape_as_one_line, format_safe_block_quote
from cluster.common.text import to_short_line
from swoosh.state import BoardTask, TaskState
from swoosh.subjects import Subject, describe_subject, mark_subject

_MARKS_MAX = 400
"""Limits the marks, so that a status comment stays within the size that forges accept."""
_MARKS_PATTERN = re.compile(r"(?P<marker>.*\n)<!-- shows (?P<marks>(?:\w+(?:@\d{1,16})? )+)-->\r?\n")


def list_marks_to_show(work: Iterable[BoardTask], *, is_brief: bool) -> list[str]:
    """List the marks of all that a command can be about: the tasks that can be retried, and a brief's verification."""
    verifications = []
    stuck = []
    ended = []
    for task in work:
        if task.brief and task.brief.results:
            verifications.append(mark_subject(Subject.VERIFICATION, task))
        if task.state == TaskState.STUCK:
            stuck.append(mark_subject(Subject.ATTEMPT, task))
        elif task.state == TaskState.DROPPED or (task.is_finished and not is_brief):
            ended.append(mark_subject(Subject.ATTEMPT, task))
    return [*verifications, *stuck, *ended][:_MARKS_MAX]


def read_marks(status: ForgeComment) -> dict[str, int]:
    """Map each mark in a status comment to the time since which the comment has it."""
    found = _MARKS_PATTERN.match(status.text)
    written_ms = max(status.at_ms, status.edited_ms)
    parts = (each.partition("@") for each in found["marks"].split()) if found else ()
    return {mark: int(since_ms or written_ms) for mark, _, since_ms in parts}


def add_marks(text: str, marks: Iterable[str], earlier: Mapping[str, int]) -> str:
    """Hide ``marks`` below the first line of a status comment's text.

    A new mark has the time of this edit. The ``earlier`` ones keep theirs, so that an unrelated edit refuses nothing.
    """
    listed = " ".join(f"{each}@{earlier[each]}" if each in earlier else each for each in marks)
    return text.replace("\n", f"\n<!-- shows {listed} -->\n", 1) if listed else text


def remove_marks(text: str) -> str:
    """Return the text of a status comment as it was before ``add_marks``."""
    found = _MARKS_PATTERN.match(text)
    return found["marker"] + text[found.end() :] if found else text


def could_have_seen(view: IssueView, comment: ForgeComment, subject: Subject, task: BoardTask) -> bool:
    """Return whether the issue showed the ``subject`` of ``task`` as it is now when ``comment`` was posted."""
    mark = mark_subject(subject, task)
    times = (read_marks(each).get(mark) for each in view.status_comments)
    return any(each is not None and not is_in_earlier_second(comment.at_ms, each) for each in times)


def explain_unseen(subject: Subject, task: BoardTask) -> str:
    """Return the reply to a command whose author could not have seen the present ``subject`` of ``task``."""
    return (
        f"It was written before this issue showed “{escape_as_one_line(to_short_line(task.title))}” as it is now:\n\n"
        f"{format_safe_block_quote(describe_subject(subject, task))}\n\n"
        "Read SWOOSH's status comment, and comment again if you still want this."
    )
