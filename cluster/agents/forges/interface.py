"""Defines what SWOOSH reads and writes at a forge, and the errors. Each forge's file implements this interface."""

from dataclasses import dataclass
from typing import Protocol
from urllib.parse import urlsplit

from cluster.agents.forges.policy.attachments import DownloadedFile, DownloadFailure, ListedFile, StoredFile
from cluster.agents.forges.policy.branch_rules import BranchRules
from cluster.agents.forges.policy.items import (
    ForgeCheck,
    ForgeComment,
    ForgeConversation,
    ForgeIssue,
    ForgePull,
    ForgeRepository,
    ForgeReviews,
    ReviewComment,
)
from swoosh.state import ForgeKind

TITLE_CHARS_MAX = 255


class ForgeError(OSError):
    """Reports that a request to the forge has failed, although other requests may still succeed.

    The message says why, and what to do.
    """


class ForgeItemNotFound(ForgeError):
    """The requested item does not exist. If the whole repository is missing, a plain ``ForgeError`` is raised."""


class TokenLacksPermission(ForgeError):
    """The token lacks a right that this request needs."""


class ForgeUnusable(ForgeError):
    """No request can succeed for now, because the forge is down, throttles requests, or refuses the token.

    A write that ends with this error may have taken effect. No request is sent for ``wait_seconds``.
    """

    def __init__(self, text: str, wait_seconds: float) -> None:
        super().__init__(text)
        self.wait_seconds = wait_seconds


class TokenRefused(ForgeUnusable):
    """The token is wrong, has expired or was revoked."""


@dataclass(frozen=True, slots=True)
class ForgeAddress:
    """Holds the location of a repository at a forge.

    ``path`` names the repository, such as ``team/atlas``. ``site`` is the URL of the forge's web pages, and ``api`` is
    the URL of its API.
    """

    kind: ForgeKind
    api: str
    site: str
    path: str

    @property
    def host(self) -> str:
        """Return the forge's host name, with the port if that is not the default port."""
        return urlsplit(self.site).netloc

    @property
    def origin(self) -> str:
        """Return the scheme and host of the forge's web pages, without a path."""
        return f"{urlsplit(self.site).scheme}://{self.host}"

    @property
    def url(self) -> str:
        """Return the URL of the repository's web page."""
        return f"{self.site}/{self.path}"


class AttachmentStorage(Protocol):
    """Gives access to the files that people have attached to the issues of one repository."""

    async def list_files_below_texts(self, number: int) -> list[ListedFile]:
        """Return the files that the forge shows below an issue and its comments. This may raise ``ForgeError``."""
        ...

    async def download(
        self, file: StoredFile, number: int, comment: str | None, bytes_max: int
    ) -> DownloadedFile | DownloadFailure:
        """Download a file that appears in this ``comment`` of the issue ``number``, or else in the issue's text."""
        ...


class Forge(Protocol):
    """Defines the interface of a client for one repository at a forge.

    Every method may raise ``ForgeError``. Lists are complete, however many pages they have, but omit items that cannot
    be read. Reads use conditional requests where the forge supports them.

    To poll for changes, pass the greatest ``updated_ms`` so far to ``list_changed_issues`` or ``list_changed_pulls``.
    Read an item's conversation again whenever its ``updated_ms`` changes. An item that has stopped changing is not
    listed again for its own ``updated_ms``. A new check or an edited comment does not count as a change of an item.
    """

    token_changes: int
    """Counts how often the token was replaced. What was read before may belong to another account."""

    @property
    def kind(self) -> ForgeKind:
        """Return the kind of forge, such as GitHub or GitLab."""
        ...

    @property
    def attachments(self) -> AttachmentStorage:
        """Return the storage of the issues' attachments."""
        ...

    async def read_repository(self) -> ForgeRepository:
        """Read the repository's details, and the token's rights in it."""
        ...

    async def has_write_access(self, login: str) -> bool:
        """Return whether the person ``login`` may write to the repository. The result is cached for some minutes."""
        ...

    def forget_write_access(self, login: str) -> None:
        """Make the next ``has_write_access`` for this person ask the forge."""
        ...

    async def read_branch_rules(self, branch: str) -> BranchRules:
        """Read the rules for merging a pull request into ``branch``.

        If the token may not read some rules, the result says so, and no error is raised.
        """
        ...

    async def ensure_label(self, name: str, description: str) -> None:
        """Create the label, unless it exists."""
        ...

    # --- issues -------------------------------------------------------------------------------------------------------

    async def list_labelled_issues(self, label: str) -> list[ForgeIssue]:
        """Return the open issues with this label."""
        ...

    async def list_changed_issues(self, since_ms: int) -> list[ForgeIssue]:
        """Return the issues, open or closed, that were changed or commented on at ``since_ms`` or later."""
        ...

    async def issue(self, number: int) -> ForgeIssue:
        """Read one issue. Raise ``ForgeItemNotFound`` if it was deleted or moved to another repository."""
        ...

    async def read_issue_conversation(self, number: int) -> ForgeConversation:
        """Read the events and comments of an issue."""
        ...

    async def list_issue_editors(self, issue: ForgeIssue) -> frozenset[str]:
        """Return who has edited the issue's title or text, as far as the forge names them."""
        ...

    async def list_editors_since(self, issue: ForgeIssue, at_ms: int) -> frozenset[str]:
        """Return who may have edited the issue's title or text after ``at_ms``, or in the same second.

        ``GHOST_LOGIN`` stands for an edit that the forge cannot rule out, or whose editor it does not name. In a
        private repository at Gitea, an edit in the same second is missed.
        """
        ...

    async def comment_on_issue(self, number: int, text: str) -> None:
        """Add a comment to an issue."""
        ...

    async def edit_issue_comment(self, number: int, comment: str, text: str) -> None:
        """Replace the text of the comment with this id."""
        ...

    async def delete_issue_comment(self, number: int, comment: str) -> None:
        """Delete the comment with this id."""
        ...

    async def close_issue(self, number: int) -> None:
        """Close an issue."""
        ...

    # --- pull requests ------------------------------------------------------------------------------------------------

    async def list_open_pulls(self) -> list[ForgePull]:
        """Return the open pull requests."""
        ...

    async def list_changed_pulls(self, since_ms: int) -> list[ForgePull]:
        """Return the pull requests in any state that were changed, reviewed or commented on at ``since_ms`` or
        later.
        """
        ...

    async def read_pull_request(self, number: int) -> ForgePull:
        """Read one pull request."""
        ...

    async def find_pull_request(self, branch: str, base: str) -> ForgePull | None:
        """Return the newest pull request, in any state, from this repository's ``branch`` into ``base``."""
        ...

    async def open_pull_request(
        self, branch: str, base: str, title: str, text: str, *, is_draft: bool = False
    ) -> ForgePull:
        """Open a pull request from ``branch`` into ``base``.

        If such a pull request is already open, return it unchanged.
        """
        ...

    async def set_pull_draft_state(self, number: int, *, is_draft: bool) -> None:
        """Mark a pull request as a draft or as ready for review, unless it is already in that state.

        At GitLab and Gitea, and in a GitHub repository without drafts, this adds or removes a prefix of the title.
        """
        ...

    async def edit_pull(self, number: int, title: str, text: str) -> None:
        """Replace the title and the description of a pull request."""
        ...

    async def request_review(self, number: int, login: str) -> None:
        """Add the person ``login`` to those who are asked to review a pull request."""
        ...

    async def close_pull(self, number: int) -> None:
        """Close a pull request without merging it."""
        ...

    async def comment_on_pull(self, number: int, text: str) -> None:
        """Add a comment to the conversation of a pull request."""
        ...

    async def reply_on_pull(
        self, number: int, comment: ForgeComment | ReviewComment, text: str, standalone_text: str
    ) -> None:
        """Add ``text`` to the thread of a pull request's ``comment``.

        If the forge cannot show the reply below that comment, post ``standalone_text`` instead, which must say what it
        answers.
        """
        ...

    async def read_pull_conversation(self, number: int) -> ForgeConversation:
        """Read the events and comments of a pull request, except those in reviews."""
        ...

    async def read_pull_reviews(self, number: int) -> ForgeReviews:
        """Read the reviews of a pull request, and their comments on lines."""
        ...

    async def read_commit_checks(self, commit: str) -> list[ForgeCheck]:
        """Read the CI checks that the forge has for a commit."""
        ...

    async def read_check_log(self, check: ForgeCheck) -> str | None:
        """Return the part of a CI check's log that shows its error, or None if the forge itself does not store the log.

        The URL that the check links to is never fetched.
        """
        ...
