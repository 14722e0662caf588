"""Implements `swoosh target reset`, which moves the target branch back, and records the reset so that no merger
restores the discarded work.

The discarded tip first gets a backup branch. Then the log records the reset, and only then does the target branch move.
So nothing is lost at any point, and a running merger or a repetition of the command finishes an interrupted reset.
"""

import re
from itertools import permutations

from cluster.agents.git.branches import SharedBranches
from cluster.agents.merging.interfaces import MergeRepository
from cluster.agents.policy.commits.model import HistoryCommit
from cluster.agents.policy.merging.target import DEFAULT_TARGET_BRANCH, find_final_work_commit, is_merge_of_submission
from cluster.agents.steps import is_refused_by_guard
from cluster.agents.target_branch.keeper import is_recorded_reset_pending
from cluster.agents.target_branch.policy.reset import TargetResetPlan, find_unfinished_reverts, select_tasks_to_drop
from cluster.common.refusals import explain_unaccepted_step
from cluster.common.text import SHORT_COMMIT_DIGITS, format_name_list, to_one_line
from cluster.git.command import Git
from cluster.local_cluster.home import RepositoryHome
from swoosh import limits
from swoosh.client import Accepted, Board
from swoosh.client.tasks import BoardSnapshot
from swoosh.state import MergeQueue, TaskState

TASKS_PER_RESET_STEP = limits.MEMBERS_MAX // 2
"""One TARGET_RESET step names at most this many tasks.

This is half of ``limits.MEMBERS_MAX``, because that limit counts all inputs of a step and not only its tasks.
"""
_LISTED_TASKS_MAX = 10


class TargetResetter:
    """Plans a reset of the target branch from one snapshot of the board, and carries the reset out if the branch
    has not moved since.
    """

    def __init__(
        self, home: RepositoryHome, repository: MergeRepository, board: BoardSnapshot, queue: MergeQueue
    ) -> None:
        self._home = home
        self._repository = repository
        self._board = board
        self._queue = queue
        self._branch = board.rules.target or DEFAULT_TARGET_BRANCH
        self._base = board.rules.base
        self._recorded = queue.commit if queue.branch == self._branch else ""

    async def plan_reset(self, revision: str | None, *, drop: bool) -> TargetResetPlan | None:
        """Plan a reset of the target branch to ``revision``, or to the branch's current commit if ``revision`` is None.

        Return None if the reset would discard nothing.

        Raises:
            ValueError: The reset is not possible. The message says what to do.
            RepositoryError: Git has failed.
        """
        repository = self._repository
        branch = self._branch
        tips = await repository.read_branch_tips(branch, *filter(None, [self._base]))
        if not (tip := tips.get(branch)):
            raise ValueError(
                f"{repository.branch_location} has no branch {branch}; run this in the project's repository"
            )
        in_base = [tips[self._base]] if self._base in tips else []
        commit = (
            await self._resolve_revision(revision, dict(tips))
            if revision
            else await self._choose_default_reset_commit(tip)
        )
        if self._board.rules.delivery and [commit] != in_base:
            raise ValueError(
                f"the forge merges this project's work into {self._base}, and {branch} only follows that branch. To "
                "take a task back, use `swoosh task revert ID`"
            )
        former = list(dict.fromkeys(filter(None, [self._recorded, tip])))
        missing = [each for each in former if not await repository.fetch_commit_if_missing(each)]
        present = [each for each in former if each not in missing]
        await self._require_ancestor_of_tips(commit, [*present, *in_base])

        discarded = await self._remove_ancestor_tip(
            [each for each in present if not await repository.has_ancestor(commit, each)]
        )
        # If an earlier reset was interrupted between its steps, some of its tasks still count as merged.
        earlier = [each for each in self._queue.discarded[-1:] if await repository.fetch_commit_if_missing(each)]
        lost = {each.id: each for each in await self._read_history([*earlier, *discarded], without=[commit])}
        names = (
            await self._find_tasks_missing_from_commit(commit) if missing else self._find_tasks_merged_in_commits(lost)
        )
        await self._raise_if_user_has_taken_work(names, commit, in_base)
        commits = await self._find_other_lost_commits(discarded, [commit, *in_base], names)
        if not names and not commits and not missing:
            return None
        if tip != commit and (folder := await repository.find_checkout_folder(branch)):
            raise ValueError(f"{branch} is checked out in {folder}; switch to another branch there, and try again")
        dropped = select_tasks_to_drop(names, self._board.tasks, drop=drop)
        return TargetResetPlan(
            branch=branch,
            commit=(await repository.history(commit, most=1))[0],
            tip=tip,
            recorded=self._queue.commit,
            discarded=(*missing, *discarded) or tuple(earlier),
            missing=tuple(missing),
            reopened=tuple(name for name in names if name not in dropped),
            dropped=tuple(name for name in names if name in dropped),
            commits=tuple(commits),
            foreign=tuple(each for each in self._queue.foreign if each in lost),
            reverts=tuple(find_unfinished_reverts(names, self._board.tasks)),
        )

    async def carry_out_reset(self, reset: TargetResetPlan, board: Board) -> None:
        """Back up the discarded tips, record ``reset`` on the board, and move the target branch.

        Raises:
            ValueError: The branch has moved since the plan was made, or the cluster has refused. The message says what
                to do.
            RepositoryError: Git has failed.
        """
        repository = self._repository
        commit = reset.commit.id
        if hold := (await board.excerpt()).board.hold:  # the backup would be pushed before the cluster refuses
            raise ValueError(f"nothing was changed, because {hold.reason}; `swoosh explain` says how to end that")
        if (await repository.read_branch_tips(reset.branch)).get(reset.branch) != reset.tip:
            raise ValueError(_format_target_moved_error(reset))
        for backup, discarded in reset.backup_tips_by_branch.items():
            if backup not in await repository.read_branch_tips(backup):
                await repository.move_branch_if_unchanged(backup, discarded, "")
        await repository.protect_target_commit_from_pruning(commit)
        await _record_reset(reset, board)
        for name in reset.reverts:  # a refusal means that the task has ended meanwhile
            await board.drop(name, "the work that it was to revert was discarded")
        if reset.tip == commit or await repository.move_branch_if_unchanged(reset.branch, commit, reset.tip):
            return
        if (await repository.read_branch_tips(reset.branch)).get(reset.branch) == reset.tip:  # else a merger was faster
            raise ValueError(
                f"the reset is recorded, but {reset.branch} is checked out in "
                f"{repository.branch_location} and cannot move; "
                "switch to another branch there, and run `swoosh target reset` again"
            )

    async def _choose_default_reset_commit(self, tip: str) -> str:
        """Return the commit to which a reset goes if the user names no revision.

        That is the target branch's ``tip``, or the commit recorded in the log if the branch has not followed the last
        reset yet.
        """
        is_known = bool(self._recorded) and await self._repository.fetch_commit_if_missing(self._recorded)
        return (
            self._recorded if is_known and await is_recorded_reset_pending(self._repository, self._queue, tip) else tip
        )

    async def _resolve_revision(self, revision: str, tips: dict[str, str]) -> str:
        """Return the commit that ``revision`` names.

        With a shared remote, the names of the target and the base branch refer to the remote's branches.
        """
        name, steps = re.split(r"(?=[~^]|$)", revision, maxsplit=1)
        commit = await Git(self._home.top).resolve_revision(f"{tips.get(name, name)}{steps}^{{commit}}")
        if commit is None:
            raise ValueError(
                f"there is no commit {to_one_line(revision)}; `git log --first-parent {self._branch}` lists them"
            )
        return commit

    async def _remove_ancestor_tip(self, tips: list[str]) -> list[str]:
        """Return ``tips`` reduced to the newer commit if one of the two commits contains the other.

        Otherwise return ``tips`` unchanged.
        """
        for one, other in permutations(tips, 2):
            if await self._repository.has_ancestor(one, other):
                return [one]
        return tips

    async def _require_ancestor_of_tips(self, commit: str, tips: list[str]) -> None:
        """Raise ``ValueError`` unless one of ``tips`` contains ``commit``.

        A reset to any other commit would bring in work that came through neither the merge queue nor the base branch.
        """
        for tip in tips:
            if await self._repository.has_ancestor(tip, commit):
                return
        raise ValueError(
            f"a reset only goes back, and {self._branch} does not contain {commit[:SHORT_COMMIT_DIGITS]}. "
            "To bring that commit "
            f"there, merge it into {self._base or self._branch}"
        )

    async def _raise_if_user_has_taken_work(self, names: list[str], commit: str, in_base: list[str]) -> None:
        """Raise ``ValueError`` if the user has already taken the work of a task in ``names`` into the base branch.

        It does not matter whether they have pushed it. The merger would bring such work back after the reset.
        """
        local = await SharedBranches(self._home.git_folder).read_branch_tip(self._base)
        own = {each.id for each in await self._read_history(list({*in_base, local} - {""}), without=[commit])}
        tasks = self._board.tasks
        if taken := [
            name
            for name in names
            if {find_final_work_commit(tasks[name]), tasks[name].merged, tasks[name].commit} & own
        ]:
            raise ValueError(
                f"{self._base} already has the work on {format_name_list(taken, _LISTED_TASKS_MAX)}, "
                "so the merger would bring it "
                f"back. Take it back with `swoosh task revert {taken[-1]}`, or name a later commit"
            )

    async def _read_history(
        self, tips: list[str], *, without: list[str], first_parent: bool = False
    ) -> list[HistoryCommit]:
        commits: dict[str, HistoryCommit] = {}
        for tip in tips:
            history = await self._repository.history(tip, without=without, first_parent=first_parent)
            commits.update((each.id, each) for each in history)
        return list(commits.values())

    def _find_tasks_merged_in_commits(self, commits: dict[str, HistoryCommit]) -> list[str]:
        """Return the tasks whose merge commit is among ``commits``.

        Include a task that is still ACCEPTED because its merge was made but is not recorded yet.
        """
        tasks = self._board.tasks
        merges = {each.task: each for each in commits.values()}
        return [
            name
            for name, task in tasks.items()
            if (task.state == TaskState.MERGED and task.merged in commits)
            or (
                task.state == TaskState.ACCEPTED and name in merges and is_merge_of_submission(merges[name], name, task)
            )
        ]

    async def _find_tasks_missing_from_commit(self, commit: str) -> list[str]:
        """Return the merged tasks whose merge commit is not in the history of ``commit``.

        This is the best guess at the tasks that a reset loses if the repository lacks the target branch's recorded
        commit.
        """
        commit_ids = {each.id for each in await self._repository.history(commit, first_parent=False)}
        tasks = self._board.tasks
        return [
            name for name, task in tasks.items() if task.state == TaskState.MERGED and task.merged not in commit_ids
        ]

    async def _find_other_lost_commits(
        self, tips: list[str], without: list[str], names: list[str]
    ) -> list[HistoryCommit]:
        """Return the commits that the target branch loses in a reset, apart from the merge commits of the tasks in
        ``names``.
        """
        merges = {self._board.tasks[name].merged for name in names}
        lost = await self._read_history(tips, without=without, first_parent=True)
        return [each for each in lost if each.id not in merges and each.task not in names]


async def _record_reset(reset: TargetResetPlan, board: Board) -> None:
    """Record ``reset`` on the board with TARGET_RESET.

    Propose that step as many times as it takes to name each discarded tip and all affected tasks.
    """
    *earlier, last = reset.discarded
    steps: list[tuple[str, tuple[str, ...], bool]] = [(tip, (), False) for tip in earlier]
    steps += [
        (last, names[start : start + TASKS_PER_RESET_STEP], drop)
        for names, drop in ((reset.dropped, True), (reset.reopened, False))
        for start in range(0, len(names), TASKS_PER_RESET_STEP)
    ]
    if len(steps) == len(earlier):
        steps.append((last, (), False))
    previous = reset.recorded
    commit = reset.commit.id
    reason = f"its work was discarded when {reset.branch} was reset to {commit[:SHORT_COMMIT_DIGITS]}"
    for discarded, names, drop in steps:
        outcome = await board.reset_target(
            reset.branch,
            commit,
            previous=previous,
            discarded=discarded,
            tasks=names,
            reason=reason,
            drop=drop,
            foreign=reset.foreign,
        )
        if not isinstance(outcome, Accepted):
            raise ValueError(
                _format_target_moved_error(reset)
                if is_refused_by_guard(outcome, "target_unchanged")
                else explain_unaccepted_step(outcome)
            )
        previous = commit


def _format_target_moved_error(reset: TargetResetPlan) -> str:
    return f"{reset.branch} has moved meanwhile; run the command again to see what it would lose now"
