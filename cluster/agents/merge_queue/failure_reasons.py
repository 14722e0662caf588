"""Finds out why a submission cannot be merged, and explains it so that the next attempt can fix it."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from typing import NamedTuple

from cluster.agents.interfaces import RepositoryError
from cluster.agents.merging.interfaces import MergeConflict, MergeRepository
from cluster.agents.merging.log import ConflictReport, QueueSnapshot
from cluster.agents.merging.recorded_checks import CheckRecorder
from cluster.agents.policy.commits.model import HistoryCommit
from cluster.agents.policy.merging.target import TargetBranchState, format_newest_commits, list_tasks_merged_by
from cluster.agents.policy.text import format_name_list, format_path_list, to_short_line
from swoosh.state import Check, CheckOutcome, CheckPurpose, ConflictCause, ConflictSource

DIAGNOSIS_BACKLOG_MAX = 10
"""While more submissions than this are waiting, no checks are spent on finding which task another one fails with."""
_TASKS_NAMED_MAX = 20
_NAMES_CHARS = 700
"""The limit for the list of task names in a reason. It leaves room for the check's output."""


class SubmissionFailure(NamedTuple):
    """The reason why a submission is sent back, and the merged task together with which it fails, if known."""

    reason: str
    fails_with: str = ""


async def explain_file_conflict(
    repository: MergeRepository, commit: str, files: Sequence[str], target: TargetBranchState
) -> ConflictReport:
    """Report the files in which a submission conflicts with the target, and the tasks that have changed them.

    The conflict's source is the oldest commit with such a change. An attempt that resolves the conflict contains that
    commit from then on. An attempt that ignores the target gets the same source again, however far the target has
    moved.
    """
    changes = await repository.history(target.tip, without=[commit], paths=files)
    others = list_tasks_merged_by(changes)
    by = f", changed by {format_name_list(others[::-1], _TASKS_NAMED_MAX)}" if others else ""
    reason = (
        f"the work conflicts with {target.branch} in {format_path_list(files)}{by}; the next attempt begins with these "
        "conflicts marked, and must keep what both sides want"
    )
    return ConflictReport(ConflictSource(ConflictCause.FILES, changes[0].id if changes else target.tip), reason, files)


class FailureExplainer:
    """Explains failed checks for one merger."""

    def __init__(self, repository: MergeRepository, checks: CheckRecorder) -> None:
        self._repository, self._checks = repository, checks

    async def explain_failure(
        self, snapshot: QueueSnapshot, target: TargetBranchState, name: str, check: Check, *, is_rebased: bool
    ) -> SubmissionFailure:
        """Explain why a task has failed ``check``, and look for a task merged since its attempt began as the cause."""
        task = snapshot.waiting[name]
        fails = "breaks the setup" if check.outcome == CheckOutcome.SETUP_FAILED else "fails the check"
        output, summary = task.check_failure or "", f"merged into {target.branch}, it {fails}"
        if is_rebased:
            return SubmissionFailure(
                f"{target.rules.base} was rewritten since the work began, and now it {fails}: {output}"
            )
        since = await self._repository.history(target.tip, without=[task.commit])
        others = list_tasks_merged_by(since)
        if not others:
            return SubmissionFailure(f"{summary}: {output}")
        if len(snapshot.waiting) - 1 > DIAGNOSIS_BACKLOG_MAX:
            names = to_short_line(format_name_list(others[::-1], _TASKS_NAMED_MAX), _NAMES_CHARS)
            return SubmissionFailure(
                f"{summary}, perhaps only together with a task that was merged meanwhile ({names}): {output}"
            )
        culprit = None
        with suppress(RepositoryError, OSError):  # the queue must not wait for an explanation
            culprit = await self._bisect_target(snapshot, name, since)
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

    async def _bisect_target(
        self, snapshot: QueueSnapshot, name: str, since: Sequence[HistoryCommit]
    ) -> HistoryCommit | None:
        """Return the first of the target's newer commits together with which a submission fails the check.

        Return None if the submission also fails alone, or if the commit cannot be determined.
        """
        if not since[0].parents or not await self._check_on_commit(snapshot, name, since[0].parents[0]):
            return None
        good, bad = -1, len(since) - 1
        while bad - good > 1:
            middle = (good + bad) // 2
            passes = await self._check_on_commit(snapshot, name, since[middle].id)
            if passes is None:
                return None
            good, bad = (middle, bad) if passes else (good, middle)
        return since[bad]

    async def _check_on_commit(self, snapshot: QueueSnapshot, name: str, commit: str) -> bool | None:
        """Check a submission on an older commit of the target. Return whether it passes, or None if it conflicts."""
        merged = await self._repository.merge(commit, snapshot.waiting[name].commit, snapshot.rules)
        if isinstance(merged, MergeConflict):
            return None
        if checks := snapshot.check_results(merged.tree).list_tree_checks(merged.tree):
            return checks[-1].passed
        return (await self._checks.run(snapshot, CheckPurpose.DIAGNOSIS, merged, [name])).passed
