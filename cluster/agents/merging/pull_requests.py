"""Delivers accepted submissions as pull requests, where a forge decides what is merged.

Each submission is checked alone. Then the task's branch gets it, the request is opened or brought up to date, and last
the log records that. Each of these can be repeated, so a helper may be killed between any two, and several may run.
pull_watcher.py follows the request from there.
"""

from __future__ import annotations

from contextlib import suppress

from cluster.agents.forges.interface import Forbidden, Forge, ForgeUnusable, NotFound
from cluster.agents.git.branches import kept_branch, rework_branch, task_branch
from cluster.agents.interfaces import RepositoryError
from cluster.agents.merging.batches import Batches, Passed
from cluster.agents.merging.interfaces import MergeRepository
from cluster.agents.merging.log import ConflictReport, NotRecorded, QueueLog, Snapshot
from cluster.agents.merging.messages import Messages
from cluster.agents.merging.notes import Notes
from cluster.agents.merging.pull_authors import close_with_notice, is_from_stranger
from cluster.agents.merging.pull_conflicts import PullConflicts
from cluster.agents.merging.pull_log import PullLog
from cluster.agents.merging.target import Progress
from cluster.agents.policy.forge import description
from cluster.agents.policy.forge.comments import marked, marker_of
from cluster.agents.policy.forge.items import Pull
from cluster.agents.policy.forge.pulls import Record
from cluster.agents.policy.merge_problems import Problem, submission_error
from cluster.agents.policy.target import Committer, Target, began_on
from cluster.agents.policy.text import SHORT
from cluster.runtime.clock import Clock
from swoosh.state import BoardTask, ConflictCause, ConflictSource, MergeWarning, PullState

RETRY_SECONDS = 55.0
"""How soon a delivery that has failed is tried again. A merger's next look at the remote is after that."""
GIVE_WAY_SECONDS = 15
"""For how long a delivery is left to the machine whose check of it has passed first."""


class Deliveries:
    """Opens and updates the pull requests of one helper. What it remembers only saves requests."""

    def __init__(
        self,
        forge: Forge,
        repository: MergeRepository,
        log: QueueLog,
        pulls: PullLog,
        batches: Batches,
        messages: Messages,
        notes: Notes,
        clock: Clock,
    ) -> None:
        self._forge, self._repository, self._log, self._pulls = forge, repository, log, pulls
        self._batches, self._messages, self._notes, self._clock = batches, messages, notes, clock
        self._conflicts = PullConflicts(forge, repository, log, batches)
        self._examined: set[tuple[str, str]] = set()
        """The tasks and submissions that only wait for their check."""
        self._failed: dict[tuple[str, str], tuple[float, MergeWarning]] = {}
        """When a delivery that has failed is tried again, and why it has failed."""

    def are_due(self, snapshot: Snapshot) -> bool:
        """Whether an accepted submission is in no request yet."""
        return not all(task.is_delivered for task in snapshot.waiting.values())

    async def advance(self, snapshot: Snapshot, target: Target) -> Progress:
        """Send back the requests that conflict with ``target``, or else deliver the next submission."""
        waiting = {(name, task.commit) for name, task in snapshot.waiting.items()}
        self._examined &= waiting
        self._failed = {key: each for key, each in self._failed.items() if key in waiting}
        for _, why in self._failed.values():
            self._notes.delay(why, quietly=True)
        await self._conflicts.base_moved(target)
        try:
            for name in sorted(snapshot.waiting, key=lambda name: not snapshot.waiting[name].is_delivered):
                if await self._advance(snapshot, target, name) is Progress.CHANGED:
                    return Progress.CHANGED
        except ForgeUnusable as error:  # the watcher says that
            why = MergeWarning(Problem.FORGE_UNAVAILABLE, f"gets no pull request yet: {error}")
            self._notes.delay(why, quietly=True)
            return Progress.BLOCKED
        return Progress.NOTHING

    async def _advance(self, snapshot: Snapshot, target: Target, name: str) -> Progress:
        """One task's trouble holds up no other."""
        task = snapshot.waiting[name]
        key = name, task.commit
        if key in self._failed and self._clock.monotonic() < self._failed[key][0]:
            return Progress.NOTHING
        try:
            part = self._conflicts.examine if task.is_delivered else self._deliver
            progress = await part(snapshot, target, name)
        except ForgeUnusable:
            raise
        except (NotRecorded, RepositoryError, OSError) as error:
            self._failed[key] = self._clock.monotonic() + RETRY_SECONDS, submission_error(name, str(error))
            self._notes.delay(self._failed[key][1])
            return Progress.NOTHING
        self._failed.pop(key, None)
        return progress

    async def _deliver(self, snapshot: Snapshot, target: Target, name: str) -> Progress:
        task = snapshot.waiting[name]
        if (name, task.commit) not in self._examined:
            if progress := await self._examine(snapshot, target, name):
                return progress
            self._examined.add((name, task.commit))
        # The base stays the same meanwhile. Otherwise a slow check would never end in a busy repository.
        while (step := await self._batches.advance(snapshot, target, [name])) is Progress.CHANGED:
            if (later := await self._still_due(snapshot, name)) is None:
                return Progress.CHANGED
            snapshot = later
        if isinstance(step, Progress):
            return step
        self._examined.discard((name, task.commit))
        for _ in range(GIVE_WAY_SECONDS if step.check.machine != snapshot.machine else 0):
            await self._clock.sleep(1)
            if await self._still_due(snapshot, name) is None:
                return Progress.CHANGED
        return await self._publish(snapshot, target, name, step)

    async def _examine(self, snapshot: Snapshot, target: Target, name: str) -> Progress | None:
        """Deal with a submission that needs no check, or cannot be delivered. None if its check is next."""
        task, repository = snapshot.waiting[name], self._repository
        if not await repository.has(task.commit, task.branch):
            raise RepositoryError(f"{repository.place} lacks its commit {task.commit}")
        if isinstance(pull := await self._request(name, task, target), Progress):
            return pull
        is_unrecorded = pull and not task.open_pull_request and description.is_about(name, pull.text)
        if pull and is_unrecorded and await self._has_submission(pull, task):
            return await self._record(name, task, pull)  # of an earlier release, or of a helper that has died
        if not pull and await repository.contains(target.base_tip, task.commit):
            await self._log.merged(name, task, task.commit)  # somebody has pushed it there
            return Progress.CHANGED
        base = began_on(task)
        if base and await repository.has(base) and await repository.shared_beyond(task.commit, [base], [target.tip]):
            reason = (
                f"it builds on commits that {target.branch} in {repository.place} lacks, up to {base[:SHORT]}; "
                "the next attempt leaves them out"
            )
            return await self._send_back(
                name, task, ConflictReport(ConflictSource(ConflictCause.DROPPED_BASE, base), reason)
            )
        if (
            pull
            and (tip := await self._tip(name))
            and (conflict := await self._pushed_commits(name, task, tip, target))
        ):
            return await self._send_back(name, task, conflict)
        return None

    async def _request(self, name: str, task: BoardTask, target: Target) -> Pull | Progress | None:
        """The open request for a task's submission. None if it needs a new one, and progress if it gets none now."""
        if record := task.open_pull_request:
            with suppress(NotFound):
                if (pull := await self._forge.pull(record.number)).state == PullState.OPEN:
                    return pull
            return Progress.NOTHING  # the watcher reports what has become of it
        found = await self._forge.find_pull(task_branch(name), target.rules.base)
        if found is None or found.is_from_fork:
            return None
        if await is_from_stranger(self._forge, found):
            await close_with_notice(self._forge, found, description.stranger_notice())
            return None
        if found.state == PullState.OPEN:
            return found
        is_known = task.pull_request and task.pull_request.number >= found.number
        return (
            await self._record(name, task, found) if not is_known and await self._has_submission(found, task) else None
        )

    async def _has_submission(self, pull: Pull, task: BoardTask) -> bool:
        """Whether a request has the task's submission. People may have added commits to it."""
        repository, head = self._repository, pull.head
        if head is None or head == task.commit:
            return head == task.commit
        return await repository.has(head, pull.branch) and await repository.contains(head, task.commit)

    async def _publish(self, snapshot: Snapshot, target: Target, name: str, passed: Passed) -> Progress:
        """The branch is read before the board, so a slow helper never replaces a later submission."""
        task, tip = snapshot.waiting[name], await self._tip(name)
        if await self._still_due(snapshot, name) is None:
            return Progress.CHANGED
        if isinstance(pull := await self._request(name, task, target), Progress):
            return pull
        if not (tip and await self._repository.contains(tip, task.commit)):
            if pull and tip and (conflict := await self._pushed_commits(name, task, tip, target)):
                return await self._send_back(name, task, conflict)
            if not await self._push(name, task, tip):
                return Progress.CHANGED
        part = description.part(name, task, await self._messages.evidence(passed.batch[0], passed.check, target))
        if pull is None:
            pull = await self._forge.open_pull(task_branch(name), target.rules.base, description.title(task), part)
        elif not await self._update(name, task, pull.number, part):
            return Progress.NOTHING
        progress = await self._record(name, task, pull)
        if task.branch == rework_branch(name):
            with suppress(RepositoryError):  # the remote may allow nobody to delete branches
                await self._repository.move(task.branch, "", task.commit)
        return progress

    async def _push(self, name: str, task: BoardTask, tip: str) -> bool:
        """Put the submission on the task's branch. Other work than the last submission gets a branch of its own."""
        repository = self._repository
        is_delivered = task.pull_request and task.pull_request.commit == tip
        if tip and not is_delivered and not await repository.contains(task.commit, tip):
            await repository.move(kept_branch(name, tip), tip, "")
        if await repository.move(task_branch(name), task.commit, tip):
            return True
        if await self._tip(name) == tip:
            raise RepositoryError(f"{task_branch(name)} is checked out in {repository.place}, and cannot move")
        return False

    async def _update(self, name: str, task: BoardTask, number: int, part: str) -> bool:
        """Describe the new submission.

        Returns False if another helper is doing that, or if the request has ended, perhaps just before the push.
        """
        pull = await self._forge.pull(number)
        if pull.state != PullState.OPEN:
            return False
        if (text := description.with_part(pull.text, part)) != pull.text:
            await self._forge.edit_pull(number, pull.title, text)
        if task.pull_request and task.pull_request.number == number:
            notice = description.update_notice(task)
            with suppress(Forbidden):  # a token for an earlier release needed no right to comment
                comments = (await self._forge.pull_conversation(number)).comments
                if not any([await self._forge.has_rights(x.by) for x in comments if marker_of(x) == notice.marker]):
                    if not await self._pulls.claim_comment(name, task, notice.marker):
                        return False
                    await self._forge.comment_on_pull(number, marked(*notice))
        return True

    async def _record(self, name: str, task: BoardTask, pull: Pull) -> Progress:
        if task.delay:
            await self._log.delayed(name, task, None)
        is_taken = await self._pulls.delivered(name, pull.number, pull.url, Record(task.commit))
        if is_taken and pull.state == PullState.OPEN:
            self._notes.news(f"{name} waits to be merged at {pull.url}")
        return Progress.CHANGED

    async def _pushed_commits(self, name: str, task: BoardTask, tip: str, target: Target) -> ConflictReport | None:
        """The conflict with people's commits on the task's branch, if its submission would overwrite any."""
        lost = await self._repository.history(tip, without=[task.commit, target.tip], first_parent=False)
        theirs = [each for each in lost if each.committer is Committer.PERSON]
        if not theirs or await self._repository.contains(tip, task.commit):
            return None
        reason = (
            f"people have pushed commits to its pull request, up to {tip[:SHORT]} on {task_branch(name)}, and the work "
            "lacks them; the next attempt begins with both, and must keep what both want"
        )
        return ConflictReport(ConflictSource(ConflictCause.PUSHED_COMMITS, theirs[0].id), reason)

    async def _send_back(self, name: str, task: BoardTask, conflict: ConflictReport) -> Progress:
        await self._log.conflicts(name, task, conflict)
        return Progress.CHANGED

    async def _still_due(self, snapshot: Snapshot, name: str) -> Snapshot | None:
        """The board as it is now, unless the rules, or the task's submission or request, have changed."""
        now = await self._log.read()
        old, new = snapshot.waiting[name], now.waiting.get(name)
        is_same = new is not None and (new.commit, new.pull_request) == (old.commit, old.pull_request)
        return now if is_same and now.rules == snapshot.rules else None

    async def _tip(self, name: str) -> str:
        return (await self._repository.tips(task_branch(name))).get(task_branch(name), "")
