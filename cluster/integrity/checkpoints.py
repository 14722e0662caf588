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

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Mapping
from typing import Any

import structlog

from cluster.proposals.queue import ProposalQueue
from cluster.raft.driver import Raft, Role
from cluster.runtime import exits
from cluster.runtime.clock import Clock
from cluster.runtime.exits import ExitCode
from cluster.storage.store import Divergence, Store
from swoosh.entry import CheckpointItem, MarkItem
from swoosh.limits import CHECKPOINT_EVERY
from swoosh.machine import Applied, Machine
from swoosh.outcome import Code, Refused

KEPT = 8
"""The number of hashes remembered for each node. A node that is further behind is compared at a later checkpoint."""
MARK_SECONDS = 1.0
DISPUTE_SECONDS = 2.0
"""How long a leader waits for reports that could settle a disagreement, before it records the disagreement in the
log."""
DOUBT_SECONDS = 10.0
"""How long a node that doubts its own state waits for the others."""
RUNBOOK = "docs/troubleshooting.md#nodes-disagree"

_log = structlog.get_logger(__name__)


def is_due(applied: Applied, every: int = CHECKPOINT_EVERY) -> bool:
    """Whether every node must report its hash at this entry. Internal errors count, since only this node may have
    had one."""
    marked = any(isinstance(note, MarkItem) for note in applied.notes)
    return marked or applied.position.index % every == 0 or _went_wrong(applied)


def agreed(votes: Mapping[str, str], members: int) -> str | None:
    """The hash reported by a majority of `members`, or None."""
    ((found, count),) = Counter(votes.values()).most_common(1) or [("", 0)]
    return found if 2 * count > members else None


class Checkpoints:
    """One node's part in the comparison, as follower and as leader. Call ``tick`` a few times a second.

    Args:
        every: the number of entries between two checkpoints; the same on every node.
        patience: how many seconds a leader with a wrong state waits for its successor.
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
        patience: float,
    ) -> None:
        self._raft = raft
        raft.listen("checkpoint", self.on_report)
        self._machine, self._store, self._proposals, self._clock = machine, store, proposals, clock
        self._every, self._patience = every, patience
        self._own: dict[int, str] = {}
        self._reports: dict[str, dict[int, str]] = {}
        self._in_flight = self._wanted = False
        self._disputed_since: float | None = None
        self._marked_at = float("-inf")
        self._marked_for: frozenset[str] = frozenset()
        self._wrong: tuple[Divergence, float] | None = None

    # --- every node ---------------------------------------------------------------------------------------------------

    def on_applied(self, applied: Applied) -> None:
        """Compare with a checkpoint in the entry, and report this node's own hash if one is due."""
        for note in applied.notes:
            if isinstance(note, CheckpointItem):
                self._compare(note)
        if is_due(applied, self._every):
            self._own[applied.position.index] = self._machine.cluster_hash
            _forget(self._own)
            self._wanted = self._wanted or _went_wrong(applied)
            self._report()

    def on_report(self, peer: str, message: Mapping[str, Any]) -> None:
        """Record the hash that a peer computed."""
        held = self._reports.setdefault(peer, {})
        held[message["index"]] = message["hash"]
        _forget(held)
        if self._settled_at < message["index"] <= self._machine.position.index and not self._awaits(message["index"]):
            self._wanted = True  # the peer saw a reason to compare that this node did not see
        self._lead()

    async def doubt(self, report: str) -> None:
        """Ask the others to compare states, because replaying this node's log gives another result than it stores.

        Only the others can tell which of the two is right. If the stored state differs from theirs, the next checkpoint
        stops this node and marks its store. Otherwise, or if there is no answer in time, the node stops without a mark
        and may start on this state again: then the replay is wrong, probably on every node, and marks would leave no
        node to recover from.
        """
        index = self._machine.position.index
        _log.error("replay contradicts the state", at=index, report=report, next=RUNBOOK)
        self._own[index], self._wanted = self._machine.cluster_hash, True
        until = self._clock.monotonic() + DOUBT_SECONDS
        while self._settled_at < index and self._clock.monotonic() < until:
            self.tick()
            await self._clock.sleep(MARK_SECONDS / 4)
        self._stop_if_wrong()
        reason = "replaying the log does not give what is stored"
        is_shared = self._settled_at >= index
        exits.fatal(ExitCode.DIVERGED, reason, at=index, others_agree=is_shared, report=report, next=RUNBOOK)

    def on_role(self, role: Role) -> None:
        """React to a new role. The reports stay, since they are about committed entries."""
        self._disputed_since, self._marked_for = None, frozenset()
        if role is not Role.LEADER:
            self._proposals.drop_notes()
            self._stop_if_wrong()

    def tick(self) -> None:
        """Repeat reports that are not settled. On the leader, settle those that can be."""
        if self._wrong is not None and self._clock.monotonic() >= self._wrong[1]:
            self._stop_if_wrong()
        self._report()
        self._lead()

    @property
    def halted(self) -> str | None:
        """Why this node may not accept anything, or None."""
        halt = self._store.halt
        if halt is not None:
            return f"no majority agrees on the state at index {halt.at}, by the reports of {', '.join(halt.nodes)}"
        if self._disputed_since is not None:
            return "the nodes report different states, and none of them has a majority"
        return None

    def document(self) -> dict[str, Any]:
        """For people and monitors: the last agreement, its age in seconds, and what prevents another."""
        found = self._store.checkpoint
        last = None
        if found is not None:
            age_s = (self._clock.wall_us() - found.stamp_us) / 1e6
            last = {"index": found.at, "cluster_hash": found.cluster_hash, "nodes": found.nodes, "age_s": age_s}
        return {"checkpoint": last, "halted": self.halted}

    @property
    def _members(self) -> Collection[str]:
        return self._machine.registry.cluster.members.nodes

    @property
    def _settled_at(self) -> int:
        return 0 if self._store.checkpoint is None else self._store.checkpoint.at

    def _awaits(self, index: int) -> bool:
        """Whether this node has a hash at ``index`` or later. A peer that reports on ``index`` has that hash too, or
        will reach it."""
        return max(self._own, default=0) >= index

    def _compare(self, note: CheckpointItem) -> None:
        if not note.cluster_hash:
            _log.error("no majority agrees on the state", at=note.at, nodes=note.nodes, next=RUNBOOK)
            self._proposals.refuse_queued(self.halted or "", Code.HALTED)
            return
        ours = self._own.get(note.at, note.cluster_hash)
        if ours != note.cluster_hash:
            self._stop(Divergence(note.at, ours, note.cluster_hash))
        _log.info("checkpoint", at=note.at, cluster_hash=note.cluster_hash, nodes=note.nodes)
        for known in (self._own, *self._reports.values()):
            for index in [index for index in known if index <= note.at]:
                del known[index]

    def _report(self) -> None:
        newest = max(self._own, default=0)
        leader = self._raft.leader
        if newest > self._settled_at and leader not in (None, self._raft.me):
            self._raft.tell(leader, {"type": "checkpoint", "index": newest, "hash": self._own[newest]})

    # --- the leader ---------------------------------------------------------------------------------------------------

    def _lead(self) -> None:
        """Settle the newest index that can be settled, or record that it cannot."""
        if self._raft.role is not Role.LEADER or self._raft.suspended is not None:
            return
        open_at = {index for known in (self._own, *self._reports.values()) for index in known}
        disputed = None
        for index in sorted((index for index in open_at if index > self._settled_at), reverse=True):
            votes = self._votes(index)
            found = agreed(votes, len(self._members))
            if found is not None:
                self._disputed_since = None
                return self._settle(index, found, votes)
            if disputed is None and len(set(votes.values())) > 1:
                disputed = (index, votes)
        self._follow_dispute(disputed)
        self._mark_if_wanted()

    def _votes(self, index: int) -> dict[str, str]:
        known = {**self._reports, self._raft.me: self._own}
        return {node: known[node][index] for node in self._members if index in known.get(node, {})}

    def _settle(self, index: int, found: str, votes: Mapping[str, str]) -> None:
        ours = votes.get(self._raft.me, found)
        if ours == found:
            self._note(CheckpointItem(index, found, tuple(sorted(node for node in votes if votes[node] == found))))
            return
        wrong = Divergence(index, ours, found)
        self._wrong = (wrong, self._clock.monotonic() + self._patience)
        self._store.mark_diverged(wrong)
        self._proposals.refuse_queued("this leader's state contradicts the majority's")
        self._raft.suspend(f"its state at index {index} contradicts the majority's")

    def _follow_dispute(self, disputed: tuple[int, Mapping[str, str]] | None) -> None:
        if disputed is None:
            self._disputed_since = None
            return
        index, votes = disputed
        if self._disputed_since is None:
            self._disputed_since = self._clock.monotonic()
            _log.error("the nodes report different states", at=index, votes=dict(votes))
            self._proposals.refuse_queued(self.halted or "", Code.HALTED)
        waited = self._clock.monotonic() - self._disputed_since
        if self._store.halt is None and (len(votes) == len(self._members) or waited >= DISPUTE_SECONDS):
            self._note(CheckpointItem(index, "", tuple(sorted(votes))))

    def _mark_if_wanted(self) -> None:
        """Write a mark into the log, which makes all nodes compare. It is due when a node saw a reason to compare,
        and when writes are halted and a node has returned that may settle the disagreement."""
        here = frozenset(peer.id for peer in self._raft.peers() if peer.reachable)
        self._marked_for &= here
        wanted = self._wanted or (self.halted is not None and not here <= self._marked_for)
        if wanted and not self._in_flight and self._clock.monotonic() - self._marked_at >= MARK_SECONDS:
            self._marked_at, self._marked_for, self._wanted = self._clock.monotonic(), here, False
            self._note(MarkItem())

    def _note(self, note: CheckpointItem | MarkItem) -> None:
        if not self._in_flight:
            self._in_flight = True
            self._proposals.enqueue_note(note, self._noted)

    def _noted(self, committed: bool) -> None:
        self._in_flight = False

    # --- stopping -----------------------------------------------------------------------------------------------------

    def _stop_if_wrong(self) -> None:
        if self._wrong is not None:
            self._stop(self._wrong[0])

    def _stop(self, found: Divergence) -> None:
        if self._store.divergence is None:
            self._store.mark_diverged(found)
        refuse_diverged(self._store)


def refuse_diverged(store: Store) -> None:
    """Stop the process if its state is known to be wrong, at every start until that state is replaced."""
    found = store.divergence
    if found is not None:
        exits.fatal(
            ExitCode.DIVERGED,
            "this node computed a different state than the majority; it runs again once a peer's snapshot has "
            "replaced that state",
            at=found.at,
            ours=found.ours,
            agreed=found.agreed,
            next=RUNBOOK,
        )


def _went_wrong(applied: Applied) -> bool:
    return any(isinstance(outcome, Refused) and outcome.code is Code.INTERNAL for outcome in applied.outcomes)


def _forget(known: dict[int, str]) -> None:
    for index in sorted(known)[:-KEPT]:
        del known[index]
