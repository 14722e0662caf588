"""Applies a change to another base, without a checkout.

Two submissions on one task begin at different commits of the target. To compare them without the work that others have
merged in between, the earlier one is first applied to the base of the later one.
"""

from __future__ import annotations

from typing import NamedTuple

from cluster.agents.changes.entries import EXECUTABLE, FILE, by_path
from cluster.agents.changes.isolated import keeping_objects, with_own_index
from cluster.agents.git.command import Git, join_nul_terminated
from cluster.agents.git.merge import FileVersion


class Reapplied(NamedTuple):
    """The resulting tree. The files with ``conflicts`` are as they were on the new base."""

    tree: str
    conflicts: tuple[str, ...] = ()


async def reapply(git: Git, base: str, commit: str, onto: str) -> Reapplied:
    """Apply what ``commit`` has changed since ``base`` to ``onto``. ``git`` is an isolated repository."""
    if base == onto:
        return Reapplied(commit)
    git = with_own_index(keeping_objects(git))
    others, updates, conflicts = await by_path(git, base, onto), [], []
    for path, entry in (await by_path(git, base, commit)).items():
        version = entry.new
        if path in others and others[path].new != version:
            version = await _merged(git, entry.old, others[path].new, version)
            if version is None:
                conflicts.append(path)
                continue
        mode, content = version or ("0", "0" * len(commit))  # mode 0 deletes the file
        updates.append(f"{mode} {content}\t{path}")
    await git("read-tree", onto)
    await git("update-index", "-z", "--index-info", send=join_nul_terminated(updates))
    return Reapplied(await git("write-tree", "--missing-ok"), tuple(conflicts))


async def _merged(
    git: Git, base: FileVersion | None, ours: FileVersion | None, theirs: FileVersion | None
) -> FileVersion | None:
    """A file with the changes of both sides; None if they conflict."""
    if not (base and ours and theirs) or not {base.mode, ours.mode, theirs.mode} <= {FILE, EXECUTABLE}:
        return None
    names = ("ours", "base", "theirs")
    for name, content in zip(names, await git.read_blobs([ours.object, base.object, theirs.object]), strict=True):
        (git.folder / name).write_bytes(content)
    if not await git.succeeds("merge-file", "--quiet", *names):
        return None
    mode = ours.mode if theirs.mode == base.mode else theirs.mode
    return FileVersion(mode, await git("hash-object", "-w", "--no-filters", "ours"))
