"""Serves the web page for `swoosh open`, on a machine where no `swoosh up` serves it.

A node's own page cannot perform actions, because a node has no operator's key. This server has the operator's key. So
it listens only on loopback, and requires a token that is valid until the server stops.
"""

from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager

from cluster.agents.page import node_reads
from cluster.agents.page.address import TOKEN_BYTES, build_page_url
from cluster.agents.page.app import create_access_controlled_app
from cluster.agents.page.context import PageContext
from cluster.agents.page.server import serve_on_free_port
from cluster.runtime.randomness import SystemEntropy
from swoosh.client.tokens import (
    ReadCredential,
)


@asynccontextmanager
async def serve_operator_page(
    page: PageContext,
    endpoints: Sequence[str],
    read_token: ReadCredential,
    ports: Sequence[int],
    route: str | None = None,
) -> AsyncIterator[str]:
    """Serve the page on the first free one of ``ports``, and yield its URL with the token.

    ``route`` is the place on the page that the URL opens.

    Raises:
        OSError: none of the ports is free.
    """
    token = SystemEntropy().generate_token_bytes(TOKEN_BYTES).hex()
    app = create_access_controlled_app(page, lambda: token, lambda: node_reads.NodeProxy(endpoints, read_token))
    async with serve_on_free_port(app, ports) as port:
        yield build_page_url(port, token, route)
