"""Remembers where each other node was last seen, for the time in which its configured address leads nowhere.

A node that restarts on a container platform has a new IP address, which DNS gives out only later. It can still call
the others. They note where its calls come from, and tell the members that have no link to it.

Such an address is only one more to try, beside the configured one. It may be wrong, as it is behind address
translation, so the certificate still decides who has answered. Nothing here is stored or replicated.
"""

from collections.abc import Callable
from typing import NamedTuple

PEER_PORT_HEADER = "X-Swoosh-Peer-Port"
"""A serving node names its own peer port in this header of its calls."""


class SeenAddress(NamedTuple):
    """Holds a node's IP address, and its peer port if it has named that."""

    ip: str
    port: int | None


class SeenAddresses:
    """Maps each node to the address at which it was last seen."""

    def __init__(self) -> None:
        self._addresses: dict[str, SeenAddress] = {}
        self.on_new_ip: list[Callable[[str, str], None]] = []
        """These are called with a node and its IP address, when that is first seen or changes."""

    def get(self, node: str) -> SeenAddress | None:
        """Return where ``node`` was last seen, if anywhere."""
        return self._addresses.get(node)

    def record(self, node: str, ip: str, port: int | None = None) -> None:
        """Record that ``node`` was seen at ``ip``. Without a ``port``, keep the one that it has named before."""
        previous = self._addresses.get(node)
        self._addresses[node] = SeenAddress(ip, port or (previous.port if previous else None))
        if previous is None or previous.ip != ip:
            for listener in self.on_new_ip:
                listener(node, ip)
