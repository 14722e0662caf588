"""Gives a fetch a temporary git folder, so that it leaves nothing behind unless it succeeds.

Like the git folder of a linked worktree, it shares the clone's settings and refs, and has ``refs/worktree/`` to itself.
It also has its own objects. So the remains of a broken fetch are never confused with a pack that another git writes.
"""

import os
import shutil
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory

from cluster.runtime.file_locks import is_file_locked_exclusively, wait_for_file_lock
from cluster.runtime.paths import exists

_NAME_PREFIX = "tmp_swoosh-fetch-"


@dataclass(frozen=True, slots=True)
class FetchFolder:
    """Is the temporary git folder ``path``, which lies in the clone's folder of objects."""

    path: Path

    @property
    def variables(self) -> dict[str, str]:
        """Return the variables that make git use this folder."""
        return {"GIT_DIR": str(self.path), "GIT_OBJECT_DIRECTORY": str(self.path / "objects")}

    def list_received_files(self) -> list[Path]:
        """List the packs and loose objects, whole or not, that the fetch has written so far."""
        return [*self.path.glob("objects/??/*"), *self.path.glob("objects/pack/*")]

    def move_objects_to_clone(self) -> None:
        """Move the objects of a finished fetch. A pack's index comes last, because git then uses the pack."""
        for file in sorted(self.list_received_files(), key=lambda each: each.suffix == ".idx"):
            folder = self.path.parent / file.parent.name
            with suppress(FileExistsError):
                folder.mkdir()
                shutil.copymode(self.path.parent, folder)  # several users may share the clone
            if not exists(folder / file.name):
                file.rename(folder / file.name)


@contextmanager
def create_fetch_folder(git_folder: Path) -> Iterator[FetchFolder]:
    """Yield a folder for one fetch, and remove it afterwards. First remove those of processes that were killed."""
    objects = git_folder / "objects"
    for each in objects.glob(f"{_NAME_PREFIX}*"):
        with suppress(OSError):
            if exists(each / "HEAD") and not is_file_locked_exclusively(each / "lock"):
                shutil.rmtree(each)
    with TemporaryDirectory(prefix=_NAME_PREFIX, dir=objects, ignore_cleanup_errors=True) as name:
        path = Path(name)
        lock = wait_for_file_lock(path / "lock")  # before HEAD is written, so that nobody takes it for abandoned
        try:
            for folder in "objects/info", "objects/pack", "reftable":
                (path / folder).mkdir(parents=True)
            (path / "objects/info/alternates").write_text("../..\n")
            (path / "commondir").write_bytes(os.fsencode(git_folder))
            (path / "HEAD").write_text("ref: refs/worktree/none\n")
            yield FetchFolder(path)
        finally:
            os.close(lock)
