"""Routes proposals and votes from any node to the leader.

The leader puts proposals into its own queue (proposals/queue.py). Any other node forwards them in one hop
(forwarder.py). While no leader is known they are held for a short time, and sent to the next one. A node that knows
that it cannot reach a leader holds nothing (leader_contact.py).
"""

import asyncio
from collections.abc import Callable, Sequence
from contextlib import nullcontext
from functools import partial
from itertools import islice

from cluster.common.slices import run_in_time_slices
from cluster.integrity.checkpoints import StateHashComparer
from cluster.node.forwarder import LeaderForwarder
from cluster.node.health import NodeHealthTracker
from cluster.node.reader import ReadBarrier
from cluster.node.refusal_log import RefusalLog
from cluster.proposals.admission import AdmissionChecker
from cluster.proposals.disk_check import DiskMonitor
from cluster.proposals.queue import ProposalQueue
from cluster.proposals.ranks import extract_item_signer
from cluster.proposals.starvation_limit import StarvationLimit
from cluster.proposals.turns import TurnScheduler, may_need_turn
from cluster.providers.hmmm_votes import TallyResult, VoteCollector
from cluster.raft.driver import Raft, Role
from cluster.runtime.clock import Clock, wait_for_future_or_deadline
from cluster.storage.project_loader import ProjectLoader
from swoosh.chart import Chart
from swoosh.entry import Item, ProposalItem, count_proposals_and_facts
from swoosh.errors import Malformed
from swoosh.outcome import (
    Accepted,
    Answer,
    Code,
    Refused,
    Unavailable,
    build_not_admitted_response,
    build_unknown_outcome_response,
    convert_inconclusive_refusals_to_unknown,
)
from swoosh.quorum import SubmittedVote

LEADER_POLL_SECONDS = 0.1
_LEADER_LOST_CODES = (Code.NO_LEADER, Code.OUTCOME_UNKNOWN, Code.DISK_SLOW, Code.DISK_LOW)
"""After an answer with one of these codes, another member will probably become the leader soon, so the items are
worth submitting again.
"""


def _has_code(answer: Answer, code: Code) -> bool:
    return isinstance(answer, Unavailable) and answer.code is code


class ProposalSubmitter:
    """Passes proposals and votes to the leader, which may be this node, and retries them after a change of leader.

    ``chart`` returns the active statechart. Items wait for up to ``forward_wait`` seconds while there is no leader.
    """

    def __init__(
        self,
        *,
        raft: Raft,
        proposals: ProposalQueue,
        projects: ProjectLoader,
        turns: TurnScheduler,
        forwarder: LeaderForwarder,
        admission: AdmissionChecker,
        votes: VoteCollector,
        refusals: RefusalLog,
        reader: ReadBarrier,
        health: NodeHealthTracker,
        checkpoints: StateHashComparer,
        disk: DiskMonitor,
        chart: Callable[[], Chart],
        clock: Clock,
        forward_wait: float,
    ) -> None:
        self._raft = raft
        self._proposals = proposals
        self._turns = turns
        self._forwarder = forwarder
        self._admission = admission
        self._votes = votes
        self._refusals = refusals
        self._reader = reader
        self._health = health
        self._checkpoints = checkpoints
        self._disk = disk
        self._chart = chart
        self._projects = projects
        self._clock = clock
        self._forward_wait = forward_wait
        self.starvation_limit = StarvationLimit(clock, lambda: raft.timeouts.is_starved)
        self._may_wait_for_leader = True
        self._leader_changed: asyncio.Future[None] | None = None

    # --- proposals ----------------------------------------------------------------------------------------------------

    def find_overload_refusal(self, caller: str) -> Unavailable | None:
        """Return a refusal if so many proposals are waiting that another proposal from ``caller`` cannot be accepted.

        Otherwise, return None.
        """
        if refusal := self.starvation_limit.find_refusal(caller):
            return refusal
        leader = self._raft.leader
        if self._raft.role is Role.LEADER:
            return self._proposals.find_overload_refusal(caller)
        return None if leader in (None, self._raft.me) else self._forwarder.find_overload_refusal(leader, caller)

    def set_unread_request_count(self, requests: int) -> None:
        """Tell the proposal queue how many write ``requests`` have arrived and are still unread, so that it can
        wait for them and put them into the same log entry.
        """
        self._proposals.set_unread_request_count(requests)

    async def submit(
        self,
        items: Sequence[Item],
        deadline: float,
        *,
        dry_run: bool = False,
        in_turn: bool = False,
    ) -> list[Answer]:
        """Submit ``items`` to the leader from any node, and return one answer per proposal or fact, with batches
        flattened.

        ``deadline`` is in monotonic seconds. Without a leader, the items wait for up to ``forward_wait``, so that a
        client behind a load balancer sees a slow answer rather than an error. If a leader fails before it answers, the
        items are sent to the next leader, and their idempotency keys keep them from being applied twice. ``in_turn``
        lets a single proposal wait for its turn among competing callers (proposals/turns.py).
        """
        held_until = min(deadline, self._clock.monotonic() + self._forward_wait)
        in_turn = in_turn and may_need_turn(items[0], self._chart())  # otherwise it can share a message to the leader
        is_outcome_unknown = False
        while True:
            is_counted = self._raft.timeouts.is_starved and not in_turn
            with self.starvation_limit.count_proposal(extract_item_signer(items[0])) if is_counted else nullcontext():
                answers = await self._submit_once(items, deadline, dry_run, in_turn)
            if len(answers) == 1 and isinstance(answers[0], Accepted):
                return answers
            if is_outcome_unknown:
                answers = convert_inconclusive_refusals_to_unknown(answers)
            undecided = all(isinstance(answer, Unavailable) and answer.code in _LEADER_LOST_CODES for answer in answers)
            is_outcome_unknown = is_outcome_unknown or any(
                isinstance(answer, Unavailable) and answer.admitted for answer in answers
            )
            if self._disk.is_stalled:  # consensus stands still here, so this node would not learn of the next leader
                undecided = False
            if undecided and (refusal := self._health.find_forwarding_refusal()) is not None:
                answers = [build_unknown_outcome_response(refusal.reason) if is_outcome_unknown else refusal] * len(
                    answers
                )
                undecided = False
            if undecided and (full := self._health.find_full_disks_refusal()) is not None:
                undecided = not all(_has_code(answer, Code.DISK_LOW) for answer in answers)
                answers = [full if _has_code(answer, Code.NO_LEADER) else answer for answer in answers]
            if not undecided or self._clock.monotonic() >= held_until or not self._may_wait_for_leader:
                if not dry_run:
                    self._refusals.record_refusals(items, answers)
                return answers
            await self.wait_for_leader_change(held_until)

    async def _submit_once(self, items: Sequence[Item], deadline: float, dry_run: bool, in_turn: bool) -> list[Answer]:
        if self._raft.role is Role.LEADER:
            return await self.submit_as_leader(items, deadline, dry_run=dry_run, in_turn=in_turn)
        leader = self._find_reachable_leader()
        if isinstance(leader, Unavailable):
            return [leader] * sum(map(count_proposals_and_facts, items))
        return await self._forwarder.submit(leader, items, deadline, dry_run=dry_run, in_turn=in_turn)

    def _find_reachable_leader(self) -> str | Unavailable:
        """Return the member to forward to, or else why there is none."""
        leader = self._raft.leader
        if leader is None or leader == self._raft.me:
            return build_not_admitted_response(Code.NO_LEADER, "no leader is known")
        return self._health.find_forwarding_refusal() or leader

    async def submit_as_leader(
        self, items: Sequence[Item], deadline: float, *, dry_run: bool = False, in_turn: bool = False
    ) -> list[Answer]:
        """Submit items if this node is the leader, and otherwise refuse them. They are never forwarded."""
        refusal = self._find_refusal_to_queue(items)
        if refusal is None and (unloaded := self._projects.find_unloaded(items)):
            with self._projects.pin(items):
                if (refusal := await self._load_projects(unloaded, deadline)) is None:
                    return await self.submit_as_leader(items, deadline, dry_run=dry_run, in_turn=in_turn)
        if refusal is not None and refusal.code is Code.DISK_LOW and len(items) > 1:  # some of them may be repairs
            singly = [self.submit_as_leader([item], deadline, dry_run=dry_run) for item in items]
            return [answer for answers in await asyncio.gather(*singly) for answer in answers]
        if refusal is not None:
            return [refusal] * sum(map(count_proposals_and_facts, items))
        if in_turn and isinstance(items[0], ProposalItem):
            return [await self._turns.submit(items[0], deadline)]
        return await self._proposals.submit(items, deadline, dry_run=dry_run)

    async def _load_projects(self, project_ids: Sequence[str], deadline: float) -> Unavailable | None:
        """Load projects before their proposals are queued. Return a refusal if the deadline comes first."""
        if await self._projects.load_until(project_ids, deadline):
            return None
        return build_not_admitted_response(Code.OVERLOADED, f"{project_ids[0]} is still being read from the store")

    def _find_refusal_to_queue(self, items: Sequence[Item]) -> Unavailable | None:
        """Return a refusal if this node may not queue proposals as the leader now, and otherwise None."""
        if self._raft.role is not Role.LEADER or self._health.stopping or self._raft.suspended is not None:
            return build_not_admitted_response(Code.NO_LEADER, f"{self._raft.me} is not the leader")
        if self._checkpoints.halted is not None:
            return build_not_admitted_response(Code.HALTED, self._checkpoints.halted)
        return self._disk.find_disk_refusal(items, self._chart())

    async def recheck_and_submit_forwarded(
        self, items: Sequence[Item], deadline: float, *, dry_run: bool = False, in_turn: bool = False
    ) -> list[Answer]:
        """Check the ``items`` that another member has forwarded, submit those that pass, and return their answers.

        An item that fails the check is answered as "not admitted". It is never refused for good, because a new leader
        may not yet have applied all entries that the other member has applied.
        """
        self._proposals.note_forwarded_items()
        try:
            errors = await run_in_time_slices(self._admission.recheck_forwarded_items(items), self._clock)
        except Malformed as error:
            errors = [error.reason] * len(items)
        confirmed = [item for item, failure in zip(items, errors, strict=True) if failure is None]
        submit = partial(self.submit_as_leader, dry_run=dry_run, in_turn=in_turn)
        judged = iter(await submit(confirmed, deadline) if confirmed else ())
        answers: list[Answer] = []
        for item, failure in zip(items, errors, strict=True):
            if failure is None:
                answers.extend(islice(judged, count_proposals_and_facts(item)))
            else:
                answers.extend([build_not_admitted_response(Code.NO_LEADER, failure)] * count_proposals_and_facts(item))
        return answers

    # --- votes --------------------------------------------------------------------------------------------------------

    async def send_vote_and_get_tally(self, project: str, vote: SubmittedVote | None, deadline: float) -> TallyResult:
        """Return the votes that the leader has collected on a project's council, after passing on ``vote`` if given."""
        if self._raft.role is Role.LEADER:
            return await self.tally_votes_as_leader(project, vote, deadline)
        leader = self._find_reachable_leader()
        if isinstance(leader, Unavailable):
            return leader
        return await self._forwarder.forward_vote_and_fetch_tally(leader, project, vote, deadline)

    async def tally_votes_as_leader(self, project: str, vote: SubmittedVote | None, deadline: float) -> TallyResult:
        """Add ``vote`` if given, and return the votes on a project's council. This node must be the leader.

        A refusal that depends on the state is final, so it is returned only after this node has applied every committed
        entry.
        """
        if self._raft.role is not Role.LEADER or self._health.stopping:
            return build_not_admitted_response(Code.NO_LEADER, f"{self._raft.me} is not the leader")
        result = self._votes.add_vote_and_get_tally(project, vote)
        if not isinstance(result, Refused) or result.code is Code.BAD_SIGNATURE:
            return result
        return await self._reader.read("linearizable", deadline) or self._votes.add_vote_and_get_tally(project, vote)

    # --- changes of leader --------------------------------------------------------------------------------------------

    def on_role(self, role: Role, leader: str | None) -> None:
        """React to a change of this node's role, its term or the leader.

        If this node is not the leader, refuse the items in its queue. Wake the requests that wait for a leader, so that
        they are sent again.
        """
        self._turns.wake_all_waiting_callers()
        if role is not Role.LEADER:
            self._proposals.refuse_queued_items(f"{self._raft.me} is not the leader")
        if leader is not None:
            self._forwarder.on_leader(leader)
        self._wake_waiting_requests()

    def answer_waiting_requests_if_cut_off(self) -> None:
        """If no leader can be reached, answer the waiting proposals: as "unknown" if the leader may have them."""
        if self._health.find_forwarding_refusal() is not None:
            self._forwarder.stop()
            self._raft.abandon_pending_proposals()
            self._wake_waiting_requests()

    def stop_waiting_for_leader(self) -> None:
        """Answer all requests that wait for a leader, and let no further request wait, because this node will never
        learn of another leader.
        """
        self._may_wait_for_leader = False
        self._wake_waiting_requests()

    async def wait_for_leader_change(self, deadline: float) -> None:
        """Wait until this node's role or the leader changes, but at most `LEADER_POLL_SECONDS`."""
        if self._leader_changed is None or self._leader_changed.done():
            self._leader_changed = asyncio.get_running_loop().create_future()
        await wait_for_future_or_deadline(
            self._clock, min(deadline, self._clock.monotonic() + LEADER_POLL_SECONDS), self._leader_changed
        )

    def _wake_waiting_requests(self) -> None:
        if self._leader_changed is not None and not self._leader_changed.done():
            self._leader_changed.set_result(None)
