"""Installs a peer's snapshot on a node that the log alone can no longer bring up to date.

The node prepares the install while it goes on voting and answering heartbeats. It fetches a checkpoint from a peer,
preferably a follower, piece by piece and no faster than configured. Every file is compared with the offer, the state is
hashed again, and everything is synced. Only then does the process restart, because machine, journal and core would each
have to begin again anyway.

Before anything else looks at the store, `finish_snapshot_install` turns the checkpoint into this node's own store. That
store keeps the node's own promises (term, vote, incarnation), and every entry of its own log that it may have
acknowledged.

A node whose own state is known to be wrong (it is marked `diverged`) does not take part in the cluster. It keeps its
log and promises, and only runs `replace_diverged_state`.

If the node catches up by other means, the install is dropped without loss. If an install fails, it starts again when
the leader next reports that the node is behind, and continues where it stopped if the same checkpoint is still offered.
retention.py decides which nodes are behind.
"""

import asyncio
from collections.abc import Callable, Sequence
from contextlib import closing
from dataclasses import dataclass
from typing import Any

import structlog
from msgspec.msgpack import Decoder

from cluster.network.idle_timeout import run_with_idle_timeout
from cluster.network.outbound import UnreachableError
from cluster.network.peer_calls import PeerCall, PeerConnections
from cluster.raft.journal import Journal
from cluster.runtime import exits
from cluster.runtime.clock import Clock, WakeupSignal, run_with_timeout
from cluster.storage import layout
from cluster.storage.kv import ColumnFamily
from cluster.storage.snapshot_install import SnapshotInbox, SnapshotOffer
from cluster.storage.store import Store
from cluster.storage.sync_marker import Witness
from swoosh.errors import CorruptDataError
from swoosh.snapshot import SnapshotManifest

MANIFEST_TIMEOUT_SECONDS = 5.0
OFFER_TIMEOUT_SECONDS = 120.0
"""A peer may take this many seconds to offer its snapshot, because it first reads every file of the snapshot."""
RETRY_SECONDS = 1.0
RECHECK_SECONDS = 60.0
"""A partly downloaded snapshot is checked at this interval, and discarded if the node no longer needs it."""
CHUNK_TIMEOUT_SECONDS = 30.0
"""The request for a chunk fails once no data has arrived for this many seconds."""
CHUNK_BYTES_MAX = 256 << 10
"""One request fetches at most this many bytes of a snapshot's file.

It also fetches no more than the configured rate allows in one second.
"""
DEFAULT_DOWNLOAD_BYTES_PER_SECOND = 32 << 20

_log = structlog.get_logger(__name__)


SnapshotChunkRequest = tuple[int, str, int, int]
"""Identifies a chunk of a snapshot by the snapshot's log index, the file's name, the offset and the number of bytes."""

NEWEST_SNAPSHOT_CALL = PeerCall[None, SnapshotManifest | None](
    "/peer/snapshots/newest", Decoder(None), Decoder(SnapshotManifest | None)
)
"""This peer call returns the manifest of a member's newest snapshot, or None if the member has no snapshot."""
SNAPSHOT_OFFER_CALL = PeerCall[int, SnapshotOffer | None](
    "/peer/snapshots/offer", Decoder(int), Decoder(SnapshotOffer | None)
)
"""This peer call borrows a member's snapshot for a download.

It returns None if the snapshot is gone, or is lent to another node.
"""
SNAPSHOT_CHUNK_CALL = PeerCall[SnapshotChunkRequest, bytes | None](
    "/peer/snapshots/piece", Decoder(SnapshotChunkRequest), Decoder(bytes | None)
)
"""This peer call returns a chunk of a file of the borrowed snapshot, or None if the snapshot is no longer lent to
the caller.
"""


@dataclass(slots=True)
class SnapshotDownloadProgress:
    """Holds the progress of a snapshot's download: the donor, the snapshot's log index, the bytes received so far,
    and the total size.
    """

    donor: str
    index: int
    received: int
    size: int


class SnapshotInstaller:
    """Downloads and verifies a peer's snapshot, and then restarts the process to install it."""

    def __init__(
        self,
        others: Sequence[str],
        inbox: SnapshotInbox,
        peers: PeerConnections,
        clock: Clock,
        *,
        bytes_per_second: int = DEFAULT_DOWNLOAD_BYTES_PER_SECOND,
    ) -> None:
        self.others = others
        """The nodes that may have a snapshot."""
        self._inbox = inbox
        self._peers = peers
        self._clock = clock
        self._bytes_per_second = bytes_per_second
        self._wanted: tuple[str, int] | None = None
        self._requested = WakeupSignal()
        self._discarded = asyncio.Event()
        """Clear while somebody waits for `discard_partial_download`."""
        self._discarded.set()
        self._bad_donors: set[str] = set()
        """Donors whose files were not what they had offered."""
        self.progress: SnapshotDownloadProgress | None = None

    def request_install(self, leader: str, min_index: int) -> int | None:
        """Request the install of a peer's snapshot at `min_index` or later.

        If an install is already in progress, ignore the request and return the log index of that snapshot. Otherwise,
        return None.
        """
        if self.progress is not None:
            return self.progress.index
        self._wanted = (leader, min_index)
        self._requested.wake()
        return None

    async def discard_partial_download(self) -> None:
        """Remove a snapshot that is partly downloaded. If an install is in progress, wait for it to end first."""
        self._discarded.clear()
        self._requested.wake()
        await self._discarded.wait()

    async def run(self, applied: Callable[[], int]) -> None:
        """Install the requested snapshots until cancelled.

        `applied` returns the last log index that the node has applied.
        """
        if self._inbox.read_current_offer() is None:
            await self._inbox.discard_download()  # remove what an interrupted removal may have left
        while True:
            partial_offer = self._inbox.read_current_offer()
            if not self._discarded.is_set() or (
                partial_offer is not None and partial_offer.manifest.last_applied_index <= applied()
            ):
                await self._inbox.discard_download()
                self._discarded.set()
            if (wanted := await self._wait_for_install_request()) is None:
                continue
            try:
                await self.download_snapshot_and_restart(*wanted, applied)
            except (UnreachableError, TimeoutError, CorruptDataError) as error:
                _log.warning("no snapshot was installed", reason=str(error))
            finally:
                self.progress = None

    async def _wait_for_install_request(self) -> tuple[str, int] | None:
        """Return the leader and the lowest index of the next request, or None if none comes for a while."""
        self._wanted = None  # the leader asks again if it is still needed
        await self._requested.wait_for_wakeup(self._clock, RECHECK_SECONDS)
        return self._wanted

    async def replace_diverged_state(self, min_index: int) -> None:
        """Install a snapshot at ``min_index`` or later from any peer, to replace a state that is known to be wrong.

        This never returns, because the process restarts.

        The node does not take part in the cluster meanwhile. Its log must continue from the snapshot.
        """
        while True:
            try:
                await self.download_snapshot_and_restart("", min_index, lambda: 0)
            except (UnreachableError, TimeoutError, CorruptDataError) as error:
                _log.warning("no snapshot was installed", reason=str(error))
                await self._clock.sleep(RETRY_SECONDS)

    async def download_snapshot_and_restart(self, leader: str, min_index: int, applied: Callable[[], int]) -> None:
        """Fetch a snapshot, check it, mark it as complete, and restart.

        Raises:
            UnreachableError, TimeoutError: no peer offers such a snapshot now, or the donor stopped answering.
            CorruptDataError: the files differ from the offer.
        """
        offer = await self._choose_snapshot_offer(leader, min_index)
        index = offer.manifest.last_applied_index
        received = sum(self._inbox.count_received_bytes(file.name) for file in offer.files)
        self.progress = SnapshotDownloadProgress(offer.donor, index, received, sum(file.size for file in offer.files))
        _log.info("installing a snapshot", **self._build_log_fields())
        try:
            await self._download_files(offer)
            problem = await self._inbox.find_download_mismatch(offer)
            if problem is not None:
                raise CorruptDataError(f"the snapshot at {index} from {offer.donor}: {problem}")
        except CorruptDataError:
            self._bad_donors.add(offer.donor)
            await self._inbox.discard_download()
            raise
        if applied() >= index:
            await self._inbox.discard_download()
            _log.info("a snapshot is not needed any more", **self._build_log_fields(), applied=applied())
            return
        await self._inbox.mark_ready_to_install(offer)
        fields = self._build_log_fields()
        self._clock.call_later(0, lambda: exits.restart_process("a snapshot is ready to be installed", **fields))
        await asyncio.get_running_loop().create_future()  # this process does nothing else until it is replaced

    async def _choose_snapshot_offer(self, leader: str, min_index: int) -> SnapshotOffer:
        """Choose the snapshot to download, and return its donor's offer.

        Continue a partly downloaded snapshot if it is still offered, and otherwise choose the newest snapshot.

        Followers are preferred as donors, since the leader has other work. Donors that have sent bad files come last.
        """
        partial_offer = self._inbox.read_current_offer()
        if partial_offer is not None and partial_offer.manifest.last_applied_index >= min_index:
            offer = await self._request_snapshot_offer(partial_offer.donor, partial_offer.manifest.last_applied_index)
            if offer == partial_offer:
                return offer
        newest = [(peer, await self._fetch_newest_snapshot_index(peer)) for peer in sorted(self.others)]
        usable = [
            (peer not in self._bad_donors, peer != leader, index, peer) for peer, index in newest if index >= min_index
        ]
        for *_, index, peer in sorted(usable, reverse=True):
            offer = await self._request_snapshot_offer(peer, index)
            if offer is not None:
                offer.check_file_names()
                await self._inbox.start_download(offer)
                return offer
        raise UnreachableError(f"no peer offers a snapshot at {min_index} or later now; newest: {dict(newest)}")

    async def _fetch_newest_snapshot_index(self, peer: str) -> int:
        try:
            manifest = await run_with_timeout(
                self._clock, MANIFEST_TIMEOUT_SECONDS, NEWEST_SNAPSHOT_CALL.send_to_peer(self._peers, peer, None)
            )
        except UnreachableError, TimeoutError:
            return 0
        return 0 if manifest is None else manifest.last_applied_index

    async def _request_snapshot_offer(self, peer: str, index: int) -> SnapshotOffer | None:
        try:
            return await run_with_timeout(
                self._clock, OFFER_TIMEOUT_SECONDS, SNAPSHOT_OFFER_CALL.send_to_peer(self._peers, peer, index)
            )
        except UnreachableError, TimeoutError:
            return None

    async def _download_files(self, offer: SnapshotOffer) -> None:
        assert self.progress is not None
        for file in offer.files:
            at = self._inbox.count_received_bytes(file.name)
            while at < file.size:
                chunk_size = min(CHUNK_BYTES_MAX, self._bytes_per_second, file.size - at)
                wanted = (self.progress.index, file.name, at, chunk_size)
                began = self._clock.monotonic()
                piece = await run_with_idle_timeout(
                    self._clock,
                    CHUNK_TIMEOUT_SECONDS,
                    SNAPSHOT_CHUNK_CALL.send_to_peer(self._peers, offer.donor, wanted),
                )
                if piece is None:
                    raise UnreachableError(f"{offer.donor} no longer lends its snapshot at {self.progress.index}")
                if not 0 < len(piece) <= chunk_size:
                    raise CorruptDataError(
                        f"{offer.donor} gave {len(piece)} bytes of {file.name} instead of {chunk_size}"
                    )
                await self._inbox.append_to_file(file.name, piece)
                at += len(piece)
                self.progress.received += len(piece)
                exits.failpoint("install.piece")
                elapsed = self._clock.monotonic() - began
                await self._clock.sleep(max(0.0, len(piece) / self._bytes_per_second - elapsed))

    def _build_log_fields(self) -> dict[str, Any]:
        assert self.progress is not None
        return {"donor": self.progress.donor, "index": self.progress.index, "bytes": self.progress.size}


def finish_snapshot_install(
    inbox: SnapshotInbox, witness: Witness, *, cluster_id: str, node: str
) -> SnapshotManifest | None:
    """Turn a completely downloaded snapshot into this node's store, and return its manifest.

    Return None if there is no such snapshot, or drop the snapshot and return None if the node has caught up by itself.

    Call this at every start, before the Raft core exists. After a crash, the install continues where it stopped. The
    node is stopped if its own store is damaged, because its term, vote and acknowledged entries are then unknown, and
    an install would forget them.
    """
    manifest = inbox.read_ready_manifest()
    if manifest is None:
        return None
    if not inbox.is_snapshot_moved_into_place() and not _move_journal_into_checkpoint(
        inbox, manifest, witness, cluster_id, node
    ):
        inbox.remove_ready_snapshot()
        return None
    exits.failpoint("install.moved")
    inbox.switch_to_received_store()
    _log.info("a snapshot is installed", index=manifest.last_applied_index, cluster_hash=manifest.cluster_hash)
    return manifest


def _move_journal_into_checkpoint(
    inbox: SnapshotInbox, manifest: SnapshotManifest, witness: Witness, cluster_id: str, node: str
) -> bool:
    """Put this node's term, vote and log into the downloaded checkpoint, and return True.

    Return False if the checkpoint is no longer needed or cannot be used.
    """
    index = manifest.last_applied_index
    own = inbox.open_current_store()
    try:
        journal = Journal.open_read_only(own, witness, cluster_id=cluster_id, node=node)
        applied = Store(own).position().index
        if applied >= index and own.get(ColumnFamily.META, layout.DIVERGENCE_KEY) is None:
            _log.info("a snapshot is not needed any more", index=index, applied=applied)
            return False
        with closing(inbox.open_incoming_store()) as incoming:
            journal.move_into_checkpoint(incoming, index, manifest.term)
    except CorruptDataError as error:
        _log.warning("a snapshot cannot be installed", index=index, reason=str(error))
        return False
    finally:
        own.close()
    return True
