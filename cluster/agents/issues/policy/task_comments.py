"""Decides what a comment on an issue means for its task: a retry, an answer, a message for the agent, or nothing.

Only the comments of people with write access are looked at, which are ``IssueView.comments_by_writers``.
"""

from collections.abc import Iterable, Iterator
from difflib import get_close_matches

from cluster.agents.forges.policy.comments import (
    is_command_in_code,
    is_stop_command,
    parse_comment_command,
    parse_comment_marker,
)
from cluster.agents.forges.policy.items import ForgeComment
from cluster.agents.forges.policy.material import shorten_with_note
from cluster.agents.issues.policy.commands import CommandVerb, IssueCommand, MalformedCommand, parse_issue_command
from cluster.agents.issues.policy.issue_view import STATUS, IssueView
from cluster.agents.issues.policy.shown_marks import could_have_seen, explain_unseen
from cluster.agents.issues.policy.steps import SteerTask
from cluster.agents.issues.policy.writes import IneffectiveComment
from cluster.agents.policy.attempts.choices import find_matching_choice
from cluster.agents.policy.status.task_status import (
    AgentAwaitingAnswer,
    EndedWithQuestion,
    derive_awaiting_input_status,
)
from swoosh import limits
from swoosh.state import BoardTask, RequestKind, SteeringAction, TaskState, WaitCause
from swoosh.subjects import Subject

NOTHING_TO_STOP = "The work has ended, or was stopped by another command."
COMMENT_BACKLOG_MAX = 10
"""Limits how many of an issue's comments that no agent has received yet become messages.

Only the newest comments do. Agents get all of them in the discussion, if their process has a token.
"""
EVENTS_PER_STEP_MAX = limits.FORGE_EVENTS_KEPT // 2
_MISTYPED_COMMAND_WORDS_MAX = 3
"""A longer comment that resembles a command is taken as a message."""
_QUESTION_MARKER_PREFIX = "question "


def decide_comment_steps(view: IssueView, task: BoardTask) -> Iterator[SteerTask]:
    """Yield the steps that pass an issue's new comments on to its task.

    A finished task accepts only a `/swoosh retry` comment. Its other comments stay unhandled, so that they are passed
    on if the task is retried.
    """
    new = _list_new_comments(view, task)

    # SWOOSH has told the authors of these that they have no effect.
    replied_to = [comment for comment in new if view.has_reply_to(comment)]
    replied_to = replied_to[:EVENTS_PER_STEP_MAX]
    if replied_to:
        yield _mark_as_handled(replied_to)

    awaiting_reply = [each.comment for each in list_ineffective_commands(view, task)]
    to_pass_on = [comment for comment in new if comment not in replied_to and comment not in awaiting_reply]
    if task.is_finished:
        to_pass_on = [comment for comment in to_pass_on if _retries_finished_task(view, task, comment)]
    elif len(to_pass_on) > COMMENT_BACKLOG_MAX:
        too_old = to_pass_on[:-COMMENT_BACKLOG_MAX]
        yield _mark_as_handled(too_old[:EVENTS_PER_STEP_MAX])
        return  # the newest ones follow once the board has recorded that
    for comment in to_pass_on:
        yield _convert_comment_to_step(view, task, comment)


def _list_new_comments(view: IssueView, task: BoardTask) -> list[ForgeComment]:
    return [comment for comment in view.comments_by_writers if not task.has_handled(comment.id, comment.at_ms)]


def _mark_as_handled(comments: Iterable[ForgeComment]) -> SteerTask:
    return SteerTask(SteeringAction.NOTHING, {comment.id: comment.at_ms for comment in comments})


def _retries_finished_task(view: IssueView, task: BoardTask, comment: ForgeComment) -> bool:
    return _is_retry_command(comment) and view.issue.is_open and could_have_seen(view, comment, Subject.ATTEMPT, task)


def _is_retry_command(comment: ForgeComment) -> bool:
    command = parse_comment_command(comment)
    return command is not None and command.is_retry


def _convert_comment_to_step(view: IssueView, task: BoardTask, comment: ForgeComment) -> SteerTask:
    text = _extract_text_for_agent(view, task, comment)
    is_retry = _is_retry_command(comment)
    if is_retry and _can_be_retried(task) and could_have_seen(view, comment, Subject.ATTEMPT, task):
        action = SteeringAction.RETRY
    elif not text:
        action = SteeringAction.NOTHING
    elif not is_retry and _is_posted_after_question(view, task, comment) and is_valid_answer(task, text):
        action = SteeringAction.ANSWER
    else:
        action = SteeringAction.MESSAGE
    return SteerTask(action, {comment.id: comment.at_ms}, comment.by, text)


def _can_be_retried(task: BoardTask) -> bool:
    return task.is_finished or task.state == TaskState.STUCK


def _extract_text_for_agent(view: IssueView, task: BoardTask, comment: ForgeComment) -> str:
    """Return a comment's text without its command, in a form that the log accepts. The discussion has all of it."""
    text = view.prepare_message(comment, _remove_command(comment), task)
    return shorten_with_note(text, limits.TEXT_CHARS_MAX)


def _remove_command(comment: ForgeComment) -> str:
    """Return the comment's text without a leading `/swoosh answer`, `/swoosh retry` or `/swoosh`."""
    with_verb = parse_issue_command(comment.text)
    if isinstance(with_verb, IssueCommand) and with_verb.verb is CommandVerb.ANSWER:
        return with_verb.text
    command = parse_comment_command(comment)
    return command.text if command else comment.text


# --- questions and answers --------------------------------------------------------------------------------------------


def get_question_marker(task: BoardTask) -> str | None:
    """Return the hidden marker of the comment that asks the task's unanswered question, or None if it has none."""
    match derive_awaiting_input_status(task):
        case EndedWithQuestion():
            return f"{_QUESTION_MARKER_PREFIX}{task.claims}"
        case AgentAwaitingAnswer(request) if request.kind == RequestKind.QUESTION:
            return f"{_QUESTION_MARKER_PREFIX}{task.claims}.{request.number}"
        case _:
            return None


def is_valid_answer(task: BoardTask, text: str) -> bool:
    """Return whether ``text`` can answer the agent's question. If the agent offers choices, it must name one."""
    request = task.open_request
    if not request or not request.choices:
        return True
    return find_matching_choice(request.choices, text) is not None


def find_accepted_answer(view: IssueView, task: BoardTask) -> tuple[ForgeComment, str] | None:
    """Return the comment that answered the agent's last question in free text, and the text of that answer.

    Return None if the answer came from elsewhere, or if the next comment can no longer correct it.
    """
    if task.is_finished or get_question_marker(task):
        return None
    answers = _list_latest_free_text_answers(task)
    for comment in _list_comments_since_last_question(view):
        if comment in view.comments_by_writers and task.has_handled(comment.id, comment.at_ms):
            text = _extract_text_for_agent(view, task, comment)
            if text in answers:
                return comment, text
    return None


def _list_latest_free_text_answers(task: BoardTask) -> list[str]:
    """List the last answer to a question that has ended an attempt, and the answer to a running agent's question."""
    answers = []
    if task.answers:
        answers.append(task.answers[-1].answer)
    if task.request and task.request.answer and not task.request.choices:
        answers.append(task.request.answer)
    return answers


def _list_comments_since_last_question(view: IssueView) -> tuple[ForgeComment, ...]:
    comments = view.conversation.comments
    for comment in reversed(view.swoosh_comments):
        marker = parse_comment_marker(comment) or ""
        if marker.startswith(_QUESTION_MARKER_PREFIX):
            return comments[comments.index(comment) :]
    return ()


def _is_posted_after_question(view: IssueView, task: BoardTask, comment: ForgeComment) -> bool:
    marker = get_question_marker(task)
    return marker is not None and view.is_posted_after(comment, marker)


# --- commands that can do nothing -------------------------------------------------------------------------------------


def list_ineffective_commands(view: IssueView, task: BoardTask) -> Iterator[IneffectiveComment]:
    """Yield the new commands that can do nothing for the task, and that are no message for its agent either."""
    if task.removed:
        return
    for comment in _list_new_comments(view, task):
        if not view.is_posted_after(comment, STATUS):  # its author could not know yet that the issue is a task
            continue
        if reply := _explain_why_ineffective(view, task, comment):
            yield IneffectiveComment(comment, reply)


def _explain_why_ineffective(view: IssueView, task: BoardTask, comment: ForgeComment) -> str | None:
    """Return SWOOSH's reply to a comment that has no effect, or None if the comment needs no such reply."""
    command = parse_comment_command(comment)
    if command is None:
        return _explain_ineffective_plain_comment(view, task, comment)
    if is_stop_command(comment.text):  # a stop that has an effect is handled before this
        return NOTHING_TO_STOP
    if command.is_retry:
        return _explain_ineffective_retry(view, task, comment, has_advice=bool(command.text))
    if _is_unusable_command(task, comment, command.text):
        return "This issue is a task, whose commands are `/swoosh retry` and `/swoosh stop`."
    return None


def _explain_ineffective_plain_comment(view: IssueView, task: BoardTask, comment: ForgeComment) -> str | None:
    if _is_misplaced_command(comment.text):
        return "Begin the comment with `/swoosh retry` or `/swoosh stop`, without quotation or code."
    is_posted_after_end = task.is_finished and comment.at_ms > task.since_ms
    if is_posted_after_end and comment in view.mentions_to_answer:
        how = "Comment `/swoosh retry` and your advice" if view.issue.is_open else "Reopen this issue"
        return f"The task has ended. {how} to have an agent work on it again."
    return None


def _is_misplaced_command(text: str) -> bool:
    """Return whether a comment that does not begin with `/swoosh` was still meant as a command, and as nothing else."""
    if is_command_in_code(text):
        return True
    match parse_issue_command(text):
        case IssueCommand(text=rest):  # it follows a quotation
            return not rest
        case MalformedCommand():
            return len(text.split()) <= _MISTYPED_COMMAND_WORDS_MAX
        case None:
            return False


def _explain_ineffective_retry(
    view: IssueView, task: BoardTask, comment: ForgeComment, *, has_advice: bool
) -> str | None:
    if task.is_finished and not view.issue.is_open:
        return "This issue is closed. Reopen it to have an agent work on it again."
    if task.state == TaskState.STUCK and task.wait and task.wait.outcome == WaitCause.BUDGET:
        return "The task has spent its budget, which only an operator's key can renew."
    if not _can_be_retried(task) and not has_advice:  # advice would still be a message for the agent
        return "The task is not stuck."
    if _can_be_retried(task) and not could_have_seen(view, comment, Subject.ATTEMPT, task):
        return explain_unseen(Subject.ATTEMPT, task)
    return None


def _is_unusable_command(task: BoardTask, comment: ForgeComment, rest: str) -> bool:
    """Return whether `/swoosh` with this ``rest`` is neither a task's command nor a message for its agent."""
    if not rest:
        return True
    is_command_for_brief = isinstance(parse_issue_command(comment.text), IssueCommand)
    if task.is_finished and is_command_for_brief:
        return True
    similar_verbs = get_close_matches(rest.lower(), ("retry", "accept", "stop"), cutoff=0.75)
    return bool(similar_verbs)
