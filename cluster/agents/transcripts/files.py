"""The two files of a transcript, which are deleted together.

``logs/NAME.log`` has what the agent's program printed, byte for byte; the board has its hash. ``logs/NAME.jsonl`` has
the entries that people read.
"""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path

from swoosh.hashing import digest_file

BYTES_KEPT = 1 << 30
_BLOCK_BYTES, _CHUNK_BYTES, _NAME_BYTES_MAX = 4 << 10, 1 << 20, 240


def name_of(task: str, attempt: int, reviewer: str | None = None) -> str:
    """The name of the transcript of an attempt, or of a reviewer's review of what that attempt has submitted."""
    return f"{task}.{attempt}.{reviewer}" if reviewer else f"{task}.{attempt}"


def is_valid(name: str) -> bool:
    """Whether a name from a request can be that of a transcript. Its files are then inside the folder."""
    return "/" not in name and name.isprintable() and len(name.encode()) <= _NAME_BYTES_MAX


def latest_attempt(logs: Path, task: str) -> int:
    """The highest number of an attempt at this task that has a transcript here; 0 if none has."""
    names = (path.stem.rpartition(".") for path in logs.glob("*.log"))
    return max((int(number) for name, _, number in names if name == task and number.isdecimal()), default=0)


def path_of(logs: Path, name: str) -> Path:
    """Where the raw output of the transcript of this name is."""
    return logs / f"{name}.log"


def entries_beside(output: Path) -> Path:
    """The file with the entries that belong to this raw output."""
    return output.with_suffix(".jsonl")


def delete_oldest(logs: Path, before: float) -> None:
    """Delete the oldest transcripts until the rest fits into ``BYTES_KEPT``.

    Those that have changed since ``before``, in seconds since 1970, may be in use and stay. Other processes may be
    deleting the same files.
    """
    found, size = list[tuple[float, int, Path]](), 0
    for path in logs.glob("*.log"):
        changed, its_size = 0.0, 0
        for each in (path, entries_beside(path)):
            with suppress(FileNotFoundError):
                about = each.stat()
                changed, its_size = max(changed, about.st_mtime), its_size + max(about.st_size, _BLOCK_BYTES)
        found.append((changed, its_size, path))
    for changed, its_size, path in sorted(found, reverse=True):
        size += its_size
        if size > BYTES_KEPT and changed < before:
            entries_beside(path).unlink(missing_ok=True)
            path.unlink(missing_ok=True)


def hash_of(path: Path) -> str:
    """The hash of a transcript's raw output, ``sha256-…``. One that could not be written counts as empty."""
    with suppress(OSError), path.open("rb") as file:
        return digest_file(iter(lambda: file.read(_CHUNK_BYTES), b""))
    return digest_file(())
