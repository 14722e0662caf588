"""Decides which two versions are compared for a task, and fetches their commits if another machine made them.

    a submission       against the point where it left the target
    a merged task      the target before and after its merge
    no submission      the work that an attempt has saved, against the point where it left the target
    since a review     against the submission that was reviewed, applied to the base of the present one

Callers name commits only to choose among those that the board has for the task. No other commit is ever read.
"""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from enum import StrEnum

from cluster.agents.changes.isolated import open_isolated_repository
from cluster.agents.changes.reapply import reapply_change
from cluster.agents.changes.visible import escape_invisible_characters
from cluster.agents.git.branches import (
    SharedBranches,
    build_task_branch_patterns,
    format_rework_branch_name,
    format_task_branch_name,
)
from cluster.agents.git.dependencies import find_own_change_base
from cluster.agents.policy.merging.target import list_attempt_start_branches
from cluster.agents.policy.submissions.unpushed import explain_pending_push
from cluster.agents.policy.tasks.unmerged_dependencies import may_merge_commit_include_other_tasks
from cluster.agents.workspace.transfer import format_saved_work_ref
from cluster.agents.workspace.unpushed import UnpushedWorkRefs
from cluster.common.text import SHORT_COMMIT_DIGITS, format_path_list
from cluster.git.command import GitError
from cluster.git.errors import RepositoryError
from cluster.local_cluster.home import RepositoryHome
from swoosh.hashing import is_commit, refers_to_commit_or_evidence
from swoosh.removed_tasks import describe_removed_task
from swoosh.state import AttemptRole, BoardTask, PastVerdict, TaskRules, TaskState


class NoWorkToShow(RepositoryError):
    """Reports that a task has no work to show, or does not have the requested commit.

    The error message says which of the two applies.
    """


class ShownWorkKind(StrEnum):
    """Says which kind of a task's work the diff shows."""

    SUBMISSION = "submission"
    MERGED = "merged"
    SAVED = "saved"


@dataclass(frozen=True, slots=True)
class WorkComparison:
    """Identifies the two versions of the project's files that a diff compares.

    Attributes:
        commit: It is the submission or the saved work.
        base, head: They are the commits or trees before and after that work.
        old: ``head`` is compared with this version. It equals ``base`` unless ``since`` is set.
        since: It is the earlier submission, if only the changes since its review are shown.
        notices: These sentences tell the reader about limits of this comparison.
    """

    work: ShownWorkKind
    commit: str
    base: str
    old: str
    head: str
    since: str | None = None
    notices: tuple[str, ...] = ()


def list_verdicts_on_earlier_submissions(task: BoardTask, commit: str, user: str | None) -> list[PastVerdict]:
    """Return one past verdict for each submission that the task had before the submission ``commit``.

    The verdicts by ``user`` come first, followed by those of other reviewers. Each of the two groups is sorted newest
    first.
    """
    verdicts = [each for each in task.past_verdicts or () if is_commit(each.commit)]
    until = max((number for number, each in enumerate(verdicts) if each.commit == commit), default=0)
    before = verdicts if commit == task.commit else verdicts[:until]
    found: dict[str, PastVerdict] = {}
    for verdict in sorted(reversed(before), key=lambda each: each.by != user):
        if verdict.commit != commit:
            found.setdefault(verdict.commit, verdict)
    return list(found.values())


class TaskCommitReader:
    """Finds and compares the commits of the task ``name`` in the user's repository.

    Its methods raise ``RepositoryError`` if git fails, or if a commit exists neither locally nor on the remote.
    """

    def __init__(self, home: RepositoryHome, rules: TaskRules, name: str, task: BoardTask) -> None:
        self.home = home
        self.name = name
        self.task = task
        self._rules = rules
        self._branches = SharedBranches(home.git_folder, home.remote)

    async def build_comparison(self, commit: str | None = None, since: str | None = None) -> WorkComparison:
        """Choose the two versions that a task's diff compares. Show the work ``commit``, or by default the latest work.

        If ``since`` names an earlier submission, include only the changes made after its review.

        Raises:
            NoWorkToShow: The task has no such work or review.
        """
        whole = await self._compare_whole_change(commit)
        comparison = await self._compare_since_review(whole, self._resolve_reviewed_commit(since)) if since else whole
        await fetch_changed_blobs(self.home, comparison.old, comparison.head)
        return comparison

    async def fetch_task_commit(self, commit: str) -> bool:
        """Fetch a commit of the task if it is missing, and return whether it is now in the local repository."""
        if not is_commit(commit):
            return False
        if self.home.remote and not await self._branches.has_commit(commit):
            await self._branches.read_branch_tips(
                *build_task_branch_patterns(self.name), *filter(None, [self.task.branch])
            )
        return await self._branches.fetch_commit_if_missing(commit)

    async def find_submission_base(self, earlier: str, comparison: WorkComparison) -> str:
        """Return the commit at which the submission ``earlier`` branched off the target branch."""
        branches = self._branches
        return await branches.find_fork_point_lost_in_rebuild(
            comparison.base, earlier
        ) or await branches.find_merge_base(comparison.base, earlier)

    async def _compare_whole_change(self, named: str | None) -> WorkComparison:
        task = self.task
        if task.commit and refers_to_commit_or_evidence(named or task.commit, task.commit):
            if task.state == TaskState.MERGED and await self._fetch_merge_commit():
                return await self._compare_merged_work()
            return await self._compare_submission(task.commit)
        if named and any(refers_to_commit_or_evidence(named, each.commit) for each in task.past_verdicts or ()):
            return await self._compare_submission(self._resolve_reviewed_commit(named))
        if saved := await self._find_saved_commit(named):
            return await self._compare_with_fork_point(ShownWorkKind.SAVED, saved, await self._resolve_target_commit())
        if named:
            raise NoWorkToShow(
                f"commit {escape_invisible_characters(named[:SHORT_COMMIT_DIGITS])} is not the work on {self.name}, "
                "or not any more"
            )
        if task.evidence:
            raise NoWorkToShow(
                f"{self.name} has a result that is not a commit: {escape_invisible_characters(task.evidence)}"
            )
        if task.removed:
            raise NoWorkToShow(f"{describe_removed_task(self.name, task)}; it has no commit")
        raise NoWorkToShow(f"{self.name} has no submission and no saved work yet")

    def _resolve_reviewed_commit(self, named: str) -> str:
        for verdict in self.task.past_verdicts or ():
            if refers_to_commit_or_evidence(named, verdict.commit):
                return verdict.commit
        raise NoWorkToShow(
            f"{self.name} has no verdict on commit {escape_invisible_characters(named[:SHORT_COMMIT_DIGITS])}"
        )

    async def _compare_submission(self, commit: str) -> WorkComparison:
        if not await self.fetch_task_commit(commit):
            if commit == self.task.commit and (unpushed := explain_pending_push(self.task)):
                raise NoWorkToShow(
                    f"{escape_invisible_characters(unpushed)}. `swoosh task diff {self.name}` shows it there"
                )
            remote = self.home.remote
            advice = f"push it to {remote}" if remote else "machines share work by `git config swoosh.remote`"
            raise RepositoryError(
                f"commit {escape_invisible_characters(commit[:SHORT_COMMIT_DIGITS])} is not in this repository; "
                f"{advice}"
            )
        if self.task.state == TaskState.DONE:  # the next submission takes its branch, and is compared with it
            with suppress(GitError):
                await self._branches.git("update-ref", format_saved_work_ref(self.name, commit), commit)
        return await self._compare_with_fork_point(
            ShownWorkKind.SUBMISSION, commit, await self._resolve_target_commit()
        )

    async def _find_saved_commit(self, named: str | None) -> str | None:
        """Return the commit of the work that an attempt has saved for the task, or None if there is no saved work.

        Prefer unpushed work, then the tip of the task's branch, then the newest tip among the task's other branches. If
        ``named`` is given, return only a commit that it refers to.
        """
        unpushed, _ = await UnpushedWorkRefs(self._branches, self.name).read()
        if unpushed and (not named or refers_to_commit_or_evidence(named, unpushed.commit)):
            return unpushed.commit
        tips = await self._branches.read_branch_tips(*build_task_branch_patterns(self.name))
        if named:
            return next((tip for tip in tips.values() if refers_to_commit_or_evidence(named, tip)), None)
        if (
            own := tips.get(format_rework_branch_name(self.name)) or tips.get(format_task_branch_name(self.name))
        ) or not tips:
            return own
        return (await self._branches.git("rev-list", "--no-walk=sorted", *tips.values(), "--")).split()[0]

    async def _resolve_target_commit(self) -> str:
        names = list_attempt_start_branches(self._rules)
        tips = await self._branches.read_branch_tips(*names) if names else {}
        found = next((tips[name] for name in names if name in tips), None) or await self._branches.git.resolve_revision(
            "HEAD"
        )
        if found is None:
            raise RepositoryError(f"{self.home.top} has no commit with which to compare {self.name}")
        return found

    async def _compare_with_fork_point(self, work: ShownWorkKind, commit: str, target: str) -> WorkComparison:
        """Compare a commit with the point at which it branched off ``target``."""
        if base := await find_own_change_base(self._branches, self._rules, target, commit):
            return WorkComparison(work, commit, base, base, commit)
        bases = await self._list_merge_bases(target, commit) or [target]
        if bases == [commit]:
            return await self._compare_with_attempt_base(work, commit)
        if len(bases) == 1:
            return WorkComparison(work, commit, bases[0], bases[0], commit)
        return await self._compare_with_combined_merge_bases(work, commit, bases)

    async def _compare_with_combined_merge_bases(
        self, work: ShownWorkKind, commit: str, bases: Sequence[str]
    ) -> WorkComparison:
        """Combine several merge ``bases`` into one, as git does when it merges, and compare ``commit`` with the result.

        A comparison with only one base would hide that ``commit`` reverts the changes of another base.
        """
        tree = bases[0]
        conflicts = list[str]()
        with open_isolated_repository(self.home, commit) as git:
            for number, other in enumerate(bases[1:], 1):
                below = (await self._list_merge_bases(other, *bases[:number]) or [await git("mktree")])[0]
                await fetch_changed_blobs(self.home, below, other, tree)
                tree, more = await reapply_change(git, below, other, tree)
                conflicts += more
        notice = (
            f"It is based on commits of the target that disagree about {_format_paths(conflicts)}. Read those in full."
        )
        return WorkComparison(work, commit, bases[0], tree, commit, notices=(notice,) if conflicts else ())

    async def _compare_with_attempt_base(self, work: ShownWorkKind, commit: str) -> WorkComparison:
        """Compare ``commit`` with the commit on which the agent's attempt began.

        This is used when the target branch already contains ``commit``.
        """
        for attempt in reversed(self.task.attempts or ()):
            began = attempt.base
            is_known = attempt.role == AttemptRole.WORK and is_commit(began) and began != commit
            if is_known and await self._branches.has_ancestor(commit, began):
                return WorkComparison(work, commit, began, began, commit)
        parent = await self._branches.git.resolve_revision(f"{commit}^") or commit
        notice = "The target contains this work, and where it began is not known. Only its last commit is shown."
        return WorkComparison(work, commit, parent, parent, commit, notices=(notice,))

    async def _fetch_merge_commit(self) -> bool:
        if is_commit(self.task.merged) and not await self._branches.has_commit(self.task.merged):
            await self._resolve_target_commit()
        return await self.fetch_task_commit(self.task.merged)

    async def _compare_merged_work(self) -> WorkComparison:
        """Build the comparison that shows the changes which the task's merge introduced.

        After a fast-forward, a squash or a rebase, the comparison shows the task's submission itself.
        """
        commit = self.task.commit
        merge = self.task.merged
        parents = (await self._branches.git("rev-parse", f"{merge}^@")).split()
        is_its_merge = len(parents) > 1 and not await self._branches.has_ancestor(parents[0], commit)
        if parents and (
            (is_its_merge and not may_merge_commit_include_other_tasks(self.task))
            or not await self.fetch_task_commit(commit)
        ):
            return WorkComparison(ShownWorkKind.MERGED, commit, parents[0], parents[0], merge)
        return await self._compare_with_fork_point(ShownWorkKind.MERGED, commit, merge)

    async def _compare_since_review(self, whole: WorkComparison, earlier: str) -> WorkComparison:
        if not await self.fetch_task_commit(earlier):
            notice = (
                f"The reviewed commit {escape_invisible_characters(earlier[:SHORT_COMMIT_DIGITS])} is gone, "
                "so all changes are shown."
            )
            return replace(whole, notices=(*whole.notices, notice))
        base = await self.find_submission_base(earlier, whole)
        await fetch_changed_blobs(self.home, base, earlier, whole.old)
        with open_isolated_repository(self.home, earlier) as git:
            old, conflicts = await reapply_change(git, base, earlier, whole.old)
        notice = (
            f"The reviewed version conflicts with what was merged since in {_format_paths(conflicts)}. "
            "All that the task changes there is shown."
        )
        conflict_notices = [notice] if conflicts else []
        return replace(whole, old=old, since=earlier, notices=(*whole.notices, *conflict_notices))

    async def _list_merge_bases(self, *commits: str) -> list[str]:
        return (await self._branches.git.run_yes_no_command("merge-base", "--all", *commits))[1].split()


async def fetch_changed_blobs(home: RepositoryHome, old: str, *others: str) -> None:
    """In a partial clone, fetch the content of the files that differ between ``old`` and each of ``others``.

    The isolated repository that computes the diff cannot fetch them itself, because it has no remote.
    """
    if any((home.git_folder / "objects" / "pack").glob("*.promisor")):
        for other in others:
            await SharedBranches(home.git_folder, home.remote).git("diff-tree", "-r", "--shortstat", old, other, "--")


def _format_paths(paths: Sequence[str]) -> str:
    return format_path_list([escape_invisible_characters(path) for path in paths])
