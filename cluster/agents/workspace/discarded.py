"""Tracks the former tips of the target branch that the user has discarded with `swoosh target reset`.

Each tip gets a ref, ``refs/swoosh/discarded/COMMIT``. So git keeps the commit, and the submission gate can find it
without reading the board.
"""

from collections.abc import Sequence

from cluster.agents.git.branches import SharedBranches

_DISCARDED_REF_PREFIX = "refs/swoosh/discarded"


class DiscardedTargetTips:
    """Manages the git refs that record which tips of the target branch the user has discarded."""

    def __init__(self, branches: SharedBranches) -> None:
        self._branches = branches
        self._noted = set[str]()

    async def record_discarded_tips(self, tips: Sequence[str]) -> list[str]:
        """Create a git ref for each of ``tips``, which the user has discarded from the target branch.

        Skip a tip that is missing and cannot be fetched.

        Return all discarded tips that have a ref, or an empty list if ``tips`` is empty.
        """
        for tip in tips:
            if tip not in self._noted and await self._branches.fetch_commit_if_missing(tip):
                await self._branches.git("update-ref", f"{_DISCARDED_REF_PREFIX}/{tip}", tip)
            self._noted.add(tip)
        return await self._list_recorded_tips() if tips else []

    async def find_reintroduced_commits(self, work: str, base: str, branch: str) -> list[str]:
        """Return the newest discarded commits that ``work`` would bring back to the target branch.

        Leave out commits that ``base`` or the user's ``branch`` already contains.
        """
        if work == base or not (tips := await self._list_recorded_tips()):
            return []
        kept = [base, *filter(None, [await self._branches.read_branch_tip(branch)])]
        return await self._branches.find_merge_bases_not_in_tips(work, tips, kept)

    async def _list_recorded_tips(self) -> list[str]:
        return (await self._branches.git("for-each-ref", "--format=%(objectname)", _DISCARDED_REF_PREFIX)).split()
