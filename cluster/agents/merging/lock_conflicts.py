"""Resolves merge conflicts in lock files by running their package managers, so that no agent has to resolve them.

The package manager starts from one side's lock file, and adds what the merged manifests require. If the result loses an
upgrade of the other side, the package manager starts again from the other side's file. A package manager may run the
project's code, so it gets its own workspace, from which only the lock files are taken afterwards.
"""

from collections.abc import Collection, Mapping
from typing import NamedTuple

from cluster.agents.git.merge import BASE, OURS, PLAIN_MERGE_OPTIONS, THEIRS, FileVersion, UnmergedFiles, stage_files
from cluster.agents.interfaces import SetupFailed
from cluster.agents.policy.ecosystems.files import LOCK_FILE_NAMES
from cluster.agents.policy.ecosystems.lock_upgrades import is_package_upgrade_lost
from cluster.agents.policy.ecosystems.locks import LockFile
from cluster.agents.policy.paths import matches_path_patterns
from cluster.agents.workspace.lock_files import find_dependency_changes, regenerate_lock_file
from cluster.agents.workspace.workspace import GitWorkspace
from cluster.common.text import get_secret_scanner
from cluster.git.command import Git, join_nul_terminated

LOCK_FILE_MODE = "100644"
_LOCK_FILE_BYTES_MAX = 64 << 20


def are_all_lock_files(paths: Collection[str]) -> bool:
    """Return whether there is at least one path, and all paths are named like lock files."""
    return bool(paths) and all(matches_path_patterns(LOCK_FILE_NAMES, path) for path in paths)


class _LockFileSide(NamedTuple):
    version: FileVersion
    text: str


class LockConflict(NamedTuple):
    """Describes a conflicted lock file, with its text in the merge base and its two ``sides``.

    The package manager starts from the first side.
    """

    lock: LockFile
    base: str
    sides: tuple[_LockFileSide, _LockFileSide]


async def prepare_lock_conflicts(
    git: Git, unmerged: UnmergedFiles, commit: str, *, only_ours: bool
) -> list[LockConflict] | None:
    """Prepare the conflicted lock files in a merge of ``commit`` for their package managers, and return the conflicts.

    For each file, check out the version that the package manager should start from. It can only reproduce what a side
    has changed in its manifests. So it starts from the side that has an upgrade in the lock file alone, which would
    otherwise be lost.

    Return None if neither side has changed the manifests, or if there is another kind of conflict.
    """
    base = await git("merge-base", "HEAD", commit)
    ours = {} if only_ours else await _find_affected_lock_files(git, base, "HEAD")
    theirs = await _find_affected_lock_files(git, base, commit)
    locks = ours | theirs
    conflicts = []
    for path, stages in unmerged.items():
        if path not in locks or any(
            side not in stages or stages[side].mode != LOCK_FILE_MODE for side in (OURS, THEIRS)
        ):
            return None
        blobs = await git.read_blobs(each.object for each in stages.values())
        texts = {name: blob.decode(errors="surrogateescape") for name, blob in zip(stages, blobs, strict=True)}
        first, second = (
            _LockFileSide(stages[x], texts[x]) for x in ((OURS, THEIRS) if path in theirs else (THEIRS, OURS))
        )
        conflicts.append(LockConflict(locks[path], texts.get(BASE, ""), (first, second)))
    await _check_out_files(git, {each.lock.path: each.sides[0].version for each in conflicts})
    return conflicts


async def regenerate_lock_files(
    workspace: GitWorkspace, git: Git, conflicts: Collection[LockConflict]
) -> dict[str, str] | None:
    """Run the package managers, and return the new content of each lock file by its path.

    Return None if a package manager fails, or cannot keep the upgrades of both sides.
    """
    written = {}
    for lock, base, sides in conflicts:
        for start, other in (sides, sides[::-1]):
            await _check_out_files(git, {lock.path: start.version})
            if (text := await _run_package_manager(workspace, lock, start.text)) is None:
                return None
            if not is_package_upgrade_lost(base, start.text, other.text, text):
                written[lock.path] = text
                break
        else:
            return None
    return written


async def _run_package_manager(workspace: GitWorkspace, lock: LockFile, old: str) -> str | None:
    """Update a lock file with its package manager, and return the new text.

    Return None if the package manager fails or writes a secret, such as a registry's token.
    """
    try:
        await regenerate_lock_file(workspace, lock)
    except SetupFailed:
        return None
    data = workspace.read(lock.path, _LOCK_FILE_BYTES_MAX)
    if data is None or len(data) == _LOCK_FILE_BYTES_MAX:
        return None
    new = data.decode(errors="surrogateescape")
    added = "\n".join(sorted({*new.splitlines()} - {*old.splitlines()})).encode(errors="replace").decode()
    return new if get_secret_scanner().redact_text(added) == added else None


async def _check_out_files(git: Git, files: Mapping[str, FileVersion]) -> None:
    await stage_files(git, files)
    await git(
        *PLAIN_MERGE_OPTIONS, "checkout-index", "--force", "--index", "-z", "--stdin", send=join_nul_terminated(files)
    )


async def _find_affected_lock_files(git: Git, base: str, side: str) -> dict[str, LockFile]:
    """Find the manifests whose dependencies differ between the commits ``base`` and ``side``.

    Return their lock files, by path.
    """
    return {lock.path: lock for lock in (await find_dependency_changes(git, base, side)).locks}
