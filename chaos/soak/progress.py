"""Shows a soak's progress on one line that is rewritten again and again, and writes every detail into a log file.

If the output is not a terminal, that line is printed once a minute. A warning is printed at once, on its own line.
"""

import asyncio
import logging
import shutil
import sys
import time
from itertools import takewhile
from pathlib import Path
from typing import TextIO

import msgspec

from chaos.live.nemesis import Nemesis
from chaos.soak import service_levels
from cluster.chaos.checker.recording import HistoryJournal
from cluster.chaos.faults import ProgressPrinter
from cluster.chaos.result import list_accepted_attempts

LOG = "log.jsonl"
LOOK_SECONDS = 5.0
FILE_SECONDS = 60.0
CALM = "calm"
CLEAR_LINE = "\r\x1b[K"
"""This moves the cursor to the start of the line, and deletes the line."""


class LogLine(msgspec.Struct, frozen=True, omit_defaults=True):
    """Holds one line of the log. ``at`` is in monotonic seconds."""

    at: float
    text: str
    wrong: bool = False


def read_log_lines(log: Path) -> list[LogLine]:
    """Return all lines of a log."""
    return [msgspec.json.decode(line, type=LogLine) for line in log.read_bytes().splitlines()]


class _LibraryLogHandler(logging.Handler):
    """Passes the log messages of libraries to the soak's log."""

    def __init__(self, teller: ProgressPrinter) -> None:
        super().__init__()
        self._teller = teller

    def emit(self, record: logging.LogRecord) -> None:
        self._teller.print_progress(self.format(record))


class Progress(ProgressPrinter):
    """Writes the status line and the log."""

    def __init__(self, hours: float, log: Path, to: TextIO | None = None) -> None:
        self._hours = hours
        self._log = log
        self._to = to or sys.stdout
        self._clear_line = CLEAR_LINE if self._to.isatty() else ""
        self._began = time.monotonic()
        self._shown = float("-inf")
        self._statistics = ""
        self._activity = "starting"

    def print_progress(self, text: str) -> None:
        """Write a text to the log only."""
        self._append_to_log(text)

    def print_warning(self, text: str) -> None:
        """Log a warning, and print its first line. The rest, such as the logs of nodes, is only in the log."""
        self._append_to_log(text, wrong=True)
        self._write_to_screen(f"  {text.partition(chr(10))[0]}\n")

    def set_activity(self, what: str) -> None:
        """Show that the soak is now doing this."""
        self._activity = what
        if what != CALM:
            self._append_to_log(what)
        if self._clear_line:
            self._print_status_line()

    async def keep_updating(self, nemesis: Nemesis, journal: HistoryJournal) -> None:
        """Keep the line up to date until cancelled."""
        judged = 0
        handler = _LibraryLogHandler(self)
        logging.getLogger().addHandler(handler)
        try:
            while True:
                before = len(journal.events)
                await asyncio.sleep(LOOK_SECONDS)
                rate = (len(journal.events) - before) / LOOK_SECONDS
                self._statistics = f"{rate:.0f} calls a second, {len(nemesis.faults)} faults"
                if self._clear_line or time.monotonic() - self._shown >= FILE_SECONDS:
                    self._print_status_line()
                judged = self._warn_of_slow_recoveries(nemesis, journal, judged)
        finally:
            logging.getLogger().removeHandler(handler)
            self._write_to_screen("")

    def _warn_of_slow_recoveries(self, nemesis: Nemesis, journal: HistoryJournal, judged: int) -> int:
        """Warn if callers waited for too long after a fault. Return how many faults have been checked so far."""
        due = time.monotonic() - service_levels.RECOVERY_SECONDS_MAX
        for fault in takewhile(lambda fault: 0 < fault.end < due, nemesis.faults[judged:]):
            later = list(takewhile(lambda event, end=fault.end: event.end > end, reversed(journal.events)))  # type: ignore[misc]
            for line in service_levels.find_slow_recoveries(list_accepted_attempts(later), [fault]):
                self.print_warning(line)
            judged += 1
        return judged

    def _print_status_line(self) -> None:
        self._shown = time.monotonic()
        passed = time.strftime("%H:%M:%S", time.gmtime(self._shown - self._began))
        line = f"  {passed} of {self._hours:g} h, {self._statistics or 'no calls yet'}; now: {self._activity}"
        self._write_to_screen(line[: shutil.get_terminal_size().columns - 1] if self._clear_line else f"{line}\n")

    def _write_to_screen(self, text: str) -> None:
        self._to.write(self._clear_line + text)
        self._to.flush()

    def _append_to_log(self, text: str, *, wrong: bool = False) -> None:
        with self._log.open("ab") as file:
            file.write(msgspec.json.encode(LogLine(time.monotonic(), text, wrong)) + b"\n")
