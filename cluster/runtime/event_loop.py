"""Provides a node's event loop, which is uvloop's with one correction. Importing this module needs uvloop."""

import socket
from typing import Any

import uvloop


class NodeEventLoop(uvloop.Loop):
    """Makes sure that the socket of a failed connection is closed only once.

    aiohttp connects a socket itself, and passes it to `create_connection`. If the peer resets the connection just
    before the TLS handshake, uvloop 0.23 closes the file descriptor, but leaves its number in the socket object. The
    garbage collector would later close that number again, when it belongs to another connection or to a file.
    """

    async def create_connection(self, *args: Any, sock: socket.socket | None = None, **options: Any) -> Any:
        try:
            return await super().create_connection(*args, sock=sock, **options)
        except BaseException:
            if sock is not None:
                sock.detach()
            raise
