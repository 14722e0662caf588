"""Serves a license authority, a tool server and a sink for Decision Records within a run.

So the run can stop these outside systems, and can see what they have received.
"""

import asyncio
import json
import time
from abc import ABC, abstractmethod
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping
from contextlib import AsyncExitStack
from typing import Any

from aiohttp import web
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from cluster.chaos.checker.agreement import NodeDump
from cluster.chaos.plan import FaultKind
from cluster.chaos.programs import ExpectationFailed, find_free_port
from cluster.http.connections import serve_app_on_port
from cluster.runtime.clock import SystemClock
from cluster.security.node_key import NodeKey
from cluster.standins import kaching

FAREWELL_SECONDS = 0.1
LICENSE = "chaos"
SECRET = "known-to-all"
LICENSE_MS = 60_000
"""This is so short that a license ends while its authority is down."""
DELIVERED_WITHIN_SECONDS = 60.0
LOOK_SECONDS = 0.5


class Server(ABC):
    """Serves one outside system. It keeps its state while it is stopped."""

    provider: str
    """This is its name in the leader's `/health`."""
    path: str
    """Nodes post their requests to this path."""

    def __init__(self, host: str) -> None:
        self._host = host
        self._port = find_free_port()
        self.url = f"http://{host}:{self._port}"
        self.delay_seconds = 0.0
        self._running = AsyncExitStack()

    @abstractmethod
    def format_config_section(self) -> str:
        """Return the section of `swoosh.toml` that tells a node about this system."""

    @abstractmethod
    def answer(self, body: bytes) -> web.Response:
        """Return the response to a request."""

    async def start(self) -> None:
        """Listen, always on the same port."""
        app = web.Application()
        app.router.add_post(self.path, self._handle_request)
        await self._running.enter_async_context(
            serve_app_on_port(app, self._host, self._port, shutdown_seconds=FAREWELL_SECONDS)
        )

    async def _handle_request(self, request: web.Request) -> web.Response:
        await asyncio.sleep(self.delay_seconds)
        try:
            return self.answer(await request.read())
        except ConnectionError:  # the node has died, or given up
            return web.Response(status=400)

    async def stop(self) -> None:
        """Close the port and every connection."""
        await self._running.aclose()


class Authority(Server):
    """Issues licenses."""

    provider = "kaching"
    path = f"/v1/licenses/{LICENSE}/token"

    def __init__(self, host: str) -> None:
        super().__init__(host)
        self.authority = kaching.SimulatedLicenseAuthority(
            NodeKey.from_private_key(Ed25519PrivateKey.generate()), LICENSE, SECRET, SystemClock()
        )
        self.authority.update_behaviour({"life_ms": LICENSE_MS})

    def format_config_section(self) -> str:
        named = {"url": self.url, "license_id": LICENSE, "public_key": self.authority.public_key}
        named["secret_header"] = ""
        return "\n".join(["[kaching]", *(f'{name} = "{value}"' for name, value in named.items())])

    def answer(self, body: bytes) -> web.Response:
        said = self.authority.handle_token_request(LICENSE, f"Bearer {SECRET}", body)
        return web.Response(status=said.status, body=said.body)


class ToolServer(Server):
    """Speaks MCP, and has one tool."""

    provider = "mcp:search"
    path = "/mcp"

    def format_config_section(self) -> str:
        return f'[mcp.servers.search]\nurl = "{self.url}{self.path}"'

    def answer(self, body: bytes) -> web.Response:
        about = {"protocolVersion": "2025-06-18", "serverInfo": {"name": "search", "version": "1"}}
        results = {
            "initialize": about | {"capabilities": {"tools": {}}},
            "tools/list": {"tools": [{"name": "search", "inputSchema": {"type": "object"}}]},
        }
        asked = json.loads(body)
        if asked["method"] not in results:
            return web.Response(status=400 if "id" in asked else 202)
        return web.json_response({"jsonrpc": "2.0", "id": asked["id"], "result": results[asked["method"]]})


class Sink(Server):
    """Accepts Decision Records, and notes which ones it has received."""

    provider = "bubble"
    path = "/decisions"

    def __init__(self, host: str) -> None:
        super().__init__(host)
        self.got: defaultdict[str, set[int]] = defaultdict(set)
        """Holds the sequence numbers of the received records, by project."""
        self.on_record: Callable[[dict[str, Any]], object] = lambda record: None

    def format_config_section(self) -> str:
        return f'[bubble]\nurl = "{self.url}{self.path}"'

    def answer(self, body: bytes) -> web.Response:
        record = json.loads(body)
        self.on_record(record)
        self.got[record["project"]].add(record["delivery"]["seq"])
        return web.Response(status=204)

    async def wait_for_all_records(self, dump: NodeDump) -> None:
        """Wait for the record of every step that a node holds.

        Raises:
            ExpectationFailed: some did not come in time.
        """
        deadline = time.monotonic() + DELIVERED_WITHIN_SECONDS
        while lacking := list(self._list_missing_records(dump)):
            if time.monotonic() >= deadline:
                raise ExpectationFailed(f"records never delivered: {len(lacking)}, the first is {lacking[0]}")
            await asyncio.sleep(LOOK_SECONDS)

    def _list_missing_records(self, dump: NodeDump) -> Iterator[str]:
        for project, lines in dump.items():
            yield from (f"{project}/{n}" for n in range(1, lines.count(b"\n") + 1) if n not in self.got[project])


SERVERS: Mapping[FaultKind, Callable[[str], Server]] = {
    FaultKind.STOP_AUTHORITY: Authority,
    FaultKind.STOP_TOOL_SERVER: ToolServer,
    FaultKind.STOP_SINK: Sink,
}
"""Lists each server by the fault that stops it. A run has those whose fault is in its plan."""
