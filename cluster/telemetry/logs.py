"""Log lines, one JSON object each (Brief §10).

A line about an applied transition always carries the hashes before and after, the transition, its clock value, window,
project and index. The encoder escapes texts from outside and cuts long ones, so that they cannot forge a line or fill a
disk. Signatures, keys and tokens are never logged: values under such names are replaced at any depth, and so is
everything that policy recognises as a secret, wherever it is.
"""

from __future__ import annotations

import atexit
import json
import logging
import os
import stat
import threading
from collections.abc import Callable, Mapping, MutableMapping
from functools import lru_cache
from itertools import islice
from queue import SimpleQueue
from typing import Any, TextIO, cast

import structlog

from cluster.runtime import system
from cluster.runtime.clock import Clock, stand_still
from cluster.runtime.exits import Redact
from swoosh.hlc import time_text
from swoosh.machine import Applied
from swoosh.wal import WalRecord

TEXT_CHARS_MAX = 1_024
HELD_CHARS_MAX = 1 << 20
QUEUED_CHARS_MAX = 4 << 20
TOGETHER_SECONDS = 0.01
"""Lines that come within this time are written together, because each change of threads costs as much as a line."""
LAST_SECONDS = 1.0
"""How long the end of the process waits for a reader of the log."""
LIST_ITEMS_MAX = 32
DEPTH_MAX = 4
HIDDEN = "[HIDDEN]"
_CHOSEN = ("project", "signer", "idem_key", "window_id")
"""The fields of a transition's line whose text comes from callers."""
_SECRET = ("signature", "token", "secret", "password", "private", "authorization", "credential", "votes")

_outputs: list[_Output] = []
"""Where this process logs to; empty until `configure` runs."""
_transitions_to: list[tuple[_Output, Clock, Redact, str]] = []
"""Where `transitions` writes. Empty until `configure` runs, or when lines of this level are switched off."""


def configure(stream: TextIO, clock: Clock, redact: Redact, *, node: str, level: int = logging.INFO) -> None:
    """Send every log line of this process to `stream`, each naming the node."""

    def stamp(_logger: Any, _method: str, event: MutableMapping[str, Any]) -> MutableMapping[str, Any]:
        event["time"] = time_text(clock.wall_us() // 1000)
        event["node"] = node
        return event

    if not _outputs or _outputs[0].stream is not stream:
        _outputs[:] = [_Output(stream)]
    [output] = _outputs
    _transitions_to[:] = [(output, clock, redact, node)] if level <= logging.INFO else []
    logging.basicConfig(handlers=[_Bridge()], level=logging.WARNING, force=True)
    structlog.configure(
        processors=[
            structlog.stdlib.add_log_level,
            stamp,
            structlog.processors.format_exc_info,
            bounded(redact),
            structlog.processors.JSONRenderer(serializer=json.dumps),
        ],
        wrapper_class=structlog.make_filtering_bound_logger(level),
        logger_factory=structlog.WriteLoggerFactory(cast(TextIO, output)),
        cache_logger_on_first_use=False,
    )


class _Output:
    """A stream that counts and drops what it cannot write: a missing reader or a full disk must not stop the node.

    A write to a pipe or a terminal waits until somebody reads, which may be never. So a thread does it.
    """

    dropped = 0
    """Writes of this process that failed, or found the queue full."""

    def __init__(self, stream: TextIO) -> None:
        self.stream = stream
        self._held = 0
        """Characters written since the kernel was last asked to write them to the disk."""
        self._queue: SimpleQueue[str | threading.Event] | None = None
        self._queued = self._taken = 0
        """Characters that the callers have put into the queue, and that the thread has written."""
        if _may_wait(stream):
            self._queue = SimpleQueue()
            threading.Thread(target=self._run, args=(self._queue, stream.fileno()), daemon=True).start()

    def write(self, text: str) -> None:
        if self._queue is None:
            self._write(text)
        elif self._queued - self._taken < QUEUED_CHARS_MAX:
            self._queued += len(text)
            self._queue.put(text)
        else:
            _Output.dropped += 1

    def finish(self, text: str) -> None:
        """Write a last text, and return when it is written, or soon if nobody reads."""
        if self._queue is None:
            self._write(text)
        else:
            is_written = threading.Event()
            self._queue.put(text)
            self._queue.put(is_written)
            is_written.wait(LAST_SECONDS)

    def _write(self, text: str) -> None:
        try:
            self.stream.write(text)
            self.stream.flush()
        except (OSError, ValueError):
            _Output.dropped += 1
        self._held += len(text)
        if self._held >= HELD_CHARS_MAX:
            self._held = 0
            system.begin_write_back(self.stream)  # else minutes of log go out at once, and delay the store's syncs

    def _run(self, queue: SimpleQueue[str | threading.Event], descriptor: int) -> None:
        """Write to the file descriptor directly: the interpreter cannot exit while a thread is blocked in a stream."""
        while True:
            if queue.empty():
                stand_still(TOGETHER_SECONDS)
            match queue.get():
                case str(text):
                    rest = text.encode()
                    try:
                        while rest:
                            rest = rest[os.write(descriptor, rest) :]
                    except OSError:
                        _Output.dropped += 1
                    self._taken += len(text)
                case is_written:
                    is_written.set()

    def flush(self) -> None:
        """Do nothing: every line is flushed when it is written."""


def _may_wait(stream: TextIO) -> bool:
    """Whether a write may wait for a reader."""
    try:
        return not stat.S_ISREG(os.fstat(stream.fileno()).st_mode)
    except (OSError, ValueError):  # it is no file, or closed
        return False


class _Bridge(logging.Handler):
    """Formats log lines of libraries in the same way, including asyncio's about failed tasks."""

    def emit(self, record: logging.LogRecord) -> None:
        error = record.exc_info[1] if record.exc_info else None
        # A malformed request makes aiohttp log a stack trace; its last line is enough.
        trace = {"error": repr(error)} if record.name.startswith("aiohttp") else {"exc_info": error}
        extra = {} if error is None else trace
        structlog.get_logger(record.name).log(record.levelno, record.getMessage(), logger=record.name, **extra)


def dropped() -> int:
    """How many times the log could not be written since the start."""
    return _Output.dropped


@atexit.register
def finish(text: str = "") -> None:
    """Write a last text, and wait a moment until all lines are written."""
    for output in _outputs:
        output.finish(text)


def transitions(applied: Applied) -> None:
    """Write one line per transition of an applied entry. They are written together, since transitions are most of what
    a node logs, and redacted only if a text that callers chose has something to redact. These texts are bounded."""
    if not applied.records or not _transitions_to:
        return
    output, clock, redact, node = _transitions_to[-1]
    same = {"level": "info", "time": time_text(clock.wall_us() // 1000), "node": node}
    lines = [_line(record) | same for record, _ in applied.records]
    chosen = [f"{name}={line[name]}" for line in lines for name in _CHOSEN]
    if redact("\n".join(chosen))[1]:
        lines, _ = redact(lines)
    output.write("".join([f"{json.dumps(line)}\n" for line in lines]))


def _line(record: WalRecord) -> dict[str, Any]:
    return {
        "state_pre_hash": record.state_pre_hash,
        "state_post_hash": record.state_post_hash,
        "transition": record.transition_name,
        "hlc": record.hlc,
        "window_id": record.window_id,
        "project": record.project,
        "index": record.index,
        "region": record.region,
        "signer": record.signer,
        "idem_key": record.idem_key,
        "event": "transition applied",
    }


def bounded(redact: Redact) -> Callable[[Any, str, MutableMapping[str, Any]], Mapping[str, Any]]:
    """A processor that redacts secrets in a line, then cuts long texts. Cutting first could leave half a secret, which
    would not be recognised."""

    def process(_logger: Any, _method: str, event: MutableMapping[str, Any]) -> Mapping[str, Any]:
        shown, _ = redact({name: _shown(name, value, 0) for name, value in event.items()})
        return {name: _cut(name, value) for name, value in shown.items()}

    return process


def _shown(name: str, value: Any, depth: int) -> Any:
    if _is_secret(name):
        return HIDDEN
    match value:
        case None | bool() | int() | float() | str():
            return value
        case Mapping() if depth < DEPTH_MAX:
            members = islice(value.items(), LIST_ITEMS_MAX)
            return {str(key): _shown(str(key), inner, depth + 1) for key, inner in members}
        case list() | tuple() if depth < DEPTH_MAX:
            return [_shown("", inner, depth + 1) for inner in value[:LIST_ITEMS_MAX]]
        case _:
            return str(value)


@lru_cache(maxsize=1_024)  # the same dozen names come with each line; the cache saves a fifth of its cost
def _is_secret(name: str) -> bool:
    return any(word in name.lower() for word in _SECRET)


def _cut(name: str, value: Any) -> Any:
    match value:
        case str():
            longest = TEXT_CHARS_MAX * (8 if name == "exception" else 1)
            return value if len(value) <= longest else f"{value[:longest]}… ({len(value)} characters)"
        case dict():
            return {key: _cut(key, inner) for key, inner in value.items()}
        case list():
            return [_cut("", inner) for inner in value]
        case _:
            return value
