"""Queues the items that wait on the leader to enter the log, and sends their callers the outcomes.

While one entry is in flight, new items collect and form the next entry (group commit). pacing.py decides when that
entry is built, and how large it may be. Each item is reduced on pending state *before* it is appended:

* accepted: it joins the entry, and its outcome is what ``apply`` returns for it;
* refused: it never enters the log. The outcome depends on pending state, so it is sent only once that state is
  committed in this term *and* this node has confirmed that it still leads, by something begun after the request came
  in: the commit of the entry gathered at the same time, or a read round. A deposed leader therefore sends no refusals;
* over the signer's project limit (project_quota.py): refused in the same way, a signed batch as a whole;
* failed (a bug, a broken invariant): the outcome is INTERNAL. It never enters the log, where it would fail on every
  node.

If a deadline passes while the item is still queued, the item is never appended, so "not admitted" is certain. If its
entry is in flight, the outcome is "unknown"; the same goes for an item that repeats one in flight. The type ``Answer``
has these two outcomes in addition to those of the state machine.

A long batch is evaluated with pauses, during which nothing else is appended.

Items are served by rank (ranks.py), and an item is refused if its own wait would be too long. So a flood is refused
while callers that send little are served as usual.
"""

import heapq
from collections import Counter, deque
from collections.abc import Callable, Coroutine, Iterable, Sequence
from functools import partial
from itertools import chain, count
from typing import Any, NamedTuple

from cluster.common.slices import Sliced, group_steps, run_one_slice
from cluster.proposals.chart_support import LeaderObjection, replace_acceptances_with_refusals
from cluster.proposals.entry_draft import (
    EntryDraft,
    UnconfirmedOutcomes,
    answer_callers_of_entry,
    send_outcomes_if_confirmed,
)
from cluster.proposals.heartbeat_check import refuse_heartbeat_without_lease
from cluster.proposals.pacing import ENTRY_EVALUATION_SECONDS_MAX, EVALUATED_PER_ENTRY_MAX, EntryPacer
from cluster.proposals.project_quota import ProjectQuota
from cluster.proposals.queued_item import QueuedItem, RankedItem
from cluster.proposals.ranks import RoundRobinRanker, extract_item_signer
from cluster.proposals.wait_estimate import QueueWaitEstimator
from cluster.raft.driver import CommitResult, NoQuorum, NotLeader, Raft
from cluster.runtime.clock import Clock
from cluster.runtime.eager import EagerFuture
from swoosh import entry as log_entry
from swoosh import limits, log_time, state
from swoosh.entry import Item, LogEntry, Note, ProposalItem, count_proposals_and_facts
from swoosh.machine import Applied, Machine, Position, StateOverlay
from swoosh.outcome import (
    Accepted,
    Answer,
    Code,
    FactAccepted,
    ItemOutcome,
    Refused,
    Unavailable,
    build_not_admitted_response,
)
from swoosh.proposal import CLUSTER, decode_proposal
from swoosh.reducer import Place

QUEUE_ITEMS_MAX = 8_192
QUEUE_BYTES_MAX = 64 << 20
EXPECTED_SECONDS_PER_ITEM = 0.004
"""An item is expected to take this many seconds while the proposal queue is short."""
PAUSE_SECONDS = 0.001
"""A timer ends the pause in a long evaluation, since Raft can tick several times in one turn of the event loop."""
CLOCK_CHECK_VALID_SECONDS = 0.05
"""When items are queued, a successful check of the nodes' clocks is trusted for this many seconds.

Raft checks the clocks again before each log entry.
"""


class _Evaluation(NamedTuple):
    """Holds a log entry that is being built, and the rest of that work."""

    draft: EntryDraft
    slices: Sliced[None]


class ProposalQueue:
    """Queues proposals and facts on the leader, evaluates them, and groups the accepted items into log entries.

    ``spawn`` runs a coroutine in the background, and the owner of ``spawn`` cancels that coroutine at shutdown.
    ``objection`` returns why this leader keeps an item out of the log regardless of the state machine's decision, or
    None. ``prepare_commit`` prepares the store's write for an entry, in steps.
    """

    def __init__(
        self,
        raft: Raft,
        machine: Machine,
        quota: ProjectQuota,
        clock: Clock,
        spawn: Callable[[Coroutine[Any, Any, None]], object],
        objection: Callable[[Item], LeaderObjection | None] = lambda item: None,
        prepare_commit: Callable[[Applied], Iterable[None]] = lambda applied: (),
    ) -> None:
        self._raft = raft
        self._machine = machine
        self._quota = quota
        self._clock = clock
        self._spawn = spawn
        self._objection = objection
        self._prepare_commit = prepare_commit
        self._queue: list[RankedItem] = []
        """A heap, by rank and then by arrival."""
        self._ranks = RoundRobinRanker()
        self._numbers = count()
        self._queued_bytes = self._queued_proposals = 0
        self._advanced_at = float("-inf")
        """When an item was last taken from the queue, or was added to an empty queue."""
        self._pacer = EntryPacer(raft, clock, self._ranks, self._request_tick_if_entry_is_due)
        self._wait_estimate = QueueWaitEstimator(clock, EXPECTED_SECONDS_PER_ITEM)
        self._clocks_good_at = float("-inf")
        self._appended: tuple[int, int, Callable[[CommitResult, object], None]] = (0, 0, lambda commit, applied: None)
        """The index and term of the newest entry that was made here, and the function that answers its callers."""
        self._notes: deque[tuple[Note, Callable[[bool], None]]] = deque()
        self._paused: _Evaluation | None = None
        self._must_pause = False

    async def submit(self, items: Sequence[Item], deadline: float, *, dry_run: bool) -> list[Answer]:
        """Queue items and wait until ``deadline`` (monotonic seconds) for one outcome per proposal or fact."""
        futures: list[EagerFuture[Sequence[Answer]]] = [EagerFuture() for _ in items]
        refusal = self.enqueue_items(
            items, deadline, [partial(_resolve_future, each) for each in futures], dry_run=dry_run
        )
        if refusal is not None:
            return [refusal] * sum(map(count_proposals_and_facts, items))
        flattened: list[Answer] = []
        for each in futures:
            flattened += await each
        return flattened

    def enqueue_items(
        self,
        items: Sequence[Item],
        deadline: float,
        callbacks: Sequence[Callable[[Sequence[Answer]], None]],
        *,
        dry_run: bool = False,
    ) -> Unavailable | None:
        """Queue items without waiting. Return a refusal if nothing was queued, and otherwise None.

        ``callbacks`` has a function for each item, which is called once with the item's outcomes. It runs within a tick
        of Raft, so it must not raise.
        """
        now = self._clock.monotonic()
        if now - self._clocks_good_at >= CLOCK_CHECK_VALID_SECONDS:
            problem = self._raft.clock_problem
            if problem is None:
                self._clocks_good_at = now
            else:
                self.refuse_queued_items(problem, Code.CLOCK, keep=self._is_accept_clocks_command)
                if dry_run or not all(map(self._is_accept_clocks_command, items)):
                    return build_not_admitted_response(Code.CLOCK, problem)
        signer = extract_item_signer(items[0])  # one for all, because later items may build on earlier ones
        refusal = self.find_overload_refusal(signer)
        if refusal is not None:
            return refusal
        weights = list(map(log_entry.measure_item_bytes, items))
        refusal = self._evict_to_make_room(len(items), sum(weights), self._ranks.peek_next_rank(signer))
        if refusal is not None:
            return refusal
        if not self._queue:
            self._advanced_at = now
            self._pacer.gather_items_if_slow(now)
        for item, weight, callback in zip(items, weights, callbacks, strict=True):
            earlier_proposals = self._queued_proposals
            size = count_proposals_and_facts(item)
            ahead = self._estimate_items_ahead(signer)
            queued = QueuedItem(item, signer, size, weight, deadline, dry_run, now, ahead, callback)
            queued.is_prompt = self._pacer.returning.record_arrival(signer)
            queued.timer = self._clock.call_later(max(deadline - now, 0.0), queued.send_timeout)
            if self._push_item_and_get_rank(queued) < self._ranks.current_round:
                self._pacer.record_light_caller(earlier_proposals, now)
        if not self._pacer.should_wait(self._queue, self._queued_proposals, has_notes=bool(self._notes)):
            self._raft.request_tick()
        return None

    def note_forwarded_items(self) -> None:
        """Record that some of the current callers are at other nodes."""
        self._pacer.record_forwarded_items()

    def set_unread_request_count(self, requests: int) -> None:
        """Record how many requests have reached this node, are still unread, and will probably bring items."""
        self._pacer.unread_requests = requests
        self._request_tick_if_entry_is_due()

    def _request_tick_if_entry_is_due(self) -> None:
        if self._queue and not self._pacer.should_wait(
            self._queue, self._queued_proposals, has_notes=bool(self._notes)
        ):
            self._raft.request_tick()

    def find_overload_refusal(self, caller: str) -> Unavailable | None:
        """Return a refusal if another item from ``caller`` would wait too long in the queue, and otherwise None.

        The check is cheap, so that it can be made before a request is read.
        """
        while self._queue and self._queue[0][-1].is_finished:
            self._pop_next_item()
        return (
            self._wait_estimate.find_overload_refusal(self._estimate_items_ahead(caller), self._advanced_at)
            if self._queue
            else None
        )

    def _estimate_items_ahead(self, caller: str) -> int:
        """Estimate how many items would be served before another item of this caller."""
        return min(len(self._queue), self._ranks.estimate_items_ahead(caller))

    def _evict_to_make_room(self, items: int, weight: int, rank: int) -> Unavailable | None:
        """Make room in the queue for ``items`` new items, which take ``weight`` bytes and have the rank ``rank``.

        Only queued items that would be served later than the new ones are evicted. Return None on success, or a refusal
        if the new items cannot fit.
        """
        while len(self._queue) + items > QUEUE_ITEMS_MAX or self._queued_bytes + weight > QUEUE_BYTES_MAX:
            full = f"{len(self._queue)} items of {self._queued_bytes} bytes wait already"
            last = max(self._queue, default=None)
            if last is None or last[0] <= rank:
                return build_not_admitted_response(Code.OVERLOADED, full)
            self._queue.remove(last)
            heapq.heapify(self._queue)
            self._stop_counting_item(last[-1])
            last[-1].send_same_outcome(
                build_not_admitted_response(Code.OVERLOADED, f"{full}, most of them before this one")
            )
        return None

    def _push_item_and_get_rank(self, queued: QueuedItem) -> int:
        """Add an item to the queue, and return its rank."""
        size = queued.size
        rank = self._ranks.add_waiting_item(queued.caller, is_large=size > 1)
        heapq.heappush(self._queue, (rank, next(self._numbers), queued))
        self._queued_bytes += queued.weight
        self._queued_proposals += size
        return rank

    def _stop_counting_item(self, queued: QueuedItem) -> None:
        self._ranks.remove_waiting_item(queued.caller)
        self._queued_bytes -= queued.weight
        self._queued_proposals -= queued.size

    def enqueue_note(self, note: Note, done: Callable[[bool], None]) -> None:
        """Add a note to the next log entry, even if nothing else waits.

        ``done`` is called with True if this leader knows that the note was committed, and otherwise with False.
        """
        self._notes.append((note, done))
        self._raft.request_tick()

    def drop_queued_notes(self) -> None:
        """Drop all queued notes, because this node is not the leader and may not write them to the log."""
        notes = self._notes
        self._notes = deque()
        for _, done in notes:
            done(False)

    def refuse_queued_items(
        self, reason: str, code: Code = Code.NO_LEADER, keep: Callable[[Item], bool] = lambda item: False
    ) -> None:
        """Give the queued items the outcome "not admitted", because this node cannot append them now.

        Items for which ``keep`` returns True stay in the queue.
        """
        self._discard_paused_entry(code, reason)
        ranked = sorted(self._queue)
        self._queue = []
        for *_, queued in ranked:
            self._stop_counting_item(queued)
        for *_, queued in ranked:
            if keep(queued.item):
                self._push_item_and_get_rank(queued)
            else:
                queued.send_same_outcome(build_not_admitted_response(code, reason))

    def has_accept_clocks_command(self) -> bool:
        """Return whether the queue holds an admin's command to accept the clocks as they are."""
        return any(self._is_accept_clocks_command(queued.item) for *_, queued in self._queue)

    def _is_accept_clocks_command(self, item: Item) -> bool:
        """Return whether ``item`` is an admin's command to accept the nodes' clocks as they are.

        Only such a command may be appended while the clocks seem wrong.
        """
        if not isinstance(item, ProposalItem) or CLUSTER.encode() not in item.sent:
            return False
        sent = decode_proposal(item.sent)
        return log_time.is_clock_acceptance_proposal(self._machine.chart, sent.project, sent.transition, sent.inputs)

    def has_pending_items(self) -> bool:
        """Return whether any items or notes wait for the next log entry."""
        return bool(self._queue or self._notes or self._paused)

    def build_next_entry(self, term: int, stamp_us: int) -> tuple[bytes, Callable[[CommitResult, object], None]] | None:
        """Build the next log entry from the queue, and return it with the callback for its commit.

        Return None if nothing that waits may enter the log, or if more items are about to arrive. Also return None at
        each pause in the evaluation of a long batch. A later call goes on with it.
        """
        if self._must_pause:
            return None
        place = Place(self._raft.last_index + 1, term, stamp_us)
        if self._paused and (self._paused.draft.place.index, self._paused.draft.place.term) != (place.index, term):
            self._discard_paused_entry(Code.NO_LEADER, "leadership was lost while the entry was built")
        evaluation = self._paused or self._begin_entry(place)
        self._paused = None
        if evaluation is None:
            return None
        if run_one_slice(evaluation.slices):
            self._paused = evaluation
            self._must_pause = True
            self._clock.call_later(PAUSE_SECONDS, self._end_pause)
            return None
        return self._finish_entry(evaluation.draft)

    def _end_pause(self) -> None:
        self._must_pause = False
        self._raft.request_tick()

    def _begin_entry(self, place: Place) -> _Evaluation | None:
        if self._pacer.should_wait(self._queue, self._queued_proposals, has_notes=bool(self._notes)):
            # `enqueue_items`, `set_unread_request_count` or a timer brings the next tick.
            return None
        layer = self._machine.pending.create_top_overlay()
        if layer.registry.cluster.members.config_epoch != self._machine.registry.cluster.members.config_epoch:
            return None  # a seal is in flight, and nothing follows it
        draft = EntryDraft(place, layer, self._clock.monotonic(), self._notes)
        self._notes = deque()
        for note, _ in draft.notes:
            layer.evaluate_item(place, note)
        return _Evaluation(draft, group_steps(self._evaluate_entry(draft), self._clock))

    def _evaluate_entry(self, draft: EntryDraft) -> Sliced[None]:
        yield from self._evaluate_waiting_items(draft)
        if draft.included or draft.notes:
            position = Position(draft.place.index, draft.place.term, draft.place.stamp_us)
            draft.applied = yield from draft.layer.build_changes_in_steps(position, draft.outcomes)
            yield from self._prepare_commit(draft.applied)

    def _finish_entry(self, draft: EntryDraft) -> tuple[bytes, Callable[[CommitResult, object], None]] | None:
        place = draft.place
        if draft.applied is None:
            if draft.unconfirmed:
                self._spawn(self._confirm_leadership_and_answer(draft.unconfirmed, place))
            if self.has_pending_items():
                self._raft.request_tick()
            return None
        items = (*(note for note, _ in draft.notes), *(queued.item for queued in draft.included))
        data = log_entry.encode(LogEntry(draft.layer.chart_hash, self._raft.me, place.term, place.stamp_us, items))
        self._machine.pending.add_pending_entry(data, draft.layer, draft.applied)
        answer_callers = partial(answer_callers_of_entry, draft.included, draft.unconfirmed)
        self._appended = (place.index, place.term, answer_callers)

        def done(commit: CommitResult, applied: object) -> None:
            is_committed = commit is CommitResult.COMMITTED
            for _, on_note_done in draft.notes:
                on_note_done(is_committed)
            answer_callers(commit, applied)
            self._pacer.record_entry(draft.included, draft.began, self._queued_proposals, is_committed=is_committed)

        return data, done

    def _discard_paused_entry(self, code: Code, reason: str) -> None:
        paused = self._paused
        self._paused = None
        if paused is not None:
            paused.draft.discard(build_not_admitted_response(code, reason))

    def answer_callers_of_applied_entry(self, applied: Applied) -> None:
        """Answer the callers whose items are in the log entry that was just ``applied``.

        Raft reports the entry's commit only after this node has also stored the new state. Callers need not wait for
        that write, because the entry is already on the disks of a majority.
        """
        index, term, answer_callers = self._appended
        if (index, term) == (applied.position.index, applied.position.term):
            answer_callers(CommitResult.COMMITTED, applied)

    def _evaluate_waiting_items(self, draft: EntryDraft) -> Sliced[None]:
        """Evaluate waiting items in the order of their ranks, until the entry is full or has taken too long.

        Yield after each proposal of a batch.
        """
        layer = draft.layer
        in_flight = self._count_uncommitted_creators(layer)
        size = 0
        weight = sum(log_entry.measure_item_bytes(note) for note, _ in draft.notes)
        turn = self._ranks.current_round
        busy_max = self._pacer.get_entry_limit_for_busy_callers()
        until = draft.began + ENTRY_EVALUATION_SECONDS_MAX
        epoch = self._machine.registry.cluster.members.config_epoch
        while self._queue and layer.registry.cluster.members.config_epoch == epoch:  # nothing follows a seal
            rank, _, queued = self._queue[0]
            size_limit = busy_max if rank >= turn else EVALUATED_PER_ENTRY_MAX
            if size and (size + queued.size > size_limit or self._clock.monotonic() > until):
                break
            if weight and weight + queued.weight > limits.ENTRY_BYTES_MAX:
                break
            self._pop_next_item()
            if queued.is_finished:
                continue
            size = size + queued.size
            weight = weight + queued.weight
            draft.current = queued
            trial = StateOverlay(layer, layer.chart)
            outcomes = yield from trial.evaluate_item_in_steps(draft.place, queued.item)
            if queued.size > 1:  # an entry may have been committed during a pause
                in_flight = self._count_uncommitted_creators(layer)
            if not queued.is_finished:  # else its deadline has passed during a pause
                self._add_evaluated_item(draft, queued, trial, outcomes, in_flight)

    def _count_uncommitted_creators(self, layer: StateOverlay) -> Counter[str]:
        steps = chain(self._machine.pending.iter_transitions(), layer.steps)
        return Counter(self._quota.list_project_creators(step.record for step in steps))

    def _add_evaluated_item(
        self,
        draft: EntryDraft,
        queued: QueuedItem,
        trial: StateOverlay,
        outcomes: tuple[ItemOutcome, ...],
        in_flight: Counter[str],
    ) -> None:
        """Decide what becomes of an item that was tried in the layer ``trial``, on top of the draft's layer."""
        layer = draft.layer
        outcomes = refuse_heartbeat_without_lease(trial, outcomes)
        excess = self._quota.explain_exceeded_quota(trial, in_flight)
        if excess is not None:  # append none of it; only outcomes that repeat earlier records still hold
            outcomes = tuple(
                o if _is_recorded_duplicate(layer, o) else _refuse_over_quota(layer, o, excess) for o in outcomes
            )
        objection = self._objection(queued.item)
        if objection is not None:
            draft.unconfirmed.append((queued, replace_acceptances_with_refusals(outcomes, objection)))
        elif queued.dry_run:
            draft.unconfirmed.append((queued, trial.attach_field_changes(outcomes)))
        elif any(map(_changes_state, outcomes)):
            queued.in_flight = True
            layer.merge_overlay(trial)
            if creators := self._quota.list_creators_in_trial(trial):
                in_flight.update(creators)
            draft.included.append(queued)
            draft.outcomes.extend(outcomes)
        elif all(_is_recorded_duplicate(self._machine, outcome) for outcome in outcomes):
            queued.send_outcomes(outcomes)
        else:
            queued.in_flight = any(isinstance(outcome, Accepted) for outcome in outcomes)
            draft.unconfirmed.append((queued, outcomes))

    def _pop_next_item(self) -> QueuedItem:
        rank, _, queued = heapq.heappop(self._queue)
        self._ranks.record_served_rank(rank)
        self._stop_counting_item(queued)
        self._advanced_at = self._clock.monotonic()
        self._wait_estimate.record_wait(queued.since, queued.ahead)
        return queued

    async def _confirm_leadership_and_answer(self, unconfirmed: list[UnconfirmedOutcomes], place: Place) -> None:
        """Confirm with a majority that this node is still the leader.

        Then send the ``unconfirmed`` outcomes, for which no log entry was appended.
        """
        deadline = max(queued.deadline for queued, _ in unconfirmed)
        confirmed = False
        try:
            await self._raft.reads.confirm_leadership(deadline)
            await self._raft.reads.wait_until_applied(place.index - 1, deadline)
            confirmed = self._raft.term == place.term
        except NotLeader, NoQuorum:
            pass
        finally:  # also when the node stops meanwhile, so that no caller is left waiting
            send_outcomes_if_confirmed(unconfirmed, confirmed)


def _resolve_future(future: EagerFuture[Sequence[Answer]], outcomes: Sequence[Answer]) -> None:
    if future.done():  # the caller has left
        return
    if isinstance(outcomes[0], Accepted) and not outcomes[0].duplicate:
        future.set_result_and_resume(outcomes)
    else:  # other outcomes may be sent while the queue is being changed, so their callers must not run now
        future.set_result(outcomes)


def _changes_state(outcome: ItemOutcome) -> bool:
    return isinstance(outcome, FactAccepted) or (isinstance(outcome, Accepted) and not outcome.duplicate)


def _is_recorded_duplicate(view: Machine | StateOverlay, outcome: ItemOutcome) -> bool:
    """Return whether ``outcome`` is a duplicate of a record that the state ``view`` already has.

    A committed record stays valid after a change of leader, so its duplicate can be sent at once. A record that is
    still in flight, or is in the entry being built, may be lost.
    """
    if not isinstance(outcome, Accepted) or not outcome.duplicate:
        return False
    recorded = view.ledger(outcome.project, outcome.idem_key)
    return recorded is not None and recorded.record_hash == outcome.record_hash


def _refuse_over_quota(layer: StateOverlay, outcome: ItemOutcome, reason: str) -> Refused:
    assert not isinstance(outcome, FactAccepted)
    project = layer.project(outcome.project) or state.build_uncreated_project_state(outcome.project)
    return Refused(
        Code.TOO_MANY_PROJECTS,
        (reason,),
        outcome.project,
        outcome.transition,
        outcome.idem_key,
        head=project.state_hash,
        hlc_last=project.regions.hlc_last.hlc,
        quarantined=project.quarantined,
    )
