"""Verdicts on a submission, or on the plan for a goal."""

from __future__ import annotations

import unicodedata
from collections.abc import Iterable

import msgspec

from cluster.agents.actions.base import Action, ActionError, Result, Sender, not_empty
from cluster.agents.policy.scrubbing import Scrubber
from swoosh.regions.board.verdicts import APPROVE, QUOTE_CHARS_MAX, REJECT
from swoosh.state import LineComment

COMMENTS_REASON = "see the comments on the lines"
"""The reason of a rejection for which the reviewer has written only comments."""


class Comment(msgspec.Struct, frozen=True):
    """A ``LineComment`` as it was written, with the whole line of code."""

    file: str
    line: int
    text: str
    quote: str = ""
    removed: bool = False

    def for_board(self) -> LineComment:
        """The reviewer has not chosen the quote, and may be pointing out a leaked key. So it is scrubbed as strictly as
        a transcript."""
        quote = Scrubber().scrub(unicodedata.normalize("NFC", self.quote))[:QUOTE_CHARS_MAX]
        return LineComment(self.file, self.line, self.text, quote, self.removed)


class Verdict(Action, frozen=True):
    """``commit`` names what the person has seen. If the task has other work by now, the step is refused."""

    task: str
    commit: str
    reason: str = ""
    comments: tuple[Comment, ...] = ()


class Approve(Verdict, frozen=True):
    """Accepts a submission, so that it is merged."""

    async def _propose(self, sender: Sender) -> Result:
        if self.comments:
            raise ActionError(
                "an approval cannot carry comments on lines, so yours would be lost. Request changes, or delete them"
            )
        commit, reason = not_empty(self.commit, "commit"), self.reason.strip()
        outcome = await sender.board.judge(self.task, commit, APPROVE, reason, idem_key=sender.idem_key)
        return Result(outcome, f"{self.task} is approved.", self.task)


class AllowPush(Action, frozen=True):
    """Lets the withheld submission ``commit`` be pushed to the shared remote. That does not approve it."""

    task: str
    commit: str

    async def _propose(self, sender: Sender) -> Result:
        outcome = await sender.board.allow_push(self.task, not_empty(self.commit, "commit"), idem_key=sender.idem_key)
        return Result(outcome, f"The work on {self.task} may be pushed. It still needs your approval.", self.task)


class Reject(Verdict, frozen=True):
    """Sends a submission back. It needs a reason or comments."""

    @classmethod
    def of(cls, task: str, commit: str, reason: str, comments: Iterable[LineComment]) -> Reject:
        """A rejection with these comments."""
        return cls(task, commit, reason, tuple(Comment(**msgspec.structs.asdict(each)) for each in comments))

    async def _propose(self, sender: Sender) -> Result:
        board, commit = sender.board, not_empty(self.commit, "commit")
        reason = not_empty(self.reason.strip() or (COMMENTS_REASON if self.comments else ""), "reason")
        comments = [each.for_board() for each in self.comments]
        if sender.at_forge:
            by, events, _ = sender.at_forge
            outcome = await board.request_changes(self.task, commit, reason, by=by, events=events, comments=comments)
        else:
            outcome = await board.judge(self.task, commit, REJECT, reason, comments=comments, idem_key=sender.idem_key)
        return Result(outcome, f"Changes to {self.task} are requested.", self.task)
