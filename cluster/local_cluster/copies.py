"""Detects whether a repository is a copy, such as one made by `cp -a` or a backup restored beside the original.

A copy has the original's keys and the address of its cluster. So the file ``.git/swoosh/identity`` records the path of
its folder. A folder that is now at another path is a copy if the original is still on this machine. Otherwise it has
been moved.
"""

import json
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from cluster.local_cluster.home import RepositoryHome, list_known_repository_folders
from cluster.runtime.durable import replace_file_atomically
from cluster.runtime.paths import exists
from swoosh.client import ClientError

_IDENTITY_FILE = "identity"


class FolderIdentity(NamedTuple):
    """Holds the paths at which a ``.git/swoosh`` folder was first and last used.

    Moving the repository does not change the first path.
    """

    first_path: str
    last_path: str


class CopiedRepositoryError(ClientError):
    """Reports that the repository is a copy of another.

    It would otherwise act in the original's cluster, with the original's keys and agent names.
    """


def read_folder_identity(home: RepositoryHome) -> FolderIdentity:
    """Return the recorded first and last path of the repository's ``.git/swoosh`` folder.

    If nothing is recorded yet, use the current path for both.
    """
    return _read_identity_file(home.folder) or FolderIdentity(str(home.folder), str(home.folder))


def find_original_repository(home: RepositoryHome) -> Path | None:
    """Return the git folder of the original if this repository is a copy, or else None.

    A repository counts as a copy only as long as it has the same key and cluster address as the original.
    """
    identity = _read_identity_file(home.folder)
    if home.is_workspace or not exists(home.cluster_file) or (identity and identity.last_path == str(home.folder)):
        return None
    folder = home.folder.resolve()
    candidates = [each.resolve() for each in list_known_repository_folders()]
    files = [home.cluster_file.name, "key.pem"]
    if identity:
        candidates.insert(0, Path(identity.last_path))
        candidates = [
            each
            for each in candidates
            if (other_identity := _read_identity_file(each)) and other_identity.first_path == identity.first_path
        ]
    elif folder in candidates:
        return None
    else:  # version 0.7 recorded no identity, but gave each repository a token of its own
        files.append("page-token")
    for other in candidates:
        with suppress(OSError):
            if not other.samefile(folder) and all(
                (other / name).read_bytes() == (folder / name).read_bytes() for name in files
            ):
                return other.parent
    return None


def raise_if_copy_uses_original_cluster(home: RepositoryHome) -> None:
    """Raise ``CopiedRepositoryError`` if the repository is a copy that would use the original's board.

    A copy that has its own nodes is allowed.
    """
    if not exists(home.nodes_folder) and (original := find_original_repository(home)):
        raise CopiedRepositoryError(
            f"{home.git_folder} is a copy of {original}, and would take its tasks. Work in the original, or delete "
            "that if the copy replaces it. To use both, join again here with `swoosh join` or `swoosh up --join`"
        )


def record_folder_identity(home: RepositoryHome, *, is_new: bool = False) -> None:
    """Record the current path of the repository. With ``is_new``, a copy becomes an independent repository."""
    identity = FolderIdentity(str(home.folder) if is_new else read_folder_identity(home).first_path, str(home.folder))
    if identity != _read_identity_file(home.folder):
        with replace_file_atomically(home.folder / _IDENTITY_FILE) as draft:
            draft.write_text(json.dumps(identity._asdict()))  # msgspec would refuse paths that are no UTF-8
    home.add_to_known_repositories()


def _read_identity_file(folder: Path) -> FolderIdentity | None:
    with suppress(OSError, ValueError, TypeError):
        return FolderIdentity(**json.loads((folder / _IDENTITY_FILE).read_bytes()))
    return None
