"""Forwarding proposals from a follower to the leader, over the mutually authenticated connection between members.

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

from cluster.network.outbound import Unreachable
from cluster.network.peer_calls import PeerCall, Peers
from cluster.proposals.ranks import Ranks, caller
from cluster.proposals.wait_estimate import WaitEstimate
from cluster.providers.hmmm_votes import TallyResult
from cluster.runtime.clock import Clock, done_by, within
from swoosh import limits
from swoosh.entry import Item, answer_count, pack_items, weight
from swoosh.outcome import Answer, Code, Unavailable, not_admitted, unknown
from swoosh.quorum import Vote

MESSAGES_IN_FLIGHT = 4
SECONDS_EACH = 0.008
"""What a call is expected to take while few wait. The leader serves its own callers and other nodes as well."""
BUSY_MESSAGES, BUSY_ITEMS_MAX = 3, 32
"""Messages in flight, and items in each, for busy callers: those that send a large batch, or another call before the
last is answered. A message is answered as a whole, so light callers have messages of their own."""
TURNS_IN_FLIGHT = 96
"""Calls with `Prefer: turn` that may wait at the leader. Each takes a connection; more are sent as ordinary calls."""
TRAVEL_SECONDS = 1.0
"""How long before its deadline a caller that waits for its turn is answered, or half of its time if that is less."""
LATE_ANSWER_SECONDS = 1.0
"""How long a message stays open after its callers' deadlines. A busy leader refuses them at that very moment, and
giving up on its answer would close the connection, so that the next message needed a TLS handshake."""
DEPOSED_SECONDS = 0.25
"""How long callers still wait for a member that no longer leads. If it runs, it answers at once."""
MESSAGE_ITEMS_MAX = limits.ENTRY_PROPOSALS_MAX
MESSAGE_BYTES_MAX = 2 * limits.BATCH_BODY_BYTES_MAX

Group = tuple[int, bool, bytes]
"""One caller's items in a message: milliseconds left, dry run, packed items."""

Ballot = tuple[str, Vote | None, int]
"""A question about votes: project, a new vote if there is one, milliseconds left."""

Submit = PeerCall[list[Group], list[list[Answer]]]
SUBMIT = Submit("/peer/submit", Decoder(list[Group]), Decoder(list[list[Answer]]), MESSAGE_BYTES_MAX)
IN_TURN = replace(SUBMIT, path=f"{SUBMIT.path}?in_turn")
"""Has one proposal, whose answer may be held back (proposals/turns.py). The first release takes it as `SUBMIT`."""
VOTES = PeerCall[Ballot, TallyResult]("/peer/votes", Decoder(Ballot), Decoder(TallyResult), limits.BODY_BYTES_MAX)


@dataclass(slots=True, eq=False)
class Call:
    """The items of one caller, and the future for its answers. `sent` is set once the items may have left this node."""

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
    """About how many other calls were to be answered before it when it came."""

    @property
    def size(self) -> int:
        """The number of answers it expects: one per proposal or fact."""
        return sum(map(answer_count, self.items))

    def settle(self, answers: list[Answer]) -> None:
        """Set the answers, unless they are already set."""
        if not self.answers.done():
            self.answers.set_result(answers)

    def lose(self, reason: str) -> None:
        """Settle a call that got no answer: "unknown" if it may have arrived and changed something, else "not
        admitted".
        """
        lost: Unavailable = not_admitted(Code.NO_LEADER, reason)
        if self.sent and not self.dry_run:
            lost = unknown(reason)
        self.settle([lost] * self.size)


@dataclass(slots=True, eq=False)
class Track:
    """Calls that may share a message, and their messages in flight. ``serve`` is told the rank of each that leaves."""

    messages_max: int
    items_max: int
    serve: Callable[[int], None] = lambda rank: None
    waiting: list[tuple[int, int, Call]] = field(default_factory=list)
    """A heap, by rank and then by arrival."""
    messages: dict[asyncio.Task[None], None] = field(default_factory=dict)

    @property
    def is_free(self) -> bool:
        """Whether one more message may leave."""
        return len(self.messages) < self.messages_max

    def take(self) -> list[Call]:
        """Take the calls that fit into one message, at least one. The items of a single call always fit."""
        taken: list[Call] = []
        size = bulk = 0
        while self.waiting:
            rank, _, call = self.waiting[0]
            full = size + call.size > self.items_max or bulk + call.weight > limits.BATCH_BODY_BYTES_MAX
            if taken and full:
                break
            heapq.heappop(self.waiting)
            self.serve(rank)
            if not call.answers.done():
                taken.append(call)
                size, bulk = size + call.size, bulk + call.weight
        return taken


class Forwarder:
    """Forwards items to the leader. Each node has one, and calls its `submit`."""

    def __init__(self, peers: Peers, clock: Clock) -> None:
        self._peers = peers
        self._clock = clock
        self._lanes: dict[str, Lane] = {}
        self._leader = ""

    def on_leader(self, leader: str) -> None:
        """Soon stop waiting for other members: one that hangs would hold its callers until their deadline."""
        if leader != self._leader:
            self._leader = leader
            self._clock.call_later(DEPOSED_SECONDS, self._leave_others)

    def _leave_others(self) -> None:
        for member, lane in self._lanes.items():
            if member != self._leader:
                lane.stop()

    async def submit(
        self, leader: str, items: Sequence[Item], deadline: float, *, dry_run: bool = False, in_turn: bool = False
    ) -> list[Answer]:
        """Forward items and return one answer per proposal or fact, by `deadline` (monotonic seconds) at the latest."""
        answers: asyncio.Future[list[Answer]] = asyncio.get_running_loop().create_future()
        call = Call(items, caller(items[0]), deadline, dry_run, answers, sum(map(weight, items)), in_turn=in_turn)
        lane = self._lane(leader)
        refusal = lane.overload(call.caller)
        if refusal is not None:
            return [refusal] * call.size
        lane.put(call)
        try:
            if not await done_by(self._clock, deadline, call.answers):
                call.lose(f"{leader}, the leader, did not answer in time")
            return call.answers.result()
        finally:
            call.answers.cancel()  # removes a caller that left from messages not yet sent
            lane.on_left(call)

    def overload(self, leader: str, caller: str) -> Unavailable | None:
        """Why nothing more of this caller is forwarded now, or None. Cheap, so that it can be asked before a request is
        read."""
        return self._lane(leader).overload(caller)

    def _lane(self, leader: str) -> Lane:
        if leader not in self._lanes:
            self._lanes[leader] = Lane(leader, self._peers, self._clock)
        return self._lanes[leader]

    async def poll(self, leader: str, project: str, vote: Vote | None, deadline: float) -> TallyResult:
        """Ask the leader for the votes it has, and pass on `vote` if given. Without an answer, it is unknown whether
        the vote arrived.
        """
        left = max(0.0, deadline - self._clock.monotonic())
        asking = VOTES.ask(self._peers, leader, (project, vote, int(left * 1000)))
        try:
            return await within(self._clock, left, asking)
        except (Unreachable, TimeoutError) as error:
            return unknown(f"{leader}, the leader: {error}")

    def stop(self) -> None:
        """Cancel the messages in flight. Their outcome is unknown."""
        for lane in self._lanes.values():
            lane.stop()


class Lane:
    """The queue of calls for one leader, and the few messages in flight to it."""

    def __init__(self, leader: str, peers: Peers, clock: Clock) -> None:
        self._leader, self._given_up = leader, f"forwarding to {leader} was given up"
        self._peers = peers
        self._clock = clock
        self._ranks, self._numbers = Ranks(), count()
        self._light = Track(MESSAGES_IN_FLIGHT, MESSAGE_ITEMS_MAX)
        self._busy = Track(BUSY_MESSAGES, BUSY_ITEMS_MAX, self._ranks.serve)
        """Only these calls advance the round. Otherwise one fast caller would make a flood of many keys look light."""
        self._turns = Track(TURNS_IN_FLIGHT, 1)
        self._woken = False
        self._wait_estimate = WaitEstimate(clock, SECONDS_EACH)
        self._unanswered = 0
        """Without those that wait for their turn: how long they wait depends on their project, not on the load."""

    def overload(self, caller: str) -> Unavailable | None:
        """Why no more calls of this caller are taken now, or None."""
        return self._wait_estimate.refusal(self._ahead(caller))

    def _ahead(self, caller: str) -> int:
        return min(self._unanswered, self._ranks.ahead(caller))

    def on_left(self, call: Call) -> None:
        """A call is answered, or its caller has left."""
        if not call.in_turn:
            self._unanswered -= 1
            self._ranks.leave(call.caller)
            self._wait_estimate.on_left(call.since, call.ahead)

    def put(self, call: Call) -> None:
        """Queue a call. It is sent with others that arrive in the same turn of the event loop, or when a message in
        flight is done. One that waits for its turn goes alone.
        """
        rank = self._ranks.next(call.caller)
        is_busy = call.size >= BUSY_ITEMS_MAX or (rank >= self._ranks.turn and call.caller in self._ranks.waiting)
        if not call.in_turn:
            call.since, call.ahead = self._clock.monotonic(), self._ahead(call.caller)
            self._unanswered += 1
            self._ranks.join(call.caller)
        if call.in_turn and self._turns.is_free:
            self._post(self._turns, [call], IN_TURN)
            return
        track = self._busy if is_busy else self._light
        heapq.heappush(track.waiting, (rank, next(self._numbers), call))
        if not self._woken:
            self._woken = True
            self._clock.call_later(0, self._wake)

    def stop(self) -> None:
        """Settle all calls: those not yet sent as "not admitted", those in flight as "unknown"."""
        for track in (self._light, self._busy, self._turns):
            waiting, track.waiting = track.waiting, []
            for *_, call in waiting:
                call.lose(self._given_up)
            for message in track.messages:
                message.cancel()

    def _wake(self) -> None:
        self._woken = False
        for track in (self._light, self._busy):
            while track.waiting and track.is_free:
                self._post(track, track.take(), SUBMIT)

    def _post(self, track: Track, calls: list[Call], how: Submit) -> None:
        message = asyncio.ensure_future(self._send(calls, how))
        track.messages[message] = None
        message.add_done_callback(partial(self._sent, track, calls))

    def _sent(self, track: Track, calls: list[Call], message: asyncio.Task[None]) -> None:
        del track.messages[message]
        if message.cancelled():
            for call in calls:  # `_send` may not have begun
                call.lose(self._given_up)
        else:
            self._wake()
            message.result()

    async def _send(self, calls: list[Call], how: Submit) -> None:
        live: list[Call] = []
        reason = self._given_up
        asking = asyncio.ensure_future(
            how.ask_once_connected(self._peers, self._leader, lambda: self._groups(calls, live))
        )
        try:
            last = max((call.deadline for call in calls), default=0.0)
            if await done_by(self._clock, last + LATE_ANSWER_SECONDS, asking):
                answers = asking.result()
                if [len(group) for group in answers] != [call.size for call in live]:
                    raise Unreachable("the leader's answers do not match the forwarded items")
                for call, its in zip(live, answers, strict=True):
                    call.settle(its)
        except Unreachable as error:
            reason = str(error)
        finally:
            asking.cancel()
            for call in calls:
                call.lose(reason)

    def _groups(self, calls: list[Call], live: list[Call]) -> list[Group]:
        """The message, made when its first byte is about to be sent. Calls that gave up are left out of it and of
        ``live``."""
        live += [call for call in calls if not call.answers.done()]
        now = self._clock.monotonic()
        groups = []
        for call in live:
            call.sent = True
            left = call.deadline - now
            travel = min(TRAVEL_SECONDS, left / 2) if call.in_turn else 0.0
            groups.append((max(0, int((left - travel) * 1000)), call.dry_run, pack_items(list(call.items))))
        return groups
