"""An agent that does tasks: it claims one, runs its command in a workspace, and reports the outcome.

It sends heartbeats while it works, and follows the board: it passes on messages and answers, and stops the command for
a pause or a spent budget. A message that the running command does not take gets a follow-up run in the same workspace.
So does finished work that no longer merges, or that fails the check or its acceptance command.

If the agent has lost the task, because a person stopped it or because it was frozen or cut off, it stops the command
and puts the work on a branch of its own. For a goal, it plans instead: see planning.py.
"""

from __future__ import annotations

import asyncio
from collections.abc import Coroutine, Iterable
from contextlib import suppress
from functools import partial
from typing import Any, NamedTuple, TypeVar

from cluster.agents.evidence.examiner import ExaminationFailure
from cluster.agents.git.remote import ContentRefused
from cluster.agents.interfaces import (
    NO_CHANGE,
    AgentJob,
    GateRefusal,
    MergeMissing,
    RepositoryError,
    SavedWork,
    Submission,
    UnusableDependencies,
)
from cluster.agents.policy import text
from cluster.agents.policy.attempts import outcomes, supervision
from cluster.agents.policy.attempts.outcomes import Circumstances, Finished
from cluster.agents.policy.attempts.permissions import is_untrusted
from cluster.agents.policy.attempts.replies import UNCHANGED, subject_in
from cluster.agents.policy.attempts.summaries import summary_after
from cluster.agents.policy.attempts.supervision import Answer, Lost, Stop, Tell
from cluster.agents.policy.runs import Run, Unavailability
from cluster.agents.policy.scheduling.routing import worker_pool
from cluster.agents.policy.submissions import findings
from cluster.agents.runner import prompts
from cluster.agents.runner.attempt import Attempt, ClaimLost, MessageUnread, NotAccepted
from cluster.agents.runner.planning import Faulty, Planning, ProposalRefused
from cluster.agents.runner.pool import Agent, Result
from cluster.agents.runner.sleep import SleepDetector
from cluster.agents.runner.status import Activity
from cluster.agents.runner.supervisor import LOOK_SECONDS, Stopped, in_background, supervise
from cluster.agents.transcripts.files import name_of
from cluster.runtime.clock import done_by
from swoosh.client import ClientError
from swoosh.client.tasks import Ending, Seen
from swoosh.state import AttemptCause, AttemptOutcome, AttemptRole, FindingKind, TaskState

HEARTBEAT_SECONDS_MIN = 1.0
"""Early heartbeats are at least so far apart."""
CONFLICTS_MAX = 3
"""How often one attempt resolves conflicts. After that it submits, and the merge queue's own bounds apply."""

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
    evidence: str = ""


class _SentBack(NamedTuple):
    """Why finished work goes back to its session."""

    problem: str
    is_conflict: bool = False


def _follow_up(attempt: Attempt, before: Ending | _SentBack | None) -> prompts.FollowUp:
    if isinstance(before, _SentBack):
        return prompts.FollowUp(attempt.messages, None, before.problem, before.is_conflict, attempt.summary)
    return prompts.FollowUp(attempt.messages, before, summary=attempt.summary)


class Worker(Agent):
    """Does one task after the other."""

    role = AttemptRole.WORK

    def wanted(self, board: Seen) -> Iterable[str]:
        """Claims that this agent still has from before a crash; else the tasks that its pool should claim."""
        offers = self.pool.shared.offers(board)
        if only := self.pool.options.only_goal:
            return [name for name in (*offers.claimed_by(self.connection.principal), *board.ready) if name == only.name]
        if claimed := offers.claimed_by(self.connection.principal):
            return claimed
        pool, size = self.pool, self.pool.size[self.role]
        own = worker_pool(pool.options.labels, self.identity.kind, size)
        names = offers.for_pool(own, pool.shared.unclaimed(board))
        return names if pool.options.once else offers.without_waiting(names, own, max(1, size - pool.busy[self.role]))

    def idle_seconds(self, board: Seen) -> float:
        """It waits for an upcoming task only as long as that is worth it."""
        until_ms = self.pool.shared.offers(board).waits_until_ms
        return super().idle_seconds(board) if until_ms is None else (until_ms - self.connection.now_ms + 1) / 1000

    async def take(self, task: str, board: Seen) -> Result:
        """Claim a task and do it."""
        parts, began_ms = (self.identity, self.connection, self.pool.repository, task), self.connection.now_ms
        try:
            if board.tasks[task].state == TaskState.CLAIMED:
                await Attempt(*parts, board).end(outcomes.interruption(AttemptCause.LEASE, "the agent was restarted"))
                return Result.NOT_STARTED
            attempt = await (Planning if board.tasks[task].goal else Attempt).claim(*parts)
        except ClaimLost:
            return Result.NOT_STARTED
        except NotAccepted as error:
            self.say(f"cannot take {task}: {error}")
            self._cool_down_after(error, began_ms)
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
                if why := attempt.why_not_pushed:
                    self.say(f"keeps its work on {task}: {why}")
                try:
                    await attempt.close()
                except RepositoryError as error:
                    self.say(f"could not delete its workspace: {error}")

    async def _see_through(self, attempt: Attempt, detector: SleepDetector) -> Result:
        """Do a claimed task, and tell the board how that ended."""
        task = attempt.name
        while isinstance(result := await self._with_heartbeats(attempt, self._work(attempt, detector)), _Submitted):
            self.availability.ran(task, attempt.started_ms, succeeded=True)
            try:
                await attempt.submit(*result)
            except (MessageUnread, ProposalRefused):
                await self.connection.read()  # the follow-up must know what has changed
                continue
            held = "".join(f"; it needs your approval: {hold}" for hold in result.submission.holds[:1])
            self.say(f"has done {task}: {result.submission.size}{held}")
            for each in result.submission.evidence.findings:
                if findings.weight(each) >= findings.READ_FIRST or each.kind == FindingKind.DENIED_COMMANDS:
                    self.say(f"has a finding about {task}: {findings.sentence(each, 3)}")
            return Result.SUBMITTED
        ending = self.settle(task, attempt.started_ms, result)
        await attempt.end(ending)
        where = f" (all output: {attempt.executions[0].transcript})" if attempt.executions else ""
        self.say(f"{_OUTCOMES[ending.outcome].format(task=task)}: {ending.reason}{where}")
        return Result.NOT_SUBMITTED

    async def _work(self, attempt: Attempt, detector: SleepDetector) -> _Submitted | Ending | Unavailability:
        """Run the command, and publish whatever comes of it."""
        try:
            if isinstance(attempt, Planning):
                return await self._plan(attempt, detector)
            return await self._run_and_inspect(attempt, detector)
        except Stopped as stopped:
            self.show(Activity.WORKING, attempt.name, "saves its work")
            await self._save_and_publish(attempt)
            return stopped.ending
        except UnusableDependencies as error:
            return attempt.blocked_by(error)
        except MergeMissing as error:
            return outcomes.question(str(error))
        except (RepositoryError, OSError) as error:
            await self._save_and_publish(attempt)
            return Unavailability(AttemptCause.MACHINE, str(error))

    async def _run_and_inspect(self, attempt: Attempt, detector: SleepDetector) -> _Submitted | Ending | Unavailability:
        if attempt.workspace is None:
            await supervise(self.pool.clock, attempt.open(), partial(self._why_stop, attempt))
        before: Ending | _SentBack | None = None
        while True:
            run = await self._run_command(attempt, before)
            self.show(Activity.WORKING, attempt.name, "hands in its work")
            saved = await attempt.save()
            assert saved is not None, "the workspace is open"
            changed, is_follow_up = attempt.wrote or saved.rewritten, len(attempt.executions) > 1
            board = await self.connection.read()
            about = Circumstances(attempt.name, board, attempt.merges, changed, detector.slept, is_follow_up)
            result = outcomes.of_work(run, about)
            if self._needs_follow_up(attempt, result):
                before = result if isinstance(result, Ending) else None
            elif not isinstance(result, Finished):
                await attempt.publish(saved)
                if isinstance(result, Ending) and result.outcome in (AttemptOutcome.FAILED, AttemptOutcome.BLOCKED):
                    return result._replace(reason=attempt.explained(result.reason, saved))
                return result
            elif isinstance(handed_in := await self._hand_in(attempt, saved), _SentBack):
                self.say(f"goes on with {attempt.name}: {handed_in.problem.splitlines()[0].removesuffix(':')}")
                before = handed_in
            else:
                return handed_in

    async def _hand_in(self, attempt: Attempt, saved: SavedWork) -> _Submitted | _SentBack | Ending:
        """Take finished work through the steps that need no model: lock files, gate, trial merge, and tests."""
        completing = attempt.with_dependencies(saved)
        completed = await supervise(self.pool.clock, completing, partial(self._check_claim, attempt))
        if isinstance(completed, GateRefusal):
            return await self._send_back(attempt, saved, "\n".join(completed.reasons))
        saved = completed
        is_unchanged = not (attempt.wrote or saved.rewritten) and saved.snapshot == saved.base
        inspected = NO_CHANGE if is_unchanged else await attempt.inspect(saved, attempt.subject)
        if isinstance(inspected, GateRefusal):
            await attempt.publish(saved)
            return outcomes.failure("\n".join(inspected.reasons))
        examiner = self.pool.examiner
        may_resolve = len(attempt.earlier_bases) < CONFLICTS_MAX and self._may_run_again(attempt)
        if may_resolve and await examiner.find_conflicts(attempt.work(saved, inspected)):
            return await self._move_to_target(attempt, saved)
        self.show(Activity.WORKING, attempt.name, "tests its work")
        if examiner.will_run_check(attempt.work(saved, inspected)):
            self.say(f"tests its work on {attempt.name}")
        testing = attempt.test(examiner, saved, inspected)
        tested = await supervise(self.pool.clock, testing, partial(self._check_claim, attempt))
        if isinstance(tested, ExaminationFailure):
            return await self._send_back(attempt, saved, attempt.explained(tested.reason, saved, inspected))
        if is_unchanged:
            return _Submitted(tested, await attempt.publish(saved), attempt.summary, UNCHANGED + saved.base)
        try:
            return _Submitted(tested, await attempt.publish(saved, tested), attempt.summary)
        except ContentRefused as error:
            return await self._send_back(attempt, saved, error.reason)

    async def _move_to_target(self, attempt: Attempt, saved: SavedWork) -> _Submitted | _SentBack | Ending:
        """Put work that no longer merges on top of the target. The agent resolves whatever conflicts are left."""
        workspace = await attempt.reopen(saved)
        if workspace.resumed and workspace.resumed.conflicts:
            files = text.named_files(workspace.resumed.conflicts)
            return _SentBack(f"the work conflicts with what was merged meanwhile, in {files}", is_conflict=True)
        moved = await attempt.save()
        assert moved is not None, "the workspace is open"
        return await self._hand_in(attempt, moved)

    async def _send_back(self, attempt: Attempt, saved: SavedWork, reason: str) -> _SentBack | Ending:
        """Count a try. The same session gets the next one if it can, and otherwise the attempt has failed."""
        if self._may_run_again(attempt) and await attempt.count_failed_try(reason):
            return _SentBack(reason)
        await attempt.publish(saved)
        return outcomes.failure(reason)

    async def _plan(self, attempt: Planning, detector: SleepDetector) -> _Submitted | Ending | Unavailability:
        """Run the command for a goal, until its proposal is valid or the attempt has another outcome."""
        if attempt.workspace is None:
            only = self.pool.options.only_goal
            attempt.commit = only.commit if only else None
            await supervise(self.pool.clock, attempt.open(), partial(self._why_stop, attempt))
        before: Ending | None = None
        while not (failure := attempt.failure):
            run = await self._run_command(attempt, before)
            result = await attempt.examine(run, slept=detector.slept)
            if isinstance(result, Submission):
                return _Submitted(result, None, attempt.summary)
            if isinstance(result, Faulty):
                self.say(f"has a plan for {attempt.name} that is not valid: {result.summary}")
            elif not self._needs_follow_up(attempt, result):
                return result
            before = result if isinstance(result, Ending) else None
        return failure

    async def _run_command(self, attempt: Attempt, before: Ending | _SentBack | None) -> Run:
        """Run the command once. ``before`` is what came of the run before this one, unless that finished the task."""
        if stop := self._why_stop(attempt) or supervision.why_no_follow_up(len(attempt.executions)):
            raise Stopped(stop)
        name, workspace, launcher = attempt.name, attempt.workspace, self.pool.launcher
        assert workspace is not None, "the workspace is open"
        board, check = self.connection.latest.board, attempt.board.rules.check
        follow_up = _follow_up(attempt, before) if attempt.executions else None
        untrusted = is_untrusted(attempt.task, board.tasks)
        shell = launcher.shell(check, is_untrusted=untrusted)
        if isinstance(attempt, Planning):
            prompt, plan_file = attempt.prompt(shell, follow_up), attempt.file
        else:
            prompt, plan_file = prompts.work(name, board, workspace.resumed, shell, follow_up).text, None
        log, title = name_of(name, attempt.number), attempt.task.title
        job = AgentJob(
            self.role, self.identity, name, title, prompt, check, log, is_follow_up=bool(follow_up),
            plan_file=plan_file, is_untrusted=untrusted, acceptance=attempt.task.acceptance or None,
        )  # fmt: skip
        execution = launcher.prepare(job, workspace)
        attempt.executions.append(execution)
        attempt.messages = board.tasks[name].messages_sent
        run = await supervise(self.pool.clock, execution.run(), partial(self._attend, attempt))
        only_resolved = prompts.only_resolves(board.tasks[name], workspace.resumed, follow_up)
        attempt.summary = summary_after(run, attempt.summary, board.rules, only_resolved=only_resolved)
        if not (only_resolved and follow_up):
            attempt.subject = subject_in(run.reply) or attempt.subject
        attempt.denied += run.denied
        return run

    # --- following the board ------------------------------------------------------------------------------------------

    def _orders(self, attempt: Attempt) -> Stop | Answer | Tell | None:
        """What the attempt must do, by the board as it was last read. Raises ``ClaimLost`` if it has lost its task."""
        orders = supervision.for_attempt(self.connection.latest, attempt.running, self.connection.now_ms)
        if isinstance(orders, Lost):
            raise ClaimLost.because(orders.reason)
        return orders

    def _why_stop(self, attempt: Attempt) -> Stop | None:
        orders = self._orders(attempt)
        return orders if isinstance(orders, Stop) else None

    def _check_claim(self, attempt: Attempt) -> None:
        """Raises ``ClaimLost``. A pause or a spent budget does not stop tests, which need no model."""
        self._orders(attempt)

    def _may_run_again(self, attempt: Attempt) -> bool:
        return not (self._why_stop(attempt) or supervision.why_no_follow_up(len(attempt.executions)))

    def _attend(self, attempt: Attempt) -> Stop | None:
        """Pass on what the board has for the running program, and show what it does. Returns a reason to stop it."""
        execution, orders = attempt.executions[-1], self._orders(attempt)
        if isinstance(orders, Answer):
            attempt.requests.answer(orders.answer)
        elif isinstance(orders, Tell) and execution.tell("\n\n".join(each.text for each in orders.messages)):
            attempt.messages = orders.messages[-1].number
        if request := execution.request:
            self.show(Activity.WAITING, attempt.name, f"waits for you: {text.head(request.text, text.LINE_CHARS)}")
        elif self.pool.observe is not None:
            self.show(Activity.WORKING, attempt.name, execution.activity)
        return orders if isinstance(orders, Stop) else None

    def _needs_follow_up(self, attempt: Attempt, result: Finished | Ending | Unavailability) -> bool:
        """Whether the run has missed a message that could change its result. Finished work never goes in without it."""
        if not supervision.unread(self.connection.latest.board.tasks[attempt.name], attempt.messages):
            return False
        if isinstance(result, Ending):
            return supervision.may_be_answered(result) and not self._why_stop(attempt)
        return isinstance(result, Finished)

    async def _with_heartbeats(self, attempt: Attempt, work: Coroutine[Any, Any, T]) -> T:
        """Send heartbeats and the program's requests until ``work`` is done. A refused heartbeat stops the work."""
        clock, regular = self.pool.clock, self.connection.heartbeat_seconds
        last = clock.monotonic()
        async with in_background(work) as doing:
            while not await done_by(clock, min(clock.monotonic() + LOOK_SECONDS, last + regular), doing):
                execution, now = attempt.executions[-1] if attempt.executions else None, clock.monotonic()
                if now >= last + regular or (now >= last + HEARTBEAT_SECONDS_MIN and attempt.has_news):
                    await attempt.heartbeat(execution.activity if execution else "")
                    last = clock.monotonic()
                if execution is not None:
                    await attempt.requests.publish(execution)
            return doing.result()

    # --- attempts that are cut short ----------------------------------------------------------------------------------

    async def _save(self, attempt: Attempt) -> SavedWork | None:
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
        else:
            self._cool_down_after(why, attempt.started_ms)

    def _cool_down_after(self, refusal: NotAccepted, began_ms: int) -> None:
        """The cluster refuses this agent, and would do so again at once. That needs a person, as a login does."""
        why = Unavailability(AttemptCause.LOGIN, f"the cluster refuses the agent's steps: {refusal}")
        self.availability.cool_down(why, began_ms, self.connection.now_ms)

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

        is_lost = False
        with suppress(NotAccepted, ClientError):
            try:
                await self.before_stopping(give_back())
            except ClaimLost:
                is_lost = True
        if saved and not attempt.is_published:
            with suppress(RepositoryError, OSError):
                await self.before_stopping(attempt.publish_aside(saved))
        if saved and not attempt.is_published:
            self._leaves(attempt, "it could not be put on a branch in time")
        if is_lost:
            with suppress(ClientError):
                await self.before_stopping(attempt.report_late(slept=False))

    def _leaves(self, attempt: Attempt, why: object) -> None:
        where = attempt.workspace.folder if attempt.workspace else "its workspace"
        self.say(f"leaves its work on {attempt.name} in {where}, where the next attempt finds it: {why}")
