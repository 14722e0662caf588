"""Opens a listening port that loses no connection while the process is busy."""

import asyncio
import socket
from collections.abc import Callable
from typing import Any


async def open_port(
    protocol: Callable[[], asyncio.BaseProtocol], host: str | None, port: int, **options: Any
) -> asyncio.Server:
    """Bind and listen; ``options`` are those of `create_server`. Raises OSError if the address cannot be bound.

    By default 100 connections may wait to be accepted, and the system ignores further ones. A load balancer opens
    hundreds at once when a flood begins. It would then take a busy node for dead, and hang up on its callers.
    """
    return await asyncio.get_running_loop().create_server(protocol, host, port, backlog=socket.SOMAXCONN, **options)
