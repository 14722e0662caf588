"""Reserves a range of free ports for each workspace, so that the servers of parallel attempts do not collide.

The reservation is a socket that is bound to the port just below the range, and does not listen. So the reservation
holds across users and repositories, needs no file, and ends with the process.
"""

import os
import socket
from dataclasses import dataclass

from cluster.agents.policy.applications.variables import PORTS_PER_WORKSPACE
from cluster.git.errors import RepositoryError
from cluster.network.ports import FIRST_WORKSPACE_PORT, LAST_WORKSPACE_PORT


@dataclass(frozen=True, slots=True)
class PortReservation:
    """Holds a reserved range of ports. ``descriptor`` is the socket that reserves it."""

    first: int
    descriptor: int

    @property
    def ports(self) -> range:
        """Return the reserved ports."""
        return range(self.first, self.first + PORTS_PER_WORKSPACE)

    @property
    def environment_variables(self) -> dict[str, str]:
        """Return the environment variables that tell a command in the workspace which ports it may use."""
        return {"SWOOSH_PORT": str(self.first), "SWOOSH_PORTS": f"{self.first}-{self.ports[-1]}"}

    def release_ports(self) -> None:
        """Release the reserved ports by closing the reserving socket. Call this method only once."""
        os.close(self.descriptor)


def reserve_port_range() -> PortReservation:
    """Reserve the first range of ports that no other workspace has reserved, and in which no port is in use.

    Raises:
        RepositoryError: No range is free.
    """
    for before in range(FIRST_WORKSPACE_PORT, LAST_WORKSPACE_PORT, PORTS_PER_WORKSPACE + 1):
        with socket.socket() as reservation:
            if _try_bind_port(reservation, before) and all(
                map(_is_port_free, range(before + 1, before + PORTS_PER_WORKSPACE + 1))
            ):
                return PortReservation(before + 1, reservation.detach())
    raise RepositoryError(
        f"the ports from {FIRST_WORKSPACE_PORT} to {LAST_WORKSPACE_PORT} are in use; run fewer agents on this machine"
    )


def _is_port_free(port: int) -> bool:
    with socket.socket() as probe:
        return _try_bind_port(probe, port)


def _try_bind_port(probe: socket.socket, port: int) -> bool:
    try:
        probe.bind(("", port))
    except OSError:
        return False
    return True
