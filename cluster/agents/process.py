"""Runs a command, such as an agent, a setup command or a check, and stores its output.

The output goes straight to a file. So it is complete whatever happens to this process, and a command never waits for a
reader. The command runs in its own session: Ctrl-C in a terminal does not reach it, and it cannot ask questions there.
When it ends, so do all processes that it has started in its folder, even servers in other sessions. If this process is
killed, a watchdog ends them. A command that reads input while it runs gets ``CommandPipes``.
"""

import asyncio
import errno
import mmap
import os
import signal
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from contextvars import ContextVar
from pathlib import Path

from cluster.agents.interfaces import PreparedCommand
from cluster.agents.policy.runs import CommandEndCause, CommandExit
from cluster.agents.policy.scrubbing import redact_known_secrets
from cluster.common.text import CHARS, LINES, sanitize_last_lines
from cluster.runtime import system
from cluster.runtime.children import ChildProcess
from cluster.runtime.clock import Clock, wait_for_future_or_deadline
from cluster.runtime.paths import exists
from cluster.runtime.watchdog import KILL_GRACE_SECONDS, WATCHDOG_MARK_VARIABLE, ProcessTree, stop_tree_if_parent_dies

POLL_SECONDS, BUSY_POLL_SECONDS = 0.2, 0.005
"""How often the output is read: normally, and while the reader is behind."""
FROZEN_POLL_GAP_SECONDS = 2.0
"""If two polls of a running command are at least this many seconds apart, the machine has slept or this process was
frozen.

Such a gap does not count toward the command's running time.
"""
LOG_BYTES_MAX = 32 << 20
"""If a command prints more than this many bytes, its output file keeps only the first ``HEAD_BYTES`` and the last
``END_BYTES``.
"""
HEAD_BYTES = 1 << 20
END_BYTES = 4 << 20
LINE_BYTES_MAX = 1 << 20
PIPED_LINE_BYTES_MAX = 64 << 20
OMITTED_OUTPUT_NOTICE = b"\n[SWOOSH has left out the middle of this output, because it was too long]\n"
_READ_BYTES = 16 << 10
_PIPE_BYTES = 64 << 10
_TAIL_BYTES = 16 << 10
_FREE_BYTES_MIN = 64 << 10
_FOLDER_VARIABLE = "SWOOSH_FOLDER"
"""This environment variable tells a command the path of its workspace."""
_TRACKED_COMMAND_PIDS: ContextVar[set[int]] = ContextVar("tracked")


@contextmanager
def track_command_pids() -> Iterator[set[int]]:
    """Track the commands that are started inside the ``with`` block.

    Yield a set that always holds the process ids of those still running.

    The set includes the commands of asyncio tasks that the block has started.
    """
    token = _TRACKED_COMMAND_PIDS.set(commands := set[int]())
    try:
        yield commands
    finally:
        _TRACKED_COMMAND_PIDS.reset(token)


class CommandOutputFile:
    """Represents the file that receives everything that a command prints.

    The constructor empties the file unless ``append`` is set. ``on_line`` receives each line while the command runs,
    cut off after ``LINE_BYTES_MAX``. If lines come faster than ``on_line`` handles them, some lines are skipped, but
    never those in the last ``END_BYTES``.

    Raises:
        OSError: The file cannot be created.
    """

    def __init__(self, path: Path, on_line: Callable[[str], None] | None = None, *, append: bool = False) -> None:
        self.path = path
        self.on_line = on_line
        self.secrets: Sequence[str] = ()
        """Those of the command that writes here. Only the file itself has them."""
        path.parent.mkdir(parents=True, exist_ok=True)
        with path.open("a+b" if append else "w+b") as file:
            if file.tell() and os.pread(file.fileno(), 1, file.tell() - 1) != b"\n":
                file.write(b"\n")
            self._start = file.tell()

    def read_sanitized_tail(self, lines: int = LINES, chars: int = CHARS) -> str:
        """Return the last lines of the command's output so far, with secrets and control characters removed."""
        return sanitize_last_lines(self.read_raw_tail(max(chars, _TAIL_BYTES)), lines, chars)

    def read_raw_tail(self, size: int = _TAIL_BYTES) -> str:
        """Return the last ``size`` bytes of the command's output. Only its known secrets are redacted.

        Start at the beginning of a line if possible.
        """
        with suppress(FileNotFoundError), self.path.open("rb") as file:
            end = file.seek(0, os.SEEK_END)
            first = self._start if self._start <= end else 0  # the file may have been shortened
            start = file.seek(max(end - size, first))
            data = file.read(size)
            whole = data.partition(b"\n")[2] if start > first else data
            return self.decode(whole if whole.strip() else data)
        return ""

    def decode(self, data: bytes) -> str:
        """Return a part of the output as text, without the command's secrets."""
        return redact_known_secrets(data.decode(errors="replace"), self.secrets)


class CommandPipes:
    """Provides a pipe to one command's standard input.

    Lines can be sent before and while the command runs, without blocking.

    With ``on_line``, the command's standard output is a pipe too. ``on_line`` then gets each line whole and at once,
    and never mixed with the standard error. A line-based protocol requires that. Each line is also copied to the
    command's ``CommandOutputFile``.
    """

    def __init__(self, on_line: Callable[[bytes], None] | None = None) -> None:
        self.is_open = True
        """Whether more lines can be sent."""
        self._on_line = on_line
        self._unsent = bytearray()
        self._line = bytearray()
        self._input: int | None = None

    def send(self, line: str) -> None:
        """Queue ``line`` for the command's standard input. Drop the line if that input is closed."""
        if self.is_open:
            self._unsent += line.encode(errors="replace") + b"\n"
            self._write_queued_input()

    def close(self) -> None:
        """Close the command's input once all queued lines have been written."""
        self.is_open = False
        self._write_queued_input()

    @contextmanager
    def open_pipes(self, log: int) -> Iterator[tuple[int, int]]:
        """Open the pipes, and yield the file descriptors for the command's standard input and output.

        ``log`` is the descriptor of the command's ``CommandOutputFile``.
        """
        loop = asyncio.get_running_loop()
        with ExitStack() as stack:
            stdin, self._input = os.pipe()
            stack.callback(os.close, stdin)  # while this end is open here, writing to the other one cannot fail
            stack.callback(self._close_input_pipe)
            os.set_blocking(self._input, False)
            self._write_queued_input()
            stdout = log
            if self._on_line:
                source, stdout = os.pipe()
                stack.callback(os.close, source)
                stack.callback(os.close, stdout)
                os.set_blocking(source, False)
                stack.callback(self._read_remaining_output, source, log)
                loop.add_reader(source, self._read_output_lines, source, log)
                stack.callback(loop.remove_reader, source)
            yield stdin, stdout

    def _write_queued_input(self) -> None:
        if self._input is None:
            return
        loop = asyncio.get_running_loop()
        with suppress(BlockingIOError):
            del self._unsent[: os.write(self._input, self._unsent)]
        if self._unsent:
            loop.add_writer(self._input, self._write_queued_input)
        elif self.is_open:
            loop.remove_writer(self._input)
        else:
            self._close_input_pipe()

    def _close_input_pipe(self) -> None:
        if self._input is not None:
            asyncio.get_running_loop().remove_writer(self._input)
            os.close(self._input)
        self.is_open = False
        self._input = None

    def _read_output_lines(self, source: int, log: int, size: int = _PIPE_BYTES) -> None:
        with suppress(BlockingIOError):
            *ends, rest = os.read(source, size).split(b"\n")
            for end in ends:
                self._line += end
                self._log_and_forward_line(log)
            self._line += rest
            if len(self._line) > PIPED_LINE_BYTES_MAX:
                self._log_and_forward_line(log)

    def _read_remaining_output(self, source: int, log: int) -> None:
        self._read_output_lines(source, log, LINE_BYTES_MAX)  # no pipe holds more
        if self._line:
            self._log_and_forward_line(log)

    def _log_and_forward_line(self, log: int) -> None:
        line = bytes(self._line)
        self._line = bytearray()
        with suppress(OSError):  # ``run_command`` notices a full disk
            os.write(log, line + b"\n")
        if self._on_line:
            self._on_line(line)


class _OutputReader:
    """Reads an ``CommandOutputFile`` while one command appends to it, and keeps the file from filling the disk."""

    def __init__(self, output: CommandOutputFile, descriptor: int) -> None:
        self._output = output
        self._file = descriptor
        self._size = self._position = os.fstat(descriptor).st_size
        self._line: bytes | None = b""
        """The start of an unfinished line, or None if that start was skipped."""
        self._freed = HEAD_BYTES
        """The disk space between ``HEAD_BYTES`` and this offset has been freed."""

    @property
    def has_unread_output(self) -> bool:
        """Return whether the command's output file has output that has not been read yet."""
        return self._position < self._size

    def poll_for_new_output(self) -> bool:
        """Read some of the command's new output. Return whether the command has printed anything since the last
        poll.
        """
        before = self._size
        self._size = os.fstat(self._file).st_size
        if self._size < before:  # `echo > /dev/stdout` empties the file
            self._position = 0
            self._line = b""
            self._freed = HEAD_BYTES
        is_new = self._size != before
        self.read()
        if self._size - self._freed > LOG_BYTES_MAX - HEAD_BYTES:
            self._punch_hole_in_middle_of_file()
        return is_new

    def read(self) -> None:
        """Read the next lines of the command's output, and pass them to the callback ``on_line``.

        Read only a small chunk, so as not to block the event loop.
        """
        if self._size - self._position > END_BYTES:
            self._position = self._size - END_BYTES
            self._line = None
        data = os.pread(self._file, min(_READ_BYTES, self._size - self._position), self._position)
        self._position = self._position + len(data) if data else self._size
        if self._output.on_line is None:
            return
        *ends, rest = data.split(b"\n")
        for end in ends:
            if self._line is not None:
                self._output.on_line(self._output.decode((self._line + end)[:LINE_BYTES_MAX]).removesuffix("\r"))
            self._line = b""
        if self._line is not None and len(self._line) < LINE_BYTES_MAX:
            self._line += rest

    def finish_reading(self) -> None:
        """Finish reading after the command has ended: pass an unfinished last line to ``on_line``, and cut the output
        file down to its size limit.

        If somebody has deleted the output file meanwhile, write the file again.
        """
        if self._line and self._output.on_line:
            self._output.on_line(self._output.decode(self._line[:LINE_BYTES_MAX]))
        if self._freed > HEAD_BYTES:
            self._cut_out_middle_of_file()
        if not exists(self._output.path):
            self._output.path.parent.mkdir(parents=True, exist_ok=True)
            self._output.path.write_bytes(os.pread(self._file, LOG_BYTES_MAX, 0))

    def check_disk_space(self) -> None:
        """Raise ``OSError`` if the disk that holds the command's output file is full.

        Most programs would not notice by themselves that their output is lost.
        """
        disk = os.fstatvfs(self._file)
        free = (disk.f_bavail if os.geteuid() else disk.f_bfree) * disk.f_frsize
        if disk.f_blocks and free < _FREE_BYTES_MIN:
            folder = self._output.path.parent
            raise OSError(errno.ENOSPC, f"the disk with {folder} is full, so output was lost; free some space there")

    def _punch_hole_in_middle_of_file(self) -> None:
        """Free the disk space of the middle of the command's output file by punching a hole into the file.

        Unlike truncating the file, punching a hole cannot lose output that the command appends meanwhile.
        """
        until = self._size - END_BYTES
        until -= until % mmap.ALLOCATIONGRANULARITY
        if system.punch_hole_in_file(self._file, self._freed, until):
            self._freed = until
        else:
            self._cut_out_middle_of_file()

    def _cut_out_middle_of_file(self) -> None:
        start = self._size - END_BYTES
        end = os.pread(self._file, LOG_BYTES_MAX, start)
        os.ftruncate(self._file, HEAD_BYTES)
        os.write(self._file, OMITTED_OUTPUT_NOTICE + end)
        removed_bytes = start - HEAD_BYTES - len(OMITTED_OUTPUT_NOTICE)
        self._size -= removed_bytes
        self._position -= removed_bytes


async def run_command(
    command: PreparedCommand,
    *,
    output: CommandOutputFile,
    seconds: float,
    clock: Clock,
    stdin: Path | CommandPipes | None = None,
    silence: float | None = None,
    pass_fds: Sequence[int] = (),
    is_hopeless: Callable[[], bool] = lambda: False,
    is_waiting: Callable[[], bool] = lambda: False,
) -> CommandExit:
    """Run ``command`` until it ends, has run for ``seconds``, or has printed nothing for ``silence`` seconds.

    The command inherits the file descriptors ``pass_fds``. Once ``is_hopeless`` returns True, the command is stopped,
    and counts as having ended with exit code 1. While ``is_waiting`` returns True, the command is waiting for a person
    and does not count as silent. After such a wait, the time limit is extended by the length of the wait. Cancelling
    this call stops the command too.

    Raises:
        OSError: The command could not be started, or the disk is full.
    """
    output.secrets = command.secrets
    with (
        output.path.open("a+b", buffering=0) as log,
        stop_tree_if_parent_dies(command.folder, pass_fds) as watchdog,
        ExitStack() as streams,
    ):
        if isinstance(stdin, CommandPipes):
            source, sink = streams.enter_context(stdin.open_pipes(log.fileno()))
        else:
            source, sink = streams.enter_context((stdin or Path(os.devnull)).open("rb")).fileno(), log.fileno()
        reader = _OutputReader(output, log.fileno())
        reader.check_disk_space()
        environment = {
            **command.environment,
            _FOLDER_VARIABLE: str(command.folder),
            WATCHDOG_MARK_VARIABLE: watchdog.mark,
        }
        process = await ChildProcess(
            command.arguments,
            folder=command.folder,
            environment=environment,
            stdin=source,
            stdout=sink,
            stderr=log,
            pass_fds=pass_fds,
        ).start()
        ended = asyncio.ensure_future(process.wait())
        tracked = _TRACKED_COMMAND_PIDS.get(set[int]())
        try:
            tracked.add(process.pid)
            watchdog.watch_child(process.pid)
            result = await _wait_for_exit(ended, reader, clock, seconds, silence, is_hopeless, is_waiting)
        finally:
            tracked.discard(process.pid)
            await _stop_process_tree(ProcessTree(process.pid, command.folder, watchdog.mark), ended, clock)
            streams.close()
            reader.poll_for_new_output()
            while reader.has_unread_output:
                await clock.sleep(0)
                reader.read()
            reader.finish_reading()
        reader.check_disk_space()
        return result


async def _wait_for_exit(
    ended: asyncio.Future[int],
    reader: _OutputReader,
    clock: Clock,
    seconds: float,
    silence: float | None,
    is_hopeless: Callable[[], bool],
    is_waiting: Callable[[], bool],
) -> CommandExit:
    """Wait until the command has ended or has to be stopped."""
    run_seconds = last_output = waited = 0.0
    polled_at = clock.monotonic()
    while True:
        pause = BUSY_POLL_SECONDS if reader.has_unread_output else POLL_SECONDS
        has_ended = await wait_for_future_or_deadline(clock, clock.monotonic() + pause, ended)
        before = polled_at
        polled_at = clock.monotonic()
        elapsed = polled_at - before if polled_at - before < FROZEN_POLL_GAP_SECONDS else pause
        run_seconds += elapsed
        if has_ended:
            return CommandExit(
                CommandEndCause.SIGNAL if ended.result() < 0 else CommandEndCause.EXITED,
                abs(ended.result()),
                run_seconds,
            )
        if reader.poll_for_new_output():
            last_output = run_seconds
        if is_waiting():
            last_output = run_seconds
            waited = waited + elapsed
        else:
            seconds = seconds + waited
            waited = 0.0
        reader.check_disk_space()
        if is_hopeless():
            return CommandExit(CommandEndCause.EXITED, 1, run_seconds)
        if run_seconds >= seconds:
            return CommandExit(CommandEndCause.TIMEOUT, signal.SIGTERM, run_seconds)
        if silence is not None and run_seconds - last_output >= silence:
            return CommandExit(CommandEndCause.SILENCE, signal.SIGTERM, run_seconds)


async def _stop_process_tree(tree: ProcessTree, ended: asyncio.Future[int], clock: Clock) -> None:
    """Stop the remaining processes of a command: first with SIGTERM, and after a grace period with SIGKILL."""
    if tree.signal_all_processes(signal.SIGTERM):
        try:
            await wait_for_future_or_deadline(clock, clock.monotonic() + KILL_GRACE_SECONDS, ended)
        finally:
            tree.signal_all_processes(signal.SIGKILL)
            await ended  # also if the grace period was cancelled, so that no process outlives this call
    await ended
