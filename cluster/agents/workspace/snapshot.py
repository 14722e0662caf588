"""Turns the files in a working tree into a snapshot commit, even if git is in the middle of a merge or another
operation there.

The functions use a copy of git's index, so another program may still be working in the folder.
"""

import shutil
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory

from cluster.agents.workspace.attributes import find_falsely_modified_files
from cluster.agents.workspace.folders import grant_owner_access
from cluster.agents.workspace.private import probe_file_system
from cluster.common.text import to_one_line
from cluster.git.command import Git, GitError, join_nul_terminated
from cluster.runtime.paths import exists, is_file, is_symlink

SNAPSHOT_TRAILER = "Swoosh-Snapshot"
"""Names the commit trailer by which the submission gate recognizes a snapshot of unfinished work."""
_IGNORED_TRAILER = "Swoosh-Ignored"
_IGNORED_MAX = 50
GITLINK_MODE = "160000"
_MISSING_FILE_MODE = "000000"


@dataclass(frozen=True, slots=True)
class GitIndexEntry:
    """Holds one entry of git's index. ``tag`` is the letter that ``git ls-files -v`` prints."""

    tag: str
    mode: str
    object: str
    path: str


async def read_git_index(git: Git) -> list[GitIndexEntry]:
    """Return all entries of git's index. A file with merge conflicts has several entries."""
    lines = (line.partition("\t") for line in await git.read_nul_terminated_entries("ls-files", "-z", "-v", "--stage"))
    return [GitIndexEntry(tag, mode, held, path) for about, _, path in lines for tag, mode, held, _ in [about.split()]]


async def read_submodule_names(git: Git) -> dict[str, str]:
    """Map the path of each submodule in ``.gitmodules`` to its name."""
    if not is_file(git.folder / ".gitmodules"):
        return {}
    try:
        listed = await git.read_nul_terminated_entries(
            "config", "-z", "--file=.gitmodules", "--get-regexp", r"^submodule\..*\.path$"
        )
    except GitError:  # it lists none, or has conflict markers
        return {}
    pairs = (line.partition("\n") for line in listed)
    return {path: key.removeprefix("submodule.").removesuffix(".path") for key, _, path in pairs}


async def write_working_files_as_tree(
    git: Git, scratch: Path, base: str, set_up: Mapping[str, tuple[str, str]] | None = None
) -> str:
    """Write a git tree with all files of the working tree that git does not ignore, and return the tree's id.

    ``set_up`` lists the changes that the setup command has made. Such a change is left out of the tree unless the file
    was edited afterwards.

    Raises:
        GitError, OSError: A file cannot be read or stored. Such a file is never silently left out.
    """
    try:
        return await _stage_and_write_tree(git, scratch, base, set_up or {})
    except GitError, OSError:  # a file may be unreadable, or have vanished while git read it
        grant_owner_access(git.folder, files=True)
        return await _stage_and_write_tree(git, scratch, base, set_up or {})


async def commit_snapshot(
    git: Git, task: str, tree: str, parents: Sequence[str], seconds: int, ignored: Sequence[str] = ()
) -> str:
    """Create a snapshot commit of ``tree``, and return its id.

    No hook runs, and the same arguments give the same commit.

    The commit message lists the paths of the git-ignored source files ``ignored``. Their content is not stored, since a
    file may be ignored because it has a secret.
    """
    message = f"Unfinished work on {task}\n\n{SNAPSHOT_TRAILER}: {task}\n"
    message += "".join(f"{_IGNORED_TRAILER}: {to_one_line(path)}\n" for path in ignored[:_IGNORED_MAX])
    words = [word for parent in dict.fromkeys(parents) for word in ("-p", parent)]
    date = f"@{seconds} +0000"
    return await git("commit-tree", tree, *words, send=message, GIT_AUTHOR_DATE=date, GIT_COMMITTER_DATE=date)


async def read_ignored_files_from_trailers(git: Git, snapshot: str) -> tuple[str, ...]:
    """Return the ignored source files that a snapshot's trailers name."""
    trailers = f"--format=%(trailers:key={_IGNORED_TRAILER},valueonly)"
    return tuple(
        filter(None, (await git("rev-list", "--no-walk", "--no-commit-header", trailers, snapshot)).split("\n"))
    )


async def diff_tree_entries(git: Git, before: str, after: str) -> dict[str, tuple[str, str]]:
    """Compare the git trees ``before`` and ``after``.

    Map the path of each differing file to its old and new entry, each written as ``MODE OBJECT``.
    """
    fields = await git.read_nul_terminated_entries("diff-tree", "-r", "-z", "--no-renames", before, after)
    rows = ((path, *about.removeprefix(":").split()) for about, path in zip(fields[::2], fields[1::2], strict=True))
    return {path: (f"{old_mode} {old}", f"{new_mode} {new}") for path, old_mode, new_mode, old, new, _ in rows}


async def _stage_and_write_tree(git: Git, scratch: Path, base: str, set_up: Mapping[str, tuple[str, str]]) -> str:
    with TemporaryDirectory(prefix="saving-", dir=scratch) as temporary:
        staging, entries = await _copy_index(git, Path(temporary, "index"), base)
        await _clear_index_skip_flags(staging, entries)
        await _run_update_index(
            staging, "--assume-unchanged", await find_falsely_modified_files(staging, Path(temporary, "files"))
        )
        await _include_nested_repositories(staging, entries, base)
        disk = probe_file_system(Path(temporary))  # an agent or a setup script may have changed these settings
        await staging(
            *(word for key, value in disk.items() for word in ("-c", f"{key}={value}")), "add", "--all", "--sparse"
        )
        if set_up:
            await _undo_setup_changes(staging, set_up)
        return await staging("write-tree")


async def _copy_index(git: Git, copy: Path, base: str) -> tuple[Git, list[GitIndexEntry]]:
    """Copy git's index to the file ``copy``. Return a ``Git`` that uses the copy, and the entries of the copy.

    If the index is missing or damaged, fill the copy from the last commit instead.
    """
    index = await git.find_git_folder() / "index"
    staging = git.with_variables(GIT_INDEX_FILE=str(copy))
    if is_file(index) and not is_symlink(index):
        shutil.copy2(index, copy)  # by its time git knows which files may have changed within the same second
        with suppress(GitError):
            return staging, await read_git_index(staging)
        copy.unlink()
    await staging("read-tree", await git.resolve_revision("HEAD") or base)
    return staging, await read_git_index(staging)


async def _clear_index_skip_flags(git: Git, entries: Sequence[GitIndexEntry]) -> None:
    """Clear the index flags assume-unchanged and skip-worktree, which make git overlook changes.

    Keep skip-worktree on missing files, so that a file outside a sparse checkout does not count as deleted.
    """
    await _run_update_index(git, "--no-assume-unchanged", [each.path for each in entries if each.tag in "hs"])
    skipped = [each.path for each in entries if each.tag in "Ss" and exists(git.folder / each.path)]
    await _run_update_index(git, "--no-skip-worktree", skipped)


async def _include_nested_repositories(git: Git, entries: Sequence[GitIndexEntry], base: str) -> None:
    """Make git add the files of repositories and worktrees that the agent has created inside its workspace.

    Git would record only a commit id for each nested repository, whose files would then be lost with the workspace. To
    prevent that, add a placeholder to the index below each such folder, after which git treats the folder like any
    other. `git add` later drops the placeholder, since it has no file.
    """
    linked = {each.path for each in entries if each.mode == GITLINK_MODE}
    if linked := linked - set(await read_submodule_names(git)):
        listed = await git.read_nul_terminated_entries(
            "--literal-pathspecs", "ls-tree", "-z", base, "--", *sorted(linked)
        )
        linked -= {line.partition("\t")[2] for line in listed if line.startswith(GITLINK_MODE)}
        await _run_update_index(git, "--force-remove", sorted(linked))
    opened = set[str]()
    while True:  # a repository inside a nested one shows only once that is open
        untracked = await git.read_nul_terminated_entries("ls-files", "-z", "--others", "--exclude-standard")
        nested = {name for name in untracked if name.endswith("/")} - opened
        if not nested:
            return
        lines = join_nul_terminated(f"100644 {base}\t{name}.swoosh-placeholder" for name in sorted(nested))
        await git("update-index", "-z", "--index-info", send=lines)
        opened |= nested


async def _undo_setup_changes(git: Git, set_up: Mapping[str, tuple[str, str]]) -> None:
    now = {each.path: f"{each.mode} {each.object}" for each in await read_git_index(git)}
    lines = [
        f"{before}\t{path}"
        for path, (before, after) in set_up.items()
        if now.get(path) == after or (path not in now and after.startswith(_MISSING_FILE_MODE))
    ]
    await git("update-index", "-z", "--index-info", send=join_nul_terminated(lines))


async def _run_update_index(git: Git, option: str, paths: Sequence[str]) -> None:
    if paths:
        await git("update-index", option, "-z", "--stdin", send=join_nul_terminated(paths))
