"""Makes two commits in a user's repository, and lets a merger try to merge them."""

from cluster.agents.merging.repository import GitMergeRepository
from cluster.runtime.clock import SystemClock
from tests.helpers.agents.workspaces import COMMIT, RULES


async def repository_of(user):
    return GitMergeRepository(await user.home(), SystemClock())


def sides(user, ours, theirs, before="true"):
    """Two commits on top of main, each made by a script."""
    user.sh(f"{before}; {COMMIT} before --allow-empty")
    made = [f"git switch -q --detach main; {each}; {COMMIT} side; git rev-parse HEAD" for each in (ours, theirs)]
    return user.sh("; ".join([*made, "git switch -q main"])).split()


async def merge(user, *commits):
    repository = await repository_of(user)
    async with repository.try_hold_merger_lock():
        return await repository.merge(*commits, RULES)
