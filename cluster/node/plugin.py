"""Defines the interface through which a node uses a plugin. cluster/cli/plugins.py lists the plugins."""

from collections.abc import Awaitable, Callable, Sequence
from typing import Any, Protocol

from aiohttp import web

from cluster.network.peer_calls import PeerCall
from cluster.proposals.chart_support import LeaderObjection
from cluster.providers.provider import Provider
from swoosh.entry import Item

PeerCallHandler = Callable[[web.Request, str, Any], Awaitable[object]]
"""Takes the request, the calling member, and the decoded question of its call."""


class NodePlugin(Protocol):
    """Extends a node with optional providers, routes, calls between members and background work."""

    @property
    def providers(self) -> Sequence[Provider]:
        """Return the providers that the plugin runs while this node is the leader."""
        ...

    def find_objection(self, item: Item) -> LeaderObjection | None:
        """Return why the leader must not append this item to the log now, or None if it may."""
        ...

    @property
    def peer_calls(self) -> Sequence[tuple[PeerCall[Any, Any], PeerCallHandler]]:
        """Return the plugin's calls between members, each with its handler, like `PEER_CALL_HANDLERS` in
        cluster/http/peer_app.py.
        """
        ...

    async def run(self) -> None:
        """Do the plugin's background work on this node, until cancelled."""
        ...

    def add_to_web_app(self, app: web.Application) -> None:
        """Add the plugin's routes, middleware and metrics to the public web application.

        Each handler declares its permission with `cluster.http.authorisation.requires`.
        """
        ...
