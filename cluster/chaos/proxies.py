"""Provides network links between local nodes that can be cut and slowed without root, by routing the traffic through
proxies.

Data that is sent on a cut link waits in the proxy's socket until the link is restored.
"""

import asyncio
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path

from cluster.chaos.live_cluster import LiveCluster
from cluster.chaos.programs import LOOPBACK
from cluster.network.closing import close_listening_port
from cluster.network.node_list import NODE_LIST_FILE_NAME, NodeList

READ_CHUNK_BYTES = 64 * 1024
_DirectedLink = tuple[str, str]
"""Identifies one direction of a network link by its sending node and its receiving node."""
_ConnectionHandler = Callable[[asyncio.StreamReader, asyncio.StreamWriter], None]


def replace_addresses_in_file(path: Path, addresses: dict[str, str]) -> None:
    """Replace each old address in ``addresses`` with its new address in the file ``path``, which ``swoosh init``
    wrote.
    """
    text = path.read_text("utf-8")
    for old, new in addresses.items():
        text = text.replace(old, new)
    path.write_text(text, "utf-8")


def read_node_addresses(directory: Path) -> dict[str, tuple[str, str]]:
    """Read each node's HTTP address and peer address, both as ``host:port``."""
    nodes = NodeList.read(directory / NODE_LIST_FILE_NAME).nodes
    return {node.id: (node.http.removeprefix("http://"), node.peer) for node in nodes}


class LinkProxies:
    """Runs one loopback proxy for each ordered pair of nodes, so that node A reaches node B at an address that only A
    uses.

    Two nodes may send data both ways over one connection. So cutting the link from A to B stops the data that flows
    from A to B, regardless of which node opened the connection.
    """

    host = LOOPBACK

    def __init__(self) -> None:
        self._servers: list[asyncio.Server] = []
        self._targets: dict[str, str] = {}
        self._passable: dict[_DirectedLink, asyncio.Event] = {}
        self._delay: dict[str, tuple[float, float]] = {}
        self._carrying: set[asyncio.Task[None]] = set()
        self._is_closed = False

    def attach(self, cluster: LiveCluster) -> LiveCluster:
        """Remember the peer addresses of the nodes of ``cluster``, and return the cluster.

        Once the proxies have ports, ``start_proxies`` replaces these addresses in the nodes' configuration with the
        proxies' addresses.
        """
        self._directory = cluster.directory
        self._targets = {node: peer for node, (_, peer) in read_node_addresses(cluster.directory).items()}
        return cluster

    async def open(self) -> None:
        for source, target in self._iter_links():
            self._passable[source, target] = asyncio.Event()
            self._passable[source, target].set()
        for source in self._targets:
            proxy_addresses = {}
            for target in self._targets:
                if target != source:
                    server = await asyncio.start_server(self._make_connection_handler(source, target), "127.0.0.1", 0)
                    self._servers.append(server)
                    proxy_addresses[self._targets[target]] = f"127.0.0.1:{server.sockets[0].getsockname()[1]}"
            replace_addresses_in_file(self._directory / source / "swoosh.toml", proxy_addresses)

    def _iter_links(self) -> Iterator[_DirectedLink]:
        return ((a, b) for a in self._targets for b in self._targets if a != b)

    def cut_link(self, source: str, target: str) -> None:
        self._passable[source, target].clear()

    def restore_link(self, source: str, target: str) -> None:
        self._passable[source, target].set()

    def throttle_node(self, node: str, rate_kbit: int, delay_ms: int) -> None:
        self._delay[node] = delay_ms / 1000, rate_kbit * 1000 / 8

    def unthrottle_node(self, node: str) -> None:
        self._delay.pop(node, None)

    async def close(self) -> None:
        self._is_closed = True
        for server in self._servers:
            await close_listening_port(server)
        for task in self._carrying:
            task.cancel()
        await asyncio.gather(*self._carrying, return_exceptions=True)

    def _make_connection_handler(self, dialler: str, listener: str) -> _ConnectionHandler:
        def accepted(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            """No coroutine: one that is cancelled before it starts would leave the connection open."""
            if self._is_closed:  # a connection may arrive while its server closes
                writer.close()
                return

            def end(task: asyncio.Task[None]) -> None:
                self._carrying.discard(task)
                writer.close()

            task = asyncio.create_task(self._proxy_connection(dialler, listener, reader, writer))
            self._carrying.add(task)
            task.add_done_callback(end)

        return accepted

    async def _proxy_connection(
        self, dialler: str, listener: str, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        host, _, port = self._targets[listener].rpartition(":")
        try:
            onward_reader, onward_writer = await asyncio.open_connection(host, int(port))
        except OSError:
            return
        ways = [
            asyncio.create_task(self._forward_data(dialler, listener, reader, onward_writer)),
            asyncio.create_task(self._forward_data(listener, dialler, onward_reader, writer)),
        ]
        try:
            await asyncio.wait(ways, return_when=asyncio.FIRST_COMPLETED)
        finally:
            for way in ways:
                way.cancel()
            await asyncio.gather(*ways, return_exceptions=True)
            onward_writer.close()

    async def _forward_data(
        self, source: str, target: str, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        """Forward the data of one connection from the node ``source`` to the node ``target`` until the connection
        closes. While the link is cut, hold back both the data and the closing of the connection.
        """
        with suppress(OSError):
            while True:
                data = await reader.read(READ_CHUNK_BYTES)
                await self._passable[source, target].wait()
                if not data:
                    return
                delay, rate = self._delay.get(source, (0.0, 0.0))
                if rate:
                    await asyncio.sleep(delay + len(data) / rate)
                await self._passable[source, target].wait()
                writer.write(data)
                await writer.drain()
