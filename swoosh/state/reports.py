"""A ``ReportReference`` stands in the state for a report, which is stored beside it."""

from swoosh.state.base import StateValue


class ReportReference(StateValue, frozen=True):
    """Identifies a report: the whole text and the artifacts that came with a step. Since statechart 13."""

    seq: int
    """The sequence number of the step's record. ``GET /reports/{seq}`` returns the report."""
    hash: str
    """``sha256-`` and ``H("step-report", report)`` (docs/reference/hashes.md)."""
