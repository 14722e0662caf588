"""Records the data that SWOOSH needs to save the work in each workspace, even after a crash.

The records are in the user's ``.git/swoosh/workspaces``, which the sandbox hides, so an agent cannot change them. A
record is written before its workspace is created, and is deleted only after its workspace has been deleted.
"""

import json
import os
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

import msgspec

from cluster.agents.interfaces import ResumedWork, SandboxMode
from cluster.local_cluster.home import RepositoryHome
from cluster.runtime.paths import exists
from swoosh.hashing import compute_hex_digest

_LIVE = ".json"
_REMOVING = ".removing"


@dataclass(frozen=True, slots=True)
class AttemptStartState:
    """Records the state of a workspace when its attempt started.

    Attributes:
        tree: the files before the setup command ran: those of the base, and the resumed work.
        set_up: {path: (entry before, entry after)} for each file that the setup command changed. An entry is ``MODE
            OBJECT``, with mode ``000000`` for a missing file.
        known: the commits of the refs that were copied from the user. The agent has made none of their ancestors.
        seconds: when it started, since 1970. Snapshots have this date, so that equal content gives equal commits.
        ignored: the ignored source files that were already there.
    """

    task: str
    resumed: ResumedWork | None
    tree: str
    set_up: dict[str, tuple[str, str]]
    known: tuple[str, ...]
    seconds: int
    ignored: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class WorkspaceSubmissionRecord:
    """Records the ``commit`` that was submitted from a workspace.

    ``head``, ``snapshot`` and ``tree`` describe the saved work from which that commit was made.
    """

    commit: str
    head: str
    snapshot: str
    tree: str


@dataclass(frozen=True, slots=True)
class WorkspaceRecord:
    """Describes one workspace.

    Attributes:
        git_folder: the git folder of the user's repository when the workspace was created.
        agent: the name of its agent on this machine. It is None for a check.
        author: the name in the commits that are made there.
        start: None unless the workspace belongs to an attempt and is ready. Without it, there is nothing to save.
        submitted: the last submission that was published from it.
        name: its name in ``SWOOSH_WORKSPACE``. Workspaces of earlier releases have none.
    """

    path: str
    git_folder: str
    base: str
    sandbox: SandboxMode
    agent: str | None
    author: str
    start: AttemptStartState | None = None
    submitted: WorkspaceSubmissionRecord | None = None
    name: str | None = None

    @property
    def folder(self) -> Path:
        """Return the folder that contains the workspace's files."""
        return Path(self.path)

    @property
    def task(self) -> str | None:
        """Return the id of the task that is worked on in the workspace, or None if no attempt has started there."""
        return self.start.task if self.start else None

    @property
    def scratch(self) -> Path:
        """Return the workspace's scratch folder, which lies beside the workspace and holds temporary files that are
        never saved.
        """
        return Path(f"{self.path}.scratch")

    @property
    def private(self) -> Path:
        """Return the folder beside the workspace that holds the sandbox's home folder and the agent's state."""
        return Path(f"{self.path}.private")

    @property
    def pin_refs(self) -> tuple[str, str]:
        """Return the names of two refs in the user's repository that protect commits from git's pruning.

        One keeps the workspace's base commit, and the other keeps the earlier work that the workspace has resumed.
        """
        prefix = f"refs/swoosh/workspaces/{_hash_workspace_path(self.folder)}"
        return f"{prefix}/base", f"{prefix}/resumed"


class WorkspaceRecordStore:
    """Reads and writes the workspace records of one repository."""

    def __init__(self, home: RepositoryHome) -> None:
        self._git_folder = home.git_folder
        self.folder = home.folder / "workspaces"

    def get_lock_file_path(self, workspace: Path) -> Path:
        """Return the path of the lock file for a workspace that has no agent.

        The process that uses the workspace keeps this file locked.
        """
        return self._get_record_path(workspace, ".lock")

    def write(self, record: WorkspaceRecord) -> None:
        """Add or replace a record."""
        self.folder.parent.mkdir(mode=0o700, exist_ok=True)
        self.folder.mkdir(exist_ok=True)
        draft = self._get_record_path(record.folder, ".draft")
        try:
            draft.write_text(json.dumps(msgspec.to_builtins(record)))  # msgspec would refuse names that are no UTF-8
            draft.replace(self._get_record_path(record.folder, _LIVE))
        finally:
            draft.unlink(missing_ok=True)

    def has_record(self, workspace: Path) -> bool:
        """Return whether the folder ``workspace`` has a record, even if the workspace is being removed."""
        return self.has_record_not_being_removed(workspace) or exists(self._get_record_path(workspace, _REMOVING))

    def has_record_not_being_removed(self, workspace: Path) -> bool:
        """Return whether the folder ``workspace`` has a record, and the removal of the workspace has not begun."""
        return exists(self._get_record_path(workspace, _LIVE))

    def mark_as_being_removed(self, workspace: Path) -> None:
        """Mark the workspace as being removed, so that its missing files are not mistaken for deletions by its agent.

        This only renames the record's file, and so works on a full disk.
        """
        with suppress(FileNotFoundError):
            self._get_record_path(workspace, _LIVE).replace(self._get_record_path(workspace, _REMOVING))

    def delete_record_after_removal(self, workspace: Path) -> None:
        """Delete the record of ``workspace`` once the workspace has been removed."""
        self._get_record_path(workspace, _REMOVING).unlink(missing_ok=True)

    def __iter__(self) -> Iterator[WorkspaceRecord]:
        """Yield all workspace records. Skip a damaged record, so that its workspace is never deleted.

        Also skip a record that was copied along with the repository's folder: its workspace belongs to the original
        repository, and may be in use.
        """
        for path in sorted([*self.folder.glob(f"*{_LIVE}"), *self.folder.glob(f"*{_REMOVING}")]):
            try:
                # This serves workspaces that 0.14.0 has left behind, whose work must still be saved.
                text = path.read_bytes().replace(b'"sandbox": "protect"', b'"sandbox": "strict"')
                record = msgspec.convert(json.loads(text), WorkspaceRecord)
            except OSError, ValueError:
                continue
            if record.git_folder == str(self._git_folder) or not self._belongs_to_original_repository(record, path):
                yield record

    def _belongs_to_original_repository(self, record: WorkspaceRecord, path: Path) -> bool:
        original = Path(record.git_folder) / path.relative_to(self._git_folder)
        return exists(original) and not original.parent.samefile(self.folder)

    def _get_record_path(self, workspace: Path, suffix: str) -> Path:
        return self.folder / f"{_hash_workspace_path(workspace)}{suffix}"


def _hash_workspace_path(workspace: Path) -> str:
    return compute_hex_digest("folder", os.fsencode(workspace))[:16]
