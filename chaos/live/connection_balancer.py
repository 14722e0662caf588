"""Stands in for a Kubernetes Service or a cloud's balancer, which only spread connections.

It gives each new connection to the next ready node. It reads no request, retries nothing, and leaves open connections
alone, even those of a node that is no longer ready.
"""

import asyncio
import time
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager, closing, suppress
from urllib.parse import urlsplit

import aiohttp

from cluster.chaos.programs import LOOPBACK

PROBE_SECONDS = 0.2
PROBE_TIMEOUT_SECONDS = 5.0


class ConnectionBalancer:
    """Spreads connections over ``nodes``, which maps names to base URLs and may change. It does not depend on DNS."""

    def __init__(self, nodes: Mapping[str, str]) -> None:
        self._nodes = nodes
        self.url = ""
        self.ready: set[str] = set()
        self.dropped_at: dict[str, float] = {}
        self.withheld: set[str] = set()
        """These nodes get no new connections, like pods that are being deleted."""
        self.connections = 0
        """Counts all connections so far."""
        self._carrying: set[asyncio.Task[None]] = set()

    @asynccontextmanager
    async def run(self) -> AsyncIterator[ConnectionBalancer]:
        """Listen at ``url`` during the block."""
        await self._probe_all()
        probing = asyncio.create_task(self._keep_probing())
        try:
            with closing(await asyncio.start_server(self._accept_connection, LOOPBACK, 0)) as server:
                self.url = f"http://{LOOPBACK}:{server.sockets[0].getsockname()[1]}"
                yield self
        finally:
            probing.cancel()
            self.close_connections()
            await asyncio.wait([probing, *self._carrying])

    def close_connections(self) -> None:
        """Make all callers connect again."""
        for task in self._carrying:
            task.cancel()

    async def _keep_probing(self) -> None:
        while True:
            await asyncio.sleep(PROBE_SECONDS)
            await self._probe_all()

    async def _probe_all(self) -> None:
        await asyncio.gather(*(self._probe_node(*each) for each in self._nodes.items()))

    async def _probe_node(self, node: str, url: str) -> None:
        limit = aiohttp.ClientTimeout(PROBE_TIMEOUT_SECONDS, sock_connect=1.0)
        with suppress(aiohttp.ClientError, TimeoutError):
            async with aiohttp.request("GET", f"{url}/health/ready", timeout=limit, raise_for_status=True):
                self.ready.add(node)
                return
        if node in self.ready:
            self.ready.remove(node)
            self.dropped_at[node] = time.monotonic()

    def _accept_connection(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        task = asyncio.create_task(self._forward_connection(reader, writer))
        self._carrying.add(task)
        task.add_done_callback(self._carrying.discard)
        task.add_done_callback(lambda _: writer.close())

    async def _forward_connection(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.connections += 1
        if urls := [url for node, url in self._nodes.items() if node in self.ready - self.withheld]:
            node = urlsplit(urls[self.connections % len(urls)])
            with suppress(OSError):
                node_reader, node_writer = await asyncio.open_connection(node.hostname, node.port)
                with closing(node_writer):
                    await asyncio.gather(_copy_stream(reader, node_writer), _copy_stream(node_reader, writer))


async def _copy_stream(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with closing(writer), suppress(OSError):
        while data := await reader.read(1 << 16):
            writer.write(data)
            await writer.drain()
