"""Logs when a node becomes unhealthy and when it recovers, so that the log shows what `/health` showed."""

from __future__ import annotations

import structlog

from cluster.runtime.clock import Clock

TROUBLE_SECONDS = 3.0
"""A problem that ends sooner is not logged."""

_log = structlog.get_logger(__name__)


class TroubleLog:
    """Call `note` regularly with what is wrong, or None."""

    def __init__(self, clock: Clock) -> None:
        self._clock, self._well_at, self._logged = clock, clock.monotonic(), False

    def note(self, reason: str | None) -> None:
        """Log a change that lasts."""
        now = self._clock.monotonic()
        if reason is None:
            if self._logged:
                _log.info("well again")
            self._well_at, self._logged = now, False
        elif now - self._well_at >= TROUBLE_SECONDS and not self._logged:
            self._logged = True
            _log.warning("not well", reason=reason)
