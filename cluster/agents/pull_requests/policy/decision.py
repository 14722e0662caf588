"""Decides what to do when a task and its pull request are out of step.

``decide_pull_action`` returns one action. The driver carries the action out, reads the task and the pull request again,
and asks again, until no action is left. Each action leaves a state from which the next action follows, so a driver may
die between any two actions.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace

from cluster.agents.forges.policy.comments import parse_comment_marker
from cluster.agents.forges.policy.items import ForgeComment, ForgeEvent, ForgeEventKind, ForgePull, ReviewComment
from cluster.agents.policy.attempts.remark_replies import list_unanswered_remarks
from cluster.agents.policy.issue_notes import build_stop_note, has_missed_edit, read_passed_edit
from cluster.agents.policy.status.task_status import EndedWithQuestion, derive_awaiting_input_status
from cluster.agents.pull_requests.policy import agent_texts, description, reply_comments
from cluster.agents.pull_requests.policy.feedback import (
    FeedbackBundle,
    FeedbackRemark,
    PullDiscussion,
    RemarkIntent,
    build_failed_check_remarks,
    bundle_remarks_within_size_limit,
    collect_new_remarks,
    collect_remarks_by_id,
    format_login_or_check_name,
    list_repeated_failed_checks,
)
from cluster.agents.pull_requests.policy.reply_comments import PostPullComment
from swoosh.state import BoardTask, Delivery, PullContent, PullRequest, PullState, SteeringAction, TaskState, WaitCause
from swoosh.status.issue_stops import read_stop
from swoosh.status.problem_codes import ProblemCode

_OWN_CLOSE_WINDOW_MS = 60_000
"""SWOOSH announces in a comment that it closes a pull request.

A closing within this many milliseconds after that comment counts as SWOOSH's own.
"""


@dataclass(frozen=True, slots=True)
class RecordDelivery:
    """Tells the driver to record on the board that a task's pull request contains the submission ``commit``.

    ``closed`` says whether the pull request is closed. ``content`` and ``altered`` have the same meaning as in
    ``PullRequest``.
    """

    commit: str
    closed: bool = False
    content: PullContent | None = None
    altered: bool = False


@dataclass(frozen=True, slots=True)
class ReportMerge:
    """Tells the driver to report that the forge has merged the pull request."""


@dataclass(frozen=True, slots=True)
class RequestChanges:
    """Tells the driver to reject a task's accepted submission because of feedback at its pull request.

    The rejection counts as a failed attempt only if a check has failed. ``by`` is the reviewer's login at the forge, or
    the name of a failed CI check.
    """

    by: str
    said: FeedbackBundle


@dataclass(frozen=True, slots=True)
class DeclineTask:
    """Tells the driver to make the task wait for a person, because its pull request was closed."""

    said: FeedbackBundle


@dataclass(frozen=True, slots=True)
class ReopenTask:
    """Tells the driver to reopen a task and count a failed attempt.

    This happens if the task's pull request was closed and the project's delivery rule reopens such tasks.
    """

    reason: str


@dataclass(frozen=True, slots=True)
class ApplyPullInputToTask:
    """Tells the driver to apply a person's input at a pull request to its task.

    The ``action`` passes on a message or an answer, retries the task, or only marks the events as handled.
    """

    action: SteeringAction
    by: str
    said: FeedbackBundle


@dataclass(frozen=True, slots=True)
class UpdatePullTexts:
    """Tells the driver to write the agent's new subject and summary into the pull request, without a push."""


@dataclass(frozen=True, slots=True)
class ClosePull:
    """Tells the driver to close the pull request."""


PullAction = (
    RecordDelivery
    | ReportMerge
    | RequestChanges
    | DeclineTask
    | ReopenTask
    | ApplyPullInputToTask
    | PostPullComment
    | UpdatePullTexts
    | ClosePull
)


@dataclass(frozen=True, slots=True)
class PullSnapshot:
    """Holds a pull request and its discussion as the forge shows them.

    ``posted`` holds the hidden markers of SWOOSH's comments that the forge may not show yet. ``unrecorded`` is set if
    the pull request contains the task's newest submission, although the log does not say so yet. ``has_ci_had_time``
    says that CI would have begun by now, if it reacted to the last change of the pull request.
    """

    pull: ForgePull
    discussion: PullDiscussion
    posted: frozenset[str] = frozenset()
    unrecorded: RecordDelivery | None = None
    has_ci_had_time: bool = False

    @property
    def own_comments(self) -> list[ForgeComment | ReviewComment]:
        """These are the comments that SWOOSH has posted on the pull request.

        They are recognized by their hidden marker, and only if their author has write access, since a stranger could
        copy a marker.
        """
        comments: list[ForgeComment | ReviewComment] = [
            *self.discussion.conversation.comments,
            *self.discussion.reviews.comments,
        ]
        return [each for each in comments if each.by in self.discussion.writers and parse_comment_marker(each)]

    @property
    def posted_markers(self) -> set[str]:
        """These are the hidden markers of all comments that SWOOSH has posted."""
        return {*self.posted, *filter(None, map(parse_comment_marker, self.own_comments))}

    def is_comment_already_posted(self, post: PostPullComment) -> bool:
        """Return whether this comment has already been posted."""
        return post.marker in self.posted_markers

    def find_last_close_or_reopen_event(self, kind: ForgeEventKind) -> ForgeEvent | None:
        """Return the event that last closed or reopened the pull request if that event has the given ``kind``.

        Otherwise return None.
        """
        events = self.discussion.conversation.events
        latest = [each for each in events if each.kind in (ForgeEventKind.CLOSED, ForgeEventKind.REOPENED)][-1:]
        return next((each for each in latest if each.kind is kind), None)


def should_watch_pull(task: BoardTask) -> bool:
    """Return whether the task has a pull request whose future events can still affect it."""
    record = task.pull_request
    if not record or record.state == PullState.MERGED:
        return False
    return record.state == PullState.OPEN or not task.is_finished or task.state == TaskState.DROPPED


def decide_action_for_unrecorded_pull(
    name: str, task: BoardTask, pull: ForgePull, base: str
) -> RecordDelivery | ClosePull | None:
    """Decide whether to record or close a pull request that SWOOSH has opened, but that the log does not know.

    An earlier release may have opened it, or a merger that died before recording it. Gitea also lets two mergers each
    open a pull request at the same moment. The one that was recorded first then stays.

    Return None if nothing is to be done here. That is the case for an accepted submission, whose delivery finds the
    pull request by itself.
    """
    record = task.pull_request
    if pull.state != PullState.OPEN or pull.is_from_fork or pull.base != base or not task.commit or task.removed:
        return None
    if (record and record.number == pull.number) or not description.is_description_for_task(name, pull.text):
        return None
    if task.open_pull_request or (record and (record.state, task.state) == (PullState.MERGED, TaskState.MERGED)):
        return ClosePull()
    is_due = task.state in (TaskState.OPEN, TaskState.CLAIMED, TaskState.STUCK, TaskState.DROPPED)
    return RecordDelivery(task.commit) if is_due else None


def decide_pull_action(task: BoardTask, delivery: Delivery, request: PullSnapshot) -> PullAction | None:
    """Return the next action for a task, given the state of its recorded pull request at the forge.

    Return None if nothing is due.
    """
    record = task.pull_request
    if not record or not should_watch_pull(task):
        return None
    match request.pull.state, PullState(record.state):
        case PullState.MERGED, _:
            return _decide_action_for_merged_pull(record, request)
        case PullState.CLOSED, PullState.OPEN:
            return _decide_action_for_newly_closed_pull(task, record, delivery, request)
        case PullState.CLOSED, _:
            return _decide_action_for_already_closed_pull(task, request)
        case _, PullState.CLOSED:
            return _decide_action_for_reopened_pull(task, record, request)
        case _:
            return _decide_action_for_open_pull(task, record, request)


def list_unposted_replies(task: BoardTask, record: PullRequest, request: PullSnapshot) -> list[PostPullComment]:
    """List the comments that belong to the task's delivered submission, and that its pull request still lacks."""
    comments = reply_comments.iter_submission_comments(task, record, request.discussion, request.posted_markers)
    return [each for each in comments if not request.is_comment_already_posted(each)]


def describe_recorded_action(
    name: str, step: RequestChanges | DeclineTask | ReopenTask | ApplyPullInputToTask, pull: ForgePull
) -> str | None:
    """Describe ``step``, an action that a task's pull request has caused.

    A merger prints this after it has recorded the action.

    Return None if the action has no effect, or if its effect is reported elsewhere.
    """
    match step:
        case RequestChanges(by):
            return f"{name} is sent back, for feedback from {format_login_or_check_name(by)} at {pull.url}"
        case DeclineTask():
            return f"{name} waits for a person, because its pull request was closed: {pull.url}"
        case ApplyPullInputToTask(action, by) if action is not SteeringAction.NOTHING:
            what = "is retried at the request of" if action is SteeringAction.RETRY else f"has a new {action} from"
            return f"{name} {what} {format_login_or_check_name(by)} at {pull.url}"
        case _:
            return None


def _decide_action_for_merged_pull(record: PullRequest, request: PullSnapshot) -> PullAction:
    """Decide what to record on the board for a pull request that the forge has merged.

    The log's ``record`` may need an update first, because a merger can die between its push and its proposal, and can
    miss that the pull request was reopened.
    """
    return request.unrecorded or (ReportMerge() if record.state == PullState.OPEN else RecordDelivery(record.commit))


def _decide_action_for_newly_closed_pull(
    task: BoardTask, record: PullRequest, delivery: Delivery, request: PullSnapshot
) -> PullAction | None:
    closing = request.find_last_close_or_reopen_event(ForgeEventKind.CLOSED)
    new_remarks = collect_new_remarks(task, request.discussion)
    if task.is_finished or _was_closed_by_swoosh(closing, request):
        return RecordDelivery(record.commit, closed=True)
    if not delivery.reopens:
        who = format_login_or_check_name(closing.by) if closing else "somebody"
        why = bundle_remarks_within_size_limit(
            f"{who} closed its pull request without merging it: {request.pull.url}", new_remarks
        )
        if closing and task.has_handled(closing.id, closing.at_ms) and task.state == TaskState.STUCK:
            return RecordDelivery(record.commit, closed=True)
        return DeclineTask(_add_event_to_feedback_bundle(task, why, closing))
    reason = f"its pull request was closed and not merged: {request.pull.url}"
    if task.is_delivered:  # the comments first, so that the next attempt begins with them
        return _build_forward_feedback_action(request, new_remarks) if new_remarks else ReopenTask(reason)
    if task.state == TaskState.ACCEPTED and new_remarks:
        return RequestChanges(
            new_remarks[0].by, bundle_remarks_within_size_limit(reason, new_remarks, lines_apart=True)
        )
    return None if task.state == TaskState.DONE and new_remarks else RecordDelivery(record.commit, closed=True)


def _was_closed_by_swoosh(closing: ForgeEvent | None, request: PullSnapshot) -> bool:
    """Return whether SWOOSH itself closed the pull request because its task was dropped.

    The task may have been retried since.
    """
    notices = [each for each in request.own_comments if description.is_drop_notice_marker(parse_comment_marker(each))]
    return closing is not None and any(0 <= closing.at_ms - each.at_ms <= _OWN_CLOSE_WINDOW_MS for each in notices)


def _decide_action_for_already_closed_pull(task: BoardTask, request: PullSnapshot) -> PullAction | None:
    """Return the action that passes new comments on a closed pull request to the task's agent, or None if there are no
    new comments.

    People often explain their reasons only after closing, so even comments that ask for nothing are passed on.
    """
    new_remarks = collect_new_remarks(task, request.discussion)
    if task.state not in (TaskState.OPEN, TaskState.CLAIMED, TaskState.STUCK) or not new_remarks:
        return None
    return _decide_action_for_comment_command(task, request, new_remarks) or _build_forward_feedback_action(
        request, new_remarks
    )


def _decide_action_for_reopened_pull(task: BoardTask, record: PullRequest, request: PullSnapshot) -> PullAction | None:
    event = request.find_last_close_or_reopen_event(ForgeEventKind.REOPENED)
    if event is None:
        return None
    may_retry = event.by in request.discussion.writers and not task.has_handled(event.id, event.at_ms)
    if may_retry and task.state in (TaskState.STUCK, TaskState.DROPPED):
        heading = f"{format_login_or_check_name(event.by)} reopened its pull request: {request.pull.url}"
        feedback_bundle = bundle_remarks_within_size_limit(heading, collect_new_remarks(task, request.discussion))
        return ApplyPullInputToTask(
            SteeringAction.RETRY, event.by, _add_event_to_feedback_bundle(task, feedback_bundle, event)
        )
    return None if task.is_finished else RecordDelivery(record.commit)


def _decide_action_for_open_pull(task: BoardTask, record: PullRequest, request: PullSnapshot) -> PullAction | None:
    if task.state in (TaskState.DROPPED, TaskState.MERGED):
        notice = PostPullComment(
            *(
                description.build_dropped_task_notice
                if task.state == TaskState.DROPPED
                else description.build_already_merged_notice
            )(task)
        )
        return ClosePull() if request.is_comment_already_posted(notice) else notice
    new_remarks = collect_new_remarks(task, request.discussion)
    if stop := _decide_stop_action(task, new_remarks):
        return stop
    for reply in reply_comments.list_replies_to_misplaced_commands(new_remarks):
        if not request.is_comment_already_posted(reply):
            return reply
    if task.is_finished or task.state == TaskState.DONE:  # no agent reads anything until the review has ended
        return _decide_stop_notice(task, request) or _decide_acknowledgement(task, request, new_remarks)
    if task.state == TaskState.ACCEPTED and request.unrecorded:
        return None  # its delivery is under way, and must be recorded first
    if task.is_delivered and (update := _decide_update_for_submission(task, record, request)):
        return update
    if task.state != TaskState.ACCEPTED or task.commit == record.commit:  # else they are about an earlier submission
        new_remarks += build_failed_check_remarks(task, request.discussion)
    if command := _decide_action_for_comment_command(task, request, new_remarks):
        return command
    if feedback := [each for each in new_remarks if each.weight is not RemarkIntent.NOTHING]:
        if task.state != TaskState.ACCEPTED:
            return _build_forward_feedback_action(request, new_remarks)
        return RequestChanges(
            feedback[0].by,
            bundle_remarks_within_size_limit(_format_feedback_heading(request), new_remarks, lines_apart=True),
        )
    if task.state == TaskState.STUCK and not request.is_comment_already_posted(
        notice := PostPullComment(*description.build_stuck_task_notice(task), needs_collaborator=True)
    ):
        return notice
    if task.is_delivered and (warning := _decide_earlier_text_notice(task, request)):
        return warning
    if task.is_delivered:
        return _decide_stop_notice(task, request) or _decide_check_not_rerun_notice(task, request)
    return _decide_stop_notice(task, request) or _decide_acknowledgement(task, request, [])


def _decide_earlier_text_notice(task: BoardTask, request: PullSnapshot) -> PostPullComment | None:
    """Warn if the issue has another text than the one for which the delivered work was made."""
    edit = read_passed_edit(task)
    if has_missed_edit(task):
        notice = PostPullComment(*description.build_missed_edit_notice(task))
    elif edit and edit.message > (task.messages_read or 0):
        notice = PostPullComment(*description.build_earlier_text_notice(task))
    else:
        return None
    return None if request.is_comment_already_posted(notice) else notice


def _decide_update_for_submission(task: BoardTask, record: PullRequest, request: PullSnapshot) -> PullAction | None:
    """Return the next action that brings the agent's texts and replies into the pull request that has its work."""
    if task.resubmitted and not agent_texts.has_current_texts(task, request.pull):
        if repeated := list_repeated_failed_checks(task, request.discussion.checks):  # they have seen the old texts
            events = {each.id: each.at_ms for each in repeated}
            return ApplyPullInputToTask(SteeringAction.NOTHING, repeated[0].name, FeedbackBundle("", events))
        return UpdatePullTexts()
    return next(iter(list_unposted_replies(task, record, request)), None)


def _decide_check_not_rerun_notice(task: BoardTask, request: PullSnapshot) -> PostPullComment | None:
    """Say so if a check still shows a failure that the agent has dealt with, since nothing else would happen."""
    names = dict.fromkeys(each.name for each in request.discussion.checks.failed)
    if not (task.resubmitted and names and request.has_ci_had_time):
        return None
    notice = description.build_check_not_rerun_notice(task, request.pull, list(names))
    comment = PostPullComment(*notice, needs_collaborator=True)
    return None if request.is_comment_already_posted(comment) else comment


def _decide_acknowledgement(
    task: BoardTask, request: PullSnapshot, unhandled: Sequence[FeedbackRemark]
) -> PostPullComment | None:
    """Acknowledge the feedback that awaits an agent, unless SWOOSH has said since then what happens next."""
    ids = {*list_unanswered_remarks(task), *(each.id for each in unhandled)}
    said_ms = max((each.at_ms for each in request.own_comments if _is_acknowledgement(each)), default=-1)
    remarks = collect_remarks_by_id(ids, request.discussion)
    waiting = [each for each in remarks if each.weight is not RemarkIntent.NOTHING and each.at_ms > said_ms]
    if not waiting:
        return None
    comment = reply_comments.build_acknowledgement(task, waiting, request.discussion)
    return None if request.is_comment_already_posted(comment) else comment


def _is_acknowledgement(comment: ForgeComment | ReviewComment) -> bool:
    return (parse_comment_marker(comment) or "").startswith(("noticed ", "stuck ", "stopped "))


def _decide_stop_notice(task: BoardTask, request: PullSnapshot) -> PostPullComment | None:
    if read_stop(task) is not ProblemCode.ISSUE_STOPPED:
        return None
    notice = PostPullComment(*description.build_stop_notice(task))
    return None if request.is_comment_already_posted(notice) else notice


def _decide_stop_action(task: BoardTask, remarks: Sequence[FeedbackRemark]) -> ApplyPullInputToTask | None:
    """Return the action for a new `/swoosh stop`, or for the `/swoosh retry` that ends a stop.

    A retry stays unhandled, so that it has its usual effect too. One from before the stop has no effect.
    """
    retries = []
    for each in remarks:
        if each.weight is RemarkIntent.RETRY:
            retries.append(each)
        elif each.weight is RemarkIntent.STOP:
            events = {command.id: command.at_ms for command in (*retries, each)}
            events |= build_stop_note(task, ProblemCode.ISSUE_STOPPED)
            return ApplyPullInputToTask(SteeringAction.NOTHING, each.by, FeedbackBundle("", events))
    if retries and read_stop(task) is ProblemCode.ISSUE_STOPPED:
        note = build_stop_note(task, None)
        return ApplyPullInputToTask(SteeringAction.NOTHING, retries[0].by, FeedbackBundle("", note))
    return None


def _decide_action_for_comment_command(
    task: BoardTask, request: PullSnapshot, said: Sequence[FeedbackRemark]
) -> ApplyPullInputToTask | PostPullComment | None:
    """Return the action for the first ``/swoosh`` command that retries the task or answers its agent's question.

    The commands are in the remarks ``said``. Return None if there is no such command. If the task is not stuck, a bare
    retry command is only marked as handled, so that it cannot take effect later. So is a retry from before the task
    was shown as stuck, once it has a reply.
    """
    if stop := _decide_stop_action(task, said):
        return stop
    is_stuck = task.state == TaskState.STUCK
    for each in said:
        mark_as_handled = ApplyPullInputToTask(
            SteeringAction.NOTHING, each.by, FeedbackBundle("", {each.id: each.at_ms})
        )
        if each.weight is RemarkIntent.RETRY and is_stuck:
            reply = reply_comments.build_reply_to_late_retry(task, each)
            if request.is_comment_already_posted(reply):
                return mark_as_handled
            if not _could_have_seen_stuck_task(task, request, each):
                return reply
            others = [other for other in said if other is not each]
            return ApplyPullInputToTask(
                SteeringAction.RETRY,
                each.by,
                bundle_remarks_within_size_limit(_format_feedback_heading(request), [each, *others]),
            )
        if each.weight is RemarkIntent.RETRY and not each.words:
            return mark_as_handled
        if each.weight is RemarkIntent.COMMAND and is_stuck and _was_written_after_question(task, request, each):
            return ApplyPullInputToTask(
                SteeringAction.ANSWER, each.by, FeedbackBundle(each.words, {each.id: each.at_ms})
            )
    return None


def _was_written_after_question(task: BoardTask, request: PullSnapshot, remark: FeedbackRemark) -> bool:
    """Return whether ``remark`` was written after SWOOSH had posted the agent's question on the pull request.

    A remark from before the question cannot be the answer.
    """
    has_question = isinstance(derive_awaiting_input_status(task), EndedWithQuestion)
    return has_question and _could_have_seen_stuck_task(task, request, remark)


def _could_have_seen_stuck_task(task: BoardTask, request: PullSnapshot, remark: FeedbackRemark) -> bool:
    """Return whether the pull request showed why the task is stuck now when ``remark`` was written."""
    if task.wait and task.wait.outcome == WaitCause.DECLINED:  # that step has taken the remarks before the closing
        return True
    words = description.build_stuck_task_notice(task).marker.split()
    notices = (each for each in request.own_comments if (parse_comment_marker(each) or "").split()[:2] == words)
    return any(_is_posted_before(request, each, remark) for each in notices)


def _is_posted_before(request: PullSnapshot, comment: ForgeComment | ReviewComment, remark: FeedbackRemark) -> bool:
    """Go by the order of the conversation if it has both, since forges show times only to the second."""
    ids = [each.id for each in request.discussion.conversation.comments]
    if comment.at_ms == remark.at_ms and comment.id in ids and remark.id in ids:
        return ids.index(comment.id) < ids.index(remark.id)
    return comment.at_ms <= remark.at_ms


def _build_forward_feedback_action(request: PullSnapshot, said: Sequence[FeedbackRemark]) -> ApplyPullInputToTask:
    first = next((each for each in said if each.weight is not RemarkIntent.NOTHING), said[0])
    return ApplyPullInputToTask(
        SteeringAction.MESSAGE, first.by, bundle_remarks_within_size_limit(_format_feedback_heading(request), said)
    )


def _format_feedback_heading(request: PullSnapshot) -> str:
    heading = f"feedback at its pull request, {request.pull.url}"
    if withheld := [each.name for each in request.discussion.material.list_withheld()]:
        return f"{heading}\n(Left out, because no collaborator has passed them on: {', and '.join(withheld)}.)"
    return heading


def _add_event_to_feedback_bundle(task: BoardTask, said: FeedbackBundle, event: ForgeEvent | None) -> FeedbackBundle:
    if event is None or task.has_handled(event.id, event.at_ms):
        return said
    return replace(said, events={**said.events, event.id: event.at_ms})
