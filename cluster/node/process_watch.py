"""Tells why this node's process was frozen, and whether it may open files."""

import errno
import math
import os
import signal
from contextlib import ExitStack
from enum import StrEnum

from cluster.node.loop_watch import LoopWatch
from cluster.runtime.clock import Clock
from cluster.storage.write_timer import WriteTimer

SPARE_FILES_MIN = 4
SHORTAGE_SECONDS = 3.0
"""A process at its limit gets and loses single descriptors all the time, so a shortage is reported for this long."""


class FreezeCause(StrEnum):
    """Holds the text of a freeze's event, which names a cause only if the process has seen one."""

    SIGNAL = "was frozen: a signal had stopped its process"
    OWN_WORK = "was frozen by its own work: {work}"
    DISK = "was frozen during a write to its disk"
    UNKNOWN = "was frozen: its process did not run, and saw no cause"


class ProcessWatch:
    """Knows nothing, which is right for a node that has no process of its own, as in a simulation."""

    def explain_freeze(self, seconds: float) -> str:
        """Return why the process has not run for the last ``seconds``."""
        return FreezeCause.UNKNOWN

    def find_file_shortage(self) -> OSError | None:
        """Return the error with which the system has recently refused to open any more files."""
        return None


class RealProcessWatch(ProcessWatch):
    """Watches this process. Create it in the main thread."""

    def __init__(self, clock: Clock, writes: WriteTimer, loop: LoopWatch) -> None:
        self._loop = loop
        self._clock = clock
        self._writes = writes
        self._continued_at = -math.inf
        self._shortage: OSError | None = None
        self._shortage_at = -math.inf
        signal.signal(signal.SIGCONT, self._note_continuation)
        signal.siginterrupt(signal.SIGCONT, False)

    def _note_continuation(self, *_: object) -> None:
        self._continued_at = self._clock.monotonic()

    def explain_freeze(self, seconds: float) -> str:
        since = self._clock.monotonic() - seconds
        block = self._loop.find_last_block()
        if block is not None and block.ended_at >= since and block.seconds >= seconds / 2:
            return FreezeCause.OWN_WORK.format(work=block.work)
        if self._continued_at >= since:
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
