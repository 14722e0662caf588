"""``FileWatch``: takes up files that were replaced or written while a node runs.

Somebody may write several files one after another, so what cannot be used yet is looked at again. Meanwhile the node
goes on with what it has, whatever is wrong with the new files.

A node reads its files before it opens its store, and watches them only afterwards. They may change meanwhile, so the
first look always reads them.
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
        take_up: uses the files, and does nothing if they hold what is in use. Raises an exception whose text says what
            is wrong with them.
        what: these files, in two words; the log names them so, once for each reason.
    """

    def __init__(
        self, files: Callable[[], Iterable[Path]], take_up: Callable[[], None], clock: Clock, *, what: str
    ) -> None:
        self._files, self._take_up, self._clock, self._what = files, take_up, clock, what
        self._seen: dict[Path, tuple[int, int]] | None = None
        self._reason = ""

    @property
    def trouble(self) -> str | None:
        """What is wrong with the changed files, until they are mended or as they were."""
        if not self._reason:
            return None
        return f"its {self._what} is not taken, but the next start will use it: {self._reason}"

    async def run(self) -> None:
        """Look until cancelled."""
        while True:
            await self._clock.sleep(LOOK_SECONDS)
            self.look()

    def look(self) -> None:
        """Take up the files if one may have changed."""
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
        """What changes in a file when it is replaced or written."""
        found = {path: path.stat() for path in self._files() if path.exists()}
        return {path: (status.st_mtime_ns, status.st_ino) for path, status in found.items()}
