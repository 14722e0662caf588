"""Checks that all nodes compute the same state. Raft ensures only that they have the same log.

All nodes apply the same entries. Whether they reach the same state depends on the code, the memory and the disk. So
each node reports its cluster hash to the leader every `CHECKPOINT_EVERY` entries, at every mark (a log entry that asks
for a comparison), and after every entry that ended in an internal error. The leader writes the hash reported by a
majority into the log, as a checkpoint: with its own hash alone, one flipped bit in the leader would stop every sound
node. A node that computed another hash stops when it applies that checkpoint:

* a follower stops at once, and marks its store so that it does not start on that state again;
* the leader first stops applying and acknowledging, hands leadership over, and then stops;
* a node whose own log does not lead to its stored state asks for a comparison, and stops whatever the result is;
* if no majority agrees, it is unknown which state is right. The log records that, and writes halt until a later
  checkpoint has a majority. An operator has to help.

A report needs no term: it is about a committed index, which has only one history. So it may arrive late, twice, or at
the next leader. Reports about an index that is settled are dropped, and a restarted node has no hashes for what it
applied before. Reports are repeated until they are settled.

Hashes are only compared, never repaired: a stopped node returns with the state of a peer.
"""

from collections import Counter
from collections.abc import Collection, Mapping
from typing import Any

import structlog

from cluster.proposals.queue import ProposalQueue
from cluster.raft.driver import Raft, Role
from cluster.runtime import exits
from cluster.runtime.clock import Clock
from cluster.runtime.exits import ExitCode
from cluster.storage.store import StateHashDivergence, Store
from swoosh.entry import CheckpointItem, HashRequestItem
from swoosh.limits import CHECKPOINT_EVERY
from swoosh.machine import Applied, Machine
from swoosh.outcome import Code, Refused

REMEMBERED_HASHES_MAX = 8
"""At most this many reported state hashes are remembered for each node.

A node that is further behind is compared at a later checkpoint.
"""
HASH_REQUEST_INTERVAL_SECONDS = 1.0
DISPUTE_TIMEOUT_SECONDS = 2.0
"""A leader waits this many seconds for reports that could settle a disagreement about the state hash, before it
records the disagreement in the log.
"""
COMPARISON_TIMEOUT_SECONDS = 10.0
"""A node whose replay contradicts its stored state waits this many seconds for the other nodes to compare their
state hashes.
"""
TROUBLESHOOTING_LINK = "docs/troubleshooting.md#nodes-disagree"

_log = structlog.get_logger(__name__)


def is_hash_report_due(applied: Applied, every: int = CHECKPOINT_EVERY) -> bool:
    """Return whether a node must report its cluster hash after the ``applied`` log entry.

    A report is due once in ``every`` entries, after an entry that asks for a comparison of hashes, and after an
    internal error, which may have occurred only on this node.
    """
    marked = any(isinstance(note, HashRequestItem) for note in applied.notes)
    return marked or applied.position.index % every == 0 or _had_internal_error(applied)


def find_majority_hash(votes: Mapping[str, str], members: int) -> str | None:
    """Return the hash that a majority of the cluster has reported in ``votes``, or None.

    ``members`` is the number of the cluster's members.
    """
    ((most_common, count),) = Counter(votes.values()).most_common(1) or [("", 0)]
    return most_common if 2 * count > members else None


class StateHashComparer:
    """Compares this node's state hash with the hashes of the other members. Call ``tick`` a few times a second.

    ``every`` is the number of log entries between two checkpoints, and must be the same on every node. A leader with a
    wrong state waits ``handover_timeout`` seconds for its successor before it stops.
    """

    def __init__(
        self,
        raft: Raft,
        machine: Machine,
        store: Store,
        proposals: ProposalQueue,
        clock: Clock,
        *,
        every: int,
        handover_timeout: float,
    ) -> None:
        self._raft = raft
        raft.register_message_handler("checkpoint", self.on_hash_report)
        self._machine = machine
        self._store = store
        self._proposals = proposals
        self._clock = clock
        self._every = every
        self._handover_timeout = handover_timeout
        self._own_hashes: dict[int, str] = {}
        self._reports: dict[str, dict[int, str]] = {}
        self._in_flight = self._wanted = False
        self._disputed_since: float | None = None
        self._marked_at = float("-inf")
        self._marked_for: frozenset[str] = frozenset()
        self._pending_divergence: tuple[StateHashDivergence, float] | None = None

    # --- every node ---------------------------------------------------------------------------------------------------

    def on_applied(self, applied: Applied) -> None:
        """Compare this node's state hash with any checkpoint in the ``applied`` entry, and report the node's hash
        to the leader if a report is due.
        """
        for note in applied.notes:
            if isinstance(note, CheckpointItem):
                self._compare_with_checkpoint(note)
        if is_hash_report_due(applied, self._every):
            self._own_hashes[applied.position.index] = self._machine.cluster_hash
            _drop_oldest_hashes(self._own_hashes)
            self._wanted = self._wanted or _had_internal_error(applied)
            self._send_hash_report()

    def on_hash_report(self, peer: str, message: Mapping[str, Any]) -> None:
        """Record the state hash that ``peer`` has reported for a log index."""
        hashes = self._reports.setdefault(peer, {})
        hashes[message["index"]] = message["hash"]
        _drop_oldest_hashes(hashes)
        if self._last_checkpoint_index < message[
            "index"
        ] <= self._machine.position.index and not self._has_own_hash_since(message["index"]):
            self._wanted = True  # the peer saw a reason to compare that this node did not see
        self._record_majority_or_disagreement()

    async def compare_hashes_and_exit(self, report: str) -> None:
        """Ask the other nodes to compare state hashes, and then end the process.

        Call this when replaying this node's log gives another state than the node has stored.

        Only the other nodes can tell whether the replay or the stored state is right. If the stored state differs from
        theirs, the next checkpoint stops this node and marks its store as diverged. Otherwise, or if there is no answer
        in time, the node stops without that mark and may start on the same state again. In that case the replay is
        wrong, probably on every node, and marking every store would leave no node to recover from.
        """
        index = self._machine.position.index
        _log.error("replay contradicts the state", at=index, report=report, next=TROUBLESHOOTING_LINK)
        self._own_hashes[index] = self._machine.cluster_hash
        self._wanted = True
        until = self._clock.monotonic() + COMPARISON_TIMEOUT_SECONDS
        while self._last_checkpoint_index < index and self._clock.monotonic() < until:
            self.tick()
            await self._clock.sleep(HASH_REQUEST_INTERVAL_SECONDS / 4)
        self._stop_if_diverged()
        reason = "replaying the log does not give what is stored"
        is_shared = self._last_checkpoint_index >= index
        exits.exit_fatally(
            ExitCode.DIVERGED, reason, at=index, others_agree=is_shared, report=report, next=TROUBLESHOOTING_LINK
        )

    def on_role(self, role: Role) -> None:
        """React to a change of this node's Raft role.

        The collected hash reports are kept, since they concern committed entries.
        """
        self._disputed_since = None
        self._marked_for = frozenset()
        if role is not Role.LEADER:
            self._proposals.drop_queued_notes()
            self._stop_if_diverged()

    def tick(self) -> None:
        """Send this node's newest hash report again if no checkpoint covers it yet.

        On the leader, also write a checkpoint if a majority has reported the same hash.
        """
        if self._pending_divergence is not None and self._clock.monotonic() >= self._pending_divergence[1]:
            self._stop_if_diverged()
        self._send_hash_report()
        self._record_majority_or_disagreement()

    @property
    def halted(self) -> str | None:
        """Return the reason why writes are halted, or None. Writes halt when the nodes disagree on the state."""
        halt = self._store.halt
        if halt is not None:
            return f"no majority agrees on the state at index {halt.at}, by the reports of {', '.join(halt.nodes)}"
        if self._disputed_since is not None:
            return "the nodes report different states, and none of them has a majority"
        return None

    def build_status(self) -> dict[str, Any]:
        """Build the status for `/health`: the last checkpoint with its age in seconds, and the reason for any halt."""
        checkpoint = self._store.checkpoint
        last = None
        if checkpoint is not None:
            age_s = (self._clock.wall_us() - checkpoint.stamp_us) / 1e6
            last = {
                "index": checkpoint.at,
                "cluster_hash": checkpoint.cluster_hash,
                "nodes": checkpoint.nodes,
                "age_s": age_s,
            }
        return {"checkpoint": last, "halted": self.halted}

    @property
    def _member_ids(self) -> Collection[str]:
        return self._machine.registry.cluster.members.nodes

    @property
    def _last_checkpoint_index(self) -> int:
        return 0 if self._store.checkpoint is None else self._store.checkpoint.at

    def _has_own_hash_since(self, index: int) -> bool:
        """Return whether this node has computed a hash at ``index`` or later that no checkpoint covers yet."""
        return max(self._own_hashes, default=0) >= index

    def _compare_with_checkpoint(self, note: CheckpointItem) -> None:
        if not note.cluster_hash:
            _log.error("no majority agrees on the state", at=note.at, nodes=note.nodes, next=TROUBLESHOOTING_LINK)
            self._proposals.refuse_queued_items(self.halted or "", Code.HALTED)
            return
        ours = self._own_hashes.get(note.at, note.cluster_hash)
        if ours != note.cluster_hash:
            self._mark_diverged_and_stop(StateHashDivergence(note.at, ours, note.cluster_hash))
        _log.info("checkpoint", at=note.at, cluster_hash=note.cluster_hash, nodes=note.nodes)
        for hashes in (self._own_hashes, *self._reports.values()):
            for index in [index for index in hashes if index <= note.at]:
                del hashes[index]

    def _send_hash_report(self) -> None:
        newest = max(self._own_hashes, default=0)
        leader = self._raft.leader
        if newest > self._last_checkpoint_index and leader not in (None, self._raft.me):
            self._raft.send_message(leader, {"type": "checkpoint", "index": newest, "hash": self._own_hashes[newest]})

    # --- the leader ---------------------------------------------------------------------------------------------------

    def _record_majority_or_disagreement(self) -> None:
        """On the leader, write a checkpoint for the newest log index at which a majority has reported the same hash.

        If the reports conflict and no hash has a majority, record the disagreement.
        """
        if self._raft.role is not Role.LEADER or self._raft.suspended is not None:
            return
        open_at = {index for hashes in (self._own_hashes, *self._reports.values()) for index in hashes}
        disputed = None
        for index in sorted((index for index in open_at if index > self._last_checkpoint_index), reverse=True):
            votes = self._collect_hashes_at(index)
            majority_hash = find_majority_hash(votes, len(self._member_ids))
            if majority_hash is not None:
                self._disputed_since = None
                return self._act_on_majority_hash(index, majority_hash, votes)
            if disputed is None and len(set(votes.values())) > 1:
                disputed = (index, votes)
        self._track_disagreement(disputed)
        self._append_hash_request_if_needed()

    def _collect_hashes_at(self, index: int) -> dict[str, str]:
        hashes = {**self._reports, self._raft.me: self._own_hashes}
        return {node: hashes[node][index] for node in self._member_ids if index in hashes.get(node, {})}

    def _act_on_majority_hash(self, index: int, majority_hash: str, votes: Mapping[str, str]) -> None:
        ours = votes.get(self._raft.me, majority_hash)
        if ours == majority_hash:
            self._enqueue_note_if_none_pending(
                CheckpointItem(
                    index, majority_hash, tuple(sorted(node for node in votes if votes[node] == majority_hash))
                )
            )
            return
        divergence = StateHashDivergence(index, ours, majority_hash)
        self._pending_divergence = (divergence, self._clock.monotonic() + self._handover_timeout)
        self._store.mark_diverged(divergence)
        self._proposals.refuse_queued_items("this leader's state contradicts the majority's")
        self._raft.suspend_applying_and_serving(f"its state at index {index} contradicts the majority's")

    def _track_disagreement(self, disputed: tuple[int, Mapping[str, str]] | None) -> None:
        if disputed is None:
            self._disputed_since = None
            return
        index, votes = disputed
        if self._disputed_since is None:
            self._disputed_since = self._clock.monotonic()
            _log.error("the nodes report different states", at=index, votes=dict(votes))
            self._proposals.refuse_queued_items(self.halted or "", Code.HALTED)
        waited = self._clock.monotonic() - self._disputed_since
        if self._store.halt is None and (len(votes) == len(self._member_ids) or waited >= DISPUTE_TIMEOUT_SECONDS):
            self._enqueue_note_if_none_pending(CheckpointItem(index, "", tuple(sorted(votes))))

    def _append_hash_request_if_needed(self) -> None:
        """Append a hash request to the log if a comparison is needed.

        The request makes all nodes report their state hashes.

        A comparison is needed when a node has seen a reason for it. It is also needed when writes are halted by a
        disagreement, and a node that may settle the disagreement has become reachable again.
        """
        reachable = frozenset(peer.id for peer in self._raft.list_peer_statuses() if peer.reachable)
        self._marked_for &= reachable
        wanted = self._wanted or (self.halted is not None and not reachable <= self._marked_for)
        if (
            wanted
            and not self._in_flight
            and self._clock.monotonic() - self._marked_at >= HASH_REQUEST_INTERVAL_SECONDS
        ):
            self._marked_at = self._clock.monotonic()
            self._marked_for = reachable
            self._wanted = False
            self._enqueue_note_if_none_pending(HashRequestItem())

    def _enqueue_note_if_none_pending(self, note: CheckpointItem | HashRequestItem) -> None:
        if not self._in_flight:
            self._in_flight = True
            self._proposals.enqueue_note(note, self._clear_pending_note_flag)

    def _clear_pending_note_flag(self, committed: bool) -> None:
        self._in_flight = False

    # --- stopping -----------------------------------------------------------------------------------------------------

    def _stop_if_diverged(self) -> None:
        if self._pending_divergence is not None:
            self._mark_diverged_and_stop(self._pending_divergence[0])

    def _mark_diverged_and_stop(self, divergence: StateHashDivergence) -> None:
        if self._store.divergence is None:
            self._store.mark_diverged(divergence)
        exit_if_diverged(self._store)


def exit_if_diverged(store: Store) -> None:
    """End the process if the store is marked as having diverged from the majority's state.

    The mark stops the node at every start, until the state is replaced.
    """
    divergence = store.divergence
    if divergence is not None:
        exits.exit_fatally(
            ExitCode.DIVERGED,
            "this node computed a different state than the majority; it runs again once a peer's snapshot has "
            "replaced that state",
            at=divergence.at,
            ours=divergence.ours,
            agreed=divergence.agreed,
            next=TROUBLESHOOTING_LINK,
        )


def _had_internal_error(applied: Applied) -> bool:
    return any(isinstance(outcome, Refused) and outcome.code is Code.INTERNAL for outcome in applied.outcomes)


def _drop_oldest_hashes(hashes: dict[int, str]) -> None:
    for index in sorted(hashes)[:-REMEMBERED_HASHES_MAX]:
        del hashes[index]
