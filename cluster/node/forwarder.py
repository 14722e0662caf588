"""Forwards proposals from a follower to the leader, over the mutually authenticated connection between members.

The follower combines waiting calls into one message. The leader accepts it from authenticated members only, and never
forwards it again. A message contains parsed items with the verdicts of the node that received the request, but not the
caller's headers.

An answer of *not admitted* is a promise that nothing was sent. Until a message's body is requested, none of it has left
this node, and a caller that gives up is removed from it. After that, a missing answer means "unknown", not "refused".
"""

from __future__ import annotations

import asyncio
import heapq
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import count

from msgspec.msgpack import Decoder

from cluster.network.outbound import UnreachableError
from cluster.network.peer_calls import PeerCall, PeerConnections
from cluster.proposals.ranks import FairRanks, caller_of
from cluster.proposals.wait_estimate import WaitEstimate
from cluster.providers.hmmm_votes import TallyResult
from cluster.runtime.clock import Clock, run_with_timeout, wait_until_deadline
from swoosh import limits
from swoosh.entry import Item, count_item_outcomes, measure_item_bytes, pack_items
from swoosh.outcome import Answer, Code, Unavailable, build_not_admitted, build_unknown_outcome
from swoosh.quorum import SubmittedVote

MESSAGES_IN_FLIGHT = 4
SECONDS_EACH = 0.008
"""The expected time per call while few calls wait. The leader serves its own callers and other nodes as well."""
BUSY_MESSAGES, BUSY_ITEMS_MAX = 3, 32
"""The limits for the messages in flight for busy callers, and for the items in each. A caller is busy if it sends a
large batch, or another call before the last is answered. A message is answered as a whole, so light callers have
messages of their own."""
TURNS_IN_FLIGHT = 96
"""Calls with `Prefer: turn` that may wait at the leader. Each takes a connection; more are sent as ordinary calls."""
TRAVEL_SECONDS = 1.0
"""How long before its deadline a caller that waits for its turn is answered, or half of its time if that is less."""
LATE_ANSWER_SECONDS = 1.0
"""How long a message stays open after its callers' deadlines. A busy leader refuses them at that very moment, and
giving up on its answer would close the connection, so that the next message would need a TLS handshake."""
DEPOSED_SECONDS = 0.25
"""How long callers still wait for a member that no longer leads. If it runs, it answers at once."""
MESSAGE_ITEMS_MAX = limits.ENTRY_PROPOSALS_MAX
MESSAGE_BYTES_MAX = 2 * limits.BATCH_BODY_BYTES_MAX

ForwardedItems = tuple[int, bool, bytes]
"""One caller's items in a message: milliseconds left, dry run, packed items."""

TallyRequest = tuple[str, SubmittedVote | None, int]
"""A request for the votes on a council: the project, a new vote if there is one, and the milliseconds left."""

Submit = PeerCall[list[ForwardedItems], list[list[Answer]]]
SUBMIT = Submit("/peer/submit", Decoder(list[ForwardedItems]), Decoder(list[list[Answer]]), MESSAGE_BYTES_MAX)
IN_TURN = replace(SUBMIT, path=f"{SUBMIT.path}?in_turn")
"""This call has one proposal, whose answer may be delayed (proposals/turns.py). The first release treats it as
`SUBMIT`."""
VOTES = PeerCall[TallyRequest, TallyResult](
    "/peer/votes", Decoder(TallyRequest), Decoder(TallyResult), limits.BODY_BYTES_MAX
)


@dataclass(slots=True, eq=False)
class ForwardedCall:
    """The items that one caller wants forwarded to the leader, and the future for their answers.

    `sent` is set once the items may have left this node.
    """

    items: Sequence[Item]
    caller: str
    deadline: float
    dry_run: bool
    answers: asyncio.Future[list[Answer]]
    weight: int
    sent: bool = False
    in_turn: bool = False
    since: float = 0.0
    ahead: int = 0
    """The approximate number of other calls that were ahead of this one when it arrived."""

    @property
    def size(self) -> int:
        """The number of answers that the call expects, which is one per proposal or fact."""
        return sum(map(count_item_outcomes, self.items))

    def set_answers(self, answers: list[Answer]) -> None:
        """Give the caller its answers, unless it already has them."""
        if not self.answers.done():
            self.answers.set_result(answers)

    def fail(self, reason: str) -> None:
        """Answer a call to which the leader did not respond.

        The answer is "unknown" if the call may have arrived and changed something, and otherwise "not admitted".
        """
        lost: Unavailable = build_not_admitted(Code.NO_LEADER, reason)
        if self.sent and not self.dry_run:
            lost = build_unknown_outcome(reason)
        self.set_answers([lost] * self.size)


@dataclass(slots=True, eq=False)
class CallQueue:
    """A queue of calls that may share a message to the leader, and the messages that are in flight for it.

    ``serve`` is called with the rank of each call that leaves the queue.
    """

    messages_max: int
    items_max: int
    serve: Callable[[int], None] = lambda rank: None
    waiting: list[tuple[int, int, ForwardedCall]] = field(default_factory=list)
    """A heap, by rank and then by arrival."""
    messages: dict[asyncio.Task[None], None] = field(default_factory=dict)

    @property
    def can_send(self) -> bool:
        """Whether another message may be sent without exceeding the limit of messages in flight."""
        return len(self.messages) < self.messages_max

    def take_batch(self) -> list[ForwardedCall]:
        """Remove and return the next calls that fit into one message. The items of a single call always fit."""
        batch: list[ForwardedCall] = []
        size = bulk = 0
        while self.waiting:
            rank, _, call = self.waiting[0]
            full = size + call.size > self.items_max or bulk + call.weight > limits.BATCH_BODY_BYTES_MAX
            if batch and full:
                break
            heapq.heappop(self.waiting)
            self.serve(rank)
            if not call.answers.done():
                batch.append(call)
                size, bulk = size + call.size, bulk + call.weight
        return batch


class Forwarder:
    """Forwards proposals, facts and votes from this node to the leader."""

    def __init__(self, peers: PeerConnections, clock: Clock) -> None:
        self._peers = peers
        self._clock = clock
        self._channels: dict[str, LeaderChannel] = {}
        self._leader = ""

    def on_leader(self, leader: str) -> None:
        """Stop waiting for former leaders soon, because one that hangs would keep its callers until their deadlines."""
        if leader != self._leader:
            self._leader = leader
            self._clock.call_later(DEPOSED_SECONDS, self._abandon_former_leaders)

    def _abandon_former_leaders(self) -> None:
        for member, channel in self._channels.items():
            if member != self._leader:
                channel.stop()

    async def submit(
        self, leader: str, items: Sequence[Item], deadline: float, *, dry_run: bool = False, in_turn: bool = False
    ) -> list[Answer]:
        """Forward items to the leader, and return one answer per proposal or fact by `deadline` (monotonic seconds)."""
        answers: asyncio.Future[list[Answer]] = asyncio.get_running_loop().create_future()
        call = ForwardedCall(
            items, caller_of(items[0]), deadline, dry_run, answers, sum(map(measure_item_bytes, items)), in_turn=in_turn
        )
        channel = self._get_channel(leader)
        refusal = channel.check_overload(call.caller)
        if refusal is not None:
            return [refusal] * call.size
        channel.enqueue(call)
        try:
            if not await wait_until_deadline(self._clock, deadline, call.answers):
                call.fail(f"{leader}, the leader, did not answer in time")
            return call.answers.result()
        finally:
            call.answers.cancel()  # removes a caller that left from messages not yet sent
            channel.on_call_finished(call)

    def check_overload(self, leader: str, caller: str) -> Unavailable | None:
        """Return a refusal if too many calls wait to forward more for this caller, and otherwise None.

        The check is cheap, so that it can be made before a request is read.
        """
        return self._get_channel(leader).check_overload(caller)

    def _get_channel(self, leader: str) -> LeaderChannel:
        if leader not in self._channels:
            self._channels[leader] = LeaderChannel(leader, self._peers, self._clock)
        return self._channels[leader]

    async def tally_votes(self, leader: str, project: str, vote: SubmittedVote | None, deadline: float) -> TallyResult:
        """Fetch the leader's votes on a project's council, and pass on `vote` if one is given.

        If the leader does not respond, it is unknown whether the vote arrived.
        """
        left = max(0.0, deadline - self._clock.monotonic())
        request = VOTES.send_to_peer(self._peers, leader, (project, vote, int(left * 1000)))
        try:
            return await run_with_timeout(self._clock, left, request)
        except (UnreachableError, TimeoutError) as error:
            return build_unknown_outcome(f"{leader}, the leader: {error}")

    def stop(self) -> None:
        """Cancel the messages in flight. Their outcome is unknown."""
        for channel in self._channels.values():
            channel.stop()


class LeaderChannel:
    """Queues the calls for one leader, and sends them to it in a limited number of concurrent messages."""

    def __init__(self, leader: str, peers: PeerConnections, clock: Clock) -> None:
        self._leader, self._given_up = leader, f"forwarding to {leader} was given up"
        self._peers = peers
        self._clock = clock
        self._ranks, self._numbers = FairRanks(), count()
        self._light = CallQueue(MESSAGES_IN_FLIGHT, MESSAGE_ITEMS_MAX)
        self._busy = CallQueue(BUSY_MESSAGES, BUSY_ITEMS_MAX, self._ranks.on_served)
        """Only these calls advance the round. Otherwise one fast caller would make a flood of many keys look light."""
        self._turns = CallQueue(TURNS_IN_FLIGHT, 1)
        self._is_flush_scheduled = False
        self._wait_estimate = WaitEstimate(clock, SECONDS_EACH)
        self._unanswered = 0
        """This leaves out calls with `Prefer: turn`, because their wait depends on their project and not on the
        load."""

    def check_overload(self, caller: str) -> Unavailable | None:
        """Return a refusal if another call of this caller would wait too long, and otherwise None."""
        return self._wait_estimate.check_overload(self._count_ahead(caller))

    def _count_ahead(self, caller: str) -> int:
        return min(self._unanswered, self._ranks.count_ahead(caller))

    def on_call_finished(self, call: ForwardedCall) -> None:
        """Stop counting a call that has been answered, or whose caller has gone."""
        if not call.in_turn:
            self._unanswered -= 1
            self._ranks.leave(call.caller)
            self._wait_estimate.record_wait(call.since, call.ahead)

    def enqueue(self, call: ForwardedCall) -> None:
        """Queue a call for the leader.

        It is sent with the others that arrive in the same iteration of the event loop, or when a message in flight is
        done. A call with `Prefer: turn` is sent alone.
        """
        rank = self._ranks.next_rank(call.caller)
        is_busy = call.size >= BUSY_ITEMS_MAX or (
            rank >= self._ranks.current_round and call.caller in self._ranks.waiting
        )
        if not call.in_turn:
            call.since, call.ahead = self._clock.monotonic(), self._count_ahead(call.caller)
            self._unanswered += 1
            self._ranks.join(call.caller)
        if call.in_turn and self._turns.can_send:
            self._start_message(self._turns, [call], IN_TURN)
            return
        queue = self._busy if is_busy else self._light
        heapq.heappush(queue.waiting, (rank, next(self._numbers), call))
        if not self._is_flush_scheduled:
            self._is_flush_scheduled = True
            self._clock.call_later(0, self._flush_queues)

    def stop(self) -> None:
        """Answer all calls: those not yet sent as "not admitted", and those in flight as "unknown"."""
        for queue in (self._light, self._busy, self._turns):
            waiting, queue.waiting = queue.waiting, []
            for *_, call in waiting:
                call.fail(self._given_up)
            for message in queue.messages:
                message.cancel()

    def _flush_queues(self) -> None:
        self._is_flush_scheduled = False
        for queue in (self._light, self._busy):
            while queue.waiting and queue.can_send:
                self._start_message(queue, queue.take_batch(), SUBMIT)

    def _start_message(self, queue: CallQueue, calls: list[ForwardedCall], peer_call: Submit) -> None:
        message = asyncio.ensure_future(self._send_message(calls, peer_call))
        queue.messages[message] = None
        message.add_done_callback(partial(self._on_message_done, queue, calls))

    def _on_message_done(self, queue: CallQueue, calls: list[ForwardedCall], message: asyncio.Task[None]) -> None:
        del queue.messages[message]
        if message.cancelled():
            for call in calls:  # `_send_message` may not have started
                call.fail(self._given_up)
        else:
            self._flush_queues()
            message.result()

    async def _send_message(self, calls: list[ForwardedCall], peer_call: Submit) -> None:
        live: list[ForwardedCall] = []
        reason = self._given_up
        request = asyncio.ensure_future(
            peer_call.send_once_connected(self._peers, self._leader, lambda: self._build_message(calls, live))
        )
        try:
            last = max((call.deadline for call in calls), default=0.0)
            if await wait_until_deadline(self._clock, last + LATE_ANSWER_SECONDS, request):
                answers = request.result()
                if [len(group) for group in answers] != [call.size for call in live]:
                    raise UnreachableError("the leader's answers do not match the forwarded items")
                for call, call_answers in zip(live, answers, strict=True):
                    call.set_answers(call_answers)
        except UnreachableError as error:
            reason = str(error)
        finally:
            request.cancel()
            for call in calls:
                call.fail(reason)

    def _build_message(self, calls: list[ForwardedCall], live: list[ForwardedCall]) -> list[ForwardedItems]:
        """Build the message for the leader, just before its first byte is sent.

        The calls that it contains are added to ``live``. Calls whose callers have given up are left out.
        """
        live += [call for call in calls if not call.answers.done()]
        now = self._clock.monotonic()
        groups = []
        for call in live:
            call.sent = True
            left = call.deadline - now
            travel = min(TRAVEL_SECONDS, left / 2) if call.in_turn else 0.0
            groups.append((max(0, int((left - travel) * 1000)), call.dry_run, pack_items(list(call.items))))
        return groups
