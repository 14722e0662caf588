"""Tracks the former tips of the target branch that the user has discarded with `swoosh target reset`.

Each tip gets a ref, ``refs/swoosh/discarded/COMMIT``. So git keeps the commit, and the submission gate can find it
without reading the board.
"""

from __future__ import annotations

from collections.abc import Sequence

from cluster.agents.git.branches import Branches

_DISCARDED_REF_PREFIX = "refs/swoosh/discarded"


class DiscardedTips:
    """Manages the git refs that record which tips of the target branch the user has discarded."""

    def __init__(self, branches: Branches) -> None:
        self._branches = branches
        self._noted = set[str]()

    async def record_tips(self, tips: Sequence[str]) -> list[str]:
        """Create a ref for each of the discarded target branch ``tips`` that is present or can be fetched.

        Return all discarded tips that have a ref, or an empty list if ``tips`` is empty.
        """
        for tip in tips:
            if tip not in self._noted and await self._branches.fetch_if_missing(tip):
                await self._branches.git("update-ref", f"{_DISCARDED_REF_PREFIX}/{tip}", tip)
            self._noted.add(tip)
        return await self._list_recorded_tips() if tips else []

    async def find_reintroduced_commits(self, work: str, base: str, branch: str) -> list[str]:
        """Return the newest commits that were discarded from the target branch and that ``work`` contains, although
        neither ``base`` nor the user's ``branch`` contains them.
        """
        if work == base or not (tips := await self._list_recorded_tips()):
            return []
        kept = [base, *filter(None, [await self._branches.tip(branch)])]
        return await self._branches.find_merge_bases_outside(work, tips, kept)

    async def _list_recorded_tips(self) -> list[str]:
        return (await self._branches.git("for-each-ref", "--format=%(objectname)", _DISCARDED_REF_PREFIX)).split()
