"""The steps that make a task follow its issue.

A step is due as long as the board lacks its effect, and each names the events that it acts on. So it does not matter
who takes it, how often it is tried, or whether a webhook was quicker. The caller takes the first step that the cluster
has not refused, reads the board, and asks again.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from cluster.agents.forges.policy.comments import parse_command, parse_marker
from cluster.agents.forges.policy.handled_events import make_undated_event
from cluster.agents.forges.policy.items import ForgeComment, ForgeEvent, ForgeEventKind
from cluster.agents.issues.policy.issue_tasks import (
    CLOSED,
    REOPENED,
    OnClose,
    Topic,
    is_label_off,
    is_merged_at_forge,
    note,
    noted,
    on_close,
    takes_new_text,
    text_hash,
    unmerged_pull,
)
from cluster.agents.issues.policy.issue_view import IssueView
from cluster.agents.policy.attempts.choices import choice_named
from cluster.agents.policy.status.task_status import Asked, Asking, awaited_input
from cluster.agents.policy.text import clean
from swoosh import limits
from swoosh.state import BoardTask, RequestKind, SteeringAction, TaskRules, TaskState

GONE = "its issue was deleted or moved"
BACKLOG = 10
"""Of the comments that no agent has had yet, only so many of the newest are passed on."""
_EVENTS_AT_ONCE = limits.FORGE_EVENTS_KEPT // 2
_CUT = "\n[The rest of this comment is too long to be passed on.]"


@dataclass(frozen=True, slots=True)
class AddTask:
    """Put the issue on the board."""

    title: str
    text: str
    source: str
    outside: bool


@dataclass(frozen=True, slots=True)
class EditTask:
    """Give the task the issue's present text."""

    title: str
    text: str
    outside: bool


@dataclass(frozen=True, slots=True)
class Steer:
    """Do what the person ``by`` wants in these ``events``, or only record them. Nobody is behind a mere record."""

    action: SteeringAction
    events: Mapping[str, int]
    by: str | None = None
    text: str = ""


Step = AddTask | EditTask | Steer


def steps(
    view: IssueView | None, task: BoardTask | None, rules: TaskRules, *, is_pull_merged: bool = False
) -> Iterator[Step]:
    """The steps that are due for an issue and its task, the most urgent first.

    ``view`` is None if the issue was deleted or moved. ``is_pull_merged`` says that the task's pull request is merged,
    by the forge or by a push of its change; closing and reopening then wait until the board has that merge. Each
    closing drops a task only once, so a person can retry it on the board.
    """
    if task is None:
        if view and view.is_released and not view.counts_as_closed(None):
            yield AddTask(view.issue.title, view.issue.text, view.issue.url, view.is_outside)
        return
    if task.removed:
        return
    what = on_close(task, rules)
    may_drop = what is OnClose.DROP or (what is OnClose.DROP_UNLESS_MERGED and not is_pull_merged)
    if view:
        may_drop = may_drop and not is_kept_for_its_pull(view, task)
        awaits_merge = is_pull_merged and unmerged_pull(task) and not task.is_finished
        if may_drop or not awaits_merge:
            yield from _closing_and_reopening(view, task, may_drop=may_drop)
        yield from _text(view, task)
        yield from _comments(view, task)
    elif may_drop and not _has_handled(task, gone := make_undated_event(task, "gone")):
        yield Steer(SteeringAction.DROP, gone, text=GONE)


def depends_on_merge(view: IssueView | None, task: BoardTask) -> bool:
    """Whether ``steps`` needs to know if the task's pull request is merged."""
    return view is None or view.counts_as_closed(task) or bool(_unhandled(task, view.reopening))


def why_too_long(step: Step) -> str | None:
    """Why the title or text of a step does not fit on the board, if that is so."""
    if isinstance(step, Steer):
        return None
    parts = ("title", step.title, limits.TEXT_CHARS_MAX), ("text", step.text, limits.BRIEF_CHARS_MAX)
    for what, text, most in parts:
        if len(text) > most:
            return f"its {what} has {len(text):,} characters, and at most {most:,} can be kept"
    return None


def is_followed_to_end(task: BoardTask) -> bool:
    """Whether a finished task's issue needs no further look until somebody changes it."""
    return bool(task.removed) or noted(task, Topic.END) == str(task.since_ms)


def last_step(view: IssueView | None, task: BoardTask | None) -> Step | None:
    """The step that is due when nothing is left to write, the task is finished, and its issue is closed or gone."""
    if task is None or not task.is_finished or (view and view.issue.is_open) or is_followed_to_end(task):
        return None
    return Steer(SteeringAction.NOTHING, note(task, Topic.END, str(task.since_ms)))


# --- closing and reopening --------------------------------------------------------------------------------------------


def is_kept_for_its_pull(view: IssueView, task: BoardTask) -> bool:
    """Whether only a stranger has closed their own issue, while its task has an open pull request.

    People with rights decide about that. So the task also stays while the conversation does not show who it was.
    """
    if task.is_finished or not (task.open_pull_request and view.is_outside and view.counts_as_closed(task)):
        return False
    closings = (each for each in view.conversation.events if each.kind is ForgeEventKind.CLOSED)
    return not _unhandled(task, *(each for each in closings if each.by != view.issue.author))


def _closing_and_reopening(view: IssueView, task: BoardTask, *, may_drop: bool) -> Iterator[Step]:
    closing, reopening = view.closing, view.reopening
    events = _unhandled(task, closing, reopening)
    if view.counts_as_closed(task) and not task.is_finished:
        if closing is None or (reopening and not view.issue.is_open):  # the conversation does not show it yet
            closing, events = None, make_undated_event(task, "closed")
        is_new = closing.id in events if closing else not _has_handled(task, events)
        if is_new and may_drop:
            yield Steer(SteeringAction.DROP, events, closing.by if closing else None, CLOSED)
    elif reopening and reopening.id in events:
        if view.issue.is_open and view.is_reopened_with_rights(task) and _retries(task, reopening):
            yield Steer(SteeringAction.RETRY, events, reopening.by, REOPENED)
        else:  # the note keeps SWOOSH from closing what a person has opened
            end = note(task, Topic.END, str(task.since_ms)) if task.is_finished else {}
            yield Steer(SteeringAction.NOTHING, events | end)
    elif events and not view.issue.is_open:
        yield Steer(SteeringAction.NOTHING, events)


def _retries(task: BoardTask, reopening: ForgeEvent) -> bool:
    """Whether the task had come to rest before its issue was opened again. If not, a webhook may have acted on that.

    The forge's clock is compared with the log's only if nothing else shows the order. A merge at the forge may have
    been reported long after it happened, but a helper that followed the task would have handled an earlier reopening.
    """
    if task.state == TaskState.DROPPED and task.note == CLOSED:
        return True
    if is_merged_at_forge(task) and noted(task, Topic.TEXT) is not None:
        return True
    is_at_rest = task.is_finished or task.state == TaskState.STUCK
    return is_at_rest and (is_followed_to_end(task) or reopening.at_ms > task.since_ms)


# --- the text ---------------------------------------------------------------------------------------------------------


def is_edited_on_board(view: IssueView, task: BoardTask) -> bool:
    """Whether the task's text may be a person's own, and the label has not been put on again to replace it."""
    last = noted(task, Topic.TEXT)
    return last != text_hash(task.title, task.text) and (last is None or not _unhandled(task, view.labelling))


def _text(view: IssueView, task: BoardTask) -> Iterator[Step]:
    if task.is_finished or not view.is_labelled:
        return
    last, events = noted(task, Topic.TEXT), {}
    if last is None or not view.differs_from(task):
        events = _unhandled(task, view.labelling)
        if last != view.text_hash:
            events |= note(task, Topic.TEXT, view.text_hash)
    elif view.is_released and view.issue.is_open and takes_new_text(task) and not is_edited_on_board(view, task):
        yield EditTask(view.issue.title, view.issue.text, view.is_outside)
    if is_label_off(task):  # no webhook has told that it is on again, and none may take it so later
        events |= note(task, Topic.LABEL, text_hash(task.title, task.text))
    if events:
        yield Steer(SteeringAction.NOTHING, events)


# --- comments ---------------------------------------------------------------------------------------------------------


def question_marker(task: BoardTask) -> str | None:
    """The marker of the comment for the question that the task waits to have answered. None if it has none."""
    match awaited_input(task):
        case Asked():
            return f"question {task.claims}"
        case Asking(request) if request.kind == RequestKind.QUESTION:
            return f"question {task.claims}.{request.number}"
        case _:
            return None


def taken_answer(view: IssueView, task: BoardTask) -> tuple[ForgeComment, str] | None:
    """The comment that has answered the agent's last question in free words, and those words.

    None if the answer came from elsewhere, or can no longer be corrected by the next comment.
    """
    if task.is_finished or question_marker(task):
        return None
    request, comments = task.request, view.conversation.comments
    answers = [each.answer for each in (task.answers or ())[-1:]]
    answers += [request.answer] if request and request.answer and not request.choices else []
    questions = [each for each in view.own_comments if (parse_marker(each) or "").startswith("question ")]
    steering = view.steering_comments
    for comment in comments[comments.index(questions[-1]) :] if questions else ():
        if comment in steering and task.has_handled(comment.id, comment.at_ms) and _words(comment) in answers:
            return comment, _words(comment)
    return None


def _comments(view: IssueView, task: BoardTask) -> Iterator[Step]:
    """A finished task takes only a retry. Other comments wait, in case that comes."""
    new = [each for each in view.steering_comments if not task.has_handled(each.id, each.at_ms)]
    if task.is_finished:
        for comment in new:
            command = parse_command(comment)
            if command and command.is_retry and view.issue.is_open and comment.at_ms > task.since_ms:
                yield _for_comment(view, task, comment)
    elif skipped := new[:-BACKLOG][:_EVENTS_AT_ONCE]:
        yield Steer(SteeringAction.NOTHING, {each.id: each.at_ms for each in skipped})
    else:
        yield from (_for_comment(view, task, comment) for comment in new)


def _for_comment(view: IssueView, task: BoardTask, comment: ForgeComment) -> Steer:
    command, events = parse_command(comment), {comment.id: comment.at_ms}
    text = _words(comment)
    if command and command.is_retry:
        if task.state == TaskState.STUCK or task.is_finished:
            return Steer(SteeringAction.RETRY, events, comment.by, text)
    elif text and _follows_question(view, task, comment) and _is_answer(task, text):
        return Steer(SteeringAction.ANSWER, events, comment.by, text)
    return Steer(SteeringAction.MESSAGE if text else SteeringAction.NOTHING, events, comment.by, text)


def _follows_question(view: IssueView, task: BoardTask, comment: ForgeComment) -> bool:
    marker, comments = question_marker(task), view.conversation.comments
    question = view.own_comment(marker) if marker else None
    return question is not None and comments.index(question) < comments.index(comment)


def _is_answer(task: BoardTask, text: str) -> bool:
    """If the agent offers choices, only a comment that names one answers it."""
    choices = task.open_request.choices if task.open_request else ()
    return not choices or choice_named(choices, text) is not None


def _words(comment: ForgeComment) -> str:
    """A comment as the log accepts it: without its command and secrets, and not too long."""
    command = parse_command(comment)
    whole = clean(command.text if command else comment.text).strip()
    return whole if len(whole) <= limits.TEXT_CHARS_MAX else whole[: limits.TEXT_CHARS_MAX - len(_CUT)] + _CUT


def _unhandled(task: BoardTask, *events: ForgeEvent | None) -> dict[str, int]:
    return {each.id: each.at_ms for each in events if each and not task.has_handled(each.id, each.at_ms)}


def _has_handled(task: BoardTask, events: Mapping[str, int]) -> bool:
    return all(task.has_handled(event, at_ms) for event, at_ms in events.items())
