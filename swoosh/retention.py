"""What the state says about retention: the policy in force, and what has left the nodes.

Nothing leaves because time has passed. The leader proposes each removal as a step (regions/retention.py), so all nodes
remove the same records at the same log entry. ``@cluster`` never loses a record, since receipts need its certificates.
"""

from __future__ import annotations

from typing import NamedTuple

from swoosh.state import ClusterRegions, Erasure, Project, ProjectRegions, Regions, RemovedRecords, RetentionPolicy

KEEP_EVERYTHING = RetentionPolicy()


class Removal(NamedTuple):
    """The records of a project that one log entry removes: those after number ``after``, up to number ``upto``."""

    project: str
    after: int
    upto: int
    is_erasure: bool


def policy_of(cluster: ClusterRegions, regions: ProjectRegions) -> RetentionPolicy:
    """The policy in force for a project: its own, else that of the cluster."""
    return regions.retention.policy or cluster.settings.retention or KEEP_EVERYTHING


def removed_of(regions: Regions) -> RemovedRecords | None:
    """Up to where the records are removed; None while all are there."""
    return regions.retention.removed or None if isinstance(regions, ProjectRegions) else None


def erasure_of(regions: Regions) -> Erasure | None:
    """Who erased the project last, and when; None if nobody has."""
    return regions.retention.erasure or None if isinstance(regions, ProjectRegions) else None


def removal_between(before: Project | None, after: Project) -> Removal | None:
    """The records that were removed between two states of a project, if any were."""
    now = removed_of(after.regions)
    then = None if before is None else removed_of(before.regions)
    if now is None or now == then:
        return None
    return Removal(after.id, then.seq if then else 0, now.seq, erasure_of(after.regions) is not None)
