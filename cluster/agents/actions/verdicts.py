"""Defines the actions that approve or reject a submission or the plan for a goal."""

import unicodedata
from collections.abc import Iterable

import msgspec

from cluster.agents.actions.base import (
    ActionError,
    ActionOnSubject,
    ActionResult,
    ActionSender,
    require_nonblank_text,
    require_short_text,
)
from cluster.agents.policy.scrubbing import SecretScrubber
from swoosh.regions.board.verdicts import APPROVE, QUOTE_CHARS_MAX, REJECT
from swoosh.state import LineComment

COMMENTS_ONLY_REASON = "see the comments on the lines"
"""This reason is recorded for a rejection in which the reviewer has written only line comments."""


class RawLineComment(msgspec.Struct, frozen=True):
    """Holds a ``LineComment`` as the reviewer wrote it, with the whole line of code."""

    file: str
    line: int
    text: str
    quote: str = ""
    removed: bool = False

    def to_line_comment(self) -> LineComment:
        """Convert this comment to a ``LineComment`` for the board.

        The reviewer has not chosen the quote and may be pointing out a leaked key, so the quote is scrubbed as strictly
        as a transcript.
        """
        quote = SecretScrubber().redact_secrets(unicodedata.normalize("NFC", self.quote))[:QUOTE_CHARS_MAX]
        return LineComment(self.file, self.line, self.text, quote, self.removed)


class VerdictAction(ActionOnSubject, frozen=True):
    """Is the base class for approvals and rejections.

    ``commit`` identifies the submission that the person has reviewed. If the task has a different submission by now,
    the step is refused.
    """

    task: str
    commit: str
    reason: str = ""
    comments: tuple[RawLineComment, ...] = ()


class ApproveSubmission(VerdictAction, frozen=True):
    """Accepts a submission, so that it is merged."""

    async def _propose_steps(self, sender: ActionSender) -> ActionResult:
        if self.comments:
            raise ActionError(
                "an approval cannot carry comments on lines, so yours would be lost. Request changes, or delete them"
            )
        commit = require_nonblank_text(self.commit, "commit")
        reason = require_short_text(self.reason.strip(), "note")
        outcome = await sender.board.judge(self.task, commit, APPROVE, reason, seen=self.seen, idem_key=sender.idem_key)
        return ActionResult(outcome, f"{self.task} is approved.", self.task)


class AllowPush(ActionOnSubject, frozen=True):
    """Allows the submission ``commit``, whose push was withheld, to be pushed to the shared remote.

    Allowing the push does not approve the submission.
    """

    task: str
    commit: str

    async def _propose_steps(self, sender: ActionSender) -> ActionResult:
        outcome = await sender.board.allow_push(
            self.task, require_nonblank_text(self.commit, "commit"), seen=self.seen, idem_key=sender.idem_key
        )
        return ActionResult(outcome, f"The work on {self.task} may be pushed. It still needs your approval.", self.task)


class RejectSubmission(VerdictAction, frozen=True):
    """Rejects a submission and requests changes. It needs a reason or line comments."""

    @classmethod
    def from_line_comments(
        cls, task: str, commit: str, reason: str, comments: Iterable[LineComment], seen: str | None = None
    ) -> RejectSubmission:
        """Build a rejection that carries these line comments."""
        written = tuple(RawLineComment(**msgspec.structs.asdict(each)) for each in comments)
        return cls(task, commit, reason, written, seen=seen)

    async def _propose_steps(self, sender: ActionSender) -> ActionResult:
        board = sender.board
        commit = require_nonblank_text(self.commit, "commit")
        reason = require_nonblank_text(self.reason.strip() or (COMMENTS_ONLY_REASON if self.comments else ""), "reason")
        comments = [each.to_line_comment() for each in self.comments]
        if sender.at_forge:
            by, events, _, is_review = sender.at_forge
            outcome = await board.request_changes(
                self.task, commit, reason, by=by, events=events, comments=comments, review=is_review
            )
        else:
            outcome = await board.judge(
                self.task, commit, REJECT, reason, comments=comments, seen=self.seen, idem_key=sender.idem_key
            )
        return ActionResult(outcome, f"Changes to {self.task} are requested.", self.task)
