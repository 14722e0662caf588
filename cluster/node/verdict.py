"""Decides whether the cluster accepts work. Commands, the page and the metrics all show this one verdict.

The leader's verdict counts, and a follower repeats what it knows of the leader. Readiness is another question, because
a cluster that refuses work may still serve reads and accept repairs.
"""

from enum import StrEnum
from typing import TYPE_CHECKING

import msgspec

if TYPE_CHECKING:
    from cluster.node.observed import ObservedNode


class RefusalCause(StrEnum):
    """Says why work is not accepted."""

    DIVERGED = "diverged"
    NO_LEADER = "no_leader"
    COLD = "cold"
    """This node has not caught up, so it cannot speak for the cluster."""
    DISK_SLOW = "disk_slow"
    DISK_LOW = "disk_low"
    CLOCK = "clock"
    NO_LICENSE = "no_license"


class WorkVerdict(msgspec.Struct, frozen=True):
    """Says whether the cluster accepts work, and if not, why."""

    accepted: bool
    cause: RefusalCause | None = None
    reason: str | None = None

    @property
    def is_refused_by_leader(self) -> bool:
        """Return whether work is refused although the cluster has a leader and agrees on its state."""
        return self.cause not in (None, RefusalCause.DIVERGED, RefusalCause.NO_LEADER, RefusalCause.COLD)


def judge_work(node: ObservedNode) -> WorkVerdict:
    """Return whether the cluster accepts work, as far as ``node`` knows."""
    if node.checkpoints.halted is not None:
        return WorkVerdict(False, RefusalCause.DIVERGED, node.checkpoints.halted)
    if node.raft.leader is None or not node.raft.has_quorum_contact():
        return WorkVerdict(False, RefusalCause.NO_LEADER, "no leader is in contact with a majority")
    if not node.health.has_caught_up:
        return WorkVerdict(False, RefusalCause.COLD, "this node has not caught up with the leader")
    return _judge_leader(node, node.raft.leader)


def _judge_leader(node: ObservedNode, leader: str) -> WorkVerdict:
    if leader == node.config.node_id and node.disk.is_stalled:
        return WorkVerdict(False, RefusalCause.DISK_SLOW, f"the disk of the leader, {leader}, does not finish a sync")
    low = node.peer_checks.list_members_with_low_disk()
    if node.disk.is_low:
        low = sorted([*low, node.config.node_id])
    if leader in low:
        return WorkVerdict(False, RefusalCause.DISK_LOW, f"low disk space on {', '.join(low)}")
    if node.raft.do_clocks_block_writes:
        return WorkVerdict(False, RefusalCause.CLOCK, node.raft.clock_problem)
    if reason := node.license.explain_missing_license():
        return WorkVerdict(False, RefusalCause.NO_LICENSE, reason)
    return WorkVerdict(True)
