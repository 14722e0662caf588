"""An agent that judges what others have submitted.

A review needs no claim, because a second opinion does no harm. But on one machine, no more agents review a submission
than the board wants verdicts. A review stops as an attempt does, and also once its verdict is no longer needed.
It sends no heartbeats, so the board learns of its usage at its end.
"""

from __future__ import annotations

import asyncio
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial

from cluster.agents.interfaces import AgentIdentity, AgentJob, Execution, RepositoryError, SubmissionDiff
from cluster.agents.policy import text
from cluster.agents.policy.attempts import agent_requests, outcomes, supervision
from cluster.agents.policy.attempts.permissions import is_untrusted
from cluster.agents.policy.attempts.replies import Approval, Rejection
from cluster.agents.policy.runs import Run, Unavailability
from cluster.agents.policy.scheduling.review_limits import Retry
from cluster.agents.policy.submissions.interdiff import approved_commit
from cluster.agents.runner import prompts
from cluster.agents.runner.attempt import record, report_of, usage_of
from cluster.agents.runner.pool import Agent, Pool, Result
from cluster.agents.runner.sleep import SleepDetector
from cluster.agents.runner.status import Activity
from cluster.agents.runner.supervisor import Stopped, supervise
from cluster.agents.steps import is_refused_by
from cluster.agents.transcripts.files import name_of
from swoosh.client import Accepted, Client, ClientError
from swoosh.client.tasks import Ending, Report, Seen
from swoosh.regions.board.verdicts import APPROVE, REJECT
from swoosh.state import AttemptCause, AttemptOutcome, AttemptRole, BoardTask, TaskRules


@dataclass(slots=True)
class _Review:
    """One review of the submission of the task ``name``."""

    name: str
    task: BoardTask
    rules: TaskRules
    began_ms: int
    in_words: bool
    """The command answers in words about this submission, so its exit code alone is no verdict."""
    executions: list[Execution] = field(default_factory=list)
    approved: SubmissionDiff | None = None
    """An earlier submission that has passed its review."""

    @property
    def key(self) -> tuple[str, int]:
        """Tells this submission from later ones for the same task."""
        return self.name, self.task.claims


class Reviewer(Agent):
    """Judges one submission after the other, but none of which it wrote a part."""

    role = AttemptRole.REVIEW

    def __init__(self, identity: AgentIdentity, client: Client, project: str, pool: Pool) -> None:
        super().__init__(identity, client, project, pool)
        self._own_work: set[tuple[str, int]] = set()
        """Submissions with commits that this agent made for another task."""

    def wanted(self, board: Seen) -> list[str]:
        """The submissions that await its verdict."""
        now, names = self.pool.clock.monotonic(), self.pool.shared.offers(board).reviewable(self.connection.principal)
        keys = [key for name in names if (key := (name, board.tasks[name].claims)) not in self._own_work]
        return [key[0] for key in keys if self._retry(key).due <= now]

    def _retry(self, key: tuple[str, int]) -> Retry:
        return self.pool.retries.get(key, Retry())

    def places(self, task: str, board: Seen) -> int:
        """How many verdicts are missing. If the rules were lowered, one verdict decides."""
        return max(1, board.rules.approvals - len(board.tasks[task].verdicts))

    async def take(self, task: str, board: Seen) -> Result:
        """Review a submission, unless enough others are at it."""
        with self.pool.reserve(task, self.places(task, board)) as is_free:
            if not is_free:
                return Result.NOT_STARTED
            snapshot = await self.connection.snapshot()  # another reviewer may have just freed the place
            board = snapshot.board
            if task not in self.wanted(board) or supervision.hold(snapshot, self.connection.now_ms):
                return Result.NOT_STARTED
            in_words = self._retry((task, board.tasks[task].claims)).in_words
            review = _Review(task, board.tasks[task], board.rules, self.connection.now_ms, in_words)
            try:
                return await self._review(review)
            except asyncio.CancelledError:
                stopped = outcomes.interruption(AttemptCause.STOPPED, "the agent was stopped")
                with suppress(ClientError):
                    await self.before_stopping(self._record(review, stopped))
                raise

    async def _review(self, review: _Review) -> Result:
        name, task = review.name, review.task
        try:
            change = await self._change(review)
            if change is not None and self.identity.public_name in change.authors:
                self._own_work.add(review.key)
                return Result.NOT_STARTED
            self.say(f"looks at {name}: {text.one_line(task.title)}")
            self.show(Activity.REVIEWING, name, "prepares its workspace")
            review.approved = await self._approved(review)
            result = await self._judge(review, change)
        except Stopped as stopped:
            if stopped.ending.cause == AttemptCause.STOPPED:
                return await self._too_late(review, stopped.ending.reason)
            result = stopped.ending
        except (RepositoryError, OSError) as error:
            result = Unavailability(AttemptCause.MACHINE, str(error))
        given = (await self.connection.read()).tasks[name].verdicts.get(self.connection.principal)
        if given is not None:  # the command has used `swoosh task approve` or `reject`
            return await self._decided(review, Rejection(given.reason) if given.verdict == REJECT else Approval())
        if isinstance(result, Approval | Rejection):
            return await self._send(review, result)
        return await self._no_verdict(review, self.settle(name, review.began_ms, result))

    async def _change(self, review: _Review) -> SubmissionDiff | None:
        task = review.task
        if not task.commit:
            return None
        return await self.connection.call(lambda: self.pool.repository.change(task.commit, task.branch, review.rules))

    async def _approved(self, review: _Review) -> SubmissionDiff | None:
        """If its commit is not in this repository, the reviewer gets the whole diff."""
        if commit := approved_commit(review.task):
            with suppress(RepositoryError):
                return await self.pool.repository.change(commit, "", review.rules)
        return None

    async def _judge(
        self, review: _Review, change: SubmissionDiff | None
    ) -> Approval | Rejection | Ending | Unavailability:
        """Have the command look at the submission."""
        with SleepDetector(self.pool.clock, self.connection.heartbeat_seconds) as detector:
            run = await self._run_command(review, change, review.task.commit or None)
            slept = detector.slept
        review.in_words |= outcomes.is_conversational(run)
        is_doubtful = run.unavailable or (outcomes.failed_at_once(run) and text.tail(run.reply))
        if change is not None and not review.in_words and is_doubtful:
            without = await self._run_command(review, change, change.since, suffix=".without")
            is_same_error = outcomes.failed_at_once(without) and text.tail(without.reply) == text.tail(run.reply)
            if is_same_error or (run.unavailable and without.unavailable):
                return outcomes.unexplained(run)  # it fails in the same way without the submission
        return outcomes.of_review(run, conversational=review.in_words, slept=slept)

    async def _run_command(
        self, review: _Review, change: SubmissionDiff | None, commit: str | None, suffix: str = ""
    ) -> Run:
        """Run the command in a new workspace with the files of ``commit``."""
        name, task, rules, launcher = review.name, review.task, review.rules, self.pool.launcher
        untrusted = is_untrusted(task, self.connection.latest.board.tasks)
        prompt = prompts.review(
            task, change, rules, launcher.shell(rules.check, is_untrusted=untrusted), review.approved
        )
        log = name_of(name, task.claims, self.identity.public_name) + suffix
        job = AgentJob(
            self.role, self.identity, name, task.title, prompt.text, rules.check, log, prompt.attachments,
            is_untrusted=untrusted, acceptance=task.acceptance or None,
        )  # fmt: skip
        opening = self.connection.call(lambda: self.pool.repository.open_review(self.identity, name, commit, rules))
        workspace = await supervise(self.pool.clock, opening, partial(self._why_stop, review))
        try:
            if stop := self._why_stop(review):
                raise Stopped(stop)
            review.executions.append(launcher.prepare(job, workspace))
            return await supervise(self.pool.clock, review.executions[-1].run(), partial(self._attend, review))
        finally:
            with suppress(RepositoryError):  # the next start of an agent tries again
                await workspace.remove()

    def _why_stop(self, review: _Review) -> supervision.Stop | None:
        connection = self.connection
        running = supervision.Running(*review.key, usage_of(review.executions))
        return supervision.for_review(connection.latest, running, connection.principal, connection.now_ms)

    def _attend(self, review: _Review) -> supervision.Stop | None:
        """Show what the program does, and return a reason to stop it. Without a claim, it cannot ask a person."""
        execution = review.executions[-1]
        if request := execution.request:
            execution.answer(request.number, agent_requests.unattended_answer(request))
        if self.pool.observe is not None:
            self.show(Activity.REVIEWING, review.name, execution.activity)
        return self._why_stop(review)

    async def _send(self, review: _Review, verdict: Approval | Rejection) -> Result:
        name, work = review.name, review.task.commit or review.task.evidence
        word, reason = (REJECT, verdict.reason) if isinstance(verdict, Rejection) else (APPROVE, "")
        outcome = await self.connection.step_with_text(
            lambda why, key: self.connection.board.judge(name, work, word, why, idem_key=key), reason
        )
        if isinstance(outcome, Accepted):
            return await self._decided(review, verdict)
        if is_refused_by(outcome, "verdict_awaited"):
            return await self._too_late(review, "somebody else decided first")
        return await self._no_verdict(review, outcomes.failure(f"its verdict was refused: {outcome}"))

    async def _too_late(self, review: _Review, why: str) -> Result:
        self.say(f"was too late for {review.name}: {why}")
        await self._record(review, Ending(AttemptOutcome.INTERRUPTED, why))
        return Result.SUBMITTED

    async def _decided(self, review: _Review, verdict: Approval | Rejection) -> Result:
        word, why = (REJECT, f": {verdict.reason}") if isinstance(verdict, Rejection) else (APPROVE, "")
        self.say(f"{word}s {review.name}{why}")
        self.pool.retries.pop(review.key, None)
        ending = Ending(AttemptOutcome.SUBMITTED, word)
        await self._record(review, self.settle(review.name, review.began_ms, ending))
        return Result.SUBMITTED

    async def _no_verdict(self, review: _Review, ending: Ending) -> Result:
        retry, now = self._retry(review.key), self.pool.clock.monotonic()
        self.pool.retries[review.key] = retry.after(ending.outcome, review.rules, now, in_words=review.in_words)
        where = f" (all output: {review.executions[0].transcript})" if review.executions else ""
        self.say(f"has no verdict on {review.name}: {ending.reason}{where}")
        await self._record(review, ending)
        return Result.NOT_SUBMITTED

    async def _record(self, review: _Review, ending: Ending) -> None:
        report = report_of(review.executions, Report(review.task.claims, review.task.commit, wrote=False))
        await record(self.connection, self.identity, review.name, self.role, review.began_ms, ending, report)
