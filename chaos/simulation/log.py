"""Keeps the last events of a run, and the digest of its trace, which is equal for two runs that went the same way."""

import hashlib
import logging
from collections import deque
from typing import Any

import structlog

from chaos.simulation.process import CURRENT
from chaos.simulation.virtual_time import VirtualLoop

EVENTS_KEPT_MAX = 200
OMITTED_FIELDS = frozenset(
    {"state_pre_hash", "state_post_hash", "hlc", "window_id", "signer", "idem_key", "region", "event"}
)
"""These fields of log events would only make a line long."""
LIBRARY_LOGGERS = tuple(logging.getLogger(name) for name in ("pysyncobj", "aiohttp.server", "asyncio", "swoosh.client"))


class EventLog:
    """Records the events and the trace of one run. Times count from the call of `reset_start_time`."""

    def __init__(self, loop: VirtualLoop) -> None:
        self._loop = loop
        self._began = 0.0
        self._lines: deque[str] = deque(maxlen=EVENTS_KEPT_MAX)
        self._digest = hashlib.blake2b(digest_size=16)

    def reset_start_time(self) -> None:
        """Count the time from now."""
        self._began = self._loop.time()

    def add_event(self, name: str, text: str) -> None:
        """Record an event of the node ``name``. The name `--` stands for the run itself."""
        self._lines.append(f"{self._loop.time() - self._began:8.3f} {name:4} {text}")

    def list_events(self) -> tuple[str, ...]:
        """Return the last events, oldest first."""
        return tuple(self._lines)

    def add_to_trace(self, what: bytes) -> None:
        """Add bytes to the trace. They must be the same in every run of the plan."""
        self._digest.update(what)

    def compute_trace_digest(self) -> str:
        """Return the digest of the trace so far."""
        return self._digest.hexdigest()

    def capture_logging(self) -> None:
        """Record what the nodes log, under their names, and silence libraries, until `release_logging` is called."""
        for logger in LIBRARY_LOGGERS:
            logger.setLevel(logging.CRITICAL + 1)
        structlog.configure(processors=[self._add_structlog_event])

    def release_logging(self) -> None:
        """Undo `capture_logging`."""
        for logger in LIBRARY_LOGGERS:
            logger.setLevel(logging.NOTSET)
        structlog.reset_defaults()

    def _add_structlog_event(self, _logger: object, _method: str, event: Any) -> Any:
        process = CURRENT.get()
        what = event.pop("event", "")
        fields = {key: value for key, value in event.items() if key not in OMITTED_FIELDS}
        details = " ".join(f"{key}={value!s:.200}" for key, value in fields.items())
        self.add_event("--" if process is None else process.name, f"{what} {details}")
        raise structlog.DropEvent
