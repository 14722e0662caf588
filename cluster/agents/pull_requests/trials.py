"""Tries out the commits that the branch of a pull request would have.

These trial commits are not put on any branch.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import NamedTuple

from cluster.agents.git.branches import format_task_branch_name
from cluster.agents.merge_queue.batches import BatchTester
from cluster.agents.merging.interfaces import MergeConflict, MergeRepository, TrialMerge
from cluster.agents.merging.log import QueueSnapshot
from cluster.agents.policy.commits.delivery_trailer import parse_delivery_trailer
from cluster.agents.policy.commits.model import CommitChange, CommitterKind, HistoryCommit
from cluster.agents.policy.merging.target import TargetBranchState
from cluster.agents.policy.tasks.unmerged_dependencies import (
    PullRequestCommitRange,
    get_pull_request_commit_range,
    is_attempt_start_commit,
    list_dependency_commit_ranges,
)
from cluster.agents.pull_requests.policy import delivery
from cluster.agents.pull_requests.policy.branch import BranchCommit, PullBranch, PullCommitOrigin
from cluster.agents.pull_requests.policy.delivery import (
    DeliveryObstacle,
    DependencyConflict,
    HumanCommitObstacle,
    Plan,
    TaskFailure,
    TaskMergeConflict,
)
from cluster.git.errors import RepositoryError
from swoosh.state import Dependency


@dataclass(frozen=True, slots=True)
class KeepPullBranch:
    """Says that a pull request's branch stays as it is.

    It already has the task's change, between the commits ``base`` and ``head``.
    """

    base: str
    head: str


@dataclass(frozen=True, slots=True)
class AppendCommitToPullBranch:
    """Says that a pull request's branch gets one more commit, with the files of ``result``.

    The task's own commits begin after ``base``.
    """

    base: str
    result: TrialMerge


class CopiedCommit(NamedTuple):
    """Pairs the ``original`` commit of a pull request's branch with the ``result`` of copying that commit onto the
    rewritten branch.
    """

    original: str
    result: TrialMerge


@dataclass(frozen=True, slots=True)
class RewritePullBranch:
    """Says that a pull request's branch is rewritten.

    The new branch has copies of the ``earlier`` commits, then the task's new commit, and then copies of the ``later``
    commits. ``folded`` lists people's commits that no longer apply on their own. Their changes are in the task's
    commit.
    """

    earlier: Sequence[CopiedCommit]
    later: Sequence[CopiedCommit]
    folded: Sequence[str]
    abandons: bool


class IncludedDependency(NamedTuple):
    """Describes a dependency whose work a pull request includes.

    ``change`` is the dependency's change, and ``result`` is the result of applying it.
    """

    work: PullRequestCommitRange
    change: CommitChange
    result: TrialMerge


@dataclass(frozen=True, slots=True)
class PullBranchTrial:
    """Holds the result of applying a task's ``change`` on trial, for its pull request.

    The change is applied to the commit ``start``. That commit is the base branch plus the ``included`` dependencies.
    """

    branch: PullBranch
    included: Sequence[IncludedDependency]
    start: TrialMerge
    change: CommitChange
    result: TrialMerge
    update: KeepPullBranch | AppendCommitToPullBranch | RewritePullBranch


class PullBranchTrials:
    """Tries out, for one merger, how a submission would be put on the branch of its pull request.

    Every method may raise ``RepositoryError``.
    """

    def __init__(self, repository: MergeRepository, batches: BatchTester) -> None:
        self._repository = repository
        self._batches = batches

    async def read_base_and_task_branch(
        self, snapshot: QueueSnapshot, target: TargetBranchState, name: str
    ) -> tuple[TargetBranchState, PullBranch]:
        """Read the base branch and the branch of the task ``name`` from the remote at the same time.

        If the base branch were read earlier, its newest commits could be mistaken for commits of the task.
        """
        tips = await self._repository.read_branch_tips(target.branch, format_task_branch_name(name))
        base_tip = tips.get(target.branch, target.tip)
        tip = tips.get(format_task_branch_name(name))
        target = target._replace(tip=base_tip, base_tip=base_tip)
        commits = await self._repository.history(tip, without=[target.tip], first_parent=False) if tip else []
        return target, PullBranch(
            name, tip, tuple([await self._classify_branch_commit(snapshot, each) for each in commits])
        )

    async def _classify_branch_commit(self, snapshot: QueueSnapshot, commit: HistoryCommit) -> BranchCommit:
        if (trailer := parse_delivery_trailer(commit.message)) and len(commit.parents) == 1:
            fits = trailer.matches_change_id(await self._repository.compute_change_id(commit.first_parent_change))
            return BranchCommit(
                commit.id,
                commit.parents,
                *((PullCommitOrigin.DELIVERED, trailer.name) if fits else (PullCommitOrigin.PEOPLES,)),
            )
        kind = PullCommitOrigin.PEOPLES if commit.committer is CommitterKind.PERSON else PullCommitOrigin.AGENTS
        if kind is PullCommitOrigin.PEOPLES and len(commit.parents) > 1:
            is_plain = len(commit.parents) == 2 and await self._merges_cleanly_at_forge(
                snapshot, *commit.parents, tree=commit.tree
            )
            kind = PullCommitOrigin.PLAIN_MERGE if is_plain else PullCommitOrigin.EDITED_MERGE
        return BranchCommit(commit.id, commit.parents, kind)

    async def trial_apply_submission(
        self,
        snapshot: QueueSnapshot,
        target: TargetBranchState,
        branch: PullBranch,
        dependencies: Sequence[Dependency],
        *,
        has_request: bool,
    ) -> PullBranchTrial | DeliveryObstacle:
        """Try out the update of a pull request's ``branch``, and return the result.

        Apply the task's dependencies and its accepted submission to the base branch on trial, and decide how to update
        the branch. Return an obstacle instead if the work conflicts or cannot be delivered.
        """
        repository = self._repository
        task = snapshot.waiting[branch.task]
        in_submission: set[str] = set()
        if any(each.has_human_work for each in branch.own_commits) and not task.is_delivered:
            ids = {each.id for each in branch.commits}
            in_submission = ids - await repository.find_commits_missing_from_tip(task.commit, ids)
        plan = delivery.plan_branch_update(task, branch, dependencies, in_submission, has_request=has_request)
        if isinstance(plan, HumanCommitObstacle):
            return plan
        start = TrialMerge(target.tip, await repository.read_tree_id(target.tip))
        included = []
        for work in list_dependency_commit_ranges(dependencies, snapshot.board.tasks):
            change = await find_delivered_change(repository, work, target.tip)
            if isinstance(applied := await self._batches.merge(start.commit, change, snapshot), MergeConflict):
                return DependencyConflict(work.task, applied.files)
            included.append(IncludedDependency(work, change, start := applied))
        if task.is_delivered:
            change = await find_delivered_change(
                repository, get_pull_request_commit_range(branch.task, task), target.tip
            )
        else:
            change = await find_submitted_change(repository, task.commit, target.tip)
        if change.before is None:
            return TaskFailure(f"the work has no common history with {target.branch}; begin it there")
        if isinstance(result := await self._batches.merge(start.commit, change, snapshot), MergeConflict):
            return TaskMergeConflict(change.after, result.files)
        update = await self._try_update_without_rewrite(snapshot, target, branch, plan, change, result)
        found = update or await self._plan_branch_rewrite(snapshot, plan, start, result)
        return (
            found
            if isinstance(found, TaskMergeConflict)
            else PullBranchTrial(branch, included, start, change, result, found)
        )

    async def _try_update_without_rewrite(
        self,
        snapshot: QueueSnapshot,
        target: TargetBranchState,
        branch: PullBranch,
        plan: Plan,
        change: CommitChange,
        result: TrialMerge,
    ) -> KeepPullBranch | AppendCommitToPullBranch | None:
        """Try to update the pull request's ``branch`` without rewriting it: keep it as it is, or append one commit.

        Either works only if the forge's merge would then have the same files as ``result``. Return None if the branch
        must be rewritten.
        """
        if not branch.tip or not (plan.keep or plan.may_append):
            return None
        head = plan.keep or branch.tip
        base = (
            branch.dependency_commits[-1].id
            if branch.dependency_commits
            else await _find_merge_base(self._repository, head, target.tip)
        )
        if base is None:
            return None
        if plan.keep:
            fits = await self._merges_cleanly_at_forge(snapshot, target.tip, head, tree=result.tree)
            return (
                KeepPullBranch(base, head)
                if fits and await self._merges_cleanly_at_forge(snapshot, target.tip, branch.tip)
                else None
            )
        if isinstance(files := await self._batches.merge(base, change, snapshot), MergeConflict):
            return None
        appended = await self._repository.write_merger_commit(files.tree, [head], "Trial commit\n")
        fits = await self._merges_cleanly_at_forge(snapshot, target.tip, appended, tree=result.tree)
        return AppendCommitToPullBranch(base, TrialMerge(appended, files.tree)) if fits else None

    async def _plan_branch_rewrite(
        self, snapshot: QueueSnapshot, plan: Plan, start: TrialMerge, result: TrialMerge
    ) -> RewritePullBranch | TaskMergeConflict:
        earlier = list[CopiedCommit]()
        later = list[CopiedCommit]()
        folded = list[str]()
        last = start
        for each in plan.earlier:
            if isinstance(copied := await self._try_copy_commit(snapshot, each, last), MergeConflict):
                folded += [each.id] if each.has_human_work else []
            elif copied.tree != last.tree:
                earlier.append(CopiedCommit(each.id, last := copied))
        last = result
        for each in plan.later:
            if each.kind is PullCommitOrigin.EDITED_MERGE:
                return TaskMergeConflict(each.id, ())
            if isinstance(copied := await self._try_copy_commit(snapshot, each, last), MergeConflict):
                return TaskMergeConflict(each.id, copied.files)
            if copied.tree != last.tree:
                later.append(CopiedCommit(each.id, last := copied))
        return RewritePullBranch(earlier, later, folded, plan.abandons)

    async def _try_copy_commit(
        self, snapshot: QueueSnapshot, commit: BranchCommit, onto: TrialMerge
    ) -> TrialMerge | MergeConflict:
        return await self._batches.merge(
            onto.commit, CommitChange(next(iter(commit.parents), None), commit.id), snapshot
        )

    async def _merges_cleanly_at_forge(
        self, snapshot: QueueSnapshot, onto: str, commit: str, *, tree: str | None = None
    ) -> bool:
        """Return whether a forge could merge ``commit`` into ``onto`` without a conflict.

        If ``tree`` is given, the merge must also result in that tree. Unlike SWOOSH, a forge cannot resolve conflicts
        between changelog entries.
        """
        merged = await self._batches.merge(onto, commit, snapshot)
        return isinstance(merged, TrialMerge) and not merged.resolved and tree in (None, merged.tree)


async def find_submitted_change(repository: MergeRepository, commit: str, base_tip: str) -> CommitChange:
    """Return the change that the submitted ``commit`` makes, without the work of its dependencies.

    This is the change that its reviewer has seen.
    """
    starts = [
        each
        for each in await repository.history(commit, without=[base_tip], first_parent=False)
        if is_attempt_start_commit(each)
    ]
    return CommitChange(
        starts[0].id if len(starts) == 1 else await _find_merge_base(repository, commit, base_tip), commit
    )


async def find_delivered_change(
    repository: MergeRepository, work: PullRequestCommitRange, base_tip: str
) -> CommitChange:
    """Return the change in a task's pull request, without the commits that people have added since."""
    if not await repository.fetch_commit_if_missing(work.head, format_task_branch_name(work.task)):
        raise RepositoryError(f"{repository.branch_location} lacks the commit {work.head} of task {work.task}")
    return (
        CommitChange(work.base, work.head)
        if work.base
        else await find_submitted_change(repository, work.head, base_tip)
    )


async def _find_merge_base(repository: MergeRepository, commit: str, base_tip: str) -> str | None:
    """Return the newest commit that both commits contain, or None if they have no common history."""
    return next(iter(await repository.find_merge_bases_not_in_tips(commit, [base_tip], [])), None)
