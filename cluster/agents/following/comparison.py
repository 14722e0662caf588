"""Reads from git how the target branch relates to the user's branch.

It changes no ref, and policy/decision.py decides what to do.
"""

from collections.abc import Iterable, Sequence
from dataclasses import replace
from typing import NamedTuple

from cluster.agents.following.policy.decision import BranchComparison, build_branch_comparison
from cluster.agents.following.policy.pruned_history import adjust_for_pruned_history
from cluster.agents.following.policy.taken_work import (
    ChangeContainmentQuery,
    TakenWorkMatches,
    TakenWorkSearch,
    list_changes_needed_for_search,
)
from cluster.agents.following.policy.work import (
    BranchHistories,
    TargetChange,
    UnclearWorkReason,
    exclude_submitted_commits,
    list_taken_work_records,
    list_untaken_changes,
)
from cluster.agents.merging.interfaces import MergeConflict, MergeRepository, TrialMerge
from cluster.agents.policy.changelogs.merge import is_changelog_path
from cluster.agents.policy.commits.model import CommitChange, CommitterKind, HistoryCommit
from cluster.agents.policy.merging.target import DEFAULT_TARGET_BRANCH, TargetBranchState
from cluster.agents.target_branch.keeper import is_recorded_reset_pending
from swoosh.client.tasks import BoardSnapshot
from swoosh.state import Following, MergeQueue, TaskState


class ChangeReplayResult(NamedTuple):
    """Holds the result of applying the target branch's changes to the user's newest commit, one after the other.

    ``applied`` pairs each applied change with the resulting tree. The ``needless`` changes had no effect, and those in
    ``conflicts`` could not be applied.
    """

    result: TrialMerge
    applied: list[tuple[TargetChange, str]]
    needless: list[TargetChange]
    conflicts: list[TargetChange]


class BranchComparer:
    """Compares the target branch with the user's branch, at the commits given in ``target`` and for one snapshot of
    the board.
    """

    def __init__(
        self, repository: MergeRepository, board: BoardSnapshot, queue: MergeQueue, target: TargetBranchState
    ) -> None:
        self._repository = repository
        self._tasks = board.tasks
        self._queue = queue
        self._target = target
        self._following = queue.following or Following()
        self._recorded = queue.commit if queue.branch == target.branch else target.tip

    async def compare_branches(self) -> BranchComparison:
        """Compare the two branches to find out which merged work the user has taken into their branch, and which
        commits they have removed from it.
        """
        target = self._target
        tasks = self._tasks
        is_pruned = self._recorded != target.tip and not await self._repository.fetch_commit_if_missing(self._recorded)
        histories = await self._read_histories(target.tip if is_pruned else self._recorded)
        work = list_untaken_changes(histories, tasks, target.rules.base)
        if is_pruned:
            work = adjust_for_pruned_history(work, histories, tasks, has_foreign_commits=bool(self._queue.foreign))
        # work that was taken stays on the former base branch
        if self._following.branch not in ("", target.rules.base):
            work = [each for each in work if not each.formerly_taken_in]
        edits = await self._repository.read_file_edits(list_changes_needed_for_search(histories, work))
        matches = await self._run_taken_work_search(TakenWorkSearch(histories, work, edits, tasks, target.base_tip))
        for each in work:  # the user may have undone a squash, and merged instead
            if each.id in histories.others and await self._repository.has_ancestor(target.base_tip, each.id):
                matches.taken[each.id] = each.id
        comparison = build_branch_comparison(histories, work, matches, edits, tasks, self._following)
        return replace(comparison, is_outdated=await self._is_target_rewritten()) if is_pruned else comparison

    async def replay_on_user_branch(self, work: Sequence[TargetChange]) -> ChangeReplayResult:
        """Apply the changes in ``work`` to the newest commit of the user's branch, and skip the changes that
        conflict.
        """
        base = self._target.base_tip
        rules = self._target.rules
        replay = ChangeReplayResult(TrialMerge(base, await self._repository.read_tree_id(base)), [], [], [])
        for each in work:
            result = each.change and await self._repository.apply_change_as_trial_merge(
                replay.result.commit, each.change, rules
            )
            if not isinstance(result, TrialMerge):
                replay.conflicts.append(replace(each, doubt=UnclearWorkReason.CONFLICT))
            elif result.tree == replay.result.tree:
                replay.needless.append(each)
            else:
                replay.applied.append((each, result.tree))
                replay = replay._replace(result=result)
        return replay

    async def _read_histories(self, recorded: str) -> BranchHistories:
        repository = self._repository
        tip = self._target.tip
        base = self._target.base_tip
        moved: list[HistoryCommit] = []
        if tip != recorded and await is_recorded_reset_pending(repository, self._queue, tip):
            tip = recorded
        elif tip != recorded and not await repository.has_ancestor(tip, recorded):
            moved = await self._list_commits_only_in(tip, recorded)
            tip = recorded
        ours, theirs = await self._list_commits_only_in(tip, base), await self._list_commits_only_in(base, tip)
        records = [each for _, each in list_taken_work_records(self._tasks) if each.branch == self._target.rules.base]
        lost = await repository.find_commits_missing_from_tip(base, [each.commit for each in records])
        named = {commit for each in records if each.commit in lost for commit in (each.merge, each.commit)}
        others = await repository.read_commits(sorted(named - {each.id for each in ours}))
        unsearched = []
        if not self._following.commit and ours and ours[0].parents:
            new = {each.id for each in theirs}
            unsearched = [
                each for each in await self._list_commits_only_in(base, ours[0].parents[0]) if each.id not in new
            ]
        dropped = lost | await self._find_dropped_commits() if ours else lost
        merge_edits = await self._find_merge_edits(
            each
            for each in (*exclude_submitted_commits(ours), *exclude_submitted_commits(moved))
            if each.id not in dropped
        )
        return BranchHistories(
            ours, theirs, dropped, unsearched, moved, {each.id: each for each in others}, merge_edits
        )

    async def _find_merge_edits(self, commits: Iterable[HistoryCommit]) -> dict[str, CommitChange]:
        """Return, by id, how people's merge commits differ from the automatic merge of their parents.

        If the parents conflict, applying their changes conflicts too, and the user is asked then.
        """
        edits = {}
        for commit in commits:
            if commit.committer is CommitterKind.PERSON and len(commit.parents) == 2:
                first, second = commit.parents
                merged = await self._repository.merge(first, second, self._target.rules, runs_tools=False)
                if isinstance(merged, TrialMerge) and merged.tree != commit.tree:
                    edits[commit.id] = CommitChange(merged.commit, commit.id)
        return edits

    async def _find_dropped_commits(self) -> set[str]:
        """Return the commits that the user's branch once had and no longer has.

        The earlier commits are known from two sources: the branch tip that a merger last recorded in the cluster's log,
        and git's reflog since then.
        """
        repository = self._repository
        target = self._target
        followed = self._following.commit
        dropped = set[str]()
        if target.branch == DEFAULT_TARGET_BRANCH:  # people commit directly to a target that they have named themselves
            dropped = await repository.find_commits_dropped_from_branch(target.rules.base) - set(self._queue.foreign)
        if followed not in ("", target.base_tip) and await repository.fetch_commit_if_missing(followed):
            dropped |= {each.id for each in await self._list_commits_only_in(followed, target.base_tip)}
        return dropped

    async def _list_commits_only_in(self, tip: str, other: str) -> list[HistoryCommit]:
        return [] if tip == other else await self._repository.history(tip, without=[other], first_parent=False)

    async def _run_taken_work_search(self, search: TakenWorkSearch) -> TakenWorkMatches:
        probes = search.search_user_commits()
        try:
            probe = next(probes)
            while True:
                probe = probes.send(await self._is_change_contained(probe))
        except StopIteration as end:
            matches: TakenWorkMatches = end.value
            return matches

    async def _is_change_contained(self, probe: ChangeContainmentQuery) -> bool:
        result = await self._repository.apply_change_as_trial_merge(
            probe.commit, probe.change, self._target.rules, runs_tools=False
        )
        if isinstance(result, MergeConflict):
            return False
        changed = await self._repository.list_changed_files(probe.commit, result.commit)
        return all(is_changelog_path(path) and not probe.counts_changelogs for path in changed)

    async def _is_target_rewritten(self) -> bool:
        """Return whether the target branch's history was rewritten, as by `git filter-repo`.

        A rewritten branch has the latest task's merge under a new commit id, whereas a clone that is merely outdated
        lacks that merge altogether.
        """
        merged = {name: task for name, task in self._tasks.items() if task.state == TaskState.MERGED and not task.taken}
        if not merged:
            return bool(self._following.commit) and not await self._repository.fetch_commit_if_missing(
                self._following.commit
            )
        name = max(merged, key=lambda each: merged[each].since_ms)
        history = await self._repository.history(self._target.tip, first_parent=False)
        merges = [each.id for each in history if each.task == name]
        return bool(merges) and merged[name].merged not in merges
