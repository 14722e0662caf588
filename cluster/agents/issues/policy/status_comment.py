"""Decides what SWOOSH writes on the issue of a task: its status, an agent's questions, and replies.

The text depends only on the board and the issue, and has no times, usage or activity. So all helpers write the same
text, and write only when something has changed.
"""

import re
from collections.abc import Iterator, Sequence

from cluster.agents.forges.policy.comments import is_stop_command, parse_comment_command
from cluster.agents.forges.policy.items import BOARD_BRIEF_LABEL, ForgeComment
from cluster.agents.forges.policy.material_notices import format_material_notices
from cluster.agents.forges.policy.trust import TextTrust
from cluster.agents.issues.policy import closing, obstacles, task_comments, task_text
from cluster.agents.issues.policy.edit_messages import explain_late_edit, is_edit_passed_on
from cluster.agents.issues.policy.facts import IssueFacts, RefusedIssueStep
from cluster.agents.issues.policy.issue_edits import announce_unapproved_edit, format_approval_instructions, lacks_edit
from cluster.agents.issues.policy.issue_tasks import can_change_task_text, is_merged_at_forge
from cluster.agents.issues.policy.issue_view import STATUS, IssueView
from cluster.agents.issues.policy.shown_marks import list_marks_to_show
from cluster.agents.issues.policy.steps import AddIssueTask, EditTask, SteerTask
from cluster.agents.issues.policy.writes import (
    CloseIssue,
    IssueWrite,
    PostIssueComment,
    post_once,
    post_reply,
    post_with_mention,
    update_status,
)
from cluster.agents.policy.inert_text import escape_as_one_line, format_safe_block_quote
from cluster.agents.policy.status import task_wording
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
    RemovedAfterRetention,
    RetryLimitReached,
    StuckUntilRetry,
    TaskStatus,
    WaitingForIssue,
    derive_awaiting_input_status,
    derive_task_status,
)
from cluster.agents.policy.tasks.dropping import format_dropped_dependency_warning
from cluster.common.text import SHORT_COMMIT_DIGITS, to_short_line
from swoosh.state import BoardTask, TaskState, WaitCause
from swoosh.status.issue_stops import find_forge_problem
from swoosh.status.problem_codes import ProblemCode

_QUOTED_ANSWER_CHARS_MAX = 600
STOP_NOTICE = "The agents are stopped, and their work is kept. Comment `/swoosh retry` to continue."
WRITE_ACCESS_NOTICE = "Only comments by people with write access count."


def decide_task_writes(
    view: IssueView, facts: IssueFacts, refusals: Sequence[RefusedIssueStep]
) -> Iterator[IssueWrite]:
    """Yield the writes that are due, once all due steps have been taken except those in ``refusals``."""
    task = facts.task
    if task and (marker := task_comments.get_question_marker(task)):
        yield from post_with_mention(view, marker, ("**SWOOSH: the agent has a question.**", *format_question(task)))
    if task and (answer := task_comments.find_accepted_answer(view, task)):
        yield from post_once(view, f"answer {answer[0].id}", [_format_answer_confirmation(*answer)])
    for each in task_comments.list_ineffective_commands(view, task) if task else ():
        yield from post_reply(view, each)
    if task and not task.is_finished and not find_forge_problem(facts.name, facts.board):
        yield from _reply_to_stop_with_text(view, task)
    if task and not task.is_finished and _has_unapproved_edit(view, facts, task):
        yield from announce_unapproved_edit(view)
    is_removed = task and task.removed  # it cannot record which helper posts a new comment
    if view.find_swoosh_comment(STATUS) or (view.issue.is_open and (task or view.has_task_label) and not is_removed):
        marks = list_marks_to_show(facts.work.values(), is_brief=False)
        yield from update_status(view, _format_status_paragraphs(view, facts, refusals), marks)
    if task and view.issue.is_open and is_merged_at_forge(task) and not closing.is_issue_sync_finished(task):
        yield CloseIssue()


def _has_unapproved_edit(view: IssueView, facts: IssueFacts, task: BoardTask) -> bool:
    is_unchecked = find_forge_problem(facts.name, facts.board) is ProblemCode.ISSUE_UNCHECKED
    is_unapproved = view.has_task_label and not view.is_text_approved
    return view.issue.is_open and is_unapproved and not is_unchecked and lacks_edit(view, task)


def _reply_to_stop_with_text(view: IssueView, task: BoardTask) -> Iterator[PostIssueComment]:
    """Yield a reply if the last command is like `/swoosh stop please`, whose author may think that it has stopped."""
    for comment in reversed(view.comments_by_writers):
        command = parse_comment_command(comment)
        if not command:
            continue
        begins_with_stop = not command.is_retry and re.match(r"stop\b", command.text, re.IGNORECASE)
        is_passed_on = task.has_handled(comment.id, comment.at_ms) and not view.has_reply_to(comment)
        if begins_with_stop and is_passed_on and not is_stop_command(comment.text):
            paragraphs = (
                f"**SWOOSH: the comment of {escape_as_one_line(comment.by)} stops nothing.**",
                "To stop the agents, write only `/swoosh stop`.",
            )
            yield from post_once(view, f"unstopped {comment.id}", paragraphs)
        return


def _format_status_paragraphs(
    view: IssueView, facts: IssueFacts, refusals: Sequence[RefusedIssueStep]
) -> Iterator[str]:
    name = facts.name
    task = facts.task
    board = facts.board
    if task is None:
        yield "**SWOOSH: this issue is not a task.**"
        yield from map(_format_refusal, refusals) if refusals else [explain_why_issue_is_not_taken(view)]
        return
    status = derive_task_status(name, board)
    if isinstance(status, RemovedAfterRetention):
        yield f"**SWOOSH: {status.text}.**"
        yield "It cannot be opened again. To have an agent work on this, open a new issue."
        return
    yield f"**SWOOSH: {format_status_headline(task, status)}.**"
    wait = find_forge_problem(name, board)
    if wait is ProblemCode.ISSUE_UNCHECKED:
        yield explain_why_issue_is_not_taken(view)
    elif wait is ProblemCode.ISSUE_STOPPED:
        yield STOP_NOTICE
    has_current_text = not view.differs_from_task(task) or is_edit_passed_on(view, task)
    yield from format_material_notices(view.collect_material(task, has_current_text=has_current_text))
    if task_comments.get_question_marker(task):
        yield from format_question(task)
    elif detail := _format_status_detail(status):
        yield format_safe_block_quote(detail)
    if task.state == TaskState.DROPPED:
        dependents = [each for each in board.unfinished if name in board.tasks[each].after]
        if dependents:
            yield format_safe_block_quote(format_dropped_dependency_warning(name, dependents))
    if task.pull_request:
        yield (
            f"Pull request ({escape_as_one_line(task.pull_request.state)}): {escape_as_one_line(task.pull_request.url)}"
        )
    if closing.is_kept_for_open_pull_request(view, task):
        yield "Its author has closed this issue. The pull request stays open: merge it, or close it to drop the task."
    yield from map(_format_refusal, refusals)
    if not task.is_finished and not any(isinstance(each.step, EditTask) for each in refusals):
        yield from _explain_text_mismatch(view, task)
    if advice := _format_next_action_advice(view, name, task, status):
        yield advice
    for need in obstacles.list_issue_obstacles(facts):
        yield from obstacles.format_obstacle(facts, need) if need.subject else ()
    if BOARD_BRIEF_LABEL in view.issue.labels:
        yield f"This issue stays a task. For a brief, open a new issue with the label {BOARD_BRIEF_LABEL}."
    yield format_footer(facts, f"Task `{name}`", task_wording.describe_unread_messages(task))


def explain_untrusted_reopening(view: IssueView) -> str:
    """Say why an open issue still counts as closed, and what to do about it."""
    return (
        "Somebody without write access has reopened this issue, which starts no work. To continue, a collaborator "
        f"reads it, takes the label {escape_as_one_line(view.label)} off and puts it on again."
    )


def format_footer(facts: IssueFacts, *notes: str | None) -> str:
    """Format the last line of a status comment, from which other projects read that the issue is taken."""
    parts = (f"Project {facts.project.unique_name}", *notes, "this comment is kept up to date")
    return f"<sub>{' · '.join(filter(None, parts))}</sub>"


def format_status_headline(task: BoardTask, found: TaskStatus) -> str:
    """Say in a few words how far a task is."""
    agent = escape_as_one_line(task.agent)
    match found:
        case AgentAwaitingAnswer():
            return f"{agent} waits for {'an answer' if task_comments.get_question_marker(task) else 'a permission'}"
        case AgentWorking():
            return f"{agent} works on this" + (f" (attempt {task.claims})" if task.claims > 1 else "")
        case WaitingForIssue(wait):
            return "this waits for a collaborator's label" if wait is ProblemCode.ISSUE_UNCHECKED else "this is stopped"
        case EndedWithQuestion():
            return "this waits for an answer"
        case InReview(needs_person=True):
            return f"{agent} has submitted a change, which waits for a person"
        case InReview() | PlanProposed():
            return f"{agent} has submitted a change, and the work is in review"
        case ApprovedByCouncil():
            return f"the work of {agent} is approved"
        case AwaitingForgeMerge(is_draft=True):
            return f"the pull request with the work of {agent} is a draft that waits for other tasks"
        case AwaitingForgeMerge():
            return f"the pull request with the work of {agent} waits to be merged"
        case QueuedForMerge() | BeingChecked() | MergeDelayed() | GoalPlanned() | CompletedWithoutMerge():
            return f"the work of {agent} is accepted"
        case MergedStatus(commit):
            return f"this is merged as {commit[:SHORT_COMMIT_DIGITS]}"
        case DroppedStatus():
            return "the task is dropped"
        case RetryLimitReached() | StuckUntilRetry():
            return "this waits for a person"
        case _:
            return "this waits for an agent"


def _format_status_detail(found: TaskStatus) -> str | None:
    """Return the text that says why the task waits or was dropped, or None if there is nothing to add.

    Leave out the command for which an agent wants permission, since the issue's page may be public.
    """
    match found:
        case AgentAwaitingAnswer() | AwaitingForgeMerge() | WaitingForIssue():
            return None
        case ApprovedByCouncil():
            return "The work is merged, or delivered as a pull request, after the council's current cycle ends"
        case DroppedStatus(reason):
            return task_wording.capitalize_first_letter(to_short_line(reason))
        case RetryLimitReached():
            return f"It {task_wording.explain_stuck_status(found)}"
        case _:
            return (why := task_wording.explain_wait_from_status(found)) and task_wording.capitalize_first_letter(why)


def format_question(task: BoardTask) -> Iterator[str]:
    """Yield the open question of a task, and how to answer it."""
    asked = derive_awaiting_input_status(task)
    assert isinstance(asked, EndedWithQuestion | AgentAwaitingAnswer)
    yield format_safe_block_quote(asked.question if isinstance(asked, EndedWithQuestion) else asked.request.text)
    if isinstance(asked, AgentAwaitingAnswer) and asked.request.choices:
        yield "\n".join(
            f"- {escape_as_one_line(each.id)}: {escape_as_one_line(each.label)}" for each in asked.request.choices
        )
        yield f"Answer with a comment that has only one of these choices. {WRITE_ACCESS_NOTICE}"
    else:
        yield f"The next comment is taken as the answer. {WRITE_ACCESS_NOTICE}"


def _format_answer_confirmation(comment: ForgeComment, words: str) -> str:
    """Format the comment that confirms which text was taken as the answer, since the first comment after a question
    may have been meant for somebody else.
    """
    shown = words if len(words) <= _QUOTED_ANSWER_CHARS_MAX else f"{words[:_QUOTED_ANSWER_CHARS_MAX]}…"
    return (
        f"**SWOOSH has given the agent this comment of {escape_as_one_line(comment.by)} as the "
        f"answer.**\n\n{format_safe_block_quote(shown)}\n\n"
        "To correct it, write another comment, which the agent gets as a message. If the work is in a pull request by "
        "then, request changes there."
    )


def _format_next_action_advice(view: IssueView, name: str, task: BoardTask, found: TaskStatus) -> str | None:
    """Say what a person can do next about the task."""
    match found:
        case _ if task_comments.get_question_marker(task):
            return None
        case AgentAwaitingAnswer() | StuckUntilRetry(WaitCause.BUDGET) | PlanProposed() | InReview(needs_person=True):
            return f"This cannot be decided here. In a clone of the repository, run `swoosh task show {name}`."
        case MergedStatus() if view.issue.is_open and not is_merged_at_forge(task):
            return "The forge closes this issue when that commit reaches the default branch."
        case _ if task.is_finished:
            how = "Comment `/swoosh retry`" if view.issue.is_open else "Open the issue again"
            return f"{how} to have an agent work on it again."
        case RetryLimitReached() | StuckUntilRetry():
            return (
                "Comment `/swoosh retry`, with advice if you have any, or close the issue to drop the task. "
                f"{WRITE_ACCESS_NOTICE}"
            )
        case AwaitingForgeMerge():
            return (
                "To have the work changed, review the pull request. Comments here reach an agent only together "
                "with such a review."
            )
        case InReview() | ApprovedByCouncil() | QueuedForMerge() | MergeDelayed():
            return "Comments here reach an agent only if the work is sent back."
        case AgentWorking():
            return (
                "Comment to tell the agent something, or comment only `/swoosh stop` to stop it. Close the issue to "
                f"drop the task. {WRITE_ACCESS_NOTICE}"
            )
        case _:
            return f"Comment to tell the agent something, or close the issue to drop the task. {WRITE_ACCESS_NOTICE}"


def explain_why_issue_is_not_taken(view: IssueView) -> str:
    """Say why an issue is closed or unapproved, and what to do about it."""
    if not view.issue.is_open:
        return "It is closed."
    if not view.has_task_label:
        return f"It becomes one when a collaborator adds the label {escape_as_one_line(view.label)}."
    if view.counts_as_closed(None):
        why = "It was closed, and no collaborator has reopened it."
    elif view.agent_text.trust is TextTrust.ONLY_HIDDEN:
        why = "It has only hidden text, or text that cannot be passed on. Its author must write it as plain text."
    elif view.trusted_label_event is None and not view.sees_all_collaborators:
        return (
            "SWOOSH cannot confirm that the person who added the label has write access, because the forge does not "
            "show its token everybody who has. If that person has write access, give SWOOSH the token of an owner of "
            "the organization. Otherwise a collaborator reads the issue, takes the label "
            f"{escape_as_one_line(view.label)} off and puts it on again."
        )
    elif view.trusted_label_event is None:
        why = (
            "Somebody without write access has written or edited it. Nothing shows that a collaborator added the "
            "label: that of a triager, a bot or a deleted account does not count."
        )
    else:
        why = "One of its authors has no write access, and may have changed it since the label was put on."
    return f"{why} {format_approval_instructions(view)}"


def explain_untaken_issue(view: IssueView) -> Iterator[PostIssueComment]:
    """Yield a status comment for a labelled issue that has none. A project that takes the issue replaces its text."""
    paragraphs = (
        "**SWOOSH: no project has taken this issue.**",
        f"Issues with the label `{view.label}` need a runner. If this repository has one, start it. Otherwise an admin "
        "sets one up with `swoosh invite NAME --repository URL`. It then takes this issue by itself.",
    )
    yield from post_once(view, STATUS, paragraphs) if view.issue.is_open and view.has_task_label else ()


def _explain_text_mismatch(view: IssueView, task: BoardTask) -> Iterator[str]:
    if not view.has_task_label or not view.differs_from_task(task):
        return
    if view.is_text_approved and not task_text.may_be_edited_on_board(view, task) and not can_change_task_text(task):
        yield f"The issue was edited after the work had begun. {explain_late_edit(view, task)}"
    else:
        yield f"This issue's text now differs from the task's. {format_approval_instructions(view)}"


def _format_refusal(refusal: RefusedIssueStep) -> str:
    step = refusal.step
    why = escape_as_one_line(refusal.why)
    if isinstance(step, SteerTask):
        return f"Something that {escape_as_one_line(step.by or 'a person')} said or did here was not passed on: {why}."
    again = (
        ", and take the label off and put it on again"
        if isinstance(step, AddIssueTask | EditTask) and step.outside
        else ""
    )
    return f"The board does not accept the text of this issue: {why}. Edit the issue{again}."
