"""What a forge says about a repository, in the same form for GitHub, GitLab and Gitea.

Times are in milliseconds by the forge's clock, and are only compared with each other. The ``id`` of an event, a
comment, a review or a check is unique among all of these in a repository, such as ``comment-41``.

``updated_ms`` is only for following changes. A forge's own time of an item hides a second change in the same second,
and at GitLab a comment in the same minute. So ``updated_ms`` begins a few seconds before that time, and moves on from
read to read until no change can be hidden any more.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import Enum, auto

from swoosh.state import PullState


@dataclass(frozen=True, slots=True)
class Repository:
    """A repository, and what the token's ``user`` may do there.

    ``addresses`` are its clone URL, its page and its SSH address, as the forge gives them.
    """

    url: str
    default_branch: str
    user: str
    may_push: bool
    has_issues: bool
    addresses: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Issue:
    """An issue as it is now. Its ``labels`` are in lower case."""

    number: int
    url: str
    title: str
    text: str
    author: str
    labels: frozenset[str]
    is_open: bool
    updated_ms: int


class EventKind(Enum):
    """What has happened to an issue or a pull request."""

    LABELLED = auto()
    UNLABELLED = auto()
    CLOSED = auto()
    REOPENED = auto()
    QUEUED = auto()
    """It was added to the forge's merge queue, which GitLab calls a merge train."""
    DEQUEUED = auto()


@dataclass(frozen=True, slots=True)
class Event:
    """Something that ``by`` has done to an issue or a pull request. Only events about a label have a ``label``.

    Only GitLab gives a ``reason``, for a removal from its merge queue.
    """

    id: str
    kind: EventKind
    by: str
    at_ms: int
    label: str | None = None
    reason: str | None = None


@dataclass(frozen=True, slots=True)
class Comment:
    """A comment in the conversation of an issue or a pull request.

    Only at GitLab can it be in a ``thread``, and only then is ``edited_ms`` given.
    """

    id: str
    by: str
    at_ms: int
    text: str
    thread: str | None = None
    edited_ms: int = 0


@dataclass(frozen=True, slots=True)
class Conversation:
    """The events and comments of an issue or a pull request, oldest first."""

    events: tuple[Event, ...] = ()
    comments: tuple[Comment, ...] = ()


@dataclass(frozen=True, slots=True)
class Pull:
    """A pull request from ``branch``, whose newest commit is ``head``.

    Once it is merged, ``merged`` is the commit to which that has moved the base: the merge commit, the squashed commit,
    the last of the rebased commits, or ``head`` after a fast-forward. No forge tells which of these it is.

    One whose branch is in another repository ``is_from_fork``. ``head`` is None if the forge no longer knows it.
    """

    number: int
    url: str
    state: PullState
    branch: str
    base: str
    head: str | None
    title: str
    text: str
    author: str
    updated_ms: int
    merged: str | None = None
    is_from_fork: bool = False
    is_draft: bool = False


class ReviewKind(Enum):
    """The verdict of a review."""

    APPROVED = auto()
    CHANGES_REQUESTED = auto()
    COMMENTED = auto()


@dataclass(frozen=True, slots=True)
class Review:
    """A review that has been submitted and not dismissed. ``commit`` is what it saw, if the forge tells that.

    With ``by_writer``, the forge says that its author had the right to approve the request, as only Gitea does.
    """

    id: str
    kind: ReviewKind
    by: str
    at_ms: int
    text: str
    commit: str | None = None
    by_writer: bool = False


@dataclass(frozen=True, slots=True)
class RangeStart:
    """The first of several lines. With ``removed``, it is one of the file before the change."""

    line: int
    removed: bool = False


@dataclass(frozen=True, slots=True)
class ReviewComment:
    """A comment on a line of a pull request; on the whole file if ``line`` is 0. See ``swoosh.state.LineComment``.

    Attributes:
        start: where it begins, if it is on several lines. ``line`` is the last of them.
        thread: is the same for a comment and the replies to it.
        edited_ms: when it may last have been edited.
        is_optional: it came with an approval, or with a review that was dismissed.
    """

    id: str
    by: str
    at_ms: int
    text: str
    file: str
    line: int
    quote: str = ""
    removed: bool = False
    is_resolved: bool = False
    start: RangeStart | None = None
    thread: str | None = None
    edited_ms: int = 0
    is_optional: bool = False


@dataclass(frozen=True, slots=True)
class Reviews:
    """The reviews of a pull request and their comments on lines, oldest first."""

    reviews: tuple[Review, ...] = ()
    comments: tuple[ReviewComment, ...] = ()


class CheckState(Enum):
    """How a check at the forge stands. One that was skipped is neutral."""

    PENDING = auto()
    PASSED = auto()
    FAILED = auto()
    NEUTRAL = auto()
    STOPPED = auto()
    """It has timed out, was cancelled, or could not run. GitHub Actions calls the first two the same."""
    AWAITS_APPROVAL = auto()


class MayFail(Enum):
    """Whether a job is allowed to fail."""

    NO = auto()
    YES = auto()
    NOT_YET_KNOWN = auto()
    """GitHub shows it only when the job's workflow has ended."""


@dataclass(frozen=True, slots=True)
class ForgeCheck:
    """The latest run of one commit status, check run or CI job. A new run has a new ``id``.

    With ``is_workflow``, it stands for a whole workflow whose jobs have not been made.
    """

    id: str
    name: str
    state: CheckState
    at_ms: int
    summary: str = ""
    url: str | None = None
    may_fail: MayFail = MayFail.NO
    is_workflow: bool = False
