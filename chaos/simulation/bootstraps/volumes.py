"""Simulates a machine whose volume can be exchanged, and whose node waits while its volume is empty."""

from chaos.simulation import http
from chaos.simulation.host import Disk
from chaos.simulation.http_callers import PeerHttp
from chaos.simulation.node import NodeHost, NodeProcess
from cluster.http.waiting_app import build_waiting_app, build_waiting_peer_app
from cluster.integrity.store_files import StoreIdentity
from cluster.node.waiting import WaitingNode
from cluster.storage.snapshot_install import MemorySnapshotInbox
from cluster.storage.snapshots import MemorySnapshotStorage
from cluster.storage.sync_marker import MemorySyncMarker

History = frozenset[str]
"""Identifies one of the clusters that share a genesis, by the ids of its first stores."""
PREPARE_SECONDS = 0.1


class Volume:
    """Simulates one volume of a machine. It implements `cluster.node.waiting.EmptyDisk`, without restores."""

    def __init__(self, host: VolumeHost) -> None:
        self.host = host
        self.store_id = f"{host.name}/{len(host.volumes)}".encode().rjust(16).hex()
        self.history: History | None = None
        """This is None while the volume has no store."""
        self.is_destroyed = False
        self._create_empty_storage()

    def _create_empty_storage(self) -> None:
        self.place = MemorySnapshotInbox(lambda: Disk(self.host), self.host.verify_received_store)
        self.witness = MemorySyncMarker()
        self.shelf = MemorySnapshotStorage()

    def is_still_empty(self) -> bool:
        return self.history is None

    def count_received_bytes(self) -> int:
        return 0

    def append_to_backup(self, data: bytes) -> None:
        raise AssertionError("no data is sent to a cluster that is not restored")

    async def prepare_store(self, identity: StoreIdentity) -> None:
        assert self.host.process is not None and identity.bootstrap is not None
        await self.host.process.clock.sleep(PREPARE_SECONDS)
        self._create_empty_storage()
        self.host.mount(self)
        self.host.initialize_store(identity.incarnation, rejoining=identity.is_rejoining, bootstrap=identity.bootstrap)
        self._prepared = History(identity.bootstrap.stores.values())

    def commit_store(self) -> None:
        process = self.host.process
        assert process is not None
        process.pass_crash_point()
        self.history = self._prepared
        process.pass_crash_point()


class VolumeHost(NodeHost):
    """Simulates a machine that begins with an empty volume."""

    volumes: tuple[Volume, ...] = ()

    def new_store(self, *, rejoining: bool) -> None:
        self.mount(self.add_volume())

    def add_volume(self) -> Volume:
        self.volumes += (Volume(self),)
        return self.volumes[-1]

    def mount(self, volume: Volume) -> None:
        self.volume = volume
        self.place = volume.place
        self.witness = volume.witness
        self.shelf = volume.shelf

    def restart_with(self, volume: Volume) -> None:
        self.kill()
        self.mount(volume)
        self.start()

    def make_process(self) -> NodeProcess:
        return WaitingProcess(self)

    @property
    def running_process(self) -> NodeProcess | None:
        """Return the process if it runs a node with a store, or else None."""
        return self.process if self.process and self.process.listening and not self.process.has_empty_disk else None


class WaitingProcess(NodeProcess):
    """Runs a node as `swoosh serve` does with `empty_disk = "wait"`."""

    host: VolumeHost

    async def _run_node(self) -> None:
        host = self.host
        context = self._context
        if host.volume.is_still_empty():
            peers = PeerHttp(context, self.name, self.clock)
            node = WaitingNode(host.build_config(), context.genesis, host.volume, peers, self.clock)
            _, self._public = await http.start_app(build_waiting_app(node, host.build))
            _, self._peer = await http.start_app(build_waiting_peer_app())
            self.listening = self.has_empty_disk = True
            await node.run()
            self.listening = self.has_empty_disk = False
        await super()._run_node()
