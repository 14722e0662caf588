"""Which merged tasks the user has not taken onto their branch yet. It needs no running merger, and changes nothing."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import NamedTuple

from cluster.agents.following.comparison import Comparer
from cluster.agents.following.policy.work import Doubt
from cluster.agents.git.branches import Branches
from cluster.agents.home import Home
from cluster.agents.interfaces import SandboxMode
from cluster.agents.merging.repository import GitMergeRepository
from cluster.agents.policy.merging.target import TARGET, Target
from cluster.agents.workspace.sandbox import choose
from cluster.runtime.clock import SystemClock
from swoosh.client.tasks import Seen
from swoosh.state import MergeQueue


class Untaken(NamedTuple):
    """A ``merge`` of a task, whose change is the difference between the commits ``before`` and ``after``.

    With a ``doubt``, it must not reach the user's branch unless they ask for it.
    """

    task: str
    merge: str
    before: str
    after: str
    doubt: Doubt | None = None


class Difference(NamedTuple):
    """The ``untaken`` work, oldest first. If the target ``is_outdated``, it has commits that the user has removed."""

    untaken: list[Untaken]
    is_outdated: bool


@asynccontextmanager
async def for_comparing(home: Home) -> AsyncIterator[GitMergeRepository]:
    """The repository, for a command that applies changes. A merge driver runs in the sandbox, if there is one."""
    repository = GitMergeRepository(home, SystemClock(), await choose(None, SandboxMode.PROTECT, lambda _: None))
    async with repository.trial_merges:
        yield repository


async def untaken_work(home: Home, board: Seen, queue: MergeQueue, onto: str | None = None) -> list[Untaken]:
    """The merged work that the commit ``onto`` lacks; see ``difference``."""
    return (await difference(home, board, queue, onto)).untaken


async def difference(home: Home, board: Seen, queue: MergeQueue, onto: str | None = None) -> Difference:
    """How the target differs from the commit ``onto``. The default is the user's local base branch.

    Raises:
        RepositoryError: git failed.
    """
    rules, local = board.rules, Branches(home.git_folder)
    branch = rules.target or TARGET
    async with for_comparing(home) as repository:
        tip = (await repository.tips(branch)).get(branch)
        onto = onto or await local.tip(rules.base) or await local.git.resolve("HEAD")
        if not (tip and onto):
            return Difference([], is_outdated=False)
        comparison = await Comparer(repository, board, queue, Target(branch, tip, onto, rules)).compare()
    untaken = [
        Untaken(each.task, each.id, each.change.before, each.change.after, each.doubt)
        for each in comparison.untaken
        if each.task in board.tasks and each.change and each.change.before
        if not (home.remote and each.was_in)  # a colleague has taken it, and this clone has not pulled that
    ]
    return Difference(untaken, bool(comparison.removed) and not home.remote)  # with one, a clone may only be behind
