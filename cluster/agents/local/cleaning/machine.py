"""Lists what SWOOSH stores on this machine for other repositories: the folders of repositories that no longer exist,
and the clones of `swoosh helper`.

A repository that seems to be missing may only have been moved, or be on a disk that is not mounted. So the workspaces
of its agents count as unmerged work.
"""

import os
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from cluster.agents.local.cleaning.items import CleanupItem, Removability, build_cleanup_item_from_paths
from cluster.agents.local.cleaning.refs import WORK_REF_PREFIXES
from cluster.agents.workspace.location import list_workspace_roots
from cluster.agents.workspace.records import WorkspaceRecordStore
from cluster.git.command import Git, GitError
from cluster.local_cluster.home import RepositoryHome, get_user_cache_folder, list_known_repository_folders
from cluster.runtime.clock import Clock
from cluster.runtime.file_locks import is_file_locked_exclusively
from cluster.runtime.paths import exists, glob, is_dir, is_symlink

UNUSED_CLONE_RETENTION_DAYS = 30
"""Sets for how many days after its last change an idle clone of `swoosh helper` is kept, since the helper may only
be paused.
"""
_SECONDS_PER_DAY = 24 * 3600


async def list_machine_cleanup_items(home: RepositoryHome | None, clock: Clock) -> list[CleanupItem]:
    """List the items on this machine that do not belong to the repository ``home``."""
    clones: dict[Removability, list[Path]] = {use: [] for use in Removability}
    for clone in get_user_cache_folder().glob("*/clone.git"):
        clones[await _decide_clone_removability(clone, clock)] += [
            clone,
            *find_workspace_and_cache_folders(clone / "swoosh"),
        ]
    return [
        *_list_other_repository_items(home),
        build_cleanup_item_from_paths(
            f"clones that no helper has used for {UNUSED_CLONE_RETENTION_DAYS} days",
            Removability.UNNEEDED,
            clones[Removability.UNNEEDED],
        ),
        build_cleanup_item_from_paths(
            "unused clones with work of agents", Removability.UNMERGED, clones[Removability.UNMERGED]
        ),
        build_cleanup_item_from_paths("clones in use", Removability.KEPT, clones[Removability.KEPT]),
    ]


def _list_other_repository_items(home: RepositoryHome | None) -> Iterator[CleanupItem]:
    left: list[Path] = []
    for folder in sorted({link.readlink() for link in list_known_repository_folders() if is_symlink(link)}):
        if _is_folder_missing(folder):
            left += find_workspace_and_cache_folders(folder)
        elif home is None or folder != home.folder:
            what = f"the repository {_infer_repository_home(folder).top}; run `swoosh clean` there"
            yield build_cleanup_item_from_paths(
                what, Removability.KEPT, [folder, *find_workspace_and_cache_folders(folder)]
            )
    # A repository that has moved keeps its workspaces.
    own = [record.folder for record in WorkspaceRecordStore(home)] if home else []
    left = [folder for folder in left if not any(each.is_relative_to(folder) for each in own)]
    with_work = [folder for folder in left if _may_have_work(folder)]
    yield build_cleanup_item_from_paths(
        "folders of repositories that are gone", Removability.UNNEEDED, {*left} - {*with_work}
    )
    yield build_cleanup_item_from_paths(
        "workspaces of repositories that are gone or have moved", Removability.UNMERGED, with_work
    )


def _may_have_work(folder: Path) -> bool:
    """Return whether the folder has workspaces of agents, or cannot be read."""
    try:
        return bool(glob(folder, "agents/*/*"))
    except OSError:
        return True


def _is_folder_missing(folder: Path) -> bool:
    """Return whether the folder no longer exists. A folder that merely cannot be read is not missing."""
    try:
        folder.stat()
    except OSError as error:
        return isinstance(error, FileNotFoundError | NotADirectoryError)
    return False


def _infer_repository_home(folder: Path) -> RepositoryHome:
    """Infer the ``RepositoryHome`` from the path of a repository's ``.git/swoosh`` folder."""
    return RepositoryHome(folder.parent.parent if folder.parent.name == ".git" else folder.parent, folder)


def find_workspace_and_cache_folders(folder: Path) -> list[Path]:
    """Find a repository's workspace and cache folders, which lie outside it. ``folder`` is its ``.git/swoosh``.

    Their names end with digits derived from the repository's path. There are several such folders if `swoosh up` has
    run in several worktrees of the repository.
    """
    digits = _infer_repository_home(folder).cache_folder.name.rpartition("-")[2]
    own_roots = {root for root in list_workspace_roots() if is_dir(root) and root.stat().st_uid == os.geteuid()}
    return [path for root in own_roots for path in root.glob(f"*-{digits}") if not exists(path / "clone.git")]


async def _decide_clone_removability(clone: Path, clock: Clock) -> Removability:
    """Decide whether a helper's clone may be removed.

    Keep it if it is in use, cannot be read, or has a council's content, which is stored nowhere else.
    """
    with suppress(GitError, OSError):
        changed = max(path.lstat().st_mtime for path in (clone, *clone.iterdir(), *clone.glob("objects/*")))
        is_recent = clock.wall_us() / 1e6 - changed < UNUSED_CLONE_RETENTION_DAYS * _SECONDS_PER_DAY
        is_used = is_recent or is_file_locked_exclusively(
            _infer_repository_home(clone.resolve() / "swoosh").merge_lock_path
        )
        if not is_used and not glob(clone, "swoosh/content/*"):
            return (
                Removability.UNMERGED
                if await Git(clone)("for-each-ref", "--count=1", *WORK_REF_PREFIXES)
                else Removability.UNNEEDED
            )
    return Removability.KEPT
