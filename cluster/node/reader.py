"""Makes a read wait until this node's state is as recent as the caller asked for."""

from cluster.integrity.checkpoints import StateHashComparer
from cluster.node.health import NodeHealthTracker
from cluster.node.wait_limit import TooManyWaitingCallers, WaitingCallerLimit
from cluster.proposals.disk_check import DiskMonitor
from cluster.raft.driver import NoQuorum, NotLeader, Raft
from swoosh.outcome import Code, Unavailable, build_not_admitted_response

READS_WAITING_MAX = 512
INDEX_WAITERS_MAX = 128
"""At most this many readers may wait for a `min_index` at once.

The limit is lower than `READS_WAITING_MAX`, because the requested index may never be reached, and such readers then
wait until their deadline.
"""


class ReadBarrier:
    """Delays reads until this node's state is recent enough. The caller then reads from the machine or the store."""

    def __init__(
        self, raft: Raft, checkpoints: StateHashComparer, disk: DiskMonitor, health: NodeHealthTracker
    ) -> None:
        self._raft = raft
        self._checkpoints = checkpoints
        self._disk = disk
        self._health = health
        self._reads = WaitingCallerLimit(READS_WAITING_MAX, "linearizable reads")
        self._index_waits = WaitingCallerLimit(INDEX_WAITERS_MAX, "readers with min_index")

    async def read(self, consistency: str, deadline: float, *, min_index: int = 0) -> Unavailable | None:
        """Wait until this node's state is recent enough for a read. Return None once it is, or else a refusal.

        A ``linearizable`` read waits until this node has applied everything that was committed before the call. A
        ``local`` read does not wait. With ``min_index``, both kinds of read also wait until that log index is applied,
        and are refused as stale if it is not applied in time. The number of callers that may wait at once is limited.
        Nobody waits at a node that is cut off or far behind.
        """
        halted = self._checkpoints.halted
        if consistency == "linearizable" and halted is not None:
            return build_not_admitted_response(Code.HALTED, f"{halted}; consistency=local answers what this node has")
        must_wait = consistency == "linearizable" or min_index > self._raft.applied_index
        if must_wait and (refusal := self._health.find_read_refusal()) is not None:
            return refusal
        code = Code.NO_QUORUM
        reads = self._raft.reads
        try:
            if consistency == "linearizable":
                with self._reads:
                    await self._raft.reads.wait_until_caught_up(deadline)
            if min_index > self._raft.applied_index:
                code = Code.STALE_READ
                with self._index_waits:
                    await self._raft.reads.wait_until_applied(min_index, deadline)
        except TooManyWaitingCallers as error:
            return build_not_admitted_response(Code.OVERLOADED, str(error))
        except NotLeader as error:
            if self._raft.reads is not reads and self._raft.is_voter:  # the members have changed: ask the new ones
                return await self.read(consistency, deadline, min_index=min_index)
            return self._health.find_read_refusal() or build_not_admitted_response(Code.NO_LEADER, str(error))
        except NoQuorum as error:
            if self._disk.is_stalled:
                return build_not_admitted_response(Code.DISK_SLOW, self._disk.problem or str(error))
            return build_not_admitted_response(code, f"{error}; this node has applied index {self._raft.applied_index}")
        return None

    def answer_waiting_reads(self) -> None:
        """Refuse the reads that wait, because this node has found itself cut off or far behind."""
        self._raft.reads.refuse_waiting_reads(f"{self._raft.me} is not ready")
