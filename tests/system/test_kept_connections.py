"""A busy HAProxy keeps its connections to the servers behind it.

A node takes new connections in the order of their arrival. So if each request needed one, a caller that sends little
would wait as long as a flood.
"""

import asyncio
from collections.abc import Callable
from pathlib import Path
from urllib.parse import urlsplit

import pytest
from aiohttp import web

from chaos.bench.connection import connected
from chaos.live.outside import Haproxy
from cluster.http.connections import serve_app_on_port
from cluster.runtime.process import raise_open_file_limit
from tests.helpers.needs import needs
from tests.system.conftest import Start

pytestmark = needs("haproxy")

WAVES = 10


@pytest.mark.extended
@pytest.mark.parametrize(
    ("make", "path", "callers"),
    [
        (lambda directory, url: Haproxy.of_nodes(directory, [url] * 3), "/state", 1_000),
        (lambda directory, url: Haproxy.of_clusters(directory, url, url), "/apollo/state", 2_000),
    ],
    ids=["haproxy.cfg", "clusters.cfg"],
)
async def test_a_half_full_load_balancer_reuses_its_connections(
    start: Start, tmp_path: Path, make: Callable[[Path, str], Haproxy], path: str, callers: int
) -> None:
    if not raise_open_file_limit(5 * callers):
        pytest.skip(f"needs {5 * callers} open files; raise the hard limit (ulimit -Hn)")
    all_arrived = asyncio.Barrier(callers)
    used = set[object]()

    async def answer(request: web.Request) -> web.Response:
        if request.path == "/state":  # else it is a health check
            used.add(request.protocol)
            await all_arrived.wait()
        return web.json_response({})

    app = web.Application()
    app.router.add_get("/{path:.*}", answer)
    async with serve_app_on_port(app, "127.0.0.1", 0, shutdown_seconds=0.1) as port:
        balancer = start(make(tmp_path, f"http://127.0.0.1:{port}"))
        async with connected([urlsplit(balancer.url).netloc], callers) as connections:
            for _ in range(WAVES):
                answers = await asyncio.gather(*(each.ask("GET", path) for each in connections))
                assert {each.status for each in answers} == {200}
    assert callers <= len(used) <= WAVES * callers / 2
