"""Defines what a node needs from its surroundings, such as clock, disk and network.

The server, the simulation and the tests all build the same `Node`. They differ in its ``NodeDependencies``: real
clocks, disks and sockets in one case, and simulated ones in the others.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass

from cluster.network.outbound import CallSender
from cluster.network.peer_calls import PeerConnections
from cluster.node.address_book import AddressBook
from cluster.raft.driver import RaftTransport
from cluster.raft.journal import MEMORY_ENTRIES
from cluster.runtime.clock import Clock
from cluster.runtime.randomness import Entropy
from cluster.security.caller_certificate import CallerCertificate
from cluster.security.node_key import NodeKey
from cluster.security.renewal import NodeCertificateReloader
from cluster.storage.archive import DiskFolder, OpenFolder
from cluster.storage.disk_usage import DiskUsage
from cluster.storage.history import History
from cluster.storage.kv import KeyValue
from cluster.storage.purge import Purger
from cluster.storage.snapshot_install import SnapshotInbox
from cluster.storage.snapshot_turns import SECTION_ENTRIES
from cluster.storage.snapshots import FIRST_AFTER_SECONDS, MIN_INTERVAL_SECONDS, SnapshotCheck, SnapshotStorage
from cluster.storage.sync_marker import Witness
from cluster.storage.syncer import Syncer
from swoosh import limits


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeDependencies:
    """Everything that a node needs from outside. The caller opens these, and closes them after the node has stopped.

    Attributes:
        kv: the store of this node, with any installed snapshot already in place (``install.finish_install``).
        witness: remembers how far the store had synced.
        syncer: runs the writes of the log.
        shelf: keeps this node's snapshots.
        place: receives snapshots from peers.
        purger: removes erased data from the files.
        transport: carries consensus messages between members.
        peers: carries requests to other members (cluster/network/peer_calls.py).
        send: sends a request to an outside system.
        free_bytes: how much may still be written to the disk of the store.
        measure_disk: measures what occupies the disk; None if the node has no real disk.
        check_snapshot: examines each new snapshot; None skips that.
        history: the old log entries from which earlier states are reconstructed; None if this node keeps none.
        certificate: what this node shows to the other members; None if it has none.
        caller_certificate: what this node shows to its callers; None if it has no TLS for them.
        archive: opens the folder that the configuration names as the archive.
        addresses: where ``transport`` and ``peers`` find the other nodes; None if they need no addresses.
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
    free_bytes: Callable[[], int]
    measure_disk: Callable[[], Awaitable[DiskUsage]] | None = None
    check_snapshot: SnapshotCheck | None = None
    history: History | None = None
    certificate: NodeCertificateReloader | None = None
    caller_certificate: CallerCertificate | None = None
    archive: OpenFolder = DiskFolder
    addresses: AddressBook | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeIntervals:
    """How often a node makes checkpoints and snapshots, and how many log entries it keeps in memory.

    Simulations and tests set smaller numbers, so that these things happen within a short run.
    """

    checkpoint_entries: int = limits.CHECKPOINT_EVERY
    snapshot_entries: int = SECTION_ENTRIES
    snapshot_seconds: float = MIN_INTERVAL_SECONDS
    first_snapshot_seconds: float = FIRST_AFTER_SECONDS
    snapshots_apart_seconds: float = 10.0
    log_entries_in_memory: int = MEMORY_ENTRIES


DEFAULT_INTERVALS = NodeIntervals()
