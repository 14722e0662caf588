"""Runs a temporary local cluster that exists only for one chaos run. The cluster needs no root privileges."""

from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from typing import NamedTuple

from cluster.chaos.leftovers import get_leftovers_folder
from cluster.chaos.live_cluster import LiveCluster
from cluster.chaos.local_faults import LocalFaultInjector
from cluster.chaos.proxies import LinkProxies
from cluster.chaos.whoosh.access import WhooshAccess, admit_whoosh_callers
from cluster.local_cluster.throwaway import create_throwaway_folder, drop_swoosh_variables


class ThrowawayCluster(NamedTuple):
    """Holds what causes faults in a throwaway cluster, and the credentials of WHOOSH's callers there."""

    faults: LocalFaultInjector
    whoosh: WhooshAccess

    def read_logs(self) -> dict[str, str]:
        """Read the log of each node."""
        cluster = self.faults.cluster
        return {node: cluster.get_log_path(node).read_text("utf-8", errors="replace") for node in cluster.nodes}


@asynccontextmanager
async def start_throwaway_cluster(nodes: int, seed: int) -> AsyncIterator[ThrowawayCluster]:
    """Start a cluster whose links can be cut, and wait until it is ready. Remove its processes and files afterwards.

    Raises:
        ExpectationFailed: The cluster does not start.
    """
    drop_swoosh_variables()
    async with AsyncExitStack() as stack:
        folder = stack.enter_context(create_throwaway_folder(get_leftovers_folder()))
        network = LinkProxies()
        made = LiveCluster.create_on_free_ports(folder, "--windows", "always_open", nodes=nodes)
        made.has_watchdog = True
        whoosh = admit_whoosh_callers(made)
        cluster = network.attach(made)
        stack.push_async_callback(network.close)
        await network.open()
        stack.callback(cluster.close)
        cluster.start()
        await cluster.wait_until_ready()
        yield ThrowawayCluster(LocalFaultInjector(cluster, network, seed), whoosh)
