"""Gives the migration's story a load balancer, an operator and faults, all on virtual time."""

from collections.abc import Awaitable, Callable, Mapping
from functools import partial
from http import HTTPStatus
from itertools import count
from typing import Any, NamedTuple

from msgspec.structs import replace

from chaos.simulation.clients import Clients
from chaos.simulation.context import Context
from chaos.simulation.http import encode_request, parse_response
from chaos.simulation.http_callers import LATENCY
from chaos.simulation.migration.plan import SETTING_STEP, STAGE_SECONDS, STAGE_SPACING, read_setting
from chaos.simulation.migration.whoosh import WHOOSH
from chaos.simulation.node import DRAIN_SECONDS, NodeProcess
from chaos.simulation.outside_systems import OutsideSystems
from chaos.simulation.plan import Step
from cluster.chaos.migration.site import Freeze, Stage, build_call
from cluster.chaos.whoosh.history import HttpCall
from cluster.from_whoosh import inventory, move
from cluster.from_whoosh.commands.whoosh import announce_requests, get_execution_mode
from cluster.from_whoosh.golden import HttpExchange
from cluster.from_whoosh.legacy import ANSWERED_BY_HEADER, WhooshReadError, parse_whoosh_response
from cluster.http.whoosh.arrival import IMPORT_HEADER
from cluster.runtime.clock import wait_for_future_or_deadline
from cluster.runtime.randomness import SeededEntropy
from swoosh.client import Accepted, Rejected, Unavailable
from swoosh.client.additions import AmendedRequest, OriginalRequest
from swoosh.client.shim import OutcomeUnknown, Shim
from swoosh.client.transport import HttpReply, RequestNotSent, ResponseLost

SILENT_NODE_SECONDS = 2.5
"""After this time, the load balancer gives up a request at a frozen node, and the caller sends the next one."""
_OPERATOR_HEADERS = {ANSWERED_BY_HEADER: "swoosh", IMPORT_HEADER: "1"}


class _ShimResponse(NamedTuple):
    status: int
    headers: Mapping[str, str]
    body: bytes

    async def read(self) -> bytes:
        return self.body


class SimulatedSite:
    """Implements `cluster.chaos.migration.site.MigrationSite`."""

    freezes: tuple[Freeze, ...] = ()
    """A simulated node sends a request in the same step in which it checks it."""

    def __init__(
        self, context: Context, clients: Clients, systems: OutsideSystems, cause_fault: Callable[[Step], None]
    ) -> None:
        self.clock = context.clock
        self._context = context
        self._clients = clients
        self._systems = systems
        self._cause_fault = cause_fault
        self._numbers = count()
        self._faults_end_at = 0.0
        self._shim = None
        if read_setting(context.plan).has_shim:
            self._shim = Shim([], keys_for_whoosh=False, clock=self.clock, entropy=SeededEntropy(context.plan.seed))

    async def send(self, call: HttpCall) -> HttpReply | None:
        try:
            if self._shim is not None and call.method == "POST":
                return await self._send_through_shim(self._shim, call)
            return await self._send_to_any_node(call)
        except RequestNotSent, ResponseLost, OutcomeUnknown:
            return None

    async def _send_through_shim(self, shim: Shim, call: HttpCall) -> HttpReply:
        async def send(amended: AmendedRequest, _: float) -> _ShimResponse:
            return _ShimResponse(
                *await self._send_to_any_node(call._replace(headers={**call.headers, **amended.headers}))
            )

        async def ask_window() -> str:
            return ""

        async def probe() -> int | None:
            reply = await self.send(build_call("GET", "/health/standalone"))
            return reply.status if reply else None

        return HttpReply(
            *await shim.carry(OriginalRequest(call.path, call.headers, call.body), send, ask_window, probe)
        )

    async def _send_to_any_node(self, call: HttpCall) -> HttpReply:
        """Send a request to a node that accepts connections. Wait for as long as that node is not frozen."""
        context = self._context
        number = next(self._numbers)
        await self.clock.sleep(context.rng.draw_between(*LATENCY, "to a node", number))
        servers = [each for _, each in sorted(context.servers.items()) if each.listening]
        if not servers:
            raise RequestNotSent("no node listens")
        server = context.rng.pick_one(servers, "node", number)
        assert isinstance(server, NodeProcess)
        answer = server.send_request(encode_request(call.method, call.path, call.headers, call.body))
        while not await wait_for_future_or_deadline(self.clock, self.clock.monotonic() + SILENT_NODE_SECONDS, answer):
            if server.frozen or not server.alive:
                raise ResponseLost("the node is silent")
        if not answer.result():
            raise ResponseLost("the node has ended")
        return parse_response(answer.result())

    async def ask_whoosh(self, call: HttpCall) -> HttpReply:
        await self.clock.sleep(LATENCY[0])
        raw = encode_request(call.method, call.path, call.headers, call.body)
        return parse_response(await self._systems.send_request(WHOOSH, raw))

    async def _ask_cluster(self, call: HttpCall) -> HttpReply:
        """Send an operator's request until a node decides it."""
        while True:
            try:
                reply = await self._send_to_any_node(call._replace(headers={**call.headers, **_OPERATOR_HEADERS}))
                if reply.status != HTTPStatus.SERVICE_UNAVAILABLE:
                    return reply
            except RequestNotSent, ResponseLost:
                pass
            await self.clock.sleep(0.5)

    async def read_cluster(self, path: str) -> Any:
        return await _read_document(self._ask_cluster, path)

    async def propose(self, transition: str, inputs: Mapping[str, Any]) -> Accepted | str:
        try:
            outcome = await self._clients.propose_transition("c0", transition, dict(inputs))
        except (Unavailable, Rejected) as error:
            return str(error)
        return outcome if isinstance(outcome, Accepted) else str(outcome)

    async def copy_data(self, *, to_whoosh: bool) -> str | None:
        """Do what `swoosh whoosh import` and `swoosh whoosh hand-back` do, without their sockets and messages."""
        read_whoosh = partial(_read_document, self.ask_whoosh)
        send_to_whoosh = partial(_exchange, self.ask_whoosh)
        send_to_cluster = partial(_exchange, self._ask_cluster)
        results: move.StepResults = {}
        try:
            source = self.read_cluster if to_whoosh else read_whoosh
            data = (await inventory.read_data_for_migration(source, of_cluster=to_whoosh)).select_tasks_to_copy({})
            is_switched = get_execution_mode(await self.read_cluster("/rollout")) == "swoosh"
            data = data._replace(decides_claims=is_switched == to_whoosh)
            if to_whoosh:
                send = announce_requests(send_to_whoosh, send_to_cluster)
                await move.copy_missing_items(data, read_whoosh, send, results, move.TaskDestination.WHOOSH, source)
            else:
                data = move.set_formation_deadlines(data, self.clock.wall_us() // 1000)
                await move.copy_missing_items(
                    data, self.read_cluster, send_to_cluster, results, move.TaskDestination.BOARD
                )
        except WhooshReadError as error:
            return str(error)
        return next((f"{step.label}: {text}" for step, text in results.items() if text.startswith("refused")), None)

    async def cause_faults(self, stage: Stage) -> None:
        number = list(Stage).index(stage)
        for step in self._context.plan.steps:
            if step.do != SETTING_STEP and step.at // STAGE_SPACING == number:
                delay = step.at % STAGE_SPACING
                self.clock.call_later(delay, partial(self._cause_fault, step))
                self._faults_end_at = max(self._faults_end_at, self.clock.monotonic() + delay + step.seconds)
        await self.clock.sleep(STAGE_SECONDS)
        if stage is Stage.SWOOSH_AGAIN:
            await self.clock.sleep(max(0.0, self._faults_end_at - self.clock.monotonic()) + DRAIN_SECONDS)


async def _read_document(ask: Callable[[HttpCall], Awaitable[HttpReply]], path: str) -> Any:
    reply = await ask(build_call("GET", path))
    return parse_whoosh_response(path, reply.status, reply.body)


async def _exchange(ask: Callable[[HttpCall], Awaitable[HttpReply]], sent: HttpExchange) -> HttpExchange:
    reply = await ask(HttpCall(sent.method, sent.path, {"Content-Type": "application/json"}, sent.body.encode()))
    return replace(sent, status=reply.status, answer=reply.body.decode())
