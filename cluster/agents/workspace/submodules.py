"""Checks out the submodules of a workspace, and saves an agent's work in them.

If the user's repository has a copy of a submodule, the workspace gets a private repository that borrows the objects of
that copy. Other submodules are cloned.
"""

from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from cluster.agents.workspace import private
from cluster.agents.workspace.snapshot import (
    GITLINK_MODE,
    commit_snapshot,
    read_git_index,
    read_submodule_names,
    write_working_files_as_tree,
)
from cluster.agents.workspace.source import SourceRepository
from cluster.agents.workspace.strays import find_stray_commits
from cluster.agents.workspace.transfer import format_saved_work_ref, transfer_commits
from cluster.git.command import Git, GitError
from cluster.runtime.paths import exists, is_dir


@dataclass(frozen=True, slots=True)
class SubmoduleWork:
    """Describes an agent's work in the submodule at ``path``.

    The work is saved on ``refs`` of the repository at ``saved_in``. ``is_committed`` says that the submodule's HEAD is
    a commit which no remote has.
    """

    path: str
    is_committed: bool
    refs: tuple[str, ...]
    saved_in: Path


async def check_out_submodules(git: Git, source: SourceRepository) -> None:
    """Check out each submodule at the commit that the index names.

    Leave a submodule's folder empty if the submodule cannot be fetched.
    """
    for path, (name, commit) in (await _list_submodules(git)).items():
        module = await _find_user_submodule(source, path, name)
        inner = git.for_repository(git.folder / path)
        if module and await module.git.resolve_revision(f"{commit}^{{commit}}"):
            if not exists(inner.folder / ".git"):
                private.create(inner.folder / ".git", module, commit)
            await private.check_out_detached(inner, commit)
            await inner("clean", "--quiet", "-ffd")
            await check_out_submodules(inner, module)
        else:
            with suppress(GitError):
                await git(*_build_submodule_url_options(source), "submodule", "--quiet", "init", "--", path)
                await git("submodule", "--quiet", "update", "--init", "--force", "--recursive", "--", path)


async def save_work_in_submodules(
    git: Git, source: SourceRepository, base: str, task: str, scratch: Path, seconds: int
) -> list[SubmoduleWork]:
    """Save the new commits and changed files in all submodules of a workspace, and return a description of the saved
    work.

    Each submodule's work is saved in the user's copy of that submodule, or in ``source`` if the user has no copy.
    """
    found = []
    for path, (name, _) in (await _list_submodules(git)).items():
        inner = git.for_repository(git.folder / path)
        if not exists(inner.folder / ".git") or not (head := await inner.resolve_revision("HEAD")):
            continue
        module = await _find_user_submodule(source, path, name)
        before = await git.resolve_revision(f"{base}:{path}")
        is_committed = head != before and bool(await inner("rev-list", "-1", head, "--not", "--remotes", "--tags"))
        commits = await find_stray_commits(inner, [*filter(None, [before]), *(module.refs.values() if module else ())])
        tree = await write_working_files_as_tree(inner, scratch, head)
        if tree != await inner.resolve_revision(f"{head}^{{tree}}"):
            commits.append(await commit_snapshot(inner, task, tree, [head], seconds))
        keeper = module or source
        if refs := {
            format_saved_work_ref(task, commit): commit for commit in (*commits, *([head] if is_committed else []))
        }:
            await transfer_commits(inner, keeper, refs)
            found.append(SubmoduleWork(path, is_committed, tuple(refs), keeper.top))
        for work in await save_work_in_submodules(inner, keeper, before or head, task, scratch, seconds):
            found.append(SubmoduleWork(f"{path}/{work.path}", work.is_committed, work.refs, work.saved_in))
    return found


def _build_submodule_url_options(source: SourceRepository) -> tuple[str, ...]:
    """Return git options with which relative submodule URLs resolve in the workspace as they do in the user's checkout.

    With a detached HEAD, git resolves such a URL in ``.gitmodules`` against the remote ``origin``. If there is no
    ``origin``, it uses the workspace's own folder.
    """
    if source.get_setting("remote.origin.url"):
        return ()
    urls = (each.value for each in source.settings if each.key.startswith("remote.") and each.key.endswith(".url"))
    return "-c", f"remote.origin.url={next(urls, source.top)}"


async def _list_submodules(git: Git) -> dict[str, tuple[str | None, str]]:
    """Map the path of each submodule in git's index to the submodule's name and commit.

    Skip a submodule whose folder is missing or is a link.
    """
    names = await read_submodule_names(git)
    if not exists(git.folder / ".gitmodules"):
        return {}
    linked = (each for each in await read_git_index(git) if each.mode == GITLINK_MODE)
    return {
        each.path: (names.get(each.path), each.object)
        for each in linked
        if is_dir(git.folder / each.path) and (git.folder / each.path).resolve() == git.folder / each.path
    }


async def _find_user_submodule(source: SourceRepository, path: str, name: str | None) -> SourceRepository | None:
    """Return the user's repository of a submodule, even if it is not checked out now."""
    checkout = source.top / path
    if source.has_checkout and exists(checkout / ".git"):
        with suppress(GitError):
            return await SourceRepository.read(
                checkout, checkout / await Git(checkout)("rev-parse", "--git-common-dir")
            )
    if name and ".." not in Path(name).parts and not Path(name).is_absolute():
        for folder in (each / "modules" / name for each in (source.own_git_folder, source.git_folder)):
            if is_dir(folder / "objects"):
                return await SourceRepository.read(folder, folder)
    return None
