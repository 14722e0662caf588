"""Refuses proposals while this node's disk is slow or nearly full.

A leader whose disk does not finish a sync refuses proposals: they would wait for the disk while another leader could
take them. A node that is nearly full refuses them too, since the next write may be the last. It still takes the steps
that make room, and stores what its peers replicate to it; when nothing fits any more, it stops with the exit code of a
failed disk.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

import structlog

from swoosh import proposal
from swoosh.entry import Item, ProposalItem
from swoosh.errors import Malformed
from swoosh.outcome import Code, Unavailable, build_not_admitted

MIB = 1 << 20

NOTICED_SECONDS = 0.05
"""A faster sync is normal and is not reported."""
MAKING_ROOM = frozenset(
    {"CLUSTER_RETENTION_SET", "RETENTION_SET", "RECORDS_REMOVED", "TASKS_REMOVED", "RESULTS_REMOVED"}
)

_log = structlog.get_logger(__name__)


class DiskMonitor:
    """Tells whether a node's disk is stalled or nearly full. Call ``refresh`` regularly to update the free space.

    Args:
        stalled_s: returns the seconds for which consensus has been waiting for a sync, or None.
        free: returns the number of free bytes.
        min_free_bytes: below this many free bytes, only steps that make room are admitted.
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
        self._stalled_s, self._free, self._min_free_bytes, self._stall_timeout = (
            stalled_s,
            free,
            min_free_bytes,
            stall_timeout,
        )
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
    def problem(self) -> str | None:
        """What is wrong with the disk now, or None."""
        stalled_s = self._stalled_s()
        if stalled_s is not None and stalled_s >= NOTICED_SECONDS:
            return f"stalled: disk; a sync has taken {stalled_s:.1f} s so far"
        if self.is_low:
            return f"low disk space: {self.free_bytes // MIB} MiB free, {self._min_free_bytes // MIB} MiB are needed"
        return None

    def check_admission(self, items: Sequence[Item] = ()) -> Unavailable | None:
        """Return a refusal if the disk is stalled or too full for these items, and otherwise None."""
        if not self.is_stalled and (not self.is_low or (items and all(map(_makes_room, items)))):
            return None
        return build_not_admitted(Code.DISK_SLOW if self.is_stalled else Code.DISK_LOW, self.problem or "")


def _makes_room(item: Item) -> bool:
    try:
        return (
            isinstance(item, ProposalItem)
            and proposal.parse_proposal(item.sent, item.trusted).transition in MAKING_ROOM
        )
    except Malformed:
        return False
