"""Defines the verdict on a task, which has the same form for the tasks of a council's plan and the tasks of the
board.
"""

import msgspec

from swoosh.state.base import StateValue
from swoosh.state.reports import ReportReference


class Verdict(StateValue, frozen=True):
    """Holds a reviewer's latest verdict on a task."""

    verdict: str
    """``approve`` or ``reject``."""
    reason: str = ""
    """The reviewer's reason. It may be empty for an approval."""
    signature: str | msgspec.UnsetType = msgspec.UNSET
    """The reviewer's signature as 128 hex digits, if the approval of a board's task had one. Nodes do not verify it
    (docs/reference/receipt-format.md#the-receipt-of-a-merge)."""
    by_operator: bool | msgspec.UnsetType = msgspec.UNSET
    """True if an operator has judged a council's task, since statechart 7. Otherwise missing, also for an operator's
    verdict on a board without a council."""
    role: str | msgspec.UnsetType = msgspec.UNSET
    """The reviewer's role in a council on the board, since statechart 7. Missing for any other reviewer."""
    report: ReportReference | msgspec.UnsetType = msgspec.UNSET
    """The report with the whole reason, if the verdict came with one."""
