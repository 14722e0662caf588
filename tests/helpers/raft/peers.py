"""A member's peer port, and another member's way to it."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

from aiohttp import web

from cluster.http.peer_app import build_peer_app
from cluster.network.outbound import PeerHttpClient
from cluster.network.peer_port import PeerPortListener
from cluster.security import tls
from tests.helpers.raft.peer_members import CLUSTER, NODES, Papers


@asynccontextmanager
async def reached(
    node: Any, papers: Papers, *, at: str = "n2", host: str = "127.0.0.1"
) -> AsyncIterator[PeerHttpClient]:
    """`node` serves as n2, over mutual TLS; n1 looks for it where it believes `at` to be."""
    runner = web.AppRunner(build_peer_app(node), access_log=None)
    await runner.setup()
    assert runner.server is not None
    port = PeerPortListener(
        context=tls.create_server_context(papers.nodes["n2"]),
        cluster_id=CLUSTER,
        members=NODES,
        protocols={tls.HTTP_ALPN_PROTOCOL: runner.server},
    )
    await port.start(host, 0)
    way = PeerHttpClient(papers.nodes["n1"], CLUSTER, {at: (host, port.port)})
    try:
        yield way
    finally:
        await way.close()
        await runner.cleanup()
        port.stop()
