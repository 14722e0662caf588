"""The files with the output of agents, ``logs/NAME.log``. The board has only their hashes."""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path

from swoosh.hashing import digest_file

BYTES_KEPT = 1 << 30
_BLOCK_BYTES, _CHUNK_BYTES = 4 << 10, 1 << 20


def path_of(logs: Path, name: str) -> Path:
    """Where the transcript of this name is."""
    return logs / f"{name}.log"


def delete_oldest(logs: Path, before: float) -> None:
    """Delete the oldest transcripts until the rest fits into ``BYTES_KEPT``.

    Those that have changed since ``before``, in seconds since 1970, may be in use and stay. Other processes may be
    deleting the same files.
    """
    found, size = list[tuple[float, int, Path]](), 0
    for path in logs.glob("*.log"):
        with suppress(FileNotFoundError):
            about = path.stat()
            found.append((about.st_mtime, max(about.st_size, _BLOCK_BYTES), path))
    for changed, its_size, path in sorted(found, reverse=True):
        size += its_size
        if size > BYTES_KEPT and changed < before:
            path.unlink(missing_ok=True)


def hash_of(path: Path) -> str:
    """The hash of a transcript, ``sha256-…``. One that could not be written counts as empty."""
    with suppress(OSError), path.open("rb") as file:
        return digest_file(iter(lambda: file.read(_CHUNK_BYTES), b""))
    return digest_file(())
