"""Reserves a range of free ports for each workspace, so that the servers of parallel attempts do not collide.

The reservation is a socket that is bound to the port before the range, and does not listen. So it holds across users
and repositories, needs no file, and ends with the process.
"""

from __future__ import annotations

import os
import socket
from dataclasses import dataclass

from cluster.agents.interfaces import RepositoryError

SIZE = 19
FIRST, LAST = 28_000, 32_000
"""Below the ports that Linux gives to outgoing connections."""


@dataclass(frozen=True, slots=True)
class Ports:
    """A reserved range. ``descriptor`` is the socket that reserves it."""

    first: int
    descriptor: int

    @property
    def variables(self) -> dict[str, str]:
        """How a command learns of them."""
        return {"SWOOSH_PORT": str(self.first), "SWOOSH_PORTS": f"{self.first}-{self.first + SIZE - 1}"}

    def release(self) -> None:
        """End the reservation. Call it once."""
        os.close(self.descriptor)


def reserve() -> Ports:
    """The first range that no workspace has, and in which no port is in use.

    Raises:
        RepositoryError: there is none.
    """
    for before in range(FIRST, LAST, SIZE + 1):
        with socket.socket() as reservation:
            if _binds(reservation, before) and all(map(_is_free, range(before + 1, before + SIZE + 1))):
                return Ports(before + 1, reservation.detach())
    raise RepositoryError(f"the ports from {FIRST} to {LAST} are in use; run fewer agents on this machine")


def _is_free(port: int) -> bool:
    with socket.socket() as probe:
        return _binds(probe, port)


def _binds(probe: socket.socket, port: int) -> bool:
    try:
        probe.bind(("", port))
    except OSError:
        return False
    return True
