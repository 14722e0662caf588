"""Notices that the installation from which a node runs can no longer start a process.

An upgrade of the system may replace Python or a library under a running node. The node then works on until its next
restart, and fails there. Only a new process shows that for certain. But such a process costs a second of CPU time, so
it is started only after a file that the node has loaded has changed.
"""

import asyncio
import os
import sys
from collections.abc import Sequence

from cluster.runtime.children import ChildProcess, StdioTarget, build_swoosh_command
from cluster.runtime.clock import Clock

POLL_SECONDS = 60.0
"""Each check reads the status of over a thousand files. It also repeats a failed start, which may have met an upgrade
that was still going on."""
_REASON_CHARS = 200

_FileIdentity = tuple[int, int, int]
"""Holds a file's inode, size and time of modification."""


class InstallationWatch:
    """Runs ``command`` whenever one of ``files`` has changed. ``problem`` says why the last run has failed."""

    def __init__(self, command: Sequence[str], files: Sequence[str], clock: Clock) -> None:
        self._command = command
        self._files = files
        self._clock = clock
        self._checked_files = self._identify_files()
        self.problem: str | None = None

    async def run(self) -> None:
        """Watch until the task is cancelled."""
        while True:
            await self._clock.sleep(POLL_SECONDS)
            await self.check()

    async def check(self) -> None:
        """Update ``problem``."""
        files = await asyncio.to_thread(self._identify_files)
        if files == self._checked_files and self.problem is None:
            return
        self._checked_files = files
        failure = await self._try_to_start()
        self.problem = failure and (
            f"its installation can no longer start a process ({failure}), so it would not survive a restart; "
            "run the cluster's `apply`, or install SWOOSH again"
        )

    def _identify_files(self) -> dict[str, _FileIdentity]:
        found = {}
        for file in self._files:
            try:
                status = os.stat(file)  # this is several times as fast as pathlib
            except OSError:
                continue
            found[file] = (status.st_ino, status.st_size, status.st_mtime_ns)
        return found

    async def _try_to_start(self) -> str | None:
        """Return why the command fails, or None if it succeeds."""
        try:
            done = await ChildProcess(self._command, stderr=StdioTarget.PIPE).run()
        except OSError as error:
            return f"{self._command[0]}: {error.strerror}"
        if done.returncode == 0:
            return None
        last_line = done.stderr.decode(errors="replace").strip().rpartition("\n")[2]
        return last_line[:_REASON_CHARS] or f"exit code {done.returncode}"


def watch_own_installation(clock: Clock) -> InstallationWatch:
    """Return a watch of this process's Python, and of the modules that it has loaded so far."""
    modules = (getattr(module, "__dict__", {}).get("__file__") for module in list(sys.modules.values()))
    command = build_swoosh_command("serve", "--help")
    python = command[0]
    return InstallationWatch(command, [python, *filter(None, modules)], clock)
