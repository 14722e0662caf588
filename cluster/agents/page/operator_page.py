"""Serves the page for an operator of any cluster, without a repository: a node's page, and verdicts on councils' tasks.

A node's own page cannot act, because a node has no operator's key. This server has one, so it listens only on loopback,
and wants a token that lasts until it stops.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager

from aiohttp import web

from cluster.agents.page import actions, files, node_reads
from cluster.agents.page.address import TOKEN_BYTES, page_url
from cluster.agents.page.app import guarded_application
from cluster.agents.page.responses import json_response
from cluster.agents.page.server import listening
from cluster.agents.policy.views.routes import VIEWS, Session
from cluster.runtime.randomness import SystemEntropy
from swoosh.client import Board, Client
from swoosh.proposal import DEFAULT_PROJECT


@asynccontextmanager
async def serving_operator_page(
    client: Client, endpoints: Sequence[str], read_token: str | None, ports: Sequence[int], route: str | None = None
) -> AsyncIterator[str]:
    """Serve the page on the first free one of ``ports``, and give the block its address with the token.

    ``client`` signs with the operator's key. ``route`` is the place on the page at which the address opens.

    Raises:
        OSError: none of the ports is free.
    """
    token = SystemEntropy().token(TOKEN_BYTES).hex()
    app = guarded_application(lambda: token, lambda: node_reads.Nodes(endpoints, read_token))
    app[actions.BOARD] = Board(client, DEFAULT_PROJECT)
    app.router.add_get("/view/session", _get_session)
    app.router.add_get(f"/view/{{name:{'|'.join(VIEWS)}}}", node_reads.get_from_node)
    app.router.add_post(f"/local/actions/{{name:{actions.JUDGE_COUNCIL}}}", actions.post_action)
    app.add_routes([*files.routes, *node_reads.routes])
    async with listening(app, ports) as port:
        yield page_url(port, token, route)


async def _get_session(_: web.Request) -> web.Response:
    return json_response(Session(can_judge=True))
