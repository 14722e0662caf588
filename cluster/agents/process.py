"""Runs a command (an agent, a setup command, a check) and keeps what it prints.

The output goes straight to a file, so it is complete whatever happens to this process, and a command never waits for a
reader. The command has a session of its own: Ctrl-C in a terminal does not reach it, and it cannot ask questions there.
It ends together with everything that it has started in its folder, also servers in sessions of their own. If this
process is killed, a watchdog ends them. A command that takes input while it runs gets ``Pipes``.
"""

from __future__ import annotations

import asyncio
import errno
import mmap
import os
import signal
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from contextvars import ContextVar
from pathlib import Path

from cluster.agents.interfaces import Command
from cluster.agents.policy.runs import Exit, Stop
from cluster.agents.policy.text import CHARS, LINES, tail
from cluster.runtime import system
from cluster.runtime.children import ChildProcess
from cluster.runtime.clock import Clock, done_by
from cluster.runtime.watchdog import GRACE_SECONDS, MARK, ProcessTree, stopping

LOOK_SECONDS, BUSY_LOOK_SECONDS = 0.2, 0.005
"""How often the output is read: usually, and while more arrives than one read takes."""
FROZEN_SECONDS = 2.0
"""A longer gap between two looks means that the machine slept or this process was frozen. It is not counted."""
LOG_BYTES_MAX = 32 << 20
"""Of a longer output, the file keeps the first ``HEAD_BYTES`` and the last ``END_BYTES``."""
HEAD_BYTES, END_BYTES = 1 << 20, 4 << 20
LINE_BYTES_MAX, PIPED_LINE_BYTES_MAX = 1 << 20, 64 << 20
GAP = b"\n[SWOOSH has left out the middle of this output, because it was too long]\n"
_READ_BYTES, _PIPE_BYTES, _TAIL_BYTES, _FREE_BYTES_MIN = 16 << 10, 64 << 10, 16 << 10, 64 << 10
_FOLDER = "SWOOSH_FOLDER"
"""The variable that tells a command its workspace."""
_TRACKED: ContextVar[set[int]] = ContextVar("tracked")


@contextmanager
def tracking() -> Iterator[set[int]]:
    """Yields a set that always has the process ids of the commands which the block, or a task that it began, runs."""
    token = _TRACKED.set(commands := set[int]())
    try:
        yield commands
    finally:
        _TRACKED.reset(token)


class Output:
    """The file with all that a command prints. It is emptied here unless ``append`` is set; commands then add to it.

    ``on_line`` receives each line while the command runs, cut off after ``LINE_BYTES_MAX``. If lines come faster than
    it takes them, it misses some, but never those in the last ``END_BYTES``.

    Raises:
        OSError: the file cannot be made.
    """

    def __init__(self, path: Path, on_line: Callable[[str], None] | None = None, *, append: bool = False) -> None:
        self.path, self.on_line = path, on_line
        path.parent.mkdir(parents=True, exist_ok=True)
        with path.open("a+b" if append else "w+b") as file:
            if file.tell() and os.pread(file.fileno(), 1, file.tell() - 1) != b"\n":
                file.write(b"\n")
            self._start = file.tell()

    def tail(self, lines: int = LINES, chars: int = CHARS) -> str:
        """The last lines so far, cleaned."""
        return tail(self.raw_tail(max(chars, _TAIL_BYTES)), lines, chars)

    def raw_tail(self, size: int = _TAIL_BYTES) -> str:
        """The last ``size`` bytes, without those of earlier runs. They begin with a whole line, if they have one."""
        with suppress(FileNotFoundError), self.path.open("rb") as file:
            end = file.seek(0, os.SEEK_END)
            first = self._start if self._start <= end else 0  # the file may have been shortened
            start = file.seek(max(end - size, first))
            data = file.read(size)
            whole = data.partition(b"\n")[2] if start > first else data
            return (whole if whole.strip() else data).decode(errors="replace")
        return ""


class Pipes:
    """The standard input of one command, to which lines can be sent before and while it runs. Sending never blocks.

    With ``on_line``, its standard output is a pipe too. Each line then arrives whole, at once, and apart from the
    standard error, as a protocol needs it. It is also copied to the command's ``Output``.
    """

    def __init__(self, on_line: Callable[[bytes], None] | None = None) -> None:
        self.is_open = True
        """Whether more can be sent."""
        self._on_line, self._unsent, self._line = on_line, bytearray(), bytearray()
        self._input: int | None = None

    def send(self, line: str) -> None:
        """Send a line. It is dropped if the command's input is closed."""
        if self.is_open:
            self._unsent += line.encode(errors="replace") + b"\n"
            self._write()

    def close(self) -> None:
        """End the command's input after what has been sent."""
        self.is_open = False
        self._write()

    @contextmanager
    def connected(self, log: int) -> Iterator[tuple[int, int]]:
        """Yields the file descriptors of the command's standard input and output. ``log`` is that of its ``Output``."""
        loop = asyncio.get_running_loop()
        with ExitStack() as stack:
            stdin, self._input = os.pipe()
            stack.callback(os.close, stdin)  # while this end is open here, writing to the other one cannot fail
            stack.callback(self._disconnect)
            os.set_blocking(self._input, False)
            self._write()
            stdout = log
            if self._on_line:
                source, stdout = os.pipe()
                stack.callback(os.close, source)
                stack.callback(os.close, stdout)
                os.set_blocking(source, False)
                stack.callback(self._read_rest, source, log)
                loop.add_reader(source, self._read, source, log)
                stack.callback(loop.remove_reader, source)
            yield stdin, stdout

    def _write(self) -> None:
        if self._input is None:
            return
        loop = asyncio.get_running_loop()
        with suppress(BlockingIOError):
            del self._unsent[: os.write(self._input, self._unsent)]
        if self._unsent:
            loop.add_writer(self._input, self._write)
        elif self.is_open:
            loop.remove_writer(self._input)
        else:
            self._disconnect()

    def _disconnect(self) -> None:
        if self._input is not None:
            asyncio.get_running_loop().remove_writer(self._input)
            os.close(self._input)
        self.is_open, self._input = False, None

    def _read(self, source: int, log: int, size: int = _PIPE_BYTES) -> None:
        with suppress(BlockingIOError):
            *ends, rest = os.read(source, size).split(b"\n")
            for end in ends:
                self._line += end
                self._pass_line(log)
            self._line += rest
            if len(self._line) > PIPED_LINE_BYTES_MAX:
                self._pass_line(log)

    def _read_rest(self, source: int, log: int) -> None:
        self._read(source, log, LINE_BYTES_MAX)  # no pipe holds more
        if self._line:
            self._pass_line(log)

    def _pass_line(self, log: int) -> None:
        line, self._line = bytes(self._line), bytearray()
        with suppress(OSError):  # ``run`` notices a full disk
            os.write(log, line + b"\n")
        if self._on_line:
            self._on_line(line)


class _Follower:
    """Reads the file of an ``Output`` while one command appends to it, and keeps the file from filling the disk."""

    def __init__(self, output: Output, descriptor: int) -> None:
        self._output, self._file = output, descriptor
        self._size = self._position = os.fstat(descriptor).st_size
        self._line: bytes | None = b""
        """The beginning of an unfinished line; None if that was skipped."""
        self._freed = HEAD_BYTES
        """The disk space between ``HEAD_BYTES`` and this offset has been given back."""

    @property
    def is_behind(self) -> bool:
        """Whether there is more to read."""
        return self._position < self._size

    def look(self) -> bool:
        """Read some of what is new. Returns whether the command has printed anything since the last look."""
        before, self._size = self._size, os.fstat(self._file).st_size
        if self._size < before:  # `echo > /dev/stdout` empties the file
            self._position, self._line, self._freed = 0, b"", HEAD_BYTES
        is_new = self._size != before
        self.read()
        if self._size - self._freed > LOG_BYTES_MAX - HEAD_BYTES:
            self._free_middle()
        return is_new

    def read(self) -> None:
        """Pass on the next lines, few enough not to hold up the event loop."""
        if self._size - self._position > END_BYTES:
            self._position, self._line = self._size - END_BYTES, None
        data = os.pread(self._file, min(_READ_BYTES, self._size - self._position), self._position)
        self._position = self._position + len(data) if data else self._size
        if self._output.on_line is None:
            return
        *ends, rest = data.split(b"\n")
        for end in ends:
            if self._line is not None:
                self._output.on_line((self._line + end)[:LINE_BYTES_MAX].decode(errors="replace").removesuffix("\r"))
            self._line = b""
        if self._line is not None and len(self._line) < LINE_BYTES_MAX:
            self._line += rest

    def finish(self) -> None:
        """Pass on a last line that has no end, and leave a file of bounded size, even if somebody has deleted it."""
        if self._line and self._output.on_line:
            self._output.on_line(self._line[:LINE_BYTES_MAX].decode(errors="replace"))
        if self._freed > HEAD_BYTES:
            self._shorten()
        if not self._output.path.exists():
            self._output.path.parent.mkdir(parents=True, exist_ok=True)
            self._output.path.write_bytes(os.pread(self._file, LOG_BYTES_MAX, 0))

    def check_room(self) -> None:
        """Raise OSError if the disk is full. Most programs do not notice that their output is lost."""
        disk = os.fstatvfs(self._file)
        free = (disk.f_bavail if os.geteuid() else disk.f_bfree) * disk.f_frsize
        if disk.f_blocks and free < _FREE_BYTES_MIN:
            folder = self._output.path.parent
            raise OSError(errno.ENOSPC, f"the disk with {folder} is full, so output was lost; free some space there")

    def _free_middle(self) -> None:
        """Punch a hole into the file. Unlike shortening it, that cannot lose what the command appends meanwhile."""
        until = self._size - END_BYTES
        until -= until % mmap.ALLOCATIONGRANULARITY
        if system.punch_hole(self._file, self._freed, until):
            self._freed = until
        else:
            self._shorten()

    def _shorten(self) -> None:
        start = self._size - END_BYTES
        end = os.pread(self._file, LOG_BYTES_MAX, start)
        os.ftruncate(self._file, HEAD_BYTES)
        os.write(self._file, GAP + end)
        moved = start - HEAD_BYTES - len(GAP)
        self._size, self._position = self._size - moved, self._position - moved


async def run(
    command: Command,
    *,
    output: Output,
    seconds: float,
    clock: Clock,
    stdin: Path | Pipes | None = None,
    silence: float | None = None,
    held: Sequence[int] = (),
    is_hopeless: Callable[[], bool] = lambda: False,
    is_waiting: Callable[[], bool] = lambda: False,
) -> Exit:
    """Run a command until it ends, has run for ``seconds``, or has printed nothing for ``silence`` seconds.

    It inherits the file descriptors ``held``. Once ``is_hopeless`` says so, it is stopped, and counts as having ended
    with exit code 1. While ``is_waiting`` says that it waits for a person, it is not silent; once that wait is over,
    its time is added to ``seconds``. If this is cancelled, the command is stopped too.

    Raises:
        OSError: it could not be started, or the disk is full.
    """
    with (
        output.path.open("a+b", buffering=0) as log,
        stopping(command.folder, held) as watchdog,
        ExitStack() as streams,
    ):
        if isinstance(stdin, Pipes):
            source, sink = streams.enter_context(stdin.connected(log.fileno()))
        else:
            source, sink = streams.enter_context((stdin or Path(os.devnull)).open("rb")).fileno(), log.fileno()
        follower = _Follower(output, log.fileno())
        follower.check_room()
        environment = {**command.environment, _FOLDER: str(command.folder), MARK: watchdog.mark}
        process = await ChildProcess(
            command.words,
            folder=command.folder,
            environment=environment,
            stdin=source,
            stdout=sink,
            stderr=log,
            pass_fds=held,
        ).start()
        ended = asyncio.ensure_future(process.wait())
        tracked = _TRACKED.get(set[int]())
        try:
            tracked.add(process.pid)
            watchdog.watch(process.pid)
            result = await _watch(ended, follower, clock, seconds, silence, is_hopeless, is_waiting)
        finally:
            tracked.discard(process.pid)
            await _stop(ProcessTree(process.pid, command.folder, watchdog.mark), ended, clock)
            streams.close()
            follower.look()
            while follower.is_behind:
                await clock.sleep(0)
                follower.read()
            follower.finish()
        follower.check_room()
        return result


async def _watch(
    ended: asyncio.Future[int],
    follower: _Follower,
    clock: Clock,
    seconds: float,
    silence: float | None,
    is_hopeless: Callable[[], bool],
    is_waiting: Callable[[], bool],
) -> Exit:
    """Wait until the command has ended or has to be stopped."""
    ran = last_output = waited = 0.0
    looked = clock.monotonic()
    while True:
        pause = BUSY_LOOK_SECONDS if follower.is_behind else LOOK_SECONDS
        has_ended = await done_by(clock, clock.monotonic() + pause, ended)
        before, looked = looked, clock.monotonic()
        passed = looked - before if looked - before < FROZEN_SECONDS else pause
        ran += passed
        if has_ended:
            return Exit(Stop.SIGNAL if ended.result() < 0 else Stop.EXITED, abs(ended.result()), ran)
        if follower.look():
            last_output = ran
        if is_waiting():
            last_output, waited = ran, waited + passed
        else:
            seconds, waited = seconds + waited, 0.0
        follower.check_room()
        if is_hopeless():
            return Exit(Stop.EXITED, 1, ran)
        if ran >= seconds:
            return Exit(Stop.TIMEOUT, signal.SIGTERM, ran)
        if silence is not None and ran - last_output >= silence:
            return Exit(Stop.SILENCE, signal.SIGTERM, ran)


async def _stop(tree: ProcessTree, ended: asyncio.Future[int], clock: Clock) -> None:
    """End what is left of a command: politely at first, then by force."""
    if tree.send(signal.SIGTERM):
        try:
            await done_by(clock, clock.monotonic() + GRACE_SECONDS, ended)
        finally:
            tree.send(signal.SIGKILL)
    await ended
