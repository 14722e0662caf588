"""Limits how many writes with a short `Prefer: wait` a node has in progress.

A caller that waits for its outcome sends requests only as fast as the cluster decides them. On a busy node, a caller
that asks for a short wait is refused before its outcome is known, and sends the request again. A flood of such requests
would make the node verify many more proposals than it can decide. So beyond `SHORT_WAITS_MAX` such writes, the
preference is ignored, as RFC 7240 allows.
"""

from collections.abc import Iterator
from contextlib import contextmanager

from aiohttp import web

from cluster.http.request import RequestContext

SHORT_WAIT_THRESHOLD_SECONDS = 5.0
"""A `Prefer: wait` below this many seconds counts as short.

The proposal queue refuses proposals that would wait for more than four seconds, so a request that waits at least this
long gets its outcome.
"""
SHORT_WAITS_MAX = 8


class ShortWaitLimiter:
    """Limits how many write requests with a short `Prefer: wait` one listener has in progress.

    Writes over the limit wait for ``usual_seconds`` instead.
    """

    def __init__(self, usual_seconds: float) -> None:
        self._usual_seconds = usual_seconds
        self._count = 0

    @contextmanager
    def count_or_extend_short_wait(self, context: RequestContext) -> Iterator[None]:
        """Count a request with a short `Prefer: wait` while the ``with`` block runs.

        If too many such requests are in progress, extend this request's deadline to the usual wait instead.
        """
        is_granted = self._count < SHORT_WAITS_MAX
        if not is_granted:
            context.due += self._usual_seconds - context.wait
        self._count += is_granted
        try:
            yield
        finally:
            self._count -= is_granted


SHORT_WAIT_LIMITER = web.AppKey("short_waits", ShortWaitLimiter)
