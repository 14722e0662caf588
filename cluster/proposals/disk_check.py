"""Refuses proposals while this node's disk is slow or nearly full.

A leader whose disk does not finish a sync refuses proposals: they would wait for the disk while another leader could
take them. A node that is nearly full refuses them too, since the next write may be the last. The space that is left is
a reserve for repairs: the node still takes whatever manages the cluster, and stores what its peers replicate to it.
When nothing fits any more, it stops with the exit code of a failed disk.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

import structlog

from swoosh import facts, proposal
from swoosh.chart import Chart
from swoosh.entry import FactItem, Item, ProposalItem, SignedBatchItem
from swoosh.errors import Malformed
from swoosh.outcome import Code, Unavailable, build_not_admitted

MIB = 1 << 20

NOTICED_SECONDS = 0.05
"""A faster sync is normal and is not reported."""
_MANAGERS = frozenset({"admin", "node"})

_log = structlog.get_logger(__name__)


class DiskMonitor:
    """Tells whether a node's disk is stalled or nearly full. Call ``refresh`` regularly to update the free space.

    Args:
        stalled_s: returns the seconds for which consensus has been waiting for a sync, or None.
        free: returns the number of free bytes.
        min_free_bytes: below this many free bytes, only repairs are admitted.
        stall_timeout: a sync may take this many seconds before requests are refused.
    """

    def __init__(
        self,
        stalled_s: Callable[[], float | None],
        free: Callable[[], int],
        *,
        min_free_bytes: int,
        stall_timeout: float,
    ) -> None:
        self._stalled_s, self._free = stalled_s, free
        self._min_free_bytes, self._stall_timeout = min_free_bytes, stall_timeout
        self.free_bytes = free()

    def refresh(self) -> None:
        """Read how many bytes are free, and log when the space becomes low or recovers."""
        was_low, self.free_bytes = self.is_low, self._free()
        if self.is_low and not was_low:
            _log.error("disk low", free_mib=self.free_bytes // MIB, least_mib=self._min_free_bytes // MIB)
        elif was_low and not self.is_low:
            _log.info("disk no longer low", free_mib=self.free_bytes // MIB)

    @property
    def is_low(self) -> bool:
        """Whether less space is free than configured."""
        return self.free_bytes < self._min_free_bytes

    @property
    def is_stalled(self) -> bool:
        """Whether a sync takes so long that requests should not wait for it."""
        return (self._stalled_s() or 0.0) >= self._stall_timeout

    @property
    def slowness(self) -> str | None:
        """A message about a sync that takes long, or None."""
        stalled_s = self._stalled_s()
        if stalled_s is not None and stalled_s >= NOTICED_SECONDS:
            return f"stalled: disk; a sync has taken {stalled_s:.1f} s so far"
        return None

    @property
    def problem(self) -> str | None:
        """What is wrong with the disk now, or None."""
        low = f"low disk space: {self.free_bytes // MIB} MiB free, {self._min_free_bytes // MIB} MiB are needed"
        return self.slowness or (low if self.is_low else None)

    def compute_required_free(self, work_bytes: int) -> int:
        """Return how much must be free now before background work may write so many bytes.

        The work must never be the reason why proposals are refused. If they are refused already, it may be the repair,
        and gets up to half of what is left.
        """
        self.refresh()
        above_reserve = work_bytes + self._min_free_bytes
        can_stay_low = self.is_low and 2 * work_bytes < self._min_free_bytes
        return 2 * work_bytes if can_stay_low else above_reserve

    def check_admission(self, items: Sequence[Item], chart: Chart) -> Unavailable | None:
        """Return a refusal if the disk is stalled or too full for these items, and otherwise None."""
        if not self.is_stalled and (not self.is_low or (items and all(is_repair(item, chart) for item in items))):
            return None
        return build_not_admitted(Code.DISK_SLOW if self.is_stalled else Code.DISK_LOW, self.problem or "")


def is_repair(item: Item, chart: Chart) -> bool:
    """Return whether an item may use the disk's reserve.

    That is every step which only admins and nodes may sign, and every step which ends a project, since only a closed
    one can be erased. The license counts too: without it no sink gets the records, so none could be removed.
    """
    try:
        match item:
            case SignedBatchItem(proposals=proposals):
                return all(is_repair(each, chart) for each in proposals)
            case FactItem(sent):
                return facts.decode_fact(sent).kind == "license"
            case ProposalItem(sent, trusted):
                named = proposal.parse_proposal(sent, trusted)
                step = chart.get_statechart(named.project).find_transition(named.transition)
                return step is not None and (_MANAGERS.issuperset(step.by) or "TERMINATED" in step.targets.values())
    except Malformed:
        return False
