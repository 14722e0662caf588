"""Decides what a node with an empty disk does until it has a store.

Empty nodes never form a cluster by themselves, since volumes that failed to mount look the same. There are two ways on:

* An admin's signed orders name this very store. The store is first prepared, and only then committed, so that no node
  begins before all have made their stores. An order holds no time: its replay finds another store, or this one begun.
* Another member has a leader, and its bootstrap does not name this store. The node then makes a store without a vote,
  which copies the cluster's data until an admin accepts it.
"""

import asyncio
from enum import Enum, StrEnum, auto
from typing import Protocol

import msgspec
import structlog
from msgspec.msgpack import Decoder

from cluster.config import NodeConfig
from cluster.integrity.store_files import StoreIdentity
from cluster.network.outbound import UnreachableError
from cluster.network.peer_calls import PeerCall, PeerConnections
from cluster.runtime import exits
from cluster.runtime.clock import Clock, WakeupSignal, run_with_timeout
from cluster.storage.bootstrap import Bootstrap
from swoosh import principal, signing
from swoosh.errors import CorruptDataError, Malformed
from swoosh.genesis import Genesis
from swoosh.hashing import compute_file_digest
from swoosh.outcome import Code

POLL_SECONDS = 0.5
ANSWER_SECONDS = 2.0
BOOTSTRAP_PATH = "/admin/bootstrap"

_log = structlog.get_logger(__name__)


class PeerWithoutStore(msgspec.Struct, frozen=True, tag="empty"):
    """Describes a member whose disk is empty."""


class PeerWithStore(msgspec.Struct, frozen=True, tag="store"):
    """Describes a member that has a store."""

    bootstrap: Bootstrap | None
    has_leader: bool


PeerDisk = PeerWithoutStore | PeerWithStore
DESCRIBE_DISK_CALL = PeerCall[None, PeerDisk]("/peer/disk", Decoder(None), Decoder(PeerDisk))


class BootstrapStep(StrEnum):
    """Names the orders of a bootstrap, in their sequence. Only a restore sends data."""

    DATA = "bootstrap-data"
    PREPARE = "bootstrap-prepare"
    COMMIT = "bootstrap-commit"


class BootstrapOrder(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Holds an admin's order to the empty ``stores``. ``data`` is the piece of a backup that begins at ``offset``."""

    order: BootstrapStep
    stores: dict[str, str]
    signer: str
    signature: str = ""
    offset: int = 0
    data: bytes = b""

    def list_signed_fields(self) -> dict[str, object]:
        """Return what the signature covers, with a digest in place of the data."""
        fields = {"order": self.order.value, "stores": self.stores, "signer": self.signer, "offset": self.offset}
        return {**fields, "data": compute_file_digest([self.data])}


class StorePhase(StrEnum):
    """Says how far a node with an empty disk has come with its store."""

    EMPTY = "empty"
    PREPARING = "preparing"
    FAILED = "failed"
    PREPARED = "prepared"
    COMMITTED = "committed"


class EmptyDiskStatus(msgspec.Struct, frozen=True):
    """Holds the field `empty_disk` of `GET /health`, which is also the response to an order."""

    store: str
    phase: StorePhase
    received_bytes: int
    problem: str | None = None


class EmptyDisk(Protocol):
    """Holds the files of a waiting node. `cluster.integrity.empty_disk.EmptyDataDirectory` implements it."""

    store_id: str

    def is_still_empty(self) -> bool: ...
    def count_received_bytes(self) -> int: ...
    def append_to_backup(self, data: bytes) -> None: ...
    async def prepare_store(self, identity: StoreIdentity) -> None: ...
    def commit_store(self) -> None: ...


class _Situation(Enum):
    NO_STORE_SEEN = auto()
    NAMED_BY_BOOTSTRAP = auto()
    NO_LEADER = auto()
    CLUSTER_RUNS = auto()


class WaitingNode:
    """Waits with an empty disk, until `run` has committed a store."""

    def __init__(
        self, config: NodeConfig, genesis: Genesis, disk: EmptyDisk, peers: PeerConnections, clock: Clock
    ) -> None:
        self.config = config
        self.genesis = genesis
        self.clock = clock
        self._disk = disk
        self._peers = peers
        self.started_ms = clock.wall_us() // 1000
        self.peer_ids = sorted(config.members.keys() - {config.node_id})
        self.peer_disks: dict[str, PeerDisk] = {}
        """Holds the members that have answered the last poll."""
        self._phase = StorePhase.EMPTY
        self._ordered = WakeupSignal()
        self._bootstrap: Bootstrap | None = None
        self._problem: str | None = None

    @property
    def status(self) -> EmptyDiskStatus:
        return EmptyDiskStatus(self._disk.store_id, self._phase, self._disk.count_received_bytes(), self._problem)

    @property
    def reason(self) -> str:
        """Say why the node is not ready, and which command it waits for."""
        situation = self._judge_situation()
        with_store = " and ".join(self._find_peers_with_stores())
        if self._phase in (StorePhase.PREPARING, StorePhase.COMMITTED) or situation is _Situation.CLUSTER_RUNS:
            return "it is making its store"
        if self._phase is StorePhase.FAILED:
            return f"its store could not be made: {self._problem}. Correct that, and repeat `swoosh bootstrap`"
        if situation is _Situation.NAMED_BY_BOOTSTRAP:
            return (
                "its disk is empty, and the bootstrap is unfinished. If it was interrupted, repeat `swoosh bootstrap`"
            )
        if situation is _Situation.NO_LEADER:
            return (
                f"its disk is empty, and the cluster's data on {with_store} has no leader. Check that the disks are "
                "mounted, and start the other nodes. If most disks are lost, run `swoosh restore`"
            )
        if self.config.node_id not in self.genesis.nodes:
            return "its disk is empty, and it reaches no member with data. A new node waits for `swoosh member change`"
        silent = [peer for peer in self.peer_ids if peer not in self.peer_disks]
        unreached = f", and it cannot reach {' or '.join(silent)}" if silent else ""
        return (
            f"its disk is empty{unreached}. If the cluster has run before, check that its disks are mounted, and if "
            "they are lost, run `swoosh restore`. A new or restored cluster waits for `swoosh bootstrap`"
        )

    async def run(self) -> None:
        """Return once a store is committed. Raise OSError if the disk fails."""
        logged = None
        while self._phase is not StorePhase.COMMITTED:
            self._restart_unless_empty()
            if self._phase is StorePhase.PREPARING:
                await self._prepare_first_store()
            elif self._judge_situation() is _Situation.CLUSTER_RUNS:
                await self._commit_rejoining_store()
            else:
                await self._ordered.wait_for_wakeup(self.clock, POLL_SECONDS)
                await asyncio.gather(*map(self._poll_peer, self.peer_ids))
            if self.reason != logged:
                _log.warning("waiting", reason=(logged := self.reason), store=self._disk.store_id)

    def _restart_unless_empty(self) -> None:
        if not self._disk.is_still_empty():
            exits.restart_process("the data directory has changed while the node was waiting")

    async def _poll_peer(self, peer: str) -> None:
        try:
            asking = DESCRIBE_DISK_CALL.send_to_peer(self._peers, peer, None)
            self.peer_disks[peer] = await run_with_timeout(self.clock, ANSWER_SECONDS, asking)
        except UnreachableError, TimeoutError:
            self.peer_disks.pop(peer, None)

    def _find_peers_with_stores(self) -> dict[str, PeerWithStore]:
        return {peer: disk for peer, disk in sorted(self.peer_disks.items()) if isinstance(disk, PeerWithStore)}

    def _judge_situation(self) -> _Situation:
        stores = list(self._find_peers_with_stores().values())
        with_leader = [each for each in stores if each.has_leader]
        if any(each.bootstrap and self._is_named_by(each.bootstrap) for each in with_leader or stores):
            return _Situation.NAMED_BY_BOOTSTRAP
        if with_leader:
            return _Situation.CLUSTER_RUNS
        return _Situation.NO_LEADER if stores else _Situation.NO_STORE_SEEN

    def _is_named_by(self, bootstrap: Bootstrap) -> bool:
        return bootstrap.stores.get(self.config.node_id) == self._disk.store_id

    async def _commit_rejoining_store(self) -> None:
        bootstrap = next(each.bootstrap for each in self._find_peers_with_stores().values() if each.has_leader)
        self._phase = StorePhase.PREPARING
        await self._disk.prepare_store(StoreIdentity(bytes.fromhex(self._disk.store_id), True, bootstrap))
        self._commit_store()

    async def _prepare_first_store(self) -> None:
        try:
            await self._disk.prepare_store(StoreIdentity(bytes.fromhex(self._disk.store_id), False, self._bootstrap))
        except (OSError, CorruptDataError, Malformed) as error:
            self._phase = StorePhase.FAILED
            self._problem = str(error)
        else:
            self._phase = StorePhase.PREPARED

    def _commit_store(self) -> None:
        self._restart_unless_empty()
        self._disk.commit_store()
        self._phase = StorePhase.COMMITTED

    def carry_out(self, order: BootstrapOrder) -> EmptyDiskStatus:
        """Take the ordered step if it is due, and return how far the node has come. Any order may be repeated.

        Raises:
            Malformed: No admin has signed the order, or it is not for this store.
        """
        bootstrap = self._verify_order(order)
        if self._phase in (StorePhase.PREPARING, StorePhase.COMMITTED):
            return self.status
        if bootstrap != self._bootstrap or self._phase is StorePhase.FAILED:
            self._bootstrap = bootstrap
            self._phase = StorePhase.EMPTY
            self._problem = None
        try:
            match order.order, self._phase:
                case BootstrapStep.DATA, StorePhase.EMPTY if order.offset == self._disk.count_received_bytes():
                    self._disk.append_to_backup(order.data)
                case BootstrapStep.PREPARE, StorePhase.EMPTY:
                    self._phase = StorePhase.PREPARING
                    self._ordered.wake()
                case BootstrapStep.COMMIT, StorePhase.PREPARED:
                    self._commit_store()
                    self._ordered.wake()
                case _:
                    pass  # the status tells the sender which step is due
        except OSError as error:
            self._phase = StorePhase.FAILED
            self._problem = str(error)
        return self.status

    def _verify_order(self, order: BootstrapOrder) -> Bootstrap:
        me = self.config.node_id
        cluster_id = self.config.cluster_id
        admins = [each.principal for each in self.genesis.identities if "admin" in each.roles and not each.projects]
        if order.signer not in admins or (key := principal.parse_public_key(order.signer)) is None:
            raise Malformed("only an admin's key from genesis.json can bootstrap the cluster", Code.NOT_AUTHORISED)
        signed = signing.build_admin_order_bytes_to_sign(order.list_signed_fields(), cluster_id)
        if not signing.is_signature_valid(key, signed, order.signature):
            raise Malformed(f"the signature does not match this order and {cluster_id}", Code.BAD_SIGNATURE)
        bootstrap = Bootstrap(cluster_id, order.stores)
        if order.stores.keys() != set(self.genesis.nodes) or not self._is_named_by(bootstrap):
            reason = f"the order must name the store of each member, and that of {me} is {self._disk.store_id}"
            raise Malformed(reason, Code.WRONG_PHASE)
        stores = self._find_peers_with_stores()
        if stores and not any(each.bootstrap == bootstrap for each in stores.values()):
            raise Malformed(f"the cluster has begun with other stores on {' and '.join(stores)}", Code.WRONG_PHASE)
        return bootstrap
