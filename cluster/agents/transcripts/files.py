"""Names and deletes the two files of a transcript, which are always deleted together.

``logs/NAME.log`` has the output of the agent's program, byte for byte; the board has its hash. ``logs/NAME.jsonl`` has
the entries that people read.
"""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path

from swoosh.hashing import digest_file

TRANSCRIPT_BYTES_KEPT = 1 << 30
_BLOCK_BYTES, _CHUNK_BYTES, _NAME_BYTES_MAX = 4 << 10, 1 << 20, 240


def build_transcript_name(task: str, attempt: int, reviewer: str | None = None) -> str:
    """Build the name of an attempt's transcript or, with ``reviewer``, that of the review of the attempt's
    submission.
    """
    return f"{task}.{attempt}.{reviewer}" if reviewer else f"{task}.{attempt}"


def is_valid_transcript_name(name: str) -> bool:
    """Return whether a name from a request can be that of a transcript. If so, its files are inside the folder."""
    return "/" not in name and name.isprintable() and len(name.encode()) <= _NAME_BYTES_MAX


def find_latest_transcript_attempt(logs: Path, task: str) -> int:
    """Return the highest number of an attempt at this task that has a transcript here, or 0 if none has."""
    names = (path.stem.rpartition(".") for path in logs.glob("*.log"))
    return max((int(number) for name, _, number in names if name == task and number.isdecimal()), default=0)


def get_raw_output_path(logs: Path, name: str) -> Path:
    """Return the path of the raw output of the transcript with this name."""
    return logs / f"{name}.log"


def get_entries_path(output: Path) -> Path:
    """Return the path of the file with the entries that belong to this raw output."""
    return output.with_suffix(".jsonl")


def delete_oldest_transcripts(logs: Path, before: float) -> None:
    """Delete the oldest transcripts until the rest fits into ``TRANSCRIPT_BYTES_KEPT``.

    Those that have changed since ``before``, in seconds since 1970, may be in use and are kept. Other processes may be
    deleting the same files.
    """
    found, size = list[tuple[float, int, Path]](), 0
    for path in logs.glob("*.log"):
        changed, its_size = 0.0, 0
        for each in (path, get_entries_path(path)):
            with suppress(FileNotFoundError):
                about = each.stat()
                changed, its_size = max(changed, about.st_mtime), its_size + max(about.st_size, _BLOCK_BYTES)
        found.append((changed, its_size, path))
    for changed, its_size, path in sorted(found, reverse=True):
        size += its_size
        if size > TRANSCRIPT_BYTES_KEPT and changed < before:
            get_entries_path(path).unlink(missing_ok=True)
            path.unlink(missing_ok=True)


def hash_raw_output(path: Path) -> str:
    """Return the hash of a transcript's raw output, ``sha256-…``. Output that could not be written counts as empty."""
    with suppress(OSError), path.open("rb") as file:
        return digest_file(iter(lambda: file.read(_CHUNK_BYTES), b""))
    return digest_file(())
