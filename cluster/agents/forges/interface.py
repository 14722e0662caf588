"""What SWOOSH reads and writes at a forge. Each forge's file implements it."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Protocol
from urllib.parse import urlsplit

from cluster.agents.forges.policy.branch_rules import BranchRules
from cluster.agents.forges.policy.items import Conversation, ForgeCheck, Issue, Pull, Repository, Reviews
from swoosh.state import ForgeKind

TITLE_CHARS_MAX = 255


class ForgeError(OSError):
    """A request to the forge has failed. The text says why, and what to do. Others may still succeed."""


class NotFound(ForgeError):
    """The item does not exist, or no longer. A repository that is missing as a whole is a plain ``ForgeError``."""


class Forbidden(ForgeError):
    """The token lacks a right that this request needs."""


class ForgeUnusable(ForgeError):
    """No request will succeed for now: the forge is down or throttles, or it does not accept the token.

    A write that ends so may have taken effect. No request is sent for ``wait_seconds``.
    """

    def __init__(self, text: str, wait_seconds: float) -> None:
        super().__init__(text)
        self.wait_seconds = wait_seconds


class TokenRefused(ForgeUnusable):
    """The token is wrong, has expired or was revoked."""


@dataclass(frozen=True, slots=True)
class ForgeAddress:
    """The repository ``path``, such as ``team/atlas``, at a forge whose pages are below ``site``."""

    kind: ForgeKind
    api: str
    site: str
    path: str

    @property
    def host(self) -> str:
        """The forge's host, with its port if that is not the usual one."""
        return urlsplit(self.site).netloc

    @property
    def origin(self) -> str:
        """``site`` without its path."""
        return f"{urlsplit(self.site).scheme}://{self.host}"

    @property
    def url(self) -> str:
        """The repository's page."""
        return f"{self.site}/{self.path}"


class Forge(Protocol):
    """One repository at a forge.

    Every method may raise ``ForgeError``. Lists are whole, however many pages they have, and leave out items that
    cannot be read. Reads are conditional where the forge supports that.

    To follow changes, pass the greatest ``updated_ms`` seen so far to ``changed_issues`` or ``changed_pulls``, and read
    an item's conversation again whenever its ``updated_ms`` differs from the last one seen. An item at rest is not
    listed for its own ``updated_ms``. A new check or an edited comment is no change of an item.
    """

    @property
    def kind(self) -> ForgeKind:
        """Whose API it has."""
        ...

    async def repository(self) -> Repository:
        """The repository, and the token's rights in it."""
        ...

    async def has_rights(self, login: str) -> bool:
        """Whether this person may write to the repository. The answer is remembered for some minutes."""
        ...

    async def branch_rules(self, branch: str) -> BranchRules:
        """What a pull request into this branch must satisfy. Rules that the token may not read raise no error."""
        ...

    async def ensure_label(self, name: str, description: str) -> None:
        """Create the label, unless it exists."""
        ...

    # --- issues -------------------------------------------------------------------------------------------------------

    async def labelled_issues(self, label: str) -> list[Issue]:
        """The open issues with this label."""
        ...

    async def changed_issues(self, since_ms: int) -> list[Issue]:
        """The issues, open or closed, that were changed or commented on at this time or later."""
        ...

    async def issue(self, number: int) -> Issue:
        """One issue. One that was deleted or moved elsewhere is ``NotFound``."""
        ...

    async def issue_conversation(self, number: int) -> Conversation:
        """What was done to an issue and said about it."""
        ...

    async def may_be_edited_since(self, issue: Issue, at_ms: int) -> bool:
        """Whether title or text were changed after this time, or in the same second. True if the forge cannot show
        that they were not."""
        ...

    async def comment_on_issue(self, number: int, text: str) -> None:
        """Add a comment."""
        ...

    async def edit_issue_comment(self, number: int, comment: str, text: str) -> None:
        """Replace the text of the comment with this id."""
        ...

    async def close_issue(self, number: int) -> None:
        """Close an issue."""
        ...

    # --- pull requests ------------------------------------------------------------------------------------------------

    async def open_pulls(self) -> list[Pull]:
        """The open pull requests."""
        ...

    async def changed_pulls(self, since_ms: int) -> list[Pull]:
        """The pull requests, in any state, that were changed, reviewed or commented on at this time or later."""
        ...

    async def pull(self, number: int) -> Pull:
        """One pull request."""
        ...

    async def find_pull(self, branch: str, base: str) -> Pull | None:
        """The newest request, in any state, to merge this repository's ``branch`` into ``base``."""
        ...

    async def open_pull(self, branch: str, base: str, title: str, text: str, *, is_draft: bool = False) -> Pull:
        """Open a pull request. If one is open for these branches already, that is returned as it is."""
        ...

    async def set_draft(self, number: int, *, is_draft: bool) -> None:
        """Make a pull request a draft, or ready for review, unless it is that already.

        At GitLab and Gitea this changes the start of its title, as it does at a GitHub repository without drafts.
        """
        ...

    async def edit_pull(self, number: int, title: str, text: str) -> None:
        """Replace title and description."""
        ...

    async def close_pull(self, number: int) -> None:
        """Close a pull request without merging it."""
        ...

    async def comment_on_pull(self, number: int, text: str) -> None:
        """Add a comment to the conversation."""
        ...

    async def pull_conversation(self, number: int) -> Conversation:
        """What was done to a pull request and said about it, other than in reviews."""
        ...

    async def reviews(self, number: int) -> Reviews:
        """The reviews of a pull request."""
        ...

    async def checks(self, commit: str) -> list[ForgeCheck]:
        """The checks that the forge has for a commit."""
        ...

    async def check_log(self, check: ForgeCheck) -> str | None:
        """The part of a check's log that has its error, if the forge itself has the log. No address that a check names
        is ever fetched."""
        ...
