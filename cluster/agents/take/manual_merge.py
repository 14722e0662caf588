"""What the user can take over from the target into their own branch."""

from __future__ import annotations

import shlex
from pathlib import Path
from typing import NamedTuple

from cluster.agents.git.branches import Branches
from cluster.agents.git.command import AGENT_EMAIL_SUFFIX, git
from cluster.agents.home import Home
from cluster.agents.policy.merging.target import TARGET
from cluster.agents.policy.text import one_line
from swoosh.state import TaskRules


class Takeover(NamedTuple):
    """How many commits the target has that the user's branch lacks, and the command that merges them into it."""

    commits: int
    command: str


async def takeover(home: Home, rules: TaskRules) -> Takeover:
    """What the user can merge from the target into their own branch, and how.

    If a forge merges, the remote's base branch takes the place of the target.
    """
    target, base = rules.base if rules.delivery else rules.target or TARGET, rules.base
    tip = await Branches(home.git_folder, home.remote).tip(target)
    mine = await Branches(home.git_folder).tip(base)
    commits = int(await git(home.git_folder, "rev-list", "--count", f"{mine or 'HEAD'}..{tip}")) if tip else 0
    if home.top == home.git_folder and rules.delivery and home.remote:
        return Takeover(commits, f"git fetch {shlex.quote(home.remote)} {shlex.quote(f'{base}:{base}')}")
    if home.top == home.git_folder:
        return Takeover(commits, f"git push . {shlex.quote(f'{target}:{base}')}")
    here = await git(home.top, "branch", "--show-current")
    switch = f"git switch {shlex.quote(base)} && " if here != base and (mine or (base and home.remote)) else ""
    if switch and mine and (elsewhere := await Branches(home.git_folder).find_checkout(base)):
        switch = f"cd {shlex.quote(elsewhere)} && "  # git lets only one worktree have a branch
    take = f"git pull {shlex.quote(home.remote)}" if home.remote else "git merge"
    return Takeover(commits, f"{switch}{take} {shlex.quote(target)}")


async def people_made(where: Path, base: str, tip: str) -> dict[str, str]:
    """{commit: subject} for the commits in ``base..tip`` that people have made, not agents or mergers."""
    said = await git(where, "log", "--format=%H %ce %s", f"{base}..{tip}")
    commits = (line.split(" ", 2) for line in said.split("\n") if line)
    return {commit: one_line(subject) for commit, who, subject in commits if not who.endswith(AGENT_EMAIL_SUFFIX)}
