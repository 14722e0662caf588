"""Applies the selected changes of merged tasks one after the other for `swoosh take`, without moving any branch."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import NamedTuple

from cluster.agents.git.merge import ChangelogResolution
from cluster.agents.merging.interfaces import MergeConflict, TrialMerge
from cluster.agents.merging.lock_conflicts import are_all_lock_files
from cluster.agents.merging.trial_merges import TrialMerger
from cluster.agents.policy.changelogs.merge import is_changelog_path
from cluster.agents.take.policy.selection import pair_tasks_with_their_reverts
from cluster.agents.take.untaken import UntakenMerge
from cluster.git.command import Git
from swoosh.client.tasks import BoardSnapshot

_PREREQUISITE_TRIALS_MAX = 20
"""A conflicting change may build on tasks that were skipped.

To find those, at most this many candidates are tested by leaving them out.
"""


class AppliedChange(NamedTuple):
    """Holds a task's change, and the result of applying that change on top of the changes before it."""

    work: UntakenMerge
    result: TrialMerge


class AppliedSeries(NamedTuple):
    """Holds the result of applying the changes at ``positions`` without a conflict.

    ``tree`` is the final git tree, and ``empty`` lists the tasks whose change had no effect.
    """

    positions: Sequence[int]
    applied: list[AppliedChange]
    empty: list[str]
    tree: str


class SeriesConflict(NamedTuple):
    """Describes a change that cannot be applied, because it conflicts in ``files``.

    ``position`` is its index in the series of changes.
    """

    position: int
    work: UntakenMerge
    files: tuple[str, ...]


class ChangeOrderConflict(NamedTuple):
    """Describes a change that must not be taken before the ``earlier`` tasks, since the files would then end up
    differently.
    """

    change: SeriesConflict
    earlier: list[str]


@dataclass(frozen=True, slots=True)
class ChangeSeriesApplier:
    """Applies a selection of the merged changes that the commit ``start`` lacks.

    ``untaken`` holds those changes in the order of their merges.
    """

    merges: TrialMerger
    git: Git
    untaken: Sequence[UntakenMerge]
    start: TrialMerge
    board: BoardSnapshot

    async def apply_selected_changes(self, positions: Sequence[int]) -> AppliedSeries | SeriesConflict:
        """Apply the changes at ``positions`` in ``untaken`` one after the other.

        Return the result, or the first conflict.
        """
        last = self.start
        applied = []
        empty = []
        for count, position in enumerate(positions):
            work = self.untaken[position]
            skips_some = count < position
            # A skipped change may have created the changelog.
            how = ChangelogResolution.APPLY_OR_CREATE if skips_some else ChangelogResolution.APPLY
            result = await self.merges.cherry_pick_change(
                last.commit, work.before, work.after, self.board.rules, how, runs_tools=True
            )
            if isinstance(result, MergeConflict):
                return SeriesConflict(position, work, result.files)
            if result.tree == last.tree:
                empty.append(work.task)
            else:
                applied.append(AppliedChange(work, last := result))
        return AppliedSeries(positions, applied, empty, last.tree)

    async def find_order_conflict(self, series: AppliedSeries) -> ChangeOrderConflict | None:
        """Return a conflict if the changes that ``series`` skips cannot be taken later with the same result.

        Otherwise return None.

        A change may apply cleanly and yet undo a part of a skipped one. Taking the skipped one later would bring that
        part back. Changelogs and lock files do not count, since they are merged by their entries.
        """
        chosen = series.positions
        passed = range(max(chosen, default=0))
        skipped = sorted({each for each in passed if self.untaken[each].doubt is None} - {*chosen})
        if not skipped:
            return None
        paths = {each: await self._list_order_sensitive_paths(each) for each in (*chosen, *skipped)}
        overlaps = [
            (early, late) for early in skipped for late in chosen if early < late and paths[early] & paths[late]
        ]
        if not overlaps or isinstance(
            in_order := await self.apply_selected_changes(sorted([*chosen, *skipped])), SeriesConflict
        ):
            return None
        if isinstance(reordered := await self.apply_selected_changes([*chosen, *skipped]), SeriesConflict):
            different = set(reordered.files)
        else:
            different = set(await self._list_paths_changed_between(in_order.tree, reordered.tree))
        for late in sorted({late for _, late in overlaps}):
            shared = {early: paths[early] & paths[late] & different for early, each in overlaps if each == late}
            if files := set[str]().union(*shared.values()):
                earlier = [self.untaken[early].task for early in shared if shared[early]]
                return ChangeOrderConflict(SeriesConflict(late, self.untaken[late], tuple(sorted(files))), earlier)
        return None

    async def drop_tasks_and_their_reverts(self, series: AppliedSeries) -> tuple[AppliedSeries, list[str]]:
        """Leave each reverted task and its revert out of ``series``, provided that the final files stay the same.

        Return the resulting series, and the reverted tasks that were left out.
        """
        if pairs := self._map_tasks_to_revert_positions(series.positions):
            shorter = await self.apply_selected_changes(sorted({*series.positions} - {*pairs, *pairs.values()}))
            if isinstance(shorter, AppliedSeries) and shorter.tree == series.tree:
                return shorter, [self.untaken[each].task for each in pairs]
        return series, []

    async def find_skipped_prerequisite_tasks(self, conflict: SeriesConflict, chosen: Sequence[int]) -> list[str]:
        """Return the tasks that were not ``chosen`` although the change in ``conflict`` builds on them.

        If such a task was reverted, also return its revert.
        """
        before = [each for each in chosen if each <= conflict.position]
        skipped = sorted({*range(conflict.position)} - {*chosen})
        needed = [each for each in skipped if not {*conflict.files}.isdisjoint(await self._list_changed_paths(each))]
        for position in needed[-_PREREQUISITE_TRIALS_MAX:][::-1] if needed[1:] else ():
            fewer = [each for each in needed if each != position]
            if isinstance(await self.apply_selected_changes(sorted([*before, *fewer])), AppliedSeries):
                needed = fewer
        reverts = self._map_tasks_to_revert_positions(range(len(self.untaken)))
        return [self.untaken[x].task for x in sorted({*needed, *(reverts[x] for x in needed if x in reverts)})]

    def _map_tasks_to_revert_positions(self, positions: Sequence[int]) -> dict[int, int]:
        pairs = pair_tasks_with_their_reverts([self.untaken[each].task for each in positions], self.board.tasks)
        return {positions[task]: positions[revert] for task, revert in pairs}

    async def _list_changed_paths(self, position: int) -> list[str]:
        work = self.untaken[position]
        return await self._list_paths_changed_between(work.before, work.after)

    async def _list_order_sensitive_paths(self, position: int) -> set[str]:
        """List the changed files in which the order of changes can matter."""
        paths = await self._list_changed_paths(position)
        return {each for each in paths if not (is_changelog_path(each) or are_all_lock_files([each]))}

    async def _list_paths_changed_between(self, before: str, after: str) -> list[str]:
        return await self.git.read_nul_terminated_entries("diff-tree", "-r", "-z", "--name-only", before, after)
