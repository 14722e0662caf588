"""Tries out what the branch of a pull request would hold. All commits that this makes are on no branch."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import NamedTuple

from cluster.agents.git.branches import task_branch
from cluster.agents.interfaces import RepositoryError
from cluster.agents.merge_queue.batches import BatchTester
from cluster.agents.merging.interfaces import MergeConflict, MergeRepository, TrialMerge
from cluster.agents.merging.log import QueueSnapshot
from cluster.agents.policy.commits.delivery_trailer import trailer_in
from cluster.agents.policy.commits.model import Change, Commit, Committer
from cluster.agents.policy.merging.target import Target
from cluster.agents.policy.tasks.unmerged_dependencies import Delivered, delivered_work, included_work, is_start
from cluster.agents.pull_requests.policy import delivery
from cluster.agents.pull_requests.policy.branch import Branch, BranchCommit, Kind
from cluster.agents.pull_requests.policy.delivery import (
    DependencyConflict,
    Failure,
    Obstacle,
    OwnConflict,
    PeoplesWork,
    Plan,
)
from swoosh.state import Dependency


@dataclass(frozen=True, slots=True)
class Keep:
    """The branch stays as it is. It has the task's change from the commit ``base`` to ``head``."""

    base: str
    head: str


@dataclass(frozen=True, slots=True)
class Append:
    """The branch gets one more commit, with the files of ``result``. The task's own commits begin after ``base``."""

    base: str
    result: TrialMerge


class Copy(NamedTuple):
    """A commit, and its files on the new branch."""

    original: str
    result: TrialMerge


@dataclass(frozen=True, slots=True)
class Rewrite:
    """The branch is written anew, with copies before and after the task's commit.

    The ``folded`` commits of people no longer apply by themselves, and the task's commit has their changes.
    """

    earlier: Sequence[Copy]
    later: Sequence[Copy]
    folded: Sequence[str]
    abandons: bool


class Included(NamedTuple):
    """The change of a dependency, and the files once it is applied."""

    work: Delivered
    change: Change
    result: TrialMerge


@dataclass(frozen=True, slots=True)
class Trial:
    """A task's ``change`` on the commit ``start``, which is the base branch with the ``included`` dependencies."""

    branch: Branch
    included: Sequence[Included]
    start: TrialMerge
    change: Change
    result: TrialMerge
    update: Keep | Append | Rewrite


class PullTrials:
    """The trials of one helper. Every method may raise ``RepositoryError``."""

    def __init__(self, repository: MergeRepository, batches: BatchTester) -> None:
        self._repository, self._batches = repository, batches

    async def read(self, snapshot: QueueSnapshot, target: Target, name: str) -> tuple[Target, Branch]:
        """The base branch and a task's branch. With an older base, its newest commits would count as the task's."""
        tips = await self._repository.tips(target.branch, task_branch(name))
        base_tip, tip = tips.get(target.branch, target.tip), tips.get(task_branch(name))
        target = target._replace(tip=base_tip, base_tip=base_tip)
        commits = await self._repository.history(tip, without=[target.tip], first_parent=False) if tip else []
        return target, Branch(name, tip, tuple([await self._classified(snapshot, each) for each in commits]))

    async def _classified(self, snapshot: QueueSnapshot, commit: Commit) -> BranchCommit:
        if (trailer := trailer_in(commit.message)) and len(commit.parents) == 1:
            fits = trailer.fits(await self._repository.compute_change_id(commit.change))
            return BranchCommit(
                commit.id, commit.parents, *((Kind.DELIVERED, trailer.name) if fits else (Kind.PEOPLES,))
            )
        kind = Kind.PEOPLES if commit.committer is Committer.PERSON else Kind.AGENTS
        if kind is Kind.PEOPLES and len(commit.parents) > 1:
            is_plain = len(commit.parents) == 2 and await self._gives(snapshot, *commit.parents, tree=commit.tree)
            kind = Kind.PLAIN_MERGE if is_plain else Kind.EDITED_MERGE
        return BranchCommit(commit.id, commit.parents, kind)

    async def run(
        self,
        snapshot: QueueSnapshot,
        target: Target,
        branch: Branch,
        dependencies: Sequence[Dependency],
        *,
        has_request: bool,
    ) -> Trial | Obstacle:
        """Apply the dependencies and the task's accepted submission, and find out how the branch can get them."""
        repository, task = self._repository, snapshot.waiting[branch.task]
        in_submission: set[str] = set()
        if any(each.is_peoples for each in branch.own) and not task.is_delivered:
            ids = {each.id for each in branch.commits}
            in_submission = ids - await repository.find_missing_from(task.commit, ids)
        plan = delivery.plan(task, branch, dependencies, in_submission, has_request=has_request)
        if isinstance(plan, PeoplesWork):
            return plan
        start, included = TrialMerge(target.tip, await repository.tree(target.tip)), []
        for work in included_work(dependencies, snapshot.board.tasks):
            change = await delivered_change(repository, work, target.tip)
            if isinstance(applied := await self._batches.merge(start.commit, change, snapshot), MergeConflict):
                return DependencyConflict(work.task, applied.files)
            included.append(Included(work, change, start := applied))
        if task.is_delivered:
            change = await delivered_change(repository, delivered_work(branch.task, task), target.tip)
        else:
            change = await submitted_change(repository, task.commit, target.tip)
        if change.before is None:
            return Failure(f"the work has no common history with {target.branch}; begin it there")
        if isinstance(result := await self._batches.merge(start.commit, change, snapshot), MergeConflict):
            return OwnConflict(change.after, result.files)
        update = await self._without_rewriting(snapshot, target, branch, plan, change, result)
        found = update or await self._rewrite(snapshot, plan, start, result)
        return found if isinstance(found, OwnConflict) else Trial(branch, included, start, change, result, found)

    async def _without_rewriting(
        self, snapshot: QueueSnapshot, target: Target, branch: Branch, plan: Plan, change: Change, result: TrialMerge
    ) -> Keep | Append | None:
        """The branch will do if the forge's merge of it has the checked files."""
        if not branch.tip or not (plan.keep or plan.may_append):
            return None
        head = plan.keep or branch.tip
        base = branch.dependencies[-1].id if branch.dependencies else await _fork(self._repository, head, target.tip)
        if base is None:
            return None
        if plan.keep:
            fits = await self._gives(snapshot, target.tip, head, tree=result.tree)
            return Keep(base, head) if fits and await self._gives(snapshot, target.tip, branch.tip) else None
        if isinstance(files := await self._batches.merge(base, change, snapshot), MergeConflict):
            return None
        appended = await self._repository.commit(files.tree, [head], "Trial commit\n")
        fits = await self._gives(snapshot, target.tip, appended, tree=result.tree)
        return Append(base, TrialMerge(appended, files.tree)) if fits else None

    async def _rewrite(
        self, snapshot: QueueSnapshot, plan: Plan, start: TrialMerge, result: TrialMerge
    ) -> Rewrite | OwnConflict:
        earlier, later, folded, last = list[Copy](), list[Copy](), list[str](), start
        for each in plan.earlier:
            if isinstance(copied := await self._copy(snapshot, each, last), MergeConflict):
                folded += [each.id] if each.is_peoples else []
            elif copied.tree != last.tree:
                earlier.append(Copy(each.id, last := copied))
        last = result
        for each in plan.later:
            if each.kind is Kind.EDITED_MERGE:
                return OwnConflict(each.id, ())
            if isinstance(copied := await self._copy(snapshot, each, last), MergeConflict):
                return OwnConflict(each.id, copied.files)
            if copied.tree != last.tree:
                later.append(Copy(each.id, last := copied))
        return Rewrite(earlier, later, folded, plan.abandons)

    async def _copy(
        self, snapshot: QueueSnapshot, commit: BranchCommit, onto: TrialMerge
    ) -> TrialMerge | MergeConflict:
        return await self._batches.merge(onto.commit, Change(next(iter(commit.parents), None), commit.id), snapshot)

    async def _gives(self, snapshot: QueueSnapshot, onto: str, commit: str, *, tree: str | None = None) -> bool:
        """Whether a forge can merge two commits, and gets this ``tree``. It cannot combine entries of changelogs."""
        merged = await self._batches.merge(onto, commit, snapshot)
        return isinstance(merged, TrialMerge) and not merged.resolved and tree in (None, merged.tree)


async def submitted_change(repository: MergeRepository, commit: str, base_tip: str) -> Change:
    """What a submission changes by itself, which is also what its reviewer has seen."""
    starts = [
        each for each in await repository.history(commit, without=[base_tip], first_parent=False) if is_start(each)
    ]
    return Change(starts[0].id if len(starts) == 1 else await _fork(repository, commit, base_tip), commit)


async def delivered_change(repository: MergeRepository, work: Delivered, base_tip: str) -> Change:
    """The change in a task's pull request, without what people have added since."""
    if not await repository.fetch_if_missing(work.head, task_branch(work.task)):
        raise RepositoryError(f"{repository.location} lacks the commit {work.head} of task {work.task}")
    return Change(work.base, work.head) if work.base else await submitted_change(repository, work.head, base_tip)


async def _fork(repository: MergeRepository, commit: str, base_tip: str) -> str | None:
    """The newest commit that both contain. None if they have no common history."""
    return next(iter(await repository.find_merge_bases_outside(commit, [base_tip], [])), None)
