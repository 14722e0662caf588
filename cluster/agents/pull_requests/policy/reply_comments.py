"""Builds the comments with which SWOOSH answers people at a pull request.

Feedback is acknowledged as soon as it is read. The agent's replies follow once its work is in the pull request, so that
none of them speaks of a change that the reader cannot see.
"""

import re
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from cluster.agents.forges.policy.comments import is_command_below_quotation, is_command_in_code
from cluster.agents.forges.policy.items import ForgeComment, ForgeReview, ReviewComment, ReviewKind
from cluster.agents.forges.policy.material import Material
from cluster.agents.forges.policy.material_notices import format_material_notices
from cluster.agents.policy.attempts.remark_replies import WHOLE_UPDATE, format_reply_marker, get_reply_text
from cluster.agents.policy.inert_text import escape_as_one_line, format_safe_block_quote, sanitize_forge_markdown
from cluster.agents.pull_requests.policy import description
from cluster.agents.pull_requests.policy.agent_texts import format_agent_markdown
from cluster.agents.pull_requests.policy.feedback import (
    FeedbackRemark,
    PullDiscussion,
    RemarkIntent,
    collect_remarks_by_id,
    format_login_or_check_name,
)
from cluster.common.text import SHORT_COMMIT_DIGITS, to_short_line
from swoosh.state import BoardTask, PullRequest, TaskState
from swoosh.status.issue_stops import read_stop

_QUOTED_REMARK_CHARS = 200
_LONG_FEEDBACK_NOTICE = (
    "This feedback is long, so an agent gets it as a file. An agent that works through MCP, or on a machine without a "
    "token for the forge, gets only its beginning, and is told so."
)
_REVIEW_MAY_WAIT = "That review may wait for a person, in which case `swoosh tasks` says so."


class ThreadReply(NamedTuple):
    """Holds the ``text`` of a reply as it reads directly below the ``comment`` that it answers."""

    comment: ForgeComment | ReviewComment
    text: str


@dataclass(frozen=True, slots=True)
class PostPullComment:
    """Tells the driver to add a comment to a pull request, unless the pull request already has a comment with the
    hidden ``marker``.

    With ``in_thread``, the ``text`` is posted only if the forge cannot put the reply into that thread.
    ``needs_collaborator`` says that the comment must mention the collaborator who is responsible.
    """

    marker: str
    text: str
    in_thread: ThreadReply | None = None
    needs_collaborator: bool = False


def build_acknowledgement(
    task: BoardTask, remarks: Sequence[FeedbackRemark], discussion: PullDiscussion
) -> PostPullComment:
    """Build the comment which says that SWOOSH has noticed the ``remarks``, of which the last is the newest."""
    names = dict.fromkeys(format_login_or_check_name(each.by) for each in remarks)
    if task.state == TaskState.STUCK or read_stop(task):
        then = "An agent gets it when this task continues."
    elif task.state == TaskState.DONE:
        then = f"An agent gets it after the task's latest work has had its review in SWOOSH. {_REVIEW_MAY_WAIT}"
    else:
        then = (
            "An agent will work on it. Its changes and its answer appear here once they have passed the review in "
            f"SWOOSH. {_REVIEW_MAY_WAIT}"
        )
    text = sanitize_forge_markdown(f"SWOOSH has noticed the feedback from {' and '.join(names)}. {then}")
    material = Material.collect(*(each.parts for each in remarks), discussion.material.list_withheld())
    paragraphs = [text, *format_material_notices(material)]
    if any(each.is_shortened for each in remarks):
        paragraphs.append(_LONG_FEEDBACK_NOTICE)
    return PostPullComment(f"noticed {remarks[-1].id}", "\n\n".join(paragraphs))


def list_replies_to_misplaced_commands(remarks: Sequence[FeedbackRemark]) -> Iterator[PostPullComment]:
    """Yield a reply to each of the ``remarks`` that has no effect because it does not begin with its command."""
    for each in remarks:
        written = each.source.text if each.source and each.weight is RemarkIntent.NOTHING else ""
        if is_command_in_code(written) or is_command_below_quotation(written):
            text = (
                f"**SWOOSH: this comment of {escape_as_one_line(each.by)} has no effect.**\n\n"
                "Write a new comment that begins with `/swoosh`, without backticks, and with no quotation above it."
            )
            yield PostPullComment(f"ineffective {each.id}", text)


def build_reply_to_late_retry(task: BoardTask, remark: FeedbackRemark) -> PostPullComment:
    """Build the reply to a retry from before the task was shown as stuck.

    It repeats the notice of the stuck task, which a closed pull request does not get otherwise.
    """
    notice = description.build_stuck_task_notice(task)
    text = (
        f"**SWOOSH: this comment of {escape_as_one_line(remark.by)} has no effect.**\n\n"
        f"It was written before this pull request showed the task as it is now. {notice.text}"
    )
    return PostPullComment(f"{notice.marker} {remark.id}", text)


def _expects_reply(remark: FeedbackRemark) -> bool:
    """Return whether a remark clearly asks for something. Of a review that only comments, the agent is the judge."""
    source = remark.source
    if isinstance(source, ForgeReview) and source.kind is ReviewKind.COMMENTED:
        return remark.weight is not RemarkIntent.NOTHING and bool(re.search(r"\?(?!\w)|@\w|^/swoosh", source.text))
    return remark.weight is not RemarkIntent.NOTHING


def iter_submission_comments(
    task: BoardTask, record: PullRequest, discussion: PullDiscussion, posted: Collection[str]
) -> Iterator[PostPullComment]:
    """Yield all comments that belong to the task's delivered submission, whether or not they are posted.

    A remark that asks for something always gets a reply. The submission gets a comment of its own only if the replies
    would leave something unsaid. ``posted`` has the markers of SWOOSH's comments so far.
    """
    if not task.replies:
        return
    texts = {each.to: each.text for each in task.replies if each.to != WHOLE_UPDATE}
    remarks = {each.id: each for each in collect_remarks_by_id(texts, discussion)}
    message = get_reply_text(task, WHOLE_UPDATE)
    skipped = [each for each in remarks.values() if not texts[each.id] and _expects_reply(each)]
    is_push_unannounced = not (task.resubmitted or any(texts.values()))
    # A skipped remark may have got its reply, which tells of the submission, before it was dismissed or deleted.
    is_told_in_reply = skipped or any(format_reply_marker(each) in posted for each in texts if not texts[each])
    if not is_told_in_reply and (message or is_push_unannounced):
        yield PostPullComment(*description.build_new_submission_notice(task, record.pushed, message))
    head = record.pushed[:SHORT_COMMIT_DIGITS]
    outcome = "It has changed no file." if task.resubmitted else f"Its work is in {head}."
    for remark, text in texts.items():
        if text:
            signed = f"{format_agent_markdown(text)}\n\n<sub>Written by an agent. {outcome}</sub>"
            yield _build_reply(remark, remarks.get(remark), signed)
    for each in skipped:
        text = f"The agent has not replied to this remark. {outcome}"
        if message:
            text += f" About its update, it says:\n\n{format_safe_block_quote(message)}"
        yield _build_reply(each.id, each, text)


def _build_reply(remark_id: str, remark: FeedbackRemark | None, text: str) -> PostPullComment:
    marker = format_reply_marker(remark_id)
    if remark is None or remark.source is None:
        return PostPullComment(marker, f"In reply to a remark that was dismissed or deleted:\n\n{text}")
    source = remark.source
    quotation = format_safe_block_quote(to_short_line(source.text, _QUOTED_REMARK_CHARS))
    introduction = f"wrote:\n{quotation}" if source.text.strip() else "has requested changes."
    standalone = f"@{remark.by} {introduction}\n\n{text}"
    if isinstance(source, ForgeReview) or source.thread is None:
        return PostPullComment(marker, standalone)
    return PostPullComment(marker, standalone, ThreadReply(source, text))
