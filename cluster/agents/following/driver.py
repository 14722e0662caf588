"""Carries out the decisions of policy/decision.py, so that agents begin with what the user's branch has now.

The user's commit is recorded before the target gets it. So the log always knows which commits of the target are theirs,
whatever they do to their branch and its reflog afterwards.
"""

from __future__ import annotations

import shlex
from collections.abc import Sequence
from typing import NamedTuple

from cluster.agents.following.comparison import Comparer, Replay
from cluster.agents.following.policy import decision, texts
from cluster.agents.following.policy.decision import Comparison
from cluster.agents.following.policy.work import Work
from cluster.agents.following.rebuild import Rebuilt, write_target
from cluster.agents.merging.interfaces import MergeConflict, MergeRepository, TrialMerge
from cluster.agents.merging.log import QueueLog, Recorded, Snapshot
from cluster.agents.merging.messages import Messages
from cluster.agents.merging.notes import Notes
from cluster.agents.merging.progress import Progress
from cluster.agents.policy.merging.problems import Problem
from cluster.agents.policy.merging.target import TARGET, Target
from cluster.agents.target_branch.keeper import DoesNotFit, TargetKeeper, rebuilt_branch
from swoosh.client.tasks import WorkLocation
from swoosh.state import MergeWarning

NOT_FOLLOWED = (Problem.COMMITS_LEFT_OUT, Problem.BASE_REWRITTEN, Problem.WORK_IN_DOUBT)
"""The warnings that say why the target does not follow. At most one of them holds."""
FOLLOWING_WARNINGS = (*NOT_FOLLOWED, Problem.BASE_MISSING)
"""These warnings apply only while the target follows the user's branch."""


class _Situation(NamedTuple):
    """The branches, the target's recorded commit, and the version of ``Following``."""

    target: Target
    recorded: str
    version: int

    def differs_only_in_tip(self, other: _Situation) -> bool:
        return (self.target._replace(tip=other.target.tip), self.version) == (other.target, other.version)


class _CannotFollow(Exception):
    """The target stays as it is, for the reason in ``warning``."""

    def __init__(self, warning: MergeWarning) -> None:
        self.warning = warning


class FollowingDriver:
    """Lets the target follow the user's branch, for one merger. What it remembers only saves time."""

    def __init__(
        self, repository: MergeRepository, log: QueueLog, keeper: TargetKeeper, messages: Messages, notes: Notes
    ) -> None:
        self._repository, self._log, self._keeper, self._messages = repository, log, keeper, messages
        self._notes, self._warnings = notes, notes.warnings
        self._up_to_date: _Situation | None = None
        self._stuck: tuple[_Situation, MergeWarning] | None = None
        self._compared: tuple[_Situation, Comparison] | None = None

    async def follow(self, snapshot: Snapshot, target: Target) -> Progress:
        """Take the next step, with a target that is at its recorded commit."""
        await self._warn_if_missing(target)
        if not target.base_tip or target.rules.base == target.branch or await self._is_up_to_date(snapshot, target):
            self._warn(target, None)
            return Progress.NOTHING
        if self._stays_stuck(snapshot, target):
            return Progress.NOTHING
        return await self._try_step(snapshot, target)

    async def follow_rewrite(self, snapshot: Snapshot, target: Target) -> Progress:
        """Rebuild a target that has lost its recorded commit, if restoring that would bring removed history back."""
        if not target.base_tip or not (await self._compare(snapshot, target)).is_outdated:
            return Progress.NOTHING
        if not (self._stuck and self._stuck[0] == _situation(snapshot, target)):
            progress = await self._try_step(snapshot, target)
            if progress is not Progress.NOTHING:
                return progress
        assert self._stuck, "an outdated target is rebuilt, unless something is in the way"
        self._notes.delay(self._stuck[1], quietly=True)
        return Progress.BLOCKED

    async def _warn_if_missing(self, target: Target) -> None:
        if target.base_tip or not (base := target.rules.base):
            self._warnings.clear(Problem.BASE_MISSING)
            return
        now = shlex.quote(await self._repository.default_branch() or "BRANCH")
        why = (
            f"there is no branch {base} any more, so agents get no new commits of yours; "
            f"name the new one: `swoosh up --base {now}`"
        )
        self._warnings.warn(MergeWarning(Problem.BASE_MISSING, why), about=(base, now))

    async def _is_up_to_date(self, snapshot: Snapshot, target: Target) -> bool:
        """Whether the target has only gained commits since it was last found to have followed."""
        last, now = self._up_to_date, _situation(snapshot, target)
        if last is None or not last.differs_only_in_tip(now):
            return False
        if last != now and not await self._repository.contains(target.tip, last.target.tip):
            return False
        self._up_to_date = now
        return True

    def _stays_stuck(self, snapshot: Snapshot, target: Target) -> bool:
        """What has failed is tried again on a new target, but not while submissions wait for a check."""
        now = _situation(snapshot, target)
        if self._stuck is None or not self._stuck[0].differs_only_in_tip(now):
            return False
        return bool(snapshot.waiting) or self._stuck[0] == now

    def _warn(self, target: Target, warning: MergeWarning | None) -> None:
        for code in NOT_FOLLOWED:
            if warning and warning.code == code:
                about = warning.text if code is Problem.WORK_IN_DOUBT else None
                self._warnings.warn(warning, about=(target.rules.check_hash, about))
            else:
                self._warnings.clear(code)

    def _comparer(self, snapshot: Snapshot, target: Target) -> Comparer:
        return Comparer(self._repository, snapshot.board, snapshot.queue, target)

    async def _compare(self, snapshot: Snapshot, target: Target) -> Comparison:
        if self._compared is None or self._compared[0] != _situation(snapshot, target):
            self._compared = _situation(snapshot, target), await self._comparer(snapshot, target).compare()
        return self._compared[1]

    # --- the steps ----------------------------------------------------------------------------------------------------

    async def _try_step(self, snapshot: Snapshot, target: Target) -> Progress:
        self._stuck = self._up_to_date = None
        try:
            return await self._step(snapshot, target)
        except _CannotFollow as why:
            self._stuck = _situation(snapshot, target), why.warning
            self._warn(target, why.warning)
            return Progress.NOTHING

    async def _step(self, snapshot: Snapshot, target: Target) -> Progress:
        comparison = await self._compare(snapshot, target)
        if await self._log.locate_work(snapshot, taken=comparison.located):
            return Progress.CHANGED
        is_shared = self._repository.is_remote or target.branch != TARGET
        step = decision.decide(comparison, is_shared=is_shared, is_requested=snapshot.following.requested)
        if not comparison.is_outdated and await self._log.follow_base(snapshot, target.rules.base, target.base_tip):
            return Progress.CHANGED
        match step:
            case decision.Stay():
                self._up_to_date = _situation(snapshot, target)
                self._warn(target, None)
                return Progress.NOTHING
            case decision.Ask(work):
                raise _CannotFollow(texts.in_doubt(target, work, is_outdated=comparison.is_outdated))
            case decision.AwaitRequest():
                raise _CannotFollow(texts.awaits_request(target))
            case _:
                pass
        if not await self._keeper.can_move(target):
            return Progress.BLOCKED
        match step:
            case decision.FastForward():
                newest = TrialMerge(target.base_tip, await self._repository.tree(target.base_tip))
                if await self._has_passed(snapshot, target, newest):
                    await self._keeper.move(snapshot, target, newest.commit)
            case decision.Merge():
                merged = await self._repository.merge(target.tip, target.base_tip, target.rules)
                if isinstance(merged, MergeConflict):
                    raise _CannotFollow(texts.commits_conflict(target, merged.files))
                await self._merge(snapshot, target, merged)
            case decision.MergeCopies(work):
                await self._merge(snapshot, target, (await self._replay(snapshot, target, work)).result)
            case decision.Rebuild(work):
                await self._rebuild(snapshot, target, comparison, await self._replay(snapshot, target, work))
        return Progress.CHANGED

    async def _replay(self, snapshot: Snapshot, target: Target, work: Sequence[Work]) -> Replay:
        replay = await self._comparer(snapshot, target).replay(work)
        if replay.conflicts:
            is_outdated = (await self._compare(snapshot, target)).is_outdated
            raise _CannotFollow(texts.in_doubt(target, replay.conflicts, is_outdated=is_outdated))
        return replay

    async def _has_passed(self, snapshot: Snapshot, target: Target, merged: TrialMerge) -> bool:
        try:
            return await self._keeper.ensure_checked(snapshot, target, merged)
        except DoesNotFit as misfit:
            raise _CannotFollow(texts.commits_fail(target, str(misfit))) from None

    async def _merge(self, snapshot: Snapshot, target: Target, merged: TrialMerge) -> None:
        if await self._has_passed(snapshot, target, merged):
            message = f"Merge {target.rules.base} into {target.branch}\n"
            commit = await self._repository.commit(merged.tree, [target.tip, target.base_tip], message)
            await self._keeper.move(snapshot, target, commit)

    # --- rebuilding ---------------------------------------------------------------------------------------------------

    async def _rebuild(self, snapshot: Snapshot, target: Target, comparison: Comparison, replay: Replay) -> None:
        """Check and record the new target. ``TargetKeeper`` then moves the branch, also after a crash."""
        repository, carried = self._repository, [each for each, _ in replay.applied]
        settled = (*comparison.settled, *replay.needless)
        taken = [
            WorkLocation(each.task, each.id, target.base_tip) for each in settled if each.task in snapshot.board.tasks
        ]
        if await self._log.locate_work(snapshot, taken=taken):
            return
        try:
            if not await self._keeper.ensure_checked(snapshot, target, replay.result, for_receipts=bool(carried)):
                return
        except DoesNotFit as misfit:
            raise _CannotFollow(texts.rebuild_fails(target, carried, str(misfit))) from None
        new = Rebuilt(target.base_tip)
        if carried:
            check = snapshot.results(replay.result.tree).of(replay.result.tree)[-1]
            new = await write_target(repository, self._messages, snapshot, new.tip, replay.applied, check)
        if await self._keeper.read(target.rules) != target or not await self._log.still_holds(snapshot):
            return
        await repository.pin_target(new.tip)
        if repository.is_remote:  # so that any merger can finish the move
            await repository.move(rebuilt_branch(new.tip), new.tip, "")
        match await self._log.target_rebuilt(snapshot, target, new.tip, comparison.removed, new.foreign):
            case Recorded.YES:
                await self._tell_of_rebuild(snapshot, target, comparison, carried)
            case Recorded.OVERTAKEN if repository.is_remote:
                await repository.move(rebuilt_branch(new.tip), "", new.tip)
            case Recorded.UNSUPPORTED if carried or comparison.located or comparison.settled:
                raise _CannotFollow(texts.needs_upgrade(target))
            case Recorded.UNSUPPORTED:
                await self._keeper.move(snapshot, target, new.tip)
            case Recorded.OVERTAKEN:
                pass

    async def _tell_of_rebuild(
        self, snapshot: Snapshot, target: Target, comparison: Comparison, carried: Sequence[Work]
    ) -> None:
        """An ordinary amend, on which no agent has worked, is not worth a word."""
        if carried:
            self._notes.say(f"{target.branch} is rebuilt on {target.rules.base}, with {texts.names_of(carried)}")
        refs = await self._repository.list_refs_containing(comparison.removed)
        refs = [each for each in refs if each.removeprefix("refs/heads/") != target.branch]
        if refs or (comparison.removed and target.tip != snapshot.queue.commit):
            self._warnings.event(texts.old_history(target, [f"the reflog of {target.branch}", *refs]))


def _situation(snapshot: Snapshot, target: Target) -> _Situation:
    return _Situation(target, snapshot.queue.commit, snapshot.following.version)
