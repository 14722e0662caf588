"""Resolves a conflict in lock files with their package managers, so that no agent has to.

The tool starts from one side's lock file, and adds what the merged manifests ask for. It may run the project's code, so
it gets a workspace of its own, from which nothing but the lock files is taken afterwards.
"""

from __future__ import annotations

from collections.abc import Collection

from cluster.agents.git.command import Git, zero_ended
from cluster.agents.git.merge import OURS, PLAIN_MERGE, THEIRS, Unmerged, stage
from cluster.agents.interfaces import SetupFailed
from cluster.agents.policy.ecosystems.files import LOCK_FILES, MANIFESTS
from cluster.agents.policy.ecosystems.locks import LockFile, changes_dependencies, locks_of
from cluster.agents.policy.paths import matches
from cluster.agents.policy.text import scanner
from cluster.agents.workspace.lock_files import update_lock_file
from cluster.agents.workspace.workspace import GitWorkspace

LOCK_MODE = "100644"
_BYTES_MAX = 64 << 20


def are_lock_files(paths: Collection[str]) -> bool:
    """Whether there are any paths, and all have the names of lock files."""
    return bool(paths) and all(matches(LOCK_FILES, path) for path in paths)


async def choose_sides(git: Git, unmerged: Unmerged, commit: str, *, only_ours: bool) -> list[LockFile] | None:
    """During a merge of ``commit``, check out the version of each lock file from which its tool should start.

    The tool can only repeat what a side has done to its manifests. An upgrade in the lock file alone would be lost, so
    that side is the one to start from. Returns None if both are, or if a conflict is of another kind.
    """
    paths, base = set(await git.entries("ls-files", "-z")), await git("merge-base", "HEAD", commit)
    ours = {} if only_ours else await _affected_locks(git, base, "HEAD", paths)
    theirs = await _affected_locks(git, base, commit, paths)
    locks = ours | theirs
    for path, stages in unmerged.items():
        if path not in locks or any(side not in stages or stages[side].mode != LOCK_MODE for side in (OURS, THEIRS)):
            return None
    await stage(git, {path: stages[OURS if path in theirs else THEIRS] for path, stages in unmerged.items()})
    await git(*PLAIN_MERGE, "checkout-index", "--force", "--index", "-z", "--stdin", send=zero_ended(unmerged))
    return [locks[path] for path in unmerged]


async def regenerate(workspace: GitWorkspace, locks: Collection[LockFile]) -> dict[str, str] | None:
    """{path: content} as the tools write them. None if one fails, or writes a secret, such as a registry's token."""
    written = {}
    for lock in locks:
        old = workspace.read(lock.path, _BYTES_MAX) or b""
        try:
            await update_lock_file(workspace, lock)
        except SetupFailed:
            return None
        new = workspace.read(lock.path, _BYTES_MAX)
        if new is None or len(new) == _BYTES_MAX:
            return None
        added = b"\n".join(sorted({*new.splitlines()} - {*old.splitlines()})).decode(errors="replace")
        if scanner().redact_text(added) != added:
            return None
        written[lock.path] = new.decode(errors="surrogateescape")
    return written


async def _affected_locks(git: Git, base: str, side: str, paths: Collection[str]) -> dict[str, LockFile]:
    """The lock files of the manifests in which one side has changed dependencies, by their paths."""

    async def text(commit: str, path: str) -> str:
        blob = await git.resolve(f"{commit}:{path}")
        return await git("cat-file", "-p", blob) if blob else ""

    manifests = [
        path
        for path in await git.entries("diff-tree", "-r", "-z", "--name-only", base, side)
        if matches(MANIFESTS, path) and changes_dependencies(path, await text(base, path), await text(side, path))
    ]
    return {lock.path: lock for lock in locks_of(manifests, paths, "")}
