"""Checks from a log's timestamps that each step happened in its window.

The schedule and the window of each step are written down here as the manual states them. They must not come from the
statechart, and the guards' outcomes in a record must not be read: a wrong guard would then confirm itself.
"""

from collections.abc import Iterable, Iterator
from enum import Enum
from typing import NamedTuple

from chaos.whoosh_traffic.checks import Document, Violation


class Part(Enum):
    """Names a part of the tide's period."""

    WORK = "the first two thirds, which are for planning, work, approval and submission"
    REVIEW = "the last third, which is for review"


PARTS = {
    "EXECUTION_BEGUN": Part.WORK,
    "EXECUTION_PLAN_LOCKED": Part.WORK,
    "EXECUTION_TASK_CLAIMED": Part.WORK,
    "EXECUTION_REVIEW_OPENED": Part.REVIEW,
    "EXECUTION_APPROVAL_RECORDED": Part.REVIEW,
    "EXECUTION_REVIEW_REJECTED": Part.REVIEW,
    "EXECUTION_APPROVED": Part.WORK,
    "EXECUTION_SUBMITTED": Part.WORK,
    "EXECUTION_SUBMISSION_FORWARDED": Part.WORK,
}
"""Lists the steps that have a window, with the part of the period in which that window is open."""


class Tide(NamedTuple):
    """Represents the schedule of ``swoosh init --windows tidal:SECONDS``. Its periods are counted from 1970."""

    period_ms: int

    def part_at(self, time_ms: int) -> Part:
        """Return the part of its period that a time is in."""
        return Part.WORK if time_ms % self.period_ms < self.period_ms * 2 // 3 else Part.REVIEW

    def begins_between(self, first_ms: float, last_ms: float) -> bool:
        """Return whether a period, and with it the window for work, begins between these times."""
        return last_ms - last_ms % self.period_ms >= first_ms


def logged_ms(record: Document) -> int:
    """Return the time at which the leader logged a step."""
    return int(record["timestamp"]) // 1000


def steps_outside_windows(records: Iterable[Document], tide: Tide) -> Iterator[Violation]:
    """Yield each step that was logged while its window was closed."""
    for record in records:
        step = record["transition_name"]
        time_ms = logged_ms(record)
        if step in PARTS and tide.part_at(time_ms) is not PARTS[step]:
            where = f"record {record['seq']} of {record['project']}, {time_ms % tide.period_ms} ms into the period"
            yield Violation(f"{step} happened outside {PARTS[step].value}", where)
