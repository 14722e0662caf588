"""Reads from the state which retention policy applies, and which records have been removed.

Nothing is removed merely because time has passed. The leader proposes each removal as a transition
(regions/retention.py), so all nodes remove the same records at the same log entry. ``@cluster`` never loses a record,
since receipts need its certificates.
"""

from typing import NamedTuple

from swoosh.state import ClusterRegions, Erasure, Project, ProjectRegions, Regions, RemovedRecords, RetentionPolicy

KEEP_EVERYTHING = RetentionPolicy()


class RecordRemoval(NamedTuple):
    """Identifies a range of a project's records that one log entry removes.

    The range begins after the sequence number ``after``, and ends at ``upto``.
    """

    project: str
    after: int
    upto: int
    is_erasure: bool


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
    return RecordRemoval(after.id, then.seq if then else 0, now.seq, get_last_erasure(after.regions) is not None)
