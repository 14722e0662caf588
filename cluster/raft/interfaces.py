"""Defines the types that Raft shares with the rest of a node: the interfaces that Raft calls, and the values that
it reports.
"""

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from enum import Enum, auto
from typing import NamedTuple, Protocol

from pysyncobj.node import Node

from cluster.raft.replica import Role
from cluster.raft.timeouts import AdaptiveTimeouts
from cluster.raft.wire import PeerHello, RaftMessage

ProposalCallback = Callable[["CommitResult", object], None]
"""Receives the result of a proposed log entry, exactly once.

If the result is COMMITTED, the callback also gets the value that `StateMachine.apply` returned.
"""


class CommitResult(Enum):
    """Says whether a proposed log entry was committed, was refused for good, or has an unknown outcome."""

    COMMITTED = auto()
    REFUSED = auto()
    """The entry was never appended, or was discarded for good, so it will never be applied. Proposing it again is
    safe.
    """
    UNKNOWN = auto()
    """The entry may or may not be applied, now or later. Only a lookup of its idempotency keys can tell."""


class EntryQueue(Protocol):
    """Supplies the leader with new log entries to append."""

    def has_pending_items(self) -> bool:
        """Return whether anything waits to be appended. This is called at every tick."""
        ...

    def build_next_entry(self, term: int, stamp: int) -> tuple[bytes, ProposalCallback] | None:
        """Return the next entry to append, with the timestamp `stamp` (microseconds), or None if none is ready.

        A large entry takes several calls, and keeps the timestamp of the first.
        """
        ...

    def has_accept_clocks_command(self) -> bool:
        """Return whether the queue holds an admin's command to accept the clocks as they are."""
        ...


class StateMachine(Protocol):
    """Applies the committed log entries for Raft. An exception in the state machine ends the process."""

    def prepare(self, index: int, term: int, payload: bytes) -> asyncio.Future[None] | None:
        """Start any slow work that applying a committed entry needs, or return None if there is none.

        Raft goes on storing entries and voting until the work is done. It may also apply an entry unprepared.
        """
        ...

    def apply(self, index: int, term: int, payload: bytes | None) -> object:
        """Apply a committed entry. Raft passes each index exactly once and in order.

        The index must be stored together with the outcome, even when `payload` is None, which marks a no-op entry of
        Raft itself.
        """
        ...

    def on_role_changed(self, role: Role, term: int, leader: str | None) -> None:
        """React to a change of this node's role, its term or the known leader.

        Raft calls this before it asks the queue for the first entry of a new term.
        """
        ...


class LogTimeProvider(Protocol):
    """Provides the timestamps of log entries, in microseconds."""

    def read_payload_stamp_us(self, payload: bytes) -> int:
        """Return the timestamp in an encoded log entry. Raise ``CorruptDataError`` if ``payload`` is not an entry."""
        ...

    def get_last_applied_stamp_us(self) -> int:
        """Return the timestamp of the last applied entry, or 0 before the first."""
        ...

    def compute_current_stamp_us(self) -> int:
        """Return the timestamp that an entry would get now."""
        ...

    def has_admin_accepted_clocks(self) -> bool:
        """Return whether an admin has accepted the nodes' clocks as they are now, although a clock has jumped or
        the log's time is ahead.
        """
        ...


class PeerLinkStatus(NamedTuple):
    """Holds the transport's status of the link to one peer.

    `last_heard` is the time of the peer's last message in monotonic seconds, or minus infinity if no message has
    arrived.
    """

    connected: bool
    last_heard: float


class MessageReceiver(Protocol):
    """Handles the hellos and messages that the transport receives.

    The callbacks run on the event loop, one at a time. An exception in a callback ends the process.
    """

    def build_local_hello(self) -> PeerHello:
        """Return the first message that this node sends on a new link."""

    def on_hello(self, peer_id: str, hello: PeerHello) -> str | None:
        """Check a peer's first message on a link. Return None to accept the peer, or the reason to refuse the link."""

    def on_connected(self, peer_id: str, hello: PeerHello) -> None:
        """Handle a link that is now up in both directions. `hello` is the peer's first message on that link.

        If the link replaces an older link, `on_disconnected` was called first.
        """

    def on_disconnected(self, peer_id: str) -> None:
        """Handle the end of the link to a peer. That link delivers no more messages."""

    def on_message(self, peer_id: str, message: RaftMessage) -> None:
        """Handle one message that `wire.check_message` has accepted."""

    def on_message_batch_end(self) -> None:
        """Act on the messages that one read from the socket has delivered. This is called once after each such read."""


class OutboundFilter(Protocol):
    """Checks Raft messages before they are sent, and adds its own (message_filter.py)."""

    def filter_outbound(self, peer_id: str, message: RaftMessage) -> RaftMessage | None:
        """Return the message to send, or None to drop it."""

    def report_unfinished_message(self, peer_id: str, /) -> None:
        """Tell the peer, if that is due, that bytes of its message are arriving. They have not completed it yet."""

    def on_message_part(self, peer_id: str, seconds: float, /, *, is_last: bool) -> None:
        """Take note of a part of a long message, whose first part has arrived ``seconds`` ago."""


class RaftTransport(Protocol):
    """Declares the transport methods that the Raft driver uses.

    An implementation must also be a `pysyncobj.transport.Transport`. See transport.py.
    """

    receiver: MessageReceiver
    guard: OutboundFilter
    timeouts: AdaptiveTimeouts

    def send_unfiltered(self, peer_id: str, message: RaftMessage, /) -> bool: ...
    def close_link(self, peer_id: str, /) -> None: ...
    def set_peers(self, peer_ids: Sequence[str], /) -> None: ...
    def get_link_statuses(self) -> dict[str, PeerLinkStatus]: ...
    async def start(self) -> None: ...
    async def stop(self) -> None: ...
    def _onNodeConnected(self, node: Node, /) -> None: ...
    def _onNodeDisconnected(self, node: Node, /) -> None: ...


@dataclass(frozen=True, slots=True)
class ClusterIdentity:
    """Holds the fields that identify this node's cluster and build in the first message of each link.

    They change only when the members change.
    """

    cluster_id: str
    genesis_hash: str
    config_epoch: int
    member_set_hash: str
    chart_hash: str
    reducer_version: str


@dataclass(frozen=True, slots=True)
class PeerStatus:
    """Describes one peer as this node sees it. `match_index` and `lag` (in entries) are meaningful on the leader only.

    `counts` says that the peer's votes and acknowledgements count, because the peer has the store that is accepted for
    that member. `incarnation` identifies the peer's store, and `rejoining` says that this store waits to be accepted.
    """

    id: str
    reachable: bool
    match_index: int
    lag: int
    last_contact_ms: int | None
    counts: bool
    rejoining: bool
    incarnation: str | None
