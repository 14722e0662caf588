"""Defines the `[archive]` table of `swoosh.toml`, and the provider with which the leader writes to the archive's
folder.
"""

from collections.abc import Awaitable, Iterator
from pathlib import Path

import structlog

from cluster.providers.provider import LeaderTermContext
from cluster.providers.system import OutsideSystemSettings, ProviderContext
from cluster.runtime.clock import Clock
from cluster.runtime.section import NamedFile
from cluster.storage.archive import ArchiveFile, ArchiveFolder

FOLDER_CHECK_INTERVAL_SECONDS = 30.0
FOLDER_UNRESPONSIVE_SECONDS = 30.0

_log = structlog.get_logger(__name__)


class Archiver:
    """Writes records and tasks to the archive's folder before they are removed from the store.

    The archiver runs as a provider, so that a missing folder is reported long before a retention period ends.
    """

    name = "archive"

    def __init__(self, path: str, folder: ArchiveFolder, cluster_id: str) -> None:
        self._path = path
        self._folder = folder
        self._cluster_id = cluster_id
        self.problem: str | None = None
        self._has_failed_to_write = False

    async def run(self, leadership: LeaderTermContext) -> None:
        """Check regularly that the archive's folder exists, until cancelled.

        The checks pause after a failed write until a write succeeds, because they cannot show that a full disk has room
        again.
        """
        self._has_failed_to_write = False
        while True:
            if not self._has_failed_to_write:
                await self._try_folder_operation(self._folder.create_cluster_folder(self._cluster_id), leadership.clock)
            await leadership.clock.sleep(FOLDER_CHECK_INTERVAL_SECONDS)

    async def write(self, file: ArchiveFile, clock: Clock) -> bool:
        """Write a file to the archive. Return whether it is on disk; if not, ``problem`` says why."""
        is_written = await self._try_folder_operation(self._folder.write(self._cluster_id, file), clock)
        self._has_failed_to_write = not is_written
        return is_written

    async def _try_folder_operation(self, operation: Awaitable[None], clock: Clock) -> bool:
        hanging = clock.call_later(
            FOLDER_UNRESPONSIVE_SECONDS, lambda: self._set_problem(f"{self._path} does not answer")
        )
        try:
            await operation
        except FileNotFoundError:
            self._set_problem(f"there is no folder {self._path}; mount its disk, or create it")
        except OSError as error:
            self._set_problem(f"{self._path} cannot be written: {error.strerror or error}")
        else:
            self._set_problem(None)
        finally:
            hanging.cancel()
        return self.problem is None

    def _set_problem(self, problem: str | None) -> None:
        if problem != self.problem:
            _log.warning("archive", folder=self._path, trouble=problem)
        self.problem = problem


class ArchiveSettings(OutsideSystemSettings, frozen=True):
    """Says where records and tasks are archived before they are removed after the retention period.

    The current leader writes to the archive.
    """

    path: NamedFile = ""
    """An existing folder that all nodes share, on another disk than their stores, such as a network file system."""

    def create_providers(self, host: ProviderContext) -> Iterator[Archiver]:
        if self.path:
            yield Archiver(self.path, host.folder(Path(self.path), host.node_id), host.cluster_id)
