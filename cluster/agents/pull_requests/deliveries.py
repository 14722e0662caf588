"""Delivers accepted submissions as pull requests, in a project whose forge decides what is merged.

Each submission is applied to the base branch and its unmerged dependencies, and checked there. Then it is pushed to the
task's branch, the pull request is opened or updated, and finally the delivery is recorded in the log. The same steps
rebuild a pull request whose dependencies have changed. Each step can be repeated, so a merger may be killed between any
two steps, and several mergers may run. policy/delivery.py makes the decisions, and watcher.py follows the pull request
after its delivery.
"""

from collections.abc import Hashable
from contextlib import suppress
from dataclasses import dataclass, replace

from cluster.agents.forges.interface import Forge, ForgeError, ForgeItemNotFound, ForgeUnusable, TokenLacksPermission
from cluster.agents.forges.policy.comments import add_comment_marker, parse_comment_marker
from cluster.agents.forges.policy.items import ForgePull
from cluster.agents.git.branches import format_kept_branch_name, format_rework_branch_name, format_task_branch_name
from cluster.agents.git.remote import PushContentRefused, RemoteAccessRefused
from cluster.agents.merge_queue.batches import BatchTester
from cluster.agents.merging.approvals import ApprovalChecker
from cluster.agents.merging.interfaces import MergeRepository
from cluster.agents.merging.log import MergerLog, MergerStepNotRecorded, QueueSnapshot
from cluster.agents.merging.messages import BatchItem, MergeMessageWriter
from cluster.agents.merging.notes import MergerReporter
from cluster.agents.merging.progress import MergerPassOutcome
from cluster.agents.merging.recorded_checks import CheckRecorder
from cluster.agents.policy.commits.model import CommitChange
from cluster.agents.policy.merging.problems import (
    build_push_refused_warning,
    build_submission_error_warning,
)
from cluster.agents.policy.merging.target import TargetBranchState
from cluster.agents.policy.tasks.source_issue import with_current_issue_url
from cluster.agents.policy.tasks.task_brief import find_task_brief
from cluster.agents.policy.tasks.unmerged_dependencies import get_pull_request_dependencies, list_unmerged_dependencies
from cluster.agents.pull_requests.authors import close_pull_with_notice, is_unmerged_pull_from_stranger
from cluster.agents.pull_requests.conflicts import PullConflictDetector
from cluster.agents.pull_requests.failure_reasons import build_conflict_report, find_base_commits_dropped_conflict
from cluster.agents.pull_requests.forge_merges import find_unrecorded_delivery
from cluster.agents.pull_requests.log import PullEventRecorder
from cluster.agents.pull_requests.policy import agent_texts, delivery, description
from cluster.agents.pull_requests.policy.decision import RecordDelivery
from cluster.agents.pull_requests.policy.delivery import DeliveryObstacle, DependencyConflict, TaskFailure
from cluster.agents.pull_requests.responsible_collaborator import find_responsible_collaborator
from cluster.agents.pull_requests.trial_checks import PullSubmissionChecker
from cluster.agents.pull_requests.trials import PullBranchTrial, PullBranchTrials, RewritePullBranch
from cluster.agents.pull_requests.writer import PullCommitWriter
from cluster.git.errors import RepositoryError
from cluster.runtime.clock import Clock
from swoosh.state import BoardTask, Check, Dependency, PullContent, PullState
from swoosh.status.problem_codes import ProblemCode
from swoosh.status.problems import Problem

DELIVERY_RETRY_SECONDS = 55.0
"""After an error, opening or updating a pull request is retried after this many seconds.

The value is just below the interval at which a merger polls the remote.
"""
OTHER_MACHINE_WAIT_SECONDS = 15
"""If a submission has passed its check on another machine, this merger waits this many seconds.

That lets the other machine open the pull request.
"""
_OPEN_PULL_WARNING_CODES = (ProblemCode.NOT_REBUILT, ProblemCode.REBUILD_REFUSED, ProblemCode.DEPENDENCY_UNMERGED)


@dataclass(frozen=True, slots=True)
class _PullDeliveryJob:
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
    def unmerged_dependencies(self) -> tuple[Dependency, ...]:
        return list_unmerged_dependencies(self.name, self.snapshot.board.tasks)

    @property
    def content_fingerprint(self) -> Hashable:
        """This hashable value holds all data on the board that determines the content of the task's pull request."""
        return self.task.commit, self.task.pull_request, self.unmerged_dependencies, self.snapshot.rules


@dataclass(frozen=True, slots=True)
class _PostponedDelivery:
    """Describes a postponed job of opening or updating a pull request.

    The job is retried at the time ``until``, or earlier if its ``inputs`` or the ``base`` commit change.
    """

    why: Problem
    inputs: Hashable
    base: str | None = None
    until: float = float("inf")


class PullRequestPublisher:
    """Opens and updates pull requests for one merger. It keeps state only as a cache that saves requests to the
    forge.
    """

    def __init__(
        self,
        forge: Forge,
        repository: MergeRepository,
        log: MergerLog,
        pulls: PullEventRecorder,
        batches: BatchTester,
        checks: CheckRecorder,
        messages: MergeMessageWriter,
        approvals: ApprovalChecker,
        notes: MergerReporter,
        clock: Clock,
    ) -> None:
        self._forge = forge
        self._repository = repository
        self._log = log
        self._pulls = pulls
        self._batches = batches
        self._approvals = approvals
        self._notes = notes
        self._clock = clock
        self._conflicts = PullConflictDetector(forge, repository, batches, clock)
        self._trials = PullBranchTrials(repository, batches)
        self._checks = PullSubmissionChecker(checks, notes, clock)
        self._writer = PullCommitWriter(forge, repository, messages)
        self._examined: dict[str, tuple[Hashable, bool]] = {}
        """The tasks that only wait for their check: their inputs, and whether they have an open request."""
        self._postponed: dict[str, _PostponedDelivery] = {}

    def has_due_deliveries(self, snapshot: QueueSnapshot) -> bool:
        """Return whether an accepted submission has no pull request yet, or a pull request must be rebuilt."""
        return any(delivery.is_delivery_due(name, snapshot.board.tasks) for name in snapshot.waiting)

    async def deliver_next_submission(self, snapshot: QueueSnapshot, target: TargetBranchState) -> MergerPassOutcome:
        """Take the next step with the waiting submissions: rebuild an outdated pull request, or else open a pull
        request for the next submission.
        """
        waiting = snapshot.waiting
        self._examined = {name: each for name, each in self._examined.items() if name in waiting}
        self._postponed = {name: each for name, each in self._postponed.items() if name in waiting}
        for name, each in self._postponed.items():
            if not waiting[name].is_delivered:
                self._notes.add_delay(each.why, quietly=True)
        await self._conflicts.invalidate_trial_merges_for_new_base(target)
        try:
            for name in sorted(waiting, key=lambda name: not waiting[name].is_delivered):
                if await self._run_delivery_job(_PullDeliveryJob(snapshot, target, name)) is MergerPassOutcome.CHANGED:
                    return MergerPassOutcome.CHANGED
        except ForgeUnusable as error:  # the watcher says that
            why = Problem(ProblemCode.FORGE_UNAVAILABLE, f"gets no pull request yet: {error}")
            self._notes.add_delay(why, quietly=True)
            return MergerPassOutcome.BLOCKED
        present = {each.why.warning_key for name, each in self._postponed.items() if waiting[name].is_delivered}
        for warning in snapshot.queue.warnings or ():
            if warning.code in _OPEN_PULL_WARNING_CODES and warning.key not in present:
                self._notes.warnings.clear(ProblemCode(warning.code), warning.task)
        return MergerPassOutcome.NOTHING

    async def _run_delivery_job(self, job: _PullDeliveryJob) -> MergerPassOutcome:
        """Open, update or finish the pull request of ``job``, as needed.

        After an error, postpone the job, so that one task's problem does not hold up the other tasks.
        """
        name = job.name
        now = self._clock.monotonic()
        earlier = self._postponed.get(name)
        if (
            earlier
            and now < earlier.until
            and earlier.inputs == job.content_fingerprint
            and earlier.base in (None, job.target.tip)
        ):
            return MergerPassOutcome.NOTHING
        try:
            progress = (
                await self._check_and_publish_pull(job)
                if await self._is_delivery_due(job)
                else await self._mark_merged_if_pull_empty(job)
            )
        except ForgeUnusable:
            raise
        except (MergerStepNotRecorded, RepositoryError, OSError) as error:
            self._batches.clear_merge_cache()
            why = build_submission_error_warning(name, str(error))
            if job.task.is_delivered:
                why = Problem(ProblemCode.NOT_REBUILT, f"the pull request of {name} is outdated: {error}", task=name)
            return self._postpone_job(
                job,
                _PostponedDelivery(
                    why, job.content_fingerprint, until=self._clock.monotonic() + DELIVERY_RETRY_SECONDS
                ),
            )
        if self._postponed.get(name) is earlier:
            self._postponed.pop(name, None)
        return progress

    async def _is_delivery_due(self, job: _PullDeliveryJob) -> bool:
        """Return whether the task's pull request must be opened or rebuilt now.

        A pull request may include unmerged dependencies, and they may be the cause of its conflict with the base
        branch. So such a conflict causes no rebuild until the dependencies have been dealt with.
        """
        if delivery.is_delivery_due(job.name, job.snapshot.board.tasks):
            return True
        if any(each.commit for each in get_pull_request_dependencies(job.task)):
            return False
        return await self._conflicts.has_merge_conflict(job.snapshot, job.target, job.name)

    async def _mark_merged_if_pull_empty(self, job: _PullDeliveryJob) -> MergerPassOutcome:
        """Record the task as merged if the base branch got its change in another way, such as `git cherry-pick`.

        The watcher then closes the pull request.
        """
        if not self._conflicts.is_pull_empty(job.name, job.task):
            return MergerPassOutcome.NOTHING
        await self._pulls.record_merged_without_pull(job.name, job.task, job.target.tip)
        return MergerPassOutcome.CHANGED

    def _postpone_job(self, job: _PullDeliveryJob, postponed: _PostponedDelivery) -> MergerPassOutcome:
        self._postponed[job.name] = postponed
        if job.task.is_delivered:
            self._notes.warnings.raise_warning_once(postponed.why)
        else:
            self._notes.add_delay(postponed.why)
        return MergerPassOutcome.NOTHING

    # --- up to the check ----------------------------------------------------------------------------------------------

    async def _check_and_publish_pull(self, job: _PullDeliveryJob) -> MergerPassOutcome:
        name = job.name
        task = job.task
        if not (task.is_delivered or await self._repository.fetch_commit_if_missing(task.commit, task.branch)):
            raise RepositoryError(f"{self._repository.branch_location} lacks its commit {task.commit}")
        target, branch = await self._trials.read_base_and_task_branch(job.snapshot, job.target, name)
        job = replace(job, target=target)
        if name not in self._examined or self._examined[name][0] != job.content_fingerprint:
            if isinstance(pull := await self._finish_early_or_find_open_pull(job), MergerPassOutcome):
                return pull
            self._examined[name] = job.content_fingerprint, pull is not None
        has_request = self._examined[name][1]
        trial = await self._trials.trial_apply_submission(
            job.snapshot, target, branch, job.unmerged_dependencies, has_request=has_request
        )
        if not isinstance(trial, PullBranchTrial):
            return await self._send_back_or_postpone(job, trial)
        if trial.result.tree == trial.start.tree and not (has_request or job.unmerged_dependencies):
            is_pushed = await self._repository.has_ancestor(target.tip, task.commit)
            # Somebody has put the work on the target.
            approvals = await self._log.read_approvals()
            await self._approvals.flag_if_unapproved(name, task, trial.change, job.snapshot.rules, approvals)
            await self._log.record_merge(name, task, task.commit if is_pushed else target.tip)
            return MergerPassOutcome.CHANGED
        # The base stays the same meanwhile. Otherwise a slow check would never end in a busy repository.
        while (check := await self._checks.run_next_check_step(job.snapshot, trial)) is MergerPassOutcome.CHANGED:
            if (later := await self._reload_job_if_unchanged(job)) is None:
                return MergerPassOutcome.CHANGED
            job = later
        if isinstance(check, MergerPassOutcome):
            return check
        if isinstance(check, TaskFailure):
            return await self._send_back_or_postpone(job, check)
        del self._examined[name]
        for _ in range(
            OTHER_MACHINE_WAIT_SECONDS if check.machine != job.snapshot.machine and not task.is_delivered else 0
        ):
            await self._clock.sleep(1)
            if await self._reload_job_if_unchanged(job) is None:
                return MergerPassOutcome.CHANGED
        return await self._publish_pull(job, trial, check, has_request=has_request)

    async def _finish_early_or_find_open_pull(self, job: _PullDeliveryJob) -> ForgePull | MergerPassOutcome | None:
        """Finish the job if its submission needs no check, and return the outcome.

        A submission needs no check if its pull request already has it, or if it cannot be delivered. For any other
        submission, return the task's open pull request, or None if it needs a new one.
        """
        name = job.name
        task = job.task
        if isinstance(pull := await self._find_open_pull(job), MergerPassOutcome) or task.is_delivered:
            return pull
        is_unrecorded = pull and not task.open_pull_request and description.is_description_for_task(name, pull.text)
        if pull and is_unrecorded and pull.head and await self._repository.has_ancestor(pull.head, task.commit):
            # An earlier release has opened the pull request.
            return await self._record_delivery(job, pull, RecordDelivery(task.commit))
        conflict = await find_base_commits_dropped_conflict(self._repository, task, job.target)
        if conflict := conflict or await self._batches.find_discarded_work_conflict(
            job.snapshot, job.target, task.commit
        ):
            await self._log.reopen_task_for_conflict(name, task, conflict)
            return MergerPassOutcome.CHANGED
        return pull

    async def _find_open_pull(self, job: _PullDeliveryJob) -> ForgePull | MergerPassOutcome | None:
        """Return the open pull request for the task's submission, or None if a new pull request must be opened.

        If the task cannot get a pull request now, return the outcome of the merger's pass instead.
        """
        task = job.task
        if record := task.open_pull_request:
            with suppress(ForgeItemNotFound):
                if (pull := await self._forge.read_pull_request(record.number)).state == PullState.OPEN:
                    return pull
            return MergerPassOutcome.NOTHING  # the watcher reports what has become of it
        found = await self._forge.find_pull_request(format_task_branch_name(job.name), job.target.rules.base)
        if found is None or found.is_from_fork:
            return None
        if await is_unmerged_pull_from_stranger(self._forge, found):
            await close_pull_with_notice(self._forge, found, description.build_stranger_pull_notice())
            return None
        if found.state == PullState.OPEN:
            return found
        if task.pull_request and task.pull_request.number >= found.number:
            return None
        unrecorded = await find_unrecorded_delivery(self._repository, job.name, task, found)
        return await self._record_delivery(job, found, unrecorded) if unrecorded else None

    async def _send_back_or_postpone(self, job: _PullDeliveryJob, obstacle: DeliveryObstacle) -> MergerPassOutcome:
        """Send the task back to its agents, or postpone it if it has to wait for a dependency."""
        name = job.name
        task = job.task
        self._examined.pop(name, None)
        if why := delivery.explain_dependency_wait(name, obstacle, job.unmerged_dependencies):
            warning = Problem(ProblemCode.DEPENDENCY_UNMERGED, why, task=name)
            return self._postpone_job(job, _PostponedDelivery(warning, job.content_fingerprint, job.target.tip))
        assert not isinstance(obstacle, DependencyConflict), "no agent on this task can resolve that"
        if await self._reload_job_if_unchanged(job) is None:
            return MergerPassOutcome.CHANGED
        # People may have merged or closed it just now.
        if isinstance(await self._find_open_pull(job), MergerPassOutcome):
            return MergerPassOutcome.NOTHING
        if await self._conflicts.is_merged_via_dependent_pull(job.snapshot, name):  # the watcher finds that out
            return MergerPassOutcome.NOTHING
        if isinstance(obstacle, TaskFailure):
            await self._log.reopen_task_as_failed(name, task, obstacle.reason)
        else:
            report = await build_conflict_report(self._repository, job.snapshot, job.target, name, obstacle)
            await self._log.reopen_task_for_conflict(name, task, report)
        return MergerPassOutcome.CHANGED

    # --- after the check ----------------------------------------------------------------------------------------------

    async def _publish_pull(
        self, job: _PullDeliveryJob, trial: PullBranchTrial, check: Check, *, has_request: bool
    ) -> MergerPassOutcome:
        """Push the checked commits to the task's branch, open or update its pull request, and record the delivery on
        the board.

        The board is read again after the branch was read, so a slow merger never overwrites a later submission.
        """
        name = job.name
        task = job.task
        dependencies = job.unmerged_dependencies
        if await self._reload_job_if_unchanged(job) is None:
            return MergerPassOutcome.CHANGED
        if isinstance(pull := await self._find_open_pull(job), MergerPassOutcome):
            return pull
        if has_request != (pull is not None):
            return MergerPassOutcome.CHANGED
        landing = BatchItem(
            name, task, trial.result.tree, None if trial.change.after == task.commit else trial.change.after
        )
        evidence = await self._writer.build_review_and_check_summary(landing, check, job.target, trial.start.commit)
        written = await self._writer.write_final_commits(job.snapshot, job.target, trial, evidence)
        if (now := await self._reload_job_if_unchanged(job)) is None:  # hooks and signing may have taken minutes
            return MergerPassOutcome.CHANGED
        change = CommitChange(trial.start.commit, trial.result.commit)
        approvals = await self._log.read_approvals()
        if await self._approvals.return_to_review_if_unapproved(name, now.task, change, now.snapshot.rules, approvals):
            return MergerPassOutcome.CHANGED
        if pull and dependencies and not (pull.is_draft or get_pull_request_dependencies(task)):
            await self._forge.set_pull_draft_state(pull.number, is_draft=True)  # before it gets their commits
        try:
            if not await self._push_task_branch(job, trial, written.tip, pull):
                return MergerPassOutcome.CHANGED
        except PushContentRefused as refusal:
            return await self._send_back_or_postpone(job, TaskFailure(refusal.reason))
        except RemoteAccessRefused as refusal:
            why = build_push_refused_warning(
                name, format_task_branch_name(name), refusal.reason, is_rebuild=task.is_delivered
            )
            return self._postpone_job(
                job,
                _PostponedDelivery(
                    why, job.content_fingerprint, until=self._clock.monotonic() + DELIVERY_RETRY_SECONDS
                ),
            )
        # The receipt of a merge covers all commits that it brings, so it must not bring those of dependencies.
        merge = (
            None
            if trial.included
            else await self._writer.build_merge_with_receipt(landing, check, job.target, written.head)
        )
        rules, tasks = job.snapshot.board
        before = {each.task: tasks[each.task] for each in dependencies}
        brief = find_task_brief(name, tasks)
        goal = with_current_issue_url(tasks[brief], rules) if brief else None
        part = description.build_description_section(
            name, with_current_issue_url(task, rules), evidence, before, merge, written.head, goal
        )
        if pull is None:
            title = agent_texts.build_pull_title(task)
            base = job.target.rules.base
            pull = await self._forge.open_pull_request(
                format_task_branch_name(name), base, title, part, is_draft=bool(dependencies)
            )
        elif not await self._update_pull_description_and_draft_status(job, pull.number, part, written.head):
            return MergerPassOutcome.NOTHING
        content = PullContent(written.base, written.head, dependencies)
        progress = await self._record_delivery(job, pull, RecordDelivery(task.commit, content=content))
        if task.branch == format_rework_branch_name(name) and not task.is_delivered:
            with suppress(RepositoryError):  # the remote may allow nobody to delete branches
                await self._repository.move_branch_if_unchanged(task.branch, "", task.commit)
        return progress

    async def _push_task_branch(
        self, job: _PullDeliveryJob, trial: PullBranchTrial, commit: str, pull: ForgePull | None
    ) -> bool:
        """Push ``commit`` to the task's branch. Return False if somebody else has moved the branch meanwhile.

        If the push would discard commits, first save them on a separate branch.
        """
        name = job.name
        repository = self._repository
        old = trial.branch.tip or ""
        if commit == old:
            return True
        if not job.task.is_delivered:
            await repository.pull_commits.back_up_submission_on_remote(name, job.task.commit)
        rewrite = trial.update if isinstance(trial.update, RewritePullBranch) else None
        if rewrite and (rewrite.abandons or rewrite.folded):
            await repository.move_branch_if_unchanged(format_kept_branch_name(name, old), old, "")
        if not await repository.move_branch_if_unchanged(format_task_branch_name(name), commit, old):
            if (await repository.read_branch_tips(format_task_branch_name(name))).get(
                format_task_branch_name(name), ""
            ) == old:
                raise RepositoryError(
                    f"{format_task_branch_name(name)} is checked out in {repository.branch_location}, and cannot move"
                )
            return False
        if pull and rewrite and rewrite.folded:
            with suppress(TokenLacksPermission):
                notice = description.build_absorbed_commits_notice(rewrite.folded, format_kept_branch_name(name, old))
                await self._forge.comment_on_pull(pull.number, add_comment_marker(*notice))
        return True

    async def _update_pull_description_and_draft_status(
        self, job: _PullDeliveryJob, number: int, part: str, head: str
    ) -> bool:
        """Write the title, and ``part`` of the description, of pull request ``number``, which now has commit ``head``.

        End its draft status if it has no unmerged dependencies left.

        Return False if another merger is updating the pull request. Also return False if it was closed or merged,
        perhaps just before the push.
        """
        task = job.task
        pull = await self._forge.read_pull_request(number)
        if pull.state != PullState.OPEN:
            return False
        is_recorded = task.pull_request and task.pull_request.number == number
        # A draft that has not waited is a person's.
        has_waited = get_pull_request_dependencies(task) or description.has_dependencies_section(pull.text)
        if pull.is_draft and has_waited and not job.unmerged_dependencies:
            await self._forge.set_pull_draft_state(number, is_draft=False)
            pull = await self._forge.read_pull_request(number)  # that may have changed its title
        title = agent_texts.choose_pull_title(task, pull)
        text = description.replace_description_section(pull.text, part)
        if (title, text) != (pull.title, pull.text):
            await self._forge.edit_pull(number, title, text)
        if is_recorded and not (task.is_delivered or task.replies):  # the watcher posts replies, and this notice too
            notice = description.build_new_submission_notice(task, head, task.note)
            with suppress(TokenLacksPermission):  # the token may lack the right to comment
                comments = (await self._forge.read_pull_conversation(number)).comments
                if not any(
                    [
                        await self._forge.has_write_access(x.by)
                        for x in comments
                        if parse_comment_marker(x) == notice.marker
                    ]
                ):
                    if not await self._pulls.claim_right_to_post_comment(job.name, task, notice.marker):
                        return False
                    await self._forge.comment_on_pull(number, add_comment_marker(*notice))
        return True

    async def _record_delivery(
        self, job: _PullDeliveryJob, pull: ForgePull, record: RecordDelivery
    ) -> MergerPassOutcome:
        name = job.name
        task = job.task
        await self._request_first_review(job, pull)
        if task.delay:
            await self._log.record_task_delay(name, task, None)
        if await self._pulls.record_delivery(name, pull.number, pull.url, record) and pull.state == PullState.OPEN:
            waits = "is a draft" if record.content and record.content.dependencies else "waits to be merged"
            what = "is rebuilt" if task.is_delivered else waits
            self._notes.report_event(f"{name} {what} at {pull.url}")
        return MergerPassOutcome.CHANGED

    async def _request_first_review(self, job: _PullDeliveryJob, pull: ForgePull) -> None:
        """Ask the responsible collaborator for a review, if the pull request has just become ready for one."""
        record = job.task.pull_request
        was_ready = record and record.number == pull.number and not get_pull_request_dependencies(job.task)
        if was_ready or job.unmerged_dependencies or pull.state != PullState.OPEN:
            return
        try:
            if collaborator := await find_responsible_collaborator(self._forge, job.name, job.snapshot.board, pull):
                await self._forge.request_review(pull.number, collaborator)
        except ForgeError as error:  # the delivery must not depend on it
            self._notes.report_event(f"the request for a review of {pull.url} is not confirmed: {error}")

    async def _reload_job_if_unchanged(self, job: _PullDeliveryJob) -> _PullDeliveryJob | None:
        """Read the board again, and return ``job`` with the new snapshot.

        Return None if the job's inputs on the board have changed, or the project is on hold.
        """
        now = replace(job, snapshot=await self._log.read())
        if now.snapshot.board.hold or job.name not in now.snapshot.waiting:
            return None
        return now if now.content_fingerprint == job.content_fingerprint else None
