"""Refuses proposals while this node's disk is slow or nearly full.

A leader whose disk does not finish a sync refuses proposals, because they would wait for the disk while another leader
could take them. A node whose disk is nearly full refuses proposals too, since the next write may be the last that fits.
The remaining space is a reserve for repairs: the node still accepts the steps that manage the cluster, and stores what
its peers replicate to it. When nothing fits any more, the node stops with the exit code of a failed disk.
"""

from collections.abc import Callable, Sequence

import structlog
from humanize import naturalsize

from swoosh import facts, proposal
from swoosh.chart import Chart
from swoosh.entry import FactItem, Item, ProposalItem, SignedBatchItem
from swoosh.errors import Malformed
from swoosh.outcome import Code, Unavailable, build_not_admitted_response

MIB = 1 << 20

SLOW_SYNC_SECONDS = 0.05
"""A sync of the disk is reported as slow once it has taken this many seconds."""
_CLUSTER_MANAGER_ROLES = frozenset({"admin", "node"})

_log = structlog.get_logger(__name__)


class DiskMonitor:
    """Tells whether a node's disk is stalled or nearly full. Call ``refresh_free_space`` regularly.

    ``stalled_s`` returns the seconds for which consensus has been waiting for a sync, or None. ``free`` returns the
    number of free bytes. Below ``min_free_bytes``, only steps that repair the cluster are admitted. Requests are
    refused while ``is_sync_overdue``.
    """

    def __init__(
        self,
        stalled_s: Callable[[], float | None],
        free: Callable[[], int],
        *,
        min_free_bytes: int,
        is_sync_overdue: Callable[[], bool],
    ) -> None:
        self._stalled_s = stalled_s
        self._free = free
        self._min_free_bytes = min_free_bytes
        self._is_sync_overdue = is_sync_overdue
        self.free_bytes = free()

    def refresh_free_space(self) -> None:
        """Read how many bytes are free, and log when the space becomes low or recovers."""
        was_low = self.is_low
        self.free_bytes = self._free()
        if self.is_low and not was_low:
            _log.error("disk low", free_mib=self.free_bytes // MIB, least_mib=self._min_free_bytes // MIB)
        elif was_low and not self.is_low:
            _log.info("disk no longer low", free_mib=self.free_bytes // MIB)

    @property
    def is_low(self) -> bool:
        """Return whether the disk has less free space than the configured minimum."""
        return self.free_bytes < self._min_free_bytes

    @property
    def is_nearly_low(self) -> bool:
        """Return whether less than twice the configured minimum is free, so that space should be freed in time."""
        return self.free_bytes < 2 * self._min_free_bytes

    @property
    def is_stalled(self) -> bool:
        """Return whether the current sync of the disk has taken so long that requests should not wait for it."""
        return self._is_sync_overdue()

    @property
    def problem(self) -> str | None:
        """Return a message if the disk is slow or low on space now, and otherwise None."""
        return self.stall_problem or self.space_problem

    @property
    def stall_problem(self) -> str | None:
        stalled_s = self._stalled_s()
        if stalled_s is not None and stalled_s >= SLOW_SYNC_SECONDS:
            return f"stalled: disk; a sync has taken {stalled_s:.1f} s so far"
        return None

    @property
    def missing_bytes(self) -> int:
        """Return how many bytes are missing from the configured minimum."""
        return max(0, self._min_free_bytes - self.free_bytes)

    @property
    def space_problem(self) -> str | None:
        if self.is_low:
            free = naturalsize(self.free_bytes, binary=True)
            return f"low disk space: {free} free, {naturalsize(self._min_free_bytes, binary=True)} are needed"
        return None

    def compute_required_free_bytes(self, work_bytes: int) -> int:
        """Return how many bytes must be free before background work may write ``work_bytes`` to the disk.

        Background work must never push the disk below its reserve, which would get proposals refused. If the disk is
        already below the reserve, the work may be what frees space, so it may use up to half of the remaining space.
        """
        self.refresh_free_space()
        above_reserve = work_bytes + self._min_free_bytes
        can_stay_low = self.is_low and 2 * work_bytes < self._min_free_bytes
        return 2 * work_bytes if can_stay_low else above_reserve

    def find_disk_refusal(self, items: Sequence[Item], chart: Chart) -> Unavailable | None:
        """Return a refusal if the disk is stalled or too full for these items, and otherwise None."""
        if not self.is_stalled and (
            not self.is_low or (items and all(may_use_disk_reserve(item, chart) for item in items))
        ):
            return None
        return build_not_admitted_response(Code.DISK_SLOW if self.is_stalled else Code.DISK_LOW, self.problem or "")


def may_use_disk_reserve(item: Item, chart: Chart) -> bool:
    """Return whether ``item`` may enter the log although the disk is nearly full.

    Every step that only admins and nodes may sign is allowed. So is every step that ends a project, since only an ended
    project can be erased. A license fact is allowed too, because without a license no records are delivered to their
    sinks, and undelivered records cannot be removed.
    """
    try:
        match item:
            case SignedBatchItem(proposals=proposals):
                return all(may_use_disk_reserve(each, chart) for each in proposals)
            case FactItem(sent):
                return facts.decode_fact(sent).kind == "license"
            case ProposalItem(sent, trusted):
                named = proposal.parse_proposal(sent, trusted)
                step = chart.get_statechart(named.project).find_transition(named.transition)
                return step is not None and (
                    _CLUSTER_MANAGER_ROLES.issuperset(step.by) or "TERMINATED" in step.targets.values()
                )
    except Malformed:
        return False
