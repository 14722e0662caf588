"""A port holds the connections that arrive while its process is busy."""

import asyncio
import socket
from contextlib import ExitStack
from pathlib import Path

import pytest

from cluster.network.opening import open_listening_port

CALLERS = 300
LIMIT = Path("/proc/sys/net/core/somaxconn")


@pytest.mark.skipif(not LIMIT.exists() or int(LIMIT.read_text()) < CALLERS, reason="the kernel holds fewer connections")
async def test_more_callers_can_wait_than_some_builds_of_python_suggest():
    async with await open_listening_port(asyncio.Protocol, "127.0.0.1", 0) as server:
        address = server.sockets[0].getsockname()
        with ExitStack() as stack:  # the loop accepts nothing meanwhile
            callers = [stack.enter_context(socket.create_connection(address, 10)) for _ in range(CALLERS)]
            assert {each.getpeername() for each in callers} == {address}
