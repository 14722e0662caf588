"""Runs the three nodes and the helper of `swoosh dev`, and kills the leader on request."""

from __future__ import annotations

import os
import signal
from collections.abc import Awaitable, Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from pathlib import Path

from cluster.agents.local import dev_record
from cluster.agents.local.nodes import LocalNodes
from cluster.agents.local.project import activate_chart
from cluster.agents.local.supervisor import Restarts, Service, ServiceFailed, Supervisor, pid_file, recording_pid
from cluster.agents.local.throwaway import drop_swoosh_variables, remove_abandoned, state_folder, throwaway_folder
from cluster.cli import dev_folder
from cluster.cli.local_cluster import LocalServer
from cluster.cli.node_survey import ASK_SECONDS, common_leader, survey_of
from cluster.network.node_list import SUMMARY, NodeList
from cluster.runtime.children import swoosh_command
from cluster.runtime.clock import Clock
from cluster.runtime.together import end_in_order, until_one_ends
from cluster.runtime.watchdog import stopping
from swoosh.client import Client, Key

RESTARTS = Restarts(pause_seconds=5.0, expects_kills=True)
"""The pause is long enough to watch the other two nodes elect a leader and go on."""
WAIT_SECONDS = 120.0
"""How long the nodes may take to start. Only a very busy machine needs more than a few."""
_OWN_NAME = "dev"


class DevCluster:
    """The cluster in a folder that ``dev_folder.prepare`` has made ready."""

    def __init__(self, folder: Path, clock: Clock, say: Callable[[str], None]) -> None:
        self.folder, self._clock, self._say = folder, clock, say
        self._nodes = LocalNodes(folder / SUMMARY, clock, say, restarts=RESTARTS)
        self.endpoints = self._nodes.endpoints

    async def run(self, stopped: Awaitable[object], when_serving: Callable[[], None]) -> None:
        """Run the nodes, and once they serve the helper too, until ``stopped`` is done. Then stop the helper first.

        Raises:
            ServiceFailed: a node or the helper does not start, or does not stay up.
            ClientError, ValueError: the cluster of an earlier version could not be given this version's statechart.
        """

        async def serve() -> None:
            await _until_all_serve(self.folder, self._clock)
            async with Client(self.endpoints, key=Key.load(dev_folder.users_key(self.folder))) as client:
                await activate_chart(client, LocalServer(), self._nodes.names)
            when_serving()
            await Supervisor(self.folder, RESTARTS, self._clock, self._say).keep(self._helper())

        await end_in_order(until_one_ends(stopped, serve()), self._nodes.run())

    def _helper(self) -> Service:
        """If this process is killed, the helper gets SIGTERM first, so that it ends the git commands that it runs."""
        key = str(dev_folder.helpers_key(self.folder))
        command = swoosh_command("helper", "--endpoint", ",".join(self.endpoints), "--key", key)
        variables = {"XDG_CACHE_HOME": str(self.folder / "cache")}  # so that its clones go with the cluster
        return Service("helper", command, variables, log=None, watchdog=partial(stopping, self.folder))


@contextmanager
def opened(data: Path | None, port: int | None, clock: Clock, say: Callable[[str], None]) -> Iterator[DevCluster]:
    """Give a cluster that is ready to run, and that other commands find during the block.

    Its files are in ``data``, or else in a folder that is removed afterwards.

    Raises:
        OSError: another `swoosh dev` runs, or as for ``dev_folder.prepare``.
        ValueError: a file of the cluster is damaged.
    """
    drop_swoosh_variables()
    with ExitStack() as stack:
        try:
            record = stack.enter_context(dev_record.claim())
        except dev_record.AlreadyRunning:
            raise OSError(f"`swoosh dev` is running already{_where()}. Use that one, or stop it with Ctrl-C") from None
        remove_abandoned(state_folder(_OWN_NAME))
        folder = data.resolve() if data else stack.enter_context(throwaway_folder(state_folder(_OWN_NAME)))
        dev_folder.prepare(folder, port, clock, say)
        stack.enter_context(recording_pid(folder, _OWN_NAME, os.getpid()))
        cluster = DevCluster(folder, clock, say)
        record.publish(cluster.endpoints, dev_folder.users_key(folder))
        yield cluster


def _where() -> str:
    """Name the address and the process of the running `swoosh dev`. They are unknown just after its start."""
    with suppress(OSError):
        if found := dev_record.running():
            pid = pid_file(dev_folder.folder_of(Path(found.key)), _OWN_NAME).read_text().strip()
            return f" at {found.endpoints[0]}, as process {pid}"
    return ""


async def kill_leader(clock: Clock) -> str:
    """Send SIGKILL to the leader of the running `swoosh dev`, and return its name.

    It waits until a node that was killed earlier is back, so that a failover follows, and not an outage.

    Raises:
        ServiceFailed: `swoosh dev` is not running, or its nodes do not serve.
        OSError, ValueError: a file of the cluster cannot be read.
    """
    if (found := dev_record.running()) is None:
        raise ServiceFailed(dev_record.NOT_RUNNING)
    folder = dev_folder.folder_of(Path(found.key))
    leader = await _until_all_serve(folder, clock)
    os.kill(int(pid_file(folder, leader).read_text()), signal.SIGKILL)
    return leader


async def _until_all_serve(folder: Path, clock: Clock) -> str:
    """Wait until all nodes serve, and return their leader. Raises ServiceFailed if they do not in time."""
    listed, deadline = NodeList.read(folder / SUMMARY), clock.monotonic() + WAIT_SECONDS
    while dev_record.running():
        found = await survey_of(listed.cluster_id, listed.endpoints)
        if leader := common_leader(found, [node.id for node in listed.nodes]):
            return leader
        if clock.monotonic() > deadline:
            states = (f"{node}: {each.get('reason') or each['status']}" for node, each in found.reports.items())
            why = "; ".join([*found.silent.values(), *states])
            raise ServiceFailed(f"not all nodes serve after {WAIT_SECONDS:g} s: {why}")
        await clock.sleep(ASK_SECONDS)
    raise ServiceFailed(dev_record.NOT_RUNNING)
