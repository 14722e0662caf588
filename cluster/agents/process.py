"""Runs an agent's command on one task, and keeps what it prints.

The output goes straight to a file, so it is complete whatever happens to this process, and a command never waits for a
reader. The command has a session of its own: Ctrl-C in a terminal does not reach it, it cannot ask questions there, and
it ends together with everything that it has started in its folder, also servers in sessions of their own.
"""

from __future__ import annotations

import asyncio
import os
import signal
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from cluster.agents.git.command import inherited
from cluster.agents.policy.text import CHARS, LINES, tail
from cluster.runtime.clock import Clock, done_by
from cluster.runtime.process import end_with_parent, working_in

LOOK_SECONDS = 1.0
GRACE_SECONDS = 4.0
LOG_BYTES_MAX = 32 << 20
_FOLDER = "SWOOSH_FOLDER"
"""The variable by which the processes of a command are known."""
_LOOK_BYTES, _TAIL_BYTES = 1 << 20, 16 << 10


class Failed(Exception):
    """The task was not done, for the reason given."""


class Output:
    """The file with all that a command prints. ``show`` receives each new line, if it is wanted."""

    def __init__(self, path: Path, show: Callable[[str], None] | None = None) -> None:
        self.path, self._show, self._shown = path, show, 0
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(b"")

    def last(self, lines: int = LINES, chars: int = CHARS) -> str:
        """The last lines so far."""
        self.path.touch()
        return tail(self._from(self.path.stat().st_size - _TAIL_BYTES).decode(errors="replace"), lines, chars)

    @property
    def ending(self) -> str:
        """How the output ends, as the second half of a sentence."""
        last = self.last(3)
        return f"the last output was: {last}" if last else "it printed nothing"

    @property
    def tail(self) -> str:
        """As much of the end as a long answer may take."""
        return self.last(_TAIL_BYTES, _TAIL_BYTES)

    def look(self, *, ended: bool = False) -> None:
        """Show the lines that are new. Of an endless output only the newest part is kept."""
        self.path.touch()  # old files are cleared away, and a command may be silent for long
        if self._show:
            new = self._from(self._shown)
            whole = new if ended or len(new) == _LOOK_BYTES else new[: new.rfind(b"\n") + 1]
            for line in whole.decode(errors="replace").splitlines():
                self._show(line)
            self._shown += len(whole)
        if self.path.stat().st_size > LOG_BYTES_MAX:
            os.truncate(self.path, 0)
            self._shown = 0

    def _from(self, position: int) -> bytes:
        with self.path.open("rb") as file:
            file.seek(max(position, 0))
            return file.read(_LOOK_BYTES)


async def run(
    command: Sequence[str],
    folder: Path,
    *,
    text: Path,
    variables: Mapping[str, str],
    output: Output,
    seconds: float,
    clock: Clock,
    held: Sequence[int] = (),
) -> int:
    """Run a command in ``folder`` until it ends, and return its exit code. The file ``text`` is its standard input.

    It inherits the file descriptors ``held``. If this is cancelled, the command is stopped.

    Raises:
        Failed: it took longer than ``seconds``, and was stopped.
    """
    with text.open("rb") as said, output.path.open("ab") as log:
        here = {"GIT_CEILING_DIRECTORIES": str(folder.parent), _FOLDER: str(folder)}
        process = await asyncio.create_subprocess_exec(
            *command, cwd=folder, env={**inherited(), **variables, **here}, start_new_session=True,
            pass_fds=held, stdin=said, stdout=log, stderr=log, preexec_fn=_end_with_agent,
        )  # fmt: skip
    ended, limit = asyncio.ensure_future(process.wait()), clock.monotonic() + seconds
    try:
        while not await done_by(clock, min(limit, clock.monotonic() + LOOK_SECONDS), ended):
            output.look()
            if clock.monotonic() >= limit:
                raise Failed(f"it was stopped after {_duration(seconds)}; {output.ending}")
        return ended.result()
    finally:
        _signal(process.pid, folder, signal.SIGTERM)
        try:
            await done_by(clock, clock.monotonic() + GRACE_SECONDS, ended)
        finally:
            _signal(process.pid, folder, signal.SIGKILL)
        await ended
        output.look(ended=True)


def _end_with_agent() -> None:
    """Runs in the child: if this process is killed, nobody else would end the command."""
    end_with_parent(signal.SIGTERM)


def _signal(group: int, folder: Path, number: signal.Signals) -> None:
    with suppress(ProcessLookupError, PermissionError):  # all of them have ended
        os.killpg(group, number)
    for process in working_in(folder, f"{_FOLDER}={folder}"):
        with suppress(ProcessLookupError, PermissionError):
            os.kill(process, number)


def _duration(seconds: float) -> str:
    return f"{seconds / 60:.0f} minutes" if seconds >= 120 else f"{seconds:g} seconds"
