"""Reads the base branch, and keeps the target branch at the same commit, in a project that delivers pull requests.

In such a project, agents begin their work on the base branch itself. The target branch still follows the base branch,
in case the project stops using pull requests. Moving the target branch needs no check, and nothing waits for the move.
"""

from cluster.agents.git.branches import format_task_branch_name
from cluster.agents.git.remote import PushBanned
from cluster.agents.interfaces import RemoteUnavailable
from cluster.agents.merging.interfaces import MergeConflict, MergeRepository
from cluster.agents.merging.warnings import MergerWarnings
from cluster.agents.policy.commits.model import CommitChange
from cluster.agents.policy.merging.target import DEFAULT_TARGET_BRANCH, TargetBranchState, list_tasks_merged_by_commits
from cluster.agents.policy.tasks.unmerged_dependencies import get_pull_request_commit_range
from cluster.agents.pull_requests.trials import find_delivered_change
from cluster.common.text import format_name_list
from cluster.git.errors import RepositoryError
from swoosh.client import Board
from swoosh.state import BoardTask, MergeQueue, TaskRules
from swoosh.status.problem_codes import ProblemCode
from swoosh.status.problems import Problem

_LISTED_TASKS_MAX = 10


class BaseBranchTracker:
    """Reads the base branch from the remote for one merger, and keeps the target branch at the same commit."""

    def __init__(self, board: Board, repository: MergeRepository, warnings: MergerWarnings) -> None:
        self._board = board
        self._repository = repository
        self._warnings = warnings
        self._left: TargetBranchState | None = None
        """The branches when the target could not follow."""

    async def sync_target_with_base(self) -> TargetBranchState:
        """Move the project's target branch to the tip of the base branch, and return the state of the base branch, into
        which pull requests are merged.

        Raises:
            RepositoryError: The base branch does not exist, or the remote does not respond.
            Unavailable: No node responded in time.
        """
        board, queue = await self._board.read_with_queue()
        rules = board.rules
        branch = board.rules.target or DEFAULT_TARGET_BRANCH
        tips = await self._repository.read_branch_tips(branch, rules.base) if rules.base else {}
        if rules.base not in tips:
            lacks = (
                f"{self._repository.branch_location} has no branch {rules.base}"
                if rules.base
                else "the rules name no branch"
            )
            raise RepositoryError(f"pull requests need a base, and {lacks}; push it, or use `swoosh up --base BRANCH`")
        target = TargetBranchState(branch, tips.get(branch, ""), tips[rules.base], rules)
        if rules.delivery and not board.hold and target != self._left:
            await self._move_target_to_base(target, queue)
        return TargetBranchState(rules.base, target.base_tip, target.base_tip, rules)

    async def is_task_change_on_base_branch(self, name: str, task: BoardTask) -> bool:
        """Return whether the base branch has the change of a task's open pull request, however it got there.

        Raises:
            RepositoryError, OSError: the branch cannot be read.
            Unavailable: no node answered in time.
        """
        return task.is_delivered and await base_contains_pull_change(
            self._repository, await self.sync_target_with_base(), name, task
        )

    async def _move_target_to_base(self, target: TargetBranchState, queue: MergeQueue) -> None:
        repository = self._repository
        tip = target.base_tip
        try:
            if target.tip != tip and not (
                await self._can_move_target_without_losing_work(target, queue)
                and await repository.move_branch_if_unchanged(target.branch, tip, target.tip)
            ):
                return
        except RemoteUnavailable, PushBanned:
            return
        except RepositoryError as error:
            self._left = target
            why = f"{target.branch} cannot follow {target.rules.base}: {error}"
            self._warnings.raise_warning_once(Problem(ProblemCode.TARGET_BEHIND, why))
            return
        self._warnings.clear(ProblemCode.TARGET_AHEAD)
        self._warnings.clear(ProblemCode.TARGET_BEHIND)
        if (queue.branch, queue.commit, queue.resetting) != (target.branch, tip, False):
            await repository.protect_target_commit_from_pruning(tip)
            await self._board.target_moved(target.branch, tip, previous=queue.commit, resets=queue.resets)

    async def _can_move_target_without_losing_work(self, target: TargetBranchState, queue: MergeQueue) -> bool:
        """Return whether the target branch can be moved to the base branch without losing work.

        Record a warning if it cannot.

        Commits that were on the base branch, and have since been dropped from it, do not count as work.
        """
        if not target.tip:
            return True
        own = await self._repository.history(target.tip, without=[target.base_tip], first_parent=False)
        tasks = list_tasks_merged_by_commits(own)
        base = target.rules.base
        is_untouched = (target.branch, target.tip) == (DEFAULT_TARGET_BRANCH, queue.commit)
        if not own or (is_untouched and not tasks and all(each.id not in queue.foreign for each in own)):
            return True
        self._left = target
        what = f"the work on {format_name_list(tasks, _LISTED_TASKS_MAX)}" if tasks else "commits"
        text = f"{target.branch} has {what} that {base} lacks, and agents now begin on {base}"
        advice = f"Merge {target.branch} into it at the forge, or give that up: swoosh target reset {base}"
        self._warnings.raise_warning_once(Problem(ProblemCode.TARGET_AHEAD, text, advice, commit=target.tip))
        return False


async def base_contains_pull_change(
    repository: MergeRepository, base: TargetBranchState, name: str, task: BoardTask
) -> bool:
    """Return whether the base branch ``base`` contains the whole change of the task's pull request.

    Return False if that change is empty.
    """
    work = get_pull_request_commit_range(name, task)
    if not await repository.fetch_commit_if_missing(work.head, format_task_branch_name(name)):
        return False
    change = await find_delivered_change(repository, work, base.tip)
    if change.before is None or (work.base and not await repository.list_changed_files(change.before, change.after)):
        return False
    return await commit_contains_change(repository, base.tip, change, base.rules)


async def commit_contains_change(
    repository: MergeRepository, commit: str, change: CommitChange, rules: TaskRules
) -> bool:
    """Return whether ``commit`` already contains all of ``change``, so that applying the change to it has no effect."""
    again = await repository.apply_change_as_trial_merge(commit, change, rules, runs_tools=False)
    return not isinstance(again, MergeConflict) and again.tree == await repository.read_tree_id(commit)
