"""Keeps an admin from accepting a time gap that does not exist, or that has changed since the admin saw it.

A time gap is a span of the log's time that no leader has observed. Gaps are recorded as notes in the log, which guards
cannot read. So the leader checks the gaps before it appends the step that accepts them.
"""

from cluster.proposals.chart_support import LeaderObjection, extract_cluster_commands
from cluster.providers.time_observer import TimeObserver
from swoosh.chart import Chart
from swoosh.entry import Item
from swoosh.hlc import format_timestamp
from swoosh.observed_time import GAPS_ACCEPTED_TRANSITION

GAPS_KNOWN_GUARD = "gaps_known"


def find_unknown_time_gap_objection(item: Item, chart: Chart, observer: TimeObserver) -> LeaderObjection | None:
    """Return an objection if ``item`` accepts a time gap that ``observer`` does not know, and otherwise None.

    A time gap is a span of the log's time that no leader has observed.
    """
    for transition, inputs in extract_cluster_commands(item, chart):
        named = inputs.get("gaps") if transition == GAPS_ACCEPTED_TRANSITION else None
        if isinstance(named, list) and any(gap not in observer.build_status() for gap in named):
            starts = ", ".join(format_timestamp(gap["start_ms"]) for gap in observer.build_status())
            known = f"its gaps begin at {starts}" if starts else "it has none"
            return LeaderObjection(
                GAPS_KNOWN_GUARD, f"the log's time has no such gap; {known}. See `swoosh retention show`"
            )
    return None
