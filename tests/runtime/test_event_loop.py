"""A node's event loop closes the socket of a failed connection exactly once."""

import asyncio
import os
import selectors
import socket
import ssl
import struct

import pytest

from cluster.runtime.event_loop import NodeEventLoop

LINGER_FOR_NO_TIME = struct.pack("ii", 1, 0)


@pytest.mark.parametrize("is_reset", [True, False], ids=["reset", "closed"])
def test_a_socket_forgets_its_descriptor_when_the_peer_has_left_before_the_handshake(is_reset):
    async def connect():
        with socket.create_server(("127.0.0.1", 0)) as server:
            client = socket.create_connection(server.getsockname())
            with server.accept()[0] as peer:
                if is_reset:
                    peer.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, LINGER_FOR_NO_TIME)
        with selectors.DefaultSelector() as selector:
            selector.register(client, selectors.EVENT_READ)
            selector.select()
        descriptor = client.fileno()
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        with pytest.raises(ConnectionError):
            await asyncio.get_running_loop().create_connection(
                asyncio.Protocol, sock=client, ssl=context, server_hostname="peer"
            )
        await asyncio.sleep(0)
        assert client.detach() == -1
        with pytest.raises(OSError, match="Bad file descriptor"):
            os.fstat(descriptor)

    with asyncio.Runner(loop_factory=NodeEventLoop) as runner:
        runner.run(connect())
