"""Finds stray commits, which an agent has made but which are not in the history that it has checked out.

Such commits are on the agent's other branches, in its stash or in its nested worktrees, or the agent has left them
behind by checking out another commit. Commits that the agent has deliberately thrown away or replaced, as with `git
reset` or `--amend`, do not count.
"""

import re
from collections.abc import Iterable
from contextlib import suppress
from itertools import pairwise

from cluster.git.command import Git, GitError

_HEAD_MOVED_PATTERN = re.compile(
    r"(?:reset|[^:]* \((?:start|abort|finish)\)):|(?!commit)[^:(]*: [Ff]ast-forward$|clone:|swoosh$|$"
)
"""Matches the reflog messages which say that HEAD moved to a commit that already existed."""


async def find_stray_commits(git: Git, known: Iterable[str]) -> list[str]:
    """Return the newest commits of a private repository that neither a ``known`` commit nor a remote branch
    contains.
    """
    made, left = await find_created_and_abandoned_commits(git)
    stashed = (await git("stash", "list", "--format=%H")).split()
    excluded = "".join(f"^{commit}\n" for commit in known)
    asked = "".join(f"{commit}\n" for commit in (*left, *stashed)) + excluded
    walk = ("rev-list", "--ignore-missing", "--parents")
    listed = await git(*walk, "--branches", "--tags", "--exclude=refs/*", "--all", "--stdin", send=asked)
    if not listed:
        return []
    fetched = set((await git("rev-list", "--ignore-missing", "--remotes", "--stdin", send=excluded)).split()) - made
    commits = [line.split() for line in listed.split("\n")]
    parents = {parent for _, *some in commits for parent in some}
    return sorted({commit for commit, *_ in commits} - parents - fetched)


async def find_created_and_abandoned_commits(git: Git) -> tuple[set[str], set[str]]:
    """Read HEAD's reflog, and return two sets of commits.

    The first has all commits that were created in this repository. The second has those among them that a checkout or
    an unfinished rebase has left behind.
    """
    logged = []
    with suppress(GitError):  # HEAD is on a branch that has no commit yet
        logged = (await git("log", "--walk-reflogs", "--format=%H %gs")).split("\n")
    made = set[str]()
    left = set[str]()
    for (before, _, _), (commit, _, why) in pairwise(line.partition(" ") for line in ["", *reversed(logged)]):
        if why.startswith("checkout:"):
            left = (left | {before}) - {commit}
        elif not _HEAD_MOVED_PATTERN.match(why):
            made.add(commit)
    state = await git.find_git_folder()
    left |= {path.read_text(errors="replace").strip() for path in state.glob("rebase-*/orig-head")}
    return made, left & made
