"""The tips that the user has discarded from the target with `swoosh target reset`.

Each gets a ref, ``refs/swoosh/discarded/COMMIT``. So git keeps it, and the gate knows it without reading the board.
"""

from __future__ import annotations

from collections.abc import Sequence

from cluster.agents.git.branches import Branches

_REFS = "refs/swoosh/discarded"


class Discarded:
    """The discarded tips that one repository has."""

    def __init__(self, branches: Branches) -> None:
        self._branches = branches
        self._noted = set[str]()

    async def note(self, tips: Sequence[str]) -> list[str]:
        """Give the tips that the board names their refs, as far as they can be had. Returns all that have one."""
        for tip in tips:
            if tip not in self._noted and await self._branches.fetch_if_missing(tip):
                await self._branches.git("update-ref", f"{_REFS}/{tip}", tip)
            self._noted.add(tip)
        return await self._tips() if tips else []

    async def brought_back(self, work: str, base: str, branch: str) -> list[str]:
        """The newest discarded commits that ``work`` contains, although neither its base nor the user's branch does."""
        if work == base or not (tips := await self._tips()):
            return []
        kept = [base, *filter(None, [await self._branches.tip(branch)])]
        return await self._branches.find_merge_bases_outside(work, tips, kept)

    async def _tips(self) -> list[str]:
        return (await self._branches.git("for-each-ref", "--format=%(objectname)", _REFS)).split()
