"""Runs the simulated WHOOSH beside the other outside systems, and connects each node's plugin to it."""

from asyncio import shield
from collections.abc import AsyncIterator, Callable, Iterable
from dataclasses import replace
from typing import Any, cast

import msgspec
from msgspec.structs import replace as replace_struct

from chaos.simulation.context import Context
from chaos.simulation.http import encode_request, parse_response, start_app
from chaos.simulation.http_callers import LATENCY, PeerHttp
from chaos.simulation.migration.plan import read_setting
from chaos.simulation.node import NodeProcess
from chaos.simulation.whoosh.run import LastingLicenses, WhooshHost
from cluster.chaos.migration.story import SMALL_WHOOSH, fill_whoosh
from cluster.config import NodeConfig
from cluster.from_whoosh.plugin import Plugin
from cluster.from_whoosh.simulated import SimulatedWhoosh, WhooshFaultSettings, build_whoosh_app
from cluster.from_whoosh.simulated_records import WhooshDatabase
from cluster.http.members import MemberReportCollector
from cluster.network.outbound import OutboundCall, OutboundHttpTransport, Reply
from cluster.node.plugin import NodePlugin
from swoosh.client.transport import HttpReply, ResponseLost

WHOOSH = "legacy"
WHOOSH_URL = "http://whoosh.example"
SLOW_SECONDS = (1.0, 14.0)
SLOW_LIST_SECONDS = (0.0, 1.5)


class SystemsWithWhoosh(LastingLicenses):
    """Also runs a WHOOSH."""

    async def start_servers(self) -> None:
        await super().start_servers()
        whoosh = SimulatedWhoosh(WhooshDatabase(":memory:", ("lead",)), WhooshFaultSettings(), self._clock)
        app = build_whoosh_app(whoosh, self._clock)
        app.cleanup_ctx.clear()  # it would offer roles over real sockets
        _, self._protocol_factories[WHOOSH] = await start_app(app)
        await fill_whoosh(self._post_to_whoosh, SMALL_WHOOSH)

    async def _post_to_whoosh(self, path: str, body: object) -> Any:
        answer = await self.send_request(WHOOSH, encode_request("POST", path, {}, msgspec.json.encode(body)))
        return msgspec.json.decode(parse_response(answer).body)


class MigratingHost(WhooshHost):
    """Simulates a node in front of that WHOOSH."""

    def build_config(self) -> NodeConfig:
        config = super().build_config()
        return replace(config, whoosh=replace_struct(config.whoosh, legacy_url=WHOOSH_URL))

    def build_plugins(self, process: NodeProcess, peers: PeerHttp) -> list[NodePlugin]:
        sockets = cast(OutboundHttpTransport, WhooshConnections(self.context, process))
        return [Plugin(process.node, MemberReportCollector(process.node, peers), sockets, peers)]


class _ProxiedResponse:
    """Has the parts of `aiohttp.ClientResponse` that a proxy uses."""

    reason = None

    def __init__(self, reply: HttpReply) -> None:
        self.status = reply.status
        self.ok = reply.status < 400
        self.headers = reply.headers
        self.content = self
        self._body = reply.body

    async def read(self) -> bytes:
        return self._body

    async def iter_any(self) -> AsyncIterator[bytes]:
        yield self._body

    def close(self) -> None: ...


class WhooshConnections:
    """Sends one process's requests to WHOOSH, like `OutboundHttpTransport`. WHOOSH goes on if the process ends."""

    def __init__(self, context: Context, process: NodeProcess) -> None:
        self._context = context
        self._process = process
        self._setting = read_setting(context.plan)
        self._count = 0

    async def send(self, call: OutboundCall, patience: float) -> Reply:
        answer = await self.open_proxied_response(call.method, call.url, call.headers.items(), b"", patience)
        if self._setting.slow_share and "/api/v1/tasks?" in call.url:
            await self._process.clock.sleep(self._context.rng.draw_between(*SLOW_LIST_SECONDS, "list", self._count))
        return Reply(answer.status, answer.headers, await answer.read())

    async def open_proxied_response(
        self,
        method: str,
        url: str,
        headers: Iterable[tuple[str, str]],
        body: bytes,
        patience: float,
        before_sending: Callable[[], None] = lambda: None,
    ) -> _ProxiedResponse:
        rng = self._context.rng
        process = self._process
        self._count += 1
        draw = (process.name, process.host.starts, self._count)
        await process.clock.sleep(rng.draw_between(*LATENCY, "connect to WHOOSH", *draw))
        before_sending()
        may_fail = method != "GET" and b"planted-" not in url.encode() + body
        fate = rng.draw_fraction("at WHOOSH", *draw) if may_fail else 1.0
        if fate < self._setting.broken_share / 2:
            raise ResponseLost("the connection has broken before the change")
        raw = encode_request(method, url.removeprefix(WHOOSH_URL), dict(headers), body)
        answer = await shield(process.host.systems.send_request(WHOOSH, raw))
        is_slow = fate < self._setting.broken_share + self._setting.slow_share
        await process.clock.sleep(rng.draw_between(*(SLOW_SECONDS if is_slow else LATENCY), "from WHOOSH", *draw))
        if fate < self._setting.broken_share:
            raise ResponseLost("the connection has broken after the change")
        return _ProxiedResponse(parse_response(answer))
