"""Runs the simulators that serve HTTP, and gives them a route that changes their behaviour."""

import asyncio
import socket
from collections.abc import Awaitable
from typing import Any, Protocol

import click
import msgspec
from aiohttp import web

from cluster.runtime.process import catch_stop_signals
from swoosh.errors import DECODE_OR_DEPTH_ERRORS

SHUTDOWN_GRACE_SECONDS = 0.2


class ControllableSimulator[BehaviourT: msgspec.Struct](Protocol):
    """Describes a simulated server whose behaviour can be changed. ``asked`` is the number of requests so far."""

    behaviour: BehaviourT
    asked: int


def copy_behaviour_with_fields[BehaviourT: msgspec.Struct](
    behaviour: BehaviourT, members: dict[str, Any]
) -> BehaviourT:
    """Return a copy of a simulator's ``behaviour`` settings in which the fields named in ``members`` are replaced.

    Raises:
        msgspec.ValidationError: A field or value is not valid.
    """
    return msgspec.convert({**msgspec.to_builtins(behaviour), **members}, type(behaviour))


def add_control_routes[BehaviourT: msgspec.Struct](
    app: web.Application, standin: ControllableSimulator[BehaviourT]
) -> None:
    """Add ``GET /control``, which shows the behaviour, and ``PATCH /control``, which changes some of its fields."""

    async def get_control(_: web.Request) -> web.Response:
        return web.json_response({**msgspec.to_builtins(standin.behaviour), "asked": standin.asked})

    async def patch_control(request: web.Request) -> web.Response:
        try:
            members = msgspec.json.decode(await request.read(), type=dict[str, Any])
            standin.behaviour = copy_behaviour_with_fields(standin.behaviour, members)
        except DECODE_OR_DEPTH_ERRORS as error:
            return web.json_response({"error": str(error)}, status=400)
        return await get_control(request)

    app.router.add_get("/control", get_control)
    app.router.add_patch("/control", patch_control)


def open_listening_socket(host: str, port: int) -> socket.socket:
    """Open a listening socket for a simulator.

    If that fails, end the command with an error message that gives the reason.
    """
    try:
        return socket.create_server((host, port), family=socket.AF_INET6 if ":" in host else socket.AF_INET)
    except OSError as error:
        raise click.ClickException(f"cannot listen: {error.strerror}. Choose another port") from None


def serve_until_stopped(
    app: web.Application | Awaitable[web.Application], listening: socket.socket, greeting: str
) -> None:
    """Print the greeting, and serve until SIGTERM or SIGINT."""

    async def go() -> None:
        stopped = catch_stop_signals()
        click.echo(greeting)
        made = app if isinstance(app, web.Application) else await app
        runner = web.AppRunner(made, access_log=None, shutdown_timeout=SHUTDOWN_GRACE_SECONDS)
        await runner.setup()
        try:
            await web.SockSite(runner, listening).start()
            await stopped
        finally:
            await runner.cleanup()

    asyncio.run(go())
