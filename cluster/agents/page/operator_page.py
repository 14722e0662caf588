"""Serves the web page for an operator of any cluster, without a repository.

It offers a node's page, plus verdicts on councils' tasks.

A node's own page cannot perform actions, because a node has no operator's key. This server has the operator's key. So
it listens only on loopback, and requires a token that is valid until the server stops.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager

from aiohttp import web

from cluster.agents.page import actions, files, node_reads
from cluster.agents.page.address import TOKEN_BYTES, build_page_url
from cluster.agents.page.app import create_access_controlled_app
from cluster.agents.page.responses import build_json_response
from cluster.agents.page.server import serve_on_free_port
from cluster.agents.policy.views.routes import VIEW_NAMES, PageServerCapabilities
from cluster.runtime.randomness import SystemEntropy
from swoosh.client import Board, Client
from swoosh.client.tokens import (
    ReadCredential,
)
from swoosh.proposal import DEFAULT_PROJECT


@asynccontextmanager
async def serve_operator_page(
    client: Client, endpoints: Sequence[str], read_token: ReadCredential, ports: Sequence[int], route: str | None = None
) -> AsyncIterator[str]:
    """Serve the page on the first free one of ``ports``, and yield its URL with the token.

    ``client`` signs with the operator's key. ``route`` is the place on the page that the URL opens.

    Raises:
        OSError: none of the ports is free.
    """
    token = SystemEntropy().generate_token_bytes(TOKEN_BYTES).hex()
    app = create_access_controlled_app(lambda: token, lambda: node_reads.NodeProxy(endpoints, read_token))
    app[actions.BOARD_APP_KEY] = Board(client, DEFAULT_PROJECT)
    app.router.add_get("/view/session", _get_session)
    app.router.add_get(f"/view/{{name:{'|'.join(VIEW_NAMES)}}}", node_reads.forward_get_to_node)
    app.router.add_post(f"/local/actions/{{name:{actions.JUDGE_COUNCIL_ACTION}}}", actions.post_action)
    app.add_routes([*files.routes, *node_reads.routes])
    async with serve_on_free_port(app, ports) as port:
        yield build_page_url(port, token, route)


async def _get_session(_: web.Request) -> web.Response:
    return build_json_response(PageServerCapabilities(can_judge=True))
