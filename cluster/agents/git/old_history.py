"""Finds the refs and reflogs with which SWOOSH keeps commits alive that the user has removed from their branch."""

from __future__ import annotations

import re
from collections.abc import Collection, Sequence

from cluster.agents.git.branches import Branches

HEADS = "refs/heads/"
_OURS = ("refs/swoosh", f"{HEADS}swoosh")
_TASK = re.compile(r"(?:refs/swoosh/(?:saved|published|unpushed)|(?:refs/heads/)?swoosh/(?:kept|tasks))/([^/]+)")


def task_of(ref: str) -> str | None:
    """The task whose work a ref or branch keeps."""
    found = _TASK.match(ref)
    return found[1] if found else None


async def refs_of_tasks(branches: Branches, tasks: Collection[str]) -> dict[str, str]:
    """{ref: commit} for the refs in this repository with work on these tasks."""
    return {name: commit for name, commit in (await _refs(branches)).items() if task_of(name) in tasks}


async def refs_with(branches: Branches, commits: Sequence[str]) -> dict[str, str]:
    """{ref: commit} for SWOOSH's refs in this repository that contain one of these commits."""
    wanted = [f"--contains={each}" for each in commits if await branches.has(each)]
    return await _refs(branches, *wanted) if wanted else {}


async def _refs(branches: Branches, *wanted: str) -> dict[str, str]:
    listed = await branches.git("for-each-ref", "--format=%(refname) %(objectname)", *wanted, *_OURS)
    return dict(line.split() for line in listed.splitlines())


async def remote_branches_with(branches: Branches, commits: Sequence[str]) -> dict[str, str]:
    """{branch: commit} for SWOOSH's branches on the shared remote that contain one of these commits."""
    tips = await branches.tips("swoosh/*") if branches.remote and commits else {}
    return {name: tip for name, tip in tips.items() if any([await branches.contains(tip, each) for each in commits])}


async def with_reflog(branches: Branches, *patterns: str) -> list[str]:
    """The matching refs that have a reflog. Git does not show all commits that one keeps, so it may keep any."""
    refs = (await branches.git("for-each-ref", "--format=%(refname)", *patterns)).split()
    return [ref for ref in refs if await branches.git("rev-list", "--walk-reflogs", "--max-count=1", ref, "--")]
