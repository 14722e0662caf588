"""Reloads files that change while a node runs.

Several related files may be written one after another, so a reload that fails is tried again. Until a reload succeeds,
the node keeps the content that it loaded last.

A node reads its files before it opens its store, and watches them only afterwards. The files may change in between, so
the first poll always reloads them.
"""

from collections.abc import Callable, Iterable
from pathlib import Path

import structlog

from cluster.runtime.clock import Clock, compute_seconds_to_next_multiple
from cluster.runtime.paths import exists

POLL_INTERVAL_SECONDS = 5.0

_log = structlog.get_logger(__name__)


class FileWatch:
    """Polls some files, and reloads them when they change.

    ``files`` returns the paths, of which some may be missing. ``take_up`` reloads the files, and does nothing if their
    content is unchanged. If the files are invalid, it raises an exception whose text says what is wrong. ``what`` gives
    the files a short name for the log, which reports each error once.
    """

    def __init__(
        self, files: Callable[[], Iterable[Path]], take_up: Callable[[], None], clock: Clock, *, what: str
    ) -> None:
        self._files = files
        self._take_up = take_up
        self._clock = clock
        self._what = what
        self._seen: dict[Path, tuple[int, int]] | None = None
        self._reason = ""

    @property
    def reload_problem(self) -> str | None:
        """Return why the changed files cannot be loaded, or None if the last reload has succeeded."""
        if not self._reason:
            return None
        return f"its {self._what} was not loaded, and must be corrected before the next start: {self._reason}"

    async def run(self) -> None:
        """Poll the files until cancelled."""
        while True:
            await self._clock.sleep(compute_seconds_to_next_multiple(self._clock, POLL_INTERVAL_SECONDS))
            self.reload_if_changed()

    def reload_if_changed(self) -> None:
        """Reload the watched files if any of them may have changed."""
        try:
            stamps = self._stat_files()
            if stamps != self._seen:
                self._take_up()
        except Exception as error:
            reason = "; ".join(str(error).splitlines()) or type(error).__name__
            if reason != self._reason:
                _log.warning(f"{self._what} not taken", reason=reason)
            self._reason = reason
        else:
            self._seen = stamps
            self._reason = ""

    def _stat_files(self) -> dict[Path, tuple[int, int]]:
        """Return each file's modification time and inode, which show whether it was modified or replaced."""
        found = {path: path.stat() for path in self._files() if exists(path)}
        return {path: (status.st_mtime_ns, status.st_ino) for path, status in found.items()}
