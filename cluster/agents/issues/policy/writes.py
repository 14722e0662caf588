"""Defines what SWOOSH can write at an issue, and decides the writes that tasks and briefs have in common.

The status comment is edited in place, which notifies nobody. So whatever needs a person gets a comment of its own. Each
comment has a marker that names its event, and is due for as long as the issue has no comment with that marker.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import chain

from cluster.agents.forges.policy.comments import add_comment_marker
from cluster.agents.forges.policy.items import ForgeComment
from cluster.agents.forges.policy.mentions import format_mention
from cluster.agents.issues.policy import shown_marks
from cluster.agents.issues.policy.issue_view import STATUS, IssueView
from cluster.agents.policy.inert_text import (
    ZERO_WIDTH_SPACE,
    escape_as_one_line,
    format_safe_block_quote,
    sanitize_for_forge,
)
from cluster.common.text import to_short_line

_PART_BYTES_MAX = 60_000
"""Forges accept comments of 65,535 bytes or more."""


@dataclass(frozen=True, slots=True)
class PostIssueComment:
    """Posts a new comment on an issue."""

    text: str
    marker: str


@dataclass(frozen=True, slots=True)
class WriteStatusComment:
    """Replaces the text of the issue's status ``comment``, or posts a new one if ``comment`` is None."""

    text: str
    comment: ForgeComment | None


@dataclass(frozen=True, slots=True)
class DeleteDuplicateComment:
    """Deletes a comment that repeats an earlier one."""

    comment: ForgeComment


@dataclass(frozen=True, slots=True)
class CloseIssue:
    """Closes an issue that the merge of its pull request has left open."""


IssueWrite = PostIssueComment | WriteStatusComment | DeleteDuplicateComment | CloseIssue


@dataclass(frozen=True, slots=True)
class IneffectiveComment:
    """Says ``why`` a collaborator's ``comment`` has no effect, in sentences that are safe to post."""

    comment: ForgeComment
    why: str


def get_new_comment_marker(write: IssueWrite) -> str | None:
    """Return the marker of the comment that ``write`` would post, or None if it can be repeated without harm."""
    if isinstance(write, PostIssueComment):
        return write.marker
    return STATUS if isinstance(write, WriteStatusComment) and write.comment is None else None


def post_once(view: IssueView, marker: str, paragraphs: Iterable[str]) -> Iterator[PostIssueComment]:
    """Yield the write of a new comment, unless the issue has one with this ``marker``."""
    if not view.find_swoosh_comment(marker):
        yield PostIssueComment(add_comment_marker(marker, "\n\n".join(paragraphs)), marker)


def post_with_mention(view: IssueView, marker: str, paragraphs: Iterable[str]) -> Iterator[PostIssueComment]:
    """Do what ``post_once`` does, and notify the collaborator who must act. Labelling an issue subscribes nobody."""
    return post_once(view, marker, chain(paragraphs, format_mention(view.responsible_collaborator)))


def post_in_parts(view: IssueView, marker: str, paragraphs: Iterable[str]) -> Iterator[PostIssueComment]:
    """Yield as many comments as the paragraphs need. The last has the ``marker``, which proves that all are shown."""
    if view.find_swoosh_comment(marker):
        return
    part: list[str] = []
    number = 1
    for paragraph in paragraphs:
        if len("\n\n".join([*part, paragraph]).encode()) > _PART_BYTES_MAX:
            yield from post_once(view, f"part {number} of {marker}", [*part, "This continues in the next comment."])
            number += 1
            part = [f"**SWOOSH: this is part {number}.**"]
        part.append(paragraph)
    yield from post_once(view, marker, part)


def update_status(
    view: IssueView, paragraphs: Iterable[str], marks: Sequence[str] = ()
) -> Iterator[WriteStatusComment]:
    """Yield the write of this account's status comment, or else of the first one, unless it has these paragraphs.

    ``marks`` name what the paragraphs show (shown_marks.py).
    """
    first = view.find_swoosh_comment(STATUS)
    text = add_comment_marker(STATUS, "\n\n".join(paragraphs))
    shown = next((each for each in view.status_comments if each.by == view.user), first)
    if shown is not first:
        text = format_continued_status(text)
    earlier = shown_marks.read_marks(shown) if shown else {}
    has_text = shown and shown_marks.remove_marks(shown.text).split() == text.split()  # forges change line ends
    if not has_text or earlier.keys() != set(marks):
        yield WriteStatusComment(shown_marks.add_marks(text, marks, earlier), shown)


def format_continued_status(text: str) -> str:
    """Return the text of a status comment that stands below that of another account."""
    return f"{text}\n\nThis continues the status comment of another account. The one that changed last is current."


def post_reply(view: IssueView, found: IneffectiveComment) -> Iterator[PostIssueComment]:
    """Yield the reply to a comment that has no effect, unless it has one."""
    comment = found.comment
    heading = f"**SWOOSH: this comment of {escape_as_one_line(comment.by)} has no effect.**"
    redacted = sanitize_for_forge(comment.text).replace(ZERO_WIDTH_SPACE, "")  # a secret that is cut is not found
    quoted = format_safe_block_quote(to_short_line(redacted))
    return post_once(view, f"reply {comment.id}", (heading, quoted, found.why))


def delete_duplicates(view: IssueView) -> Iterator[DeleteDuplicateComment]:
    """Yield the deletion of each comment of this account that repeats an earlier one, word for word.

    Claims prevent these, except on an issue without a task, or if a request takes effect long after its timeout.
    """
    first: dict[str, ForgeComment] = {}
    for each in view.swoosh_comments:
        if first.setdefault(each.text, each) is not each and each.by == view.user:
            yield DeleteDuplicateComment(each)
