"""What a plugin is to a node: something that the node asks, and knows nothing else of (cluster/cli/plugins.py)."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from typing import Any, Protocol

from cluster.network.peer_calls import PeerCall
from cluster.proposals.chart_support import Objection
from cluster.providers.provider import Provider
from swoosh.entry import Item


class Plugin(Protocol):
    """One plugin on one node."""

    @property
    def providers(self) -> Sequence[Provider]:
        """What it does while this node leads."""
        ...

    def objection(self, item: Item) -> Objection | None:
        """Why the leader must not take this item into the log now; None if it may."""
        ...

    @property
    def peer_calls(self) -> Sequence[tuple[PeerCall[Any, Any], Callable[..., Awaitable[object]]]]:
        """What it answers other members, as the table in cluster/http/peer_app.py."""
        ...

    async def run(self) -> None:
        """Its work on every node, until cancelled."""
        ...

    def add_to(self, app: Any) -> None:
        """Add to the web application for callers, and to its metrics."""
        ...
