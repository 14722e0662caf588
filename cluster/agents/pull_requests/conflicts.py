"""Finds the open pull requests that conflict with the base branch, or whose changes the base branch already has.

A pull request is merged on trial once, and again only when the base branch has changed one of the pull request's files,
or a folder to which it adds a migration.
So a new commit on the base branch costs one git process, however many pull requests are open.
"""

from collections.abc import Iterable
from contextlib import suppress

from cluster.agents.forges.interface import Forge, ForgeItemNotFound
from cluster.agents.git.branches import format_task_branch_name
from cluster.agents.merge_queue.batches import BatchTester
from cluster.agents.merging.interfaces import MergeConflict, MergeRepository, TrialMerge
from cluster.agents.merging.log import QueueSnapshot
from cluster.agents.policy.applications.migrations import list_migration_folders
from cluster.agents.policy.merging.target import TargetBranchState
from cluster.agents.policy.tasks.unmerged_dependencies import get_pull_request_dependencies
from cluster.runtime.clock import Clock
from swoosh.state import BoardTask, Dependency, PullState

EMPTY_PULL_GRACE_SECONDS = 55.0
"""An open pull request counts as empty only after the base branch has had all its changes for this many seconds.

The wait is needed because a forge moves the base branch before it reports a merge.
"""


class PullConflictDetector:
    """Finds the open pull requests of one project that conflict with the base branch or have become empty."""

    def __init__(self, forge: Forge, repository: MergeRepository, batches: BatchTester, clock: Clock) -> None:
        self._forge = forge
        self._repository = repository
        self._batches = batches
        self._clock = clock
        self._tip: str | None = None
        self._fitting: dict[str, tuple[str, frozenset[str]]] = {}
        """For each task whose request merges into that tip: its last pushed commit, and the files that it changes."""
        self._empty: dict[str, tuple[str, float]] = {}
        """For each task whose open request would change nothing: its last pushed commit, and since when."""

    async def invalidate_trial_merges_for_new_base(self, target: TargetBranchState) -> None:
        """Discard the cached trial merges that may be invalid now that the base branch has moved to ``target.tip``."""
        if self._fitting and self._tip and self._tip != target.tip:
            changed = frozenset(await self._repository.list_changed_files(self._tip, target.tip))
            touched = changed | _collect_parent_folders(changed)
            sequences = list_migration_folders(changed)
            self._fitting = {
                name: (commit, files)
                for name, (commit, files) in self._fitting.items()
                if files
                and files.isdisjoint(touched)
                and changed.isdisjoint(_collect_parent_folders(files))
                and sequences.isdisjoint(list_migration_folders(files))
            }
        self._tip = target.tip

    async def has_merge_conflict(self, snapshot: QueueSnapshot, target: TargetBranchState, name: str) -> bool:
        """Return whether the forge cannot merge the pull request of a delivered task."""
        record = snapshot.waiting[name].pull_request
        assert record, "the task is delivered"
        if name in self._fitting and self._fitting[name][0] == record.pushed:
            return False
        commit, since = self._empty.pop(name, (None, 0.0))
        merged = await self._trial_merge_like_forge(snapshot, target, name, record.pushed)
        files = await self._list_files_changed_by_merge(target, merged)
        is_in_base = isinstance(merged, TrialMerge) and not files
        if merged and not files:  # it may have been merged since, or people may have added to it or solved a conflict
            head = await self._fetch_open_pull_head(record.number, target)
            merged = await self._trial_merge_like_forge(snapshot, target, name, head) if head else None
            files = await self._list_files_changed_by_merge(target, merged)
        if isinstance(merged, MergeConflict):
            return True
        if is_in_base and merged and not files:  # not if people have made it empty, by giving up its change
            self._empty[name] = (
                record.pushed,
                since if commit == record.pushed else self._clock.monotonic(),
            )
        else:
            self._fitting[name] = record.pushed, files
        return False

    def is_pull_empty(self, name: str, task: BoardTask) -> bool:
        """Return whether the base branch has had all changes of the task's open pull request for at least
        ``EMPTY_PULL_GRACE_SECONDS``.

        The answer relies on earlier calls of ``has_merge_conflict``.
        """
        if not (task.is_delivered and task.pull_request and name in self._empty):
            return False
        commit, since = self._empty[name]
        return commit == task.pull_request.pushed and self._clock.monotonic() >= since + EMPTY_PULL_GRACE_SECONDS

    async def is_merged_via_dependent_pull(self, snapshot: QueueSnapshot, name: str) -> bool:
        """Return whether the work of the task ``name`` may have been merged as part of another task's pull request.

        That is so if the forge has merged a dependent task's pull request which includes this work, and the log does
        not record that merge yet.
        """
        included = Dependency(name, snapshot.waiting[name].commit)
        for task in snapshot.board.tasks.values():
            if (record := task.open_pull_request) and included in get_pull_request_dependencies(task):
                with suppress(ForgeItemNotFound):
                    if (await self._forge.read_pull_request(record.number)).state == PullState.MERGED:
                        return True
        return False

    async def _list_files_changed_by_merge(
        self, target: TargetBranchState, merged: TrialMerge | MergeConflict | None
    ) -> frozenset[str]:
        """Return the files that the trial merge ``merged`` changes in the base branch.

        Return an empty set if the merge has failed.
        """
        if not isinstance(merged, TrialMerge):
            return frozenset()
        return frozenset(await self._repository.list_changed_files(target.tip, merged.commit))

    async def _trial_merge_like_forge(
        self, snapshot: QueueSnapshot, target: TargetBranchState, name: str, commit: str
    ) -> TrialMerge | MergeConflict | None:
        """Try to merge ``commit`` into the base branch, the way a forge would.

        So changelog entries that both sides have added count as a conflict. Return None if the commit cannot be
        fetched.
        """
        if not await self._repository.fetch_commit_if_missing(commit, format_task_branch_name(name)):
            return None
        merged = await self._batches.merge(target.tip, commit, snapshot)
        return MergeConflict(merged.resolved) if isinstance(merged, TrialMerge) and merged.resolved else merged

    async def _fetch_open_pull_head(self, number: int, target: TargetBranchState) -> str | None:
        """Return the newest commit of pull request ``number`` if the pull request is still open and targets the
        base branch. Otherwise return None.
        """
        with suppress(ForgeItemNotFound):
            pull = await self._forge.read_pull_request(number)
            return pull.head if (pull.state, pull.base) == (PullState.OPEN, target.rules.base) else None
        return None


def _collect_parent_folders(files: Iterable[str]) -> set[str]:
    """Collect all folders that contain ``files``.

    They matter because a file conflicts in a merge with a folder of the same name.
    """
    return {path[:at] for path in files for at, character in enumerate(path) if character == "/"}
