"""Names and deletes the two files of a transcript, which are always deleted together.

``logs/NAME.log`` has the raw output of the agent's program, byte for byte; the board records the hash of that output.
``logs/NAME.jsonl`` has the entries that people read.
"""

from contextlib import suppress
from pathlib import Path

from swoosh.hashing import compute_file_digest

TRANSCRIPTS_TOTAL_BYTES_MAX = 1 << 30
_BLOCK_BYTES = 4 << 10
_CHUNK_BYTES = 1 << 20
_NAME_BYTES_MAX = 240


def build_transcript_name(task: str, attempt: int, reviewer: str | None = None) -> str:
    """Build the name of the transcript of an attempt at a task.

    If ``reviewer`` is given, build the name of the transcript of that agent's review of the attempt instead.
    """
    return f"{task}.{attempt}.{reviewer}" if reviewer else f"{task}.{attempt}"


def is_valid_transcript_name(name: str) -> bool:
    """Return whether ``name``, which comes from a request, is a valid transcript name.

    A valid name cannot lead to files outside the folder of transcripts.
    """
    return "/" not in name and name.isprintable() and len(name.encode()) <= _NAME_BYTES_MAX


def find_latest_transcript_attempt(logs: Path, task: str) -> int:
    """Return the number of the latest attempt at ``task`` that has a transcript in the folder ``logs``.

    Return 0 if no attempt has one.
    """
    names = (path.stem.rpartition(".") for path in logs.glob("*.log"))
    return max((int(number) for name, _, number in names if name == task and number.isdecimal()), default=0)


def get_raw_output_path(logs: Path, name: str) -> Path:
    """Return the path of the raw output of the transcript with this name."""
    return logs / f"{name}.log"


def get_entries_file_path(output: Path) -> Path:
    """Return the path of the file with a transcript's readable entries.

    ``output`` is the path of the transcript's raw output.
    """
    return output.with_suffix(".jsonl")


def delete_oldest_transcripts(logs: Path, before: float) -> None:
    """Delete the oldest transcripts in ``logs`` until the remaining ones fit into ``TRANSCRIPTS_TOTAL_BYTES_MAX``.

    Keep transcripts that have changed since the Unix time ``before``, because they may be in use. Other processes may
    be deleting the same files.
    """
    found = list[tuple[float, int, Path]]()
    size = 0
    for path in logs.glob("*.log"):
        changed = 0.0
        its_size = 0
        for each in (path, get_entries_file_path(path)):
            with suppress(FileNotFoundError):
                about = each.stat()
                changed = max(changed, about.st_mtime)
                its_size = its_size + max(about.st_size, _BLOCK_BYTES)
        found.append((changed, its_size, path))
    for changed, its_size, path in sorted(found, reverse=True):
        size += its_size
        if size > TRANSCRIPTS_TOTAL_BYTES_MAX and changed < before:
            get_entries_file_path(path).unlink(missing_ok=True)
            path.unlink(missing_ok=True)


def hash_raw_output(path: Path) -> str:
    """Return the hash of a transcript's raw output, ``sha256-…``. Output that could not be written counts as empty."""
    with suppress(OSError), path.open("rb") as file:
        return compute_file_digest(iter(lambda: file.read(_CHUNK_BYTES), b""))
    return compute_file_digest(())
