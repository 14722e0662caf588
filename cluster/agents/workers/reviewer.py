"""Implements the agent that reviews what other agents have submitted.

A review needs no claim, because a second opinion does no harm. But on one machine, no more agents review a submission
than the board wants verdicts. A review is stopped for the same reasons as an attempt, and also once its verdict is no
longer needed. A review sends no heartbeats, so the board learns of its usage only when it ends.
"""

import asyncio
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial

from cluster.agents.councils.seats import LocalCouncilMember
from cluster.agents.evidence.examiner import FailureCausedByWork, SetupDiagnosis
from cluster.agents.interfaces import AgentExecution, AgentIdentity, AgentJob, SetupFailed, SubmissionDiff, Workspace
from cluster.agents.policy.attempts import agent_requests, outcomes, supervision
from cluster.agents.policy.attempts.permissions import is_untrusted_task
from cluster.agents.policy.attempts.replies import ReviewerApproval, ReviewerRejection
from cluster.agents.policy.plans.new_projects import list_planned_files
from cluster.agents.policy.runs import AgentUnavailability, FinishedAgentRun
from cluster.agents.policy.scheduling.review_limits import ReviewRetryState
from cluster.agents.policy.submissions.interdiff import find_previously_approved_commit
from cluster.agents.steps import is_refused_by_guard
from cluster.agents.transcripts.files import build_transcript_name
from cluster.agents.workers import background, prompts, role_prompt
from cluster.agents.workers.attempt import (
    add_execution_results_to_report,
    record_attempt_without_state_change,
    sum_execution_usage,
)
from cluster.agents.workers.discussion import AttemptDiscussion
from cluster.agents.workers.pool import AgentTurnOutcome, LocalAgentPool, PoolAgent
from cluster.agents.workers.sleep import MachineSleepDetector
from cluster.agents.workers.status import AgentActivity
from cluster.agents.workers.supervisor import WorkStopped, await_unless_stopped
from cluster.common import text
from cluster.git.errors import RepositoryError
from swoosh.client import Accepted, Client, ClientError
from swoosh.client.tasks import BoardSnapshot, Ending, Report
from swoosh.regions.board.verdicts import APPROVE, REJECT
from swoosh.state import AttemptCause, AttemptOutcome, AttemptRole, BoardTask, TaskRules
from swoosh.subjects import SUBJECT_GUARD, mark_task


@dataclass(slots=True)
class _ReviewState:
    """Holds the state of one review of the submission for the task ``name``."""

    name: str
    task: BoardTask
    rules: TaskRules
    began_ms: int
    discussion: AttemptDiscussion
    executions: list[AgentExecution] = field(default_factory=list)
    approved: SubmissionDiff | None = None
    """Holds the diff of the task's earlier submission that passed its review, or None."""

    @property
    def submission_key(self) -> tuple[str, int]:
        """Return a key that distinguishes this submission from later ones for the same task."""
        return self.name, self.task.claims


class Reviewer(PoolAgent):
    """Reviews one submission after another, except for submissions to which this agent has contributed."""

    role = AttemptRole.REVIEW

    def __init__(
        self,
        identity: AgentIdentity,
        client: Client,
        project: str,
        pool: LocalAgentPool,
        member: LocalCouncilMember | None = None,
    ) -> None:
        super().__init__(identity, client, project, pool, member)
        self._own_work: set[tuple[str, int]] = set()
        """Submissions with commits that this agent made for another task."""

    def list_candidate_tasks(self, board: BoardSnapshot) -> list[str]:
        """Return the tasks whose submissions await this reviewer's verdict."""
        now = self.pool.clock.monotonic()
        names = self.pool.shared.get_available_work(board).list_reviewable_tasks(self.connection.principal)
        keys = [key for name in names if (key := (name, board.tasks[name].claims)) not in self._own_work]
        return [key[0] for key in keys if self._get_retry_state(key).due <= now]

    def _get_retry_state(self, key: tuple[str, int]) -> ReviewRetryState:
        return self.pool.retries.get(key, ReviewRetryState())

    def count_agents_needed(self, task: str, board: BoardSnapshot) -> int:
        """Return how many verdicts the submission of ``task`` still lacks.

        The result is at least 1, since a submission still needs a deciding verdict after the required approvals were
        lowered.
        """
        return max(1, board.rules.approvals - len(board.tasks[task].verdicts))

    async def attempt_task(self, task: str, board: BoardSnapshot) -> AgentTurnOutcome:
        """Review a submission, unless enough other agents are already reviewing it."""
        with self.pool.reserve(task, self.count_agents_needed(task, board)) as is_free:
            if not is_free:
                return AgentTurnOutcome.NOT_STARTED
            snapshot = await self.connection.read_snapshot()  # another reviewer may have just freed the place
            board = snapshot.board
            if task not in self.list_candidate_tasks(board) or supervision.find_run_blocker(
                snapshot, self.connection.now_ms
            ):
                return AgentTurnOutcome.NOT_STARTED
            discussion = AttemptDiscussion(self.pool.clock)
            review = _ReviewState(task, board.tasks[task], board.rules, self.connection.now_ms, discussion)
            try:
                return await self._perform_review(review)
            except asyncio.CancelledError:
                stopped = outcomes.build_interrupted_ending(AttemptCause.STOPPED, "the agent was stopped")
                with suppress(ClientError):
                    await self.await_with_stop_timeout(self._record_review(review, stopped))
                raise

    async def _perform_review(self, review: _ReviewState) -> AgentTurnOutcome:
        name = review.name
        task = review.task
        try:
            change = await self._load_submission_diff(review)
            if change is not None and self.identity.public_name in change.authors:
                self._own_work.add(review.submission_key)
                return AgentTurnOutcome.NOT_STARTED
            self.say(f"reviews {name}: {text.to_one_line(task.title)}")
            self.update_status(AgentActivity.REVIEWING, name, "prepares its workspace")
            review.approved = await self._load_approved_diff(review)
            board = self.connection.latest_snapshot.board
            find_stop_reason = partial(self._find_stop_reason, review)
            await review.discussion.read_unless_stopped(name, board, self.pool.find_forge, self.say, find_stop_reason)
            result = await self._review_or_diagnose_setup(review, change)
        except WorkStopped as stopped:
            if stopped.ending.cause == AttemptCause.STOPPED:
                return await self._finish_as_too_late(review, stopped.ending.reason)
            result = stopped.ending
        except (RepositoryError, OSError) as error:
            result = AgentUnavailability(AttemptCause.MACHINE, str(error))
        given = (await self.connection.read_board()).tasks[name].verdicts.get(self.connection.principal)
        if given is not None:  # the command has used `swoosh task approve` or `reject`
            return await self._finish_with_verdict(
                review, ReviewerRejection(given.reason) if given.verdict == REJECT else ReviewerApproval()
            )
        if isinstance(result, ReviewerApproval | ReviewerRejection):
            return await self._send_verdict(review, result)
        return await self._finish_without_verdict(
            review, self.record_run_and_decide_ending(name, review.began_ms, result)
        )

    async def _load_submission_diff(self, review: _ReviewState) -> SubmissionDiff | None:
        task = review.task
        if not task.commit:
            return None
        return await self.connection.call_with_retries(
            lambda: self.pool.repository.read_submission_diff(task.commit, task.branch, review.rules)
        )

    async def _load_approved_diff(self, review: _ReviewState) -> SubmissionDiff | None:
        """Return the diff of the task's previously approved submission.

        Return None if there is no such submission, or if this repository lacks its commit. The reviewer then gets the
        whole diff of the current submission.
        """
        if commit := find_previously_approved_commit(review.task):
            with suppress(RepositoryError):
                return await self.pool.repository.read_submission_diff(commit, "", review.rules)
        return None

    async def _review_or_diagnose_setup(
        self, review: _ReviewState, change: SubmissionDiff | None
    ) -> ReviewerApproval | ReviewerRejection | Ending | AgentUnavailability:
        """Review the submission. If its setup fails, blame the machine only if that also happens without the work."""
        try:
            return await self._run_review_and_read_verdict(review, change)
        except SetupFailed as error:
            if change is None or not review.rules.setup:
                raise
            failure = str(error)
        diagnosing = self.pool.examiner.diagnose_failed_setup(change.since, review.task.commit, review.rules)
        match await await_unless_stopped(self.pool.clock, diagnosing, partial(self._find_stop_reason, review)):
            case FailureCausedByWork(reason):
                return ReviewerRejection(reason)
            case SetupDiagnosis.FAILS_WITHOUT_WORK:
                return AgentUnavailability(AttemptCause.MACHINE, failure)
            case SetupDiagnosis.PASSES_NOW:
                with suppress(SetupFailed):
                    return await self._run_review_and_read_verdict(review, change)
            case SetupDiagnosis.UNKNOWN:
                pass
        return outcomes.build_failed_ending(failure)

    async def _run_review_and_read_verdict(
        self, review: _ReviewState, change: SubmissionDiff | None
    ) -> ReviewerApproval | ReviewerRejection | Ending | AgentUnavailability:
        """Run the review command on the submission, and interpret its result."""
        with MachineSleepDetector(self.pool.clock, self.connection.heartbeat_interval_seconds) as detector:
            run = await self._run_review_command(review, change, review.task.commit or None)
            slept = detector.has_slept
        is_doubtful = run.unavailable or (outcomes.has_failed_immediately(run) and text.sanitize_last_lines(run.reply))
        if change is not None and is_doubtful and not outcomes.replies_in_natural_language(run):
            without = await self._run_review_command(review, change, change.since, suffix=".without")
            is_same_error = outcomes.has_failed_immediately(without) and text.sanitize_last_lines(
                without.reply
            ) == text.sanitize_last_lines(run.reply)
            if is_same_error or (run.unavailable and without.unavailable):
                return outcomes.derive_agent_unavailability(run)  # it fails in the same way without the submission
        return outcomes.decide_reviewer_run_outcome(run, slept=slept)

    async def _run_review_command(
        self, review: _ReviewState, change: SubmissionDiff | None, commit: str | None, suffix: str = ""
    ) -> FinishedAgentRun:
        """Run the reviewer's command in a new workspace with the files of ``commit``."""
        opening = self.connection.call_with_retries(
            lambda: self.pool.repository.open_review(self.identity, review.name, commit, review.rules)
        )
        workspace = await await_unless_stopped(self.pool.clock, opening, partial(self._find_stop_reason, review))
        try:
            if stop := self._find_stop_reason(review):
                raise WorkStopped(stop)
            job = self._build_job(review, change, workspace, suffix)
            review.executions.append(self.pool.launcher.prepare_agent_run(job, workspace))
            return await await_unless_stopped(
                self.pool.clock, review.executions[-1].run(), partial(self._supervise_running_review, review)
            )
        finally:
            with suppress(RepositoryError):  # the next start of an agent tries again
                await workspace.remove()

    def _build_job(
        self, review: _ReviewState, change: SubmissionDiff | None, workspace: Workspace, log_suffix: str
    ) -> AgentJob:
        name = review.name
        task = review.task
        rules = review.rules
        board = self.connection.latest_snapshot.board
        discussion = review.discussion.build_prompt_for_run(name, board, workspace)
        untrusted = is_untrusted_task(task, board.tasks) or discussion.has_outside_material
        shell = self.pool.launcher.resolve_shell_access(rules.check, is_untrusted=untrusted)
        role = role_prompt.format_reviewer_role_paragraphs(self.member)
        goal = background.find_readable_goal(task, board)
        prompt = prompts.build_review_prompt(task, change, rules, shell, review.approved, role, goal, discussion)
        log = build_transcript_name(name, task.claims, self.identity.public_name) + log_suffix
        return AgentJob(
            self.role, self.identity, name, task.title, prompt.text, rules.check, log, prompt.attachments,
            is_untrusted=untrusted, acceptance=task.acceptance or None,
            planned_files=list_planned_files(board.tasks), discussion_files=discussion.files,
        )  # fmt: skip

    def _find_stop_reason(self, review: _ReviewState) -> supervision.StopRunOrder | None:
        connection = self.connection
        running = supervision.RunningAttempt(*review.submission_key, sum_execution_usage(review.executions))
        return supervision.decide_whether_to_stop_review(
            connection.latest_snapshot, running, connection.principal, connection.now_ms
        )

    def _supervise_running_review(self, review: _ReviewState) -> supervision.StopRunOrder | None:
        """Show what the reviewer's program is doing, and return an order to stop it, or None.

        Give the program's requests a default answer, since a review has no claim and therefore cannot ask a person.
        """
        execution = review.executions[-1]
        if request := execution.request:
            execution.answer(request.number, agent_requests.choose_unattended_answer(request))
        if self.pool.observe is not None:
            self.update_status(AgentActivity.REVIEWING, review.name, execution.activity)
        return self._find_stop_reason(review)

    async def _send_verdict(
        self, review: _ReviewState, verdict: ReviewerApproval | ReviewerRejection
    ) -> AgentTurnOutcome:
        name = review.name
        work = review.task.commit or review.task.evidence
        word = REJECT if isinstance(verdict, ReviewerRejection) else APPROVE
        seen = mark_task(review.task)
        outcome = await self.connection.propose_step_with_text(
            lambda why, key: self.connection.board.judge(name, work, word, why, seen=seen, idem_key=key), verdict.reason
        )
        if isinstance(outcome, Accepted):
            return await self._finish_with_verdict(review, verdict)
        if is_refused_by_guard(outcome, "verdict_awaited", SUBJECT_GUARD):
            return await self._finish_as_too_late(review, "somebody else decided first")
        return await self._finish_without_verdict(
            review, outcomes.build_failed_ending(f"its verdict was refused: {outcome}")
        )

    async def _finish_as_too_late(self, review: _ReviewState, why: str) -> AgentTurnOutcome:
        self.say(f"was too late for {review.name}: {why}")
        await self._record_review(review, Ending(AttemptOutcome.INTERRUPTED, why))
        return AgentTurnOutcome.SUBMITTED

    async def _finish_with_verdict(
        self, review: _ReviewState, verdict: ReviewerApproval | ReviewerRejection
    ) -> AgentTurnOutcome:
        word, why = (REJECT, f": {verdict.reason}") if isinstance(verdict, ReviewerRejection) else (APPROVE, "")
        self.say(f"{word}s {review.name}{why}")
        self.pool.retries.pop(review.submission_key, None)
        ending = Ending(AttemptOutcome.SUBMITTED, word)
        await self._record_review(review, self.record_run_and_decide_ending(review.name, review.began_ms, ending))
        return AgentTurnOutcome.SUBMITTED

    async def _finish_without_verdict(self, review: _ReviewState, ending: Ending) -> AgentTurnOutcome:
        retry = self._get_retry_state(review.submission_key)
        now = self.pool.clock.monotonic()
        self.pool.retries[review.submission_key] = retry.with_review_outcome(ending.outcome, review.rules, now)
        where = f" (all output: {review.executions[0].transcript})" if review.executions else ""
        self.say(f"has no verdict on {review.name}: {ending.reason}{where}")
        await self._record_review(review, ending)
        return AgentTurnOutcome.NOT_SUBMITTED

    async def _record_review(self, review: _ReviewState, ending: Ending) -> None:
        report = add_execution_results_to_report(
            review.executions, Report(review.task.claims, review.task.commit, wrote=False)
        )
        await record_attempt_without_state_change(
            self.connection, self.identity, review.name, self.role, review.began_ms, ending, report
        )
