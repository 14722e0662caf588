"""Keeps the target branch where the log says that it belongs."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import NamedTuple

from cluster.agents.interfaces import RepositoryError
from cluster.agents.merging.interfaces import MergeConflict, MergeRepository, TrialMerge
from cluster.agents.merging.log import QueueLog, Snapshot
from cluster.agents.merging.notes import Notes
from cluster.agents.merging.progress import Progress
from cluster.agents.merging.recorded_checks import AGAIN_SECONDS, RecordedChecks
from cluster.agents.policy.merging.problems import Problem
from cluster.agents.policy.merging.target import (
    TARGET,
    Drift,
    Remedy,
    Target,
    foreign_commits,
    merged_tasks,
    named_commits,
    remedy,
)
from cluster.agents.policy.text import SHORT, listed, named_files
from cluster.runtime.clock import Clock
from swoosh.client.tasks import WorkLocation
from swoosh.state import CheckPurpose, MergeQueue, MergeWarning, TaskRules, TaskState

_TASKS_NAMED = 10
_GO_ON = "To go on from where it is: swoosh target reset"


class DoesNotFit(Exception):
    """Commits cannot go onto the target, for the reason given."""


class _Run(NamedTuple):
    """A check of commits that are no submissions. If it has failed, that is believed ``until`` a time."""

    tree: str
    rules: TaskRules
    output: str
    until: float


def rebuilt_branch(commit: str) -> str:
    """The branch that holds a rebuilt target on a shared remote, until the target has moved there."""
    return f"swoosh/rebuilt/{commit}"


class TargetKeeper:
    """Makes every move of the target for one merger."""

    def __init__(
        self, repository: MergeRepository, log: QueueLog, checks: RecordedChecks, notes: Notes, clock: Clock
    ) -> None:
        self._repository, self._log, self._checks, self._notes, self._clock = repository, log, checks, notes, clock
        self._warnings = notes.warnings
        self._last_run: _Run | None = None

    async def read(self, rules: TaskRules) -> Target:
        """The branches. Read the board first: a branch is moved before its commit is recorded."""
        branch = rules.target or TARGET
        tips = await self._repository.tips(branch, *filter(None, [rules.base]))
        return Target(branch, tips.get(branch, ""), tips.get(rules.base, ""), rules)

    async def can_move(self, target: Target) -> bool:
        """Whether the target may move. While it is checked out, that would change the user's files."""
        where = await self._repository.find_checkout(target.branch)
        if where:
            why = f"{target.branch} is checked out in {where}; switch to another branch there to let work merge"
            self._notes.delay(MergeWarning(Problem.TARGET_CHECKED_OUT, why))
        return not where

    async def move(self, snapshot: Snapshot, target: Target, commit: str, *tasks: str) -> bool:
        """Move the target, unless it has moved, or the board has changed in a way that matters for these tasks.

        Raises:
            RepositoryError: it cannot move now.
        """
        if not await self._log.still_holds(snapshot, tasks):
            return False
        if await self._repository.move(target.branch, commit, target.tip):
            return True
        if (await self.read(target.rules)).tip == target.tip:
            raise RepositoryError(f"{target.branch} is checked out where it is kept; switch to another branch there")
        return False

    # --- the branch and the log ---------------------------------------------------------------------------------------

    async def reconcile(
        self, snapshot: Snapshot, target: Target, rebuild: Callable[[Snapshot, Target], Awaitable[Progress]]
    ) -> Progress:
        """Take one step towards a branch that is at its recorded commit.

        If it has lost merged work, ``rebuild`` is tried first, since the user may have rewritten its history.
        """
        queue, repository = snapshot.queue, self._repository
        recorded = queue.commit if queue.branch == target.branch else ""
        if not target.tip:
            return await self._begin(snapshot, target, recorded)
        if target.tip == recorded and not queue.resetting:
            return Progress.NOTHING
        if queue.resetting and await self._finish_rebuild(snapshot, target):
            return Progress.CHANGED
        if not recorded or target.tip == recorded:
            return await self._record(snapshot, target.branch, target.tip)
        if not await repository.fetch_if_missing(recorded):
            if (progress := await rebuild(snapshot, target)) is not Progress.NOTHING:
                return progress
            return self._diverged(target, f"its recorded commit {recorded[:SHORT]} is not in {repository.location}")
        if await lags_behind_reset(repository, queue, target.tip):
            if not await self.can_move(target):
                return Progress.BLOCKED
            await self.move(snapshot, target, recorded)
            return Progress.CHANGED
        drift, lost = Drift.AHEAD, []
        if not await repository.contains(target.tip, recorded):
            drift = Drift.REWOUND if await repository.contains(recorded, target.tip) else Drift.DIVERGED
            lost = await self._lost_tasks(recorded, target.tip)
        if (how := remedy(drift, lost)) is Remedy.RECORD:
            return await self._follow(snapshot, target, recorded)
        if (progress := await rebuild(snapshot, target)) is not Progress.NOTHING:
            return progress
        return await self._restore(snapshot, target, recorded, how, listed(lost, _TASKS_NAMED))

    async def _finish_rebuild(self, snapshot: Snapshot, target: Target) -> bool:
        """Record the new merges of the tasks that were carried over. Returns whether there were any left."""
        repository, recorded, tasks = self._repository, snapshot.queue.commit, snapshot.board.tasks
        if not snapshot.following.replaced or not await repository.fetch_if_missing(recorded, rebuilt_branch(recorded)):
            return False
        if repository.is_remote and target.tip == recorded:
            with suppress(RepositoryError):  # the remote may allow nobody to delete branches
                await repository.move(rebuilt_branch(recorded), "", recorded)
        base = [each.id for each in await repository.read_commits([snapshot.following.commit])]
        merges = {each.task: each for each in await repository.history(recorded, without=base) if each.task}
        carried = [
            WorkLocation(name, task.merged, merge.id)
            for name, merge in merges.items()
            if (task := tasks.get(name)) and task.state == TaskState.MERGED and task.merged != merge.id
            if merge.submission == task.commit
        ]
        return await self._log.locate_work(snapshot, carried=carried)

    async def _begin(self, snapshot: Snapshot, target: Target, recorded: str) -> Progress:
        """Create the branch at the newest commit of the base branch. That is recorded first, since a branch that lacks
        the recorded commit would be restored.
        """
        if not await self.can_move(target):
            return Progress.BLOCKED
        base = target.rules.base or await self._repository.default_branch()
        tip = (await self._repository.tips(base)).get(base) if base else None
        if not tip:
            why = f"{target.branch} cannot begin yet: there is no branch {base}".strip()
            self._notes.delay(missing := MergeWarning(Problem.BASE_MISSING, why))
            self._warnings.warn(missing, quietly=True)
            return Progress.BLOCKED
        if target.rules.base and await self._log.follow_base(snapshot, base, tip):
            return Progress.CHANGED
        if tip == recorded:
            await self.move(snapshot, target, tip)
            return Progress.CHANGED
        lost = (
            await self._lost_tasks(recorded, tip)
            if recorded and await self._repository.fetch_if_missing(recorded)
            else []
        )
        if await self._log.target_moved(snapshot, target.branch, tip) and lost:
            text = (
                f"{target.branch} was deleted or renamed, and begins anew at {base}, which lacks the work on "
                f"{listed(lost, _TASKS_NAMED)}"
            )
            advice = f"To bring that back: git merge {recorded[:SHORT]}"
            self._warnings.event(MergeWarning(Problem.WORK_LOST, text, advice, commit=recorded))
        return Progress.CHANGED

    async def _follow(self, snapshot: Snapshot, target: Target, recorded: str) -> Progress:
        """Record the branch's commit, and report what others than a merger have put there."""
        new = await self._repository.history(target.tip, without=[recorded, *filter(None, [target.base_tip])])
        checked = {each.tree for each in snapshot.queue.checks if each.passed}
        if not self._log.shares_checks:
            checked = {each.tree for each in new}
        elif new and new[-1].tree not in checked:  # commits that change no file need no check
            checked.add(await self._repository.tree(recorded))
        foreign = foreign_commits(new, checked)
        await self._repository.pin_target(target.tip)
        if await self._log.target_moved(snapshot, target.branch, target.tip, [each.id for each in foreign]) and foreign:
            self._notes.say(
                f"{target.branch} has commits that did not come through the merge queue: {named_commits(foreign)}. "
                "They are kept, but count as neither checked nor approved"
            )
        return Progress.CHANGED

    async def _record(self, snapshot: Snapshot, branch: str, commit: str) -> Progress:
        await self._repository.pin_target(commit)
        await self._log.target_moved(snapshot, branch, commit)
        return Progress.CHANGED

    async def _restore(self, snapshot: Snapshot, target: Target, recorded: str, how: Remedy, lost: str) -> Progress:
        """Bring back the merged work that the branch has lost."""
        if not await self.can_move(target):
            return Progress.BLOCKED
        commit: str | None = recorded
        if how is Remedy.MERGE:
            try:
                commit = await self._checked_merge(
                    snapshot, target, recorded, f"Restore merged work on {target.branch}"
                )
            except DoesNotFit as misfit:
                why = f"it has lost the work on {lost}, and its new commits do not fit that work"
                advice = f"To restore the work, merge {recorded[:SHORT]} into the branch. {_GO_ON}"
                return self._diverged(target, why, advice, str(misfit))
        if commit and await self.move(snapshot, target, commit):
            tip = target.tip[:SHORT]
            text = f"{target.branch} was moved to {tip} and lost the work on {lost}, so that work was restored"
            advice = f"To discard it for good: swoosh target reset {tip}"
            self._warnings.event(MergeWarning(Problem.WORK_RESTORED, text, advice, commit=commit))
        return Progress.CHANGED

    def _diverged(self, target: Target, why: str, advice: str = _GO_ON, detail: str = "") -> Progress:
        text = f"nothing is merged into {target.branch}, because {why}"
        self._notes.delay(MergeWarning(Problem.TARGET_DIVERGED, text, advice, detail, commit=target.tip))
        return Progress.BLOCKED

    async def _lost_tasks(self, recorded: str, tip: str) -> list[str]:
        return merged_tasks(await self._repository.history(recorded, without=[tip], first_parent=False))

    # --- shared -------------------------------------------------------------------------------------------------------

    async def _checked_merge(self, snapshot: Snapshot, target: Target, commit: str, message: str) -> str | None:
        """The merge of a commit into the target, once its check is recorded as passed; until then, None.

        Raises:
            DoesNotFit: it conflicts, or fails the check.
        """
        merged = await self._repository.merge(target.tip, commit, target.rules)
        if isinstance(merged, MergeConflict):
            raise DoesNotFit(
                f"they conflict in {named_files(merged.files)}" if merged.files else "they have no common history"
            )
        if not await self.ensure_checked(snapshot, target, merged):
            return None
        return await self._repository.commit(merged.tree, [target.tip, commit], f"{message}\n")

    async def ensure_checked(
        self, snapshot: Snapshot, target: Target, merged: TrialMerge, *, for_receipts: bool = False
    ) -> bool:
        """Run the check on these files, unless the log says that they have passed it.

        Returns True only in that case. After a run, the board must be read again. The files that the target has now
        need no check, except ``for_receipts``, which name one.

        Raises:
            DoesNotFit: they have failed twice.
        """
        results = snapshot.results(await self._repository.tree(target.tip))
        if (merged.tree == results.target and not for_receipts) or results.has_passed(merged.tree):
            return True
        last = self._last_run if self._last_run and self._last_run[:2] == (merged.tree, target.rules) else None
        if last and results.has_failed(merged.tree) and self._clock.monotonic() < last.until:
            raise DoesNotFit(last.output)
        result = await self._checks.run(snapshot, CheckPurpose.COMMITS, merged, retest=results.has_failed(merged.tree))
        self._last_run = _Run(merged.tree, target.rules, result.text, self._clock.monotonic() + AGAIN_SECONDS)
        return False


async def lags_behind_reset(repository: MergeRepository, queue: MergeQueue, tip: str) -> bool:
    """Whether a reset or a rebuild is recorded, and the branch has not followed. The recorded commit must be here."""
    replaced = queue.following.replaced if queue.following else ()
    for old in reversed((*queue.discarded, *replaced)) if queue.resetting else ():
        if tip == old or (
            await repository.fetch_if_missing(old)
            and await repository.find_merge_bases_outside(tip, [old], [queue.commit])
        ):
            return True
    return False
