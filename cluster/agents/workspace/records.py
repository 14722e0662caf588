"""What SWOOSH must know about each workspace to save it, also after a crash.

The records are in the user's ``.git/swoosh/workspaces``, which the sandbox hides, so an agent cannot change them. A
record is written before its workspace is made, and deleted after it.
"""

from __future__ import annotations

import json
import os
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

import msgspec

from cluster.agents.home import Home
from cluster.agents.interfaces import ResumedWork, SandboxMode
from swoosh.hashing import digest_hex

_LIVE, _REMOVING = ".json", ".removing"


@dataclass(frozen=True, slots=True)
class Start:
    """The state in which an attempt found its workspace.

    Attributes:
        tree: the files before the setup command ran: those of the base, and the resumed work.
        set_up: {path: (entry before, entry after)} for each file that the setup command changed. An entry is
            ``MODE OBJECT``, with mode ``000000`` for a missing file.
        known: the commits of the refs that were copied from the user. The agent has made none of their ancestors.
        seconds: when it started, since 1970. Snapshots have this date, so that equal content gives equal commits.
        ignored: the source files that were there, and that git ignores.
    """

    task: str
    resumed: ResumedWork | None
    tree: str
    set_up: dict[str, tuple[str, str]]
    known: tuple[str, ...]
    seconds: int
    ignored: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Submitted:
    """The ``commit`` of a submission, and what was saved for it, as in ``SavedWork``."""

    commit: str
    head: str
    snapshot: str
    tree: str


@dataclass(frozen=True, slots=True)
class Record:
    """One workspace.

    Attributes:
        git_folder: that of the user's repository, when the workspace was made.
        agent: the name of its agent on this machine. None for a check.
        author: the name in the commits that are made there.
        start: None unless it is that of an attempt and is ready. Without it, there is nothing to save.
        submitted: the last submission that was published from it.
    """

    path: str
    git_folder: str
    base: str
    sandbox: SandboxMode
    agent: str | None
    author: str
    start: Start | None = None
    submitted: Submitted | None = None

    @property
    def folder(self) -> Path:
        """Where its files are."""
        return Path(self.path)

    @property
    def task(self) -> str | None:
        """The task of its attempt, once that has started."""
        return self.start.task if self.start else None

    @property
    def scratch(self) -> Path:
        """The folder beside it for files that are never saved."""
        return Path(f"{self.path}.scratch")

    @property
    def refs(self) -> tuple[str, str]:
        """The refs of the user's repository that keep its base and its resumed work from being pruned."""
        prefix = f"refs/swoosh/workspaces/{_key(self.folder)}"
        return f"{prefix}/base", f"{prefix}/resumed"


class Records:
    """The records of one repository."""

    def __init__(self, home: Home) -> None:
        self._git_folder, self.folder = home.git_folder, home.folder / "workspaces"

    def lock_file(self, workspace: Path) -> Path:
        """The file that the owner of a workspace without an agent keeps locked."""
        return self._file(workspace, ".lock")

    def write(self, record: Record) -> None:
        """Add or replace a record."""
        self.folder.parent.mkdir(mode=0o700, exist_ok=True)
        self.folder.mkdir(exist_ok=True)
        draft = self._file(record.folder, ".draft")
        try:
            draft.write_text(json.dumps(msgspec.to_builtins(record)))  # msgspec would refuse names that are no UTF-8
            draft.replace(self._file(record.folder, _LIVE))
        finally:
            draft.unlink(missing_ok=True)

    def has(self, workspace: Path) -> bool:
        """Whether there is a record of this folder."""
        return self.is_live(workspace) or self._file(workspace, _REMOVING).exists()

    def is_live(self, workspace: Path) -> bool:
        """Whether there is a record of this folder, and its removal has not begun."""
        return self._file(workspace, _LIVE).exists()

    def begin_removal(self, workspace: Path) -> None:
        """Note that what is missing from this workspace from now on is no change of its agent. Works on a full disk."""
        with suppress(FileNotFoundError):
            self._file(workspace, _LIVE).replace(self._file(workspace, _REMOVING))

    def end_removal(self, workspace: Path) -> None:
        """Delete the record."""
        self._file(workspace, _REMOVING).unlink(missing_ok=True)

    def __iter__(self) -> Iterator[Record]:
        """All records. A damaged one is skipped, and so its workspace is never deleted.

        So is one that came with a copy of the repository: its workspace belongs to the original, and may be in use.
        """
        for path in sorted([*self.folder.glob(f"*{_LIVE}"), *self.folder.glob(f"*{_REMOVING}")]):
            try:
                record = msgspec.convert(json.loads(path.read_bytes()), Record)
            except (OSError, ValueError):
                continue
            if record.git_folder == str(self._git_folder) or not self._is_copy(record, path):
                yield record

    def _is_copy(self, record: Record, path: Path) -> bool:
        original = Path(record.git_folder) / path.relative_to(self._git_folder)
        return original.exists() and not original.parent.samefile(self.folder)

    def _file(self, workspace: Path, suffix: str) -> Path:
        return self.folder / f"{_key(workspace)}{suffix}"


def _key(workspace: Path) -> str:
    return digest_hex("folder", os.fsencode(workspace))[:16]
