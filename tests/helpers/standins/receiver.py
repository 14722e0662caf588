"""A provisioner in memory, and the connection to it, for tests of the environment provider without sockets.

The receiver is the real one (cluster/helper/receiver.py); only its disk and the network are simulated. A request that
was sent arrives even if its caller dies meanwhile. The answer is then dropped.
"""

import asyncio
import json
from collections.abc import Callable
from typing import Any, Literal
from urllib.parse import unquote, urlsplit

from chaos.simulation.outside_systems import Assets, Ledger
from cluster.helper.receiver import EffectReceiver, ReceiverResponse
from cluster.network.outbound import OutboundCall, OutboundRules, Reply, UnreachableError
from cluster.runtime.clock import Clock, wait_for_future_or_deadline

URL = "http://receiver:9300"
ADDRESS = "receiver:9300"


class Ground(Assets):
    """The existing assets, and the faults that a test gives them."""

    def __init__(self) -> None:
        super().__init__()
        self.faults: dict[tuple[str, str], tuple[Literal["amber", "red"], str]] = {}

    def find_asset_problem(self, project: str, asset: str) -> tuple[Literal["amber", "red"], str] | None:
        return self.faults.get((project, asset))


class Dead(BaseException):
    """Ends the receiver at this instruction."""


class ReceiverHost:
    """The machine on which a receiver runs, or does not."""

    def __init__(self, units: int = 100) -> None:
        self.ledger = Ledger()
        self.ground = Ground()
        self.units = units
        self.receiver: EffectReceiver | None = None
        self.calls: list[tuple[dict[str, Any], int]] = []
        """Every request for an effect that arrived, and the status it was answered with."""
        self.start()

    def start(self) -> None:
        """Start the receiver again from its ledger."""
        self.receiver = EffectReceiver(self.ledger, self.ground, self.units)

    def kill(self) -> None:
        """End the process and keep its disk."""
        self.receiver = None

    def effects(self) -> list[tuple[str, str, str]]:
        """Project, asset and action of each line of the ledger."""
        lines = map(json.loads, self.ledger)
        return [(line["project"], line["asset"], line["action"]) for line in lines]

    def answer(self, call: OutboundCall) -> ReceiverResponse | None:
        """The receiver's answer; None if it does not run, or dies first."""
        if self.receiver is None:
            return None
        try:
            return self._answer(self.receiver, call)
        except Dead:
            self.kill()
            return None

    def _answer(self, receiver: EffectReceiver, call: OutboundCall) -> ReceiverResponse:
        path = urlsplit(call.url).path
        if path == "/capacity":
            return receiver.report_capacity()
        if path.startswith("/health/"):
            return receiver.report_health(unquote(path.removeprefix("/health/")))
        answer = receiver.handle_effect_request(call.body or b"")
        self.calls.append((json.loads(call.body or b"{}"), answer.status))
        return answer


class Way:
    """From one node to the receiver: as `OutboundGateway`."""

    def __init__(
        self, site: ReceiverHost, rules: OutboundRules, clock: Clock, later: Callable[[float, Callable[[], None]], Any]
    ) -> None:
        """``later(seconds, callback)`` is a timer of the world's, which no node takes with it when it dies."""
        self._site = site
        self._rules = rules
        self._clock = clock
        self._later = later
        self.delay: Callable[[OutboundCall], float] = lambda call: 0.005
        """Seconds that a call takes to arrive, and its answer to return."""
        self.open = True

    def raise_if_blocked(self, system: str, url: str, project: str | None = None) -> None:
        self._rules.raise_if_blocked(system, url, project)

    async def send_request(self, call: OutboundCall) -> Reply:
        self.raise_if_blocked(call.system, call.url, call.project)
        breaker = self._rules.get_breaker(call.system, call.url)
        reply: asyncio.Future[Reply] = asyncio.get_running_loop().create_future()
        delay = self.delay(call)
        if self.open:
            self._later(delay, lambda: self._arrive(call, delay, reply))
        if not await wait_for_future_or_deadline(self._clock, self._clock.monotonic() + call.timeout, reply):
            breaker.record_failure()
            raise UnreachableError(f"{call.system} at {ADDRESS}: no answer within {call.timeout:g} s")
        breaker.record_success()
        return reply.result()

    def _arrive(self, call: OutboundCall, delay: float, reply: asyncio.Future[Reply]) -> None:
        answer = self._site.answer(call)
        if answer is not None:
            found = Reply(answer.status, {}, json.dumps(answer.document).encode())
            self._later(delay, lambda: None if reply.done() else reply.set_result(found))
