"""These values record the reviews of a task's submissions."""

from __future__ import annotations

import msgspec

from swoosh.state.base import StateValue


class LineComment(StateValue, frozen=True):
    """Holds a reviewer's comment on one line of a submission, or on the whole file if ``line`` is 0.

    ``quote`` is the code that it refers to. With ``removed``, the line number refers to the file before the change.
    """

    file: str
    line: int
    text: str
    quote: str = ""
    removed: bool = False


class PastVerdict(StateValue, frozen=True):
    """Records the verdict of the principal ``by`` on the submission ``commit``, which was made in attempt number
    ``attempt``.

    Statechart 6 adds the submission's ``base``, and the id of its ``change``. Statechart 7 adds the ``cycle`` of a
    council on the board, if a plan was locked.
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
    cycle: int | msgspec.UnsetType = msgspec.UNSET
