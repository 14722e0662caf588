"""Writes log lines, each as one JSON object (Brief §10).

A line about an applied transition always carries the hashes before and after, the transition, its clock value, window,
project and index. The encoder escapes texts from outside and cuts long ones, so that they cannot forge a line or fill a
disk. Signatures, keys and tokens are never logged. Values under such names are replaced at any depth, and so is
everything that the policy recognises as a secret, wherever it is.
"""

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

import msgspec
import structlog

from cluster.runtime import system
from cluster.runtime.clock import Clock, sleep_blocking
from cluster.runtime.exits import Redactor
from swoosh.hlc import format_timestamp
from swoosh.machine import Applied
from swoosh.wal import WalRecord

TEXT_CHARS_MAX = 1_024
WRITE_BACK_INTERVAL_CHARS = 1 << 20
QUEUED_CHARS_MAX = 4 << 20
WRITE_BATCH_SECONDS = 0.01
"""Lines that arrive within this time are written together, because each switch of threads costs as much as a line."""
FINAL_FLUSH_TIMEOUT_SECONDS = 1.0
"""Sets how long an exiting process waits for its last log lines to be written, in case nobody reads the log."""
LIST_ITEMS_MAX = 32
NESTING_DEPTH_MAX = 4
HIDDEN_PLACEHOLDER = "[HIDDEN]"
_CALLER_SUPPLIED_FIELDS = ("project", "signer", "idem_key", "window_id")
"""Lists the fields of a transition's log line whose text comes from callers, and so may contain secrets."""
_SECRET_FIELD_WORDS = ("signature", "token", "secret", "password", "private", "authorization", "credential", "votes")

_log_outputs: list[_NonBlockingLogStream] = []
"""Holds the output to which this process logs. It is empty until `configure_logging` runs."""
_transition_log_targets: list[tuple[_NonBlockingLogStream, Clock, Redactor, str]] = []
"""Holds the stream, clock, redactor and node name with which `log_transitions` writes its lines.

The list is empty until `configure_logging` runs, and when lines of the level INFO are switched off.
"""


def configure_logging(stream: TextIO, clock: Clock, redact: Redactor, *, node: str, level: int = logging.INFO) -> None:
    """Send every log line of this process to `stream`, each naming the node."""

    def stamp(_logger: Any, _method: str, event: MutableMapping[str, Any]) -> MutableMapping[str, Any]:
        event["time"] = format_timestamp(clock.wall_us() // 1000)
        event["node"] = node
        return event

    if not _log_outputs or _log_outputs[0].stream is not stream:
        _log_outputs[:] = [_NonBlockingLogStream(stream)]
    [output] = _log_outputs
    _transition_log_targets[:] = [(output, clock, redact, node)] if level <= logging.INFO else []
    logging.basicConfig(handlers=[_LibraryLogHandler()], level=logging.WARNING, force=True)
    structlog.configure(
        processors=[
            structlog.stdlib.add_log_level,
            stamp,
            structlog.processors.format_exc_info,
            build_sanitizing_processor(redact),
            structlog.processors.JSONRenderer(serializer=json.dumps),
        ],
        wrapper_class=structlog.make_filtering_bound_logger(level),
        logger_factory=structlog.WriteLoggerFactory(cast(TextIO, output)),
        cache_logger_on_first_use=False,
    )


class _NonBlockingLogStream:
    """Writes log text to a stream, and counts and drops the text that it cannot write.

    A missing reader or a full disk must not stop the node.

    A write to a pipe or a terminal waits until somebody reads, which may be never. So a thread does those writes.
    """

    dropped = 0
    """Counts the log writes of this process that were dropped because they failed or the queue was full."""

    def __init__(self, stream: TextIO) -> None:
        self.stream = stream
        self._held = 0
        """Characters written since the kernel was last asked to write them to the disk."""
        self._queue: SimpleQueue[str | threading.Event] | None = None
        self._queued = self._taken = 0
        """Characters that the callers have put into the queue, and that the thread has written."""
        if _may_block_on_write(stream):
            self._queue = SimpleQueue()
            threading.Thread(target=self._drain_queue, args=(self._queue, stream.fileno()), daemon=True).start()

    def write(self, text: str) -> None:
        if self._queue is None:
            self._write_directly(text)
        elif self._queued - self._taken < QUEUED_CHARS_MAX:
            self._queued += len(text)
            self._queue.put(text)
        else:
            _NonBlockingLogStream.dropped += 1

    def write_final_text(self, text: str) -> None:
        """Write ``text`` as the last output before the process exits.

        Wait until it is written, but only for a short time if nobody reads the stream.
        """
        if self._queue is None:
            self._write_directly(text)
        else:
            is_written = threading.Event()
            self._queue.put(text)
            self._queue.put(is_written)
            is_written.wait(FINAL_FLUSH_TIMEOUT_SECONDS)

    def _write_directly(self, text: str) -> None:
        try:
            self.stream.write(text)
            self.stream.flush()
        except OSError, ValueError:
            _NonBlockingLogStream.dropped += 1
        self._held += len(text)
        if self._held >= WRITE_BACK_INTERVAL_CHARS:
            self._held = 0
            system.start_disk_writeback(self.stream)  # else minutes of log go out at once, and delay the store's syncs

    def _drain_queue(self, queue: SimpleQueue[str | threading.Event], descriptor: int) -> None:
        """Write the queued texts to the file descriptor directly, because the interpreter cannot exit while a
        thread is blocked in a stream.
        """
        while True:
            if queue.empty():
                sleep_blocking(WRITE_BATCH_SECONDS)
            match queue.get():
                case str(text):
                    rest = text.encode()
                    try:
                        while rest:
                            rest = rest[os.write(descriptor, rest) :]
                    except OSError:
                        _NonBlockingLogStream.dropped += 1
                    self._taken += len(text)
                case is_written:
                    is_written.set()

    def flush(self) -> None:
        """Do nothing, since every line is flushed when it is written."""


def _may_block_on_write(stream: TextIO) -> bool:
    """Return whether a write to the stream may have to wait for a reader."""
    try:
        return not stat.S_ISREG(os.fstat(stream.fileno()).st_mode)
    except OSError, ValueError:  # it is no file, or closed
        return False


class _LibraryLogHandler(logging.Handler):
    """Passes the log records of libraries, such as asyncio's reports of failed tasks, to structlog, so that they
    get the same JSON format as SWOOSH's own lines.
    """

    def emit(self, record: logging.LogRecord) -> None:
        error = record.exc_info[1] if record.exc_info else None
        # A malformed request makes aiohttp log a stack trace; its last line is enough.
        trace = {"error": repr(error)} if record.name.startswith("aiohttp") else {"exc_info": error}
        extra = {} if error is None else trace
        structlog.get_logger(record.name).log(record.levelno, record.getMessage(), logger=record.name, **extra)


def get_dropped_write_count() -> int:
    """Return how many writes to the log have been dropped since the process started."""
    return _NonBlockingLogStream.dropped


@atexit.register
def flush_logs_before_exit(text: str = "") -> None:
    """Write ``text`` as the last log output, and wait briefly until all queued log lines are written."""
    for output in _log_outputs:
        output.write_final_text(text)


def log_transitions(applied: Applied, find_trace_id: Callable[[str, int], str | None] = lambda *_: None) -> None:
    """Write one log line for each transition of an applied log entry.

    Transitions are most of a node's log output, so all lines are written in one call. A line is redacted only if a
    field from the caller contains a secret. These fields have a limited length, so they need no truncation.
    """
    if not applied.records or not _transition_log_targets:
        return
    output, clock, redact, node = _transition_log_targets[-1]
    same = {"level": "info", "time": format_timestamp(clock.wall_us() // 1000), "node": node}
    lines = [_build_transition_line(record) | same for record, _ in applied.records]
    for line, (record, _) in zip(lines, applied.records, strict=True):
        if trace_id := find_trace_id(record.project, record.seq):
            line["trace_id"] = trace_id
    chosen = [f"{name}={line[name]}" for line in lines for name in _CALLER_SUPPLIED_FIELDS]
    if redact("\n".join(chosen))[1]:
        lines, _ = redact(lines)
    output.write("\n".join(map(_encode_transition_line, lines)) + "\n")


def _encode_transition_line(line: Mapping[str, Any]) -> str:
    """Encode a line as `json.dumps` would. msgspec is faster, but does not escape what is outside printable ASCII."""
    data = msgspec.json.format(msgspec.json.encode(line), indent=0)
    return data.decode() if data.isascii() and b"\x7f" not in data else json.dumps(line)


def _build_transition_line(record: WalRecord) -> dict[str, Any]:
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


def build_sanitizing_processor(redact: Redactor) -> Callable[[Any, str, MutableMapping[str, Any]], Mapping[str, Any]]:
    """Return a processor that redacts the secrets in a line, and then truncates long texts.

    Truncating first could leave half a secret, which would not be recognised.
    """

    def process(_logger: Any, _method: str, event: MutableMapping[str, Any]) -> Mapping[str, Any]:
        shown, _ = redact({name: _sanitize_log_value(name, value, 0) for name, value in event.items()})
        return {name: _truncate_long_texts(name, value) for name, value in shown.items()}

    return process


def _sanitize_log_value(name: str, value: Any, depth: int) -> Any:
    if _is_secret_field(name):
        return HIDDEN_PLACEHOLDER
    match value:
        case None | bool() | int() | float() | str():
            return value
        case Mapping() if depth < NESTING_DEPTH_MAX:
            members = islice(value.items(), LIST_ITEMS_MAX)
            return {str(key): _sanitize_log_value(str(key), inner, depth + 1) for key, inner in members}
        case list() | tuple() if depth < NESTING_DEPTH_MAX:
            return [_sanitize_log_value("", inner, depth + 1) for inner in value[:LIST_ITEMS_MAX]]
        case _:
            return str(value)


@lru_cache(maxsize=1_024)  # the same dozen names come with each line; the cache saves a fifth of its cost
def _is_secret_field(name: str) -> bool:
    return any(word in name.lower() for word in _SECRET_FIELD_WORDS)


def _truncate_long_texts(name: str, value: Any) -> Any:
    match value:
        case str():
            longest = TEXT_CHARS_MAX * (8 if name == "exception" else 1)
            return value if len(value) <= longest else f"{value[:longest]}… ({len(value)} characters)"
        case dict():
            return {key: _truncate_long_texts(key, inner) for key, inner in value.items()}
        case list():
            return [_truncate_long_texts("", inner) for inner in value]
        case _:
            return value
