"""Keeps an admin from accepting a gap in the log's time that does not exist, or that has changed since they saw it.

Gaps are notes in the log, which guards cannot read. So the leader checks this before it appends the step.
"""

from __future__ import annotations

from cluster.proposals.chart_support import Objection, extract_cluster_commands
from cluster.providers.time_observer import TimeObserver
from swoosh.chart import Chart
from swoosh.entry import Item
from swoosh.hlc import format_timestamp
from swoosh.observed_time import ACCEPTED

GUARD = "gaps_known"


def find_gap_objection(item: Item, chart: Chart, observer: TimeObserver) -> Objection | None:
    """Return an objection if the item accepts a gap that the log does not have, and otherwise None."""
    for transition, inputs in extract_cluster_commands(item, chart):
        named = inputs.get("gaps") if transition == ACCEPTED else None
        if isinstance(named, list) and any(gap not in observer.build_status() for gap in named):
            starts = ", ".join(format_timestamp(gap["start_ms"]) for gap in observer.build_status())
            known = f"its gaps begin at {starts}" if starts else "it has none"
            return Objection(GUARD, f"the log's time has no such gap; {known}. See `swoosh retention show`")
    return None
