"""What the stand-ins that serve HTTP share: how they run, and a route by which their behaviour is changed."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Awaitable
from typing import Any, Protocol, TypeVar

import click
import msgspec
from aiohttp import web

from cluster.runtime.process import stop_signal
from swoosh.errors import UNREADABLE

FAREWELL_SECONDS = 0.2

B = TypeVar("B", bound=msgspec.Struct)


class StandIn(Protocol[B]):
    """A server that behaves as it is told. ``asked`` is the number of requests so far."""

    behaviour: B
    asked: int


def changed(behaviour: B, members: dict[str, Any]) -> B:
    """The behaviour with other members.

    Raises:
        msgspec.ValidationError: a member or value is not valid.
    """
    return msgspec.convert({**msgspec.to_builtins(behaviour), **members}, type(behaviour))


def add_control(app: web.Application, standin: StandIn[B]) -> None:
    """``GET /control`` shows the behaviour, and ``PATCH /control`` changes some of its members."""

    async def get_control(_: web.Request) -> web.Response:
        return web.json_response({**msgspec.to_builtins(standin.behaviour), "asked": standin.asked})

    async def patch_control(request: web.Request) -> web.Response:
        try:
            members = msgspec.json.decode(await request.read(), type=dict[str, Any])
            standin.behaviour = changed(standin.behaviour, members)
        except UNREADABLE as error:
            return web.json_response({"error": str(error)}, status=400)
        return await get_control(request)

    app.router.add_get("/control", get_control)
    app.router.add_patch("/control", patch_control)


def listen_on(host: str, port: int) -> socket.socket:
    """Open the stand-in's port, or end the command with the reason."""
    try:
        return socket.create_server((host, port), family=socket.AF_INET6 if ":" in host else socket.AF_INET)
    except OSError as error:
        raise click.ClickException(f"cannot listen: {error.strerror}. Choose another port") from None


def serve(app: web.Application | Awaitable[web.Application], listening: socket.socket, greeting: str) -> None:
    """Print the greeting, and serve until SIGTERM or SIGINT."""

    async def go() -> None:
        stopped = stop_signal()
        click.echo(greeting)
        made = app if isinstance(app, web.Application) else await app
        runner = web.AppRunner(made, access_log=None, shutdown_timeout=FAREWELL_SECONDS)
        await runner.setup()
        try:
            await web.SockSite(runner, listening).start()
            await stopped
        finally:
            await runner.cleanup()

    asyncio.run(go())
