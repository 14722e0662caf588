"""Serves the Model Context Protocol over HTTP to several agents on this machine.

For example, an agent named ada uses ``/mcp/ada``.

An agent's tasks are reopened once the agent has neither called nor listened for half an hour. Older versions of the
protocol have sessions, which a client can end sooner. Since protocol version 2026-07-28, a server cannot tell that a
client has ended.

Callers send no token. So the server is reachable only from this machine, and refuses the machine's other users unless
--allow-other-users is given. It also refuses a web page whose host name was made to point to this machine.
"""

import asyncio
import socket
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

import uvicorn
from mcp.server.transport_security import TransportSecurityMiddleware, TransportSecuritySettings
from starlette.requests import Request
from starlette.responses import PlainTextResponse, Response
from starlette.types import Receive, Scope, Send

from cluster.agents.mcp.server import build_mcp_server
from cluster.agents.mcp.session import LazyMcpSession, join_project
from cluster.agents.mcp.tools import McpTools
from cluster.runtime import system
from cluster.runtime.clock import Clock, wait_for_future_or_deadline
from swoosh.regions.board.fields import check_task_ids

MCP_PATH_PREFIX = "/mcp/"
IDLE_TIMEOUT_SECONDS = 1_800.0
IDLE_CHECK_INTERVAL_SECONDS = 30.0
SHUTDOWN_TIMEOUT_SECONDS = 1
LOOPBACK_HOSTS = ("127.0.0.1", "localhost", "[::1]")
OTHER_USER_REFUSAL = (
    "Only the user who started `swoosh mcp --listen` can use it. They can admit all users of this machine with "
    "--allow-other-users.\n"
)


class AgentEndpoint:
    """Serves the URL of one agent, and holds that agent's session."""

    def __init__(self, where: Path, name: str, clock: Clock, labels: Sequence[str]) -> None:
        self._session = LazyMcpSession(lambda: join_project(where, name, clock, exactly=True))
        self._clock = clock
        self._server = build_mcp_server(McpTools(self._session.get_session, labels))
        self._app = self._server.streamable_http_app(
            streamable_http_path=MCP_PATH_PREFIX + name, session_idle_timeout=None
        )
        self._requests = 0
        self._heard = clock.monotonic()
        self._ready: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._left: asyncio.Future[None] = asyncio.get_running_loop().create_future()

    async def run_until_idle(self) -> None:
        """Keep the agent's session open until the agent leaves or has been idle for too long."""
        async with self._session, self._server.session_manager.run():
            self._ready.set_result(None)
            while self._requests or self._clock.monotonic() < self._heard + IDLE_TIMEOUT_SECONDS:
                if await wait_for_future_or_deadline(
                    self._clock, self._clock.monotonic() + IDLE_CHECK_INTERVAL_SECONDS, self._left
                ):
                    return

    async def handle_request(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Handle one HTTP request."""
        await asyncio.shield(self._ready)
        self._requests += 1
        try:
            await self._app(scope, receive, send)
        finally:
            self._requests -= 1
            self._heard = self._clock.monotonic()
            if scope["method"] == "DELETE" and not self._left.done():
                self._left.set_result(None)


class AgentRouter:
    """Routes each request to its agent's endpoint, which is created on the agent's first request."""

    def __init__(
        self, where: Path, clock: Clock, labels: Sequence[str], group: asyncio.TaskGroup, *, other_users: bool
    ) -> None:
        self._where = where
        self._clock = clock
        self._group = group
        self._other_users = other_users
        self._labels = labels
        self._present: dict[str, AgentEndpoint] = {}
        self._guard = TransportSecurityMiddleware(
            TransportSecuritySettings(
                allowed_hosts=[f"{host}:*" for host in LOOPBACK_HOSTS],
                allowed_origins=[f"http://{host}:*" for host in LOOPBACK_HOSTS],
            )
        )

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        name = scope["path"].removeprefix(MCP_PATH_PREFIX)
        answer = self._build_refusal_if_other_user(scope) or await self._guard.validate_request(Request(scope))
        try:
            check_task_ids("the agent's name in the address", name)
        except ValueError as error:
            answer = answer or PlainTextResponse(f"{error}; use for example {MCP_PATH_PREFIX}ada\n", 404)
        await (answer or self._get_or_create_endpoint(name).handle_request)(scope, receive, send)

    def _build_refusal_if_other_user(self, scope: Scope) -> Response | None:
        ends = scope.get("server"), scope.get("client")
        if self._other_users or (ends[0] and ends[1] and not system.is_connection_from_other_user(ends[0], ends[1])):
            return None
        return PlainTextResponse(OTHER_USER_REFUSAL, 403)

    def _get_or_create_endpoint(self, name: str) -> AgentEndpoint:
        if name not in self._present:
            endpoint = self._present[name] = AgentEndpoint(self._where, name, self._clock, self._labels)
            self._group.create_task(endpoint.run_until_idle()).add_done_callback(lambda _: self._present.pop(name))
        return self._present[name]


class _ServerWithoutSignals(uvicorn.Server):
    """Extends uvicorn's server so that it installs no signal handlers.

    The `swoosh mcp` command handles signals itself, because it has to release its agents' tasks before the process
    exits.
    """

    @contextmanager
    def capture_signals(self) -> Iterator[None]:
        yield


async def serve_over_http(
    where: Path, listener: socket.socket, clock: Clock, labels: Sequence[str] = (), *, other_users: bool = False
) -> None:
    """Serve agents until cancelled, and then end all their sessions. ``other_users`` admits all users of the
    machine.
    """
    async with asyncio.TaskGroup() as group:
        app = AgentRouter(where, clock, labels, group, other_users=other_users)
        settings = uvicorn.Config(
            app,
            log_level="warning",
            lifespan="off",
            timeout_graceful_shutdown=SHUTDOWN_TIMEOUT_SECONDS,
            proxy_headers=False,  # else X-Forwarded-For would replace the address that tells who has connected
        )
        await _ServerWithoutSignals(settings).serve([listener])
