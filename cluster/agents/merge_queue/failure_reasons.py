"""Finds out why a submission cannot be merged, and explains it so that the next attempt can fix it."""

from collections.abc import Sequence
from contextlib import suppress
from typing import NamedTuple

from cluster.agents.merging.interfaces import MergeConflict, MergeRepository
from cluster.agents.merging.log import ConflictReport, QueueSnapshot
from cluster.agents.merging.recorded_checks import CheckRecorder
from cluster.agents.policy.applications.migrations import find_migration_folder
from cluster.agents.policy.commits.model import HistoryCommit
from cluster.agents.policy.merging.target import TargetBranchState, format_newest_commits, list_tasks_merged_by_commits
from cluster.common.text import format_name_list, format_path_list, to_short_line
from cluster.git.errors import RepositoryError
from swoosh.state import Check, CheckOutcome, CheckPurpose, ConflictCause, ConflictSource

DIAGNOSIS_BACKLOG_MAX = 10
"""Limits the length of the queue at which the merger still runs extra checks to diagnose a failure.

Those checks find the merged task that makes a submission fail. With a longer queue, they are skipped.
"""
_TASKS_NAMED_MAX = 20
_TASK_NAMES_CHARS_MAX = 700
"""Limits the length of the list of task names in the reason for a failure, to leave room for the check's output."""


class SubmissionFailure(NamedTuple):
    """Holds the reason why a submission is sent back.

    If the submission is known to fail only together with a certain merged task, ``fails_with`` names that task.
    """

    reason: str
    fails_with: str = ""


async def explain_file_conflict(
    repository: MergeRepository, commit: str, files: Sequence[str], target: TargetBranchState
) -> ConflictReport:
    """Report the files in which a submission conflicts with the target branch, and the tasks that have changed those
    files.

    The report's source is the oldest commit of the target branch with such a change, so that a repeated conflict can be
    recognized. An attempt that resolves the conflict contains that commit from then on. An attempt that ignores the
    target branch gets the same source again, however far the branch has moved.
    """
    changes = await repository.history(target.tip, without=[commit], paths=files)
    others = list_tasks_merged_by_commits(changes)
    by = f", changed by {format_name_list(others[::-1], _TASKS_NAMED_MAX)}" if others else ""
    remedy = "begins with these conflicts marked, and must keep what both sides want"
    if all(map(find_migration_folder, files)):
        remedy = "must put its own migrations after those that are merged"
    reason = f"the work conflicts with {target.branch} in {format_path_list(files)}{by}; the next attempt {remedy}"
    return ConflictReport(ConflictSource(ConflictCause.FILES, changes[0].id if changes else target.tip), reason, files)


class FailureExplainer:
    """Explains why a submission has failed the merge queue's check, for one merger."""

    def __init__(self, repository: MergeRepository, checks: CheckRecorder) -> None:
        self._repository = repository
        self._checks = checks

    async def explain_failure(
        self, snapshot: QueueSnapshot, target: TargetBranchState, name: str, check: Check, *, is_rebased: bool
    ) -> SubmissionFailure:
        """Explain why a task has failed ``check``, and look for a task merged since its attempt began as the cause."""
        task = snapshot.waiting[name]
        fails = "breaks the setup" if check.outcome == CheckOutcome.SETUP_FAILED else "fails the check"
        output = task.check_failure or ""
        summary = f"merged into {target.branch}, it {fails}"
        if is_rebased:
            return SubmissionFailure(
                f"{target.rules.base} was rewritten since the work began, and now it {fails}: {output}"
            )
        since = await self._repository.history(target.tip, without=[task.commit])
        others = list_tasks_merged_by_commits(since)
        if not others:
            return SubmissionFailure(f"{summary}: {output}")
        if len(snapshot.waiting) - 1 > DIAGNOSIS_BACKLOG_MAX:
            names = to_short_line(format_name_list(others[::-1], _TASKS_NAMED_MAX), _TASK_NAMES_CHARS_MAX)
            return SubmissionFailure(
                f"{summary}, perhaps only together with a task that was merged meanwhile ({names}): {output}"
            )
        culprit = None
        with suppress(RepositoryError, OSError):  # the queue must not wait for an explanation
            culprit = await self._bisect_for_breaking_commit(snapshot, name, since)
        if culprit is None:
            return SubmissionFailure(f"{summary}: {output}")
        other = snapshot.board.tasks.get(culprit.task or "")
        what = (
            f"task {culprit.task} ({to_short_line(other.title)})"
            if other
            else f"commit {format_newest_commits([culprit])}"
        )
        return SubmissionFailure(
            f"it passes the check alone, but {fails} together with {what}, which was merged meanwhile. The next "
            f"attempt begins on top of that work, and must make both work together: {output}",
            culprit.task or "",
        )

    async def _bisect_for_breaking_commit(
        self, snapshot: QueueSnapshot, name: str, since: Sequence[HistoryCommit]
    ) -> HistoryCommit | None:
        """Find the first commit of the target branch on which the task's submission fails the check.

        Bisect the commits in ``since``. Return None if the submission also fails without them, or if the commit cannot
        be determined.
        """
        if not since[0].parents or not await self._check_submission_on_commit(snapshot, name, since[0].parents[0]):
            return None
        good = -1
        bad = len(since) - 1
        while bad - good > 1:
            middle = (good + bad) // 2
            passes = await self._check_submission_on_commit(snapshot, name, since[middle].id)
            if passes is None:
                return None
            good, bad = (middle, bad) if passes else (good, middle)
        return since[bad]

    async def _check_submission_on_commit(self, snapshot: QueueSnapshot, name: str, commit: str) -> bool | None:
        """Check a submission on an older commit of the target. Return whether it passes, or None if it conflicts."""
        merged = await self._repository.merge(commit, snapshot.waiting[name].commit, snapshot.rules)
        if isinstance(merged, MergeConflict):
            return None
        if checks := snapshot.get_recorded_check_results(merged.tree).list_checks_of_tree(merged.tree):
            return checks[-1].passed
        result = await self._checks.run_and_record_check(snapshot, CheckPurpose.DIAGNOSIS, merged, [name], onto=commit)
        return result.passed
