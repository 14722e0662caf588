"""Opens a listening port that loses no connection while the process is busy."""

import asyncio
import socket
from collections.abc import Callable
from typing import Any

WAITING_MAX = socket.SOMAXCONN
"""The listen backlog: this many connections may wait to be accepted; the system ignores further ones. asyncio's 100 are
too few: a load balancer opens hundreds at once when a flood begins, and would take a busy node for dead."""
ACCEPTORS = 16


async def open_port(
    protocol: Callable[[], asyncio.BaseProtocol], host: str | None, port: int, **options: Any
) -> asyncio.Server:
    """Bind and listen; ``options`` are those of `create_server`. Raises OSError if the address cannot be bound."""
    return await asyncio.get_running_loop().create_server(protocol, host, port, backlog=WAITING_MAX, **options)


async def listening_sockets(host: str, port: int) -> list[socket.socket]:
    """The sockets that `open_port` would listen on, for a caller that accepts by itself. Raises OSError likewise."""
    server = await open_port(asyncio.Protocol, host, port, start_serving=False)
    sockets = [socket.fromfd(each.fileno(), each.family, each.type, each.proto) for each in server.sockets]
    server.close()
    for each in sockets:
        each.setblocking(False)
        each.listen(WAITING_MAX)
    return sockets


async def with_more_acceptors(
    server: asyncio.Server, protocol: Callable[[], asyncio.BaseProtocol]
) -> list[asyncio.Server]:
    """The server, and more that accept from the same sockets. The port is closed once all of them are.

    A uvloop server accepts one connection in each iteration of the loop. On a busy node that is some fifty a second, so
    a new connection would wait for seconds behind those that a flood opens.
    """
    servers, loop = [server], asyncio.get_running_loop()
    for listening in server.sockets:
        for _ in range(ACCEPTORS - 1):
            copy = socket.fromfd(listening.fileno(), listening.family, listening.type)
            servers.append(await loop.create_server(protocol, sock=copy, backlog=WAITING_MAX))
    return servers
