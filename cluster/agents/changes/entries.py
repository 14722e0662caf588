"""Reads git's list of the files in which two trees differ."""

from collections.abc import Iterator
from itertools import takewhile
from typing import NamedTuple

from cluster.agents.git.merge import FileVersion
from cluster.git.command import Git

FILE, EXECUTABLE, SYMLINK, SUBMODULE = "100644", "100755", "120000", "160000"
"""The modes that git knows."""


class DiffEntry(NamedTuple):
    """Describes one changed file in git's raw diff.

    A version is None on the side where the file does not exist. The paths differ only if the file was renamed.
    """

    old_path: str
    path: str
    old: FileVersion | None
    new: FileVersion | None

    @property
    def blob_ids(self) -> tuple[str | None, str | None]:
        """Return the blob ids of the file's old and new content.

        An id is None on a side where the file is missing or is a submodule.
        """
        old, new = (each.object if each and each.mode != SUBMODULE else None for each in (self.old, self.new))
        return old, new


class LineCounts(NamedTuple):
    """Holds the numbers of added and removed lines of a file."""

    added: int
    removed: int


async def read_changes_by_path(git: Git, old: str, new: str) -> dict[str, DiffEntry]:
    """Return the changed files, keyed by path. A renamed file counts as deleted and added."""
    fields = iter(
        await git.read_nul_terminated_entries("diff-tree", "-r", "-z", "--raw", "--no-renames", old, new, "--")
    )
    return {entry.path: entry for entry in (_parse_raw_diff_entry(head, fields) for head in fields)}


async def read_changes_with_counts(git: Git, old: str, new: str) -> list[tuple[DiffEntry, LineCounts | None]]:
    """List the changed files with their line counts, and detect renames. A binary file has no counts."""
    listed = await git.read_nul_terminated_entries(
        "diff-tree", "-r", "-z", "--raw", "--numstat", "--find-renames", old, new, "--"
    )
    fields = iter(listed)
    entries = [_parse_raw_diff_entry(head, fields) for head in takewhile(lambda field: field.startswith(":"), fields)]
    fields = iter(listed[sum(2 if each.old_path == each.path else 3 for each in entries) :])
    return list(zip(entries, (_parse_numstat(head, fields) for head in fields), strict=True))


def _parse_raw_diff_entry(head: str, fields: Iterator[str]) -> DiffEntry:
    old_mode, new_mode, old, new, status = head.removeprefix(":").split()
    old_path = next(fields)
    return DiffEntry(
        old_path,
        next(fields) if status.startswith("R") else old_path,
        FileVersion(old_mode, old) if int(old_mode) else None,
        FileVersion(new_mode, new) if int(new_mode) else None,
    )


def _parse_numstat(head: str, fields: Iterator[str]) -> LineCounts | None:
    added, removed, path = head.split("\t", 2)
    if not path:  # the two paths of a renamed file follow
        next(fields), next(fields)
    return None if added == "-" else LineCounts(int(added), int(removed))
