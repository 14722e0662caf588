"""Asks git which merged work the user's branch lacks, and what taking all of it would change there."""

from __future__ import annotations

from collections import defaultdict

from cluster.agents.changes.comparison import Comparison, NothingToShow, Work, fetch_content
from cluster.agents.changes.entries import with_counts
from cluster.agents.changes.isolated import isolated
from cluster.agents.changes.reapply import reapply
from cluster.agents.changes.visible import spelled_out
from cluster.agents.git.branches import Branches
from cluster.agents.home import Home
from cluster.agents.policy.merging.target import TARGET
from cluster.agents.policy.status.result import Outstanding, Size
from cluster.agents.policy.text import named_files
from cluster.agents.take.manual_merge import takeover
from cluster.agents.take.untaken import difference
from swoosh.client.tasks import Seen
from swoosh.state import MergeQueue, TaskRules, TaskState

TAKE = "swoosh take"


async def outstanding(home: Home, board: Seen, queue: MergeQueue) -> Outstanding:
    """The merged work that waits. Raises ``RepositoryError`` if git fails, or the remote is away."""
    rules = board.rules
    try:
        change = await whole_change(home, rules)
    except NothingToShow:
        return Outstanding((), Size(0, 0, 0), TAKE)
    if rules.delivery:
        tasks, is_outdated = await _not_pulled(home, board, change), False
    else:
        untaken, is_outdated = await difference(home, board, queue)
        tasks = [each.task for each in untaken]
    with isolated(home, change.commit) as git:
        counts = [each or (0, 0) for _, each in await with_counts(git, change.old, change.head)]
    size = Size(len(counts), sum(added for added, _ in counts), sum(removed for _, removed in counts))
    command = (await takeover(home, rules)).command if rules.delivery or home.top == home.git_folder else TAKE
    return Outstanding(tuple(dict.fromkeys(tasks)), size, command, is_outdated)


async def _not_pulled(home: Home, board: Seen, change: Comparison) -> list[str]:
    """The tasks that a forge has merged, and that the user's branch lacks."""
    by_merge = defaultdict[str, list[str]](list)  # a request may have brought the work of its dependencies
    for name, task in board.tasks.items():
        if task.state == TaskState.MERGED:
            by_merge[task.merged].append(name)
    commits = await Branches(home.git_folder).git("rev-list", "--reverse", f"{change.base}..{change.commit}", "--")
    return [name for commit in commits.split() for name in by_merge[commit]]


async def own_tip(home: Home, rules: TaskRules) -> str | None:
    """The newest commit of the user's branch in this repository."""
    local = Branches(home.git_folder)
    return await local.tip(rules.base) or await local.git.resolve("HEAD")


async def whole_change(home: Home, rules: TaskRules) -> Comparison:
    """The user's branch without and with all merged work. What they have already taken in any way does not show.

    Raises:
        RepositoryError: there is no such work, or it cannot be read.
    """
    branches, target = Branches(home.git_folder, home.remote), rules.base if rules.delivery else rules.target or TARGET
    tip, mine = await branches.tip(target), await own_tip(home, rules)
    if not tip or not mine:
        raise NothingToShow("no work has been merged yet")
    fork = await branches.merge_base(mine, tip)
    await fetch_content(home, fork, tip, mine)
    with isolated(home, tip) as git:
        tree, conflicts = await reapply(git, fork, tip, mine)
    if not conflicts:
        return Comparison(Work.MERGED, tip, mine, mine, tree)
    files = named_files([spelled_out(each) for each in conflicts])
    notice = f"Your branch has other changes in {files}. So this shows all of {target} since it left your branch."
    return Comparison(Work.MERGED, tip, fork, fork, tip, notices=(notice,))
