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
from swoosh.outcome import Code, Unavailable, not_admitted

MIB = 1 << 20

NOTICED_SECONDS = 0.05
"""A faster sync is normal and is not reported."""
MAKING_ROOM = frozenset(
    {"CLUSTER_RETENTION_SET", "RETENTION_SET", "RECORDS_REMOVED", "TASKS_REMOVED", "RESULTS_REMOVED"}
)

_log = structlog.get_logger(__name__)


class Disk:
    """The state of one node's disk. Call ``look`` regularly; the properties use what it read last.

    Args:
        stalled_s: returns the seconds for which consensus has been waiting for a sync, or None.
        free: returns the number of free bytes.
        least: below this many free bytes, nothing is admitted.
        patience: a sync may take this many seconds before requests are refused.
    """

    def __init__(
        self, stalled_s: Callable[[], float | None], free: Callable[[], int], *, least: int, patience: float
    ) -> None:
        self._stalled_s, self._free, self._least, self._patience = stalled_s, free, least, patience
        self.free_bytes = free()

    def look(self) -> None:
        """Read how many bytes are free."""
        was_low, self.free_bytes = self.is_low, self._free()
        if self.is_low and not was_low:
            _log.error("disk low", free_mib=self.free_bytes // MIB, least_mib=self._least // MIB)
        elif was_low and not self.is_low:
            _log.info("disk no longer low", free_mib=self.free_bytes // MIB)

    @property
    def is_low(self) -> bool:
        """Whether less space is free than configured."""
        return self.free_bytes < self._least

    @property
    def is_stalled(self) -> bool:
        """Whether a sync takes so long that requests should not wait for it."""
        return (self._stalled_s() or 0.0) >= self._patience

    @property
    def trouble(self) -> str | None:
        """What is wrong with the disk now, or None."""
        stalled_s = self._stalled_s()
        if stalled_s is not None and stalled_s >= NOTICED_SECONDS:
            return f"stalled: disk; a sync has taken {stalled_s:.1f} s so far"
        if self.is_low:
            return f"low disk space: {self.free_bytes // MIB} MiB free, {self._least // MIB} MiB are needed"
        return None

    def refusal(self, items: Sequence[Item] = ()) -> Unavailable | None:
        """The refusal for new proposals, or None if they may enter."""
        if not self.is_stalled and (not self.is_low or (items and all(map(_makes_room, items)))):
            return None
        return not_admitted(Code.DISK_SLOW if self.is_stalled else Code.DISK_LOW, self.trouble or "")


def _makes_room(item: Item) -> bool:
    try:
        return isinstance(item, ProposalItem) and proposal.read(item.sent, item.trusted).transition in MAKING_ROOM
    except Malformed:
        return False
