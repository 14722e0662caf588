"""Carries out the decisions of policy/decision.py, so that agents start from the current state of the user's branch.

The user's newest commit is recorded in the cluster's log before the target branch gets that commit. So the log always
shows which commits of the target branch are the user's, whatever the user later does to their branch and its reflog.
"""

import shlex
from collections.abc import Sequence
from typing import NamedTuple

from cluster.agents.following.comparison import BranchComparer, ChangeReplayResult
from cluster.agents.following.policy import decision, texts
from cluster.agents.following.policy.decision import BranchComparison
from cluster.agents.following.policy.work import TargetChange
from cluster.agents.following.rebuild import RebuiltTarget, write_rebuilt_target_commits
from cluster.agents.merging.interfaces import MergeConflict, MergeRepository, TrialMerge
from cluster.agents.merging.log import MergerLog, QueueSnapshot
from cluster.agents.merging.messages import MergeMessageWriter
from cluster.agents.merging.notes import MergerReporter
from cluster.agents.merging.progress import MergerPassOutcome
from cluster.agents.policy.merging.target import DEFAULT_TARGET_BRANCH, TargetBranchState
from cluster.agents.target_branch.keeper import CommitsRejected, TargetBranchManager, format_rebuilt_branch_name
from swoosh.client.tasks import WorkLocation
from swoosh.status.problem_codes import ProblemCode
from swoosh.status.problems import Problem

NOT_FOLLOWED_WARNINGS = (ProblemCode.COMMITS_LEFT_OUT, ProblemCode.BASE_REWRITTEN, ProblemCode.WORK_IN_DOUBT)
"""Lists the warnings that say why the target branch does not follow the user's branch.

At most one of them is active at a time.
"""
FOLLOWING_WARNINGS = (*NOT_FOLLOWED_WARNINGS, ProblemCode.BASE_MISSING)
"""Lists the warnings that apply only in a project whose target branch follows the user's branch."""


class _ComparisonCacheKey(NamedTuple):
    """Holds all inputs of a comparison of the target branch with the user's branch.

    They are the state of both branches, the target's recorded commit, and the version of the ``Following`` record.
    """

    target: TargetBranchState
    recorded: str
    version: int

    def differs_only_in_target_tip(self, other: _ComparisonCacheKey) -> bool:
        return (self.target._replace(tip=other.target.tip), self.version) == (other.target, other.version)


class _CannotFollowUserBranch(Exception):
    """The target cannot follow the user's branch, for the reason in ``warning``."""

    def __init__(self, warning: Problem) -> None:
        self.warning = warning


class UserBranchFollower:
    """Makes the target branch follow the user's branch, for one merger.

    It keeps only cached results, so a restart loses nothing.
    """

    def __init__(
        self,
        repository: MergeRepository,
        log: MergerLog,
        keeper: TargetBranchManager,
        messages: MergeMessageWriter,
        notes: MergerReporter,
    ) -> None:
        self._repository = repository
        self._log = log
        self._keeper = keeper
        self._messages = messages
        self._notes = notes
        self._warnings = notes.warnings
        self._up_to_date: _ComparisonCacheKey | None = None
        self._stuck: tuple[_ComparisonCacheKey, Problem] | None = None
        self._compared: tuple[_ComparisonCacheKey, BranchComparison] | None = None

    async def follow_user_branch(self, snapshot: QueueSnapshot, target: TargetBranchState) -> MergerPassOutcome:
        """Take the next step to make the target branch follow the user's branch.

        The target branch must be at the commit that the log has recorded for it.
        """
        await self._warn_if_base_branch_missing(target)
        if (
            not target.base_tip
            or target.rules.base == target.branch
            or await self._is_target_up_to_date(snapshot, target)
        ):
            self._set_not_followed_warning(target, None)
            return MergerPassOutcome.NOTHING
        if self._should_skip_retry(snapshot, target):
            return MergerPassOutcome.NOTHING
        return await self._follow_or_warn(snapshot, target)

    async def rebuild_after_history_rewrite(
        self, snapshot: QueueSnapshot, target: TargetBranchState
    ) -> MergerPassOutcome:
        """Rebuild the target branch after the user has rewritten its history.

        This applies if the branch has lost its recorded commit, and restoring that commit would bring back history that
        the user has removed.
        """
        if not target.base_tip or not (await self._compare_branches_cached(snapshot, target)).is_outdated:
            return MergerPassOutcome.NOTHING
        if not (self._stuck and self._stuck[0] == _build_comparison_cache_key(snapshot, target)):
            progress = await self._follow_or_warn(snapshot, target)
            if progress is not MergerPassOutcome.NOTHING:
                return progress
        assert self._stuck, "an outdated target is rebuilt, unless something is in the way"
        self._notes.add_delay(self._stuck[1], quietly=True)
        return MergerPassOutcome.BLOCKED

    async def _warn_if_base_branch_missing(self, target: TargetBranchState) -> None:
        if target.base_tip or not (base := target.rules.base):
            self._warnings.clear(ProblemCode.BASE_MISSING)
            return
        default_branch = shlex.quote(await self._repository.find_default_branch() or "BRANCH")
        message = (
            f"there is no branch {base} any more, so agents get no new commits of yours; "
            f"stop SWOOSH, and name the new one: `swoosh up --base {default_branch}`"
        )
        self._warnings.raise_warning_once(Problem(ProblemCode.BASE_MISSING, message), about=(base, default_branch))

    async def _is_target_up_to_date(self, snapshot: QueueSnapshot, target: TargetBranchState) -> bool:
        """Return whether the target branch was up to date with the user's branch at the last comparison, and has
        only gained commits since.
        """
        last = self._up_to_date
        now = _build_comparison_cache_key(snapshot, target)
        if last is None or not last.differs_only_in_target_tip(now):
            return False
        if last != now and not await self._repository.has_ancestor(target.tip, last.target.tip):
            return False
        self._up_to_date = now
        return True

    def _should_skip_retry(self, snapshot: QueueSnapshot, target: TargetBranchState) -> bool:
        """Return whether to skip another try at following the user's branch, because the last try failed.

        A new try is made once the user's branch or the rules have changed. If only the target branch has moved, a new
        try is made only while no submissions are waiting for a check.
        """
        now = _build_comparison_cache_key(snapshot, target)
        if self._stuck is None or not self._stuck[0].differs_only_in_target_tip(now):
            return False
        return bool(snapshot.waiting) or self._stuck[0] == now

    def _set_not_followed_warning(self, target: TargetBranchState, warning: Problem | None) -> None:
        for code in NOT_FOLLOWED_WARNINGS:
            if warning and warning.code == code:
                about = warning.text if code is ProblemCode.WORK_IN_DOUBT else None
                self._warnings.raise_warning_once(warning, about=(target.rules.check_hash, about))
            else:
                self._warnings.clear(code)

    def _create_branch_comparer(self, snapshot: QueueSnapshot, target: TargetBranchState) -> BranchComparer:
        return BranchComparer(self._repository, snapshot.board, snapshot.queue, target)

    async def _compare_branches_cached(self, snapshot: QueueSnapshot, target: TargetBranchState) -> BranchComparison:
        if self._compared is None or self._compared[0] != _build_comparison_cache_key(snapshot, target):
            self._compared = (
                _build_comparison_cache_key(snapshot, target),
                await self._create_branch_comparer(snapshot, target).compare_branches(),
            )
        return self._compared[1]

    # --- the steps ----------------------------------------------------------------------------------------------------

    async def _follow_or_warn(self, snapshot: QueueSnapshot, target: TargetBranchState) -> MergerPassOutcome:
        self._stuck = self._up_to_date = None
        try:
            return await self._take_following_step(snapshot, target)
        except _CannotFollowUserBranch as error:
            self._stuck = _build_comparison_cache_key(snapshot, target), error.warning
            self._set_not_followed_warning(target, error.warning)
            return MergerPassOutcome.NOTHING

    async def _take_following_step(self, snapshot: QueueSnapshot, target: TargetBranchState) -> MergerPassOutcome:
        comparison = await self._compare_branches_cached(snapshot, target)
        if await self._log.record_work_locations(snapshot, taken=comparison.located):
            return MergerPassOutcome.CHANGED
        is_shared = self._repository.is_remote or target.branch != DEFAULT_TARGET_BRANCH
        step = decision.decide_following_step(
            comparison, is_shared=is_shared, is_requested=snapshot.following_state.requested
        )
        if not comparison.is_outdated and await self._log.record_base_commit(
            snapshot, target.rules.base, target.base_tip
        ):
            return MergerPassOutcome.CHANGED
        match step:
            case decision.LeaveTargetUnchanged():
                self._up_to_date = _build_comparison_cache_key(snapshot, target)
                self._set_not_followed_warning(target, None)
                return MergerPassOutcome.NOTHING
            case decision.AskUserAboutUnclearWork(work):
                raise _CannotFollowUserBranch(
                    texts.build_unclear_work_warning(target, work, is_outdated=comparison.is_outdated)
                )
            case decision.AwaitRebuildRequest():
                raise _CannotFollowUserBranch(texts.build_rebuild_request_warning(target))
            case _:
                pass
        if not await self._keeper.can_move_target(target):
            return MergerPassOutcome.BLOCKED
        match step:
            case decision.FastForwardTarget():
                newest = TrialMerge(target.base_tip, await self._repository.read_tree_id(target.base_tip))
                if await self._ensure_trial_merge_checked(snapshot, target, newest):
                    await self._keeper.move_target_branch(snapshot, target, newest.commit)
            case decision.MergeBaseBranch():
                merged = await self._repository.merge(target.tip, target.base_tip, target.rules)
                if isinstance(merged, MergeConflict):
                    raise _CannotFollowUserBranch(texts.build_conflicting_commits_warning(target, merged.files))
                await self._merge_base_branch(snapshot, target, merged)
            case decision.MergeBranchWithCopiedWork(work):
                await self._merge_base_branch(
                    snapshot, target, (await self._replay_or_raise_on_conflict(snapshot, target, work)).result
                )
            case decision.RebuildTarget(work):
                await self._rebuild_target(
                    snapshot, target, comparison, await self._replay_or_raise_on_conflict(snapshot, target, work)
                )
        return MergerPassOutcome.CHANGED

    async def _replay_or_raise_on_conflict(
        self, snapshot: QueueSnapshot, target: TargetBranchState, work: Sequence[TargetChange]
    ) -> ChangeReplayResult:
        replay = await self._create_branch_comparer(snapshot, target).replay_on_user_branch(work)
        if replay.conflicts:
            is_outdated = (await self._compare_branches_cached(snapshot, target)).is_outdated
            raise _CannotFollowUserBranch(
                texts.build_unclear_work_warning(target, replay.conflicts, is_outdated=is_outdated)
            )
        return replay

    async def _ensure_trial_merge_checked(
        self, snapshot: QueueSnapshot, target: TargetBranchState, merged: TrialMerge
    ) -> bool:
        try:
            return await self._keeper.confirm_passed_or_run_check(snapshot, target, merged)
        except CommitsRejected as error:
            raise _CannotFollowUserBranch(texts.build_failing_commits_warning(target, str(error))) from None

    async def _merge_base_branch(self, snapshot: QueueSnapshot, target: TargetBranchState, merged: TrialMerge) -> None:
        if await self._ensure_trial_merge_checked(snapshot, target, merged):
            message = f"Merge {target.rules.base} into {target.branch}\n"
            commit = await self._repository.write_merger_commit(merged.tree, [target.tip, target.base_tip], message)
            await self._keeper.move_target_branch(snapshot, target, commit)

    # --- rebuilding ---------------------------------------------------------------------------------------------------

    async def _rebuild_target(
        self,
        snapshot: QueueSnapshot,
        target: TargetBranchState,
        comparison: BranchComparison,
        replay: ChangeReplayResult,
    ) -> None:
        """Build the commits of the new target branch, check them, and record the rebuild in the log.

        ``TargetBranchManager`` then moves the branch, even after a crash.
        """
        repository = self._repository
        rebased = [each for each, _ in replay.applied]
        settled = (*comparison.settled, *replay.needless)
        taken = [
            WorkLocation(each.task, each.id, target.base_tip) for each in settled if each.task in snapshot.board.tasks
        ]
        if await self._log.record_work_locations(snapshot, taken=taken):
            return
        try:
            if not await self._keeper.confirm_passed_or_run_check(
                snapshot, target, replay.result, for_receipts=bool(rebased)
            ):
                return
        except CommitsRejected as error:
            raise _CannotFollowUserBranch(texts.build_failing_rebuild_warning(target, rebased, str(error))) from None
        new = RebuiltTarget(target.base_tip)
        if rebased:
            check = snapshot.get_recorded_check_results(replay.result.tree).list_checks_of_tree(replay.result.tree)[-1]
            new = await write_rebuilt_target_commits(
                repository, self._messages, snapshot, new.tip, replay.applied, check
            )
        if await self._keeper.read(target.rules) != target or not await self._log.is_snapshot_current(snapshot):
            return
        await repository.protect_target_commit_from_pruning(new.tip)
        if repository.is_remote:  # push the commit, so that any merger can finish the move
            await repository.move_branch_if_unchanged(format_rebuilt_branch_name(new.tip), new.tip, "")
        if await self._log.record_rebuild(snapshot, target, new.tip, comparison.removed, new.foreign):
            await self._report_rebuild(snapshot, target, comparison, rebased)
        elif repository.is_remote:
            await repository.move_branch_if_unchanged(format_rebuilt_branch_name(new.tip), "", new.tip)

    async def _report_rebuild(
        self,
        snapshot: QueueSnapshot,
        target: TargetBranchState,
        comparison: BranchComparison,
        rebased: Sequence[TargetChange],
    ) -> None:
        """Tell the user which work a rebuild of the target branch has rebased, and which refs still hold commits that
        the user has removed.

        Say nothing if the user has only amended a commit on which no agent has worked.
        """
        if rebased:
            self._notes.notify(
                f"{target.branch} is rebuilt on {target.rules.base}, with {texts.format_work_names(rebased)}"
            )
        refs = await self._repository.list_refs_containing(comparison.removed)
        refs = [each for each in refs if each.removeprefix("refs/heads/") != target.branch]
        if refs or (comparison.removed and target.tip != snapshot.queue.commit):
            self._warnings.raise_warning_for_event(
                texts.build_old_history_warning(target, [f"the reflog of {target.branch}", *refs])
            )


def _build_comparison_cache_key(snapshot: QueueSnapshot, target: TargetBranchState) -> _ComparisonCacheKey:
    return _ComparisonCacheKey(target, snapshot.queue.commit, snapshot.following_state.version)
