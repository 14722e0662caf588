"""Reads from the state which retention policy applies, and which records have been removed.

Nothing is removed merely because time has passed. The leader proposes each removal as a transition
(regions/retention.py), so all nodes remove the same records at the same log entry. ``@cluster`` never loses a record,
since receipts need its certificates.
"""

from typing import NamedTuple

from swoosh import report_references
from swoosh.state import (
    ClusterRegions,
    Erasure,
    Project,
    ProjectRegions,
    Regions,
    RemovedRecords,
    RetentionPolicy,
    as_project,
)

KEEP_EVERYTHING = RetentionPolicy()


class RecordRemoval(NamedTuple):
    """Identifies a range of a project's records that one log entry removes.

    The range begins after the sequence number ``after``, and ends at ``upto``. ``kept_reports`` has the sequence
    numbers of the reports that stay, because the state refers to them.
    """

    project: str
    after: int
    upto: int
    is_erasure: bool
    kept_reports: frozenset[int] = frozenset()


def get_retention_policy(cluster: ClusterRegions, regions: ProjectRegions) -> RetentionPolicy:
    """Return the project's own retention policy, or else that of the cluster."""
    return regions.retention.policy or cluster.settings.retention or KEEP_EVERYTHING


def get_removed_records_summary(regions: Regions) -> RemovedRecords | None:
    """Return the description of the old records that have been removed from a project, or None if the project still
    has all its records.
    """
    return regions.retention.removed or None if isinstance(regions, ProjectRegions) else None


def get_last_erasure(regions: Regions) -> Erasure | None:
    """Return who last erased the project and when, or None if nobody has."""
    return regions.retention.erasure or None if isinstance(regions, ProjectRegions) else None


def find_records_removed_between(before: Project | None, after: Project) -> RecordRemoval | None:
    """Return the range of records that were removed between two states of a project, or None if there are none."""
    now = get_removed_records_summary(after.regions)
    then = None if before is None else get_removed_records_summary(before.regions)
    if now is None or now == then:
        return None
    kept = frozenset(each.seq for each in report_references.collect_references(after.regions) if each.seq <= now.seq)
    return RecordRemoval(after.id, then.seq if then else 0, now.seq, get_last_erasure(after.regions) is not None, kept)


def list_reports_removed_between(before: Project | None, after: Project) -> list[tuple[str, int]]:
    """List the reports that have outlived their records, and to which only the earlier state of a project refers.

    Each is given as the project's id and the sequence number.
    """
    removed = None if before is None else get_removed_records_summary(before.regions)
    if before is None or removed is None:
        return []
    dropped = report_references.list_dropped_reports(as_project(before.regions), as_project(after.regions), removed.seq)
    return [(after.id, seq) for seq in dropped]
