"""Runs the three nodes, the helper and the sample of `swoosh dev`, and kills the leader on request."""

import os
import signal
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Protocol

from cluster.agents.forges.registry import TOKEN_VARIABLES
from cluster.agents.local.activation import activate_newest_statechart
from cluster.cli.agents.local_server import LocalServer
from cluster.cli.develop import dev_folder
from cluster.cli.operations.node_survey import (
    fetch_health_of_cluster_nodes,
    find_common_leader,
)
from cluster.local_cluster import dev_record
from cluster.local_cluster.node_ports import PortLock
from cluster.local_cluster.nodes import LocalNodeSupervisor
from cluster.local_cluster.supervisor import (
    RestartPolicy,
    ServiceFailed,
    ServiceSupervisor,
    SupervisedService,
    get_pid_file_path,
    maintain_pid_file,
)
from cluster.local_cluster.throwaway import (
    create_throwaway_folder,
    drop_swoosh_variables,
    get_command_state_folder,
    remove_abandoned_folders,
)
from cluster.network.node_list import NODE_LIST_FILE_NAME, NodeList
from cluster.runtime.children import build_swoosh_command
from cluster.runtime.clock import Clock
from cluster.runtime.together import run_until_first_ends, run_until_first_ends_then_cancel_in_order
from cluster.runtime.watchdog import stop_tree_if_parent_dies
from swoosh.client import Client, Key

DEV_RESTART_POLICY = RestartPolicy(pause_seconds=5.0, expects_kills=True)
"""Says how `swoosh dev` restarts a killed node.

The pause before the restart is long enough for the user to watch the other two nodes elect a leader and go on.
"""
STARTUP_TIMEOUT_SECONDS = 120.0
"""Is the time that the nodes of `swoosh dev` may take to start. Only a very busy machine needs more than a few
seconds.
"""
_READY_POLL_SECONDS = 0.05
_DEV_SERVICE_NAME = "dev"


class DevProject(Protocol):
    """Runs a project on the cluster, without the helper."""

    @property
    def project(self) -> str:
        """Is the project's name."""

    async def run(self, client: Client, endpoints: Sequence[str], supervisor: ServiceSupervisor) -> None:
        """Work on the project. The cluster stops when this returns."""


class DevCluster:
    """Runs the cluster in a folder that ``dev_folder.prepare_cluster_folder`` has prepared."""

    def __init__(self, folder: Path, clock: Clock, say: Callable[[str], None]) -> None:
        self.folder = folder
        self._clock = clock
        self._say = say
        self._nodes = LocalNodeSupervisor(
            folder / NODE_LIST_FILE_NAME,
            clock,
            say,
            restarts=DEV_RESTART_POLICY,
            hidden_variables=TOKEN_VARIABLES,
            variables={"SWOOSH_HTTP_READERS": "owner"},
        )
        self.endpoints = self._nodes.endpoints

    async def run(
        self, stopped: Awaitable[object], when_serving: Callable[[], None], sample: DevProject | None = None
    ) -> None:
        """Run the nodes until ``stopped`` completes.

        Once all nodes serve, call ``when_serving``, and also run `swoosh helper` and the ``sample`` project. At the
        end, stop the nodes last.

        Raises:
            ServiceFailed: A node or the helper does not start, or does not stay up.
            ClientError, ValueError: The cluster comes from an earlier version, and its statechart could not be
                upgraded.
        """

        async def serve() -> None:
            await _wait_until_all_nodes_serve(self.folder, self._clock)
            async with Client(self.endpoints, key=Key.load(dev_folder.get_user_key_path(self.folder))) as client:
                await activate_newest_statechart(client, LocalServer(), self._nodes.names)
                when_serving()
                supervisor = ServiceSupervisor(
                    self.folder, DEV_RESTART_POLICY, self._clock, self._say, hidden_variables=TOKEN_VARIABLES
                )
                helping = supervisor.keep_service_running(self._build_helper_service(sample))
                await run_until_first_ends(
                    helping, *([sample.run(client, self.endpoints, supervisor)] if sample else [])
                )

        await run_until_first_ends_then_cancel_in_order(run_until_first_ends(stopped, serve()), self._nodes.run())

    def _build_helper_service(self, sample: DevProject | None) -> SupervisedService:
        """Build the description of the supervised service that runs `swoosh helper`.

        If `swoosh dev` is killed, the helper first gets SIGTERM, so that it can end its git commands.
        """
        key = str(dev_folder.get_helper_key_path(self.folder))
        excluded = ("--except", sample.project) if sample else ()  # its `swoosh up` serves it
        options = ("--endpoint", ",".join(self.endpoints), "--key", key, "--check-sandbox-later", *excluded)
        command = build_swoosh_command("helper", *options)
        variables = {"XDG_CACHE_HOME": str(self.folder / "cache")}  # so that its clones go with the cluster
        return SupervisedService(
            "helper", command, variables, log=None, watchdog=partial(stop_tree_if_parent_dies, self.folder)
        )


@contextmanager
def open_dev_cluster(
    data: Path | None, port: int | None, clock: Clock, say: Callable[[str], None]
) -> Iterator[DevCluster]:
    """Provide a cluster that is ready to run, and that other commands can find during the block.

    Its files are in ``data``, or else in a folder that is removed afterwards.

    Raises:
        OSError: Another `swoosh dev` is running, or ``dev_folder.prepare_cluster_folder`` has failed.
        ValueError: A file of the cluster is damaged.
    """
    drop_swoosh_variables()
    with ExitStack() as stack:
        try:
            record = stack.enter_context(dev_record.lock_dev_cluster_file())
        except dev_record.DevAlreadyRunning:
            raise OSError(
                f"`swoosh dev` is running already{_describe_running_dev_process()}. Use that one, "
                "or stop it with Ctrl-C"
            ) from None
        remove_abandoned_folders(get_command_state_folder(_DEV_SERVICE_NAME))
        folder = (
            data.resolve()
            if data
            else stack.enter_context(create_throwaway_folder(get_command_state_folder(_DEV_SERVICE_NAME)))
        )
        port_lock = stack.enter_context(closing(PortLock()))
        dev_folder.prepare_cluster_folder(folder, port, port_lock, clock, say)
        stack.enter_context(maintain_pid_file(folder, _DEV_SERVICE_NAME, os.getpid()))
        cluster = DevCluster(folder, clock, say)
        record.write_connection_details(cluster.endpoints, dev_folder.get_user_key_path(folder))
        yield cluster


def _describe_running_dev_process() -> str:
    """Return a phrase with the address and process id of the running `swoosh dev`, for an error message.

    Return an empty string if these are unknown, as they are just after that process has started.
    """
    with suppress(OSError):
        if found := dev_record.find_running_dev_cluster():
            pid = (
                get_pid_file_path(dev_folder.get_cluster_folder_of_key(Path(found.key)), _DEV_SERVICE_NAME)
                .read_text()
                .strip()
            )
            return f" at {found.endpoints[0]}, as process {pid}"
    return ""


async def kill_leader(clock: Clock) -> str:
    """Send SIGKILL to the leader of the running `swoosh dev`, and return the leader's name.

    First wait until any node that was killed earlier is back, so that the kill causes a failover and not an outage.

    Raises:
        ServiceFailed: `swoosh dev` is not running, or its nodes do not serve.
        OSError, ValueError: A file of the cluster cannot be read.
    """
    if (found := dev_record.find_running_dev_cluster()) is None:
        raise ServiceFailed(dev_record.DEV_NOT_RUNNING_MESSAGE)
    folder = dev_folder.get_cluster_folder_of_key(Path(found.key))
    leader = await _wait_until_all_nodes_serve(folder, clock)
    os.kill(int(get_pid_file_path(folder, leader).read_text()), signal.SIGKILL)
    return leader


async def _wait_until_all_nodes_serve(folder: Path, clock: Clock) -> str:
    """Wait until all nodes of the cluster in ``folder`` serve requests, and return the leader's name.

    Raise ServiceFailed on a timeout.
    """
    listed = NodeList.read(folder / NODE_LIST_FILE_NAME)
    deadline = clock.monotonic() + STARTUP_TIMEOUT_SECONDS
    while dev_record.find_running_dev_cluster():
        found = await fetch_health_of_cluster_nodes(listed.cluster_id, listed.endpoints)
        if leader := find_common_leader(found, [node.id for node in listed.nodes]):
            return leader
        if clock.monotonic() > deadline:
            states = (f"{node}: {each.get('reason') or each['status']}" for node, each in found.reports.items())
            why = "; ".join([*found.silent.values(), *states])
            raise ServiceFailed(f"not all nodes are ready after {STARTUP_TIMEOUT_SECONDS:g} s: {why}")
        await clock.sleep(_READY_POLL_SECONDS)
    raise ServiceFailed(dev_record.DEV_NOT_RUNNING_MESSAGE)
