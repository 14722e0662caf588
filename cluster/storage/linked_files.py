"""Captures the files of an open RocksDB at one moment, without waiting for the disk.

RocksDB's own checkpoint syncs more than ten times, and rocksdict holds the interpreter's lock meanwhile. On a slow disk
that stops the whole node for many seconds. So we capture what RocksDB would find if its process were killed now, from
which it always recovers. Table files never change, and the MANIFEST and the write-ahead logs only grow. No needed file
is deleted before the MANIFEST records that, so the capture is complete if the MANIFEST has stayed the same meanwhile.
"""

import os
import shutil
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from cluster.runtime.paths import glob


class LinkedFiles(NamedTuple):
    """Describes a capture in ``path``. ``lengths`` has the size that each growing file had at its moment."""

    path: Path
    lengths: dict[str, int]

    def detach_growing_files(self) -> None:
        """Replace the links to files that the store still appends to by copies. This may run in a thread."""
        for name, length in self.lengths.items():
            file = self.path / name
            with file.open("rb") as linked:
                file.unlink()
                with file.open("xb") as copy:
                    shutil.copyfileobj(linked, copy)
                    copy.truncate(length)


def link_store_files(store: Path, path: Path) -> LinkedFiles:
    """Capture ``store`` in the new directory ``path``. Nobody may write rows meanwhile, but compactions may go on."""
    while True:
        path.mkdir()
        name, length = manifest = _measure_manifest(store)
        for pattern in (name, "*.log", "*.sst", "OPTIONS-*[0-9]"):
            for file in glob(store, pattern):
                with suppress(FileNotFoundError):  # it was obsolete, or else the MANIFEST has changed
                    link_or_copy(file, path / file.name)
        if _measure_manifest(store) == manifest:
            (path / "CURRENT").write_text(f"{name}\n", encoding="ascii")
            return LinkedFiles(path, {name: length} | {log.name: log.stat().st_size for log in glob(path, "*.log")})
        shutil.rmtree(path)


def _measure_manifest(store: Path) -> tuple[str, int]:
    """Return the name and size of the MANIFEST in use."""

    def measure() -> tuple[str, int]:
        name = (store / "CURRENT").read_text(encoding="ascii").strip()
        return name, (store / name).stat().st_size

    with suppress(FileNotFoundError):  # RocksDB has just begun another
        return measure()
    return measure()


def link_or_copy(source: Path, target: Path) -> None:
    try:
        os.link(source, target)
    except OSError:  # some file systems have no hard links
        shutil.copyfile(source, target)
