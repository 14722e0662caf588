"""Forwards proposals from a follower to the leader, over the mutually authenticated connection between members.

The follower combines waiting calls into one message. The leader accepts such messages from authenticated members only,
and never forwards them again. A message contains the parsed items with the results of the follower's admission checks,
but of the caller's headers only `traceparent`.

A message is answered as a whole, so calls that may wait long at the leader have messages of their own: those of busy
callers, those that wait for their turn, and those whose project the leader must first load from its store. Only the
leader knows the last kind. It returns them unevaluated, and the follower sends them again, apart for each project.

An answer of *not admitted* is a promise that nothing was sent. Until the connection asks for a message's body, no part
of the message has left this node, and the call of a caller that gives up is removed from it. Once the body has been
sent, a missing answer means "unknown", not "refused".
"""

import asyncio
import heapq
from collections import Counter, defaultdict
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import count, islice

from msgspec import Struct
from msgspec.msgpack import Decoder

from cluster.network.outbound import UnreachableError
from cluster.network.peer_calls import PeerCall, PeerConnections
from cluster.proposals.ranks import RoundRobinRanker, extract_signer_and_project
from cluster.proposals.returning_callers import ReturningCallers
from cluster.proposals.wait_estimate import QueueWaitEstimator
from cluster.providers.hmmm_votes import TallyResult
from cluster.raft.timeouts import AdaptiveTimeouts
from cluster.runtime.clock import Clock, TimerHandle, wait_for_future_or_deadline
from cluster.telemetry.trace_parents import FORWARDED_TRACES_PARAMETER, TraceParents
from swoosh import limits
from swoosh.entry import Item, count_proposals_and_facts, measure_item_bytes, pack_items
from swoosh.outcome import Answer, Code, Unavailable, build_not_admitted_response, build_unknown_outcome_response
from swoosh.quorum import SubmittedVote

MESSAGES_IN_FLIGHT_MAX = 4
MESSAGE_FILL_SECONDS_MAX = 0.02
"""While others are in flight, a busy caller's call waits for at most this many seconds for more to share its message.

A message takes more processor time than a step, and the leader gathers the waiting steps into one log entry anyway.
"""
STARVED_FILL_SECONDS_MAX = 0.4
"""A node that is short of processor time needs this long to read as many calls."""
RETURN_SHARE = 0.5
"""The callers of a message are waited for during this share of the time that it took (returning_callers.py)."""
EXPECTED_SECONDS_PER_CALL = 0.008
"""A forwarded call is expected to take this many seconds while few calls wait.

The estimate allows for the leader serving its own callers and other nodes as well.
"""
BUSY_MESSAGES, BUSY_ITEMS_MAX = 3, 32
"""The limits for the messages in flight for busy callers, and for the items in each. A caller is busy if it sends a
large batch, or another call before the last is answered."""
BUSY_PROJECT_CALLERS_MIN = 16
"""While this many callers wait for one project, those that send it one call after another are busy too."""
LOADING_PROJECTS_MAX = 8
"""Deferred calls wait at the leader for at most this many projects, which is more than it loads at a time.

Each project occupies a connection.
"""
TURN_CALLS_IN_FLIGHT_MAX = 96
"""At most this many forwarded calls with `Prefer: turn` may wait at the leader, because each occupies a connection.

Further such calls are sent as ordinary calls.
"""
TURN_RESPONSE_MARGIN_SECONDS = 1.0
"""The leader answers a forwarded call with `Prefer: turn` this many seconds before the caller's deadline, so that the
answer arrives in time.

The margin is at most half of the caller's remaining time.
"""
LATE_ANSWER_SECONDS = 1.0
"""A message to the leader stays open for this many seconds after its callers' deadlines.

A busy leader refuses the calls exactly at their deadlines. Giving up on that answer would close the connection, and the
next message would need a new TLS handshake.
"""
FORMER_LEADER_WAIT_SECONDS = 0.25
"""Forwarded calls still wait this many seconds for a member that is no longer the leader.

If that member is running, it answers at once.
"""
MESSAGE_ITEMS_MAX = limits.ENTRY_PROPOSALS_MAX
MESSAGE_BYTES_MAX = 2 * limits.BATCH_BODY_BYTES_MAX

ForwardedItems = tuple[int, bool, bytes]
"""Holds one caller's part of a message to the leader: the milliseconds until its deadline, whether it is a dry run,
and its packed items.
"""


class DeferredForLoad(Struct, frozen=True):
    """Says that the leader has not admitted a call, because it must first load ``project``."""

    project: str


ForwardedResult = list[Answer] | DeferredForLoad

TallyRequest = tuple[str, SubmittedVote | None, int]
"""Asks the leader for the votes on a council.

It holds the project, an optional new vote, and the milliseconds until the deadline.
"""

SubmitPeerCall = PeerCall[list[ForwardedItems], list[ForwardedResult]]
SUBMIT_CALL = SubmitPeerCall(
    "/peer/submit", Decoder(list[ForwardedItems]), Decoder(list[ForwardedResult]), MESSAGE_BYTES_MAX
)
SUBMIT_OR_DEFER_CALL = replace(SUBMIT_CALL, path=f"{SUBMIT_CALL.path}?may_defer")
"""Only this peer call may be answered with `DeferredForLoad`."""
SUBMIT_IN_TURN_CALL = replace(SUBMIT_CALL, path=f"{SUBMIT_CALL.path}?in_turn")
"""This peer call forwards one proposal with `Prefer: turn`, whose answer the leader may delay (proposals/turns.py)."""
TALLY_VOTES_CALL = PeerCall[TallyRequest, TallyResult](
    "/peer/votes", Decoder(TallyRequest), Decoder(TallyResult), limits.BODY_BYTES_MAX
)


@dataclass(slots=True, eq=False)
class ForwardedCall:
    """Holds the items that one caller wants forwarded to the leader, and the future for their answers.

    `sent` is set while the leader may have the items.
    """

    items: Sequence[Item]
    caller: str
    project: str
    deadline: float
    dry_run: bool
    answers: asyncio.Future[list[Answer]]
    weight: int
    sent: bool = False
    in_turn: bool = False
    is_prompt: bool = False
    since: float = 0.0
    ahead: int = 0
    """Estimates how many other calls were waiting ahead of this call when it arrived."""

    @property
    def size(self) -> int:
        """Return the number of answers that the call expects, which is one per proposal or fact."""
        return sum(map(count_proposals_and_facts, self.items))

    def set_answers(self, answers: list[Answer]) -> None:
        """Give the caller its answers, unless it already has them."""
        if not self.answers.done():
            self.answers.set_result(answers)

    def answer_with_failure(self, reason: str) -> None:
        """Answer a call to which the leader did not respond.

        The answer is "unknown" if the call may have arrived and changed something, and otherwise "not admitted".
        """
        lost: Unavailable = build_not_admitted_response(Code.NO_LEADER, reason)
        if self.sent and not self.dry_run:
            lost = build_unknown_outcome_response(reason)
        self.set_answers([lost] * self.size)


@dataclass(slots=True, eq=False)
class ForwardedCallQueue:
    """Queues forwarded calls that may share a message to the leader, and tracks the queue's messages in flight.

    ``serve`` is called with the rank of each call that leaves the queue.
    """

    peer_call: SubmitPeerCall
    messages_max: int
    items_max: int
    serve: Callable[[int], None] = lambda rank: None
    waiting: list[tuple[int, int, ForwardedCall]] = field(default_factory=list)
    """Holds the waiting calls as a heap, ordered by rank and then by arrival."""
    messages: dict[asyncio.Task[None], int] = field(default_factory=dict)
    """Maps each message in flight to the number of its calls."""

    @property
    def should_wait_for_more_calls(self) -> bool:
        """Return whether fewer calls wait than are in flight, and they would not fill a message either."""
        is_minority = len(self.waiting) < sum(self.messages.values())
        return is_minority and sum(call.size for *_, call in self.waiting) < self.items_max

    @property
    def can_send_message(self) -> bool:
        """Return whether another message may be sent without exceeding the limit of messages in flight."""
        return len(self.messages) < self.messages_max

    def pop_calls_for_message(self) -> list[ForwardedCall]:
        """Remove and return the next waiting calls that fit into one message to the leader.

        The first call is taken whatever its size.
        """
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
                size = size + call.size
                bulk = bulk + call.weight
        return batch


class LeaderForwarder:
    """Forwards proposals, facts and votes from this node to the leader."""

    def __init__(self, peers: PeerConnections, clock: Clock, timeouts: AdaptiveTimeouts, traces: TraceParents) -> None:
        self._traces = traces
        self._peers = peers
        self._clock = clock
        self._timeouts = timeouts
        self._channels: dict[str, LeaderChannel] = {}
        self._leader = ""

    def on_leader(self, leader: str) -> None:
        """Record the new ``leader``, and give up the calls to former leaders after a short time.

        Otherwise a former leader that hangs would keep its callers waiting until their deadlines.
        """
        if leader != self._leader:
            self._leader = leader
            self._clock.call_later(self._timeouts.stretch(FORMER_LEADER_WAIT_SECONDS), self._abandon_former_leaders)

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
            items,
            *extract_signer_and_project(items[0]),
            deadline,
            dry_run,
            answers,
            sum(map(measure_item_bytes, items)),
            in_turn=in_turn,
        )
        channel = self._get_channel(leader)
        refusal = channel.find_overload_refusal(call.caller)
        if refusal is not None:
            return [refusal] * call.size
        channel.enqueue_call(call)
        give_up = partial(call.answer_with_failure, f"{leader}, the leader, did not answer in time")
        timer = self._clock.call_later(max(deadline - self._clock.monotonic(), 0.0), give_up)
        try:
            return await call.answers
        finally:
            timer.cancel()
            call.answers.cancel()  # removes a caller that left from messages not yet sent
            channel.stop_counting_call(call)

    def find_overload_refusal(self, leader: str, caller: str) -> Unavailable | None:
        """Return a refusal if too many calls already wait for ``leader`` to accept another call from ``caller``.

        Otherwise, return None.

        The check is cheap, so that it can be made before a request is read.
        """
        return self._get_channel(leader).find_overload_refusal(caller)

    def _get_channel(self, leader: str) -> LeaderChannel:
        if leader not in self._channels:
            self._channels[leader] = LeaderChannel(leader, self._peers, self._clock, self._timeouts, self._traces)
        return self._channels[leader]

    async def forward_vote_and_fetch_tally(
        self, leader: str, project: str, vote: SubmittedVote | None, deadline: float
    ) -> TallyResult:
        """Fetch the leader's votes on a project's council, and pass on `vote` if one is given.

        If the leader does not respond, it is unknown whether the vote arrived.
        """
        return await self._get_channel(leader).send_vote(project, vote, deadline)

    def stop(self) -> None:
        """Cancel all messages to the leader.

        The callers whose messages were in flight are told that the outcome is unknown.
        """
        for channel in self._channels.values():
            channel.stop()


class LeaderChannel:
    """Queues the calls for one leader, and sends them to it in a limited number of concurrent messages."""

    def __init__(
        self, leader: str, peers: PeerConnections, clock: Clock, timeouts: AdaptiveTimeouts, traces: TraceParents
    ) -> None:
        self._leader = leader
        self._traces = traces
        self._given_up = f"forwarding to {leader} was given up"
        self._peers = peers
        self._clock = clock
        self._timeouts = timeouts
        self._ranks = RoundRobinRanker()
        self._numbers = count()
        self._light = ForwardedCallQueue(SUBMIT_OR_DEFER_CALL, MESSAGES_IN_FLIGHT_MAX, MESSAGE_ITEMS_MAX)
        self._busy = ForwardedCallQueue(
            SUBMIT_OR_DEFER_CALL, BUSY_MESSAGES, BUSY_ITEMS_MAX, self._ranks.record_served_rank
        )
        """Only these calls advance the round. Otherwise one fast caller would make a flood of many keys look light."""
        self._turns = ForwardedCallQueue(SUBMIT_IN_TURN_CALL, TURN_CALLS_IN_FLIGHT_MAX, 1)
        self._deferred: dict[str, ForwardedCallQueue] = {}
        """Holds a queue for each project that the leader is loading, the oldest first."""
        self._votes: list[asyncio.Task[TallyResult]] = []
        self._is_flush_scheduled = False
        self._fill_timer: TimerHandle | None = None
        self._returning = ReturningCallers(clock, self._send_queued_calls)
        self._wait_estimate = QueueWaitEstimator(clock, EXPECTED_SECONDS_PER_CALL)
        self._unanswered: set[ForwardedCall] = set()
        """This leaves out calls that are deferred or wait for their turn, since their wait depends on their project."""
        self._callers_by_project: defaultdict[str, Counter[str]] = defaultdict(Counter)

    def find_overload_refusal(self, caller: str) -> Unavailable | None:
        """Return a refusal if another call of this caller would wait too long, and otherwise None."""
        return self._wait_estimate.find_overload_refusal(self._estimate_calls_ahead(caller))

    def _estimate_calls_ahead(self, caller: str) -> int:
        return min(len(self._unanswered), self._ranks.estimate_items_ahead(caller))

    def _count_call(self, call: ForwardedCall) -> None:
        call.since, call.ahead = self._clock.monotonic(), self._estimate_calls_ahead(call.caller)
        self._unanswered.add(call)
        self._ranks.add_waiting_item(call.caller)
        self._callers_by_project[call.project][call.caller] += 1

    def stop_counting_call(self, call: ForwardedCall) -> None:
        """Stop counting a call that has been answered or deferred, or whose caller has gone."""
        if call not in self._unanswered:
            return
        self._unanswered.remove(call)
        self._ranks.remove_waiting_item(call.caller)
        self._wait_estimate.record_wait(call.since, call.ahead)
        callers = self._callers_by_project[call.project]
        callers[call.caller] -= 1
        if not callers[call.caller]:
            del callers[call.caller]
        if not callers:
            del self._callers_by_project[call.project]

    def enqueue_call(self, call: ForwardedCall) -> None:
        """Queue a call for the leader.

        The call is sent together with the other calls that arrive in the same iteration of the event loop, or later
        if other calls are in flight or about to come. A call with `Prefer: turn` is sent alone.
        """
        if call.in_turn and self._turns.can_send_message:
            self._start_message(self._turns, [call])
            return
        rank = self._ranks.peek_next_rank(call.caller)
        is_project_busy = len(self._callers_by_project.get(call.project, ())) >= BUSY_PROJECT_CALLERS_MIN
        is_busy = call.size >= BUSY_ITEMS_MAX or (
            rank >= self._ranks.current_round and (call.caller in self._ranks.waiting or is_project_busy)
        )
        self._count_call(call)
        call.is_prompt = self._returning.record_arrival(call.caller) and not is_busy
        queue = self._busy if is_busy else self._light
        heapq.heappush(queue.waiting, (rank, next(self._numbers), call))
        waits_for_others = call.is_prompt and self._returning.is_waiting
        if not self._is_flush_scheduled and not waits_for_others:
            self._is_flush_scheduled = True
            self._clock.call_later(0, self._send_queued_calls)

    async def send_vote(self, project: str, vote: SubmittedVote | None, deadline: float) -> TallyResult:
        """Send a vote, or only the question for the votes, in a message of its own."""
        left_ms = max(0, int((deadline - self._clock.monotonic()) * 1000))
        message = asyncio.ensure_future(
            TALLY_VOTES_CALL.send_to_peer(self._peers, self._leader, (project, vote, left_ms))
        )
        self._votes.append(message)
        try:
            if not await wait_for_future_or_deadline(self._clock, deadline, message):
                return build_unknown_outcome_response(f"{self._leader}, the leader, did not answer in time")
            return build_unknown_outcome_response(self._given_up) if message.cancelled() else message.result()
        except UnreachableError as error:
            return build_unknown_outcome_response(f"{self._leader}, the leader: {error}")
        finally:
            self._votes.remove(message)
            message.cancel()

    def stop(self) -> None:
        """Answer all calls and votes: calls not yet sent as "not admitted", and the others as "unknown"."""
        for vote in self._votes:
            vote.cancel()
        for queue in (self._light, self._busy, self._turns, *self._deferred.values()):
            waiting = queue.waiting
            queue.waiting = []
            for *_, call in waiting:
                call.answer_with_failure(self._given_up)
            for message in queue.messages:
                message.cancel()

    def _send_queued_calls(self, *, may_wait: bool = True) -> None:
        self._is_flush_scheduled = False
        self._deferred = {project: each for project, each in self._deferred.items() if each.waiting or each.messages}
        for queue in (self._light, self._busy, *islice(self._deferred.values(), LOADING_PROJECTS_MAX)):
            while queue.waiting and queue.can_send_message:
                if may_wait and queue is self._busy and queue.should_wait_for_more_calls:
                    break
                self._start_message(queue, queue.pop_calls_for_message())
        is_filling = bool(self._busy.waiting) and self._busy.can_send_message
        if is_filling and self._fill_timer is None:
            send_now = partial(self._send_queued_calls, may_wait=False)
            seconds = STARVED_FILL_SECONDS_MAX if self._timeouts.is_starved else MESSAGE_FILL_SECONDS_MAX
            self._fill_timer = self._clock.call_later(seconds, send_now)
        elif not is_filling and self._fill_timer is not None:
            self._fill_timer.cancel()
            self._fill_timer = None

    def _start_message(self, queue: ForwardedCallQueue, calls: list[ForwardedCall]) -> None:
        message = asyncio.ensure_future(self._send_message(calls, queue.peer_call))
        queue.messages[message] = len(calls)
        message.add_done_callback(partial(self._on_message_done, queue, calls))

    def _on_message_done(
        self, queue: ForwardedCallQueue, calls: list[ForwardedCall], message: asyncio.Task[None]
    ) -> None:
        del queue.messages[message]
        if message.cancelled():
            for call in calls:  # `_send_message` may not have started
                call.answer_with_failure(self._given_up)
        else:
            self._send_queued_calls()
            message.result()

    async def _send_message(self, calls: list[ForwardedCall], peer_call: SubmitPeerCall) -> None:
        live: list[ForwardedCall] = []
        unsettled = calls
        reason = self._given_up
        began = self._clock.monotonic()
        if traces := self._traces.encode_for_leader(item for call in calls for item in call.items):
            separator = "&" if "?" in peer_call.path else "?"
            peer_call = replace(peer_call, path=f"{peer_call.path}{separator}{FORWARDED_TRACES_PARAMETER}={traces}")
        request = asyncio.ensure_future(
            peer_call.connect_then_build_and_send(self._peers, self._leader, lambda: self._build_message(calls, live))
        )
        try:
            last = max((call.deadline for call in calls), default=0.0)
            if await wait_for_future_or_deadline(
                self._clock, last + self._timeouts.stretch(LATE_ANSWER_SECONDS), request
            ):
                self._answer_or_defer_calls(live, request.result())
                unsettled = []
                if answered := [(call.caller, call.is_prompt) for call in live if call in self._unanswered]:
                    self._returning.record_answers(answered, RETURN_SHARE * (self._clock.monotonic() - began))
        except UnreachableError as error:
            reason = str(error)
        finally:
            request.cancel()
            for call in unsettled:
                call.answer_with_failure(reason)

    def _answer_or_defer_calls(self, calls: list[ForwardedCall], results: list[ForwardedResult]) -> None:
        """Act on the leader's result for each call of a message. Raise UnreachableError if the results do not fit."""
        if len(results) != len(calls) or any(
            isinstance(result, list) and len(result) != call.size for call, result in zip(calls, results, strict=True)
        ):
            raise UnreachableError("the leader's answers do not match the forwarded items")
        for call, result in zip(calls, results, strict=True):
            if isinstance(result, DeferredForLoad):
                call.sent = False
                self.stop_counting_call(call)
                queue = self._deferred.setdefault(result.project, ForwardedCallQueue(SUBMIT_CALL, 1, MESSAGE_ITEMS_MAX))
                heapq.heappush(queue.waiting, (0, next(self._numbers), call))
            else:
                call.set_answers(result)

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
            travel = min(TURN_RESPONSE_MARGIN_SECONDS, left / 2) if call.in_turn else 0.0
            groups.append((max(0, int((left - travel) * 1000)), call.dry_run, pack_items(list(call.items))))
        return groups
