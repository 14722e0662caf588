"""Delivers accepted submissions as pull requests, where a forge decides what is merged.

Each submission is applied to the base branch and its unmerged dependencies, and checked there. Then the task's branch
gets it, the request is opened or brought up to date, and last the log records that. The same steps rebuild a request
whose dependencies have changed. Each can be repeated, so a helper may be killed between any two, and several may run.
policy/delivery.py decides, and watcher.py follows the request from there.
"""

from __future__ import annotations

from collections.abc import Hashable
from contextlib import suppress
from dataclasses import dataclass, replace

from cluster.agents.forges.interface import Forbidden, Forge, ForgeUnusable, NotFound
from cluster.agents.forges.policy.comments import add_marker, parse_marker
from cluster.agents.forges.policy.items import ForgePull
from cluster.agents.git.branches import kept_branch, rework_branch, task_branch
from cluster.agents.git.remote import AccessRefused, ContentRefused
from cluster.agents.interfaces import RepositoryError
from cluster.agents.merge_queue.batches import BatchTester
from cluster.agents.merging.interfaces import MergeRepository
from cluster.agents.merging.log import MergerLog, NotRecorded, QueueSnapshot
from cluster.agents.merging.messages import BatchItem, MergeMessageWriter
from cluster.agents.merging.notes import MergerReporter
from cluster.agents.merging.progress import PassOutcome
from cluster.agents.merging.recorded_checks import CheckRecorder
from cluster.agents.policy.merging.problems import Problem, push_refused, submission_error
from cluster.agents.policy.merging.target import Target
from cluster.agents.policy.tasks.unmerged_dependencies import recorded_dependencies, unmerged_dependencies
from cluster.agents.pull_requests.authors import close_with_notice, is_from_stranger
from cluster.agents.pull_requests.conflicts import PullConflicts
from cluster.agents.pull_requests.failure_reasons import conflict_report, dropped_base
from cluster.agents.pull_requests.forge_merges import unrecorded_delivery
from cluster.agents.pull_requests.log import PullLog
from cluster.agents.pull_requests.policy import delivery, description
from cluster.agents.pull_requests.policy.decision import Record
from cluster.agents.pull_requests.policy.delivery import DependencyConflict, Failure, Obstacle
from cluster.agents.pull_requests.trial_checks import TrialChecks
from cluster.agents.pull_requests.trials import PullTrials, Rewrite, Trial
from cluster.agents.pull_requests.writer import PullWriter
from cluster.runtime.clock import Clock
from swoosh.state import BoardTask, Check, Dependency, MergeWarning, PullContent, PullState

RETRY_SECONDS = 55.0
"""How soon a delivery that has failed is tried again. A merger's next look at the remote is after that."""
GIVE_WAY_SECONDS = 15
"""For how long a delivery is left to the machine whose check of it has passed first."""
_OF_OPEN_REQUESTS = (Problem.NOT_REBUILT, Problem.REBUILD_REFUSED, Problem.DEPENDENCY_UNMERGED)


@dataclass(frozen=True, slots=True)
class _Job:
    """One delivery: the task ``name`` as ``snapshot`` has it, and the base branch that it goes to."""

    snapshot: QueueSnapshot
    target: Target
    name: str

    @property
    def task(self) -> BoardTask:
        return self.snapshot.waiting[self.name]

    @property
    def dependencies(self) -> tuple[Dependency, ...]:
        return unmerged_dependencies(self.name, self.snapshot.board.tasks)

    @property
    def inputs(self) -> Hashable:
        """All on the board that its result depends on."""
        return self.task.commit, self.task.pull_request, self.dependencies, self.snapshot.rules


@dataclass(frozen=True, slots=True)
class _Postponed:
    """A delivery that is not tried again before ``until``, unless its ``inputs`` or its ``base`` commit change."""

    why: MergeWarning
    inputs: Hashable
    base: str | None = None
    until: float = float("inf")


class Deliveries:
    """Opens and updates the pull requests of one helper. What it remembers only saves requests."""

    def __init__(
        self,
        forge: Forge,
        repository: MergeRepository,
        log: MergerLog,
        pulls: PullLog,
        batches: BatchTester,
        checks: CheckRecorder,
        messages: MergeMessageWriter,
        notes: MergerReporter,
        clock: Clock,
    ) -> None:
        self._forge, self._repository, self._log, self._pulls = forge, repository, log, pulls
        self._batches, self._notes, self._clock = batches, notes, clock
        self._conflicts = PullConflicts(forge, repository, batches, clock)
        self._trials = PullTrials(repository, batches)
        self._checks, self._writer = TrialChecks(checks, notes, clock), PullWriter(forge, repository, messages)
        self._examined: dict[str, tuple[Hashable, bool]] = {}
        """The tasks that only wait for their check: their inputs, and whether they have an open request."""
        self._postponed: dict[str, _Postponed] = {}

    def are_due(self, snapshot: QueueSnapshot) -> bool:
        """Whether an accepted submission is in no request yet, or a request has to be rebuilt."""
        return any(delivery.is_due(name, snapshot.board.tasks) for name in snapshot.waiting)

    async def advance(self, snapshot: QueueSnapshot, target: Target) -> PassOutcome:
        """Rebuild a request that no longer fits, or else deliver the next submission."""
        waiting = snapshot.waiting
        self._examined = {name: each for name, each in self._examined.items() if name in waiting}
        self._postponed = {name: each for name, each in self._postponed.items() if name in waiting}
        for name, each in self._postponed.items():
            if not waiting[name].is_delivered:
                self._notes.add_delay(each.why, quietly=True)
        await self._conflicts.base_moved(target)
        try:
            for name in sorted(waiting, key=lambda name: not waiting[name].is_delivered):
                if await self._advance(_Job(snapshot, target, name)) is PassOutcome.CHANGED:
                    return PassOutcome.CHANGED
        except ForgeUnusable as error:  # the watcher says that
            why = MergeWarning(Problem.FORGE_UNAVAILABLE, f"gets no pull request yet: {error}")
            self._notes.add_delay(why, quietly=True)
            return PassOutcome.BLOCKED
        present = {each.why.key for name, each in self._postponed.items() if waiting[name].is_delivered}
        for warning in snapshot.queue.warnings or ():
            if warning.code in _OF_OPEN_REQUESTS and warning.key not in present:
                self._notes.warnings.clear(Problem(warning.code), warning.task)
        return PassOutcome.NOTHING

    async def _advance(self, job: _Job) -> PassOutcome:
        """One task's trouble holds up no other."""
        name, now = job.name, self._clock.monotonic()
        earlier = self._postponed.get(name)
        if earlier and now < earlier.until and earlier.inputs == job.inputs and earlier.base in (None, job.target.tip):
            return PassOutcome.NOTHING
        try:
            progress = await self._deliver(job) if await self._is_due(job) else await self._finish_if_empty(job)
        except ForgeUnusable:
            raise
        except (NotRecorded, RepositoryError, OSError) as error:
            self._batches.clear_merge_cache()
            why = submission_error(name, str(error))
            if job.task.is_delivered:
                why = MergeWarning(Problem.NOT_REBUILT, f"the pull request of {name} is outdated: {error}", task=name)
            return self._postpone(job, _Postponed(why, job.inputs, until=self._clock.monotonic() + RETRY_SECONDS))
        if self._postponed.get(name) is earlier:
            self._postponed.pop(name, None)
        return progress

    async def _is_due(self, job: _Job) -> bool:
        """A conflict of a request with dependencies may be theirs. It is rebuilt when they have been dealt with."""
        if delivery.is_due(job.name, job.snapshot.board.tasks):
            return True
        if any(each.commit for each in recorded_dependencies(job.task)):
            return False
        return await self._conflicts.has_conflict(job.snapshot, job.target, job.name)

    async def _finish_if_empty(self, job: _Job) -> PassOutcome:
        """The base branch may get a change in another way, as by `git cherry-pick`. The watcher closes the request."""
        if not self._conflicts.is_empty(job.name, job.task):
            return PassOutcome.NOTHING
        await self._pulls.merged_otherwise(job.name, job.task, job.target.tip)
        return PassOutcome.CHANGED

    def _postpone(self, job: _Job, postponed: _Postponed) -> PassOutcome:
        self._postponed[job.name] = postponed
        if job.task.is_delivered:
            self._notes.warnings.warn(postponed.why)
        else:
            self._notes.add_delay(postponed.why)
        return PassOutcome.NOTHING

    # --- up to the check ----------------------------------------------------------------------------------------------

    async def _deliver(self, job: _Job) -> PassOutcome:
        name, task = job.name, job.task
        if not (task.is_delivered or await self._repository.fetch_if_missing(task.commit, task.branch)):
            raise RepositoryError(f"{self._repository.location} lacks its commit {task.commit}")
        target, branch = await self._trials.read(job.snapshot, job.target, name)
        job = replace(job, target=target)
        if name not in self._examined or self._examined[name][0] != job.inputs:
            if isinstance(pull := await self._examine(job), PassOutcome):
                return pull
            self._examined[name] = job.inputs, pull is not None
        has_request = self._examined[name][1]
        trial = await self._trials.run(job.snapshot, target, branch, job.dependencies, has_request=has_request)
        if not isinstance(trial, Trial):
            return await self._give_up(job, trial)
        if trial.result.tree == trial.start.tree and not (has_request or job.dependencies):
            is_pushed = await self._repository.contains(target.tip, task.commit)
            await self._log.record_merge(
                name, task, task.commit if is_pushed else target.tip
            )  # somebody has put it there
            return PassOutcome.CHANGED
        # The base stays the same meanwhile. Otherwise a slow check would never end in a busy repository.
        while (check := await self._checks.advance(job.snapshot, trial)) is PassOutcome.CHANGED:
            if (later := await self._still_due(job)) is None:
                return PassOutcome.CHANGED
            job = later
        if isinstance(check, PassOutcome):
            return check
        if isinstance(check, Failure):
            return await self._give_up(job, check)
        del self._examined[name]
        for _ in range(GIVE_WAY_SECONDS if check.machine != job.snapshot.machine and not task.is_delivered else 0):
            await self._clock.sleep(1)
            if await self._still_due(job) is None:
                return PassOutcome.CHANGED
        return await self._publish(job, trial, check, has_request=has_request)

    async def _examine(self, job: _Job) -> ForgePull | PassOutcome | None:
        """Deal with a submission that needs no check, or cannot be delivered. Otherwise as ``_request``."""
        name, task = job.name, job.task
        if isinstance(pull := await self._request(job), PassOutcome) or task.is_delivered:
            return pull
        is_unrecorded = pull and not task.open_pull_request and description.is_about(name, pull.text)
        if pull and is_unrecorded and pull.head and await self._repository.contains(pull.head, task.commit):
            return await self._record(job, pull, Record(task.commit))  # an earlier release has opened it
        conflict = await dropped_base(self._repository, task, job.target)
        if conflict := conflict or await self._batches.find_discarded_work(job.snapshot, job.target, task.commit):
            await self._log.record_conflict(name, task, conflict)
            return PassOutcome.CHANGED
        return pull

    async def _request(self, job: _Job) -> ForgePull | PassOutcome | None:
        """The open request for a task's submission. None if it needs a new one, and progress if it gets none now."""
        task = job.task
        if record := task.open_pull_request:
            with suppress(NotFound):
                if (pull := await self._forge.pull(record.number)).state == PullState.OPEN:
                    return pull
            return PassOutcome.NOTHING  # the watcher reports what has become of it
        found = await self._forge.find_pull(task_branch(job.name), job.target.rules.base)
        if found is None or found.is_from_fork:
            return None
        if await is_from_stranger(self._forge, found):
            await close_with_notice(self._forge, found, description.stranger_notice())
            return None
        if found.state == PullState.OPEN:
            return found
        if task.pull_request and task.pull_request.number >= found.number:
            return None
        unrecorded = await unrecorded_delivery(self._repository, job.name, task, found)
        return await self._record(job, found, unrecorded) if unrecorded else None

    async def _give_up(self, job: _Job, obstacle: Obstacle) -> PassOutcome:
        """Send the task back, unless it has to wait for a dependency."""
        name, task = job.name, job.task
        self._examined.pop(name, None)
        if why := delivery.why_wait(name, obstacle, job.dependencies):
            warning = MergeWarning(Problem.DEPENDENCY_UNMERGED, why, task=name)
            return self._postpone(job, _Postponed(warning, job.inputs, job.target.tip))
        assert not isinstance(obstacle, DependencyConflict), "no agent on this task can resolve that"
        if await self._still_due(job) is None:
            return PassOutcome.CHANGED
        if isinstance(await self._request(job), PassOutcome):  # people may have merged or closed it just now
            return PassOutcome.NOTHING
        if await self._conflicts.may_be_merged(job.snapshot, name):  # the watcher finds that out
            return PassOutcome.NOTHING
        if isinstance(obstacle, Failure):
            await self._log.record_failure(name, task, obstacle.reason)
        else:
            report = await conflict_report(self._repository, job.snapshot, job.target, name, obstacle)
            await self._log.record_conflict(name, task, report)
        return PassOutcome.CHANGED

    # --- after the check ----------------------------------------------------------------------------------------------

    async def _publish(self, job: _Job, trial: Trial, check: Check, *, has_request: bool) -> PassOutcome:
        """The branch was read before the board is, so a slow helper never replaces a later submission."""
        name, task, dependencies = job.name, job.task, job.dependencies
        if await self._still_due(job) is None:
            return PassOutcome.CHANGED
        if isinstance(pull := await self._request(job), PassOutcome):
            return pull
        if has_request != (pull is not None):
            return PassOutcome.CHANGED
        landing = BatchItem(
            name, task, trial.result.tree, None if trial.change.after == task.commit else trial.change.after
        )
        evidence = await self._writer.evidence(landing, check, job.target, trial.start.commit)
        written = await self._writer.write(job.snapshot, job.target, trial, evidence)
        if await self._still_due(job) is None:  # hooks and signing may have taken minutes
            return PassOutcome.CHANGED
        if pull and dependencies and not (pull.is_draft or recorded_dependencies(task)):
            await self._forge.set_draft(pull.number, is_draft=True)  # before it gets their commits
        try:
            if not await self._push(job, trial, written.tip, pull):
                return PassOutcome.CHANGED
        except ContentRefused as refusal:
            return await self._give_up(job, Failure(refusal.reason))
        except AccessRefused as refusal:
            why = push_refused(name, task_branch(name), refusal.reason, is_rebuild=task.is_delivered)
            return self._postpone(job, _Postponed(why, job.inputs, until=self._clock.monotonic() + RETRY_SECONDS))
        # The receipt of a merge covers all commits that it brings, so it must not bring those of dependencies.
        merge = None if trial.included else await self._writer.signed_merge(landing, check, job.target, written.head)
        before = {each.task: job.snapshot.board.tasks[each.task] for each in dependencies}
        part = description.part(name, task, evidence, before, merge)
        if pull is None:
            title, base = description.title(task), job.target.rules.base
            pull = await self._forge.open_pull(task_branch(name), base, title, part, is_draft=bool(dependencies))
        elif not await self._update(job, pull.number, part):
            return PassOutcome.NOTHING
        content = PullContent(written.base, written.head, dependencies)
        progress = await self._record(job, pull, Record(task.commit, content=content))
        if task.branch == rework_branch(name) and not task.is_delivered:
            with suppress(RepositoryError):  # the remote may allow nobody to delete branches
                await self._repository.move(task.branch, "", task.commit)
        return progress

    async def _push(self, job: _Job, trial: Trial, commit: str, pull: ForgePull | None) -> bool:
        """Move the task's branch, unless somebody else has. Work that it loses gets a branch of its own first."""
        name, repository, old = job.name, self._repository, trial.branch.tip or ""
        if commit == old:
            return True
        if not job.task.is_delivered:
            await repository.pull_commits.keep_submission(name, job.task.commit)
        rewrite = trial.update if isinstance(trial.update, Rewrite) else None
        if rewrite and (rewrite.abandons or rewrite.folded):
            await repository.move(kept_branch(name, old), old, "")
        if not await repository.move(task_branch(name), commit, old):
            if (await repository.tips(task_branch(name))).get(task_branch(name), "") == old:
                raise RepositoryError(f"{task_branch(name)} is checked out in {repository.location}, and cannot move")
            return False
        if pull and rewrite and rewrite.folded:
            with suppress(Forbidden):
                notice = description.folded_notice(rewrite.folded, kept_branch(name, old))
                await self._forge.comment_on_pull(pull.number, add_marker(*notice))
        return True

    async def _update(self, job: _Job, number: int, part: str) -> bool:
        """Describe the new commits, and end the draft if nothing has to be merged first any more.

        Returns False if another helper is doing that, or if the request has ended, perhaps just before the push.
        """
        task, pull = job.task, await self._forge.pull(number)
        if pull.state != PullState.OPEN:
            return False
        is_recorded = task.pull_request and task.pull_request.number == number
        has_waited = recorded_dependencies(task) or description.names_dependencies(
            pull.text
        )  # or it is a person's draft
        if pull.is_draft and has_waited and not job.dependencies:
            await self._forge.set_draft(number, is_draft=False)
            pull = await self._forge.pull(number)  # that may have changed its title
        if (text := description.with_part(pull.text, part)) != pull.text:
            await self._forge.edit_pull(number, pull.title, text)
        if is_recorded and not task.is_delivered:
            notice = description.update_notice(task)
            with suppress(Forbidden):  # a token for an earlier release needed no right to comment
                comments = (await self._forge.read_pull_conversation(number)).comments
                if not any([await self._forge.has_rights(x.by) for x in comments if parse_marker(x) == notice.marker]):
                    if not await self._pulls.claim_comment(job.name, task, notice.marker):
                        return False
                    await self._forge.comment_on_pull(number, add_marker(*notice))
        return True

    async def _record(self, job: _Job, pull: ForgePull, record: Record) -> PassOutcome:
        name, task = job.name, job.task
        if task.delay:
            await self._log.record_delay(name, task, None)
        if await self._pulls.delivered(name, pull.number, pull.url, record) and pull.state == PullState.OPEN:
            waits = "is a draft" if record.content and record.content.dependencies else "waits to be merged"
            what = "is rebuilt" if task.is_delivered else waits
            self._notes.report_event(f"{name} {what} at {pull.url}")
        return PassOutcome.CHANGED

    async def _still_due(self, job: _Job) -> _Job | None:
        """The job with the board as it is now, unless its inputs have changed."""
        now = replace(job, snapshot=await self._log.read())
        return now if job.name in now.snapshot.waiting and now.inputs == job.inputs else None
