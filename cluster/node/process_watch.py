"""Tells what the operating system has done to this node's process: why it was frozen, and whether it may open files."""

import errno
import math
import os
import signal
from contextlib import ExitStack
from enum import Enum

from cluster.runtime.clock import Clock
from cluster.storage.write_timer import WriteTimer

SPARE_FILES_MIN = 4
SHORTAGE_SECONDS = 3.0
"""A process at its limit gets and loses single descriptors all the time, so a shortage is reported for this long."""


class FreezeCause(Enum):
    """Holds the text of a freeze's event, which names a cause only if the process has seen one."""

    SIGNAL = "was frozen: a signal had stopped its process"
    DISK = "was frozen during a write to its disk"
    UNKNOWN = "was frozen: its process did not run, and saw no cause"


class ProcessWatch:
    """Knows nothing, which is right for a node that has no process of its own, as in a simulation."""

    def explain_freeze(self, seconds: float) -> FreezeCause:
        """Return why the process has not run for the last ``seconds``."""
        return FreezeCause.UNKNOWN

    def find_file_shortage(self) -> OSError | None:
        """Return the error with which the system has recently refused to open any more files."""
        return None


class RealProcessWatch(ProcessWatch):
    """Watches this process. Create it in the main thread."""

    def __init__(self, clock: Clock, writes: WriteTimer) -> None:
        self._clock = clock
        self._writes = writes
        self._continued_at = -math.inf
        self._shortage: OSError | None = None
        self._shortage_at = -math.inf
        signal.signal(signal.SIGCONT, self._note_continuation)
        signal.siginterrupt(signal.SIGCONT, False)

    def _note_continuation(self, *_: object) -> None:
        self._continued_at = self._clock.monotonic()

    def explain_freeze(self, seconds: float) -> FreezeCause:
        if self._clock.monotonic() - self._continued_at <= seconds:
            return FreezeCause.SIGNAL
        return FreezeCause.DISK if self._writes.has_written_throughout(seconds) else FreezeCause.UNKNOWN

    def find_file_shortage(self) -> OSError | None:
        now = self._clock.monotonic()
        try:
            with ExitStack() as opened:
                for _ in range(SPARE_FILES_MIN):
                    opened.callback(os.close, os.open(os.devnull, os.O_RDONLY))
        except OSError as error:
            if error.errno in (errno.EMFILE, errno.ENFILE):
                self._shortage = error
                self._shortage_at = now
        return self._shortage if now - self._shortage_at < SHORTAGE_SECONDS else None
