"""Runs the page server on loopback, on the port that it had last time if that is free."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, closing, suppress

from aiohttp import web

from cluster.agents.home import Home
from cluster.agents.page.address import HOST, store_port, stored_port, token_file, token_of, usual_ports
from cluster.agents.page.app import application
from cluster.agents.page.context import Page
from cluster.network.opening import open_port
from cluster.network.ports import is_taken
from cluster.runtime.clock import Clock
from swoosh.client import Board, Policy

CLUSTER_SECONDS = 6.0
"""How long a request waits for the cluster. The page itself waits a little longer, and so learns the reason."""
CLOSING_SECONDS = 0.1
"""How long requests may go on at the end. Streams never end by themselves."""
_SILENT = logging.Logger(__name__, logging.CRITICAL + 1)
"""aiohttp's own messages quote malformed requests, which may contain the token."""


@asynccontextmanager
async def serving(
    home: Home, wanted_port: int | None, clock: Clock, say: Callable[[str], None], log: Callable[[str], None]
) -> AsyncIterator[tuple[Page, int]]:
    """Serve the page during the block, which gets the handlers' context and the port.

    Raises:
        OSError: ``wanted_port`` is in use, or the token cannot be stored.
    """
    membership, earlier = home.membership(), stored_port(home)
    async with AsyncExitStack() as stack:
        client = await stack.enter_async_context(membership.open_client(home.key(), Policy(budget=CLUSTER_SECONDS)))
        page = Page(home, Board(client, membership.project), clock, log)
        ports = [wanted_port] if wanted_port else list(filter(None, [earlier, *usual_ports(home)]))
        port = await stack.enter_async_context(listening(application(page), ports))
        if earlier not in (None, port) and wanted_port is None:
            token_file(home).unlink(missing_ok=True)  # an open tab may have sent it to that program
            say(f"Another program uses port {earlier}, so the page has moved to port {port}, with a new token.")
        token_of(home)
        store_port(home, port)
        yield page, port


@asynccontextmanager
async def listening(app: web.Application, ports: Sequence[int]) -> AsyncIterator[int]:
    """Serve an application on the first free one of ``ports``, which the block gets.

    Raises:
        OSError: none of them is free.
    """
    runner = web.AppRunner(
        app, access_log=None, logger=_SILENT, handler_cancellation=True, shutdown_timeout=CLOSING_SECONDS
    )
    await runner.setup()
    try:
        assert runner.server is not None
        listener, port = await _listen(runner.server, ports)
        with closing(listener):
            yield port
    finally:
        await runner.cleanup()


async def _listen(server: web.Server, ports: Sequence[int]) -> tuple[asyncio.Server, int]:
    for port in ports:
        with suppress(OSError):
            if not is_taken((HOST, port)):
                return await open_port(server, HOST, port), port
    which = f"port {ports[0]}" if len(ports) == 1 else "any of its usual ports"
    raise OSError(f"the page cannot listen on {which}; choose a free one with --page-port")
