"""What SWOOSH keeps on this machine for other repositories: those that are gone, and the clones of `swoosh helper`.

A repository that seems gone may only have been moved, or be on a disk that is not mounted. So the workspaces of its
agents count as unmerged work.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from cluster.agents.git.command import Git, GitError
from cluster.agents.home import Home, list_registered_folders, user_cache_folder
from cluster.agents.local.cleaning.items import Item, Use, files
from cluster.agents.local.cleaning.refs import WORK_PREFIXES
from cluster.agents.names import is_locked
from cluster.agents.workspace.location import roots
from cluster.agents.workspace.records import Records
from cluster.runtime.clock import Clock

UNUSED_DAYS = 30
"""A clone in which no merger works is kept for so long after its last change, since its helper may only be paused."""
_DAY_SECONDS = 24 * 3600


async def items_beside(home: Home | None, clock: Clock) -> list[Item]:
    """The items that do not belong to the repository ``home``."""
    clones: dict[Use, list[Path]] = {use: [] for use in Use}
    for clone in user_cache_folder().glob("*/clone.git"):
        clones[await _use_of_clone(clone, clock)] += [clone, *folders_of(clone / "swoosh")]
    return [
        *_of_repositories(home),
        files(f"clones that no helper has used for {UNUSED_DAYS} days", Use.UNNEEDED, clones[Use.UNNEEDED]),
        files("unused clones with work of agents", Use.UNMERGED, clones[Use.UNMERGED]),
        files("clones in use", Use.KEPT, clones[Use.KEPT]),
    ]


def _of_repositories(home: Home | None) -> Iterator[Item]:
    left: list[Path] = []
    for folder in sorted({link.readlink() for link in list_registered_folders() if link.is_symlink()}):
        if _is_gone(folder):
            left += folders_of(folder)
        elif home is None or folder != home.folder:
            what = f"the repository {_home_at(folder).top}; run `swoosh clean` there"
            yield files(what, Use.KEPT, [folder, *folders_of(folder)])
    own = (
        [record.folder for record in Records(home)] if home else []
    )  # a repository that has moved keeps its workspaces
    left = [folder for folder in left if not any(each.is_relative_to(folder) for each in own)]
    with_work = [folder for folder in left if any(folder.glob("agents/*/*"))]
    yield files("folders of repositories that are gone", Use.UNNEEDED, {*left} - {*with_work})
    yield files("workspaces of repositories that are gone or have moved", Use.UNMERGED, with_work)


def _is_gone(folder: Path) -> bool:
    """One that only cannot be read is not gone."""
    try:
        folder.stat()
    except OSError as error:
        return isinstance(error, FileNotFoundError | NotADirectoryError)
    return False


def _home_at(folder: Path) -> Home:
    """The repository with this ``.git/swoosh``, as far as the path tells."""
    return Home(folder.parent.parent if folder.parent.name == ".git" else folder.parent, folder)


def folders_of(folder: Path) -> list[Path]:
    """The folders outside a repository that belong to it. Their names end with digits from its path.

    There are several if `swoosh up` has run in several of its worktrees.
    """
    digits = _home_at(folder).cache_folder.name.rpartition("-")[2]
    own_roots = {root for root in roots() if root.is_dir() and root.stat().st_uid == os.geteuid()}
    return [path for root in own_roots for path in root.glob(f"*-{digits}") if not (path / "clone.git").exists()]


async def _use_of_clone(clone: Path, clock: Clock) -> Use:
    """A clone is kept if it cannot be read, or if it has the content of a council, which is stored nowhere else."""
    with suppress(GitError, OSError):
        changed = max(path.lstat().st_mtime for path in (clone, *clone.iterdir(), *clone.glob("objects/*")))
        is_recent = clock.wall_us() / 1e6 - changed < UNUSED_DAYS * _DAY_SECONDS
        is_used = is_recent or is_locked(_home_at(clone.resolve() / "swoosh").merge_lock)
        if not is_used and not any(clone.glob("swoosh/content/*")):
            return Use.UNMERGED if await Git(clone)("for-each-ref", "--count=1", *WORK_PREFIXES) else Use.UNNEEDED
    return Use.KEPT
