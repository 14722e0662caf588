"""Clusters that start together get different ports, although none of their nodes listens yet."""

from contextlib import ExitStack, closing

import pytest

from chaos.live import find_free_base_port
from cluster.agents.local.membership import LocalClusterOptions, prepare_local_nodes
from cluster.cli.agents.local_server import LocalServer
from cluster.cli.develop.dev_folder import prepare_cluster_folder
from cluster.local_cluster import node_ports
from cluster.local_cluster.background import hold_swoosh_up_lock
from cluster.local_cluster.home import find_repository_home
from cluster.runtime.clock import SystemClock
from tests.helpers.common.gits import Repository


@pytest.fixture
def usual_ports(monkeypatch):
    """The two ports from which a first node may choose."""
    low, high = sorted(find_free_base_port(3) for _ in range(2))
    monkeypatch.setattr(node_ports, "FIRST_PORT", low)
    monkeypatch.setattr(node_ports, "PORTS_APART", high - low)
    monkeypatch.setattr(node_ports, "LAST_PORT", high + 1)
    return low + 1, high + 1


@pytest.fixture
def running():
    """Holds the locks of all starts. Closing it stops them."""
    with ExitStack() as stack:
        yield stack


@pytest.fixture
def start(tmp_path, monkeypatch, running):
    """What `swoosh up` or `swoosh dev` does before its nodes run. Returns the port of the first node."""
    repositories = {}

    async def prepare(command, user, port=None):
        monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / f"cache-of-{user}"))
        lock = running.enter_context(closing(node_ports.PortLock()))
        if command == "dev":
            prepare_cluster_folder(tmp_path / user, port, lock, SystemClock(), print)
            return node_ports.read_node_ports(tmp_path / user)[0]
        if user not in repositories:
            repositories[user] = Repository(tmp_path / user)
        home = await find_repository_home(repositories[user].path)
        with hold_swoosh_up_lock(home):
            prepare_local_nodes(home, LocalClusterOptions(port=port), LocalServer(), lock, SystemClock(), print)
        return node_ports.read_node_ports(home.nodes_folder)[0]

    return prepare


@pytest.mark.parametrize("second", ["up", "dev"])
@pytest.mark.parametrize("first", ["up", "dev"])
async def test_two_users_do_not_get_the_same_port(start, usual_ports, first, second):
    taken = await start(first, "ada")
    with pytest.raises(OSError, match=f"another program uses port {taken}; choose another one"):
        await start(second, "grace", taken)
    assert (taken, await start(second, "grace")) == usual_ports


async def test_one_of_two_clusters_that_had_the_same_port_leaves_it(start, running, usual_ports):
    for user in ("ada", "grace"):
        assert await start("up", user) == usual_ports[0]
        running.close()
    assert (await start("up", "ada"), await start("up", "grace")) == usual_ports


async def test_a_kept_cluster_of_swoosh_dev_does_not_start_on_the_port_of_another_start(start, running, usual_ports):
    kept = await start("dev", "ada")
    running.close()
    assert await start("up", "grace") == kept
    with pytest.raises(OSError, match=f"another program uses port {kept}; choose another one"):
        await start("dev", "ada")
