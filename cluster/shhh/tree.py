"""Scans files for secrets, as an ingestion worker does before content is validated.

This is the only module of the package that reads files. Locations are ``path:line`` below the root, so that two
checkouts of the same content give the same findings. Git's own folder is skipped. A file that is not UTF-8 is read as
Latin-1, in which an ASCII secret is unchanged.
"""

import os
import re
import stat
from collections.abc import Iterator
from pathlib import Path

from cluster.runtime.paths import is_file
from cluster.shhh.scanner import Scanner, SecretFinding

FILE_BYTES_MAX = 32 << 20
_SKIPPED_FOLDER_NAME = ".git"
_UTF16_ASCII_REGEX = re.compile(rb"(?:[\t\n\r -~]\0){8,}|(?:\0[\t\n\r -~]){8,}")
"""Matches ASCII text that is encoded as UTF-16, in either byte order."""


class FileNotScannedError(Exception):
    """Reports that a file could not be scanned for secrets, so it is unknown whether the content has any."""


def iter_files_to_scan(root: Path) -> Iterator[tuple[Path, str]]:
    """Yield the path and the relative name of each file to scan, sorted by name.

    ``root`` is a directory or a single file.

    Symbolic links are not followed, because a link's target is either outside ``root`` or is scanned under its own
    name.

    Raises:
        FileNotScannedError: a folder cannot be read.
    """
    for path in [root] if is_file(root) else sorted(_walk_files(root)):
        name = path.name if path == root else path.relative_to(root).as_posix()
        try:
            if stat.S_ISREG(path.lstat().st_mode):
                yield path, name
        except OSError as error:
            raise FileNotScannedError(f"{name}: {error.strerror}") from None


def _walk_files(root: Path) -> Iterator[Path]:
    def fail(error: OSError) -> None:
        raise FileNotScannedError(f"{error.filename}: {error.strerror}")

    for folder, folders, names in os.walk(root, onerror=fail):
        folders[:] = [each for each in folders if each != _SKIPPED_FOLDER_NAME]
        yield from (Path(folder, name) for name in names)


def scan(scanner: Scanner, root: Path) -> Iterator[SecretFinding]:
    """Scan a file or a directory, and yield the policy's findings.

    Raises:
        FileNotScannedError: a file or folder cannot be read, or a file is too large.
    """
    for path, name in iter_files_to_scan(root):
        yield from scanner.scan_lines(_read_file_text(path, name), name)


def decode_for_scanning(data: bytes) -> str:
    """Decode a file's content for scanning.

    ASCII text in UTF-16 is recognised anywhere, with or without a byte order mark.
    """
    data = _UTF16_ASCII_REGEX.sub(lambda letters: letters[0].replace(b"\0", b""), data)
    try:
        return data.decode("utf-8")
    except UnicodeDecodeError:
        return data.decode("latin-1")


def _read_file_text(path: Path, name: str) -> str:
    try:
        if path.stat().st_size > FILE_BYTES_MAX:
            raise FileNotScannedError(f"{name}: more than {FILE_BYTES_MAX} bytes")
        data = path.read_bytes()
    except OSError as error:
        raise FileNotScannedError(f"{name}: {error.strerror or error}") from None
    return decode_for_scanning(data)
