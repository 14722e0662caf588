"""Applies a change to another base commit, without a checkout.

Two submissions of one task may begin at different commits of the target branch. To compare them without the work that
was merged in between, the earlier submission is first applied to the base of the later submission.
"""

from typing import NamedTuple

from cluster.agents.changes.entries import EXECUTABLE, FILE, read_changes_by_path
from cluster.agents.changes.isolated import use_private_index, use_user_object_store
from cluster.agents.git.merge import FileVersion
from cluster.git.command import Git, join_nul_terminated


class ReappliedTree(NamedTuple):
    """Holds the tree that results from reapplying a change.

    The files in ``conflicts`` keep their content from the new base.
    """

    tree: str
    conflicts: tuple[str, ...] = ()


async def reapply_change(git: Git, base: str, commit: str, onto: str) -> ReappliedTree:
    """Apply the changes between ``base`` and ``commit`` to ``onto``. ``git`` must be an isolated repository."""
    if base == onto:
        return ReappliedTree(commit)
    git = use_private_index(use_user_object_store(git))
    others = await read_changes_by_path(git, base, onto)
    updates = []
    conflicts = []
    for path, entry in (await read_changes_by_path(git, base, commit)).items():
        version = entry.new
        if path in others and others[path].new != version:
            version = await _merge_file_versions(git, entry.old, others[path].new, version)
            if version is None:
                conflicts.append(path)
                continue
        mode, content = version or ("0", "0" * len(commit))  # mode 0 deletes the file
        updates.append(f"{mode} {content}\t{path}")
    await git("read-tree", onto)
    await git("update-index", "-z", "--index-info", send=join_nul_terminated(updates))
    return ReappliedTree(await git("write-tree", "--missing-ok"), tuple(conflicts))


async def _merge_file_versions(
    git: Git, base: FileVersion | None, ours: FileVersion | None, theirs: FileVersion | None
) -> FileVersion | None:
    """Merge the changes of both sides into one file version. Return None if they conflict."""
    if not (base and ours and theirs) or not {base.mode, ours.mode, theirs.mode} <= {FILE, EXECUTABLE}:
        return None
    names = ("ours", "base", "theirs")
    for name, content in zip(names, await git.read_blobs([ours.object, base.object, theirs.object]), strict=True):
        (git.folder / name).write_bytes(content)
    if not await git.does_command_succeed("merge-file", "--quiet", *names):
        return None
    mode = ours.mode if theirs.mode == base.mode else theirs.mode
    return FileVersion(mode, await git("hash-object", "-w", "--no-filters", "ours"))
