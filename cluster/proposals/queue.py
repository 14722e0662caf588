"""The leader's queue of items that wait to enter the log, and of callers that wait for their answers.

While one entry is in flight, new items collect and form the next entry (group commit). Each item is reduced
on pending state *before* it is appended:

* accepted: it joins the entry, and its outcome is what ``apply`` returns for it;
* refused: it never enters the log. The verdict depends on pending state, so it is sent only once that state is
  committed in this term *and* this node has confirmed that it still leads, by something begun after the request came
  in: the commit of the entry gathered at the same time, or a read round. A deposed leader therefore sends no refusals;
* over the signer's project limit (project_quota.py): refused in the same way, a signed batch as a whole;
* failed (a bug, a broken invariant): answered INTERNAL. It never enters the log, where it would fail on every node.

If a deadline passes while the item is still queued, the item is removed first and then answered, so "not admitted" is
certain. If its entry is in flight, the answer is "unknown"; the same goes for an item that repeats one in flight.

A busy node reads requests in short time slices, so only a few reach this queue during one round trip, however many
callers wait. Each entry costs a sync and messages on every node. So an entry is put off while more requests are unread
than queued: it then holds about half of them, and the other half is read while it is in flight.

Each tick judges a limited number of items, refused ones included, so that a flood of requests cannot delay heartbeats.

Items are served by rank (ranks.py), and an item is refused if its own wait would be too long. So a flood is refused
while light callers, which send little, are served as usual. They still wait for the entry before theirs, so entries are
kept short while there are light callers.
"""

from __future__ import annotations

import heapq
from collections import Counter, deque
from collections.abc import Callable, Coroutine, Sequence
from dataclasses import dataclass
from functools import partial
from itertools import count
from typing import Any

from cluster.proposals.chart_support import Objection, objected
from cluster.proposals.project_quota import ProjectQuota
from cluster.proposals.ranks import Ranks, caller
from cluster.proposals.wait_estimate import WaitEstimate
from cluster.raft.driver import Fate, NoQuorum, NotLeader, Raft
from cluster.runtime.clock import Clock, Handle
from cluster.runtime.eager import EagerFuture
from swoosh import entry as log_entry
from swoosh import limits, log_time, state
from swoosh.entry import Item, LogEntry, Note, ProposalItem, answer_count
from swoosh.machine import Applied, Layer, Machine
from swoosh.outcome import (
    Accepted,
    Answer,
    Code,
    FactAccepted,
    ItemOutcome,
    Refused,
    Unavailable,
    not_admitted,
    unknown,
)
from swoosh.proposal import CLUSTER, decode
from swoosh.reducer import Place

QUEUE_ITEMS_MAX = 8_192
QUEUE_BYTES_MAX = 64 << 20
SECONDS_EACH = 0.004
"""What an item is expected to take while the queue is short."""
CLOCKS_SECONDS = 0.05
"""How long a check of the clocks is trusted when items are queued. Consensus checks again before each entry."""
JUDGED_MAX = 128
"""Proposals and facts judged in one tick, about 30 ms. A batch is one item and is judged as a whole."""
FILL_SECONDS_MAX = 0.05
"""An entry is put off for unread requests only until its first item has waited this long. They may bring no items."""

SHORT_ENTRY_MAX = 16
"""While there are light callers, an entry with this many proposals takes no more from busy callers."""
LIGHT_CALLER_SECONDS = 10.0
"""Entries stay short for this long after a light caller has overtaken at least `SHORT_ENTRY_MAX` proposals."""


@dataclass(slots=True, eq=False)
class Ticket:
    """One queued item, and the callback for its answers (one per proposal or fact in it).

    ``in_flight``: it may still be applied, by its own entry or by that of an earlier proposal with the same key.
    """

    item: Item
    caller: str
    weight: int
    deadline: float
    dry_run: bool
    since: float
    ahead: int
    """About how many were to be served before it."""
    told: Callable[[Sequence[Answer]], None]
    timer: Handle | None = None
    in_flight: bool = False
    is_answered: bool = False

    @property
    def size(self) -> int:
        """The number of answers it needs."""
        return answer_count(self.item)

    def settle(self, answers: Sequence[Answer]) -> None:
        """Pass the answers to the callback, unless it was called already."""
        if self.is_answered:
            return
        self.is_answered = True
        if self.timer is not None:
            self.timer.cancel()
        self.told(answers)

    def settle_all(self, answer: Answer) -> None:
        """Give the same answer for everything in the item."""
        self.settle((answer,) * self.size)

    def expire(self) -> None:
        """Answer at the deadline."""
        if self.in_flight:
            self.settle_all(unknown("the deadline passed while an entry with this key was on its way"))
        else:
            self.settle_all(not_admitted(Code.OVERLOADED, "the deadline passed before the item could be appended"))


Verdict = tuple[Ticket, tuple[ItemOutcome, ...]]


class Proposals:
    """The queue of one node. Items are taken from it only while the node leads.

    Args:
        spawn: runs a coroutine in the background; its owner cancels it at shutdown.
        objection: why this leader keeps an item out of the log, whatever the machine would decide; None for most items.
    """

    def __init__(
        self,
        raft: Raft,
        machine: Machine,
        quota: ProjectQuota,
        clock: Clock,
        spawn: Callable[[Coroutine[Any, Any, None]], object],
        objection: Callable[[Item], Objection | None] = lambda item: None,
    ) -> None:
        self._raft = raft
        self._machine = machine
        self._quota = quota
        self._clock = clock
        self._spawn, self._objection = spawn, objection
        self._queue: list[tuple[int, int, Ticket]] = []
        """A heap, by rank and then by arrival."""
        self._ranks, self._numbers = Ranks(), count()
        self._queued_bytes = self._queued_proposals = 0
        self._moved_at = float("-inf")
        """When an item was last taken from the queue, or found it empty."""
        self._overtaken_at = float("-inf")
        """When a light caller last went ahead of a long queue."""
        self._unread_requests = 0
        self._wait_estimate = WaitEstimate(clock, SECONDS_EACH)
        self._clocks_good_at = float("-inf")
        self._appended: tuple[int, int, Callable[[Fate, object], None]] = (0, 0, lambda fate, applied: None)
        """Index and term of the newest entry that was made here, and how to answer it."""
        self._notes: deque[tuple[Note, Callable[[bool], None]]] = deque()

    async def submit(self, items: Sequence[Item], deadline: float, *, dry_run: bool) -> list[Answer]:
        """Queue items and wait until ``deadline`` (monotonic seconds) for one answer per proposal or fact."""
        answers: list[EagerFuture[Sequence[Answer]]] = [EagerFuture() for _ in items]
        refusal = self.put(items, deadline, [partial(_set, each) for each in answers], dry_run=dry_run)
        if refusal is not None:
            return [refusal] * sum(map(answer_count, items))
        return [answer for each in answers for answer in await each]

    def put(
        self,
        items: Sequence[Item],
        deadline: float,
        told: Sequence[Callable[[Sequence[Answer]], None]],
        *,
        dry_run: bool = False,
    ) -> Unavailable | None:
        """Queue items. ``told`` has a function for each, which is called once with the item's answers, from within a
        tick of consensus: it must not raise. Returns why nothing was queued, or None."""
        now = self._clock.monotonic()
        if now - self._clocks_good_at >= CLOCKS_SECONDS:
            trouble = self._raft.clock_trouble
            if trouble is None:
                self._clocks_good_at = now
            else:
                self.refuse_queued(trouble, Code.CLOCK, but=self._accepts_clocks)
                if dry_run or not all(map(self._accepts_clocks, items)):
                    return not_admitted(Code.CLOCK, trouble)
        whose = caller(items[0])  # one for all, because later items may build on earlier ones
        refusal = self.overload(whose)
        if refusal is not None:
            return refusal
        weights = list(map(log_entry.weight, items))
        refusal = self._make_room(len(items), sum(weights), self._ranks.next(whose))
        if refusal is not None:
            return refusal
        if not self._queue:
            self._moved_at = now
        for item, weight, tell in zip(items, weights, told, strict=True):
            is_long = self._queued_proposals >= SHORT_ENTRY_MAX
            ticket = Ticket(item, whose, weight, deadline, dry_run, now, self._ahead(whose), tell)
            ticket.timer = self._clock.call_later(max(deadline - now, 0.0), ticket.expire)
            if self._add(ticket) < self._ranks.turn and is_long:
                self._overtaken_at = now
        if not self._is_filling():
            self._raft.kick()
        return None

    def expect(self, requests: int) -> None:
        """Note how many requests have reached this node, are still unread, and will probably bring items."""
        self._unread_requests = requests
        if self._queue and not self._is_filling():
            self._raft.kick()

    def overload(self, caller: str) -> Unavailable | None:
        """Why nothing more of this caller is queued now, or None. Cheap, so that it can be asked before a request is
        read."""
        while self._queue and self._queue[0][-1].is_answered:
            self._take()
        return self._wait_estimate.refusal(self._ahead(caller), self._moved_at) if self._queue else None

    def _ahead(self, caller: str) -> int:
        """About how many would be served before another item of this caller."""
        return min(len(self._queue), self._ranks.ahead(caller))

    def _make_room(self, items: int, weight: int, rank: int) -> Unavailable | None:
        """Refuse items of a higher rank until the new items fit into the queue. Returns why they do not, or None."""
        while len(self._queue) + items > QUEUE_ITEMS_MAX or self._queued_bytes + weight > QUEUE_BYTES_MAX:
            full = f"{len(self._queue)} items of {self._queued_bytes} bytes wait already"
            last = max(self._queue, default=None)
            if last is None or last[0] <= rank:
                return not_admitted(Code.OVERLOADED, full)
            self._queue.remove(last)
            heapq.heapify(self._queue)
            self._left(last[-1])
            last[-1].settle_all(not_admitted(Code.OVERLOADED, f"{full}, most of them before this one"))
        return None

    def _add(self, ticket: Ticket) -> int:
        """Queue a ticket, and return its rank."""
        size = ticket.size
        rank = self._ranks.join(ticket.caller, is_large=size > 1)
        heapq.heappush(self._queue, (rank, next(self._numbers), ticket))
        self._queued_bytes += ticket.weight
        self._queued_proposals += size
        return rank

    def _left(self, ticket: Ticket) -> None:
        self._ranks.leave(ticket.caller)
        self._queued_bytes -= ticket.weight
        self._queued_proposals -= ticket.size

    def note(self, note: Note, done: Callable[[bool], None]) -> None:
        """Add a note to the next entry, even if nothing else waits. ``done`` is called with True if this leader knows
        that the note was committed."""
        self._notes.append((note, done))
        self._raft.kick()

    def drop_notes(self) -> None:
        """Drop all notes: this node does not lead, so it may not write them to the log."""
        notes, self._notes = self._notes, deque()
        for _, done in notes:
            done(False)

    def refuse_queued(
        self, reason: str, code: Code = Code.NO_LEADER, but: Callable[[Item], bool] = lambda item: False
    ) -> None:
        """Answer queued items as "not admitted": none was appended, and this node cannot append them now. Those that
        ``but`` names stay."""
        queued, self._queue = sorted(self._queue), []
        for *_, ticket in queued:
            self._left(ticket)
        for *_, ticket in queued:
            if but(ticket.item):
                self._add(ticket)
            else:
                ticket.settle_all(not_admitted(code, reason))

    def clocks_being_accepted(self) -> bool:
        """Whether an admin's order to accept the clocks waits."""
        return any(self._accepts_clocks(ticket.item) for *_, ticket in self._queue)

    def _accepts_clocks(self, item: Item) -> bool:
        """Whether an item is an admin's order to accept the clocks. It may enter a log whose time stands still."""
        if not isinstance(item, ProposalItem) or CLUSTER.encode() not in item.sent:
            return False
        sent = decode(item.sent)
        return log_time.accepts(self._machine.chart, sent.project, sent.transition, sent.inputs)

    def waits(self) -> bool:
        """Whether `next_entry` has anything to look at."""
        return bool(self._queue or self._notes)

    def next_entry(self, term: int, stamp_us: int) -> tuple[bytes, Callable[[Fate, object], None]] | None:
        """Gather the next entry. None if nothing that waits may enter the log, or more is about to come."""
        if self._is_filling():  # `put`, `expect` or the timer of consensus brings the next tick
            return None
        place = Place(self._raft.last_index + 1, term, stamp_us)
        layer = self._machine.pending.open()
        notes, self._notes = self._notes, deque()
        for note, _ in notes:
            layer.judge(place, note)
        included, outcomes, verdicts = self._gather(layer, place, sum(log_entry.weight(note) for note, _ in notes))
        if not included and not notes:
            if verdicts:
                self._spawn(self._confirm(verdicts, place))
            if self._queue:
                self._raft.kick()
            return None
        items = (*(note for note, _ in notes), *(ticket.item for ticket in included))
        data = log_entry.encode(LogEntry(layer.chart_hash, self._raft.me, term, stamp_us, items))
        self._machine.pending.push(place, data, layer, outcomes)

        settle = partial(_settle, included, verdicts)
        self._appended = (place.index, place.term, settle)

        def done(fate: Fate, applied: object) -> None:
            for _, committed in notes:
                committed(fate is Fate.COMMITTED)
            settle(fate, applied)

        return data, done

    def _is_filling(self) -> bool:
        """Whether the next entry should wait for unread requests. A single item and a light caller never wait."""
        if len(self._queue) <= 1 or self._queued_proposals >= min(self._unread_requests, self._busy_entry_max()):
            return False
        rank, _, first = self._queue[0]
        return rank >= self._ranks.turn and self._clock.monotonic() - first.since < FILL_SECONDS_MAX

    def _busy_entry_max(self) -> int:
        """The size from which an entry takes no more from busy callers."""
        has_light_callers = self._clock.monotonic() - self._overtaken_at < LIGHT_CALLER_SECONDS
        return SHORT_ENTRY_MAX if has_light_callers else JUDGED_MAX

    def answer(self, applied: Applied) -> None:
        """Answer those whose entry was just applied. Consensus reports the entry's fate only after this node has also
        stored the new state, for which callers need not wait: the entry is on the disks of a majority."""
        index, term, settle = self._appended
        if (index, term) == (applied.position.index, applied.position.term):
            settle(Fate.COMMITTED, applied)

    def _gather(self, layer: Layer, place: Place, weight: int) -> tuple[list[Ticket], list[ItemOutcome], list[Verdict]]:
        """Judge waiting items by rank, until the entry, which has so many bytes already, is full or the limit of one
        tick is reached."""
        included: list[Ticket] = []
        outcomes: list[ItemOutcome] = []
        verdicts: list[Verdict] = []
        in_flight = Counter(self._quota.of(step.record for step in self._machine.pending.steps()))
        size = 0
        turn, busy_max = self._ranks.turn, self._busy_entry_max()
        epoch = self._machine.registry.cluster.members.config_epoch
        while self._queue and layer.registry.cluster.members.config_epoch == epoch:  # nothing follows a seal
            rank, _, ticket = self._queue[0]
            most = busy_max if rank >= turn else JUDGED_MAX
            if (size and size + ticket.size > most) or (weight and weight + ticket.weight > limits.ENTRY_BYTES_MAX):
                break
            self._take()
            if ticket.is_answered:
                continue
            size, weight = size + ticket.size, weight + ticket.weight
            objection = self._objection(ticket.item)
            trial, judged = self._judge(layer, place, ticket.item, in_flight)
            if objection is not None:
                verdicts.append((ticket, objected(judged, objection)))
            elif ticket.dry_run:
                verdicts.append((ticket, trial.explained(judged)))
            elif any(_changes_state(outcome) for outcome in judged):
                ticket.in_flight = True
                layer.absorb(trial)
                in_flight.update(self._quota.of(step.record for step in trial.steps))
                included.append(ticket)
                outcomes.extend(judged)
            elif all(_is_recorded(self._machine, outcome) for outcome in judged):
                ticket.settle(judged)
            else:
                ticket.in_flight = any(isinstance(outcome, Accepted) for outcome in judged)
                verdicts.append((ticket, judged))
        return included, outcomes, verdicts

    def _judge(
        self, layer: Layer, place: Place, item: Item, in_flight: Counter[str]
    ) -> tuple[Layer, tuple[ItemOutcome, ...]]:
        """Judge an item on a layer of its own. The layer joins the entry's if the item is accepted."""
        trial = Layer(layer, layer.chart)
        judged = trial.judge(place, item)
        excess = self._quota.excess(trial, in_flight)
        if excess is not None:  # append none of it; only answers that repeat earlier records still hold
            judged = tuple(o if _is_recorded(layer, o) else _too_many_projects(layer, o, excess) for o in judged)
        return trial, judged

    def _take(self) -> Ticket:
        rank, _, ticket = heapq.heappop(self._queue)
        self._ranks.serve(rank)
        self._left(ticket)
        self._moved_at = self._clock.monotonic()
        self._wait_estimate.on_left(ticket.since, ticket.ahead)
        return ticket

    async def _confirm(self, verdicts: list[Verdict], place: Place) -> None:
        """Confirm by a read round the state behind these verdicts, since no entry was appended along with them."""
        deadline = max(ticket.deadline for ticket, _ in verdicts)
        confirmed = False
        try:
            await self._raft.reads.confirm(deadline)
            await self._raft.reads.wait_applied(place.index - 1, deadline)
            confirmed = self._raft.term == place.term
        except (NotLeader, NoQuorum):
            pass
        finally:  # also when the node stops meanwhile, so that no caller is left waiting
            _release(verdicts, confirmed)


def _settle(included: list[Ticket], verdicts: list[Verdict], fate: Fate, applied: object) -> None:
    """Answer everything that was gathered with an entry, once the entry's fate is known.

    The items in the entry share its fate; its commit confirms the verdicts on the others.
    """
    if fate is Fate.COMMITTED and isinstance(applied, Applied):
        outcomes = iter(applied.outcomes)
        for ticket in included:
            ticket.settle([next(outcomes) for _ in range(ticket.size)])
    else:
        lost = not_admitted(Code.NO_LEADER, "leadership was lost and the entry was discarded")
        for ticket in included:
            ticket.settle_all(lost if fate is Fate.REFUSED else unknown("leadership was lost while it was on its way"))
    _release(verdicts, fate is Fate.COMMITTED)


def _set(answers: EagerFuture[Sequence[Answer]], found: Sequence[Answer]) -> None:
    if answers.done():  # the caller has left
        return
    if isinstance(found[0], Accepted) and not found[0].duplicate:
        answers.set_result_and_resume(found)
    else:  # other answers may be given while the queue is being changed, so their callers must not run now
        answers.set_result(found)


def _release(verdicts: list[Verdict], confirmed: bool) -> None:
    for ticket, judged in verdicts:
        if confirmed:
            ticket.settle(judged)
        elif ticket.in_flight:
            ticket.settle_all(unknown("an earlier proposal with this key was on its way when leadership was lost"))
        else:
            ticket.settle_all(not_admitted(Code.NO_LEADER, "leadership could not be confirmed for this verdict"))


def _changes_state(outcome: ItemOutcome) -> bool:
    return isinstance(outcome, FactAccepted) or (isinstance(outcome, Accepted) and not outcome.duplicate)


def _is_recorded(view: Machine | Layer, outcome: ItemOutcome) -> bool:
    """Whether the outcome repeats a record of this state.

    A committed record stays true whoever leads. A record in flight does not, nor does one of this same entry.
    """
    if not isinstance(outcome, Accepted) or not outcome.duplicate:
        return False
    held = view.ledger(outcome.project, outcome.idem_key)
    return held is not None and held.record_hash == outcome.record_hash


def _too_many_projects(layer: Layer, outcome: ItemOutcome, reason: str) -> Refused:
    assert not isinstance(outcome, FactAccepted)
    held = layer.project(outcome.project) or state.absent(outcome.project)
    return Refused(
        Code.TOO_MANY_PROJECTS,
        (reason,),
        outcome.project,
        outcome.transition,
        outcome.idem_key,
        head=held.state_hash,
        hlc_last=held.regions.hlc_last.hlc,
        quarantined=held.quarantined,
    )
