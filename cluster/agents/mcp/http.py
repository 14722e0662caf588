"""The Model Context Protocol over HTTP, for several agents of this machine: ``/mcp/ada`` is the agent ada.

An agent's tasks are open again once it has neither called nor listened for half an hour. Older versions of the protocol
have sessions, which a client can end sooner; since 2026-07-28 a server cannot tell that a client has ended.

Callers show no token. So only this machine can reach the server, its other users are refused unless they are admitted,
and so is a web page whose name was made to point here.
"""

from __future__ import annotations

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

from cluster.agents.mcp.server import server
from cluster.agents.mcp.session import LazySession, joined
from cluster.agents.mcp.tools import Tools
from cluster.runtime import system
from cluster.runtime.clock import Clock, done_by
from swoosh.regions.board.fields import check_ids

PATH = "/mcp/"
SILENT_SECONDS = 1_800.0
LOOK_SECONDS = 30.0
CLOSING_SECONDS = 1
HERE = ("127.0.0.1", "localhost", "[::1]")
OTHER_USER = (
    "Only the user who started `swoosh mcp --listen` can use it. They can admit all users of this machine with "
    "--allow-other-users.\n"
)


class Endpoint:
    """The address of one agent, with its session."""

    def __init__(self, where: Path, name: str, clock: Clock, labels: Sequence[str]) -> None:
        self._session, self._clock = LazySession(lambda: joined(where, name, clock, exactly=True)), clock
        self._server = server(Tools(self._session.get, labels))
        self._app = self._server.streamable_http_app(streamable_http_path=PATH + name, session_idle_timeout=None)
        self._requests, self._heard = 0, clock.monotonic()
        self._ready: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._left: asyncio.Future[None] = asyncio.get_running_loop().create_future()

    async def stay(self) -> None:
        """Keep the agent present until it leaves or is silent for too long."""
        async with self._session, self._server.session_manager.run():
            self._ready.set_result(None)
            while self._requests or self._clock.monotonic() < self._heard + SILENT_SECONDS:
                if await done_by(self._clock, self._clock.monotonic() + LOOK_SECONDS, self._left):
                    return

    async def serve(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Answer one request."""
        await asyncio.shield(self._ready)
        self._requests += 1
        try:
            await self._app(scope, receive, send)
        finally:
            self._requests -= 1
            self._heard = self._clock.monotonic()
            if scope["method"] == "DELETE" and not self._left.done():
                self._left.set_result(None)


class Application:
    """Passes each request to the endpoint of its agent, which is made at the first one."""

    def __init__(
        self, where: Path, clock: Clock, labels: Sequence[str], group: asyncio.TaskGroup, *, other_users: bool
    ) -> None:
        self._where, self._clock, self._group, self._other_users = where, clock, group, other_users
        self._labels = labels
        self._present: dict[str, Endpoint] = {}
        self._guard = TransportSecurityMiddleware(
            TransportSecuritySettings(
                allowed_hosts=[f"{host}:*" for host in HERE], allowed_origins=[f"http://{host}:*" for host in HERE]
            )
        )

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        name = scope["path"].removeprefix(PATH)
        answer = self._refusal_of_user(scope) or await self._guard.validate_request(Request(scope))
        try:
            check_ids("the agent's name in the address", name)
        except ValueError as error:
            answer = answer or PlainTextResponse(f"{error}; use for example {PATH}ada\n", 404)
        await (answer or self._endpoint(name).serve)(scope, receive, send)

    def _refusal_of_user(self, scope: Scope) -> Response | None:
        ends = scope.get("server"), scope.get("client")
        if self._other_users or (ends[0] and ends[1] and not system.is_other_user(ends[0], ends[1])):
            return None
        return PlainTextResponse(OTHER_USER, 403)

    def _endpoint(self, name: str) -> Endpoint:
        if name not in self._present:
            endpoint = self._present[name] = Endpoint(self._where, name, self._clock, self._labels)
            self._group.create_task(endpoint.stay()).add_done_callback(lambda _: self._present.pop(name))
        return self._present[name]


class _Web(uvicorn.Server):
    """Leaves signals to the command, which has to give tasks back before the process ends."""

    @contextmanager
    def capture_signals(self) -> Iterator[None]:
        yield


async def over_http(
    where: Path, listener: socket.socket, clock: Clock, labels: Sequence[str] = (), *, other_users: bool = False
) -> None:
    """Serve agents until this is cancelled; then all of them leave. ``other_users`` admits all users of the machine."""
    async with asyncio.TaskGroup() as group:
        app = Application(where, clock, labels, group, other_users=other_users)
        settings = uvicorn.Config(
            app,
            log_level="warning",
            lifespan="off",
            timeout_graceful_shutdown=CLOSING_SECONDS,
            proxy_headers=False,  # else X-Forwarded-For would replace the address that tells who has connected
        )
        await _Web(settings).serve([listener])
