"""Keeps one node's events in memory and in its file, and records how each of its runs begins and ends.

Each kind of event has a bound of its own, so a flood of one kind never pushes out another. A changed event is appended
to the file again under its number. The file is rewritten when it reaches its size limit.
"""

import math
from collections import defaultdict
from collections.abc import Callable, Iterable

import structlog
from msgspec import Struct
from msgspec.structs import replace

from cluster.events.clock_jumps import JUMP_MS_MIN, compute_corrections_ms
from cluster.events.event import CredentialFailure, Event, EventKind, EventState, Operation, StopCause
from cluster.events.file import FILE_BYTES_MAX, EventFile, FileUpdate
from cluster.events.lines import EventLine, Header, decode_line, encode_event, encode_header
from cluster.runtime.clock import Clock
from cluster.runtime.exits import ExitCode

EVENTS_MAX = {
    EventKind.START: 200,
    EventKind.STOP: 200,
    EventKind.ELECTION: 1_000,
    EventKind.PROBLEM: 1_000,
    EventKind.OPERATION: 400,
    EventKind.CREDENTIAL: 100,
}
"""The bound of refused credentials holds for each code, so that unknown keys do not push out a revoked one."""
TEXT_BYTES_MAX = 400
HEARTBEAT_SECONDS = 2.0
"""The file says at this interval that the node still runs, which dates a crash."""
RETRY_SECONDS = 10.0
CRASH_LOOP_SECONDS = 600
CRASH_LOOP_CRASHES = 3
"""A node keeps restarting if it has crashed this often within `CRASH_LOOP_SECONDS`. An alert has the same threshold."""
HISTORY_DAMAGED_CODE = "history_damaged"
START_FAILED_CODE = "start_failed"
REPORTED_OUTAGE_CODE = "reported_outage"
_UNKNOWN_STOP_TEXT = "ended without a shutdown: it was killed, or its machine or disk failed"
"""A node that exits because it cannot write to its disk cannot record that exit either."""

_log = structlog.get_logger(__name__)

_GroupKey = tuple[EventKind, str | None]


class HistoryExcerpt(Struct, frozen=True):
    """Holds a node's events of a period. ``dropped_before_ms`` names the kinds whose bound has cut that period."""

    events: list[Event]
    dropped_before_ms: dict[EventKind, int] = {}


class EventHistory:
    """Holds the events of ``node``. A file of another ``cluster``, as after a restore, is not continued.

    Within one ``boot`` of the machine, the time between two runs is measured on the clock of its uptime.
    """

    def __init__(self, file: EventFile, clock: Clock, *, cluster: str, node: str, boot: str | None = None) -> None:
        self._boot = boot
        self._last_header: Header | None = None
        self.node = node
        self.clock = clock
        self.redact: Callable[[str], str] = str
        self._boot_time_us = clock.wall_us() - clock.uptime_us()
        self._offset_ms = 0
        """Is the sum of the jumps that the time of this history has made."""
        self._event_offsets_ms: dict[int, int] = {}
        self._file = file
        self._cluster = cluster
        self._groups: defaultdict[_GroupKey, dict[int, Event]] = defaultdict(dict)
        self._unwritten: dict[int, Event] = {}
        self._last_number = 0
        self._file_bytes = 0
        self._must_rewrite = True
        self._written_at = -math.inf
        self._last_running_ms = 0
        self._last_running_offset_ms = 0
        self._has_stopped = False
        self._was_damaged = False
        self._is_last_running_time_lost = False
        self._load()

    @property
    def now_ms(self) -> int:
        """Return the time of the majority, or that of this node's clock until it has been compared with theirs."""
        return (self._boot_time_us + self.clock.uptime_us()) // 1000

    def read_time_for_event(self, number: int) -> int:
        """Return the current time, without the jumps that the clocks have made since an event was recorded."""
        return self.now_ms - self._offset_ms + self._event_offsets_ms[number]

    def follow_clocks(self, step_ms: int) -> None:
        """Change the time of later events, because the time of the majority has changed by ``step_ms``."""
        self._boot_time_us += 1000 * step_ms
        if abs(step_ms) >= JUMP_MS_MIN:
            self._offset_ms += step_ms

    def correct_time_of_run(self, step_ms: int) -> None:
        """Change the time of this run, with its events so far, because it has begun with a wrong clock."""
        self._boot_time_us += 1000 * step_ms
        self._offset_ms = self._find_offset_at_start()
        start = max(self._groups[EventKind.START, None], default=0)
        for number, event in self._collect_recorded().items():
            if number >= start:
                self._event_offsets_ms[number] = self._offset_ms
                self.update(number, event.move(step_ms))
        if stop := max(self._groups[EventKind.STOP, None], default=0):
            self._end_downtime(stop, self._groups[EventKind.START, None][start].at_ms)

    def _find_offset_at_start(self) -> int:
        """Include a jump that the clocks have made while the node was down. After a reboot, that is unknown."""
        header = self._last_header
        if header is None or not self._is_same_boot:
            return self._last_running_offset_ms
        jump_ms = self._boot_time_us // 1000 - (header.running_ms - header.uptime_ms)
        return header.offset_ms + (jump_ms if abs(jump_ms) >= JUMP_MS_MIN else 0)

    @property
    def _is_same_boot(self) -> bool:
        return self._last_header is not None and self._boot is not None and self._last_header.boot == self._boot

    @property
    def is_unwritable(self) -> bool:
        return self._file.has_failed

    @property
    def last_write_error(self) -> str:
        return self._file.last_error

    def count_recent_crashes(self) -> int:
        """Count the runs that have ended without being told to, within the last `CRASH_LOOP_SECONDS`."""
        crashes = 0
        for number, stop in reversed(self._groups[EventKind.STOP, None].items()):
            if self.read_time_for_event(number) - stop.end_ms > 1000 * CRASH_LOOP_SECONDS:
                break
            crashes += stop.code in (StopCause.UNKNOWN, StopCause.EXIT)
        return crashes

    # --- recording ----------------------------------------------------------------------------------------------------

    def add(self, event: Event) -> int:
        """Record a new event, and return its number."""
        self._last_number += 1
        self.update(self._last_number, replace(event, text=self._redact_and_shorten(event.text), seen_by=(self.node,)))
        return self._last_number

    def change_text(self, number: int, text: str) -> None:
        """Replace the text of an event, unless the event has been dropped."""
        if event := self.get(number):
            self.update(number, replace(event, text=self._redact_and_shorten(text)))

    def _redact_and_shorten(self, text: str) -> str:
        line = "; ".join(self.redact(text).splitlines())
        encoded = line.encode(errors="replace")
        if len(encoded) > TEXT_BYTES_MAX:
            encoded = encoded[:TEXT_BYTES_MAX] + "…".encode()
        return encoded.decode(errors="ignore")

    def get(self, number: int) -> Event | None:
        """Return an event, unless it has been dropped."""
        return next((group[number] for group in self._groups.values() if number in group), None)

    def update(self, number: int, event: Event) -> None:
        """Store a version of an event. Beyond the bound, drop the finished event that has been unchanged longest."""
        code = event.code if event.kind is EventKind.CREDENTIAL else None
        group = self._groups[event.kind, code]
        group.pop(number, None)
        group[number] = event
        self._event_offsets_ms.setdefault(number, self._offset_ms)
        self._unwritten[number] = event
        if len(group) > EVENTS_MAX[event.kind]:
            oldest = next((each for each in group if group[each].state is not EventState.ONGOING), number)
            del group[oldest]
            del self._event_offsets_ms[oldest]
            self._unwritten.pop(oldest, None)

    def record_operation(self, operation: Operation, text: str) -> None:
        """Record what this node has just done."""
        self.add(Event(kind=EventKind.OPERATION, code=operation, node=self.node, text=text, at_ms=self.now_ms))

    def record_start(self, version: str) -> None:
        """Record the start of this process, and complete what its previous run has left open."""
        for number, event in list(self._groups[EventKind.PROBLEM, None].items()):
            if event.state is EventState.ONGOING:
                until_ms = self._last_running_ms - self._last_running_offset_ms + self._event_offsets_ms[number]
                self.update(number, replace(event, state=EventState.UNOBSERVED, until_ms=until_ms))
        text = f"started {version}"
        if previous := self._complete_previous_stop():
            text += f"; its previous run had {previous.text}"
        self.add(Event(kind=EventKind.START, code="started", node=self.node, text=text, at_ms=self.now_ms))
        self.flush()

    def record_failed_start(self, code: ExitCode, reason: str) -> None:
        """Record that the node has exited before it ran. A supervisor's retries count as repeats of one event."""
        text = f"could not start, and exited with code {code.value} ({code.name}): {reason}"
        last = self.get(self._last_number)
        if last is not None and last.text == self._redact_and_shorten(text):
            until_ms = self.read_time_for_event(self._last_number)
            self.update(self._last_number, replace(last, count=last.count + 1, until_ms=until_ms))
            return
        self._add_missing_stop()
        self.add(Event(kind=EventKind.PROBLEM, code=START_FAILED_CODE, node=self.node, text=text, at_ms=self.now_ms))

    def close_without_run(self) -> None:
        """Write the new events of a node that is still down, and keep the time at which it was last running."""
        self._add_missing_stop()
        self._write(self._last_header or Header(self._cluster, self.node, self._last_running_ms))
        self._file.close()

    def _add_missing_stop(self) -> None:
        stops = self._groups[EventKind.STOP, None]
        if max(self._groups[EventKind.START, None], default=0) > max(stops, default=0):
            text = "ended in an unknown way" if self._was_damaged else _UNKNOWN_STOP_TEXT
            state = EventState.UNOBSERVED if self._is_last_running_time_lost else EventState.ENDED
            self._add_stop(StopCause.UNKNOWN, text, self._last_running_ms, state)
            self._event_offsets_ms[self._last_number] = self._last_running_offset_ms

    def _complete_previous_stop(self) -> Event | None:
        self._add_missing_stop()
        stops = self._groups[EventKind.STOP, None]
        number = max(stops, default=None)
        if number is None or stops[number].until_ms is not None:
            return None
        self._end_downtime(number, self.now_ms)
        return stops[number]

    def _end_downtime(self, stop: int, started_ms: int) -> None:
        until_ms = started_ms - self._offset_ms + self._event_offsets_ms[stop]
        self.update(stop, replace(self._groups[EventKind.STOP, None][stop], until_ms=until_ms))

    def record_shutdown(self) -> None:
        """Record an orderly stop, and close the file."""
        self._stop(StopCause.SIGNAL, "shut down on a stop signal")

    def record_exit(self, code: ExitCode | None, reason: str) -> None:
        """Record that the process ends itself, or without a ``code`` that it restarts, and close the file."""
        if code is None:
            self._stop(StopCause.RESTART, f"restarted itself: {reason}")
        else:
            self._stop(StopCause.EXIT, f"exited with code {code.value} ({code.name}): {reason}")

    def _stop(self, cause: StopCause, text: str) -> None:
        if not self._has_stopped:
            self._has_stopped = True
            self._add_stop(cause, text, self.now_ms)
            self._write(self._build_header())
            self._file.close()

    def _add_stop(self, cause: StopCause, text: str, at_ms: int, state: EventState = EventState.ENDED) -> None:
        term = max((each.term or 0 for each in self.list_events(EventKind.ELECTION)), default=0)
        self.add(Event(kind=EventKind.STOP, code=cause, node=self.node, text=text, at_ms=at_ms, state=state, term=term))

    # --- reading ------------------------------------------------------------------------------------------------------

    def list_events(self, kind: EventKind) -> list[Event]:
        codes = list(CredentialFailure) if kind is EventKind.CREDENTIAL else [None]
        groups = self._read_corrected([(kind, code) for code in codes])
        return [event for events in groups.values() for event in events]

    def collect_problems(self, code: str) -> dict[int, Event]:
        """Return the problems with this code by their numbers, with the times that were recorded."""
        return {number: each for number, each in self._groups[EventKind.PROBLEM, None].items() if each.code == code}

    def _read_corrected(self, keys: Iterable[_GroupKey]) -> dict[_GroupKey, list[Event]]:
        """Return groups of events, without those jumps of the clocks that have been undone."""
        corrections_ms = compute_corrections_ms(self._event_offsets_ms, self._offset_ms)
        return {key: [each.move(corrections_ms[number]) for number, each in self._groups[key].items()] for key in keys}

    def _collect_recorded(self) -> dict[int, Event]:
        return {number: event for group in self._groups.values() for number, event in group.items()}

    def build_excerpt(self, since_ms: int, until_ms: int) -> HistoryExcerpt:
        """Return the events of a period, and the elections before and after it, which bound a leadership."""
        elections = self.list_events(EventKind.ELECTION)
        earlier = [each for each in elections if each.at_ms < since_ms]
        later = [each for each in elections if each.at_ms > until_ms]
        events = [*earlier[-1:], *later[:1]]
        dropped_before_ms: dict[EventKind, int] = {}
        for (kind, _), group in self._read_corrected(self._groups).items():
            events += [
                each for each in group if each.overlaps(since_ms, until_ms) and each.code != REPORTED_OUTAGE_CODE
            ]
            if len(group) == EVENTS_MAX[kind]:
                oldest_ms = int(min(self.now_ms, *(each.end_ms for each in group)))
                if oldest_ms > dropped_before_ms.get(kind, since_ms):
                    dropped_before_ms[kind] = oldest_ms
        return HistoryExcerpt(events, dropped_before_ms)

    # --- the file -----------------------------------------------------------------------------------------------------

    def flush(self) -> None:
        """Pass the changed events to the file, unless it is still busy with earlier ones. Call this regularly."""
        waited = self.clock.monotonic() - self._written_at
        if self._has_stopped or self._file.is_busy or (self._file.has_failed and waited < RETRY_SECONDS):
            return
        if self._unwritten or waited >= HEARTBEAT_SECONDS:
            self._write(self._build_header())

    def _build_header(self) -> Header:
        uptime_ms = self.clock.uptime_us() // 1000
        return Header(self._cluster, self.node, self.now_ms, self._boot, uptime_ms, self._offset_ms)

    def _encode(self, events: dict[int, Event]) -> bytes:
        lines = (EventLine(number, event, self._event_offsets_ms[number]) for number, event in events.items())
        return b"".join(map(encode_event, lines))

    def _write(self, last_running: Header) -> None:
        header = encode_header(last_running)
        lines = self._encode(self._unwritten)
        self._file_bytes += len(lines)
        replaces = self._must_rewrite or self._file.has_failed or self._file_bytes > FILE_BYTES_MAX
        if replaces:
            lines = self._encode(self._collect_recorded())
            self._file_bytes = len(header) + len(lines)
        self._file.write(FileUpdate(header, lines, replaces))
        self._unwritten.clear()
        self._must_rewrite = False
        self._written_at = self.clock.monotonic()

    def _load(self) -> None:
        content = self._file.read()
        lines = [decode_line(line) for line in content.split(b"\n") if line]
        header = lines[0] if lines and isinstance(lines[0], Header) else None
        self._was_damaged = None in lines
        self._is_last_running_time_lost = header is None
        if header is not None and (header.cluster, header.node) != (self._cluster, self.node):
            return
        for number, event, offset_ms in (line for line in lines if isinstance(line, EventLine)):
            self._event_offsets_ms[number] = offset_ms
            self.update(number, event)
            self._last_number = max(self._last_number, number)
            self._last_running_ms = max(self._last_running_ms, event.until_ms or event.at_ms)
        self._unwritten.clear()
        self._last_running_offset_ms = self._event_offsets_ms.get(self._last_number, 0)
        if header is not None:
            self._last_running_offset_ms = header.offset_ms
            self._last_header = header
            self._last_running_ms = header.running_ms
            if header.boot != self._boot and header.boot is not None:
                self._is_last_running_time_lost = True  # the file is never synced, so a power cut leaves an old one
            self._file_bytes = len(content)
            self._must_rewrite = self._was_damaged or not content.endswith(b"\n")
        self._offset_ms = self._find_offset_at_start()
        if self._was_damaged:
            _log.warning("events damaged", lines=lines.count(None))
            text = "found its history of events damaged, so earlier events may be missing"
            self.add(
                Event(kind=EventKind.PROBLEM, code=HISTORY_DAMAGED_CODE, node=self.node, text=text, at_ms=self.now_ms)
            )


def read_owner(file: EventFile) -> tuple[str, str] | None:
    """Return the ids of the cluster and the node whose history is in ``file``, if its first line is intact."""
    header = decode_line(file.read().partition(b"\n")[0])
    return (header.cluster, header.node) if isinstance(header, Header) else None
