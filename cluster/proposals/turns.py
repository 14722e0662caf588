"""Implements `Prefer: turn`, with which callers that compete for one project wait in line and retry one at a time.

A proposal is signed for one state hash (HEAD), so only one of the proposals for that hash is accepted. If the refused
callers all tried again at once, all but one would be refused again, and callers near the leader would win most often.
So the leader lets the refused callers wait in a line, and tells the newest HEAD to one caller at a time. The next
caller learns the HEAD when the previous caller has its answer, or takes too long.

Only proposals with that preference wait in line. All other proposals are evaluated as usual, so a caller can lose
against such a proposal even in its turn, and then keeps its place. Nothing here is replicated, so a new leader begins
with empty lines.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from functools import partial

import msgspec

from cluster.runtime.clock import Clock, TimerHandle, wait_for_future_or_deadline
from swoosh import parts, proposal
from swoosh.chart import Chart
from swoosh.entry import Item, ProposalItem
from swoosh.hashing import GENESIS_STATE_HASH
from swoosh.machine import Machine
from swoosh.outcome import Accepted, Answer, Code, Refused
from swoosh.proposal import NormalizedProposal

TURN_TIMEOUT_SECONDS = 0.5
"""The other callers in a project's line wait this many seconds for the caller whose turn it is.

That caller only has to sign and send its proposal.
"""
PLACE_RETENTION_SECONDS = 10.0
"""A caller keeps its place in a project's waiting line for this many seconds between two of its requests."""

LeaderSubmitter = Callable[[Sequence[Item], float], Awaitable[list[Answer]]]
"""Submits items to the leader's queue with a deadline (monotonic seconds), and returns their answers."""


def may_need_turn(item: Item, chart: Chart) -> bool:
    """Return whether `Prefer: turn` can make ``item`` wait.

    A proposal that names no state overtakes nobody. If its transition allows that, it is never stale either.
    """
    if not isinstance(item, ProposalItem):
        return False
    sent = proposal.parse_proposal(item.sent, item.trusted)
    transition = chart.get_statechart(sent.project).find_transition(sent.transition)
    return not (sent.head == GENESIS_STATE_HASH and transition is not None and transition.unseen)


@dataclass(slots=True, eq=False)
class _PlaceInLine:
    """Holds the place of one idempotency key in a project's line.

    The future ``called`` stays pending while the key's caller waits for its turn.
    """

    called: asyncio.Future[None]
    left_at: float = 0.0


@dataclass(slots=True, eq=False)
class _WaitingLine:
    """Holds the callers that wait for their turn at one project, by idempotency key in order of arrival.

    ``turn`` is the key whose turn it is.
    """

    over: asyncio.Future[None]
    """This future completes when the current caller's turn is over."""
    places: dict[str, _PlaceInLine] = field(default_factory=dict)
    turn: str | None = None
    timer: TimerHandle | None = None


class TurnScheduler:
    """Lets callers that compete for a project retry one at a time. The leader keeps one line for each project."""

    def __init__(self, machine: Machine, clock: Clock, submit: LeaderSubmitter) -> None:
        self._machine = machine
        self._clock = clock
        self._submit = submit
        self._lines: dict[str, _WaitingLine] = {}

    async def submit(self, item: ProposalItem, deadline: float) -> Answer:
        """Submit one proposal with `Prefer: turn`, and return its answer.

        If the proposal is refused because the project's state hash has changed, the refusal is delayed until it is the
        caller's turn, and then names the newest hash. If ``deadline`` comes first, the refusal is returned unchanged.
        """
        sent = proposal.parse_proposal(item.sent, item.trusted)
        line = self._lines.get(sent.project)
        project = self._machine.project(sent.project)
        if line is not None and sent.idem_key not in line.places and project and project.state_hash == sent.head:
            # A newcomer must not overtake the one that has its turn.
            await wait_for_future_or_deadline(self._clock, deadline, line.over)
        [answer] = await self._submit([item], deadline)
        if isinstance(answer, Refused) and answer.code is Code.STALE_STATE:
            has_turn = await self._wait_for_turn(sent.project, sent.idem_key, deadline)
            return self._add_current_hash_to_refusal(answer, sent) if has_turn else answer
        if isinstance(answer, Accepted | Refused):
            self._leave_line(sent.project, sent.idem_key)
        return answer

    def wake_all_waiting_callers(self) -> None:
        """Wake all waiting callers, because this node is no longer the leader."""
        lines = self._lines
        self._lines = {}
        for line in lines.values():
            self._end_turn(line)
            for place in line.places.values():
                self._wake_waiter(place)

    async def _wait_for_turn(self, project: str, key: str, deadline: float) -> bool:
        line = self._lines.get(project)
        if line is None:
            line = self._lines[project] = _WaitingLine(_create_future())
        place = line.places.get(key)
        if place is None or place.called.done():
            place = line.places[key] = _PlaceInLine(_create_future())
        if line.turn in (None, key):
            self._start_next_turn(project)
        has_turn = await wait_for_future_or_deadline(self._clock, deadline, place.called)
        self._wake_waiter(place)
        return has_turn

    def _leave_line(self, project: str, key: str) -> None:
        line = self._lines.get(project)
        place = None if line is None else line.places.pop(key, None)
        if line is not None and place is not None:
            self._wake_waiter(place)
            if line.turn == key:
                self._start_next_turn(project)

    def _start_next_turn(self, project: str) -> None:
        """Give the turn to the first waiting caller in the project's line.

        Drop the places of callers that have had no request waiting for too long.
        """
        line = self._lines[project]
        kept_since = self._clock.monotonic() - PLACE_RETENTION_SECONDS
        self._end_turn(line)
        line.places = {
            key: place for key, place in line.places.items() if not place.called.done() or place.left_at > kept_since
        }
        if not line.places:
            del self._lines[project]
            return
        line.over = _create_future()
        line.turn = next((key for key, place in line.places.items() if not place.called.done()), None)
        if line.turn is not None:
            self._wake_waiter(line.places[line.turn])
        line.timer = self._clock.call_later(TURN_TIMEOUT_SECONDS, partial(self._start_next_turn, project))

    def _end_turn(self, line: _WaitingLine) -> None:
        if line.timer is not None:
            line.timer.cancel()
        if not line.over.done():
            line.over.set_result(None)

    def _wake_waiter(self, place: _PlaceInLine) -> None:
        if not place.called.done():
            place.called.set_result(None)
            place.left_at = self._clock.monotonic()

    def _add_current_hash_to_refusal(self, refused: Refused, sent: NormalizedProposal) -> Refused:
        project = self._machine.project(refused.project)
        chart = self._machine.chart
        transition = chart.get_statechart(refused.project).find_transition(refused.transition)
        if project is None or transition is None:
            return refused
        part = parts.find_affected_part(chart, transition, project, sent.inputs)
        return msgspec.structs.replace(
            refused,
            head=project.state_hash,
            hlc_last=project.regions.hlc_last.hlc,
            quarantined=project.quarantined,
            part_hash="" if part is None else part.hash,
        )


def _create_future() -> asyncio.Future[None]:
    return asyncio.get_running_loop().create_future()
