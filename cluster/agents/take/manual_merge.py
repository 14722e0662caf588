"""Tells the user how to merge the target branch into their own branch with git."""

import shlex
from pathlib import Path
from typing import NamedTuple

from cluster.agents.git.branches import SharedBranches
from cluster.agents.policy.inert_text import undo_escapes
from cluster.agents.policy.merging.target import DEFAULT_TARGET_BRANCH
from cluster.common.text import to_one_line
from cluster.git.command import AGENT_EMAIL_SUFFIX, run_git_in_folder
from cluster.local_cluster.home import RepositoryHome
from swoosh.state import TaskRules


class ManualMergeAdvice(NamedTuple):
    """Tells the user how to merge the target branch by hand.

    ``commits`` counts the target branch's commits that the user's branch lacks. ``command`` is the git command that
    merges them.
    """

    commits: int
    command: str


async def build_manual_merge_advice(home: RepositoryHome, rules: TaskRules) -> ManualMergeAdvice:
    """Count the target branch's commits that the user's branch lacks, and build the git command that merges them.

    If the project uses pull requests, the remote's base branch takes the place of the target branch.
    """
    target = rules.base if rules.delivery else rules.target or DEFAULT_TARGET_BRANCH
    base = rules.base
    tip = await SharedBranches(home.git_folder, home.remote).read_branch_tip(target)
    user_tip = await SharedBranches(home.git_folder).read_branch_tip(base)
    commits = (
        int(await run_git_in_folder(home.git_folder, "rev-list", "--count", f"{user_tip or 'HEAD'}..{tip}"))
        if tip
        else 0
    )
    if home.top == home.git_folder and rules.delivery and home.remote:
        return ManualMergeAdvice(commits, f"git fetch {shlex.quote(home.remote)} {shlex.quote(f'{base}:{base}')}")
    if home.top == home.git_folder:
        return ManualMergeAdvice(commits, f"git push . {shlex.quote(f'{target}:{base}')}")
    current = await run_git_in_folder(home.top, "branch", "--show-current")
    switch = f"git switch {shlex.quote(base)} && " if current != base and (user_tip or (base and home.remote)) else ""
    if switch and user_tip and (elsewhere := await SharedBranches(home.git_folder).find_checkout_folder(base)):
        switch = f"cd {shlex.quote(elsewhere)} && "  # git lets only one worktree check out a branch
    merge = f"git pull {shlex.quote(home.remote)}" if home.remote else "git merge"
    return ManualMergeAdvice(commits, f"{switch}{merge} {shlex.quote(target)}")


async def list_commits_by_people(folder: Path, base: str, tip: str) -> dict[str, str]:
    """Map the id of each commit in ``base..tip`` that a person has made, rather than an agent or a merger, to the
    commit's subject.
    """
    output = await run_git_in_folder(folder, "log", "--format=%H %ce %s", f"{base}..{tip}")
    commits = (line.split(" ", 2) for line in output.split("\n") if line)
    return {
        commit: to_one_line(undo_escapes(subject))
        for commit, email, subject in commits
        if not email.endswith(AGENT_EMAIL_SUFFIX)
    }
