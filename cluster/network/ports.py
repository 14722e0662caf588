"""Tells whether a port of this machine is in use, without connecting to it."""

import errno
import socket
from ipaddress import ip_address
from urllib.parse import urlsplit

from cluster.runtime import system

FIRST_WORKSPACE_PORT = 28_000
LAST_WORKSPACE_PORT = 32_000
"""The ports of workspaces lie above those of fault tests, and below those that Linux gives to outgoing connections."""
_LOOPBACK_HOSTS = ("127.0.0.1", "::1", "localhost")
_FIRST_UNPRIVILEGED_PORT = 1024
"""Only root may bind a port below this number.

``is_port_in_use`` works by binding the port, so it cannot test such ports.
"""


def is_port_in_use(address: tuple[str, int]) -> bool:
    """Return whether a program on this machine listens on ``address``. Return False unless it is a loopback address.

    The test binds the address for a moment, as a node would, and does not connect to it.
    """
    host, port = address
    host = "127.0.0.1" if host == "localhost" else host
    try:
        if not ip_address(host).is_loopback:
            return False
    except ValueError:  # the name of a host
        return False
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    return any(_is_bind_address_in_use(family, each, port) for each in system.list_hosts_for_bind_test(host))


def is_closed_local_port(url: str) -> bool:
    """Return whether ``url`` names a port of this machine on which nothing listens.

    A client can then fail at once instead of trying to connect.
    """
    place = urlsplit(url)
    port = place.port or 0
    return (
        place.hostname in _LOOPBACK_HOSTS
        and port >= _FIRST_UNPRIVILEGED_PORT
        and not is_port_in_use((place.hostname, port))
    )


def _is_bind_address_in_use(family: socket.AddressFamily, host: str, port: int) -> bool:
    try:
        with socket.socket(family) as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            probe.bind((host, port))
    except OSError as error:
        return error.errno == errno.EADDRINUSE
    return False
