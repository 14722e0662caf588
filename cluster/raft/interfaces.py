"""The types that consensus shares with the rest of a node: what it calls, and what it reports."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from enum import Enum, auto
from typing import Any, NamedTuple, Protocol

from pysyncobj.node import Node

from cluster.raft.replica import Role
from cluster.raft.wire import Message

Done = Callable[["Fate", object], None]
"""Called once with the fate of a proposal. With COMMITTED comes what `Machine.apply` returned for its entry."""


class Fate(Enum):
    """What became of a proposal."""

    COMMITTED = auto()
    REFUSED = auto()
    """Never appended, or discarded for good: it will never be applied. Proposing it again is safe."""
    UNKNOWN = auto()
    """It may or may not be applied, now or later. Only its idempotency key can tell."""


class Queue(Protocol):
    """What waits to enter the log."""

    def has_pending(self) -> bool:
        """Whether anything waits to be appended. Asked at every tick."""
        ...

    def next_entry(self, term: int, stamp: int) -> tuple[bytes, Done] | None:
        """The next entry to append, stamped with `stamp` (microseconds) by its writer; None when nothing waits."""
        ...

    def has_clock_acceptance(self) -> bool:
        """Whether an admin's order to accept the clocks waits."""
        ...


class Machine(Protocol):
    """The replicated state machine. An exception in it ends the process."""

    def apply(self, index: int, term: int, payload: bytes | None) -> object:
        """Apply a committed entry. Each index comes once and in order.

        The index must be stored together with the outcome, also when `payload` is None (a no-op of Raft itself).
        """
        ...

    def on_role(self, role: Role, term: int, leader: str | None) -> None:
        """Role, term or known leader changed. Called before `next_entry` of a new term."""
        ...


class LogTime(Protocol):
    """The time of log entries, in microseconds."""

    def stamp_of(self, payload: bytes) -> int:
        """The stamp in an entry's envelope. Raises Corrupt if the payload is not an entry."""
        ...

    def newest(self) -> int:
        """The newest stamp in the state; 0 before the first."""
        ...

    def now(self) -> int:
        """The stamp of an entry made now."""
        ...

    def is_accepted(self) -> bool:
        """Whether an admin has accepted the clocks as they are now, although they jumped or the log is ahead."""
        ...


class PeerLink(NamedTuple):
    """What the transport knows about the link to one peer. `last_heard` is in monotonic seconds, minus infinity if
    never."""

    connected: bool
    last_heard: float


class Links(Protocol):
    """The methods of the transport that the driver uses; also a `pysyncobj.transport.Transport`. See transport.py."""

    receiver: Any
    guard: Any

    def raw(self, peer_id: str, message: Message, /) -> bool: ...
    def reset(self, peer_id: str, /) -> None: ...
    def set_peers(self, peer_ids: Sequence[str], /) -> None: ...
    def peers(self) -> dict[str, PeerLink]: ...
    async def start(self) -> None: ...
    async def stop(self) -> None: ...
    def _onNodeConnected(self, node: Node, /) -> None: ...
    def _onNodeDisconnected(self, node: Node, /) -> None: ...


@dataclass(frozen=True, slots=True)
class Identity:
    """The fields of this node's hello that change only with the members."""

    cluster_id: str
    genesis_hash: str
    config_epoch: int
    member_set_hash: str
    chart_hash: str
    reducer_version: str


@dataclass(frozen=True, slots=True)
class PeerStatus:
    """One peer as this node sees it. `match_index` and `lag` (entries) are meaningful on the leader only.

    `counts`: its votes and acknowledgements count, because it is linked with the store accepted for this member.
    `incarnation` names the store at the other end. `rejoining`: that store waits to be accepted.
    """

    id: str
    reachable: bool
    match_index: int
    lag: int
    last_contact_ms: int | None
    counts: bool
    rejoining: bool
    incarnation: str | None
