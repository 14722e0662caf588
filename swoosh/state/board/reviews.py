"""These values record the reviews of a task's submissions."""

from __future__ import annotations

import msgspec

from swoosh.state.base import Item


class LineComment(Item, frozen=True):
    """A reviewer's comment on a line of a submission; on the whole file if ``line`` is 0.

    ``quote`` is the code that it is about. With ``removed``, the line is one of the file before the change.
    """

    file: str
    line: int
    text: str
    quote: str = ""
    removed: bool = False


class PastVerdict(Item, frozen=True):
    """A verdict of the principal ``by`` on the submission ``commit``, which attempt number ``attempt`` had made.

    Statechart 6 adds the submission's ``base``, and the id of its ``change``.
    """

    attempt: int
    commit: str
    by: str
    verdict: str
    given_ms: int
    reason: str = ""
    comments: tuple[LineComment, ...] = ()
    base: str | msgspec.UnsetType = msgspec.UNSET
    change: str | msgspec.UnsetType = msgspec.UNSET
