"""Finds the refs and reflogs of SWOOSH that keep commits from being pruned after the user has removed them."""

import re
from collections.abc import Collection, Sequence

from cluster.agents.git.branches import SharedBranches

BRANCH_REF_PREFIX = "refs/heads/"
_SWOOSH_REFS = ("refs/swoosh", f"{BRANCH_REF_PREFIX}swoosh")
_TASK_REF_PATTERN = re.compile(
    r"(?:refs/swoosh/(?:saved|published|unpushed)|(?:refs/heads/)?swoosh/(?:kept|tasks))/([^/]+)"
)


def parse_task_id_from_ref(ref: str) -> str | None:
    """Return the id of the task whose work is on this ref or branch, or None if it is not a task's ref."""
    match = _TASK_REF_PATTERN.match(ref)
    return match[1] if match else None


async def list_task_refs(branches: SharedBranches, tasks: Collection[str]) -> dict[str, str]:
    """Return {ref: commit} for the refs in this repository with work on these tasks."""
    return {
        name: commit
        for name, commit in (await _list_swoosh_refs(branches)).items()
        if parse_task_id_from_ref(name) in tasks
    }


async def list_refs_containing(branches: SharedBranches, commits: Sequence[str]) -> dict[str, str]:
    """Return {ref: commit} for SWOOSH's refs in this repository that contain one of these commits."""
    filters = [f"--contains={each}" for each in commits if await branches.has_commit(each)]
    return await _list_swoosh_refs(branches, *filters) if filters else {}


async def _list_swoosh_refs(branches: SharedBranches, *filters: str) -> dict[str, str]:
    listed = await branches.git("for-each-ref", "--format=%(refname) %(objectname)", *filters, *_SWOOSH_REFS)
    return dict(line.split() for line in listed.splitlines())


async def list_remote_branches_containing(branches: SharedBranches, commits: Sequence[str]) -> dict[str, str]:
    """Return {branch: commit} for SWOOSH's branches on the shared remote that contain one of these commits."""
    tips = await branches.read_branch_tips("swoosh/*") if branches.remote and commits else {}
    return {
        name: tip for name, tip in tips.items() if any([await branches.has_ancestor(tip, each) for each in commits])
    }


async def list_refs_with_reflog(branches: SharedBranches, *patterns: str) -> list[str]:
    """Return the refs that match one of ``patterns`` and have a reflog.

    Git cannot list all commits that a reflog protects from pruning, so callers must assume that any reflog may protect
    any commit.
    """
    refs = (await branches.git("for-each-ref", "--format=%(refname)", *patterns)).split()
    return [ref for ref in refs if await branches.git("rev-list", "--walk-reflogs", "--max-count=1", ref, "--")]
