"""Lists the changed files of a comparison, with the status of each and whether its lines are folded."""

import re
from collections.abc import Collection, Iterator
from dataclasses import dataclass
from enum import StrEnum

from humanize import naturalsize

from cluster.agents.changes.comparison import WorkComparison
from cluster.agents.changes.entries import (
    EXECUTABLE,
    SUBMODULE,
    SYMLINK,
    DiffEntry,
    LineCounts,
    read_changes_with_counts,
)
from cluster.agents.changes.isolated import use_private_index
from cluster.agents.changes.visible import escape_invisible_characters
from cluster.agents.git.merge import FileVersion
from cluster.common.text import SHORT_COMMIT_DIGITS
from cluster.git.command import Git, GitError, join_nul_terminated

FOLDED_LINES, FOLDED_BYTES = 10_000, 1_000_000
"""A file with more changed lines or more bytes is shown only on request."""
PAGE_FILE_BYTES_MAX = 10_000_000
"""Limits the size of a file whose diff the web page shows. Only `swoosh task diff` shows the lines of a larger file."""
_MINIFIED_BYTES = 10_000
_MINIFIED_LINE_BYTES = 1_000
_LOCK_FILE_PATTERN = re.compile(
    r"(?:.*/)?(?:[^/]+\.lock|[^/]+\.lockfile|package-lock\.json|npm-shrinkwrap\.json|pnpm-lock\.yaml|go\.sum"
    r"|packages\.lock\.json|Package\.resolved|\.terraform\.lock\.hcl)"
)
_MINIFIED_FILE_PATTERN = re.compile(r"\.(?:min\.(?:m?js|css)|(?:m?js|css)\.map)\Z")
_LFS_POINTER_PATTERN = re.compile(
    rb"version https://git-lfs\.github\.com/spec/v1\noid sha256:[0-9a-f]{64}\nsize (\d{1,15})\n"
)
_LFS_POINTER_BYTES = range(126, 141)
_MODE_DESCRIPTIONS = {SYMLINK: "a symbolic link", SUBMODULE: "a submodule"}


class FileChangeStatus(StrEnum):
    """Says whether a file was added, deleted, modified or renamed."""

    ADDED = "added"
    DELETED = "deleted"
    MODIFIED = "modified"
    RENAMED = "renamed"


class DiffCollapseReason(StrEnum):
    """Says why the diff of a file is collapsed until the reader expands it.

    The value is the sentence shown to the reader.
    """

    BINARY = "This is a binary file."
    LFS = "Git LFS stores this file. The repository has only a pointer to it."
    LOCK_FILE = "This is a lock file."
    MINIFIED = "This file looks minified."
    GENERATED = "The target's .gitattributes marks this file as generated."
    LARGE = "This file or its change is very large."
    TOO_LARGE = "This file is too large for the page. `swoosh task diff` shows it."


@dataclass(frozen=True, slots=True)
class ChangedFile:
    """Describes one changed file of a comparison.

    Attributes:
        counts: It is None for a binary file.
        notes: They describe changes that the lines do not show, such as a new file mode.
        size: It is the size of the larger version, in bytes.
    """

    entry: DiffEntry
    counts: LineCounts | None
    notes: tuple[str, ...]
    fold: DiffCollapseReason | None
    size: int

    @property
    def name(self) -> str:
        """Return the file's path with invisible characters escaped. People see this form, and line comments use it."""
        return escape_invisible_characters(self.entry.path)

    @property
    def status(self) -> FileChangeStatus:
        """Return whether the file was added, deleted, modified or renamed."""
        if self.entry.old_path != self.entry.path:
            return FileChangeStatus.RENAMED
        if not self.entry.old:
            return FileChangeStatus.ADDED
        return FileChangeStatus.MODIFIED if self.entry.new else FileChangeStatus.DELETED

    @property
    def has_loadable_lines(self) -> bool:
        """Return whether the file has changed lines that the page can load.

        The lines of a small binary file are shown as text.
        """
        old, new = self.entry.blob_ids
        return old != new and 0 < self.size <= (PAGE_FILE_BYTES_MAX if self.counts else FOLDED_BYTES)


async def read_changed_files(git: Git, comparison: WorkComparison) -> list[ChangedFile]:
    """List all changed files, sorted by folder. ``git`` must be an isolated repository."""
    listed = await read_changes_with_counts(git, comparison.old, comparison.head)
    sizes = await _read_blob_sizes(git, {blob for entry, _ in listed for blob in entry.blob_ids if blob})
    stored = await _read_lfs_file_sizes(git, [blob for blob, size in sizes.items() if size in _LFS_POINTER_BYTES])
    generated = await _read_linguist_generated_flags(git, comparison.base, [entry.path for entry, _ in listed])
    files = []
    real_sizes = sizes | stored
    for entry, counts in listed:
        blobs = [blob for blob in entry.blob_ids if blob]
        size = max((sizes[blob] for blob in blobs), default=0)
        in_lfs = bool(blobs) and all(blob in stored for blob in blobs)
        fold = DiffCollapseReason.LFS if in_lfs else _choose_fold_reason(entry, counts, size, generated.get(entry.path))
        notes = list(_describe_metadata_changes(entry, size))
        if entry.blob_ids[0] == entry.blob_ids[1]:
            fold = None
        elif fold:
            notes.append(" → ".join(naturalsize(real_sizes[blob]) for blob in blobs))
        files.append(ChangedFile(entry, counts, tuple(notes), fold, size))
    return sorted(files, key=lambda each: each.entry.path.rpartition("/")[0].split("/"))


def _choose_fold_reason(
    entry: DiffEntry, counts: LineCounts | None, size: int, is_generated: bool | None
) -> DiffCollapseReason | None:
    if counts is None or size > PAGE_FILE_BYTES_MAX:
        return DiffCollapseReason.TOO_LARGE if counts else DiffCollapseReason.BINARY
    if is_generated:
        return DiffCollapseReason.GENERATED
    if is_generated is None:
        if _LOCK_FILE_PATTERN.fullmatch(entry.path):
            return DiffCollapseReason.LOCK_FILE
        has_long_lines = not entry.old and size > max(_MINIFIED_BYTES, counts.added * _MINIFIED_LINE_BYTES)
        if has_long_lines or _MINIFIED_FILE_PATTERN.search(entry.path):
            return DiffCollapseReason.MINIFIED
    return DiffCollapseReason.LARGE if size > FOLDED_BYTES or sum(counts) > FOLDED_LINES else None


def _describe_metadata_changes(entry: DiffEntry, size: int) -> Iterator[str]:
    old, new = entry.old, entry.new
    was, is_now = (_describe_file_type(each) for each in (old, new))
    if old and new and was != is_now:
        yield f"Was {was}, is now {is_now}"
    if commits := [each.object[:SHORT_COMMIT_DIGITS] for each in (old, new) if each and each.mode == SUBMODULE]:
        yield f"Submodule at commit {' → '.join(commits)}"
    elif _MODE_DESCRIPTIONS[SYMLINK] in (was, is_now):
        if not (old and new and was != is_now):
            yield "Symbolic link"
    elif new and new.mode == EXECUTABLE and not (old and old.mode == EXECUTABLE):
        yield "Now executable" if old else "Executable"
    elif old and new and old.mode != new.mode:
        yield "No longer executable"
    if old and new and old.object == new.object:
        yield "Same content"
    elif not size and not commits:
        yield "Empty file"


def _describe_file_type(version: FileVersion | None) -> str | None:
    return _MODE_DESCRIPTIONS.get(version.mode, "a file") if version else None


async def _read_blob_sizes(git: Git, blobs: Collection[str]) -> dict[str, int]:
    listed = await git("cat-file", "--batch-check=%(objectname) %(objectsize)", send="\n".join([*blobs, ""]))
    found = dict(line.split() for line in listed.splitlines())
    if missing := [blob for blob, size in found.items() if not size.isdigit()]:
        raise GitError(f"the repository lacks the object {missing[0]}; `git fsck` says more")
    return {blob: int(size) for blob, size in found.items()}


async def _read_lfs_file_sizes(git: Git, blobs: Collection[str]) -> dict[str, int]:
    """Return the size of the real file for each blob that is a Git LFS pointer."""
    contents = zip(blobs, await git.read_blobs(blobs) if blobs else [], strict=True)
    return {blob: int(found[1]) for blob, content in contents if (found := _LFS_POINTER_PATTERN.fullmatch(content))}


async def _read_linguist_generated_flags(git: Git, base: str, paths: Collection[str]) -> dict[str, bool]:
    """Return whether ``.gitattributes`` at the commit ``base`` marks each path as ``linguist-generated``.

    Omit paths without that attribute.

    Attributes that the submission itself sets are ignored.
    """
    git = use_private_index(git)
    await git("read-tree", base)
    fields = await git.read_nul_terminated_entries(
        "check-attr", "--cached", "-z", "--stdin", "linguist-generated", send=join_nul_terminated(paths)
    )
    values = zip(fields[::3], fields[2::3], strict=True)
    return {path: value in ("set", "true") for path, value in values if value != "unspecified"}
