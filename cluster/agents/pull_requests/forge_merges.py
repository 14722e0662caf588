"""Checks whether a forge has merged a task's whole change, and reports the result to the board.

No forge says how it has rewritten the commits that SWOOSH pushed. So the task's change is applied again to the merged
result. That has no effect if the whole change was merged.
"""

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress

from cluster.agents.forges.policy.items import ForgePull
from cluster.agents.git.branches import format_task_branch_name
from cluster.agents.merging.interfaces import MergeConflict, MergeRepository
from cluster.agents.merging.messages import MergeMessageWriter
from cluster.agents.merging.warnings import MergerWarnings
from cluster.agents.policy.commits.change_trailer import SubmissionReference
from cluster.agents.policy.commits.delivery_trailer import parse_delivery_trailer
from cluster.agents.policy.commits.model import CommitChange
from cluster.agents.policy.merging.target import TargetBranchState
from cluster.agents.policy.tasks.unmerged_dependencies import (
    get_pull_request_commit_range,
    get_pull_request_dependencies,
)
from cluster.agents.pull_requests.base_branch import commit_contains_change
from cluster.agents.pull_requests.log import PullEventRecorder
from cluster.agents.pull_requests.policy import delivery
from cluster.agents.pull_requests.policy.decision import RecordDelivery
from cluster.agents.pull_requests.policy.delivery import MergeCompleteness, ReappliedChangeResult
from cluster.agents.pull_requests.trials import find_delivered_change
from cluster.git.errors import RepositoryError
from swoosh.state import BoardTask, PullContent, PullState, TaskState
from swoosh.status.problem_codes import ProblemCode
from swoosh.status.problems import Problem

_COMMITS_SEARCHED_MAX = 100
"""SWOOSH searches at most this many of a pull request's newest commits to find the one that it wrote for a
submission.
"""


class MergedPullReporter:
    """Examines merged pull requests for one merger, and reports them to the board.

    Every method may raise ``RepositoryError``.

    Args:
        is_base: This function says whether a branch is the base of an open pull request.
    """

    def __init__(
        self,
        repository: MergeRepository,
        log: PullEventRecorder,
        messages: MergeMessageWriter,
        warnings: MergerWarnings,
        is_base: Callable[[str], bool],
    ) -> None:
        self._repository = repository
        self._log = log
        self._messages = messages
        self._warnings = warnings
        self._is_base = is_base

    async def report_merged_pull(
        self, name: str, task: BoardTask, pull: ForgePull, base: TargetBranchState, merged: str
    ) -> None:
        """Record the outcome for a task whose pull request the forge has merged in the commit ``merged``."""
        record = task.pull_request
        is_shown = await self._repository.has_ancestor(base.tip, merged)
        assert record, "it is followed"
        found = await self._determine_merge_completeness(name, task, pull, base, merged if is_shown else None)
        if found is MergeCompleteness.MISSING:
            reason = delivery.explain_missing_change(pull, base.branch, has_merge=is_shown)
            await self._log.record_merge_without_change(name, pull.number, reason)
            return
        await self.delete_merged_task_branches(name, [pull.head, record.commit])
        if found is MergeCompleteness.ALTERED and not record.altered:
            await self._log.record_delivery(name, pull.number, pull.url, RecordDelivery(record.commit, altered=True))
        if not is_shown:  # the change has come another way
            merged = base.tip
        only_awaits_approval = task.is_held_after_acceptance and record.commit == task.commit
        is_reworked = not (task.is_delivered or only_awaits_approval or task.state == TaskState.MERGED)
        if await self._log.record_pull_merged(name, task, pull.number, merged) and is_reworked:
            text = f"{name} was merged at {pull.url}, without any work that was done on it since its delivery"
            self._warnings.raise_warning_for_event(Problem(ProblemCode.REWORK_UNMERGED, text, task=name, commit=merged))

    async def report_merged_dependencies(
        self, name: str, tasks: Mapping[str, BoardTask], base: TargetBranchState, merged: str
    ) -> None:
        """Record dependencies as merged if their work reached the base branch through the pull request of the task
        ``name``.

        This happens if people merge that pull request before the dependencies' own pull requests. The dependencies'
        changes are compared together with the change of ``name``, since it may have edited the same lines.
        """
        repository = self._repository
        record = tasks[name].pull_request
        included = [each for each in get_pull_request_dependencies(tasks[name]) if each.commit]
        waiting = [x.task for x in included if tasks[x.task].is_delivered and tasks[x.task].commit == x.commit]
        if not (
            waiting
            and record
            and record.content
            and await repository.fetch_commit_if_missing(record.pushed, format_task_branch_name(name))
        ):
            return
        first = (await repository.history(record.content.base, most=len(included)))[0]
        if not await commit_contains_change(
            repository, merged, CommitChange(first.parents[0], record.pushed), base.rules
        ):
            return
        tips = await repository.read_branch_tips(*map(format_task_branch_name, waiting))
        for each in waiting:
            # If the tip differs, people have added to the branch.
            if tips.get(format_task_branch_name(each)) == get_pull_request_commit_range(each, tasks[each]).head:
                await self._log.record_merged_without_pull(each, tasks[each], merged)

    async def delete_merged_task_branches(self, name: str, commits: Sequence[str | None]) -> None:
        """Delete the branches of the merged task ``name`` that contain no work beyond ``commits``."""
        if self._is_base(format_task_branch_name(name)):  # the forge would close the requests that go to it
            return
        with suppress(RepositoryError):
            for each in await self._repository.read_commits(list(dict.fromkeys(filter(None, commits)))):
                await self._repository.delete_merged_branches([name], each.id)

    async def _determine_merge_completeness(
        self, name: str, task: BoardTask, pull: ForgePull, base: TargetBranchState, merged: str | None
    ) -> MergeCompleteness:
        """Determine how much of a merged pull request's change the base branch has.

        The change may be whole, altered or missing.

        ``merged`` is the forge's merge commit, or None if the base branch does not contain that commit.
        """
        repository = self._repository
        work = get_pull_request_commit_range(name, task)
        after = merged or base.tip
        if not await repository.fetch_commit_if_missing(work.head, format_task_branch_name(name)):
            # People have replaced the commit, and it is deleted.
            return MergeCompleteness.ALTERED if merged else MergeCompleteness.MISSING
        change = await find_delivered_change(repository, work, base.tip)
        files = frozenset(await repository.list_changed_files(change.before or after, change.after))
        again = await repository.apply_change_as_trial_merge(after, change, base.rules, runs_tools=False)
        if isinstance(again, MergeConflict):
            remainder = ReappliedChangeResult(files, conflicts=frozenset(again.files))
        else:
            remainder = ReappliedChangeResult(
                files, lacking=frozenset(await repository.list_changed_files(after, again.commit))
            )
        has_additions = await self._has_commits_added_after_head(work.head, pull)
        found = delivery.classify_merge_completeness(
            remainder, has_merge=merged is not None, has_additions=has_additions
        )
        if found is MergeCompleteness.WHOLE and merged:
            await self._add_merged_change_id_to_receipt(name, task, change, merged, base)
        return found

    async def _has_commits_added_after_head(self, head: str, pull: ForgePull) -> bool:
        repository = self._repository
        if not pull.head or pull.head == head or not await repository.fetch_commit_if_missing(pull.head, pull.branch):
            return False
        added = (
            await repository.history(pull.head, without=[head])
            if await repository.has_ancestor(pull.head, head)
            else []
        )
        return any(len(each.parents) == 1 for each in added)

    async def _add_merged_change_id_to_receipt(
        self, name: str, task: BoardTask, change: CommitChange, merged: str, base: TargetBranchState
    ) -> None:
        """Add the change id of the forge's commit ``merged`` to the task's receipt.

        Do so only if it differs from the id of ``change``, which SWOOSH delivered. A squash or a rebase onto different
        context lines gives the same change a different id.
        """
        repository = self._repository
        (commit,) = await self._repository.read_commits([merged])
        if len(commit.parents) != 1 or await repository.compute_change_id(
            commit.first_parent_change
        ) == await repository.compute_change_id(change):
            return
        own = await repository.apply_change_as_trial_merge(commit.parents[0], change, base.rules, runs_tools=False)
        if not isinstance(own, MergeConflict) and own.tree == commit.tree and task.pull_request:
            signer = await self._messages.read_signer_chain()
            sign = self._messages.sign
            await repository.pull_commits.extend_submission_receipt(
                name, task.pull_request.commit, commit.first_parent_change, signer, sign
            )


async def find_unrecorded_delivery(
    repository: MergeRepository, name: str, task: BoardTask, pull: ForgePull
) -> RecordDelivery | None:
    """Detect that ``pull`` already contains the task's submission, although the log does not say so.

    Return the record that the log lacks, or None. A record can be missing if a merger died after its push, or if an
    earlier release of SWOOSH pushed the submission itself.
    """
    if pull.head == task.commit:
        return RecordDelivery(task.commit)
    if not (task.commit and pull.head and await repository.fetch_commit_if_missing(pull.head, pull.branch)):
        return None
    if await repository.has_ancestor(pull.head, task.commit):
        return RecordDelivery(task.commit)
    for each in reversed(await repository.history(pull.head, most=_COMMITS_SEARCHED_MAX)):
        trailer = parse_delivery_trailer(each.message)
        if trailer and trailer.name == SubmissionReference.from_commit(name, task.commit) and len(each.parents) == 1:
            # This commit may be only a part of the change. That will do to compare it with the merge.
            fits = pull.state == PullState.MERGED and trailer.matches_change_id(
                await repository.compute_change_id(each.first_parent_change)
            )
            return RecordDelivery(task.commit, content=PullContent(each.parents[0], each.id) if fits else None)
    return None
