"""Turns the files in a working tree into a commit, whatever state git is in there.

It works on a copy of the index, so a program may still be at work in the folder.
"""

from __future__ import annotations

import shutil
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory

from cluster.agents.git.command import Git, GitError, join_nul_terminated
from cluster.agents.policy.text import one_line
from cluster.agents.workspace.attributes import false_changes
from cluster.agents.workspace.folders import make_accessible

TRAILER = "Swoosh-Snapshot"
"""The trailer by which the gate knows a snapshot."""
_IGNORED_TRAILER, _IGNORED_MAX = "Swoosh-Ignored", 50
GITLINK = "160000"
_MISSING = "000000"


@dataclass(frozen=True, slots=True)
class Entry:
    """A line of the index. ``tag`` is the letter of ``git ls-files -v``."""

    tag: str
    mode: str
    object: str
    path: str


async def read_index(git: Git) -> list[Entry]:
    """All entries of the index. A file with conflicts has several."""
    lines = (line.partition("\t") for line in await git.read_entries("ls-files", "-z", "-v", "--stage"))
    return [Entry(tag, mode, held, path) for about, _, path in lines for tag, mode, held, _ in [about.split()]]


async def submodule_names(git: Git) -> dict[str, str]:
    """{path: name} of the submodules that ``.gitmodules`` lists."""
    if not (git.folder / ".gitmodules").is_file():
        return {}
    try:
        listed = await git.read_entries("config", "-z", "--file=.gitmodules", "--get-regexp", r"^submodule\..*\.path$")
    except GitError:  # it lists none, or has conflict markers
        return {}
    pairs = (line.partition("\n") for line in listed)
    return {path: key.removeprefix("submodule.").removesuffix(".path") for key, _, path in pairs}


async def files_as_tree(git: Git, scratch: Path, base: str, set_up: Mapping[str, tuple[str, str]] | None = None) -> str:
    """A tree with all files that git does not ignore. A file that is still as the setup left it counts as unchanged.

    Raises:
        GitError, OSError: a file cannot be read or stored. No file is ever left out for that reason.
    """
    try:
        return await _write_tree(git, scratch, base, set_up or {})
    except (GitError, OSError):  # a file may be unreadable, or have vanished while git read it
        make_accessible(git.folder, files=True)
        return await _write_tree(git, scratch, base, set_up or {})


async def commit_snapshot(
    git: Git, task: str, tree: str, parents: Sequence[str], seconds: int, ignored: Sequence[str] = ()
) -> str:
    """A snapshot with these files. No hook runs, and the same arguments give the same commit.

    It has the names of the ``ignored`` sources, but not their content: a file may be ignored because it has a secret.
    """
    message = f"Unfinished work on {task}\n\n{TRAILER}: {task}\n"
    message += "".join(f"{_IGNORED_TRAILER}: {one_line(path)}\n" for path in ignored[:_IGNORED_MAX])
    words = [word for parent in dict.fromkeys(parents) for word in ("-p", parent)]
    date = f"@{seconds} +0000"
    return await git("commit-tree", tree, *words, send=message, GIT_AUTHOR_DATE=date, GIT_COMMITTER_DATE=date)


async def ignored_by(git: Git, snapshot: str) -> tuple[str, ...]:
    """The ignored sources that a snapshot names."""
    trailers = f"--format=%(trailers:key={_IGNORED_TRAILER},valueonly)"
    return tuple(
        filter(None, (await git("rev-list", "--no-walk", "--no-commit-header", trailers, snapshot)).split("\n"))
    )


async def differences(git: Git, before: str, after: str) -> dict[str, tuple[str, str]]:
    """{path: (entry before, entry after)} for the files in which two trees differ, as ``Start.set_up`` has them."""
    fields = await git.read_entries("diff-tree", "-r", "-z", "--no-renames", before, after)
    rows = ((path, *about.removeprefix(":").split()) for about, path in zip(fields[::2], fields[1::2], strict=True))
    return {path: (f"{old_mode} {old}", f"{new_mode} {new}") for path, old_mode, new_mode, old, new, _ in rows}


async def _write_tree(git: Git, scratch: Path, base: str, set_up: Mapping[str, tuple[str, str]]) -> str:
    with TemporaryDirectory(prefix="saving-", dir=scratch) as temporary:
        staging, entries = await _copy_index(git, Path(temporary, "index"), base)
        await _notice_all_changes(staging, entries)
        await _update(staging, "--assume-unchanged", await false_changes(staging, Path(temporary, "files")))
        await _open_nested_repositories(staging, entries, base)
        await staging("add", "--all", "--sparse")
        if set_up:
            await _undo_setup(staging, set_up)
        return await staging("write-tree")


async def _copy_index(git: Git, copy: Path, base: str) -> tuple[Git, list[Entry]]:
    """Git with a copy of the index, and its entries. In place of a missing or damaged index, it has the last commit."""
    index = await git.find_git_folder() / "index"
    staging = git.with_variables(GIT_INDEX_FILE=str(copy))
    if index.is_file() and not index.is_symlink():
        shutil.copy2(index, copy)  # by its time git knows which files may have changed within the same second
        with suppress(GitError):
            return staging, await read_index(staging)
        copy.unlink()
    await staging("read-tree", await git.resolve("HEAD") or base)
    return staging, await read_index(staging)


async def _notice_all_changes(git: Git, entries: Sequence[Entry]) -> None:
    """Clear the flags with which git overlooks changes. A file outside a sparse checkout is not deleted."""
    await _update(git, "--no-assume-unchanged", [each.path for each in entries if each.tag in "hs"])
    skipped = [each.path for each in entries if each.tag in "Ss" and (git.folder / each.path).exists()]
    await _update(git, "--no-skip-worktree", skipped)


async def _open_nested_repositories(git: Git, entries: Sequence[Entry], base: str) -> None:
    """Make git take the files of repositories and worktrees that the agent has made inside its folder.

    Git would record only a commit id for each, and its files would be lost with the folder. Once the index has an entry
    below such a folder, git treats it like any other. `git add` then drops that entry, since it has no file.
    """
    linked = {each.path for each in entries if each.mode == GITLINK}
    if linked := linked - set(await submodule_names(git)):
        listed = await git.read_entries("--literal-pathspecs", "ls-tree", "-z", base, "--", *sorted(linked))
        linked -= {line.partition("\t")[2] for line in listed if line.startswith(GITLINK)}
        await _update(git, "--force-remove", sorted(linked))
    opened = set[str]()
    while True:  # a repository inside a nested one shows only once that is open
        untracked = await git.read_entries("ls-files", "-z", "--others", "--exclude-standard")
        nested = {name for name in untracked if name.endswith("/")} - opened
        if not nested:
            return
        lines = join_nul_terminated(f"100644 {base}\t{name}.swoosh-placeholder" for name in sorted(nested))
        await git("update-index", "-z", "--index-info", send=lines)
        opened |= nested


async def _undo_setup(git: Git, set_up: Mapping[str, tuple[str, str]]) -> None:
    now = {each.path: f"{each.mode} {each.object}" for each in await read_index(git)}
    lines = [
        f"{before}\t{path}"
        for path, (before, after) in set_up.items()
        if now.get(path) == after or (path not in now and after.startswith(_MISSING))
    ]
    await git("update-index", "-z", "--index-info", send=join_nul_terminated(lines))


async def _update(git: Git, option: str, paths: Sequence[str]) -> None:
    if paths:
        await git("update-index", option, "-z", "--stdin", send=join_nul_terminated(paths))
