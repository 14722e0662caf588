"""Chooses the earlier work on a task, and puts it into a new workspace as uncommitted changes.

HEAD stays at the base. So the commits of an attempt never have a snapshot as an ancestor, and hooks and the gate see
the earlier work again as part of the new change.
"""

from __future__ import annotations

import os
from collections.abc import Mapping
from dataclasses import dataclass

from cluster.agents.git.branches import Branches, task_branch
from cluster.agents.git.command import Git, GitError, git
from cluster.agents.interfaces import Resumed
from cluster.agents.policy.submission import OTHER_VERSION
from cluster.agents.workspace.private import NO_HOOKS
from cluster.agents.workspace.snapshot import GITLINK, TRAILER
from swoosh.text import legible

_MARKER = "^>{3,} [0-9a-f]{40}"
"""The last line of a conflict, after a merge of a commit that was named in full. An attribute may set its length."""


@dataclass(frozen=True, slots=True)
class Earlier:
    """The commit from which to resume a task, and the branches with work that it does not contain."""

    commit: str
    others: tuple[str, ...]


async def choose_earlier(branches: Branches, task: str, tips: Mapping[str, str], base: str) -> Earlier | None:
    """The newest work among ``tips``, {branch: commit}, that ``base`` does not contain.

    That is the task's own branch, or a kept branch that continues it. Without an own branch, snapshots go before other
    commits, which may be a stash or an experiment.
    """
    tips = {name: commit for name, commit in tips.items() if not await branches.contains(base, commit)}
    if not tips:
        return None
    newest = tips.get(task_branch(task))
    if newest is None:
        newest_first = ("rev-list", "--no-walk=sorted", *tips.values())
        snapshots = await git(branches.repository, *newest_first, f"--grep=^{TRAILER}:")
        newest = (snapshots or await git(branches.repository, *newest_first)).split()[0]
    for commit in tips.values():
        if commit != newest and await branches.contains(commit, newest):
            newest = commit
    others = [name for name, commit in tips.items() if commit != newest and not await branches.contains(newest, commit)]
    return Earlier(newest, tuple(others))


async def resume(git: Git, earlier: Earlier) -> Resumed:
    """Merge earlier work into the files and the index of a fresh checkout."""
    options = ("--quiet", "--squash", "--ff", "--allow-unrelated-histories")
    try:
        await git(*NO_HOOKS, "merge", *options, earlier.commit)
        unmerged = {}
    except GitError:
        if not (unmerged := await _unmerged(git)):
            raise
    for name in ("SQUASH_MSG", "MERGE_MSG"):  # git would propose the messages of the snapshots for the next commit
        (git.folder / ".git" / name).unlink(missing_ok=True)
    marked = await git.entries("diff", "-z", "--name-only", "--no-textconv", "--text", f"-G{_MARKER}", "HEAD", "--")
    for name, modes in list(unmerged.items()):
        original, _, side = name.rpartition("~")
        if side in ("HEAD", earlier.commit) and os.path.lexists(git.folder / name):
            await _rename_to_other_version(git, name, original)
            unmerged[original] = unmerged.pop(name)
        elif name not in marked and {"2", "3"} <= set(modes) and GITLINK not in modes.values():
            await _write_both_versions(git, name)
    beside = await git.entries("ls-files", "-z", "--cached", "--others", "--exclude-standard", f"*{OTHER_VERSION}")
    conflicts = sorted({*marked, *unmerged, *beside})
    return Resumed(earlier.commit, tuple(map(legible, conflicts)), earlier.others)


async def _unmerged(git: Git) -> dict[str, dict[str, str]]:
    """{path: {stage: mode}} of the files with conflicts. Stage 2 is the target's version, 3 the earlier work."""
    found: dict[str, dict[str, str]] = {}
    for line in await git.entries("ls-files", "-z", "--unmerged"):
        about, _, name = line.partition("\t")
        mode, _, stage = about.split()
        found.setdefault(name, {})[stage] = mode
    return found


async def _rename_to_other_version(git: Git, name: str, original: str) -> None:
    """If one side has a folder or a link, git moves the other to ``FILE~HEAD``. The gate would let that name pass."""
    (git.folder / name).replace(git.folder / f"{original}{OTHER_VERSION}")
    await git("update-index", "--force-remove", "--", name)


async def _write_both_versions(git: Git, name: str) -> None:
    """Git has left the target's version in the file. Move it aside, and put the earlier work there."""
    (git.folder / name).replace(git.folder / f"{name}{OTHER_VERSION}")
    await git("checkout-index", "--force", "--stage=3", "--", name)
