"""Writes at the issues of a repository, within the forge's rate limit, and so that no comment is posted twice."""

from collections.abc import Sequence
from contextlib import suppress

from cluster.agents.forges.comment_claims import COMMENT_CLAIM_SECONDS, CommentClaims
from cluster.agents.forges.interface import Forge, ForgeItemNotFound, TokenLacksPermission
from cluster.agents.forges.policy.items import ForgeComment
from cluster.agents.forges.policy.polling import ForgeWriteRateLimit
from cluster.agents.issues.policy import due
from cluster.agents.issues.policy.facts import IssueFacts
from cluster.agents.issues.policy.issue_view import STATUS, IssueView
from cluster.agents.issues.policy.writes import (
    CloseIssue,
    DeleteDuplicateComment,
    IssueWrite,
    PostIssueComment,
    WriteStatusComment,
    format_continued_status,
    get_new_comment_marker,
)
from cluster.runtime.clock import Clock
from swoosh.client import Board

STATUS_EDIT_INTERVAL_SECONDS = 10.0
"""Sets the minimum time between two writes of the same status comment on an issue."""
ABANDONED_STATUS_SECONDS = 30.0
"""If another account's status comment stays outdated for this long, no process with that account follows the issue."""


class CommentUnderWay(Exception):
    """Signals that the next comment may appear soon: another process has claimed it, or this one has sent it."""


class IssueWriter:
    """Makes the writes that the policy finds. Those of one issue are made in their order."""

    def __init__(self, board: Board, forge: Forge, clock: Clock) -> None:
        self._forge = forge
        self._clock = clock
        self._claims = CommentClaims(board, forge.kind.value, clock)
        self._allowance = ForgeWriteRateLimit()
        self._shown: dict[int, tuple[str, int]] = {}
        """The last status written here for each issue. Two processes that word it differently must not take turns."""
        self._next_edit_at: dict[int, float] = {}
        self._sent_at: dict[tuple[int, str], float] = {}
        """When each recent comment was sent. A forge may show it late, also after an error or a timeout."""
        self._deleted: set[str] = set()
        self._refused_edits: dict[int, tuple[ForgeComment, float]] = {}
        """Each issue's outdated status comment that this account may not edit, and when that was first refused."""

    def list_due_writes(self, number: int, facts: IssueFacts) -> list[IssueWrite]:
        """List the writes that are due at the issue ``number``."""
        writes = list(due.list_due_writes(facts))
        if not any(isinstance(each, WriteStatusComment) for each in writes):
            self._refused_edits.pop(number, None)
        shown = None if due.must_reserve_issue(facts) else self._shown.get(number)
        return [
            each
            for each in writes
            if not (isinstance(each, WriteStatusComment) and _build_status_key(each, facts) == shown)
            and not (isinstance(each, DeleteDuplicateComment) and each.comment.id in self._deleted)
        ]

    def may_write_now(self, number: int, writes: Sequence[IssueWrite], *, is_urgent: bool) -> bool:
        """Return whether the rate limit allows these writes. A mere edit of the status also waits for its interval."""
        now = self._clock.monotonic()
        is_status_only = all(isinstance(each, WriteStatusComment) for each in writes)
        is_early = is_status_only and not is_urgent and now < self._next_edit_at.get(number, now)
        return now >= self._allowance.next_write_at and not is_early

    async def write(self, view: IssueView, facts: IssueFacts, write: IssueWrite) -> None:
        """Make one write.

        Raises:
            CommentUnderWay: it is not known yet whether the write is needed.
            ForgeError: the write has failed, or its outcome is unknown.
        """
        number = view.issue.number
        is_done = True
        if marker := get_new_comment_marker(write):
            await self._claim_comment(number, facts, marker)
        self._allowance = self._allowance.copy_after_write(self._clock.monotonic())
        match write:
            case WriteStatusComment(text, ForgeComment() as comment):
                is_done = await self._replace_status(view, facts, comment, text)
            case PostIssueComment(text) | WriteStatusComment(text):
                assert marker, "a new comment has a marker"
                await self._post_comment(number, marker, text)
            case DeleteDuplicateComment(comment):
                with suppress(ForgeItemNotFound, TokenLacksPermission):
                    await self._forge.delete_issue_comment(number, comment.id)
                self._deleted.add(comment.id)
            case CloseIssue():
                await self._forge.close_issue(number)
        if isinstance(write, WriteStatusComment):
            if is_done:
                self._shown[number] = _build_status_key(write, facts)
            self._next_edit_at[number] = self._clock.monotonic() + STATUS_EDIT_INTERVAL_SECONDS

    async def _claim_comment(self, number: int, facts: IssueFacts, marker: str) -> None:
        now = self._clock.monotonic()
        self._sent_at = {key: at for key, at in self._sent_at.items() if now < at + COMMENT_CLAIM_SECONDS}
        if (number, marker) in self._sent_at:
            raise CommentUnderWay
        if facts.task and not await self._claims.try_claim_comment(facts.name, facts.task, marker):
            raise CommentUnderWay

    async def _post_comment(self, number: int, marker: str, text: str) -> None:
        try:
            await self._forge.comment_on_issue(number, text)
        finally:
            self._sent_at[number, marker] = self._clock.monotonic()

    async def _replace_status(self, view: IssueView, facts: IssueFacts, comment: ForgeComment, text: str) -> bool:
        """Show ``text`` instead of the status ``comment``. Return False if that must be tried again.

        GitLab refuses to edit another account's comment. Its author then gets some time to update it. After that,
        this account posts a status comment of its own, which it edits from then on.
        """
        number = view.issue.number
        try:
            await self._forge.edit_issue_comment(number, comment.id, text)
        except TokenLacksPermission:
            if comment.by == view.user or not view.user:
                raise
            if not view.issue.is_open or (facts.task and facts.task.removed):  # these never get a new status comment
                return True
            if not self._is_abandoned(number, comment):
                return False
            await self._claim_comment(number, facts, marker := f"{STATUS} after {view.status_comments[-1].id}")
            await self._post_comment(number, marker, format_continued_status(text))
        return True

    def _is_abandoned(self, number: int, comment: ForgeComment) -> bool:
        now = self._clock.monotonic()
        if number not in self._refused_edits or self._refused_edits[number][0] != comment:
            self._refused_edits[number] = comment, now
        return now >= self._refused_edits[number][1] + ABANDONED_STATUS_SECONDS


def _build_status_key(write: WriteStatusComment, facts: IssueFacts) -> tuple[str, int]:
    return write.text, facts.task.since_ms if facts.task else 0
