"""Names the files of a cluster's directory, and writes them so that a crash leaves no half of a change."""

import shutil
import stat
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

import msgspec

from cluster.runtime.durable import replace_file_atomically, sync_directory, sync_tree_to_disk
from cluster.runtime.paths import exists, is_dir
from cluster.security import owners, secret_files

CONFIG_FOLDER = "config"
HELPER_FOLDER = "helper"
BACKUP_FOLDER = "backup"
CONFIG_FILE_NAME = "swoosh.toml"
GENESIS_FILE_NAME = "genesis.json"
LICENSE_FILE_NAME = "license.json"
SHARED_CONFIG_FILE = f"{CONFIG_FOLDER}/{CONFIG_FILE_NAME}"
RECIPIENTS_FILE_NAME = "recipients.txt"
IDENTITY_FILE_NAME = "age.key"
NODE_KEY_FILE_NAME = "node.pem.age"
AUTHORITY_KEY_FILE = "ca.key"
OFFLINE_KEY_FILE = "offline.key"
NEXT_AUTHORITY_FILE = "ca-next.pem"
"""Holds the new certificate authority and its key until `swoosh certs replace-authority` has finished."""
JOURNAL_FILE = ".unfinished-change"
"""Holds all files of a change until each is in its place."""
_PUBLIC_SUFFIXES = (".crt", ".json", ".txt")


@contextmanager
def fill_new_directory(directory: Path) -> Iterator[None]:
    """Create ``directory``, and sync what the block writes into it. If the block fails, delete those files.

    Raise FileExistsError if the directory is not empty.
    """
    directory.mkdir(parents=True, exist_ok=True)
    if any(directory.iterdir()):
        raise FileExistsError(f"{directory} is not empty; a cluster is made in a new directory")
    with empty_on_error(directory):
        write_new_file(directory / ".gitignore", b"*\n")  # keeps the private keys out of git if this is in a checkout
        yield
        sync_tree_to_disk(directory)


@contextmanager
def empty_on_error(directory: Path) -> Iterator[None]:
    """Delete all that is in the new ``directory`` if the block fails."""
    try:
        yield
    except BaseException:
        for path in directory.iterdir():
            (shutil.rmtree if is_dir(path) else Path.unlink)(path)
        raise


def write_new_file(path: Path, data: bytes) -> None:
    """Atomically write a file that holds no secret."""
    with replace_file_atomically(path) as draft:
        draft.write_bytes(data)


def replace_file_keeping_owner(path: Path, data: bytes, *, mode: int = 0o600) -> None:
    """Atomically replace the content of the file ``path`` with ``data``, and sync it to disk.

    If ``path`` is a link, replace the link's target.

    The file keeps its owner, group and mode, so that a node can still read the file after root has replaced it. A new
    file gets ``mode``, and the owner of its directory.
    """
    path = path.resolve()
    with replace_file_atomically(path) as draft:
        draft.unlink(missing_ok=True)
        secret_files.write_private_file(draft, data)
        if exists(path):
            like = path.stat()
            mode = stat.S_IMODE(like.st_mode)
        else:
            like = path.parent.stat()
        owners.copy_ownership(draft, like)
        draft.chmod(mode)


def write_files(directory: Path, files: Mapping[str, bytes | None]) -> None:
    """Write ``files`` in their order, by their paths in ``directory``. A file without content is removed."""
    for name, content in files.items():
        path = directory / name
        is_shared = name.startswith(f"{CONFIG_FOLDER}/")
        for folder in (directory / each for each in reversed(Path(name).parents)):
            if not exists(folder):
                folder.mkdir(mode=0o755 if is_shared else 0o700)
                sync_directory(folder.parent)
        if content is None:
            path.unlink(missing_ok=True)
            sync_directory(path.parent)
        else:
            is_public = is_shared or path.suffix in _PUBLIC_SUFFIXES
            replace_file_keeping_owner(path, content, mode=0o644 if is_public else 0o600)


def write_files_together(directory: Path, files: Mapping[str, bytes | None]) -> None:
    """Do what `write_files` does. After a crash, either nothing has changed or `finish_change` writes the rest."""
    replace_file_keeping_owner(directory / JOURNAL_FILE, msgspec.json.encode(files))
    finish_change(directory)


def finish_change(directory: Path) -> None:
    """Complete the change that `write_files_together` has begun, if there is one."""
    if exists(journal := directory / JOURNAL_FILE):
        write_files(directory, msgspec.json.decode(journal.read_bytes(), type=dict[str, bytes | None]))
        journal.unlink()
        sync_directory(directory)


def place_in_folder(folder: str, files: Mapping[str, bytes]) -> dict[str, bytes]:
    """Return ``files`` with ``folder`` before each name."""
    return {f"{folder}/{name}": content for name, content in files.items()}
