"""Simulates a load balancer that tries another node after a timeout or a 503, and the unreliable network before it."""

import math
from collections import Counter
from contextlib import suppress
from functools import partial
from http import HTTPStatus
from itertools import count

from chaos.simulation.clients import Clients
from chaos.simulation.context import Context
from chaos.simulation.http import encode_request, parse_response
from chaos.simulation.http_callers import LATENCY
from chaos.simulation.node import NodeProcess
from chaos.simulation.whoosh.plan import Callers
from cluster.chaos.whoosh.history import HttpCall
from cluster.runtime.clock import wait_for_future_or_deadline
from swoosh.client import Accepted, Rejected, Unavailable
from swoosh.client.transport import HttpReply

DELAY_SECONDS = (1.5, 6.0)
DISTURBED_WITH_ATTEMPT = 0.3
"""This share of the requests that name their attempt is copied, delayed or dropped."""
UNREAD_TIMEOUT_SECONDS = 1.0
ABANDONED = "requests that waited at a node and were retried"
BURST_SECONDS = 4.0
"""Held copies arrive at each multiple of this time."""
HELD = "claims that arrived in a burst"
COPIED, DELAYED, DROPPED = DISTURBANCES = ("copied requests", "delayed requests", "dropped requests")
NAMED_LATE = "requests that named their attempt and arrived seconds late"
NAMED_LATE_WITH_WRONG_CLOCK = "such requests from a caller or a load balancer with a wrong clock"
NAMED_REFUSED = "requests that named an earlier attempt and were refused"


class SimulatedBalancer:
    """Implements `cluster.chaos.whoosh.history.WhooshEndpoint`."""

    def __init__(self, context: Context, clients: Clients, callers: Callers) -> None:
        self._context = context
        self._clients = clients
        self._callers = callers
        self._numbers = count()
        self.counts: Counter[str] = Counter()

    async def send(self, call: HttpCall) -> HttpReply | None:
        """Pass a request to one node after the other, until one gives a final response."""
        context = self._context
        number = next(self._numbers)
        raw = encode_request(call.method, call.path, {**call.headers, **self._build_start_header()}, call.body)
        nodes = sorted(context.members, key=lambda name: context.rng.draw_fraction("node", number, name))
        if self._callers.has_bursts and call.path.endswith("/claim"):
            self._hold_until_burst(raw)
        is_named = self._callers.names_attempts and call.path.endswith(("/complete", "/review"))
        disturbed = DISTURBED_WITH_ATTEMPT if is_named else self._callers.disturbed
        if call.method == "POST" and context.rng.draw_fraction("disturbed", number) < disturbed:
            disturbance = context.rng.pick_one(DISTURBANCES, "disturbance", number)
            self.counts[disturbance] += 1
            if disturbance != DROPPED:
                delay = context.rng.draw_between(*DELAY_SECONDS, "delay", number)
                context.clock.call_later(delay, partial(self._deliver_late, nodes[-1], raw))
                self.counts[NAMED_LATE] += is_named
                self.counts[NAMED_LATE_WITH_WRONG_CLOCK] += is_named and self._callers.has_wrong_clock
            if disturbance != COPIED:
                await context.clock.sleep(self._callers.timeout)
                return None
        server = context.servers.get(nodes[-1])
        is_unread = call.method == "POST" and context.rng.draw_fraction("unread", number) < self._callers.unread
        if is_unread and isinstance(server, NodeProcess) and server.listening:
            self.counts[ABANDONED] += 1
            server.send_request_and_leave_unread(raw, context.rng.draw_between(*DELAY_SECONDS, "wait", number))
            await context.clock.sleep(UNREAD_TIMEOUT_SECONDS)
        for name in nodes:
            await context.clock.sleep(context.rng.draw_between(*LATENCY, "to", number, name))
            reply = await self._ask_node(name, raw)
            if reply is not None and reply.status != HTTPStatus.SERVICE_UNAVAILABLE:
                self.counts[NAMED_REFUSED] += is_named and reply.status == HTTPStatus.CONFLICT
                return reply
        return None

    async def _ask_node(self, name: str, raw: bytes) -> HttpReply | None:
        clock = self._context.clock
        server = self._context.servers.get(name)
        if server is None or not server.listening:
            return None
        answer = server.send_request(raw)
        if not await wait_for_future_or_deadline(clock, clock.monotonic() + self._callers.timeout, answer):
            self.counts[ABANDONED] += 1
            return None
        return parse_response(answer.result()) if answer.result() else None

    def _hold_until_burst(self, raw: bytes) -> None:
        """Deliver a copy with all others of the next burst that makes it late, to the node that this burst reaches."""
        context = self._context
        now = context.clock.monotonic()
        burst = math.ceil((now + min(DELAY_SECONDS)) / BURST_SECONDS)
        node = context.rng.pick_one(sorted(context.members), "burst", burst)
        self.counts[HELD] += 1
        context.clock.call_later(burst * BURST_SECONDS - now, partial(self._deliver_late, node, raw))

    def _deliver_late(self, name: str, raw: bytes) -> None:
        if server := self._context.servers.get(name):
            _ = server.send_request(raw)

    def _build_start_header(self) -> dict[str, str]:
        behind_ms = self._callers.balancer_behind_ms
        if behind_ms is None:
            return {}
        return {"X-Request-Start": f"t={self._context.clock.wall_us() // 1000 - behind_ms}"}

    async def eject_member(self, project: str, role: str) -> None:
        """Propose the ejection under one key until it is accepted."""
        inputs = {"role": role, "reason": "It no longer responds."}
        while True:
            with suppress(Unavailable, Rejected):
                key = f"eject-{project}-{role}"
                outcome = await self._clients.propose_transition(
                    "c0", "COUNCIL_MEMBER_EJECTED", inputs, project, "operator", key
                )
                if isinstance(outcome, Accepted):
                    return
            await self._context.clock.sleep(0.2)
