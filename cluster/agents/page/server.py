"""Runs the page server on loopback, on the port that it had last time if that is free."""

import asyncio
import logging
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, closing, suppress

from aiohttp import web

from cluster.agents.page.address import (
    PAGE_HOST,
    get_page_token_path,
    list_candidate_ports,
    load_or_create_token,
    read_stored_port,
    store_port,
)
from cluster.agents.page.app import create_page_app
from cluster.agents.page.context import PageContext
from cluster.local_cluster.home import RepositoryHome
from cluster.network.opening import open_listening_port
from cluster.network.ports import is_port_in_use
from cluster.runtime.clock import Clock
from swoosh.client import Board, Policy
from swoosh.limits import HEADER_BYTES_MAX

CLUSTER_TIMEOUT_SECONDS = 6.0
"""Limits how long the page server waits for the cluster during a request.

The browser waits a little longer, and so receives the reason for a timeout.
"""
SHUTDOWN_GRACE_SECONDS = 0.1
"""Limits how long requests may continue when the page server shuts down.

A limit is needed because event streams never end by themselves.
"""
_SILENT_LOGGER = logging.Logger(__name__, logging.CRITICAL + 1)
"""Discards aiohttp's own messages. They quote malformed requests, which may contain the token."""


@asynccontextmanager
async def serve_page(
    home: RepositoryHome, wanted_port: int | None, clock: Clock, say: Callable[[str], None], log: Callable[[str], None]
) -> AsyncIterator[tuple[PageContext, int]]:
    """Serve the page during the block, and yield the handlers' context and the port.

    Raises:
        OSError: ``wanted_port`` is in use, or the token cannot be stored.
    """
    membership = home.read_membership()
    earlier = read_stored_port(home)
    async with AsyncExitStack() as stack:
        client = await stack.enter_async_context(
            membership.open_client(home.load_signing_key(), Policy(budget=CLUSTER_TIMEOUT_SECONDS))
        )
        page = PageContext(home, Board(client, membership.project), clock, log)
        ports = [wanted_port] if wanted_port else list(filter(None, [earlier, *list_candidate_ports(home)]))
        port = await stack.enter_async_context(serve_on_free_port(create_page_app(page), ports))
        if earlier not in (None, port) and wanted_port is None:
            get_page_token_path(home).unlink(missing_ok=True)  # an open tab may have sent it to that program
            say(f"Another program uses port {earlier}, so the page has moved to port {port}, with a new token.")
        load_or_create_token(home)
        store_port(home, port)
        yield page, port


@asynccontextmanager
async def serve_on_free_port(app: web.Application, ports: Sequence[int]) -> AsyncIterator[int]:
    """Serve an application on the first free one of ``ports``, and yield that port.

    Raises:
        OSError: none of the ports is free.
    """
    runner = web.AppRunner(
        app,
        access_log=None,
        logger=_SILENT_LOGGER,
        handler_cancellation=True,
        shutdown_timeout=SHUTDOWN_GRACE_SECONDS,
        max_field_size=HEADER_BYTES_MAX,
    )
    await runner.setup()
    try:
        assert runner.server is not None
        listener, port = await _bind_first_free_port(runner.server, ports)
        with closing(listener):
            yield port
    finally:
        await runner.cleanup()


async def _bind_first_free_port(server: web.Server, ports: Sequence[int]) -> tuple[asyncio.Server, int]:
    for port in ports:
        with suppress(OSError):
            if not is_port_in_use((PAGE_HOST, port)):
                return await open_listening_port(server, PAGE_HOST, port), port
    which = f"port {ports[0]}" if len(ports) == 1 else "any of its usual ports"
    raise OSError(f"the page cannot listen on {which}; choose a free one with --page-port")
