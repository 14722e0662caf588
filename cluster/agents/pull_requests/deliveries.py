"""Delivers accepted submissions as pull requests, in a project whose forge decides what is merged.

Each submission is applied to the base branch and its unmerged dependencies, and checked there. Then it is pushed to the
task's branch, the pull request is opened or updated, and finally the delivery is recorded in the log. The same steps
rebuild a pull request whose dependencies have changed. Each step can be repeated, so a merger may be killed between any
two steps, and several mergers may run. policy/delivery.py makes the decisions, and watcher.py follows the pull request
after its delivery.
"""

from __future__ import annotations

from collections.abc import Hashable
from contextlib import suppress
from dataclasses import dataclass, replace

from cluster.agents.forges.interface import Forbidden, Forge, ForgeUnusable, NotFound
from cluster.agents.forges.policy.comments import add_comment_marker, parse_comment_marker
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
from cluster.agents.policy.merging.problems import MergerProblem, build_push_refused_warning, build_submission_warning
from cluster.agents.policy.merging.target import TargetBranchState
from cluster.agents.policy.tasks.unmerged_dependencies import get_recorded_dependencies, list_unmerged_dependencies
from cluster.agents.pull_requests.authors import close_pull_with_notice, is_pull_from_stranger
from cluster.agents.pull_requests.conflicts import PullConflictDetector
from cluster.agents.pull_requests.failure_reasons import build_conflict_report, find_dropped_base_conflict
from cluster.agents.pull_requests.forge_merges import find_unrecorded_delivery
from cluster.agents.pull_requests.log import PullRecorder
from cluster.agents.pull_requests.policy import delivery, description
from cluster.agents.pull_requests.policy.decision import RecordDelivery
from cluster.agents.pull_requests.policy.delivery import DeliveryObstacle, DependencyConflict, TaskFailure
from cluster.agents.pull_requests.trial_checks import PullCheckRunner
from cluster.agents.pull_requests.trials import DeliveryTrial, DeliveryTrialRunner, RewriteBranch
from cluster.agents.pull_requests.writer import PullCommitWriter
from cluster.runtime.clock import Clock
from swoosh.state import BoardTask, Check, Dependency, MergeWarning, PullContent, PullState

DELIVERY_RETRY_SECONDS = 55.0
"""After an error, opening or updating a pull request is retried after this many seconds.

The value is just below the interval at which a merger polls the remote.
"""
OTHER_MACHINE_WAIT_SECONDS = 15
"""If another machine has run the passing check of a submission, this merger waits this many seconds to let that
machine open the pull request.
"""
_OPEN_PULL_WARNING_CODES = (MergerProblem.NOT_REBUILT, MergerProblem.REBUILD_REFUSED, MergerProblem.DEPENDENCY_UNMERGED)


@dataclass(frozen=True, slots=True)
class _DeliveryJob:
    """Describes the job of opening or updating the pull request of the task ``name``.

    ``snapshot`` is the board on which the job is based, and ``target`` is the base branch of the pull request.
    """

    snapshot: QueueSnapshot
    target: TargetBranchState
    name: str

    @property
    def task(self) -> BoardTask:
        return self.snapshot.waiting[self.name]

    @property
    def dependencies(self) -> tuple[Dependency, ...]:
        return list_unmerged_dependencies(self.name, self.snapshot.board.tasks)

    @property
    def inputs(self) -> Hashable:
        """This is a hashable value with all the data on the board that determines the content of the task's pull
        request.
        """
        return self.task.commit, self.task.pull_request, self.dependencies, self.snapshot.rules


@dataclass(frozen=True, slots=True)
class _PostponedDelivery:
    """Describes a postponed attempt to open or update a pull request.

    It is not retried before ``until``, unless the job's ``inputs`` or the ``base`` commit change.
    """

    why: MergeWarning
    inputs: Hashable
    base: str | None = None
    until: float = float("inf")


class PullDeliverer:
    """Opens and updates pull requests for one merger. It keeps state only as a cache that saves requests to the
    forge.
    """

    def __init__(
        self,
        forge: Forge,
        repository: MergeRepository,
        log: MergerLog,
        pulls: PullRecorder,
        batches: BatchTester,
        checks: CheckRecorder,
        messages: MergeMessageWriter,
        notes: MergerReporter,
        clock: Clock,
    ) -> None:
        self._forge, self._repository, self._log, self._pulls = forge, repository, log, pulls
        self._batches, self._notes, self._clock = batches, notes, clock
        self._conflicts = PullConflictDetector(forge, repository, batches, clock)
        self._trials = DeliveryTrialRunner(repository, batches)
        self._checks, self._writer = (
            PullCheckRunner(checks, notes, clock),
            PullCommitWriter(forge, repository, messages),
        )
        self._examined: dict[str, tuple[Hashable, bool]] = {}
        """The tasks that only wait for their check: their inputs, and whether they have an open request."""
        self._postponed: dict[str, _PostponedDelivery] = {}

    def has_due_deliveries(self, snapshot: QueueSnapshot) -> bool:
        """Return whether an accepted submission has no pull request yet, or a pull request must be rebuilt."""
        return any(delivery.is_delivery_due(name, snapshot.board.tasks) for name in snapshot.waiting)

    async def advance(self, snapshot: QueueSnapshot, target: TargetBranchState) -> PassOutcome:
        """Take the next step with the waiting submissions: rebuild an outdated pull request, or else open a pull
        request for the next submission.
        """
        waiting = snapshot.waiting
        self._examined = {name: each for name, each in self._examined.items() if name in waiting}
        self._postponed = {name: each for name, each in self._postponed.items() if name in waiting}
        for name, each in self._postponed.items():
            if not waiting[name].is_delivered:
                self._notes.add_delay(each.why, quietly=True)
        await self._conflicts.invalidate_for_new_base(target)
        try:
            for name in sorted(waiting, key=lambda name: not waiting[name].is_delivered):
                if await self._advance_job(_DeliveryJob(snapshot, target, name)) is PassOutcome.CHANGED:
                    return PassOutcome.CHANGED
        except ForgeUnusable as error:  # the watcher says that
            why = MergeWarning(MergerProblem.FORGE_UNAVAILABLE, f"gets no pull request yet: {error}")
            self._notes.add_delay(why, quietly=True)
            return PassOutcome.BLOCKED
        present = {each.why.key for name, each in self._postponed.items() if waiting[name].is_delivered}
        for warning in snapshot.queue.warnings or ():
            if warning.code in _OPEN_PULL_WARNING_CODES and warning.key not in present:
                self._notes.warnings.clear(MergerProblem(warning.code), warning.task)
        return PassOutcome.NOTHING

    async def _advance_job(self, job: _DeliveryJob) -> PassOutcome:
        """Open, update or finish the pull request of ``job``, as needed.

        After an error, postpone the job, so that one task's problem does not hold up the other tasks.
        """
        name, now = job.name, self._clock.monotonic()
        earlier = self._postponed.get(name)
        if earlier and now < earlier.until and earlier.inputs == job.inputs and earlier.base in (None, job.target.tip):
            return PassOutcome.NOTHING
        try:
            progress = (
                await self._check_and_publish_pull(job)
                if await self._is_delivery_due(job)
                else await self._finish_if_pull_empty(job)
            )
        except ForgeUnusable:
            raise
        except (NotRecorded, RepositoryError, OSError) as error:
            self._batches.clear_merge_cache()
            why = build_submission_warning(name, str(error))
            if job.task.is_delivered:
                why = MergeWarning(
                    MergerProblem.NOT_REBUILT, f"the pull request of {name} is outdated: {error}", task=name
                )
            return self._postpone_job(
                job, _PostponedDelivery(why, job.inputs, until=self._clock.monotonic() + DELIVERY_RETRY_SECONDS)
            )
        if self._postponed.get(name) is earlier:
            self._postponed.pop(name, None)
        return progress

    async def _is_delivery_due(self, job: _DeliveryJob) -> bool:
        """Return whether the task's pull request must be opened or rebuilt now.

        If a pull request includes unmerged dependencies, a conflict with the base branch may come from those
        dependencies. So such a conflict causes no rebuild until the dependencies have been dealt with.
        """
        if delivery.is_delivery_due(job.name, job.snapshot.board.tasks):
            return True
        if any(each.commit for each in get_recorded_dependencies(job.task)):
            return False
        return await self._conflicts.has_conflict(job.snapshot, job.target, job.name)

    async def _finish_if_pull_empty(self, job: _DeliveryJob) -> PassOutcome:
        """Record the task as merged if the base branch got its change in another way, such as `git cherry-pick`.

        The watcher then closes the pull request.
        """
        if not self._conflicts.is_pull_empty(job.name, job.task):
            return PassOutcome.NOTHING
        await self._pulls.record_merged_without_pull(job.name, job.task, job.target.tip)
        return PassOutcome.CHANGED

    def _postpone_job(self, job: _DeliveryJob, postponed: _PostponedDelivery) -> PassOutcome:
        self._postponed[job.name] = postponed
        if job.task.is_delivered:
            self._notes.warnings.warn(postponed.why)
        else:
            self._notes.add_delay(postponed.why)
        return PassOutcome.NOTHING

    # --- up to the check ----------------------------------------------------------------------------------------------

    async def _check_and_publish_pull(self, job: _DeliveryJob) -> PassOutcome:
        name, task = job.name, job.task
        if not (task.is_delivered or await self._repository.fetch_if_missing(task.commit, task.branch)):
            raise RepositoryError(f"{self._repository.location} lacks its commit {task.commit}")
        target, branch = await self._trials.read_base_and_task_branch(job.snapshot, job.target, name)
        job = replace(job, target=target)
        if name not in self._examined or self._examined[name][0] != job.inputs:
            if isinstance(pull := await self._settle_job_or_find_open_pull(job), PassOutcome):
                return pull
            self._examined[name] = job.inputs, pull is not None
        has_request = self._examined[name][1]
        trial = await self._trials.run_trial(job.snapshot, target, branch, job.dependencies, has_request=has_request)
        if not isinstance(trial, DeliveryTrial):
            return await self._send_back_or_postpone(job, trial)
        if trial.result.tree == trial.start.tree and not (has_request or job.dependencies):
            is_pushed = await self._repository.contains(target.tip, task.commit)
            await self._log.record_merge(
                name, task, task.commit if is_pushed else target.tip
            )  # somebody has put it there
            return PassOutcome.CHANGED
        # The base stays the same meanwhile. Otherwise a slow check would never end in a busy repository.
        while (check := await self._checks.advance(job.snapshot, trial)) is PassOutcome.CHANGED:
            if (later := await self._refresh_job(job)) is None:
                return PassOutcome.CHANGED
            job = later
        if isinstance(check, PassOutcome):
            return check
        if isinstance(check, TaskFailure):
            return await self._send_back_or_postpone(job, check)
        del self._examined[name]
        for _ in range(
            OTHER_MACHINE_WAIT_SECONDS if check.machine != job.snapshot.machine and not task.is_delivered else 0
        ):
            await self._clock.sleep(1)
            if await self._refresh_job(job) is None:
                return PassOutcome.CHANGED
        return await self._publish_pull(job, trial, check, has_request=has_request)

    async def _settle_job_or_find_open_pull(self, job: _DeliveryJob) -> ForgePull | PassOutcome | None:
        """Deal with a submission that needs no check, because its pull request already has it or because it cannot be
        delivered, and return the outcome of the pass.

        For any other submission, return the task's open pull request, or None if it needs a new pull request.
        """
        name, task = job.name, job.task
        if isinstance(pull := await self._find_open_pull(job), PassOutcome) or task.is_delivered:
            return pull
        is_unrecorded = pull and not task.open_pull_request and description.is_description_for_task(name, pull.text)
        if pull and is_unrecorded and pull.head and await self._repository.contains(pull.head, task.commit):
            return await self._record_delivery(
                job, pull, RecordDelivery(task.commit)
            )  # an earlier release has opened it
        conflict = await find_dropped_base_conflict(self._repository, task, job.target)
        if conflict := conflict or await self._batches.find_discarded_work(job.snapshot, job.target, task.commit):
            await self._log.record_conflict(name, task, conflict)
            return PassOutcome.CHANGED
        return pull

    async def _find_open_pull(self, job: _DeliveryJob) -> ForgePull | PassOutcome | None:
        """Return the open pull request for the task's submission, or None if a new pull request must be opened.

        If the task cannot get a pull request now, return the outcome of the merger's pass instead.
        """
        task = job.task
        if record := task.open_pull_request:
            with suppress(NotFound):
                if (pull := await self._forge.pull(record.number)).state == PullState.OPEN:
                    return pull
            return PassOutcome.NOTHING  # the watcher reports what has become of it
        found = await self._forge.find_pull(task_branch(job.name), job.target.rules.base)
        if found is None or found.is_from_fork:
            return None
        if await is_pull_from_stranger(self._forge, found):
            await close_pull_with_notice(self._forge, found, description.build_stranger_notice())
            return None
        if found.state == PullState.OPEN:
            return found
        if task.pull_request and task.pull_request.number >= found.number:
            return None
        unrecorded = await find_unrecorded_delivery(self._repository, job.name, task, found)
        return await self._record_delivery(job, found, unrecorded) if unrecorded else None

    async def _send_back_or_postpone(self, job: _DeliveryJob, obstacle: DeliveryObstacle) -> PassOutcome:
        """Send the task back to its agents, or postpone it if it has to wait for a dependency."""
        name, task = job.name, job.task
        self._examined.pop(name, None)
        if why := delivery.explain_dependency_wait(name, obstacle, job.dependencies):
            warning = MergeWarning(MergerProblem.DEPENDENCY_UNMERGED, why, task=name)
            return self._postpone_job(job, _PostponedDelivery(warning, job.inputs, job.target.tip))
        assert not isinstance(obstacle, DependencyConflict), "no agent on this task can resolve that"
        if await self._refresh_job(job) is None:
            return PassOutcome.CHANGED
        if isinstance(await self._find_open_pull(job), PassOutcome):  # people may have merged or closed it just now
            return PassOutcome.NOTHING
        if await self._conflicts.may_be_merged_via_dependent(job.snapshot, name):  # the watcher finds that out
            return PassOutcome.NOTHING
        if isinstance(obstacle, TaskFailure):
            await self._log.record_failure(name, task, obstacle.reason)
        else:
            report = await build_conflict_report(self._repository, job.snapshot, job.target, name, obstacle)
            await self._log.record_conflict(name, task, report)
        return PassOutcome.CHANGED

    # --- after the check ----------------------------------------------------------------------------------------------

    async def _publish_pull(
        self, job: _DeliveryJob, trial: DeliveryTrial, check: Check, *, has_request: bool
    ) -> PassOutcome:
        """Push the checked commits to the task's branch, open or update its pull request, and record the delivery on
        the board.

        The board is read again after the branch was read, so a slow merger never overwrites a later submission.
        """
        name, task, dependencies = job.name, job.task, job.dependencies
        if await self._refresh_job(job) is None:
            return PassOutcome.CHANGED
        if isinstance(pull := await self._find_open_pull(job), PassOutcome):
            return pull
        if has_request != (pull is not None):
            return PassOutcome.CHANGED
        landing = BatchItem(
            name, task, trial.result.tree, None if trial.change.after == task.commit else trial.change.after
        )
        evidence = await self._writer.build_delivery_evidence(landing, check, job.target, trial.start.commit)
        written = await self._writer.write_trial_commits(job.snapshot, job.target, trial, evidence)
        if await self._refresh_job(job) is None:  # hooks and signing may have taken minutes
            return PassOutcome.CHANGED
        if pull and dependencies and not (pull.is_draft or get_recorded_dependencies(task)):
            await self._forge.set_draft(pull.number, is_draft=True)  # before it gets their commits
        try:
            if not await self._push_task_branch(job, trial, written.tip, pull):
                return PassOutcome.CHANGED
        except ContentRefused as refusal:
            return await self._send_back_or_postpone(job, TaskFailure(refusal.reason))
        except AccessRefused as refusal:
            why = build_push_refused_warning(name, task_branch(name), refusal.reason, is_rebuild=task.is_delivered)
            return self._postpone_job(
                job, _PostponedDelivery(why, job.inputs, until=self._clock.monotonic() + DELIVERY_RETRY_SECONDS)
            )
        # The receipt of a merge covers all commits that it brings, so it must not bring those of dependencies.
        merge = (
            None if trial.included else await self._writer.build_signed_merge(landing, check, job.target, written.head)
        )
        before = {each.task: job.snapshot.board.tasks[each.task] for each in dependencies}
        part = description.build_description_section(name, task, evidence, before, merge)
        if pull is None:
            title, base = description.build_pull_title(task), job.target.rules.base
            pull = await self._forge.open_pull(task_branch(name), base, title, part, is_draft=bool(dependencies))
        elif not await self._update_pull(job, pull.number, part):
            return PassOutcome.NOTHING
        content = PullContent(written.base, written.head, dependencies)
        progress = await self._record_delivery(job, pull, RecordDelivery(task.commit, content=content))
        if task.branch == rework_branch(name) and not task.is_delivered:
            with suppress(RepositoryError):  # the remote may allow nobody to delete branches
                await self._repository.move(task.branch, "", task.commit)
        return progress

    async def _push_task_branch(
        self, job: _DeliveryJob, trial: DeliveryTrial, commit: str, pull: ForgePull | None
    ) -> bool:
        """Push ``commit`` to the task's branch. Return False if somebody else has moved the branch meanwhile.

        If the push would discard commits, first save them on a separate branch.
        """
        name, repository, old = job.name, self._repository, trial.branch.tip or ""
        if commit == old:
            return True
        if not job.task.is_delivered:
            await repository.pull_commits.keep_submission(name, job.task.commit)
        rewrite = trial.update if isinstance(trial.update, RewriteBranch) else None
        if rewrite and (rewrite.abandons or rewrite.folded):
            await repository.move(kept_branch(name, old), old, "")
        if not await repository.move(task_branch(name), commit, old):
            if (await repository.tips(task_branch(name))).get(task_branch(name), "") == old:
                raise RepositoryError(f"{task_branch(name)} is checked out in {repository.location}, and cannot move")
            return False
        if pull and rewrite and rewrite.folded:
            with suppress(Forbidden):
                notice = description.build_folded_commits_notice(rewrite.folded, kept_branch(name, old))
                await self._forge.comment_on_pull(pull.number, add_comment_marker(*notice))
        return True

    async def _update_pull(self, job: _DeliveryJob, number: int, part: str) -> bool:
        """Write ``part`` into the description of pull request ``number``, and end its draft status if it no longer has
        unmerged dependencies.

        Return False if another merger is updating the pull request, or if the pull request was closed or merged,
        perhaps just before the push.
        """
        task, pull = job.task, await self._forge.pull(number)
        if pull.state != PullState.OPEN:
            return False
        is_recorded = task.pull_request and task.pull_request.number == number
        has_waited = get_recorded_dependencies(task) or description.lists_dependencies(
            pull.text
        )  # or it is a person's draft
        if pull.is_draft and has_waited and not job.dependencies:
            await self._forge.set_draft(number, is_draft=False)
            pull = await self._forge.pull(number)  # that may have changed its title
        if (text := description.replace_description_section(pull.text, part)) != pull.text:
            await self._forge.edit_pull(number, pull.title, text)
        if is_recorded and not task.is_delivered:
            notice = description.build_update_notice(task)
            with suppress(Forbidden):  # a token for an earlier release needed no right to comment
                comments = (await self._forge.read_pull_conversation(number)).comments
                if not any(
                    [
                        await self._forge.has_write_access(x.by)
                        for x in comments
                        if parse_comment_marker(x) == notice.marker
                    ]
                ):
                    if not await self._pulls.claim_comment(job.name, task, notice.marker):
                        return False
                    await self._forge.comment_on_pull(number, add_comment_marker(*notice))
        return True

    async def _record_delivery(self, job: _DeliveryJob, pull: ForgePull, record: RecordDelivery) -> PassOutcome:
        name, task = job.name, job.task
        if task.delay:
            await self._log.record_delay(name, task, None)
        if await self._pulls.record_delivery(name, pull.number, pull.url, record) and pull.state == PullState.OPEN:
            waits = "is a draft" if record.content and record.content.dependencies else "waits to be merged"
            what = "is rebuilt" if task.is_delivered else waits
            self._notes.report_event(f"{name} {what} at {pull.url}")
        return PassOutcome.CHANGED

    async def _refresh_job(self, job: _DeliveryJob) -> _DeliveryJob | None:
        """Read the board again, and return ``job`` with the new snapshot.

        Return None if the job's inputs on the board have changed.
        """
        now = replace(job, snapshot=await self._log.read())
        return now if job.name in now.snapshot.waiting and now.inputs == job.inputs else None
