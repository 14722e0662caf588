"""Keeps a command from acting on another cluster than the one that it was given.

A restored copy of a cluster's directory has the address and the keys of its original. Only the id tells them apart.
"""

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass

from cluster.cli.common.messages import exit_with_error, print_message
from swoosh.client.transport import (
    CLUSTER_HEADER,
    PROBE_PATH,
    HttpTransport,
    RequestNotSent,
    ResponseLost,
    format_server_address,
)

ANSWER_SECONDS = 3.0


@dataclass(frozen=True, slots=True)
class ExpectedCluster:
    """Holds the id of the only cluster that a command may use, and the directory or variable that names it."""

    cluster_id: str
    source: str

    def choose_address(self, addresses: Sequence[str]) -> str:
        """Return the first of ``addresses`` at which the cluster answers, or else the first of all."""
        own = (each for each in addresses if asyncio.run(_fetch_cluster_id(each)) == self.cluster_id)
        chosen = next(own, addresses[0]) if len(addresses) > 1 else addresses[0]
        if chosen != addresses[0]:
            print_message(f"{self.cluster_id} does not answer at {addresses[0]}, so this uses {chosen}.")
        return chosen

    def exit_if_another_answers(self, endpoints: Sequence[str], code: int = 1) -> None:
        """End the command if ``endpoints`` lead to another cluster, and not to this one."""
        others = {}
        for endpoint in endpoints:
            if (responder := asyncio.run(_fetch_cluster_id(endpoint))) == self.cluster_id:
                return
            if responder:
                others[responder] = f"{responder} has answered at {format_server_address(endpoint)}"
        if others:
            exit_with_error(
                f"{self.source} belongs to {self.cluster_id}, but {' and '.join(others.values())}, so nothing was "
                "done. Check the address. If the cluster was restored, use the directory with which that was done, "
                "and apply it. To reach the other cluster, give only --endpoint and --key",
                code,
            )


async def _fetch_cluster_id(endpoint: str) -> str | None:
    """Ask which cluster is at ``endpoint``. No credential is sent."""
    transport = HttpTransport()
    try:
        with suppress(RequestNotSent, ResponseLost):
            reply = await transport.request("GET", endpoint + PROBE_PATH, headers={}, body=None, timeout=ANSWER_SECONDS)
            return reply.headers.get(CLUSTER_HEADER)
        return None
    finally:
        await transport.close()
