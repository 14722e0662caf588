"""Defines the types that consensus shares with the rest of a node: what it calls, and what it reports."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from enum import Enum, auto
from typing import Any, NamedTuple, Protocol

from pysyncobj.node import Node

from cluster.raft.replica import Role
from cluster.raft.wire import RaftMessage

ProposalCallback = Callable[["CommitResult", object], None]
"""This is called once with the result of a proposal. With COMMITTED, it also gets what `StateMachine.apply`
returned."""


class CommitResult(Enum):
    """Whether a proposed log entry was committed, was refused for good, or has an unknown outcome."""

    COMMITTED = auto()
    REFUSED = auto()
    """Never appended, or discarded for good: it will never be applied. Proposing it again is safe."""
    UNKNOWN = auto()
    """It may or may not be applied, now or later. Only its idempotency key can tell."""


class EntryQueue(Protocol):
    """The queue from which the leader takes new log entries."""

    def has_pending(self) -> bool:
        """Return whether anything waits to be appended. This is called at every tick."""
        ...

    def next_entry(self, term: int, stamp: int) -> tuple[bytes, ProposalCallback] | None:
        """Return the next entry to append, with the timestamp `stamp` (microseconds), or None if nothing waits."""
        ...

    def has_clock_acceptance(self) -> bool:
        """Return whether the queue holds an admin's command to accept the clocks as they are."""
        ...


class StateMachine(Protocol):
    """The replicated state machine. An exception in it ends the process."""

    def apply(self, index: int, term: int, payload: bytes | None) -> object:
        """Apply a committed entry. Each index comes once and in order.

        The index must be stored together with the outcome, also when `payload` is None (a no-op of Raft itself).
        """
        ...

    def on_role(self, role: Role, term: int, leader: str | None) -> None:
        """React to a change of the role, the term or the known leader. This comes before `next_entry` of a new term."""
        ...


class LogTime(Protocol):
    """Provides the timestamps of log entries, in microseconds."""

    def stamp_of(self, payload: bytes) -> int:
        """Return the timestamp in an encoded entry. Raise Corrupt if the payload is not an entry."""
        ...

    def newest(self) -> int:
        """Return the timestamp of the last applied entry, or 0 before the first."""
        ...

    def now(self) -> int:
        """Return the timestamp that an entry would get now."""
        ...

    def is_accepted(self) -> bool:
        """Return whether an admin has accepted the clocks as they are now, although they jumped or the log is ahead."""
        ...


class PeerLink(NamedTuple):
    """What the transport knows about the link to one peer. `last_heard` is in monotonic seconds, minus infinity if
    never."""

    connected: bool
    last_heard: float


class RaftTransport(Protocol):
    """The methods of the transport that the driver uses; also a `pysyncobj.transport.Transport`. See transport.py."""

    receiver: Any
    guard: Any

    def send_raw(self, peer_id: str, message: RaftMessage, /) -> bool: ...
    def reset(self, peer_id: str, /) -> None: ...
    def set_peers(self, peer_ids: Sequence[str], /) -> None: ...
    def peers(self) -> dict[str, PeerLink]: ...
    async def start(self) -> None: ...
    async def stop(self) -> None: ...
    def _onNodeConnected(self, node: Node, /) -> None: ...
    def _onNodeDisconnected(self, node: Node, /) -> None: ...


@dataclass(frozen=True, slots=True)
class ClusterIdentity:
    """The fields of this node's hello that identify its cluster and build. They change only with the members."""

    cluster_id: str
    genesis_hash: str
    config_epoch: int
    member_set_hash: str
    chart_hash: str
    reducer_version: str


@dataclass(frozen=True, slots=True)
class PeerStatus:
    """One peer as this node sees it. `match_index` and `lag` (entries) are meaningful on the leader only.

    `counts` says that the peer's votes and acknowledgements count, because its store is the one accepted for this
    member. `incarnation` identifies the peer's store, and `rejoining` says that this store waits to be accepted.
    """

    id: str
    reachable: bool
    match_index: int
    lag: int
    last_contact_ms: int | None
    counts: bool
    rejoining: bool
    incarnation: str | None
