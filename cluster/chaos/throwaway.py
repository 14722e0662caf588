"""A cluster on this machine that exists only for one run. It needs no root."""

from __future__ import annotations

import os
import shutil
import signal
import uuid
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from pathlib import Path

from cluster.agents.names import hold
from cluster.chaos.leftovers import state_folder
from cluster.chaos.live_cluster import LiveCluster
from cluster.chaos.local_faults import LocalFaults
from cluster.chaos.proxies import Proxies
from cluster.runtime.system import processes, variable_of
from cluster.runtime.watchdog import PACKAGES

_MARK = "CHAOS_THROWAWAY"
"""Each node has its cluster's folder in this variable, by which a later run finds it."""


@asynccontextmanager
async def throwaway(nodes: int, seed: int) -> AsyncIterator[LocalFaults]:
    """A cluster that is ready, with links that can be cut. Its processes and files are removed afterwards.

    Raises:
        Trouble: it does not start.
    """
    for name in [name for name in os.environ if name.startswith("SWOOSH_")]:
        del os.environ[name]  # they may name the store and the outside systems of a real node
    folder = state_folder() / f"throwaway-{uuid.uuid4().hex[:12]}"
    async with AsyncExitStack() as stack:
        if (lock := hold(folder / "lock")) is not None:
            stack.callback(os.close, lock)
        stack.callback(shutil.rmtree, folder, ignore_errors=True)
        network = Proxies()
        made = LiveCluster.create(folder / "nodes", "--windows", "always_open", nodes=nodes, version=PACKAGES)
        made.cwd = PACKAGES  # the user's folder may have a `cluster.py` or a `yaml.py`
        cluster = network.attach(made)
        stack.push_async_callback(network.close)
        await network.open()
        for variables in cluster.environment.values():
            variables[_MARK] = str(folder)
        stack.callback(cluster.close)
        cluster.start()
        await cluster.ready()
        yield LocalFaults(cluster, network, seed)


def remove_abandoned() -> int:
    """Remove the clusters of runs that were killed, and return their number."""
    return sum(_remove_unless_in_use(nodes.parent) for nodes in list(state_folder().glob("throwaway-*/nodes")))


def _remove_unless_in_use(folder: Path) -> bool:
    lock = hold(folder / "lock")
    if lock is None:
        return False
    for process in processes():
        if variable_of(process.pid, _MARK) == str(folder):
            with suppress(ProcessLookupError):
                os.kill(process.pid, signal.SIGKILL)
    shutil.rmtree(folder, ignore_errors=True)
    os.close(lock)
    return True
