"""A cluster on this machine that exists only for one run. It needs no root."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager

from cluster.agents.local.throwaway import drop_swoosh_variables, throwaway_folder
from cluster.chaos.leftovers import leftovers_folder
from cluster.chaos.live_cluster import LiveCluster
from cluster.chaos.local_faults import LocalFaults
from cluster.chaos.proxies import Proxies


@asynccontextmanager
async def throwaway(nodes: int, seed: int) -> AsyncIterator[LocalFaults]:
    """A cluster that is ready, with links that can be cut. Its processes and files are removed afterwards.

    Raises:
        Trouble: it does not start.
    """
    drop_swoosh_variables()
    async with AsyncExitStack() as stack:
        folder = stack.enter_context(throwaway_folder(leftovers_folder()))
        network = Proxies()
        made = LiveCluster.create(folder, "--windows", "always_open", nodes=nodes)
        made.has_watchdog = True
        cluster = network.attach(made)
        stack.push_async_callback(network.close)
        await network.open()
        stack.callback(cluster.close)
        cluster.start()
        await cluster.ready()
        yield LocalFaults(cluster, network, seed)
