"""Decides which two versions are compared for a task, and fetches their commits if another machine made them.

    a submission       against the point where it left the target
    a merged task      the target before and after its merge
    no submission      the work that an attempt has saved, against the point where it left the target
    since a review     against the submission that was reviewed, applied to the base of the present one

Callers name commits only to choose among those that the board has for the task. No other commit is ever read.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from enum import StrEnum

from cluster.agents.changes.isolated import isolated
from cluster.agents.changes.reapply import reapply
from cluster.agents.changes.visible import spelled_out
from cluster.agents.git.branches import Branches, rework_branch, task_branch, task_branch_patterns
from cluster.agents.git.command import GitError
from cluster.agents.git.dependencies import find_own_change_base
from cluster.agents.home import Home
from cluster.agents.interfaces import RepositoryError
from cluster.agents.policy.merging.target import start_branches
from cluster.agents.policy.submissions.unpushed import waiting_text
from cluster.agents.policy.tasks.unmerged_dependencies import shares_its_merge
from cluster.agents.policy.text import SHORT, named_files
from cluster.agents.workspace.transfer import saved_ref
from cluster.agents.workspace.unpushed import UnpushedWork
from swoosh.hashing import is_commit, names_result
from swoosh.removed_tasks import removal_text
from swoosh.state import AttemptRole, BoardTask, PastVerdict, TaskRules, TaskState


class NothingToShow(RepositoryError):
    """The task has no work, or not the commit that was asked for. The text says so."""


class Work(StrEnum):
    """What is shown of a task."""

    SUBMISSION = "submission"
    MERGED = "merged"
    SAVED = "saved"


@dataclass(frozen=True, slots=True)
class Comparison:
    """Two versions of the project's files.

    Attributes:
        commit: the submission or the saved work.
        base, head: the commits or trees before and after it.
        old: the version with which ``head`` is compared. That is ``base``, unless ``since`` is set.
        since: the earlier submission, if only the changes since its review are shown.
        notices: what the reader must know about this comparison, as sentences.
    """

    work: Work
    commit: str
    base: str
    old: str
    head: str
    since: str | None = None
    notices: tuple[str, ...] = ()


def earlier_reviews(task: BoardTask, commit: str, user: str | None) -> list[PastVerdict]:
    """One verdict for each submission before ``commit``. The user's own come first, and the newest first among them."""
    verdicts = [each for each in task.past_verdicts or () if is_commit(each.commit)]
    until = max((number for number, each in enumerate(verdicts) if each.commit == commit), default=0)
    before = verdicts if commit == task.commit else verdicts[:until]
    found: dict[str, PastVerdict] = {}
    for verdict in sorted(reversed(before), key=lambda each: each.by != user):
        if verdict.commit != commit:
            found.setdefault(verdict.commit, verdict)
    return list(found.values())


class TaskWork:
    """The commits of the task ``name`` in the user's repository.

    Its methods raise ``RepositoryError`` if git fails, or if a commit is neither here nor on the remote.
    """

    def __init__(self, home: Home, rules: TaskRules, name: str, task: BoardTask) -> None:
        self.home, self.name, self.task = home, name, task
        self._rules, self._branches = rules, Branches(home.git_folder, home.remote)

    async def compare(self, commit: str | None = None, since: str | None = None) -> Comparison:
        """The change of ``commit``, by default the latest work; with ``since``, only what is new since that review.

        Raises:
            NothingToShow: the task has no such work or review.
        """
        whole = await self._whole(commit)
        comparison = await self._since(whole, self._reviewed(since)) if since else whole
        await fetch_content(self.home, comparison.old, comparison.head)
        return comparison

    async def has(self, commit: str) -> bool:
        """Whether a commit of the task is here, if need be after fetching it."""
        if not is_commit(commit):
            return False
        if self.home.remote and not await self._branches.has_commit(commit):
            await self._branches.tips(*task_branch_patterns(self.name), *filter(None, [self.task.branch]))
        return await self._branches.fetch_if_missing(commit)

    async def base_of(self, earlier: str, comparison: Comparison) -> str:
        """The point where an earlier submission left the target."""
        branches = self._branches
        return await branches.find_lost_fork_point(comparison.base, earlier) or await branches.merge_base(
            comparison.base, earlier
        )

    async def _whole(self, named: str | None) -> Comparison:
        task = self.task
        if task.commit and names_result(named or task.commit, task.commit):
            if task.state == TaskState.MERGED and await self._has_merge():
                return await self._merged()
            return await self._submission(task.commit)
        if named and any(names_result(named, each.commit) for each in task.past_verdicts or ()):
            return await self._submission(self._reviewed(named))
        if saved := await self._saved(named):
            return await self._against(Work.SAVED, saved, await self._target())
        if named:
            raise NothingToShow(f"commit {spelled_out(named[:SHORT])} is not the work on {self.name}, or not any more")
        if task.evidence:
            raise NothingToShow(f"{self.name} has a result that is not a commit: {spelled_out(task.evidence)}")
        if task.removed:
            raise NothingToShow(f"{removal_text(self.name, task)}; it has no commit")
        raise NothingToShow(f"{self.name} has no submission and no saved work yet")

    def _reviewed(self, named: str) -> str:
        for verdict in self.task.past_verdicts or ():
            if names_result(named, verdict.commit):
                return verdict.commit
        raise NothingToShow(f"{self.name} has no verdict on commit {spelled_out(named[:SHORT])}")

    async def _submission(self, commit: str) -> Comparison:
        if not await self.has(commit):
            if commit == self.task.commit and (unpushed := waiting_text(self.task)):
                raise NothingToShow(f"{spelled_out(unpushed)}. `swoosh task diff {self.name}` shows it there")
            remote = self.home.remote
            advice = f"push it to {remote}" if remote else "machines share work by `git config swoosh.remote`"
            raise RepositoryError(f"commit {spelled_out(commit[:SHORT])} is not in this repository; {advice}")
        if self.task.state == TaskState.DONE:  # the next submission takes its branch, and is compared with it
            with suppress(GitError):
                await self._branches.git("update-ref", saved_ref(self.name, commit), commit)
        return await self._against(Work.SUBMISSION, commit, await self._target())

    async def _saved(self, named: str | None) -> str | None:
        """The commit on the task's branch, or else the newest on its kept branches. Unpushed work goes first."""
        unpushed, _ = await UnpushedWork(self._branches, self.name).read()
        if unpushed and (not named or names_result(named, unpushed.commit)):
            return unpushed.commit
        tips = await self._branches.tips(*task_branch_patterns(self.name))
        if named:
            return next((tip for tip in tips.values() if names_result(named, tip)), None)
        if (own := tips.get(rework_branch(self.name)) or tips.get(task_branch(self.name))) or not tips:
            return own
        return (await self._branches.git("rev-list", "--no-walk=sorted", *tips.values(), "--")).split()[0]

    async def _target(self) -> str:
        names = start_branches(self._rules)
        tips = await self._branches.tips(*names) if names else {}
        found = next((tips[name] for name in names if name in tips), None) or await self._branches.git.resolve("HEAD")
        if found is None:
            raise RepositoryError(f"{self.home.top} has no commit with which to compare {self.name}")
        return found

    async def _against(self, work: Work, commit: str, target: str) -> Comparison:
        """A commit against the point where it left ``target``."""
        if base := await find_own_change_base(self._branches, self._rules, target, commit):
            return Comparison(work, commit, base, base, commit)
        bases = await self._merge_bases(target, commit) or [target]
        if bases == [commit]:
            return await self._on_target(work, commit)
        if len(bases) == 1:
            return Comparison(work, commit, bases[0], bases[0], commit)
        return await self._against_several(work, commit, bases)

    async def _against_several(self, work: Work, commit: str, bases: Sequence[str]) -> Comparison:
        """Against the merge of several bases, as git merges. Against one alone, undoing another would not show."""
        tree, conflicts = bases[0], list[str]()
        with isolated(self.home, commit) as git:
            for number, other in enumerate(bases[1:], 1):
                below = (await self._merge_bases(other, *bases[:number]) or [await git("mktree")])[0]
                await fetch_content(self.home, below, other, tree)
                tree, more = await reapply(git, below, other, tree)
                conflicts += more
        notice = f"It is based on commits of the target that disagree about {_named(conflicts)}. Read those in full."
        return Comparison(work, commit, bases[0], tree, commit, notices=(notice,) if conflicts else ())

    async def _on_target(self, work: Work, commit: str) -> Comparison:
        """A commit that the target contains, against the commit on which its attempt began."""
        for attempt in reversed(self.task.attempts or ()):
            began = attempt.base
            is_known = attempt.role == AttemptRole.WORK and is_commit(began) and began != commit
            if is_known and await self._branches.contains(commit, began):
                return Comparison(work, commit, began, began, commit)
        parent = await self._branches.git.resolve(f"{commit}^") or commit
        notice = "The target contains this work, and where it began is not known. Only its last commit is shown."
        return Comparison(work, commit, parent, parent, commit, notices=(notice,))

    async def _has_merge(self) -> bool:
        if is_commit(self.task.merged) and not await self._branches.has_commit(self.task.merged):
            await self._target()
        return await self.has(self.task.merged)

    async def _merged(self) -> Comparison:
        """What the merge has brought. After a fast-forward, a squash or a rebase, that is the submission itself."""
        commit, merge = self.task.commit, self.task.merged
        parents = (await self._branches.git("rev-parse", f"{merge}^@")).split()
        is_its_merge = len(parents) > 1 and not await self._branches.contains(parents[0], commit)
        if parents and ((is_its_merge and not shares_its_merge(self.task)) or not await self.has(commit)):
            return Comparison(Work.MERGED, commit, parents[0], parents[0], merge)
        return await self._against(Work.MERGED, commit, merge)

    async def _since(self, whole: Comparison, earlier: str) -> Comparison:
        if not await self.has(earlier):
            notice = f"The reviewed commit {spelled_out(earlier[:SHORT])} is gone, so all changes are shown."
            return replace(whole, notices=(*whole.notices, notice))
        base = await self.base_of(earlier, whole)
        await fetch_content(self.home, base, earlier, whole.old)
        with isolated(self.home, earlier) as git:
            old, conflicts = await reapply(git, base, earlier, whole.old)
        notice = (
            f"The reviewed version conflicts with what was merged since in {_named(conflicts)}. "
            "All that the task changes there is shown."
        )
        return replace(whole, old=old, since=earlier, notices=(*whole.notices, *[notice] * bool(conflicts)))

    async def _merge_bases(self, *commits: str) -> list[str]:
        return (await self._branches.git.run_test("merge-base", "--all", *commits))[1].split()


async def fetch_content(home: Home, old: str, *others: str) -> None:
    """Let a partial clone fetch the files that differ. The isolated repository has no remote to ask."""
    if any((home.git_folder / "objects" / "pack").glob("*.promisor")):
        for other in others:
            await Branches(home.git_folder, home.remote).git("diff-tree", "-r", "--shortstat", old, other, "--")


def _named(paths: Sequence[str]) -> str:
    return named_files([spelled_out(path) for path in paths])
