"""Stores the output of checks in files that are named by their hashes. The board has only the hashes.

    .git/swoosh/checks/sha256-….log       what the setup command and the check have printed
    .git/swoosh/checks/sha256-….failed    marks the output of a failed check
    .git/swoosh/checks/running/           the output of commands that have not ended

The sandbox hides this folder. Failed and passed checks have separate limits, so passes never displace a failure.
"""

import os
import shutil
from collections.abc import Iterable, Mapping
from contextlib import suppress
from functools import partial
from pathlib import Path
from tempfile import TemporaryFile

from cluster.local_cluster.home import RepositoryHome
from cluster.runtime.durable import replace_file_atomically
from swoosh.hashing import compute_file_digest

FILES_MAX = 500
BYTES_MAX = 256 << 20
_OUTPUT = ".log"
_FAILED = ".failed"
_CHUNK_BYTES = 1 << 20


def get_check_output_path(home: RepositoryHome, output: str) -> Path:
    """Return the path of the stored check output whose hash is ``output``.

    The file exists only if the check ran on this machine, and its output has not been deleted since.
    """
    return get_check_output_folder(home) / f"{output}{_OUTPUT}"


def get_running_output_path(home: RepositoryHome, name: str) -> Path:
    """Return the path to which a command writes its output while it runs."""
    return get_check_output_folder(home) / "running" / name


def store_check_output(home: RepositoryHome, parts: Mapping[Path, str], *, failed: bool) -> str:
    """Join the output of several commands into one stored file, and return its hash.

    ``parts`` maps each output file to the command that wrote it.

    Raises:
        OSError: the file cannot be written.
    """
    first_part = next(iter(parts))
    with TemporaryFile(dir=first_part.parent) as joined:
        for path, command in parts.items():
            joined.write(f"$ {command}\n".encode())
            with path.open("rb") as part:
                shutil.copyfileobj(part, joined)
            path.unlink()
            joined.seek(-1, os.SEEK_END)
            if joined.read(1) != b"\n":
                joined.write(b"\n")
        joined.seek(0)
        output = compute_file_digest(iter(partial(joined.read, _CHUNK_BYTES), b""))
        file = get_check_output_path(home, output)
        if failed:
            file.with_suffix(_FAILED).touch()
        joined.seek(0)
        with replace_file_atomically(file, writer=first_part.name, sync=False) as draft, draft.open("wb") as copy:
            shutil.copyfileobj(joined, copy)
    _delete_old_outputs(get_check_output_folder(home))
    return output


def list_passed_and_failed_output_files(home: RepositoryHome) -> tuple[list[Path], list[Path]]:
    """Return two lists: the stored files of the checks that have passed, and those of the checks that have failed."""
    outputs = list(get_check_output_folder(home).glob(f"*{_OUTPUT}"))
    marks = set(get_check_output_folder(home).glob(f"*{_FAILED}"))
    passes = [each for each in outputs if each.with_suffix(_FAILED) not in marks]
    return passes, [*marks, *(each for each in outputs if each.with_suffix(_FAILED) in marks)]


def get_check_output_folder(home: RepositoryHome) -> Path:
    """Return the folder with the output of all checks."""
    return home.folder / "checks"


def _delete_old_outputs(folder: Path) -> None:
    names = set(os.listdir(folder))
    outputs = {name for name in names if name.endswith(_OUTPUT)}
    failures = {name for name in outputs if name.removesuffix(_OUTPUT) + _FAILED in names}
    for kind in (failures, outputs - failures):
        for name in _find_files_over_limits(folder, kind):
            (folder / name).unlink(missing_ok=True)
            (folder / name).with_suffix(_FAILED).unlink(missing_ok=True)


def _find_files_over_limits(folder: Path, names: Iterable[str]) -> list[str]:
    """Return the oldest output files that must be deleted to stay within ``FILES_MAX`` and ``BYTES_MAX``.

    Choose them from ``names``, and never return the newest file.
    """
    files = list[tuple[int, int, str]]()
    size = 0
    for name in names:
        with suppress(FileNotFoundError):  # another process has deleted it
            status = os.stat(f"{folder}/{name}")
            files.append((status.st_mtime_ns, status.st_size, name))
    files.sort(reverse=True)
    for count, (_, file_size, _) in enumerate(files):
        size += file_size
        if count and (count >= FILES_MAX or size > BYTES_MAX):
            return [name for _, _, name in files[count:]]
    return []
