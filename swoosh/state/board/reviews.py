"""These values record the reviews of a task's submissions."""

import msgspec

from swoosh.state.base import StateValue


class LineComment(StateValue, frozen=True):
    """Holds a reviewer's comment on one line of a submission, or on a whole file."""

    file: str
    """The path of the file in the repository."""
    line: int
    """The number of the line, from 1, or 0 for the whole file."""
    text: str
    """The text of the comment."""
    quote: str = ""
    """The code that the comment refers to, or empty."""
    removed: bool = False
    """True if ``Line`` refers to the file before the change, and false if it refers to the submitted file."""


class PastVerdict(StateValue, frozen=True):
    """Records one verdict on one of a task's submissions."""

    attempt: int
    """The number of the attempt that made the submission."""
    commit: str
    """The full hash of the submitted commit, or the submission's evidence if it had no commit."""
    by: str
    """The reviewer's principal. After TASK_CHANGES_REQUESTED, the name of a person or check at the forge."""
    verdict: str
    """``approve`` or ``reject``."""
    given_ms: int
    """When the verdict was recorded, in ms since 1970."""
    reason: str = ""
    """The reviewer's reason. It may be empty for an approval."""
    comments: tuple[LineComment, ...] = ()
    """The comments on lines and files. Only a rejection has any."""
    base: str | msgspec.UnsetType = msgspec.UNSET
    """The task's ``Base`` at the time of TASK_JUDGED, if it had one. Since statechart 6."""
    change: str | msgspec.UnsetType = msgspec.UNSET
    """The task's ``Change`` at the time of TASK_JUDGED, if it had one. Since statechart 6."""
    cycle: int | msgspec.UnsetType = msgspec.UNSET
    """The cycle of a council on the board, if a plan was locked at the time of TASK_JUDGED. Since statechart 7."""
