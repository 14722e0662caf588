"""Reads git's list of the files in which two trees differ."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import takewhile
from typing import NamedTuple

from cluster.agents.git.command import Git
from cluster.agents.git.merge import FileVersion

FILE, EXECUTABLE, SYMLINK, SUBMODULE = "100644", "100755", "120000", "160000"
"""The modes that git knows."""


class Entry(NamedTuple):
    """One changed file. A version is None where the file does not exist. The paths differ only if it was renamed."""

    old_path: str
    path: str
    old: FileVersion | None
    new: FileVersion | None

    @property
    def blobs(self) -> tuple[str | None, str | None]:
        """The objects with its content before and after. A submodule has none."""
        old, new = (each.object if each and each.mode != SUBMODULE else None for each in (self.old, self.new))
        return old, new


class Counts(NamedTuple):
    """How many lines of a file were added and removed."""

    added: int
    removed: int


async def by_path(git: Git, old: str, new: str) -> dict[str, Entry]:
    """The changed files. A renamed one counts as deleted and added."""
    fields = iter(await git.read_entries("diff-tree", "-r", "-z", "--raw", "--no-renames", old, new, "--"))
    return {entry.path: entry for entry in (_entry(head, fields) for head in fields)}


async def with_counts(git: Git, old: str, new: str) -> list[tuple[Entry, Counts | None]]:
    """The changed files, with renames. A binary file has no counts."""
    listed = await git.read_entries("diff-tree", "-r", "-z", "--raw", "--numstat", "--find-renames", old, new, "--")
    fields = iter(listed)
    entries = [_entry(head, fields) for head in takewhile(lambda field: field.startswith(":"), fields)]
    fields = iter(listed[sum(2 if each.old_path == each.path else 3 for each in entries) :])
    return list(zip(entries, (_counts(head, fields) for head in fields), strict=True))


def _entry(head: str, fields: Iterator[str]) -> Entry:
    old_mode, new_mode, old, new, status = head.removeprefix(":").split()
    old_path = next(fields)
    return Entry(
        old_path,
        next(fields) if status.startswith("R") else old_path,
        FileVersion(old_mode, old) if int(old_mode) else None,
        FileVersion(new_mode, new) if int(new_mode) else None,
    )


def _counts(head: str, fields: Iterator[str]) -> Counts | None:
    added, removed, path = head.split("\t", 2)
    if not path:  # the two paths of a renamed file follow
        next(fields), next(fields)
    return None if added == "-" else Counts(int(added), int(removed))
