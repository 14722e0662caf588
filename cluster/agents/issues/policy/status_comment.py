"""What SWOOSH writes on an issue: one status comment, and a comment for each question of an agent and its answer.

The status comment is edited in place, which notifies nobody; that is why a question gets its own. The text follows from
the board and the issue alone, and has no times, usage or activity. So all helpers write the same, and only for news.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from cluster.agents.forges.policy.comments import add_marker
from cluster.agents.forges.policy.items import ForgeComment
from cluster.agents.issues.policy import decision
from cluster.agents.issues.policy.issue_tasks import is_merged_at_forge, takes_new_text
from cluster.agents.issues.policy.issue_view import IssueView
from cluster.agents.policy.inert_text import block_quote, inert_markdown
from cluster.agents.policy.status import task_wording
from cluster.agents.policy.status.task_status import (
    Asked,
    Asking,
    Checking,
    Completed,
    Delayed,
    Delivered,
    Dropped,
    InReview,
    Merged,
    OutOfTries,
    Planned,
    PlanProposed,
    Queued,
    Removed,
    Stuck,
    TaskStatus,
    Working,
    awaited_input,
    status_of,
    waits_for_person,
)
from cluster.agents.policy.tasks.dropping import drop_warning
from cluster.agents.policy.text import SHORT, one_line, short_line
from swoosh.state import BoardTask, TaskState, WaitCause

if TYPE_CHECKING:
    from swoosh.client.tasks import Seen

STATUS = "status"
"""The marker of the status comment."""
_ANSWER_CHARS = 600
_WHO = "Only comments by people with write access count."


@dataclass(frozen=True, slots=True)
class Refusal:
    """A step that the cluster does not accept, and why."""

    step: decision.Step
    why: str


@dataclass(frozen=True, slots=True)
class PostComment:
    """Post an agent's question, or what was taken as its answer."""

    text: str
    marker: str


@dataclass(frozen=True, slots=True)
class ShowStatus:
    """Give the status ``comment`` this text, or post it if there is none."""

    text: str
    comment: ForgeComment | None


@dataclass(frozen=True, slots=True)
class CloseIssue:
    """Close an issue that the merge of its pull request has left open."""


Write = PostComment | ShowStatus | CloseIssue


def writes(view: IssueView, name: str, board: Seen, refusals: Sequence[Refusal] = ()) -> Iterator[Write]:
    """What is to be written at an issue once its steps are taken, other than the ``refusals``."""
    task, shown = board.tasks.get(name), view.own_comment(STATUS)
    if task and (marker := decision.question_marker(task)) and not view.own_comment(marker):
        paragraphs = ("**SWOOSH: the agent has a question.**", *_question(task))
        yield PostComment(add_marker(marker, "\n\n".join(paragraphs)), marker)
    if (
        task
        and (answer := decision.taken_answer(view, task))
        and not view.own_comment(taken := f"answer {answer[0].id}")
    ):
        yield PostComment(add_marker(taken, _answer(*answer)), taken)
    is_removed = task and task.removed  # it cannot record which helper posts a new comment
    if shown or (view.issue.is_open and (task or view.is_labelled) and not is_removed):
        text = add_marker(STATUS, "\n\n".join(_status(view, name, board, refusals)))
        if shown is None or shown.text.split() != text.split():  # forges change line ends
            yield ShowStatus(text, shown)
    if task and view.issue.is_open and is_merged_at_forge(task) and not decision.is_followed_to_end(task):
        yield CloseIssue()


def new_comment(write: Write) -> str | None:
    """The marker of the comment that a write adds. None if it can be repeated without harm."""
    if isinstance(write, PostComment):
        return write.marker
    return STATUS if isinstance(write, ShowStatus) and write.comment is None else None


def _status(view: IssueView, name: str, board: Seen, refusals: Sequence[Refusal]) -> Iterator[str]:
    """The paragraphs of the status comment."""
    task = board.tasks.get(name)
    if task is None:
        yield "**SWOOSH: this issue is not a task.**"
        yield from map(_refused, refusals) if refusals else [_why_no_task(view)]
        return
    found = status_of(name, board)
    if isinstance(found, Removed):
        yield f"**SWOOSH: {found.text}.**"
        yield "It cannot be opened again. To have an agent work on this, open a new issue."
        return
    yield f"**SWOOSH: {_headline(task, found)}.**"
    if decision.question_marker(task):
        yield from _question(task)
    elif detail := _detail(found):
        yield block_quote(detail)
    if task.state == TaskState.DROPPED:
        dependents = [each for each in board.unfinished if name in board.tasks[each].after]
        if dependents:
            yield block_quote(drop_warning(name, dependents))
    if task.pull_request:
        yield f"Pull request ({_line(task.pull_request.state)}): {_line(task.pull_request.url)}"
    if decision.is_kept_for_its_pull(view, task):
        yield "Its author has closed this issue. The pull request stays open: merge it, or close it to drop the task."
    yield from map(_refused, refusals)
    if not task.is_finished and not any(isinstance(each.step, decision.EditTask) for each in refusals):
        yield from _why_other_text(view, task)
    if advice := _advice(view, name, task, found):
        yield advice
    facts = (f"Task `{name}`", task_wording.unread_messages(task), "this comment is kept up to date")
    yield f"<sub>{' · '.join(filter(None, facts))}</sub>"


def _headline(task: BoardTask, found: TaskStatus) -> str:
    agent = _line(task.agent)
    match found:
        case Asking():
            return f"{agent} waits for {'an answer' if decision.question_marker(task) else 'a permission'}"
        case Working():
            return f"{agent} works on this" + (f" (attempt {task.claims})" if task.claims > 1 else "")
        case Asked():
            return "this waits for an answer"
        case InReview() | PlanProposed():
            return f"{agent} has done this, and the work is in review"
        case Delivered(is_draft=True):
            return f"the pull request with the work of {agent} is a draft that waits for other tasks"
        case Delivered():
            return f"the pull request with the work of {agent} waits to be merged"
        case Queued() | Checking() | Delayed() | Planned() | Completed():
            return f"the work of {agent} is accepted"
        case Merged(commit):
            return f"this is merged as {commit[:SHORT]}"
        case Dropped():
            return "the task is dropped"
        case _:
            return f"this waits for {'a person' if waits_for_person(found) else 'an agent'}"


def _detail(found: TaskStatus) -> str | None:
    """Why the task waits or was dropped. The command for which an agent wants permission stays off a public page."""
    match found:
        case Asking() | Delivered():
            return None
        case Dropped(reason):
            return task_wording.capitalized(short_line(reason))
        case OutOfTries():
            return f"It {task_wording.why_stuck(found)}"
        case _:
            return (why := task_wording.cause_text(found)) and task_wording.capitalized(why)


def _question(task: BoardTask) -> Iterator[str]:
    asked = awaited_input(task)
    assert isinstance(asked, Asked | Asking)
    yield block_quote(asked.question if isinstance(asked, Asked) else asked.request.text)
    if isinstance(asked, Asking) and asked.request.choices:
        yield "\n".join(f"- {_line(each.id)}: {_line(each.label)}" for each in asked.request.choices)
        yield f"Answer with a comment that has only one of these choices. {_WHO}"
    else:
        yield f"The next comment is taken as the answer. {_WHO}"


def _answer(comment: ForgeComment, words: str) -> str:
    """The first comment after a question may have been meant for somebody else."""
    shown = words if len(words) <= _ANSWER_CHARS else f"{words[:_ANSWER_CHARS]}…"
    return (
        f"**SWOOSH has given the agent this comment of {_line(comment.by)} as the answer.**\n\n{block_quote(shown)}\n\n"
        "To correct it, write another comment, which the agent gets as a message. If the work is in a pull request by "
        "then, request changes there."
    )


def _advice(view: IssueView, name: str, task: BoardTask, found: TaskStatus) -> str | None:
    """What a person can do."""
    match found:
        case _ if decision.question_marker(task):
            return None
        case Asking() | Stuck(WaitCause.BUDGET) | PlanProposed() | InReview(needs_person=True):
            return f"This cannot be decided here. In a clone of the repository, run `swoosh task show {name}`."
        case Merged() if view.issue.is_open and not is_merged_at_forge(task):
            return "The forge closes this issue when that commit reaches the default branch."
        case _ if task.is_finished:
            how = "Comment `/swoosh retry`" if view.issue.is_open else "Open the issue again"
            return f"{how} to have an agent work on it again."
        case OutOfTries() | Stuck():
            return f"Comment `/swoosh retry`, with advice if you have any, or close the issue to drop the task. {_WHO}"
        case Delivered():
            return (
                "To have the work changed, review the pull request. Comments here reach an agent only together "
                "with such a review."
            )
        case InReview() | Queued() | Delayed():
            return "Comments here reach an agent only if the work is sent back."
        case _:
            return f"Comment to tell the agent something, or close the issue to drop the task. {_WHO}"


def _why_no_task(view: IssueView) -> str:
    if not view.issue.is_open:
        return "It is closed."
    if not view.is_labelled:
        return f"It becomes one when a person with rights puts the label {_line(view.label)} on it."
    if view.counts_as_closed(None):
        why = "It was closed, and no person with rights has opened it again."
    elif view.labelling is None:
        why = "Nothing shows that a person with rights has put the label on."
    else:
        why = "Its author has no write access, and may have changed it since the label was put on."
    return f"{why} {_how_to_release(view)}"


def _why_other_text(view: IssueView, task: BoardTask) -> Iterator[str]:
    if not view.is_labelled or not view.differs_from(task):
        return
    if view.is_released and not decision.is_edited_on_board(view, task) and not takes_new_text(task):
        yield "The issue was edited after the work had begun. The task gets the new text if it is opened again."
    else:
        yield f"The task has another text than this issue has now. {_how_to_release(view)}"


def _how_to_release(view: IssueView) -> str:
    return (
        f"To approve the new text, a person with rights reads it, takes the label {_line(view.label)} off and "
        "puts it on again."
    )


def _refused(refusal: Refusal) -> str:
    step, why = refusal.step, _line(refusal.why)
    if isinstance(step, decision.Steer):
        return f"Something that {_line(step.by or 'a person')} said or did here was not passed on: {why}."
    again = ", and take the label off and put it on again" if step.outside else ""
    return f"The board does not accept the text of this issue: {why}. Edit the issue{again}."


def _line(text: str) -> str:
    return inert_markdown(one_line(text))
