"""Makes a read wait until this node's state is as recent as the caller asked for."""

from __future__ import annotations

from cluster.integrity.checkpoints import Checkpoints
from cluster.node.wait_limit import TooManyWaiting, WaitLimit
from cluster.proposals.disk_check import Disk
from cluster.raft.driver import NoQuorum, NotLeader, Raft
from swoosh.outcome import Code, Unavailable, not_admitted

READS_WAITING_MAX = 512
INDEX_WAITERS_MAX = 128
"""Lower than the limit for reads: an index may never come, so these callers can wait until their deadline."""


class Reader:
    """The reads of one node. Once a method reports success, the caller takes the state from the machine or store."""

    def __init__(self, raft: Raft, checkpoints: Checkpoints, disk: Disk) -> None:
        self._raft, self._checkpoints, self._disk = raft, checkpoints, disk
        self._reads = WaitLimit(READS_WAITING_MAX, "linearizable reads")
        self._index_waits = WaitLimit(INDEX_WAITERS_MAX, "readers with min_index")

    async def read(self, consistency: str, deadline: float, *, min_index: int = 0) -> Unavailable | None:
        """Wait until this node's state is recent enough to answer from. Returns None, or why it is not.

        ``linearizable``: everything committed before the call is applied here. ``local``: at once. ``min_index`` also
        waits for that index; if it is not reached in time, the read is refused as too old. The number of callers that
        may wait is limited for each kind.
        """
        halted = self._checkpoints.halted
        if consistency == "linearizable" and halted is not None:
            return not_admitted(Code.HALTED, f"{halted}; consistency=local answers what this node has")
        code, reads = Code.NO_QUORUM, self._raft.reads
        try:
            if consistency == "linearizable":
                with self._reads.taken():
                    await self._raft.reads.catch_up(deadline)
            if min_index > self._raft.applied_index:
                code = Code.STALE_READ
                with self._index_waits.taken():
                    await self._raft.reads.wait_applied(min_index, deadline)
        except TooManyWaiting as error:
            return not_admitted(Code.OVERLOADED, str(error))
        except NotLeader as error:
            if self._raft.reads is not reads and self._raft.is_voter:  # the members have changed: ask the new ones
                return await self.read(consistency, deadline, min_index=min_index)
            return not_admitted(Code.NO_LEADER, str(error))
        except NoQuorum as error:
            if self._disk.is_stalled:
                return not_admitted(Code.DISK_SLOW, self._disk.trouble or str(error))
            return not_admitted(code, f"{error}; this node has applied index {self._raft.applied_index}")
        return None
