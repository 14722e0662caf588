"""Keeps the target branch where the log says that it belongs, and merges the user's newest commits into it."""

from __future__ import annotations

import shlex
from enum import Enum, auto
from typing import NamedTuple

from cluster.agents.interfaces import RepositoryError
from cluster.agents.merging.interfaces import Conflict, Merged, MergeRepository
from cluster.agents.merging.log import QueueLog, Snapshot
from cluster.agents.merging.notes import Notes
from cluster.agents.merging.recorded_checks import AGAIN_SECONDS, RecordedChecks
from cluster.agents.policy.merge_problems import Problem
from cluster.agents.policy.target import (
    TARGET,
    Committer,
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
from swoosh.state import CheckPurpose, MergeQueue, MergeWarning, TaskRules

_TASKS_NAMED = 10
_GO_ON = "To go on from where it is: swoosh target reset"


class Progress(Enum):
    """What has come of a part of a merger's pass."""

    CHANGED = auto()
    """The board or the target may have changed, so the merger must read them again."""
    NOTHING = auto()
    """There was nothing to do here."""
    BLOCKED = auto()
    """Nothing can be merged now. A note says why."""


class _DoesNotFit(Exception):
    """Commits cannot go onto the target, for the reason given."""


class _Run(NamedTuple):
    """A check of commits that are no submissions. If it has failed, that is believed ``until`` a time."""

    tree: str
    rules: TaskRules
    output: str
    until: float


async def lags_behind_reset(repository: MergeRepository, queue: MergeQueue, tip: str) -> bool:
    """Whether a reset is recorded, and the branch still has discarded work. The recorded commit must be here."""
    for discarded in reversed(queue.discarded) if queue.resetting else ():
        if await repository.has(discarded) and await repository.shares_beyond(tip, discarded, queue.commit):
            return True
    return False


class TargetKeeper:
    """Makes every move of the target for one merger."""

    def __init__(
        self, repository: MergeRepository, log: QueueLog, checks: RecordedChecks, notes: Notes, clock: Clock
    ) -> None:
        self._repository, self._log, self._checks, self._notes, self._clock = repository, log, checks, notes, clock
        self._warnings = notes.warnings
        self._left_out: Target | None = None
        """The target when the newest commits of the base branch could not be merged into it."""
        self._up_to_date: Target | None = None
        """The target when it last had all commits of the base branch."""
        self._last_run: _Run | None = None

    async def read(self, rules: TaskRules) -> Target:
        """The branches. Read the board first: a branch is moved before its commit is recorded."""
        branch = rules.target or TARGET
        tips = await self._repository.tips(branch, *filter(None, [rules.base]))
        return Target(branch, tips.get(branch, ""), tips.get(rules.base, ""), rules)

    async def can_move(self, target: Target) -> bool:
        """Whether the target may move. While it is checked out, that would change the user's files."""
        where = await self._repository.checked_out(target.branch)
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

    async def reconcile(self, snapshot: Snapshot, target: Target) -> Progress:
        """Take one step towards a branch that is at its recorded commit."""
        queue, repository = snapshot.queue, self._repository
        recorded = queue.commit if queue.branch == target.branch else ""
        if not target.tip:
            return await self._begin(snapshot, target, recorded)
        if target.tip == recorded and not queue.resetting:
            return Progress.NOTHING
        if not recorded or target.tip == recorded:
            return await self._record(snapshot, target.branch, target.tip)
        if not await repository.has(recorded):
            return self._diverged(target, f"its recorded commit {recorded[:SHORT]} is not in {repository.place}")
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
        return await self._restore(snapshot, target, recorded, how, listed(lost, _TASKS_NAMED))

    async def _begin(self, snapshot: Snapshot, target: Target, recorded: str) -> Progress:
        """Create the branch at the newest commit of the base branch. That is recorded first, since a branch that lacks
        the recorded commit would be restored.
        """
        if not await self.can_move(target):
            return Progress.BLOCKED
        base = target.rules.base or await self._repository.main()
        tip = (await self._repository.tips(base)).get(base) if base else None
        if not tip:
            why = f"{target.branch} cannot begin yet: there is no branch {base}".strip()
            self._notes.delay(missing := MergeWarning(Problem.BASE_MISSING, why))
            self._warnings.warn(missing, quietly=True)
            return Progress.BLOCKED
        if tip == recorded:
            await self.move(snapshot, target, tip)
            return Progress.CHANGED
        lost = await self._lost_tasks(recorded, tip) if recorded and await self._repository.has(recorded) else []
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
        await self._repository.pin(target.tip)
        if await self._log.target_moved(snapshot, target.branch, target.tip, [each.id for each in foreign]) and foreign:
            self._notes.say(
                f"{target.branch} has commits that did not come through the merge queue: {named_commits(foreign)}. "
                "They are kept, but count as neither checked nor approved"
            )
        return Progress.CHANGED

    async def _record(self, snapshot: Snapshot, branch: str, commit: str) -> Progress:
        await self._repository.pin(commit)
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
            except _DoesNotFit as misfit:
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

    # --- the user's commits -------------------------------------------------------------------------------------------

    async def merge_base_branch(self, snapshot: Snapshot, target: Target) -> Progress:
        """Merge the user's newest commits into the target, so that agents begin with them."""
        base = target.rules.base
        if base and not target.base_tip:
            now = shlex.quote(await self._repository.main() or "BRANCH")
            why = (
                f"there is no branch {base} any more, so agents get no new commits of yours; "
                f"name the new one: `swoosh up --base {now}`"
            )
            self._warnings.warn(MergeWarning(Problem.BASE_MISSING, why), about=(base, now))
        else:
            self._warnings.clear(Problem.BASE_MISSING)
        if not target.base_tip or target == self._up_to_date:
            self._left_out = None
            self._warnings.clear(Problem.COMMITS_LEFT_OUT)
            return Progress.NOTHING
        if self._stays_out(snapshot, target):
            return Progress.NOTHING
        is_outdated = await self._is_outdated_base(snapshot, target)
        if not is_outdated and await self._repository.contains(target.tip, target.base_tip):
            self._up_to_date, self._left_out = target, None
            self._warnings.clear(Problem.COMMITS_LEFT_OUT)
            return Progress.NOTHING
        if not await self.can_move(target):
            return Progress.BLOCKED
        try:
            if is_outdated or await self._repository.contains(target.base_tip, target.tip):
                newest = Merged(target.base_tip, await self._repository.tree(target.base_tip))
                commit = newest.commit if await self._ensure_checked(snapshot, target, newest) else None
            else:
                commit = await self._checked_merge(
                    snapshot, target, target.base_tip, f"Merge {base} into {target.branch}"
                )
        except _DoesNotFit as misfit:
            self._left_out = target
            text = f"agents go on without the newest commits of {base}"
            advice = f"To bring them in, merge {target.branch} into {base}, and fix the conflicts or failures there"
            warning = MergeWarning(Problem.COMMITS_LEFT_OUT, text, advice, str(misfit), commit=target.base_tip)
            self._warnings.warn(warning, about=target.rules.check_hash)
            return Progress.NOTHING
        if commit:
            await self.move(snapshot, target, commit)
        return Progress.CHANGED

    def _stays_out(self, snapshot: Snapshot, target: Target) -> bool:
        """Commits that were left out are tried again on a new target, but not while submissions wait for a check."""
        if self._left_out is None or self._left_out._replace(tip=target.tip) != target:
            return False
        return bool(snapshot.waiting) or self._left_out == target

    async def _is_outdated_base(self, snapshot: Snapshot, target: Target) -> bool:
        """Whether the target is only an older version of the base branch, from before the user amended, rebased or
        reset it. If tasks were merged on top of the old commits, the target keeps them, and the user is told.
        """
        repository, is_shared = self._repository, target.branch != TARGET  # people commit to a target of their own
        former = () if is_shared else await repository.former_commits(target.rules.base)
        own = await repository.history(target.tip, without=[target.base_tip], first_parent=False) if former else []
        taken_back = [each for each in own if each.id in former and each.committer is Committer.PERSON]
        if taken_back:
            handed_in = {task.commit for task in snapshot.board.tasks.values()}
            taken_back = [each for each in taken_back if each.id not in handed_in]
        if taken_back and taken_back != own:
            text = (
                f"{target.rules.base} was rewritten, but {target.branch} has work of agents on top of its old "
                f"commits {named_commits(taken_back)}; merging it into your branch brings them back"
            )
            warning = MergeWarning(Problem.BASE_REWRITTEN, text, commit=taken_back[-1].id)
            self._warnings.warn(warning, about=len(taken_back))
        else:
            self._warnings.clear(Problem.BASE_REWRITTEN)
        return bool(taken_back) and taken_back == own

    # --- shared -------------------------------------------------------------------------------------------------------

    async def _checked_merge(self, snapshot: Snapshot, target: Target, commit: str, message: str) -> str | None:
        """The merge of a commit into the target, once its check is recorded as passed; until then, None.

        Raises:
            _DoesNotFit: it conflicts, or fails the check.
        """
        merged = await self._repository.merge(target.tip, commit, target.rules)
        if isinstance(merged, Conflict):
            raise _DoesNotFit(
                f"they conflict in {named_files(merged.files)}" if merged.files else "they have no common history"
            )
        if not await self._ensure_checked(snapshot, target, merged):
            return None
        return await self._repository.commit(merged.tree, [target.tip, commit], f"{message}\n")

    async def _ensure_checked(self, snapshot: Snapshot, target: Target, merged: Merged) -> bool:
        """Run the check on these files, unless the log says that they have passed it.

        Returns True only in that case. After a run, the board must be read again.

        Raises:
            _DoesNotFit: they have failed twice.
        """
        results = snapshot.results(await self._repository.tree(target.tip))
        if merged.tree == results.target or results.has_passed(merged.tree):
            return True
        last = self._last_run if self._last_run and self._last_run[:2] == (merged.tree, target.rules) else None
        if last and results.has_failed(merged.tree) and self._clock.monotonic() < last.until:
            raise _DoesNotFit(last.output)
        result = await self._checks.run(snapshot, CheckPurpose.COMMITS, merged, retest=results.has_failed(merged.tree))
        self._last_run = _Run(merged.tree, target.rules, result.text, self._clock.monotonic() + AGAIN_SECONDS)
        return False
