"""The archive as an outside system: its table in `swoosh.toml`, and the leader's writes to its folder."""

from __future__ import annotations

from collections.abc import Awaitable, Iterator
from pathlib import Path

import structlog

from cluster.providers.provider import Leadership
from cluster.providers.system import Host, System
from cluster.runtime.clock import Clock
from cluster.runtime.section import NamedFile
from cluster.storage.archive import File, Folder

PROBE_SECONDS = 30.0
HANGING_SECONDS = 30.0

_log = structlog.get_logger(__name__)


class Archiver:
    """Writes to the archive. It is a provider, so that a missing folder is reported long before a period ends."""

    name = "archive"

    def __init__(self, where: str, folder: Folder, cluster_id: str) -> None:
        self._where, self._folder, self._cluster_id = where, folder, cluster_id
        self.trouble: str | None = None
        self._has_failed_to_write = False

    async def run(self, leadership: Leadership) -> None:
        """Look regularly whether the folder is there. That does not show that a full disk has room again."""
        self._has_failed_to_write = False
        while True:
            if not self._has_failed_to_write:
                await self._succeeds(self._folder.prepare(self._cluster_id), leadership.clock)
            await leadership.clock.sleep(PROBE_SECONDS)

    async def write(self, file: File, clock: Clock) -> bool:
        """Write a file. Returns whether it is on disk; if not, ``trouble`` says why."""
        is_written = await self._succeeds(self._folder.write(self._cluster_id, file), clock)
        self._has_failed_to_write = not is_written
        return is_written

    async def _succeeds(self, work: Awaitable[None], clock: Clock) -> bool:
        hanging = clock.call_later(HANGING_SECONDS, lambda: self._report(f"{self._where} does not answer"))
        try:
            await work
        except FileNotFoundError:
            self._report(f"there is no folder {self._where}; mount its disk, or create it")
        except OSError as error:
            self._report(f"{self._where} cannot be written: {error.strerror or error}")
        else:
            self._report(None)
        finally:
            hanging.cancel()
        return self.trouble is None

    def _report(self, trouble: str | None) -> None:
        if trouble != self.trouble:
            _log.warning("archive", folder=self._where, trouble=trouble)
        self.trouble = trouble


class Archive(System, frozen=True):
    """Where records and tasks are archived before retention removes them. Whichever node leads writes there."""

    path: NamedFile = ""
    """An existing folder that all nodes share, on another disk than their stores, such as a network file system."""

    def providers(self, host: Host) -> Iterator[Archiver]:
        if self.path:
            yield Archiver(self.path, host.folder(Path(self.path), host.node_id), host.cluster_id)
