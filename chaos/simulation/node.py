"""Simulates a node: a host, and the process that runs a whole node with its HTTP servers on that host's disk."""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from functools import partial

from chaos.simulation import http
from chaos.simulation.context import Context
from chaos.simulation.host import Host
from chaos.simulation.http_callers import OutsideHttp, PeerHttp
from chaos.simulation.node_config import build_node_config
from chaos.simulation.outside_systems import OutsideSystems
from chaos.simulation.process import CURRENT, Observer, Process
from chaos.workload.solo import the_chart
from cluster.config import Misconfigured, NodeConfig
from cluster.config.file import HttpSection
from cluster.http.app import build_public_app
from cluster.http.members import MemberReportCollector
from cluster.http.peer_app import build_peer_app
from cluster.http.request import ListenerLimits
from cluster.integrity import verify
from cluster.node.node import Node
from cluster.node.parts import NodeDependencies, NodeIntervals
from cluster.node.plugin import NodePlugin
from cluster.raft import install
from cluster.raft.journal import Journal, decode_journal_meta
from cluster.raft.retention import LogRetentionLimits
from cluster.raft.timeouts import RaftTiming
from cluster.runtime import exits
from cluster.runtime.exits import ExitCode
from cluster.runtime.randomness import SeededEntropy
from cluster.security.tls import PeerName
from cluster.storage import layout
from cluster.storage.bootstrap import Bootstrap, encode_first_documents, read_bootstrap
from cluster.storage.kv import ColumnFamily, KeyValue, KeyValueBatch
from cluster.storage.purge import MemoryErasurePurger
from cluster.storage.store import INITIAL_POSITION, Store
from cluster.telemetry.metrics import Metrics
from swoosh import genesis as genesis_document
from swoosh.errors import CorruptDataError
from swoosh.snapshot import SnapshotManifest

SCRUB_SECONDS = 10.0
"""A run is short, so nodes scrub their stores this often."""
SNAPSHOT_SECONDS = 1.0
KEY_SECONDS = 0.5
"""A node looks for a renewed key at this interval."""
DRAIN_SECONDS = 4.0
SMALL_DISK_FREE_BYTES = 100 << 20
INSTALL_BYTES_PER_SECOND = 500_000
"""This is slow enough that faults can occur while a node installs a snapshot."""


class NodeObserver(Observer):
    """Also observes when a node is about to start, and its HTTP responses and requests."""

    def on_start(self, process: NodeProcess) -> None:
        """Observe a node that has been built, and is about to start."""

    def on_response(self, process: NodeProcess, data: bytes) -> None:
        """Observe the bytes of a response to a client."""

    def on_peer_response(self, process: NodeProcess, member: str, request: bytes, answer: bytes) -> None:
        """Observe the response to another node's request."""

    def on_outside_call(self, process: NodeProcess) -> None:
        """Observe that a node sends a request to an outside system."""


class NodeHost(Host["NodeProcess"]):
    """Simulates one machine of the cluster."""

    def __init__(self, context: Context, systems: OutsideSystems, name: str, observer: NodeObserver) -> None:
        self.context = context
        self.systems = systems
        self.observer = observer
        self.build = the_chart()
        """Holds the statecharts of the version that is installed."""
        self.slept = 0.0
        """Says how long the machine has been suspended in all.

        The Raft library reads one monotonic clock for all nodes.
        """
        self.is_disk_low = False
        self.has_small_disk = False
        """If this is true, only a part of the disk's reserve is free. That does not end with the other faults."""
        self.busy_until = 0.0
        """Until this time no core is idle, so no check of a snapshot finishes."""
        self.has_had_disk_fault = False
        """The disk has been slow, full or broken at some time, so the node is allowed to exit with a disk error."""
        self.damaged = False
        """The node may have lost votes or acknowledged entries. This ends when the others accept its new store."""
        self.flipped_row: tuple[ColumnFamily, bytes, bytes] | None = None
        """Holds the column family, key and new value of the row in which a bit was flipped."""
        self.is_rolled_back = False
        """The disk was replaced by an old copy, and other nodes know that this node had synced newer batches."""
        self.has_tcp_info = True
        """The machine's sockets know how long a request has waited, as on Linux."""
        self.configured = set(context.genesis.nodes)
        """Holds the names under `[members]` in the node's configuration."""
        self.is_switched_off = name not in context.genesis.nodes
        super().__init__(name, context.rng)

    def start(self) -> None:
        if not self.is_switched_off:
            super().start()

    def switch_on(self) -> None:
        """Start a spare machine as a new node."""
        self.is_switched_off = False
        self.start()

    def switch_off(self) -> None:
        """Stop the machine, so that nothing starts it again."""
        self.is_switched_off = True
        self.kill()

    def initialize_store(self, incarnation: bytes, *, rejoining: bool, bootstrap: Bootstrap | None = None) -> None:
        context = self.context
        self.flipped_row = None
        self.is_rolled_back = False
        documents = encode_first_documents(context.genesis, bootstrap)
        Store.create(
            self.kv, genesis_document.build_initial_rows(context.genesis, context.chart), INITIAL_POSITION, documents
        )
        Journal.create(
            self.kv,
            self.witness,
            cluster_id=context.cluster_id,
            node=self.name,
            incarnation=incarnation,
            rejoining=rejoining or self.name not in context.genesis.nodes,
        )

    def verify_received_store(self, store: KeyValue, manifest: SnapshotManifest) -> str | None:
        report = verify.verify_checkpoint_against_manifest(store, self.context.chart, manifest)
        return str(report.findings) if report.findings else None

    def make_process(self) -> NodeProcess:
        return NodeProcess(self)

    def build_config(self) -> NodeConfig:
        """Return the node's configuration."""
        context = self.context
        systems = self.systems
        return build_node_config(
            self.name,
            context.cluster_id,
            keys={
                "scrub_seconds": SCRUB_SECONDS * context.plan.rarer,
                "project_cache_mib": 0 if context.plan.caches_one_project else 128,
                "http": HttpSection(listen=f"{self.name}:0", readers="anybody", rate_per_signer=0, rate_per_ip=0),
            },
            timing=RaftTiming(heartbeat=context.plan.heartbeat),
            keep=LogRetentionLimits(entries=context.plan.keep_entries),
            install_rate=INSTALL_BYTES_PER_SECOND,
            systems=systems.build_settings(),
            members={name: (name, 1) for name in sorted(self.configured)},
        )

    def build_plugins(self, process: NodeProcess, peers: PeerHttp) -> list[NodePlugin]:
        """Return the plugins of a process, whose node has been built."""
        return []

    # --- faults of the disk -------------------------------------------------------------------------------------------

    def free_bytes(self) -> int:
        """Return how many bytes may still be written to the disk."""
        if self.is_disk_low:
            return 0
        return SMALL_DISK_FREE_BYTES if self.has_small_disk else 1 << 40

    def repair_disk(self) -> None:
        """Give the disk free space again, and let its syncs succeed."""
        self.is_disk_full = self.is_disk_low = self.sync_fails = False

    def flip_a_bit(self, family: ColumnFamily, draw: float) -> bool:
        """Flip one bit of a row on the disk. Return False if the column family has no rows."""
        rows = list(self.kv.iterate(family))
        if not rows:
            return False
        self.lost_disks.append(self.kv.durable_tables.copy())
        key, value = rows[int(draw * len(rows))]
        bit = int(draw * 1e9) % (8 * len(value))
        damaged = bytearray(value)
        damaged[bit // 8] ^= 1 << bit % 8
        batch = KeyValueBatch()
        batch.put(family, key, bytes(damaged))
        self.kv.write(batch, sync=True)
        self.flipped_row = (family, key, bytes(damaged))
        return True

    def has_lost_synced_batch(self, incarnation: str, sequence: int) -> bool:
        """Return whether this store is that incarnation, and lacks the synced batch with this sequence number."""
        meta = decode_journal_meta(self.kv.get(ColumnFamily.META, layout.RAFT_STATE_KEY))
        return meta.incarnation.hex() == incarnation and meta.sequence < sequence

    def describe_unnoticed_damage(self) -> str | None:
        """Describe damage that the node should have noticed by now, or return None.

        The node must notice a flipped bit once it has scrubbed its store, and a rollback once it has met all peers.
        """
        process = self.process
        if self.is_rolled_back and process is not None and process.listening:
            return (
                "lost promises"
                if {self.name, *process.raft.get_peer_hello_messages()} == set(self.context.members)
                else None
            )
        if self.flipped_row is None or process is None or not process.listening or not process.node.scrubber.passes:
            return None
        family, key, damaged = self.flipped_row
        return f"{family.value} {key!r}" if self.kv.get(family, key) == damaged else None


class NodeProcess(Process):
    """Simulates one process of a node. Requests reach its HTTP servers through `send_request`."""

    node: Node

    def __init__(self, host: NodeHost) -> None:
        context = host.context
        super().__init__(host, context.loop, context.network, host.observer)
        self.host = host
        self._context = context
        self.clock.slept = host.slept
        self.listening = False
        self.has_empty_disk = False
        """While this is true, the process listens, but has no `node`."""
        self._open_connections: dict[http.Connection, None] = {}

    async def main(self) -> None:
        self._context.servers[self.name] = self
        try:
            await self._run_node()
        except CorruptDataError as error:
            exits.exit_fatally(ExitCode.DAMAGED, str(error))

    async def _run_node(self) -> None:
        """Run a node as `swoosh serve` does, but with a simulated clock, disk and network."""
        host = self.host
        context = self._context
        plan = self._context.plan
        host.disk.check_log()
        install.finish_snapshot_install(host.place, host.witness, cluster_id=context.cluster_id, node=self.name)
        peers = PeerHttp(context, self.name, self.clock, read_bootstrap(host.kv))
        parts = NodeDependencies(
            clock=self.clock,
            entropy=SeededEntropy(f"{plan.seed}/{self.name}/{host.starts}"),
            key=context.node_keys[self.name],
            kv=host.kv,
            witness=host.witness,
            syncer=self.syncer,
            shelf=host.shelf,
            place=host.place,
            purger=MemoryErasurePurger(host.kv),
            transport=self.transport,
            peers=peers,
            send=OutsideHttp(context, self._call_outside_system, self.clock, (self.name, host.starts)).send,
            events=host.open_event_history(self.clock),
            free_bytes=host.free_bytes,
            check_snapshot=self._check_snapshot,
            archive=lambda _path, _node: host.systems.archive,
        )
        pace = NodeIntervals(
            checkpoint_entries=plan.checkpoint_every,
            snapshot_entries=plan.snapshot_every,
            snapshot_seconds=SNAPSHOT_SECONDS * plan.rarer,
            first_snapshot_seconds=SNAPSHOT_SECONDS,
            snapshots_apart_seconds=SNAPSHOT_SECONDS / 10,
            log_entries_in_memory=64,
            loaded_rows_per_slice=8,
        )
        self.node = Node(host.build_config(), context.genesis, host.build, parts, pace=pace)
        self.raft = self.node.raft
        self.node.plugins = host.build_plugins(self, peers)
        member_reports = MemberReportCollector(self.node, peers)
        public_app = build_public_app(self.node, Metrics(host.build), ListenerLimits(), member_reports)
        _, self._public = await http.start_app(public_app)
        _, self._peer = await http.start_app(build_peer_app(self.node))
        host.observer.on_start(self)
        self.listening = True
        await self.node.start()
        while True:
            await self.clock.sleep(KEY_SECONDS)
            with suppress(Misconfigured):  # the node does not know the new key yet
                self.node.set_signing_key(context.node_keys[self.name])

    def _call_outside_system(self, system: str, raw: bytes) -> asyncio.Future[bytes]:
        if CURRENT.get() is self:  # and not a copy that the network delivers late
            self.host.observer.on_outside_call(self)
        return self.host.systems.send_request(system, raw)

    async def _check_snapshot(self, *_: object) -> None:
        """Wait until a core is idle, but check nothing. `Checks` replays the log itself."""
        while self._context.loop.time() < self.host.busy_until:
            await self.clock.sleep(SNAPSHOT_SECONDS)

    async def stop(self) -> None:
        """Shut down gracefully, as `swoosh serve` does on SIGTERM."""
        await self.node.begin_shutdown()
        until = self.clock.monotonic() + DRAIN_SECONDS
        while self._open_connections and self.clock.monotonic() < until:
            await self.clock.sleep(0.05)
        self.listening = False
        await self.node.stop()
        if self.alive:
            self.node.events.record_shutdown()
            self.host.kv.close()
            self.end(crash=False)

    def end(self, *, crash: bool = True) -> None:
        if not self.alive:
            return
        self.listening = False
        self._context.servers.pop(self.name, None)
        super().end(crash=crash)
        for connection in self._open_connections:
            if not connection.answer.done():
                connection.answer.set_result(b"")

    def send_request(self, raw: bytes, *, member: str | None = None) -> asyncio.Future[bytes]:
        """See `http.Server`."""
        answer: asyncio.Future[bytes] = self.loop.create_future()
        if self.listening:
            socket = http.LinuxSocket(self.loop) if self.host.has_tcp_info else None
            self.run_when_awake(partial(self._open_connection, raw, answer, member, socket))
        else:
            answer.set_result(b"")
        answer.add_done_callback(partial(self._report_response, member, raw))
        return answer

    def send_request_and_leave_unread(self, raw: bytes, seconds: float) -> None:
        """Put a request into a socket that this process reads only after these seconds. Its response is dropped."""
        connect = partial(self._open_connection, raw, self.loop.create_future(), None, http.LinuxSocket(self.loop))
        self.clock.call_later(seconds, lambda: self.run_when_awake(connect))

    def open_stream(self, raw: bytes, receive: Callable[[bytes], None]) -> asyncio.Future[bytes]:
        """See `http.Server`."""
        closed: asyncio.Future[bytes] = self.loop.create_future()

        def open_connection() -> None:
            connection = self._open_connection(raw, closed, None)
            connection.receive = receive
            closed.add_done_callback(lambda _: self.run_when_awake(connection.close))

        self.run_when_awake(open_connection)
        return closed

    def _open_connection(
        self, raw: bytes, answer: asyncio.Future[bytes], member: str | None, socket: http.LinuxSocket | None = None
    ) -> http.Connection:
        context = self._context
        if member is None:
            connection = http.open_connection(self._public(), raw, answer, None)
        else:
            certificate = http.Certificate(PeerName(member, context.cluster_id), context.peer_context)
            connection = http.open_connection(self._peer(), raw, answer, certificate)
        connection.socket = socket
        self._open_connections[connection] = None
        answer.add_done_callback(lambda _: self._open_connections.pop(connection, None))
        return connection

    def _report_response(self, member: str | None, request: bytes, answer: asyncio.Future[bytes]) -> None:
        if answer.cancelled() or not answer.result():
            return
        if member is None:
            self.host.observer.on_response(self, answer.result())
        else:
            self.host.observer.on_peer_response(self, member, request, answer.result())
