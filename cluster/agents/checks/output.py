"""The output of checks, in files that are named by their hashes. The board has only the hashes.

    .git/swoosh/checks/sha256-….log       what the setup command and the check have printed
    .git/swoosh/checks/sha256-….failed    marks that of a failure
    .git/swoosh/checks/running/           the output of commands that have not ended

The sandbox hides this folder. Failures and passes each have their own limit, so many passes never push out a failure.
"""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterable, Mapping
from contextlib import suppress
from functools import partial
from pathlib import Path

from cluster.agents.home import Home
from swoosh.hashing import digest_file

FILES_KEPT, BYTES_KEPT = 500, 256 << 20
_OUTPUT, _FAILED = ".log", ".failed"
_CHUNK_BYTES = 1 << 20


def output_file(home: Home, output: str) -> Path:
    """Where the output with this hash is, if its check ran on this machine and it has not been deleted since."""
    return folder_of(home) / f"{output}{_OUTPUT}"


def running_file(home: Home, name: str) -> Path:
    """Where a command writes its output while it runs."""
    return folder_of(home) / "running" / name


def keep_output(home: Home, parts: Mapping[Path, str], *, failed: bool) -> str:
    """Join the output of commands, {running file: command}, into one file, and return its hash.

    Raises:
        OSError: it cannot be written.
    """
    draft = Path(f"{next(iter(parts))}.joined")
    with draft.open("w+b") as joined:
        for path, command in parts.items():
            joined.write(f"$ {command}\n".encode())
            with path.open("rb") as part:
                shutil.copyfileobj(part, joined)
            path.unlink()
            joined.seek(-1, os.SEEK_END)
            if joined.read(1) != b"\n":
                joined.write(b"\n")
        joined.seek(0)
        output = digest_file(iter(partial(joined.read, _CHUNK_BYTES), b""))
    file = output_file(home, output)
    if failed:
        file.with_suffix(_FAILED).touch()
    draft.replace(file)
    _delete_old(folder_of(home))
    return output


def kept_files(home: Home) -> tuple[list[Path], list[Path]]:
    """The files of the checks that have passed, and of those that have failed."""
    outputs = list(folder_of(home).glob(f"*{_OUTPUT}"))
    marks = set(folder_of(home).glob(f"*{_FAILED}"))
    passes = [each for each in outputs if each.with_suffix(_FAILED) not in marks]
    return passes, [*marks, *(each for each in outputs if each.with_suffix(_FAILED) in marks)]


def folder_of(home: Home) -> Path:
    """The folder with all output."""
    return home.folder / "checks"


def _delete_old(folder: Path) -> None:
    names = set(os.listdir(folder))
    outputs = {name for name in names if name.endswith(_OUTPUT)}
    failures = {name for name in outputs if name.removesuffix(_OUTPUT) + _FAILED in names}
    for kind in (failures, outputs - failures):
        for name in _beyond_limits(folder, kind):
            (folder / name).unlink(missing_ok=True)
            (folder / name).with_suffix(_FAILED).unlink(missing_ok=True)


def _beyond_limits(folder: Path, names: Iterable[str]) -> list[str]:
    """The oldest files, without which the rest is within the limits. The newest one always stays."""
    found, size = list[tuple[int, int, str]](), 0
    for name in names:
        with suppress(FileNotFoundError):  # another process has deleted it
            about = os.stat(f"{folder}/{name}")
            found.append((about.st_mtime_ns, about.st_size, name))
    found.sort(reverse=True)
    for count, (_, its_size, _) in enumerate(found):
        size += its_size
        if count and (count >= FILES_KEPT or size > BYTES_KEPT):
            return [name for _, _, name in found[count:]]
    return []
