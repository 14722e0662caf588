"""Tracks the tips that the user has discarded from the target with `swoosh target reset`.

Each gets a ref, ``refs/swoosh/discarded/COMMIT``. So git keeps it, and the gate knows it without reading the board.
"""

from __future__ import annotations

from collections.abc import Sequence

from cluster.agents.git.branches import Branches

_DISCARDED_REF_PREFIX = "refs/swoosh/discarded"


class DiscardedTips:
    """Manages the refs of the discarded target tips in one repository."""

    def __init__(self, branches: Branches) -> None:
        self._branches = branches
        self._noted = set[str]()

    async def record_tips(self, tips: Sequence[str]) -> list[str]:
        """Create a ref for each of the board's discarded tips that can be fetched. Return all tips that have a ref."""
        for tip in tips:
            if tip not in self._noted and await self._branches.fetch_if_missing(tip):
                await self._branches.git("update-ref", f"{_DISCARDED_REF_PREFIX}/{tip}", tip)
            self._noted.add(tip)
        return await self._list_recorded_tips() if tips else []

    async def find_reintroduced_commits(self, work: str, base: str, branch: str) -> list[str]:
        """Return the newest discarded commits that ``work`` contains, although neither its base nor the user's
        branch does.
        """
        if work == base or not (tips := await self._list_recorded_tips()):
            return []
        kept = [base, *filter(None, [await self._branches.tip(branch)])]
        return await self._branches.find_merge_bases_outside(work, tips, kept)

    async def _list_recorded_tips(self) -> list[str]:
        return (await self._branches.git("for-each-ref", "--format=%(objectname)", _DISCARDED_REF_PREFIX)).split()
