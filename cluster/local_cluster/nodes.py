"""Runs the nodes of a cluster for `swoosh up` or `swoosh dev` on this machine, each in its own process."""

import os
from collections.abc import Callable, Collection, Mapping, Sequence
from pathlib import Path

from cluster.local_cluster.connecting import RUNNING_LOCK_FILE
from cluster.local_cluster.listening import IpAddress, build_listen_variables, resolve_local_endpoint
from cluster.local_cluster.supervisor import RestartPolicy, ServiceSupervisor, SupervisedService
from cluster.network.node_list import NodeList, build_serve_command
from cluster.runtime.clock import Clock
from cluster.runtime.file_locks import wait_for_file_lock
from cluster.runtime.together import run_until_first_ends

_DEFAULT_RESTART_POLICY = RestartPolicy()


class LocalNodeSupervisor:
    """Runs the nodes that the file ``summary`` lists, and restarts any node that exits.

    The nodes answer only to localhost, IP addresses and the names in ``hosts``. With ``listen``, the nodes serve
    callers at that address instead of their configured address, and every read needs a token. ``variables`` are further
    environment variables for the nodes, which inherit none of the ``hidden_variables``.
    """

    def __init__(
        self,
        summary: Path,
        clock: Clock,
        say: Callable[[str], None],
        hosts: Sequence[str] = (),
        listen: IpAddress | None = None,
        *,
        hidden_variables: Collection[str],
        restarts: RestartPolicy = _DEFAULT_RESTART_POLICY,
        variables: Mapping[str, str] | None = None,
    ) -> None:
        self._folder = summary.parent
        listed = NodeList.read(summary)
        self._supervisor = ServiceSupervisor(self._folder, restarts, clock, say, hidden_variables=hidden_variables)
        self.disk_shortages = self._supervisor.disk_shortages
        """Maps each node that waits for disk space to a message for the user."""
        self.cluster_id = listed.cluster_id
        self.endpoints = tuple(resolve_local_endpoint(endpoint, listen) for endpoint in listed.endpoints)
        self.names = tuple(node.id for node in listed.nodes)
        shared = {"SWOOSH_HTTP_HOSTS": ",".join(["localhost", *hosts]), **(variables or {})}
        self._services = [
            SupervisedService(
                node.id,
                build_serve_command(node.config),
                shared | build_listen_variables(node.http, listen),
                self._folder / f"{node.id}.log",
            )
            for node in listed.nodes
        ]

    async def run(self) -> None:
        """Keep all nodes running until this is cancelled; then stop them, so that they hand over and end cleanly.

        Raises:
            ServiceFailed: one ended several times right after its start.
        """
        lock = wait_for_file_lock(self._folder / RUNNING_LOCK_FILE)
        try:
            await run_until_first_ends(*map(self._supervisor.keep_service_running, self._services))
        finally:
            os.close(lock)
