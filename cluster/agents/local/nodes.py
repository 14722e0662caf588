"""The nodes of a cluster that `swoosh up` or `swoosh dev` runs on this machine, each a process of its own."""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path

from cluster.agents.connecting import RUNNING_LOCK
from cluster.agents.local.sharing import Address, local_endpoint, node_variables
from cluster.agents.local.supervisor import Restarts, Service, Supervisor
from cluster.agents.names import wait_for_lock
from cluster.network.node_list import NodeList, serve_command
from cluster.runtime.clock import Clock
from cluster.runtime.together import until_one_ends

_USUAL_RESTARTS = Restarts()


class LocalNodes:
    """Runs the nodes that the file ``summary`` lists, and restarts any that ends.

    The nodes answer only to localhost, IP addresses and the names in ``hosts``. With ``listen``, they serve callers at
    that address in place of their own, and every read needs a token. ``variables`` are further settings.
    """

    def __init__(
        self,
        summary: Path,
        clock: Clock,
        say: Callable[[str], None],
        hosts: Sequence[str] = (),
        listen: Address | None = None,
        *,
        restarts: Restarts = _USUAL_RESTARTS,
        variables: Mapping[str, str] | None = None,
    ) -> None:
        self._folder, listed = summary.parent, NodeList.read(summary)
        self._supervisor = Supervisor(self._folder, restarts, clock, say)
        self.notices = self._supervisor.notices
        """By node: why it is not running."""
        self.cluster_id = listed.cluster_id
        self.endpoints = tuple(local_endpoint(endpoint, listen) for endpoint in listed.endpoints)
        self.names = tuple(node.id for node in listed.nodes)
        shared = {"SWOOSH_HTTP_HOSTS": ",".join(["localhost", *hosts]), **(variables or {})}
        self._services = [
            Service(
                node.id,
                serve_command(node.config),
                shared | node_variables(node.http, listen),
                self._folder / f"{node.id}.log",
            )
            for node in listed.nodes
        ]

    async def run(self) -> None:
        """Keep all nodes running until this is cancelled; then stop them, so that they hand over and end cleanly.

        Raises:
            ServiceFailed: one ended several times right after its start.
        """
        lock = wait_for_lock(self._folder / RUNNING_LOCK)
        try:
            await until_one_ends(*map(self._supervisor.keep, self._services))
        finally:
            os.close(lock)
