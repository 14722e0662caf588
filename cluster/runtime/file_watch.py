"""``FileWatch``: reloads files that change while a node runs.

Several files may be written one after another, so a reload that fails is tried again. Meanwhile the node keeps the
content that it loaded last.

A node reads its files before it opens its store, and watches them only afterwards. They may change meanwhile, so the
first poll always reloads them.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from pathlib import Path

import structlog

from cluster.runtime.clock import Clock

LOOK_SECONDS = 5.0

_log = structlog.get_logger(__name__)


class FileWatch:
    """Watches some files.

    Args:
        files: returns them; a file may be missing.
        take_up: reloads the files; does nothing if their content is unchanged. Raises an exception whose text says what
            is wrong with them.
        what: a short name for the files in the log, which reports each error once.
    """

    def __init__(
        self, files: Callable[[], Iterable[Path]], take_up: Callable[[], None], clock: Clock, *, what: str
    ) -> None:
        self._files, self._take_up, self._clock, self._what = files, take_up, clock, what
        self._seen: dict[Path, tuple[int, int]] | None = None
        self._reason = ""

    @property
    def trouble(self) -> str | None:
        """Why the changed files cannot be loaded; None once they are corrected or restored."""
        if not self._reason:
            return None
        return f"its {self._what} is not taken, and must be corrected before the next start: {self._reason}"

    async def run(self) -> None:
        """Poll the files until cancelled."""
        while True:
            await self._clock.sleep(LOOK_SECONDS)
            self.look()

    def look(self) -> None:
        """Reload the files if one may have changed."""
        try:
            stamps = self._stamps()
            if stamps != self._seen:
                self._take_up()
        except Exception as error:
            reason = "; ".join(str(error).splitlines()) or type(error).__name__
            if reason != self._reason:
                _log.warning(f"{self._what} not taken", reason=reason)
            self._reason = reason
        else:
            self._seen, self._reason = stamps, ""

    def _stamps(self) -> dict[Path, tuple[int, int]]:
        """The metadata by which a replaced or modified file is noticed."""
        found = {path: path.stat() for path in self._files() if path.exists()}
        return {path: (status.st_mtime_ns, status.st_ino) for path, status in found.items()}
