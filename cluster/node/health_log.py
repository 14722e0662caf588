"""Logs when a node becomes unhealthy and when it recovers, so that the log shows what `/health` showed."""

import structlog

from cluster.runtime.clock import Clock

UNHEALTHY_SECONDS = 3.0
"""A problem of the node is logged only once it has lasted for this many seconds."""

_log = structlog.get_logger(__name__)


class HealthChangeLogger:
    """Logs when the node has been unhealthy for a few seconds, and when it recovers. Call `update` regularly."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._healthy_at = clock.monotonic()
        self._logged = False

    def record_health(self, reason: str | None) -> None:
        """Record the node's current problem ``reason``, which is None if the node is healthy.

        Log a problem once it has lasted for a few seconds, and log its end.
        """
        now = self._clock.monotonic()
        if reason is None:
            if self._logged:
                _log.info("well again")
            self._healthy_at = now
            self._logged = False
        elif now - self._healthy_at >= UNHEALTHY_SECONDS and not self._logged:
            self._logged = True
            _log.warning("not well", reason=reason)
