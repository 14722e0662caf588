"""Checks out the submodules of a workspace, and saves what an agent has done in them.

A submodule that the user has is a private repository too, which borrows the objects of theirs. Others are cloned.
"""

from __future__ import annotations

from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from cluster.agents.git.command import Git, GitError
from cluster.agents.workspace import private
from cluster.agents.workspace.snapshot import GITLINK, commit_snapshot, files_as_tree, read_index, submodule_names
from cluster.agents.workspace.source import Source
from cluster.agents.workspace.strays import find_strays
from cluster.agents.workspace.transfer import saved_ref, transfer


@dataclass(frozen=True, slots=True)
class SubmoduleWork:
    """What was done in the submodule at ``path``. It is saved on ``refs`` of the repository at ``saved_in``.

    ``is_committed`` says that the submodule's HEAD is a commit which no remote has.
    """

    path: str
    is_committed: bool
    refs: tuple[str, ...]
    saved_in: Path


async def check_out_submodules(git: Git, source: Source) -> None:
    """Give each submodule the commit that the index names. One that cannot be fetched stays empty."""
    for path, (name, commit) in (await _submodules(git)).items():
        module, inner = await _users_module(source, path, name), git.for_repository(git.folder / path)
        if module and await module.git.resolve(f"{commit}^{{commit}}"):
            if not (inner.folder / ".git").exists():
                private.create(inner.folder / ".git", module, commit)
            await private.check_out(inner, commit)
            await inner("clean", "--quiet", "-ffd")
            await check_out_submodules(inner, module)
        else:
            with suppress(GitError):
                await git(*_origin(source), "submodule", "--quiet", "init", "--", path)
                await git("submodule", "--quiet", "update", "--init", "--force", "--recursive", "--", path)


async def save_submodules(
    git: Git, source: Source, base: str, task: str, scratch: Path, seconds: int
) -> list[SubmoduleWork]:
    """Save new commits and changed files of all submodules: in the user's copy of each, or else in ``source``."""
    found = []
    for path, (name, _) in (await _submodules(git)).items():
        inner = git.for_repository(git.folder / path)
        if not (inner.folder / ".git").exists() or not (head := await inner.resolve("HEAD")):
            continue
        module, before = await _users_module(source, path, name), await git.resolve(f"{base}:{path}")
        is_committed = head != before and bool(await inner("rev-list", "-1", head, "--not", "--remotes", "--tags"))
        commits = await find_strays(inner, [*filter(None, [before]), *(module.refs.values() if module else ())])
        tree = await files_as_tree(inner, scratch, head)
        if tree != await inner.resolve(f"{head}^{{tree}}"):
            commits.append(await commit_snapshot(inner, task, tree, [head], seconds))
        keeper = module or source
        if refs := {saved_ref(task, commit): commit for commit in (*commits, *([head] if is_committed else []))}:
            await transfer(inner, keeper, refs)
            found.append(SubmoduleWork(path, is_committed, tuple(refs), keeper.top))
        for work in await save_submodules(inner, keeper, before or head, task, scratch, seconds):
            found.append(SubmoduleWork(f"{path}/{work.path}", work.is_committed, work.refs, work.saved_in))
    return found


def _origin(source: Source) -> tuple[str, ...]:
    """Options with which a relative address in ``.gitmodules`` means the same as in the user's checkout.

    On no branch, git takes it as relative to the remote ``origin``, or else to the workspace's own folder.
    """
    if source.value("remote.origin.url"):
        return ()
    urls = (each.value for each in source.settings if each.key.startswith("remote.") and each.key.endswith(".url"))
    return "-c", f"remote.origin.url={next(urls, source.top)}"


async def _submodules(git: Git) -> dict[str, tuple[str | None, str]]:
    """{path: (name, commit)} of the submodules in the index whose folders are real ones."""
    names = await submodule_names(git)
    if not (git.folder / ".gitmodules").exists():
        return {}
    linked = (each for each in await read_index(git) if each.mode == GITLINK)
    return {
        each.path: (names.get(each.path), each.object)
        for each in linked
        if (git.folder / each.path).is_dir() and (git.folder / each.path).resolve() == git.folder / each.path
    }


async def _users_module(source: Source, path: str, name: str | None) -> Source | None:
    """The user's repository of a submodule, also if they do not have it checked out now."""
    checkout = source.top / path
    if source.has_checkout and (checkout / ".git").exists():
        with suppress(GitError):
            return await Source.read(checkout, checkout / await Git(checkout)("rev-parse", "--git-common-dir"))
    if name and ".." not in Path(name).parts and not Path(name).is_absolute():
        for folder in (each / "modules" / name for each in (source.own_git_folder, source.git_folder)):
            if (folder / "objects").is_dir():
                return await Source.read(folder, folder)
    return None
