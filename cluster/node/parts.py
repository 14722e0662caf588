"""Defines what a node needs from its surroundings, such as clock, disk and network.

The server, the simulation and the tests all build the same `Node`, with different ``NodeDependencies``. The server
passes real clocks, disks and sockets, and the simulation and the tests pass simulated ones.
"""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field

from cluster.events.history import EventHistory
from cluster.network.outbound import CallSender
from cluster.network.peer_calls import PeerConnections
from cluster.node.address_book import PeerAddressBook
from cluster.node.process_watch import ProcessWatch
from cluster.raft.driver import RaftTransport
from cluster.raft.journal import CACHED_ENTRIES_MAX
from cluster.runtime.clock import Clock
from cluster.runtime.randomness import Entropy
from cluster.runtime.threads import Computer, compute_at_once
from cluster.security.caller_certificate import CallerCertificateReloader
from cluster.security.node_key import NodeKey
from cluster.security.renewal import NodeCertificateReloader
from cluster.storage.archive import ArchiveFolderOpener, DiskArchiveFolder
from cluster.storage.disk_usage import DiskUsage
from cluster.storage.history import History
from cluster.storage.kv import KeyValue
from cluster.storage.project_loader import ROWS_PER_SLICE
from cluster.storage.purge import Purger
from cluster.storage.snapshot_install import SnapshotInbox
from cluster.storage.snapshot_taker import FIRST_SNAPSHOT_DELAY_SECONDS, MIN_INTERVAL_SECONDS, SnapshotCheck
from cluster.storage.snapshot_turns import LOG_SECTION_ENTRIES
from cluster.storage.snapshots import SnapshotStorage
from cluster.storage.sync_marker import Witness
from cluster.storage.syncer import Syncer
from swoosh import limits


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeDependencies:
    """Holds everything that a node needs from outside.

    The caller opens these resources, and closes them after the node has stopped.

    - ``kv``: Holds the store of this node, with any installed snapshot already in place (``install.finish_install``).
    - ``witness``: Remembers how far the store had synced.
    - ``syncer``: Runs the writes of the log.
    - ``shelf``: Keeps this node's snapshots.
    - ``place``: Receives snapshots from peers.
    - ``purger``: Removes erased data from the files.
    - ``transport``: Carries consensus messages between members.
    - ``peers``: Carries requests to other members (cluster/network/peer_calls.py).
    - ``send``: Sends a request to an outside system.
    - ``events``: Holds the history of events, in which the start of this process is already recorded.
    - ``free_bytes``: Returns how many bytes may still be written to the store's disk.
    - ``read_cpu_seconds``: Returns the processor time that this process has used.
    - ``process``: Tells why this process was frozen, and whether it may open more files.
    - ``compute``: Runs a long computation, in a real node beside the event loop.
    - ``measure_disk``: Measures what occupies the disk. It is None if the node has no real disk.
    - ``check_snapshot``: Examines each new snapshot. None skips the examination.
    - ``history``: Holds the old log entries from which earlier states are reconstructed. It is None if this node keeps
      no history.
    - ``certificate``: Provides the certificate that this node shows to the other members, if it has a certificate.
    - ``caller_certificate``: Provides the certificate that this node shows to its callers, if it serves them over TLS.
    - ``archive``: Opens the folder that the configuration names as the archive.
    - ``addresses``: Tells ``transport`` and ``peers`` where the other nodes are. It is None if they need no addresses.
    """

    clock: Clock
    entropy: Entropy
    key: NodeKey
    kv: KeyValue
    witness: Witness
    syncer: Syncer
    shelf: SnapshotStorage
    place: SnapshotInbox
    purger: Purger
    transport: RaftTransport
    peers: PeerConnections
    send: CallSender
    events: EventHistory
    free_bytes: Callable[[], int]
    read_cpu_seconds: Callable[[], float] = lambda: 0.0
    process: ProcessWatch = field(default_factory=ProcessWatch)
    compute: Computer = compute_at_once
    measure_disk: Callable[[], Awaitable[DiskUsage]] | None = None
    check_snapshot: SnapshotCheck | None = None
    history: History | None = None
    certificate: NodeCertificateReloader | None = None
    caller_certificate: CallerCertificateReloader | None = None
    archive: ArchiveFolderOpener = DiskArchiveFolder
    addresses: PeerAddressBook | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeIntervals:
    """Sets how often a node makes checkpoints and snapshots, and how many log entries it keeps in memory.

    Simulations and tests set smaller numbers, so that checkpoints and snapshots occur within a short run.
    """

    checkpoint_entries: int = limits.CHECKPOINT_EVERY
    snapshot_entries: int = LOG_SECTION_ENTRIES
    snapshot_seconds: float = MIN_INTERVAL_SECONDS
    first_snapshot_seconds: float = FIRST_SNAPSHOT_DELAY_SECONDS
    snapshots_apart_seconds: float = 10.0
    log_entries_in_memory: int = CACHED_ENTRIES_MAX
    loaded_rows_per_slice: int = ROWS_PER_SLICE


DEFAULT_INTERVALS = NodeIntervals()
