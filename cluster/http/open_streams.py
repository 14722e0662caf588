"""Ends a long response, such as an event stream or a backup, once its caller has lost the right to it.

The connection is closed from outside the handler, which may be waiting for a slow reader.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager

from aiohttp import web

from cluster.http.authorisation import decide_access
from cluster.http.request import get_request_context
from cluster.node.node import Node
from cluster.runtime.clock import TimerHandle

RECHECK_SECONDS = 2.0


class AccessChanged(Exception):
    """Signals that a caller's rights have changed before its stream began, so the request must be decided anew."""


class OpenStreams:
    """Checks the callers of all open streams again: at once if keys change, and regularly for every other cause."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._streams: dict[int, tuple[web.Request, Callable[[], bool]]] = {}
        self._identities = node.machine.registry.cluster.identities
        self._timer: TimerHandle | None = None

    @contextmanager
    def close_when_denied(self, request: web.Request, is_allowed: Callable[[], bool]) -> Iterator[None]:
        """During the block, close the request's connection once ``is_allowed`` returns false."""
        self._streams[id(request)] = (request, is_allowed)
        self._timer = self._timer or self._node.clock.call_later(RECHECK_SECONDS, self._on_timer)
        try:
            yield
        finally:
            del self._streams[id(request)]
            if not self._streams and self._timer is not None:
                self._timer.cancel()
                self._timer = None

    def on_applied(self, _: object) -> None:
        """Check the streams if a log entry has changed the registered keys."""
        if self._identities is not (identities := self._node.machine.registry.cluster.identities):
            self._identities = identities
            self._close_denied_streams()

    def _on_timer(self) -> None:
        self._timer = self._node.clock.call_later(RECHECK_SECONDS, self._on_timer)
        self._close_denied_streams()

    def _close_denied_streams(self) -> None:
        for request, is_allowed in list(self._streams.values()):
            if request.transport is not None and not is_allowed():
                request.transport.abort()


OPEN_STREAMS = web.AppKey("open_streams", OpenStreams)


def has_unchanged_access(request: web.Request) -> bool:
    """Return whether a request would still be allowed, and would see the same projects as when it began."""
    decision = decide_access(request)
    return decision.denial is None and decision.scope == get_request_context(request).scope
