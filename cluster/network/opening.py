"""Opens a listening port that loses no connection while the process is busy."""

import asyncio
import socket
from collections.abc import Callable
from typing import Any

LISTEN_BACKLOG = socket.SOMAXCONN
"""This many connections may wait to be accepted, and the system ignores further ones. asyncio's default of 100 is
too low, because a load balancer opens hundreds at once when a flood begins, and would take a busy node for dead.
"""
ACCEPTORS_PER_SOCKET = 16


async def open_port(
    protocol: Callable[[], asyncio.BaseProtocol], host: str | None, port: int, **options: Any
) -> asyncio.Server:
    """Bind and listen. ``options`` are passed to `create_server`. Raise OSError if the address cannot be bound."""
    return await asyncio.get_running_loop().create_server(protocol, host, port, backlog=LISTEN_BACKLOG, **options)


async def open_listening_sockets(host: str, port: int) -> list[socket.socket]:
    """Open the sockets that `open_port` would listen on, for a caller that accepts connections itself.

    Raise OSError if the address cannot be bound.
    """
    server = await open_port(asyncio.Protocol, host, port, start_serving=False)
    sockets = [socket.fromfd(each.fileno(), each.family, each.type, each.proto) for each in server.sockets]
    server.close()
    for each in sockets:
        each.setblocking(False)
        each.listen(LISTEN_BACKLOG)
    return sockets


async def add_acceptor_servers(
    server: asyncio.Server, protocol: Callable[[], asyncio.BaseProtocol]
) -> list[asyncio.Server]:
    """Return the server together with additional servers that accept from the same sockets.

    The port is closed once all of them are.

    A uvloop server accepts one connection in each iteration of the loop. On a busy node that is some fifty a second, so
    a new connection would wait for seconds behind those that a flood opens.
    """
    servers, loop = [server], asyncio.get_running_loop()
    for listening in server.sockets:
        for _ in range(ACCEPTORS_PER_SOCKET - 1):
            copy = socket.fromfd(listening.fileno(), listening.family, listening.type)
            servers.append(await loop.create_server(protocol, sock=copy, backlog=LISTEN_BACKLOG))
    return servers
