"""An agent that does tasks: it claims one, runs its command in a workspace, and reports the outcome.

It sends heartbeats while it works. If it has lost the task all the same, because it was frozen or cut off, it stops the
command and puts the work on a branch of its own.
"""

from __future__ import annotations

import asyncio
from collections.abc import Coroutine
from contextlib import suppress
from typing import Any, NamedTuple, TypeVar

from cluster.agents.interfaces import Job, Refusal, RepositoryError, Saved, Submission
from cluster.agents.policy import outcomes, text
from cluster.agents.policy.outcomes import Circumstances, Finished
from cluster.agents.policy.replies import subject_in
from cluster.agents.policy.runs import Unavailability
from cluster.agents.runner import prompts
from cluster.agents.runner.attempt import Attempt, ClaimLost, NotAccepted
from cluster.agents.runner.pool import Agent, Result
from cluster.agents.runner.sleep import SleepDetector
from cluster.agents.runner.status import Activity
from cluster.runtime.clock import done_by
from cluster.runtime.together import end_all
from swoosh.client import ClientError
from swoosh.client.tasks import Ending, Seen
from swoosh.state import AttemptCause, AttemptOutcome, AttemptRole, TaskState

T = TypeVar("T")

_OUTCOMES: dict[str, str] = {
    AttemptOutcome.FAILED: "gives {task} back",
    AttemptOutcome.BLOCKED: "leaves {task} until other work is merged",
    AttemptOutcome.QUESTION: "has a question on {task}, for `swoosh task answer {task} ANSWER`",
    AttemptOutcome.UNAVAILABLE: "cannot work on {task}",
    AttemptOutcome.INTERRUPTED: "gives {task} back",
}


class _Submitted(NamedTuple):
    """A submission that is on its branch, and the agent's last words about it."""

    submission: Submission
    branch: str | None
    note: str


class Worker(Agent):
    """Does one task after the other."""

    role = AttemptRole.WORK

    def wanted(self, board: Seen) -> list[str]:
        """Claims that this agent still has from before a crash; else the tasks that should be claimed."""
        offers = self.pool.shared.offers(board)
        return offers.claimed_by(self.connection.principal) or offers.claimable

    async def take(self, task: str, board: Seen) -> Result:
        """Claim a task and do it."""
        parts = (self.identity, self.connection, self.pool.repository, task)
        try:
            if board.tasks[task].state == TaskState.CLAIMED:
                await Attempt(*parts, board).end(outcomes.interruption(AttemptCause.LEASE, "the agent was restarted"))
                return Result.NOT_STARTED
            attempt = await Attempt.claim(*parts)
        except ClaimLost:
            return Result.NOT_STARTED
        except NotAccepted as error:
            self.say(f"cannot take {task}: {error}")
            return Result.NOT_STARTED
        self.say(f"works on {task}: {text.one_line(attempt.task.title)}")
        self.show(Activity.WORKING, task, "prepares its workspace")
        with SleepDetector(self.pool.clock, self.connection.heartbeat_seconds) as detector:
            try:
                return await self._see_through(attempt, detector)
            except NotAccepted as error:
                await self._step_aside(attempt, error, slept=detector.slept)
                return Result.NOT_SUBMITTED
            except BaseException as error:
                await self._stop(attempt, error)
                raise
            finally:
                try:
                    await attempt.close()
                except RepositoryError as error:
                    self.say(f"could not delete its workspace: {error}")

    async def _see_through(self, attempt: Attempt, detector: SleepDetector) -> Result:
        """Do a claimed task, and tell the board how that ended."""
        task = attempt.name
        result = await self._with_heartbeats(attempt, self._work(attempt, detector))
        if isinstance(result, _Submitted):
            self.availability.ran(task, attempt.started_ms, succeeded=True)
            await attempt.submit(*result)
            held = "".join(f"; it needs your approval: {hold}" for hold in result.submission.holds[:1])
            self.say(f"has done {task}: {result.submission.size}{held}")
            return Result.SUBMITTED
        ending = self.settle(task, attempt.started_ms, result)
        await attempt.end(ending)
        where = f" (all output: {attempt.execution.transcript})" if attempt.execution else ""
        self.say(f"{_OUTCOMES[ending.outcome].format(task=task)}: {ending.reason}{where}")
        return Result.NOT_SUBMITTED

    async def _work(self, attempt: Attempt, detector: SleepDetector) -> _Submitted | Ending | Unavailability:
        """Run the command, and publish whatever comes of it."""
        try:
            return await self._run_and_inspect(attempt, detector)
        except (RepositoryError, OSError) as error:
            await self._save_and_publish(attempt)
            return Unavailability(AttemptCause.MACHINE, str(error))

    async def _run_and_inspect(self, attempt: Attempt, detector: SleepDetector) -> _Submitted | Ending | Unavailability:
        name, title, check = attempt.name, attempt.task.title, attempt.board.rules.check
        workspace, launcher = await attempt.open(), self.pool.launcher
        prompt = prompts.work(name, attempt.board, workspace.resumed, launcher.shell(self.role, check))
        job = Job(self.role, self.identity, name, title, prompt.text, check, f"{name}.{attempt.number}")
        attempt.execution = launcher.prepare(job, workspace)
        run = await self.execute(attempt.execution)
        self.show(Activity.WORKING, name, "hands in its work")
        saved = await attempt.save()
        assert saved is not None, "the workspace is open"
        changed = attempt.wrote or saved.rewritten
        about = Circumstances(name, await self.connection.read(), attempt.merges, changed, detector.slept)
        result = outcomes.of_work(run, about)
        if not isinstance(result, Finished):
            await attempt.publish(saved)
            return result
        inspected = await attempt.inspect(saved, subject_in(run.reply) or title)
        if isinstance(inspected, Refusal):
            await attempt.publish(saved)
            return outcomes.failure("\n".join(inspected.reasons))
        return _Submitted(inspected, await attempt.publish(saved, inspected), text.tail(run.reply))

    async def _with_heartbeats(self, attempt: Attempt, work: Coroutine[Any, Any, T]) -> T:
        """Send heartbeats until ``work`` is done. If one is refused, the work is stopped."""
        doing, clock = asyncio.ensure_future(work), self.pool.clock
        try:
            while not await done_by(clock, clock.monotonic() + self.connection.heartbeat_seconds, doing):
                await attempt.heartbeat(attempt.execution.activity if attempt.execution else "")
            return doing.result()
        finally:
            await end_all([doing])
            if not doing.cancelled():
                doing.exception()  # it may have been refused at the same time as the heartbeat

    # --- attempts that are cut short ----------------------------------------------------------------------------------

    async def _save(self, attempt: Attempt) -> Saved | None:
        try:
            return await attempt.save()
        except (RepositoryError, OSError) as error:
            self._leaves(attempt, error)
            return None

    async def _save_and_publish(self, attempt: Attempt) -> None:
        """Keep unfinished work on the task's branch if that is possible, and else in its workspace."""
        if saved := await self._save(attempt):
            try:
                await attempt.publish(saved)
            except (RepositoryError, OSError) as error:
                self._leaves(attempt, error)

    async def _step_aside(self, attempt: Attempt, why: NotAccepted, *, slept: bool) -> None:
        """End an attempt for which the board takes no more steps. Somebody else may have the task by now."""
        branch = None
        if saved := await self._save(attempt):
            try:
                branch = await attempt.publish_aside(saved)
            except (RepositoryError, OSError) as error:
                self._leaves(attempt, error)
        self.say(f"no longer has {attempt.name}: {why}" + (f"; its work is in {branch}" if branch else ""))
        if isinstance(why, ClaimLost):
            await attempt.report_late(slept=slept)
        else:  # the cluster refuses this agent, and would do so again at once
            refusal = Unavailability(AttemptCause.LOGIN, f"the cluster refuses the agent's steps: {why}")
            self.availability.begin_pause(refusal, attempt.started_ms, self.connection.now_ms)

    async def _stop(self, attempt: Attempt, cause: BaseException) -> None:
        """Save the work and give the task back, without waiting long. The task has done nothing wrong."""
        why = "the agent was stopped" if isinstance(cause, asyncio.CancelledError) else "the agent could not go on"
        saved = await self._save(attempt)

        async def give_back() -> None:
            with suppress(RepositoryError, OSError):  # the work stays in the workspace
                if saved:
                    await attempt.publish(saved)
            await attempt.end(outcomes.interruption(AttemptCause.STOPPED, why))
            self.say(f"gives {attempt.name} back: {why}")

        with suppress(NotAccepted, ClientError):
            await self.before_stopping(give_back())
        if saved and not attempt.is_published:
            with suppress(RepositoryError, OSError):
                await self.before_stopping(attempt.publish_aside(saved))
        if saved and not attempt.is_published:
            self._leaves(attempt, "it could not be put on a branch in time")

    def _leaves(self, attempt: Attempt, why: object) -> None:
        where = attempt.workspace.folder if attempt.workspace else "its workspace"
        self.say(f"leaves its work on {attempt.name} in {where}, where the next attempt finds it: {why}")
