"""Applies a choice of changes one after the other, on no branch."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import NamedTuple

from cluster.agents.git.command import Git
from cluster.agents.git.merge import ChangelogResolution
from cluster.agents.merging.interfaces import MergeConflict, TrialMerge
from cluster.agents.merging.trial_merges import TrialMerges
from cluster.agents.take.policy.selection import reverted_pairs
from cluster.agents.take.untaken import Untaken
from swoosh.client.tasks import Seen

_TRIALS_MAX = 20
"""For how many of the tasks that may be needed it is tried whether they are."""


class Applied(NamedTuple):
    """A task's change on top of those before it."""

    work: Untaken
    result: TrialMerge


class Fit(NamedTuple):
    """The changes at ``positions`` give this ``tree``. Those of the ``empty`` tasks change nothing."""

    positions: Sequence[int]
    applied: list[Applied]
    empty: list[str]
    tree: str


class Misfit(NamedTuple):
    """The ``work`` at a ``position`` conflicts in these files."""

    position: int
    work: Untaken
    files: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Series:
    """The work that the commit ``start`` lacks, in the order of its merges."""

    merges: TrialMerges
    git: Git
    untaken: Sequence[Untaken]
    start: TrialMerge
    board: Seen

    async def apply(self, positions: Sequence[int]) -> Fit | Misfit:
        """Apply the changes at these positions, up to the first conflict."""
        last, applied, empty = self.start, [], []
        for count, position in enumerate(positions):
            work, skips_some = self.untaken[position], count < position
            how = (
                ChangelogResolution.APPLY_OR_CREATE if skips_some else ChangelogResolution.APPLY
            )  # one may have begun the changelog
            result = await self.merges.apply(
                last.commit, work.before, work.after, self.board.rules, how, runs_tools=True
            )
            if isinstance(result, MergeConflict):
                return Misfit(position, work, result.files)
            if result.tree == last.tree:
                empty.append(work.task)
            else:
                applied.append(Applied(work, last := result))
        return Fit(positions, applied, empty, last.tree)

    async def without_reverted(self, fit: Fit) -> tuple[Fit, list[str]]:
        """Leave out reverted tasks with their reverts, if that gives the same files. Also returns those tasks."""
        if pairs := self._pairs(fit.positions):
            shorter = await self.apply(sorted({*fit.positions} - {*pairs, *pairs.values()}))
            if isinstance(shorter, Fit) and shorter.tree == fit.tree:
                return shorter, [self.untaken[each].task for each in pairs]
        return fit, []

    async def needed_for(self, misfit: Misfit, chosen: Sequence[int]) -> list[str]:
        """The other tasks on which conflicting work builds. A reverted one comes with its revert."""
        before = [each for each in chosen if each <= misfit.position]
        skipped = sorted({*range(misfit.position)} - {*chosen})
        needed = [each for each in skipped if not {*misfit.files}.isdisjoint(await self._paths(each))]
        for position in needed[-_TRIALS_MAX:][::-1] if needed[1:] else ():
            fewer = [each for each in needed if each != position]
            if isinstance(await self.apply(sorted([*before, *fewer])), Fit):
                needed = fewer
        reverts = self._pairs(range(len(self.untaken)))
        return [self.untaken[x].task for x in sorted({*needed, *(reverts[x] for x in needed if x in reverts)})]

    def _pairs(self, positions: Sequence[int]) -> dict[int, int]:
        pairs = reverted_pairs([self.untaken[each].task for each in positions], self.board.tasks)
        return {positions[task]: positions[revert] for task, revert in pairs}

    async def _paths(self, position: int) -> list[str]:
        work = self.untaken[position]
        return await self.git.read_entries("diff-tree", "-r", "-z", "--name-only", work.before, work.after)
