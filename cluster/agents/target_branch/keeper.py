"""Moves the target branch, and keeps it at the commit that the log has recorded for it."""

from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import NamedTuple

from cluster.agents.merging.interfaces import MergeConflict, MergeRepository, TrialMerge
from cluster.agents.merging.log import MergerLog, QueueSnapshot
from cluster.agents.merging.notes import MergerReporter
from cluster.agents.merging.progress import MergerPassOutcome
from cluster.agents.merging.recorded_checks import RETEST_SECONDS, CheckRecorder
from cluster.agents.policy.merging.target import (
    DEFAULT_TARGET_BRANCH,
    BranchDrift,
    BranchDriftRemedy,
    TargetBranchState,
    choose_drift_remedy,
    find_commits_bypassing_merge_queue,
    format_newest_commits,
    list_tasks_merged_by_commits,
)
from cluster.common.text import SHORT_COMMIT_DIGITS, format_name_list, format_path_list
from cluster.git.errors import RepositoryError
from cluster.runtime.clock import Clock
from swoosh.client.tasks import WorkLocation
from swoosh.state import CheckPurpose, MergeQueue, TaskRules, TaskState
from swoosh.status.problem_codes import ProblemCode
from swoosh.status.problems import Problem

_TASKS_NAMED_MAX = 10
_RESET_TARGET_ADVICE = "To go on from where it is: swoosh target reset"


class CommitsRejected(Exception):
    """Signals that commits cannot go onto the target branch, because they conflict with it or fail the check."""


class _LastNonTaskCheck(NamedTuple):
    """Describes the latest check of commits that are meant for the target branch, but are not a task's submission.

    If the check has failed, it is not repeated before the time ``until``.
    """

    tree: str
    rules: TaskRules
    output: str
    until: float


def format_rebuilt_branch_name(commit: str) -> str:
    """Return the name of the temporary branch for ``commit``, the tip of a rebuilt target branch.

    That branch holds the commit on a shared remote until the target branch has moved there.
    """
    return f"swoosh/rebuilt/{commit}"


class TargetBranchManager:
    """Performs every move of the target branch for one merger, and keeps the branch and the log in agreement."""

    def __init__(
        self, repository: MergeRepository, log: MergerLog, checks: CheckRecorder, notes: MergerReporter, clock: Clock
    ) -> None:
        self._repository = repository
        self._log = log
        self._checks = checks
        self._notes = notes
        self._clock = clock
        self._warnings = notes.warnings
        self._last_check: _LastNonTaskCheck | None = None

    async def read(self, rules: TaskRules) -> TargetBranchState:
        """Read the current commits of the target branch and the base branch.

        The caller must read the board first, because a merger moves a branch before it records the branch's commit on
        the board.
        """
        branch = rules.target or DEFAULT_TARGET_BRANCH
        tips = await self._repository.read_branch_tips(branch, *filter(None, [rules.base]))
        return TargetBranchState(branch, tips.get(branch, ""), tips.get(rules.base, ""), rules)

    async def can_move_target(self, target: TargetBranchState) -> bool:
        """Return whether the target branch may be moved now.

        It may not be moved while it is checked out, since the user's files would change. In that case, also report the
        delay.
        """
        folder = await self._repository.find_checkout_folder(target.branch)
        if folder:
            reason = f"{target.branch} is checked out in {folder}; switch to another branch there to let work merge"
            self._notes.add_delay(Problem(ProblemCode.TARGET_CHECKED_OUT, reason))
        return not folder

    async def move_target_branch(
        self, snapshot: QueueSnapshot, target: TargetBranchState, commit: str, *tasks: str
    ) -> bool:
        """Move the target branch to ``commit``, and return whether it moved.

        The branch stays if somebody else has moved it, or if the board or a key has changed since ``snapshot`` in a way
        that affects ``tasks``.

        Raises:
            RepositoryError: The branch cannot be moved now.
        """
        if not (
            await self._log.are_tasks_still_approved(snapshot, tasks)
            and await self._log.is_snapshot_current(snapshot, tasks)
        ):
            return False
        if await self._repository.move_branch_if_unchanged(target.branch, commit, target.tip):
            return True
        if (await self.read(target.rules)).tip == target.tip:
            raise RepositoryError(f"{target.branch} is checked out where it is kept; switch to another branch there")
        return False

    # --- the branch and the log ---------------------------------------------------------------------------------------

    async def reconcile_target_with_log(
        self,
        snapshot: QueueSnapshot,
        target: TargetBranchState,
        rebuild: Callable[[QueueSnapshot, TargetBranchState], Awaitable[MergerPassOutcome]],
    ) -> MergerPassOutcome:
        """Take one step to make the target branch agree with the commit that the log records for it.

        If the branch has lost merged work, call ``rebuild`` before restoring that work, since the user may have
        rewritten the branch's history on purpose.
        """
        queue = snapshot.queue
        repository = self._repository
        recorded = queue.commit if queue.branch == target.branch else ""
        if not target.tip:
            return await self._create_target_branch(snapshot, target, recorded)
        if target.tip == recorded and not queue.resetting:
            return MergerPassOutcome.NOTHING
        if queue.resetting and await self._record_rebuilt_merge_commits(snapshot, target):
            return MergerPassOutcome.CHANGED
        if not recorded or target.tip == recorded:
            return await self._record_target_commit(snapshot, target.branch, target.tip)
        if not await repository.fetch_commit_if_missing(recorded):
            if (progress := await rebuild(snapshot, target)) is not MergerPassOutcome.NOTHING:
                return progress
            return self._report_divergence(
                target, f"its recorded commit {recorded[:SHORT_COMMIT_DIGITS]} is not in {repository.branch_location}"
            )
        if await is_recorded_reset_pending(repository, queue, target.tip):
            if not await self.can_move_target(target):
                return MergerPassOutcome.BLOCKED
            await self.move_target_branch(snapshot, target, recorded)
            return MergerPassOutcome.CHANGED
        drift = BranchDrift.AHEAD
        lost = []
        if not await repository.has_ancestor(target.tip, recorded):
            drift = BranchDrift.REWOUND if await repository.has_ancestor(recorded, target.tip) else BranchDrift.DIVERGED
            lost = await self._find_lost_tasks(recorded, target.tip)
        may_be_rewritten = bool(lost) or (
            drift is BranchDrift.DIVERGED and await self._has_copies_of_user_commits(queue, target)
        )
        if may_be_rewritten and (progress := await rebuild(snapshot, target)) is not MergerPassOutcome.NOTHING:
            return progress
        if (how := choose_drift_remedy(drift, lost)) is BranchDriftRemedy.RECORD:
            return await self._record_new_commits(snapshot, target, recorded)
        return await self._restore_lost_work(snapshot, target, recorded, how, format_name_list(lost, _TASKS_NAMED_MAX))

    async def _has_copies_of_user_commits(self, queue: MergeQueue, target: TargetBranchState) -> bool:
        """Return whether a rewrite has left copies of the user's commits that only the target branch has.

        The user has dropped those from their own branch, so they must not be recorded, and kept, as foreign commits.
        """
        history = self._repository.history
        base = [*filter(None, [target.base_tip])]
        old = await history(queue.commit, without=[target.tip, *base], first_parent=False)
        new = await history(target.tip, without=[queue.commit, *base], first_parent=False)
        messages = {each.message for each in old if len(each.parents) == 1 and each.id not in queue.foreign}
        return any(each.message in messages for each in new)

    async def _record_rebuilt_merge_commits(self, snapshot: QueueSnapshot, target: TargetBranchState) -> bool:
        """Record the new merge commits of the tasks that a rebuild of the target branch has rebased.

        Return whether any such commit was still unrecorded.
        """
        repository = self._repository
        recorded = snapshot.queue.commit
        tasks = snapshot.board.tasks
        if not snapshot.following_state.replaced or not await repository.fetch_commit_if_missing(
            recorded, format_rebuilt_branch_name(recorded)
        ):
            return False
        if repository.is_remote and target.tip == recorded:
            with suppress(RepositoryError):  # the remote may allow nobody to delete branches
                await repository.move_branch_if_unchanged(format_rebuilt_branch_name(recorded), "", recorded)
        base = [each.id for each in await repository.read_commits([snapshot.following_state.commit])]
        merges = {each.task: each for each in await repository.history(recorded, without=base) if each.task}
        rebased = [
            WorkLocation(name, task.merged, merge.id)
            for name, merge in merges.items()
            if (task := tasks.get(name)) and task.state == TaskState.MERGED and task.merged != merge.id
            if merge.submitted_commit == task.commit
        ]
        return await self._log.record_work_locations(snapshot, carried=rebased)

    async def _create_target_branch(
        self, snapshot: QueueSnapshot, target: TargetBranchState, recorded: str
    ) -> MergerPassOutcome:
        """Create the target branch at the newest commit of the base branch.

        Record that commit in the log first, because a target branch that lacks its recorded commit would be restored to
        the recorded commit.
        """
        if not await self.can_move_target(target):
            return MergerPassOutcome.BLOCKED
        base = target.rules.base or await self._repository.find_default_branch()
        tip = (await self._repository.read_branch_tips(base)).get(base) if base else None
        if not tip:
            reason = f"{target.branch} cannot begin yet: there is no branch {base}".strip()
            self._notes.add_delay(missing := Problem(ProblemCode.BASE_MISSING, reason))
            self._warnings.raise_warning_once(missing, quietly=True)
            return MergerPassOutcome.BLOCKED
        if target.rules.base and await self._log.record_base_commit(snapshot, base, tip):
            return MergerPassOutcome.CHANGED
        if tip == recorded:
            await self.move_target_branch(snapshot, target, tip)
            return MergerPassOutcome.CHANGED
        lost = (
            await self._find_lost_tasks(recorded, tip)
            if recorded and await self._repository.fetch_commit_if_missing(recorded)
            else []
        )
        if await self._log.record_target_move(snapshot, target.branch, tip) and lost:
            text = (
                f"{target.branch} was deleted or renamed, and begins anew at {base}, which lacks the work on "
                f"{format_name_list(lost, _TASKS_NAMED_MAX)}"
            )
            advice = f"To bring that back: git merge {recorded[:SHORT_COMMIT_DIGITS]}"
            self._warnings.raise_warning_for_event(Problem(ProblemCode.WORK_LOST, text, advice, commit=recorded))
        return MergerPassOutcome.CHANGED

    async def _record_new_commits(
        self, snapshot: QueueSnapshot, target: TargetBranchState, recorded: str
    ) -> MergerPassOutcome:
        """Record the target branch's new tip in the log, and report any new commits on the branch that did not come
        from a merger.
        """
        new = await self._repository.history(target.tip, without=[recorded, *filter(None, [target.base_tip])])
        checked = {each.tree for each in snapshot.queue.checks if each.passed}
        if new and new[-1].tree not in checked:  # commits that change no file need no check
            checked.add(await self._repository.read_tree_id(recorded))
        foreign = find_commits_bypassing_merge_queue(new, checked)
        await self._repository.protect_target_commit_from_pruning(target.tip)
        if (
            await self._log.record_target_move(snapshot, target.branch, target.tip, [each.id for each in foreign])
            and foreign
        ):
            self._notes.notify(
                f"{target.branch} has commits that did not come through the merge queue: "
                f"{format_newest_commits(foreign)}. "
                "They are kept, but count as neither checked nor approved"
            )
        return MergerPassOutcome.CHANGED

    async def _record_target_commit(self, snapshot: QueueSnapshot, branch: str, commit: str) -> MergerPassOutcome:
        await self._repository.protect_target_commit_from_pruning(commit)
        await self._log.record_target_move(snapshot, branch, commit)
        return MergerPassOutcome.CHANGED

    async def _restore_lost_work(
        self, snapshot: QueueSnapshot, target: TargetBranchState, recorded: str, how: BranchDriftRemedy, lost: str
    ) -> MergerPassOutcome:
        """Bring back the merged work that the target branch has lost, by a fast-forward to its ``recorded`` commit
        or by a merge of that commit.
        """
        if not await self.can_move_target(target):
            return MergerPassOutcome.BLOCKED
        commit: str | None = recorded
        if how is BranchDriftRemedy.MERGE:
            try:
                commit = await self._merge_if_checked_else_run_check(
                    snapshot, target, recorded, f"Restore merged work on {target.branch}"
                )
            except CommitsRejected as error:
                reason = f"it has lost the work on {lost}, and its new commits do not fit that work"
                advice = (
                    f"To restore the work, merge {recorded[:SHORT_COMMIT_DIGITS]} into the branch. "
                    f"{_RESET_TARGET_ADVICE}"
                )
                return self._report_divergence(target, reason, advice, str(error))
        if commit and await self.move_target_branch(snapshot, target, commit):
            tip = target.tip[:SHORT_COMMIT_DIGITS]
            text = f"{target.branch} was moved to {tip} and lost the commits that merged {lost}, so they were restored"
            advice = f"To discard them for good: swoosh target reset {tip}"
            self._warnings.raise_warning_for_event(Problem(ProblemCode.WORK_RESTORED, text, advice, commit=commit))
        return MergerPassOutcome.CHANGED

    def _report_divergence(
        self, target: TargetBranchState, reason: str, advice: str = _RESET_TARGET_ADVICE, detail: str = ""
    ) -> MergerPassOutcome:
        text = f"nothing is merged into {target.branch}, because {reason}"
        self._notes.add_delay(Problem(ProblemCode.TARGET_DIVERGED, text, advice, detail, commit=target.tip))
        return MergerPassOutcome.BLOCKED

    async def _find_lost_tasks(self, recorded: str, tip: str) -> list[str]:
        return list_tasks_merged_by_commits(await self._repository.history(recorded, without=[tip], first_parent=False))

    # --- shared -------------------------------------------------------------------------------------------------------

    async def _merge_if_checked_else_run_check(
        self, snapshot: QueueSnapshot, target: TargetBranchState, commit: str, message: str
    ) -> str | None:
        """Return a commit that merges ``commit`` into the target branch, if the log shows that the merged files have
        passed the check.

        Otherwise run the check and return None.

        Raises:
            CommitsRejected: The merge conflicts, or fails the check.
        """
        merged = await self._repository.merge(target.tip, commit, target.rules)
        if isinstance(merged, MergeConflict):
            raise CommitsRejected(
                f"they conflict in {format_path_list(merged.files)}" if merged.files else "they have no common history"
            )
        if not await self.confirm_passed_or_run_check(snapshot, target, merged):
            return None
        return await self._repository.write_merger_commit(merged.tree, [target.tip, commit], f"{message}\n")

    async def confirm_passed_or_run_check(
        self, snapshot: QueueSnapshot, target: TargetBranchState, merged: TrialMerge, *, for_receipts: bool = False
    ) -> bool:
        """Return True if the log shows that the files of ``merged`` have passed the check.

        Otherwise run the check, and return False.

        After a run of the check, the caller must read the board again. Files that equal the target branch's current
        files need no check, unless ``for_receipts`` is set, because a receipt must name a check.

        Raises:
            CommitsRejected: The files have failed the check twice.
        """
        results = snapshot.get_recorded_check_results(await self._repository.read_tree_id(target.tip))
        if (merged.tree == results.target and not for_receipts) or results.has_tree_passed(merged.tree):
            return True
        last = self._last_check if self._last_check and self._last_check[:2] == (merged.tree, target.rules) else None
        if last and results.has_tree_failed_repeatedly(merged.tree) and self._clock.monotonic() < last.until:
            raise CommitsRejected(last.output)
        result = await self._checks.run_and_record_check(
            snapshot, CheckPurpose.COMMITS, merged, retest=results.has_tree_failed_repeatedly(merged.tree)
        )
        self._last_check = _LastNonTaskCheck(
            merged.tree, target.rules, result.text, self._clock.monotonic() + RETEST_SECONDS
        )
        return False


async def is_recorded_reset_pending(repository: MergeRepository, queue: MergeQueue, tip: str) -> bool:
    """Return whether the log records a reset or a rebuild that has not been applied to the target branch yet.

    ``tip`` is the branch's current commit. The caller must ensure that the repository contains the branch's recorded
    commit.
    """
    replaced = queue.following.replaced if queue.following else ()
    for old in reversed((*queue.discarded, *replaced)) if queue.resetting else ():
        if tip == old or (
            await repository.fetch_commit_if_missing(old)
            and await repository.find_merge_bases_not_in_tips(tip, [old], [queue.commit])
        ):
            return True
    return False
