"""Finds out why a submission cannot be merged, and says it so that the next attempt can mend it."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from typing import NamedTuple

from cluster.agents.interfaces import RepositoryError
from cluster.agents.merging.interfaces import MergeConflict, MergeRepository
from cluster.agents.merging.log import ConflictReport, Snapshot
from cluster.agents.merging.recorded_checks import RecordedChecks
from cluster.agents.policy.commits.model import Commit
from cluster.agents.policy.merging.target import Target, merged_tasks, named_commits
from cluster.agents.policy.text import listed, named_files, short_line
from swoosh.state import Check, CheckOutcome, CheckPurpose, ConflictCause, ConflictSource

BACKLOG = 10
"""While more submissions than this wait, no checks are spent on finding the task together with which one fails."""
_TASKS_NAMED = 20
_NAMES_CHARS = 700
"""Leaves room for the check's output in a reason."""


class Failure(NamedTuple):
    """Why a submission is sent back, and the merged task together with which it fails, if that was found."""

    reason: str
    fails_with: str = ""


async def file_conflict(
    repository: MergeRepository, commit: str, files: Sequence[str], target: Target
) -> ConflictReport:
    """The files in which a submission conflicts with the target, and the tasks that have changed them.

    Its source is the oldest of those changes. An attempt that resolves the conflict has that commit from then on, and
    one that ignores the target meets it again, however far the target has moved.
    """
    changes = await repository.history(target.tip, without=[commit], paths=files)
    others = merged_tasks(changes)
    by = f", changed by {listed(others[::-1], _TASKS_NAMED)}" if others else ""
    reason = (
        f"the work conflicts with {target.branch} in {named_files(files)}{by}; the next attempt begins with these "
        "conflicts marked, and must keep what both sides want"
    )
    return ConflictReport(ConflictSource(ConflictCause.FILES, changes[0].id if changes else target.tip), reason, files)


class Reasons:
    """Explains failed checks for one merger."""

    def __init__(self, repository: MergeRepository, checks: RecordedChecks) -> None:
        self._repository, self._checks = repository, checks

    async def failure(
        self, snapshot: Snapshot, target: Target, name: str, check: Check, *, is_carried: bool
    ) -> Failure:
        """Why a task has failed ``check``. If other tasks were merged since its attempt began, one may be involved."""
        task = snapshot.waiting[name]
        fails = "breaks the setup" if check.outcome == CheckOutcome.SETUP_FAILED else "fails the check"
        output, usual = task.check_failure or "", f"merged into {target.branch}, it {fails}"
        if is_carried:
            return Failure(f"{target.rules.base} was rewritten since the work began, and now it {fails}: {output}")
        since = await self._repository.history(target.tip, without=[task.commit])
        others = merged_tasks(since)
        if not others:
            return Failure(f"{usual}: {output}")
        if len(snapshot.waiting) - 1 > BACKLOG:
            names = short_line(listed(others[::-1], _TASKS_NAMED), _NAMES_CHARS)
            return Failure(f"{usual}, perhaps only together with a task that was merged meanwhile ({names}): {output}")
        partner = None
        with suppress(RepositoryError, OSError):  # the queue must not wait for an explanation
            partner = await self._partner(snapshot, name, since)
        if partner is None:
            return Failure(f"{usual}: {output}")
        other = snapshot.board.tasks.get(partner.task or "")
        what = f"task {partner.task} ({short_line(other.title)})" if other else f"commit {named_commits([partner])}"
        return Failure(
            f"it passes the check alone, but {fails} together with {what}, which was merged meanwhile. The next "
            f"attempt begins on top of that work, and must make both work together: {output}",
            partner.task or "",
        )

    async def _partner(self, snapshot: Snapshot, name: str, since: Sequence[Commit]) -> Commit | None:
        """The first of the target's newer commits with which a submission fails. None if it fails alone, too, or if
        that cannot be found out.
        """
        if not since[0].parents or not await self._check_on(snapshot, name, since[0].parents[0]):
            return None
        good, bad = -1, len(since) - 1
        while bad - good > 1:
            middle = (good + bad) // 2
            passes = await self._check_on(snapshot, name, since[middle].id)
            if passes is None:
                return None
            good, bad = (middle, bad) if passes else (good, middle)
        return since[bad]

    async def _check_on(self, snapshot: Snapshot, name: str, commit: str) -> bool | None:
        """Check a submission on an older commit of the target. Returns whether it passes; None if it conflicts."""
        merged = await self._repository.merge(commit, snapshot.waiting[name].commit, snapshot.rules)
        if isinstance(merged, MergeConflict):
            return None
        if known := snapshot.results(merged.tree).of(merged.tree):
            return known[-1].passed
        return (await self._checks.run(snapshot, CheckPurpose.DIAGNOSIS, merged, [name])).passed
