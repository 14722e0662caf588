"""The interface through which a node uses a plugin. cluster/cli/plugins.py lists the plugins."""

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
        """The providers to run while this node leads."""
        ...

    def objection(self, item: Item) -> Objection | None:
        """Why the leader must not take this item into the log now; None if it may."""
        ...

    @property
    def peer_calls(self) -> Sequence[tuple[PeerCall[Any, Any], Callable[..., Awaitable[object]]]]:
        """Its calls between members, each with its handler, like `CALLS` in cluster/http/peer_app.py."""
        ...

    async def run(self) -> None:
        """Do its background work on this node, until cancelled."""
        ...

    def add_to(self, app: Any) -> None:
        """Add its routes, middleware and metrics to the public web application."""
        ...
