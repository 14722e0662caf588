"""`swoosh` as somebody types it, and a node that it can ask."""

import asyncio
from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager
from typing import Any

from aiohttp import web
from click.testing import CliRunner, Result

from cluster.cli import main
from cluster.http.app import build_public_app
from cluster.http.listener import HttpListener
from cluster.http.request import ListenerLimits
from cluster.network.outbound import PeerHttpClient
from cluster.security.caller_certificate import CallerCertificateReloader
from cluster.telemetry.metrics import Metrics
from cluster.telemetry.traces import TransitionTracer
from tests.helpers.node.unreplicated_node import CHART, UnreplicatedNode


def swoosh(*words: object, **settings: Any) -> Result:
    """Run a command in this process."""
    return CliRunner().invoke(main, [str(word) for word in words], **settings)


def run_command(*words: object, code: int = 0) -> str:
    """Run a command in this process, check its exit code, and return all that it has printed."""
    done = swoosh(*words, catch_exceptions=False)
    assert done.exit_code == code, done.output
    return done.output


async def typed(*words: object, **settings: Any) -> Result:
    """Run a command while a node answers in this loop."""
    return await asyncio.to_thread(swoosh, *words, **settings)


@asynccontextmanager
async def port_of(
    node: UnreplicatedNode,
    limits: ListenerLimits | None = None,
    routes: Iterable[web.RouteDef] = (),
    traces: TransitionTracer | None = None,
    certificate: CallerCertificateReloader | None = None,
    peers: PeerHttpClient | None = None,
) -> AsyncIterator[HttpListener]:
    """The public port of an unreplicated node, with extra routes if a test needs them."""
    limits = limits or ListenerLimits()
    app = build_public_app(node, Metrics(CHART), limits, traces=traces, peers=peers)  # type: ignore[arg-type]
    app.router.add_routes(routes)
    listener = HttpListener(app, node.clock, limits)
    await listener.start("127.0.0.1", 0, certificate)
    try:
        yield listener
    finally:
        await listener.stop()


@asynccontextmanager
async def listening(node: UnreplicatedNode) -> AsyncIterator[str]:
    """The URL of such a node."""
    async with port_of(node) as listener:
        yield f"http://127.0.0.1:{listener.port}"
