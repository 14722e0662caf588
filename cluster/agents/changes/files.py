"""The changed files of a comparison: what happened to each, and whether its lines are shown at once."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator
from dataclasses import dataclass
from enum import StrEnum

from cluster.agents.changes.comparison import Comparison
from cluster.agents.changes.entries import EXECUTABLE, SUBMODULE, SYMLINK, Counts, Entry, with_counts
from cluster.agents.changes.isolated import with_own_index
from cluster.agents.changes.visible import spelled_out
from cluster.agents.git.command import Git, GitError, join_nul_terminated
from cluster.agents.git.merge import FileVersion
from cluster.agents.policy.text import SHORT

FOLDED_LINES, FOLDED_BYTES = 10_000, 1_000_000
"""A file with more changed lines or more bytes is shown only on request."""
BYTES_MAX = 10_000_000
"""The lines of a larger file are shown only by `swoosh task diff`."""
_MINIFIED_BYTES, _MINIFIED_LINE_BYTES = 10_000, 1_000
_LOCK_FILE = re.compile(
    r"(?:.*/)?(?:[^/]+\.lock|[^/]+\.lockfile|package-lock\.json|npm-shrinkwrap\.json|pnpm-lock\.yaml|go\.sum"
    r"|packages\.lock\.json|Package\.resolved|\.terraform\.lock\.hcl)"
)
_MINIFIED = re.compile(r"\.(?:min\.(?:m?js|css)|(?:m?js|css)\.map)\Z")
_LFS_POINTER = re.compile(rb"version https://git-lfs\.github\.com/spec/v1\noid sha256:[0-9a-f]{64}\nsize (\d{1,15})\n")
_LFS_POINTER_BYTES = range(126, 141)
_KINDS = {SYMLINK: "a symbolic link", SUBMODULE: "a submodule"}


class Status(StrEnum):
    """What happened to a file."""

    ADDED = "added"
    DELETED = "deleted"
    MODIFIED = "modified"
    RENAMED = "renamed"


class Fold(StrEnum):
    """Why the lines of a file are not shown at once. The value is the sentence for the reader."""

    BINARY = "This is a binary file."
    LFS = "Git LFS stores this file. The repository has only a pointer to it."
    LOCK_FILE = "This is a lock file."
    MINIFIED = "This file looks minified."
    GENERATED = "The target's .gitattributes marks this file as generated."
    LARGE = "This file or its change is very large."
    TOO_LARGE = "This file is too large for the page. `swoosh task diff` shows it."


@dataclass(frozen=True, slots=True)
class ChangedFile:
    """One changed file.

    Attributes:
        counts: None for a binary file.
        notes: what its lines do not show, such as a new mode.
        size: the bytes of its larger version.
    """

    entry: Entry
    counts: Counts | None
    notes: tuple[str, ...]
    fold: Fold | None
    size: int

    @property
    def name(self) -> str:
        """Its path as people read it, and as comments name it."""
        return spelled_out(self.entry.path)

    @property
    def status(self) -> Status:
        """What happened to it."""
        if self.entry.old_path != self.entry.path:
            return Status.RENAMED
        return Status.ADDED if not self.entry.old else Status.MODIFIED if self.entry.new else Status.DELETED

    @property
    def has_lines(self) -> bool:
        """Whether it has changed lines that the page can load. Those of a small binary file are shown as text."""
        old, new = self.entry.blobs
        return old != new and 0 < self.size <= (BYTES_MAX if self.counts else FOLDED_BYTES)


async def changed_files(git: Git, comparison: Comparison) -> list[ChangedFile]:
    """All changed files, folder by folder. ``git`` is an isolated repository."""
    listed = await with_counts(git, comparison.old, comparison.head)
    sizes = await _sizes(git, {blob for entry, _ in listed for blob in entry.blobs if blob})
    stored = await _lfs_sizes(git, [blob for blob, size in sizes.items() if size in _LFS_POINTER_BYTES])
    generated = await _generated(git, comparison.base, [entry.path for entry, _ in listed])
    files, real_sizes = [], sizes | stored
    for entry, counts in listed:
        blobs = [blob for blob in entry.blobs if blob]
        size = max((sizes[blob] for blob in blobs), default=0)
        in_lfs = bool(blobs) and all(blob in stored for blob in blobs)
        fold = Fold.LFS if in_lfs else _fold(entry, counts, size, generated.get(entry.path))
        notes = list(_notes(entry, size))
        if entry.blobs[0] == entry.blobs[1]:
            fold = None
        elif fold:
            notes.append(" → ".join(_in_words(real_sizes[blob]) for blob in blobs))
        files.append(ChangedFile(entry, counts, tuple(notes), fold, size))
    return sorted(files, key=lambda each: each.entry.path.rpartition("/")[0].split("/"))


def _fold(entry: Entry, counts: Counts | None, size: int, is_generated: bool | None) -> Fold | None:
    if counts is None or size > BYTES_MAX:
        return Fold.TOO_LARGE if counts else Fold.BINARY
    if is_generated:
        return Fold.GENERATED
    if is_generated is None:
        if _LOCK_FILE.fullmatch(entry.path):
            return Fold.LOCK_FILE
        has_long_lines = not entry.old and size > max(_MINIFIED_BYTES, counts.added * _MINIFIED_LINE_BYTES)
        if has_long_lines or _MINIFIED.search(entry.path):
            return Fold.MINIFIED
    return Fold.LARGE if size > FOLDED_BYTES or sum(counts) > FOLDED_LINES else None


def _notes(entry: Entry, size: int) -> Iterator[str]:
    old, new = entry.old, entry.new
    was, is_now = (_kind(each) for each in (old, new))
    if old and new and was != is_now:
        yield f"Was {was}, is now {is_now}"
    if commits := [each.object[:SHORT] for each in (old, new) if each and each.mode == SUBMODULE]:
        yield f"Submodule at commit {' → '.join(commits)}"
    elif _KINDS[SYMLINK] in (was, is_now):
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


def _kind(version: FileVersion | None) -> str | None:
    return _KINDS.get(version.mode, "a file") if version else None


def _in_words(size: int) -> str:
    for unit, name in ((10**9, "GB"), (10**6, "MB"), (10**3, "kB")):
        if size >= unit:
            return f"{size / unit:.1f} {name}"
    return f"{size} byte{'s' * (size != 1)}"


async def _sizes(git: Git, blobs: Collection[str]) -> dict[str, int]:
    listed = await git("cat-file", "--batch-check=%(objectname) %(objectsize)", send="\n".join([*blobs, ""]))
    found = dict(line.split() for line in listed.splitlines())
    if missing := [blob for blob, size in found.items() if not size.isdigit()]:
        raise GitError(f"the repository lacks the object {missing[0]}; `git fsck` says more")
    return {blob: int(size) for blob, size in found.items()}


async def _lfs_sizes(git: Git, blobs: Collection[str]) -> dict[str, int]:
    """For those of the blobs that are pointers of Git LFS, the size of the real file."""
    contents = zip(blobs, await git.read_blobs(blobs) if blobs else [], strict=True)
    return {blob: int(found[1]) for blob, content in contents if (found := _LFS_POINTER.fullmatch(content))}


async def _generated(git: Git, base: str, paths: Collection[str]) -> dict[str, bool]:
    """What the attribute ``linguist-generated`` says of these paths at ``base``. The submission's own has no say."""
    git = with_own_index(git)
    await git("read-tree", base)
    fields = await git.read_entries(
        "check-attr", "--cached", "-z", "--stdin", "linguist-generated", send=join_nul_terminated(paths)
    )
    values = zip(fields[::3], fields[2::3], strict=True)
    return {path: value in ("set", "true") for path, value in values if value != "unspecified"}
