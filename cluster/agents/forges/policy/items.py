"""Defines the items of a forge, such as issues and pull requests, in one form for GitHub, GitLab and Gitea.

Times are in milliseconds by the forge's clock, and are only compared with each other. The ``id`` of an event, a
comment, a review or a check, such as ``comment-41``, is unique among all such items in a repository.

``updated_ms`` serves only to poll for changes. A forge's own timestamp of an item does not reveal a second change in
the same second, or at GitLab a comment in the same minute. To catch such changes, ``updated_ms`` starts a few seconds
before that timestamp, and advances with each read until no further change can share the timestamp.
"""

from dataclasses import dataclass
from enum import Enum, auto

from swoosh.state import PullState

BRIEF_TITLE_KEYWORD = "design brief"
"""A webhook makes a project for an issue only if its title has these words."""
BOARD_BRIEF_LABEL = "swoosh-brief"
"""This label makes an issue a brief on the board of its repository."""


@dataclass(frozen=True, slots=True)
class ForgeRepository:
    """Describes a repository at a forge, and what the token's ``user`` may do there.

    ``addresses`` holds the repository's clone URL, web page and SSH address, as the forge gives them.
    ``former`` are those that it is known to have had before a renaming or a transfer, oldest first.
    ``sees_all_collaborators`` is false if the forge may hide from this token that a person has write access.
    """

    url: str
    default_branch: str
    user: str
    may_push: bool
    has_issues: bool
    addresses: tuple[str, ...] = ()
    former: tuple[str, ...] = ()
    sees_all_collaborators: bool = True


@dataclass(frozen=True, slots=True)
class RepositoryLocation:
    """Says where the repository with the forge's ``id`` is now: its ``path``, such as ``team/atlas``, and its page."""

    id: str
    path: str
    url: str


@dataclass(frozen=True, slots=True)
class ForgeIssue:
    """Holds the current state of an issue at a forge. Its ``labels`` are in lower case."""

    number: int
    url: str
    title: str
    text: str
    author: str
    labels: frozenset[str]
    is_open: bool
    updated_ms: int
    created_ms: int = 0
    is_confidential: bool = False


class ForgeEventKind(Enum):
    """Says which kind of event has happened to an issue or a pull request."""

    LABELLED = auto()
    UNLABELLED = auto()
    CLOSED = auto()
    REOPENED = auto()
    QUEUED = auto()
    """The pull request was added to the forge's merge queue, which GitLab calls a merge train."""
    DEQUEUED = auto()


@dataclass(frozen=True, slots=True)
class ForgeEvent:
    """Describes an action of the user ``by`` on an issue or a pull request.

    Only events about a label have a ``label``. ``reason`` is set only when GitLab removes a pull request from its merge
    queue.
    """

    id: str
    kind: ForgeEventKind
    by: str
    at_ms: int
    label: str | None = None
    reason: str | None = None


@dataclass(frozen=True, slots=True)
class ForgeComment:
    """Holds a comment in the conversation of an issue or a pull request.

    Only GitLab comments can be part of a ``thread``. ``edited_ms`` is the latest time at which it may have changed.
    """

    id: str
    by: str
    at_ms: int
    text: str
    thread: str | None = None
    edited_ms: int = 0

    @property
    def is_edited(self) -> bool:
        """Return whether the comment has changed since it was posted. Forges show that only to the second."""
        return self.edited_ms >= self.at_ms + 1_000


@dataclass(frozen=True, slots=True)
class ForgeConversation:
    """Holds the events and comments of an issue or a pull request, oldest first."""

    events: tuple[ForgeEvent, ...] = ()
    comments: tuple[ForgeComment, ...] = ()


@dataclass(frozen=True, slots=True)
class ForgePull:
    """Describes a pull request at a forge, from ``branch`` into ``base``.

    ``head`` is the branch's newest commit, or None if the forge no longer knows that commit. ``is_from_fork`` means
    that the branch is in another repository.

    Once the pull request is merged, ``merged`` is the commit to which the base branch has moved: the merge commit, the
    squashed commit, the last of the rebased commits, or ``head`` after a fast-forward. No forge says which of these
    cases applies.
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
    """Says whether a review approves a pull request, requests changes, or only comments."""

    APPROVED = auto()
    CHANGES_REQUESTED = auto()
    COMMENTED = auto()


@dataclass(frozen=True, slots=True)
class ForgeReview:
    """Holds a review of a pull request that has been submitted and not dismissed.

    ``commit`` is the reviewed commit, if the forge names it.

    ``by_writer`` means that the forge confirms the reviewer's right to approve the pull request. Only Gitea gives that
    confirmation.

    ``at_ms`` is when it was published, and ``edited_ms`` the latest time at which its text may have changed. Gitea
    displays a review as one or more ``comments``, whose ids are in links to the review.
    """

    id: str
    kind: ReviewKind
    by: str
    at_ms: int
    text: str
    commit: str | None = None
    by_writer: bool = False
    edited_ms: int = 0
    comments: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class CommentRangeStart:
    """Identifies the first line that a review comment covers.

    If ``removed`` is set, the line number refers to the file before the change.
    """

    line: int
    removed: bool = False


@dataclass(frozen=True, slots=True)
class ReviewComment:
    """A comment on a line of a pull request, or on the whole file if ``line`` is 0.

    See also ``swoosh.state.LineComment``.

    Attributes:
        start: the first line, if the comment covers several. ``line`` is then the last.
        thread: an id that a comment shares with the replies to it.
        edited_ms: the latest time at which it may have been edited.
        is_optional: whether it came with an approval, or with a review that was dismissed.
        review: the id of the review under which the forge has filed it.
        written_ms: when it was written, if the forge says so. A draft is published later, at ``at_ms``.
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
    start: CommentRangeStart | None = None
    thread: str | None = None
    edited_ms: int = 0
    is_optional: bool = False
    review: str | None = None
    written_ms: int = 0


@dataclass(frozen=True, slots=True)
class ForgeReviews:
    """Holds the reviews of a pull request and their comments on lines, oldest first."""

    reviews: tuple[ForgeReview, ...] = ()
    comments: tuple[ReviewComment, ...] = ()


class ForgeCheckState(Enum):
    """Says in which state a CI check at the forge is. A skipped check counts as neutral."""

    PENDING = auto()
    PASSED = auto()
    FAILED = auto()
    NEUTRAL = auto()
    STOPPED = auto()
    """The check has ended without a result about the work: it has timed out, was cancelled, could not run, or has
    ended in a way that SWOOSH does not know."""
    AWAITS_APPROVAL = auto()


class JobMayFail(Enum):
    """Says whether a CI job is allowed to fail."""

    NO = auto()
    YES = auto()
    NOT_YET_KNOWN = auto()
    """It is not known yet whether the job may fail, because GitHub shows that only when the job's workflow has
    ended.
    """


@dataclass(frozen=True, slots=True)
class ForgeCheck:
    """The latest run of one commit status, check run or CI job. A new run has a new ``id``.

    With ``is_workflow``, it stands for a whole workflow whose jobs have not been created. ``workflow_run`` numbers the
    run of the workflow or pipeline that a job belongs to, and ``started_ms`` is when the job began.
    """

    id: str
    name: str
    state: ForgeCheckState
    at_ms: int
    summary: str = ""
    url: str | None = None
    may_fail: JobMayFail = JobMayFail.NO
    is_workflow: bool = False
    workflow_run: int | None = None
    started_ms: int = 0

    def may_depend_on(self, other: ForgeCheck) -> bool:
        """Return whether this job may depend on the job ``other``.

        That is so if it began after ``other`` had ended, in the same run. An example is a job that sums up the results
        of others.
        """
        is_same_run = self.workflow_run is not None and self.workflow_run == other.workflow_run
        return is_same_run and self.id != other.id and other.at_ms <= self.started_ms
