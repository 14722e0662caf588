"""Checks what WHOOSH has received during a migration, what both systems hold, and what the comparison has reported."""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from cluster.chaos.migration.callers import SentWrite
from cluster.chaos.migration.site import Freeze

SENT_TWICE = "request sent twice"
SENT_LATE = "request sent late"
DUPLICATE_SENT = "duplicate sent on"
SYSTEMS_DIFFER = "systems differ"
FALSE_DIFFERENCE = "false difference"
MISSED_DIFFERENCE = "missed difference"
ROLLOUT_STUCK = "rollout stuck"
TRANSIT_MS = 500
"""WHOOSH may note a request so long after a node has sent it."""

JsonRows = Sequence[Mapping[str, Any]]


class MigrationViolation(NamedTuple):
    """Names a guarantee that was violated, and describes the case."""

    kind: str
    text: str


def check_arrivals(
    writes: Sequence[SentWrite], arrivals: Sequence[tuple[str, int]], freezes: Sequence[Freeze]
) -> Iterator[MigrationViolation]:
    """Compare the callers' ``writes`` with the tags that have arrived at WHOOSH, and their times."""
    times = Counter(tag for tag, _ in arrivals)
    arrived_ms = dict(arrivals)
    next_answered_ms: dict[str, int] = {}
    for write in reversed(writes):
        name = f"{write.request} of {write.tag}"
        if times[write.tag] > 1:
            yield MigrationViolation(SENT_TWICE, f"WHOOSH has got {name} {times[write.tag]} times")
        elif times[write.tag] and write.is_duplicate:
            yield MigrationViolation(DUPLICATE_SENT, f"WHOOSH has got {name}, which SWOOSH has called a duplicate")
        elif times[write.tag] and write.caller in next_answered_ms:
            late_ms = arrived_ms[write.tag] - next_answered_ms[write.caller]
            was_frozen = any(write.sent_ms <= each.began_ms <= arrived_ms[write.tag] for each in freezes)
            if late_ms > TRANSIT_MS and not was_frozen:
                yield MigrationViolation(SENT_LATE, f"WHOOSH has got {name} {late_ms} ms after a later one's response")
        if write.answered_ms is not None:
            next_answered_ms[write.caller] = write.answered_ms


def check_agreement(ours: Mapping[str, JsonRows], theirs: Mapping[str, JsonRows]) -> Iterator[MigrationViolation]:
    """Compare the lists `projects` and `tasks` of the cluster with WHOOSH's."""
    here, there = map(_describe_items, (ours, theirs))
    for name in sorted(here.keys() | there.keys()):
        if here.get(name) != there.get(name):
            text = f"after a hand-back, {name} is {here.get(name, 'missing')} in SWOOSH"
            yield MigrationViolation(SYSTEMS_DIFFER, f"{text}, but {there.get(name, 'missing')} at WHOOSH")


def _describe_items(lists: Mapping[str, JsonRows]) -> dict[str, str]:
    """Describe each project and task. Around a switch, each system may let another agent complete the same task."""
    items = {f"project {row['id']}": "there" for row in lists["projects"]}
    for row in lists["tasks"]:
        holder = f" by {row['claimed_by']}" if row["status"] == "claimed" else ""
        items[f"the task of {row['issue_url']}"] = row["status"] + holder
    return items


def check_no_differences(report: Mapping[str, Any], planted: Sequence[str] = ()) -> Iterator[MigrationViolation]:
    """Check that the comparison's ``report`` has no gap, and no difference outside the ``planted`` projects."""
    for each in report["examples"]:
        if not each["project"].startswith(tuple(planted)):
            values = f"{each['here'] or 'nothing'} in SWOOSH, {each['there'] or 'nothing'} at WHOOSH"
            where = f"{each['field']} {each['item']} of {each['project']}"
            yield MigrationViolation(FALSE_DIFFERENCE, f"{where}: {values}. {each['cause']}".strip())
    if report["gap_ms"]:
        yield MigrationViolation(FALSE_DIFFERENCE, f"the clean period has started again: {report['gap']}")
