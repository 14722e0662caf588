"""Opens a listening port that loses no connection while the process is busy."""

import asyncio
import socket
from collections.abc import Callable
from typing import Any

WAITING_MAX = socket.SOMAXCONN
"""The listen backlog: this many connections may wait to be accepted; the system ignores further ones. asyncio's 100 are
too few: a load balancer opens hundreds at once when a flood begins, and would take a busy node for dead."""


async def open_port(
    protocol: Callable[[], asyncio.BaseProtocol], host: str | None, port: int, **options: Any
) -> asyncio.Server:
    """Bind and listen; ``options`` are those of `create_server`. Raises OSError if the address cannot be bound."""
    return await asyncio.get_running_loop().create_server(protocol, host, port, backlog=WAITING_MAX, **options)
