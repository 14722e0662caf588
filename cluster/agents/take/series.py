"""Applies a selection of changes one after the other, without moving a branch."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import NamedTuple

from cluster.agents.git.command import Git
from cluster.agents.git.merge import ChangelogResolution
from cluster.agents.merging.interfaces import MergeConflict, TrialMerge
from cluster.agents.merging.trial_merges import TrialMerger
from cluster.agents.take.policy.selection import find_reverted_pairs
from cluster.agents.take.untaken import UntakenMerge
from swoosh.client.tasks import BoardSnapshot

_TRIALS_MAX = 20
"""At most this many possible prerequisites of a conflicting change are tested by leaving them out."""


class AppliedChange(NamedTuple):
    """A task's change, and the result of applying it on top of the changes before it."""

    work: UntakenMerge
    result: TrialMerge


class AppliedSeries(NamedTuple):
    """The result of applying the changes at ``positions`` without a conflict.

    ``tree`` is the final tree, and ``empty`` lists the tasks whose change had no effect.
    """

    positions: Sequence[int]
    applied: list[AppliedChange]
    empty: list[str]
    tree: str


class SeriesConflict(NamedTuple):
    """The change at ``position`` in a series, which cannot be applied because it conflicts in ``files``."""

    position: int
    work: UntakenMerge
    files: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class ChangeSeries:
    """The changes that the commit ``start`` lacks, in the order of their merges, with methods to apply them."""

    merges: TrialMerger
    git: Git
    untaken: Sequence[UntakenMerge]
    start: TrialMerge
    board: BoardSnapshot

    async def apply(self, positions: Sequence[int]) -> AppliedSeries | SeriesConflict:
        """Apply the changes at these positions, and stop at the first conflict."""
        last, applied, empty = self.start, [], []
        for count, position in enumerate(positions):
            work, skips_some = self.untaken[position], count < position
            # A skipped change may have created the changelog.
            how = ChangelogResolution.APPLY_OR_CREATE if skips_some else ChangelogResolution.APPLY
            result = await self.merges.apply(
                last.commit, work.before, work.after, self.board.rules, how, runs_tools=True
            )
            if isinstance(result, MergeConflict):
                return SeriesConflict(position, work, result.files)
            if result.tree == last.tree:
                empty.append(work.task)
            else:
                applied.append(AppliedChange(work, last := result))
        return AppliedSeries(positions, applied, empty, last.tree)

    async def drop_reverted(self, series: AppliedSeries) -> tuple[AppliedSeries, list[str]]:
        """Leave out reverted tasks and their reverts if that gives the same files.

        Return the resulting series, and the tasks that were left out.
        """
        if pairs := self._find_reverted_pairs(series.positions):
            shorter = await self.apply(sorted({*series.positions} - {*pairs, *pairs.values()}))
            if isinstance(shorter, AppliedSeries) and shorter.tree == series.tree:
                return shorter, [self.untaken[each].task for each in pairs]
        return series, []

    async def find_prerequisites(self, conflict: SeriesConflict, chosen: Sequence[int]) -> list[str]:
        """Return the skipped tasks on which a conflicting change builds. A reverted task comes with its revert."""
        before = [each for each in chosen if each <= conflict.position]
        skipped = sorted({*range(conflict.position)} - {*chosen})
        needed = [each for each in skipped if not {*conflict.files}.isdisjoint(await self._list_changed_paths(each))]
        for position in needed[-_TRIALS_MAX:][::-1] if needed[1:] else ():
            fewer = [each for each in needed if each != position]
            if isinstance(await self.apply(sorted([*before, *fewer])), AppliedSeries):
                needed = fewer
        reverts = self._find_reverted_pairs(range(len(self.untaken)))
        return [self.untaken[x].task for x in sorted({*needed, *(reverts[x] for x in needed if x in reverts)})]

    def _find_reverted_pairs(self, positions: Sequence[int]) -> dict[int, int]:
        pairs = find_reverted_pairs([self.untaken[each].task for each in positions], self.board.tasks)
        return {positions[task]: positions[revert] for task, revert in pairs}

    async def _list_changed_paths(self, position: int) -> list[str]:
        work = self.untaken[position]
        return await self.git.read_entries("diff-tree", "-r", "-z", "--name-only", work.before, work.after)
