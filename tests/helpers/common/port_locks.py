"""A port lock for tests that expect the usual ports, and start no node."""

from cluster.local_cluster.node_ports import PortLock


class UncontendedPortLock(PortLock):
    """Binds nothing, so that these tests and the clusters of this machine do not disturb each other."""

    def try_acquire(self, port):
        return True
