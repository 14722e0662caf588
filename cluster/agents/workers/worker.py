"""Implements the agent that works on tasks: it claims a task, runs its command in a workspace, and reports the outcome.

The worker sends heartbeats while it works, and follows the board: it passes on messages and answers, and stops the
command for a pause or a spent budget. A message that the running command does not accept gets a follow-up run in the
same workspace. Finished work that no longer merges, or that fails the check or its acceptance command, gets a follow-up
run too.

If the worker has lost its task, because a person stopped the task or because the worker was frozen or cut off, it stops
the command and puts the work on a separate branch. For a goal, the worker plans instead: see planning.py.
"""

import asyncio
from collections.abc import Awaitable, Callable, Coroutine, Iterable
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Any, NamedTuple

from cluster.agents.evidence.examiner import FailureCausedByWork
from cluster.agents.git.remote import PushContentRefused
from cluster.agents.interfaces import (
    NO_CHANGE_SUBMISSION,
    AgentJob,
    DependencyMergeMissing,
    GateRefusal,
    SavedWork,
    SetupInterrupted,
    Submission,
    UnusableDependencies,
)
from cluster.agents.policy.attempts import outcomes, supervision
from cluster.agents.policy.attempts.outcomes import AttemptCircumstances, ReadyForSubmissionGate
from cluster.agents.policy.attempts.permissions import is_untrusted_task
from cluster.agents.policy.attempts.replies import UNCHANGED_EVIDENCE_PREFIX, parse_commit_subject
from cluster.agents.policy.attempts.summaries import choose_task_summary
from cluster.agents.policy.attempts.supervision import AttemptClaimLost, ForwardAnswer, ForwardMessages, StopRunOrder
from cluster.agents.policy.merging.forgotten_merges import TaskMerge
from cluster.agents.policy.plans.new_projects import list_planned_files
from cluster.agents.policy.runs import AgentUnavailability, FinishedAgentRun
from cluster.agents.policy.scheduling.routing import build_local_worker_pool
from cluster.agents.policy.submissions import findings
from cluster.agents.transcripts.files import build_transcript_name
from cluster.agents.workers import prompts, role_prompt
from cluster.agents.workers.attempt import ClaimLost, StepNotAccepted, TaskAttempt, UnreadMessageError
from cluster.agents.workers.brief_attempts import choose_attempt_type
from cluster.agents.workers.discussion_prompt import NO_DISCUSSION
from cluster.agents.workers.planning import GoalAttempt, InvalidProposal, ProposalRefused
from cluster.agents.workers.pool import AgentTurnOutcome, PoolAgent
from cluster.agents.workers.pull_request_prompt import read_template
from cluster.agents.workers.sleep import MachineSleepDetector
from cluster.agents.workers.status import AgentActivity
from cluster.agents.workers.supervisor import (
    SUPERVISION_POLL_SECONDS,
    WorkStopped,
    await_unless_stopped,
    run_in_background,
)
from cluster.common import text
from cluster.git.errors import RepositoryError
from cluster.runtime.clock import wait_for_future_or_deadline
from swoosh.client import ClientError
from swoosh.client.tasks import BoardSnapshot, Ending
from swoosh.state import AttemptCause, AttemptOutcome, AttemptRole, FindingKind, TaskState

HEARTBEAT_SECONDS_MIN = 1.0
"""Heartbeats that are sent ahead of their regular time are at least this many seconds apart."""
CONFLICT_RESOLUTIONS_MAX = 3
"""An agent resolves merge conflicts at most this many times within one attempt.

If the work conflicts again, it is submitted anyway, and the merge queue's own limits apply.
"""
PACKAGE_MANAGER_PAUSES = (2.0, 15.0, 60.0, 120.0, 300.0)
"""If a package manager fails on finished work that is not known to be the cause, it runs again after each of these
pauses, in seconds. Then the task waits for a person, since another run of the agent would not help.
"""


_OUTCOME_MESSAGES: dict[str, str] = {
    AttemptOutcome.FAILED: "gives {task} back",
    AttemptOutcome.BLOCKED: "leaves {task} until other work is merged",
    AttemptOutcome.QUESTION: "has a question on {task}, for `swoosh task answer {task} ANSWER`",
    AttemptOutcome.UNAVAILABLE: "cannot work on {task}",
    AttemptOutcome.INTERRUPTED: "gives {task} back",
}


class _PublishedSubmission(NamedTuple):
    """Holds a submission that is on its branch, and the agent's summary of it."""

    submission: Submission
    branch: str | None
    note: str
    evidence: str = ""


class _ReworkRequest(NamedTuple):
    """Says why an agent's finished work is sent back to the agent for another run within the same attempt."""

    problem: str
    is_conflict: bool = False


class _PackageManagerKeepsFailing(Exception):
    """Signals that finished work cannot be submitted before a person has looked at a package manager's error."""


def _build_follow_up(attempt: TaskAttempt, before: Ending | _ReworkRequest | None) -> prompts.FollowUpRun:
    if isinstance(before, _ReworkRequest):
        return prompts.FollowUpRun(attempt.messages, None, before.problem, before.is_conflict, attempt.summary)
    return prompts.FollowUpRun(attempt.messages, before, summary=attempt.summary)


def _resubmit_merged_work(merge: TaskMerge) -> _PublishedSubmission:
    commit = merge.commit.id[: text.SHORT_COMMIT_DIGITS]
    submission = Submission(merge.commit.parents[-1], f"the work that {commit} has already merged", base=merge.base)
    note = f"This work is already merged as {commit}, but the cluster has lost its records of that. No agent has run."
    return _PublishedSubmission(submission, None, note)


class Worker(PoolAgent):
    """Works on one task after another."""

    role = AttemptRole.WORK

    def list_candidate_tasks(self, board: BoardSnapshot) -> Iterable[str]:
        """Return the tasks that this worker could take, best first.

        If the worker still holds claims from before a crash, return only those tasks.
        """
        pool = self.pool
        size = self.pool.size[self.role]
        principal = self.connection.principal
        offers = pool.shared.get_available_work(board)
        claimed = offers.list_claimed_tasks(principal)
        if self.member:  # its other workers have claims with the same key
            claimed = [name for name in claimed if not pool.shared.is_task_chosen_by_same_key(self, name)]
        if only := pool.options.only_goal:
            return [name for name in (*claimed, *board.ready) if name == only.name]
        if claimed:
            return claimed
        own = build_local_worker_pool(self.labels, self.identity.kind, size)
        names = offers.iter_tasks_for_pool(own, pool.shared.list_chosen_open_tasks(board), principal=principal)
        return (
            names
            if pool.options.once
            else offers.reserve_workers_for_upcoming_tasks(names, own, max(1, size - pool.busy[self.role]))
        )

    def compute_idle_timeout(self, board: BoardSnapshot) -> float:
        """Return for how many seconds this worker may stay idle before it looks for work again.

        If it stays free for a task that is about to become ready, wake it when that task is no longer worth waiting
        for.
        """
        until_ms = self.pool.shared.get_available_work(board).next_recheck_time_ms
        return (
            super().compute_idle_timeout(board) if until_ms is None else (until_ms - self.connection.now_ms + 1) / 1000
        )

    async def attempt_task(self, task: str, board: BoardSnapshot) -> AgentTurnOutcome:
        """Claim a task and work on it."""
        parts = (self.identity, self.connection, self.pool.repository, task)
        began_ms = self.connection.now_ms
        try:
            if board.tasks[task].state == TaskState.CLAIMED:
                await TaskAttempt(*parts, board).return_task_to_board(
                    outcomes.build_interrupted_ending(AttemptCause.LEASE, "the agent was restarted")
                )
                return AgentTurnOutcome.NOT_STARTED
            attempt = await choose_attempt_type(board.tasks[task]).claim_and_start(*parts)
        except ClaimLost:
            return AgentTurnOutcome.NOT_STARTED
        except StepNotAccepted as error:
            self.say(f"cannot take {task}: {error}")
            self._cool_down_after_refusal(error, began_ms)
            return AgentTurnOutcome.NOT_STARTED
        self.say(f"works on {task}: {text.to_one_line(attempt.task.title)}")
        self.update_status(AgentActivity.WORKING, task, "prepares its workspace")
        with MachineSleepDetector(self.pool.clock, self.connection.heartbeat_interval_seconds) as detector:
            try:
                return await self._run_and_report_attempt(attempt, detector)
            except StepNotAccepted as error:
                await self._abandon_attempt(attempt, error, slept=detector.has_slept)
                return AgentTurnOutcome.NOT_SUBMITTED
            except BaseException as error:
                await self._interrupt_attempt(attempt, error)
                raise
            finally:
                if why := attempt.unpushed_reason:
                    self.say(f"keeps its work on {task}: {why}")
                try:
                    await attempt.delete_workspace_if_published()
                except RepositoryError as error:
                    self.say(f"could not delete its workspace: {error}")

    async def _run_and_report_attempt(self, attempt: TaskAttempt, detector: MachineSleepDetector) -> AgentTurnOutcome:
        """Work on a claimed task, and report the outcome to the board."""
        task = attempt.name
        while isinstance(
            result := await self._run_with_heartbeats(attempt, self._run_agent_and_publish_work(attempt, detector)),
            _PublishedSubmission,
        ):
            self.availability.record_available_run(task, attempt.started_ms, succeeded=True)
            try:
                await attempt.submit(*result)
            except UnreadMessageError, ProposalRefused:
                await self.connection.read_board()  # the follow-up must know what has changed
                continue
            approval_note = "".join(
                f"; it needs your approval: {each}" for each in result.submission.approval_requirements[:1]
            )
            self.say(f"has submitted {task}: {result.submission.size}{approval_note}")
            for each in result.submission.evidence.findings:
                if (
                    findings.get_finding_weight(each) >= findings.SERIOUS_FINDING_WEIGHT
                    or each.kind == FindingKind.DENIED_COMMANDS
                ):
                    self.say(f"has a finding about {task}: {findings.format_finding(each, 3)}")
            return AgentTurnOutcome.SUBMITTED
        ending = self.record_run_and_decide_ending(task, attempt.started_ms, result)
        await attempt.return_task_to_board(ending)
        where = f" (all output: {attempt.executions[0].transcript})" if attempt.executions else ""
        self.say(f"{_OUTCOME_MESSAGES[ending.outcome].format(task=task)}: {ending.reason}{where}")
        return AgentTurnOutcome.NOT_SUBMITTED

    async def _run_agent_and_publish_work(
        self, attempt: TaskAttempt, detector: MachineSleepDetector
    ) -> _PublishedSubmission | Ending | AgentUnavailability:
        """Run the agent's command for ``attempt``, and put the resulting work on a branch, whatever the outcome of
        the run.
        """
        try:
            if isinstance(attempt, GoalAttempt):
                return await self._plan_goal(attempt, detector)
            if attempt.workspace is None and (merge := await attempt.find_forgotten_merge()):
                return _resubmit_merged_work(merge)
            return await self._run_agent_with_follow_ups(attempt, detector)
        except WorkStopped as stopped:
            self.update_status(AgentActivity.WORKING, attempt.name, "saves its work")
            await self._save_and_publish_unfinished_work(attempt)
            return stopped.ending
        except UnusableDependencies as error:
            return attempt.build_blocked_ending(error)
        except _PackageManagerKeepsFailing as error:
            await self._save_and_publish_unfinished_work(attempt)
            return outcomes.build_question_ending(
                "The work is saved, but its package manager keeps failing. Answer once that is fixed, or say what the "
                f"agent must change.\n{error}"
            )
        except DependencyMergeMissing as error:
            return outcomes.build_question_ending(str(error))
        except (RepositoryError, OSError) as error:
            await self._save_and_publish_unfinished_work(attempt)
            return AgentUnavailability(AttemptCause.MACHINE, str(error))

    async def _run_agent_with_follow_ups(
        self, attempt: TaskAttempt, detector: MachineSleepDetector
    ) -> _PublishedSubmission | Ending | AgentUnavailability:
        if attempt.workspace is None:
            await await_unless_stopped(
                self.pool.clock, attempt.open_workspace(), partial(self._find_stop_reason, attempt)
            )
        before: Ending | _ReworkRequest | None = None
        while True:
            run = await self._run_agent_once(attempt, before)
            self.update_status(AgentActivity.WORKING, attempt.name, "submits its work")
            saved = await attempt.save_work()
            assert saved is not None, "the workspace is open"
            changed = attempt.wrote or saved.rewritten or attempt.has_answered_feedback
            is_follow_up = len(attempt.executions) > 1
            changed |= attempt.migration_conflict is not None  # they may be in the right order already
            board = await self.connection.read_board()
            about = AttemptCircumstances(attempt.name, board, attempt.merges, changed, detector.has_slept, is_follow_up)
            result = outcomes.decide_worker_run_outcome(run, about)
            if self._needs_rerun_for_missed_message(attempt, result) or await self._has_missed_material(
                attempt, result
            ):
                before = result if isinstance(result, Ending) else None
            elif not isinstance(result, ReadyForSubmissionGate):
                await attempt.publish_on_task_branch(saved)
                if isinstance(result, Ending) and result.outcome in (AttemptOutcome.FAILED, AttemptOutcome.BLOCKED):
                    return result._replace(reason=attempt.append_possible_failure_causes(result.reason, saved))
                return result
            elif isinstance(handed_in := await self._prepare_submission(attempt, saved), _ReworkRequest):
                self.say(f"goes on with {attempt.name}: {handed_in.problem.splitlines()[0].removesuffix(':')}")
                before = handed_in
            else:
                return handed_in

    async def _prepare_submission(
        self, attempt: TaskAttempt, saved: SavedWork
    ) -> _PublishedSubmission | _ReworkRequest | Ending:
        """Prepare the agent's finished work for submission: update lock files, run the submission gate, try the merge,
        and run the tests.

        None of these steps needs the agent's model. Return the published submission, a request for rework, or the
        attempt's failure.
        """
        if delivered := attempt.find_unchanged_submission(saved):
            await attempt.publish_on_task_branch(saved)
            return _PublishedSubmission(delivered, None, attempt.summary)
        look = partial(self._raise_if_claim_lost, attempt)
        completed = await self._retry_package_manager(
            attempt, saved, lambda work: await_unless_stopped(self.pool.clock, attempt.update_lock_files(work), look)
        )
        if isinstance(completed, GateRefusal):
            return await self._request_rework_or_fail(attempt, saved, "\n".join(completed.reasons))
        saved = completed
        is_unchanged = not (attempt.wrote or saved.rewritten) and saved.snapshot == saved.base
        run_gate = partial(attempt.run_submission_gate, title=attempt.subject)
        inspected = (
            NO_CHANGE_SUBMISSION if is_unchanged else await self._retry_package_manager(attempt, saved, run_gate)
        )
        if isinstance(inspected, GateRefusal):
            await attempt.publish_on_task_branch(saved)
            return outcomes.build_failed_ending("\n".join(inspected.reasons))
        examiner = self.pool.examiner
        may_resolve = len(attempt.earlier_bases) < CONFLICT_RESOLUTIONS_MAX and self._may_run_again(attempt)
        if may_resolve and await examiner.find_conflicts(attempt.describe_work_for_testing(saved, inspected)):
            return await self._move_work_onto_target(attempt, saved)
        self.update_status(AgentActivity.WORKING, attempt.name, "tests its work")
        if examiner.will_run_check(attempt.describe_work_for_testing(saved, inspected)):
            self.say(f"tests its work on {attempt.name}")
        testing = attempt.run_checks_on_submission(examiner, saved, inspected)
        tested = await await_unless_stopped(self.pool.clock, testing, look)
        if isinstance(tested, FailureCausedByWork):
            return await self._request_rework_or_fail(
                attempt, saved, attempt.append_possible_failure_causes(tested.reason, saved, inspected)
            )
        if is_unchanged:
            return _PublishedSubmission(
                tested,
                await attempt.publish_on_task_branch(saved),
                attempt.summary,
                UNCHANGED_EVIDENCE_PREFIX + saved.base,
            )
        try:
            return _PublishedSubmission(tested, await attempt.publish_on_task_branch(saved, tested), attempt.summary)
        except PushContentRefused as error:
            return await self._request_rework_or_fail(attempt, saved, error.reason)

    async def _retry_package_manager[T](
        self, attempt: TaskAttempt, saved: SavedWork, step: Callable[[SavedWork], Awaitable[T]]
    ) -> T:
        """Take a ``step`` that may run a package manager on the work, with ``PACKAGE_MANAGER_PAUSES`` between tries."""
        clock = self.pool.clock
        pauses = iter(PACKAGE_MANAGER_PAUSES)
        look = partial(self._raise_if_claim_lost, attempt)
        while True:
            try:
                return await step(saved)
            except SetupInterrupted as error:
                if (seconds := next(pauses, None)) is None:
                    raise _PackageManagerKeepsFailing(str(error)) from None
                self.say(f"tries again in {seconds:g} s: {str(error).splitlines()[0].removesuffix(':')}")
                self.update_status(AgentActivity.WORKING, attempt.name, "waits for its package manager")
                await await_unless_stopped(clock, clock.sleep(seconds), look)
                saved = await attempt.save_work() or saved

    async def _move_work_onto_target(
        self, attempt: TaskAttempt, saved: SavedWork
    ) -> _PublishedSubmission | _ReworkRequest | Ending:
        """Move work that no longer merges onto the newest commit of the target branch.

        Return a request for rework if conflicts remain, which the agent must resolve. Otherwise continue preparing the
        submission.
        """
        workspace = await attempt.move_work_to_latest_target(saved)
        if workspace.resumed and workspace.resumed.files_to_resolve:
            files = text.format_path_list(workspace.resumed.files_to_resolve)
            return _ReworkRequest(f"the work conflicts with what was merged meanwhile, in {files}", is_conflict=True)
        moved = await attempt.save_work()
        assert moved is not None, "the workspace is open"
        return await self._prepare_submission(attempt, moved)

    async def _request_rework_or_fail(
        self, attempt: TaskAttempt, saved: SavedWork, reason: str
    ) -> _ReworkRequest | Ending:
        """Handle finished work that has failed for ``reason``.

        If the agent may run again and the task has another try, count a failed try and return a request for rework.
        Otherwise end the attempt as failed.
        """
        if self._may_run_again(attempt) and await attempt.record_failed_try_keeping_claim(reason):
            return _ReworkRequest(reason)
        await attempt.publish_on_task_branch(saved)
        return outcomes.build_failed_ending(reason)

    async def _plan_goal(
        self, attempt: GoalAttempt, detector: MachineSleepDetector
    ) -> _PublishedSubmission | Ending | AgentUnavailability:
        """Run the agent's command to plan a goal or to verify a brief, repeating the run until the result is
        valid or the attempt ends in another way.
        """
        if attempt.workspace is None:
            only = self.pool.options.only_goal
            attempt.commit = only.commit if only else None
            await await_unless_stopped(
                self.pool.clock, attempt.open_workspace(), partial(self._find_stop_reason, attempt)
            )
        before: Ending | None = None
        while not (failure := attempt.failure_after_last_correction):
            run = await self._run_agent_once(attempt, before)
            result = await attempt.evaluate_planning_run(run, slept=detector.has_slept)
            if isinstance(result, Submission | Ending) and await self._has_missed_material(attempt, result):
                self.say(f"goes on with {attempt.name}: its discussion has new material")
            elif isinstance(result, Submission):
                return _PublishedSubmission(result, None, attempt.summary)
            elif isinstance(result, InvalidProposal):
                self.say(f"has a {attempt.result_name} for {attempt.name} that is not valid: {result.summary}")
            elif not self._needs_rerun_for_missed_message(attempt, result):
                return result
            before = result if isinstance(result, Ending) else None
        return failure

    async def _run_agent_once(self, attempt: TaskAttempt, before: Ending | _ReworkRequest | None) -> FinishedAgentRun:
        """Run the agent's command once for ``attempt``.

        ``before`` is the outcome of the previous run or the reason why its work was sent back, or None if there is
        neither.
        """
        if stop := self._find_stop_reason(attempt) or supervision.decide_stop_for_run_limit(len(attempt.executions)):
            raise WorkStopped(stop)
        name = attempt.name
        workspace = attempt.workspace
        launcher = self.pool.launcher
        assert workspace is not None, "the workspace is open"
        check = attempt.board.rules.check
        follow_up = _build_follow_up(attempt, before) if attempt.executions else None
        board = self.connection.latest_snapshot.board
        discussion = NO_DISCUSSION
        if not prompts.needs_only_conflict_resolution(board.tasks[name], workspace.resumed, follow_up):
            await self._read_discussion(attempt)
            board = self.connection.latest_snapshot.board
            discussion = attempt.discussion.build_prompt_for_run(name, board, workspace)
        is_limited = attempt.discussion.decide_limited_permissions(name, board)
        untrusted = is_limited or is_untrusted_task(attempt.task, board.tasks)
        shell = launcher.resolve_shell_access(check, is_untrusted=untrusted)
        if isinstance(attempt, GoalAttempt):
            prompt = attempt.build_prompt(shell, follow_up, self.member, discussion)
            file = workspace.folder / attempt.result_file
        else:
            role = role_prompt.format_worker_role_paragraphs(self.member)
            template = read_template(workspace, board.rules)
            prompt = prompts.build_worker_prompt(
                name, board, workspace.resumed, shell, follow_up, role, template, discussion
            )
            file = None
        plan_file, verification_file = (None, file) if attempt.task.is_verification else (file, None)
        log = build_transcript_name(name, attempt.number)
        title = attempt.task.title
        job = AgentJob(
            self.role, self.identity, name, title, prompt.text, check, log, prompt.attachments,
            is_follow_up=bool(follow_up), plan_file=plan_file, verification_file=verification_file,
            is_untrusted=untrusted, acceptance=attempt.task.acceptance or None,
            planned_files=list_planned_files(board.tasks), discussion_files=discussion.files,
        )  # fmt: skip
        execution = launcher.prepare_agent_run(job, workspace)
        attempt.executions.append(execution)
        attempt.messages = board.tasks[name].messages_sent
        run = await await_unless_stopped(
            self.pool.clock, execution.run(), partial(self._supervise_running_agent, attempt)
        )
        only_resolved = prompts.needs_only_conflict_resolution(board.tasks[name], workspace.resumed, follow_up)
        described = run if only_resolved else replace(run, reply=attempt.take_replies(run.reply))
        attempt.summary = choose_task_summary(described, attempt.summary, board.rules, only_resolved=only_resolved)
        if not (only_resolved and follow_up):
            attempt.subject = parse_commit_subject(run.reply) or attempt.subject
        attempt.denied += run.denied
        if run.closed_network and run.closed_network.was_in_the_way:
            self.say(f"could not use a port for {name}: {run.closed_network.advice}")
        return run

    async def _read_discussion(self, attempt: TaskAttempt) -> None:
        board = self.connection.latest_snapshot.board
        find_stop_reason = partial(self._find_stop_reason, attempt)
        await attempt.discussion.read_unless_stopped(
            attempt.name, board, self.pool.find_forge, self.say, find_stop_reason
        )

    async def _has_missed_material(
        self, attempt: TaskAttempt, result: ReadyForSubmissionGate | Submission | Ending | AgentUnavailability
    ) -> bool:
        """Return whether the agent needs another run, because a message has pointed to material that it lacks.

        A running agent gets only the text of a comment. The files and permissions for the rest need a new run.
        """
        is_final = isinstance(result, Ending) and not supervision.can_message_change_outcome(result)
        if is_final or isinstance(result, AgentUnavailability):
            return False
        if not (attempt.discussion.may_lack_message(attempt.messages) and self._may_run_again(attempt)):
            return False
        await self._read_discussion(attempt)
        return bool(attempt.discussion.list_new_material())

    # --- following the board ------------------------------------------------------------------------------------------

    def _get_board_instruction(self, attempt: TaskAttempt) -> StopRunOrder | ForwardAnswer | ForwardMessages | None:
        """Return what ``attempt`` must do according to the latest snapshot of the board, or None if it just continues.

        Raise ``ClaimLost`` if the attempt has lost its task.
        """
        orders = supervision.decide_attempt_action(
            self.connection.latest_snapshot, attempt.progress, self.connection.now_ms
        )
        if isinstance(orders, AttemptClaimLost):
            raise ClaimLost.from_reason(orders.reason)
        return orders

    def _find_stop_reason(self, attempt: TaskAttempt) -> StopRunOrder | None:
        orders = self._get_board_instruction(attempt)
        return orders if isinstance(orders, StopRunOrder) else None

    def _raise_if_claim_lost(self, attempt: TaskAttempt) -> None:
        """Raise ``ClaimLost`` if ``attempt`` has lost its task.

        Ignore a pause and a spent budget. This method supervises steps such as tests, which do not use the agent's
        model.
        """
        self._get_board_instruction(attempt)

    def _may_run_again(self, attempt: TaskAttempt) -> bool:
        return not (self._find_stop_reason(attempt) or supervision.decide_stop_for_run_limit(len(attempt.executions)))

    def _supervise_running_agent(self, attempt: TaskAttempt) -> StopRunOrder | None:
        """Pass the board's messages and answers to the agent's running program, and show what the program is doing.

        Return an order to stop the program, or None.
        """
        execution = attempt.executions[-1]
        orders = self._get_board_instruction(attempt)
        if isinstance(orders, ForwardAnswer):
            attempt.requests.forward_answer(orders.answer)
        elif isinstance(orders, ForwardMessages):
            message = "\n\n".join(each.text for each in orders.messages)
            if attempt.discussion.may_get_while_running(message) and execution.send_person_message(message):
                attempt.messages = orders.messages[-1].number
        if request := execution.request:
            self.update_status(
                AgentActivity.WAITING,
                attempt.name,
                f"waits for you: {text.sanitize_text_beginning(request.text, text.SHORT_LINE_CHARS_MAX)}",
            )
        elif self.pool.observe is not None:
            self.update_status(AgentActivity.WORKING, attempt.name, execution.activity)
        return orders if isinstance(orders, StopRunOrder) else None

    def _needs_rerun_for_missed_message(
        self, attempt: TaskAttempt, result: ReadyForSubmissionGate | Ending | AgentUnavailability
    ) -> bool:
        """Return whether the agent needs another run because it has missed a person's message.

        It does if the message could change ``result``. Finished work is never submitted while a message is unread.
        """
        if not supervision.list_unread_messages(
            self.connection.latest_snapshot.board.tasks[attempt.name], attempt.messages
        ):
            return False
        if isinstance(result, Ending):
            return supervision.can_message_change_outcome(result) and not self._find_stop_reason(attempt)
        return isinstance(result, ReadyForSubmissionGate)

    async def _run_with_heartbeats[T](self, attempt: TaskAttempt, work: Coroutine[Any, Any, T]) -> T:
        """Await ``work`` while sending the attempt's heartbeats and putting its agent's requests on the board.

        If the board refuses a heartbeat, cancel the work.
        """
        clock = self.pool.clock
        regular = self.connection.heartbeat_interval_seconds
        last = clock.monotonic()
        async with run_in_background(work) as doing:
            while not await wait_for_future_or_deadline(
                clock, min(clock.monotonic() + SUPERVISION_POLL_SECONDS, last + regular), doing
            ):
                execution = attempt.executions[-1] if attempt.executions else None
                now = clock.monotonic()
                if now >= last + regular or (now >= last + HEARTBEAT_SECONDS_MIN and attempt.needs_early_heartbeat):
                    await attempt.send_heartbeat(execution.activity if execution else "")
                    last = clock.monotonic()
                if execution is not None:
                    await attempt.requests.publish_new_request(execution)
            return doing.result()

    # --- attempts that are cut short ----------------------------------------------------------------------------------

    async def _try_save_work(self, attempt: TaskAttempt) -> SavedWork | None:
        try:
            return await attempt.save_work()
        except (RepositoryError, OSError) as error:
            self._report_work_left_behind(attempt, error)
            return None

    async def _save_and_publish_unfinished_work(self, attempt: TaskAttempt) -> None:
        """Save the attempt's unfinished work, and put it on the task's branch.

        If that fails, leave the work in its workspace, and tell the user.
        """
        if saved := await self._try_save_work(attempt):
            try:
                await attempt.publish_on_task_branch(saved)
            except (RepositoryError, OSError) as error:
                self._report_work_left_behind(attempt, error)

    async def _abandon_attempt(self, attempt: TaskAttempt, why: StepNotAccepted, *, slept: bool) -> None:
        """End an attempt for which the board accepts no more steps. Somebody else may hold the task by now."""
        branch = None
        if saved := await self._try_save_work(attempt):
            try:
                branch = await attempt.publish_on_separate_branch(saved)
            except (RepositoryError, OSError) as error:
                self._report_work_left_behind(attempt, error)
        self.say(f"no longer has {attempt.name}: {why}" + (f"; its work is in {branch}" if branch else ""))
        if isinstance(why, ClaimLost):
            await attempt.report_lost_claim(slept=slept)
        else:
            self._cool_down_after_refusal(why, attempt.started_ms)

    def _cool_down_after_refusal(self, refusal: StepNotAccepted, began_ms: int) -> None:
        """Start a cooldown after the cluster has refused one of the agent's steps, since an immediate retry would be
        refused too.

        The refusal is treated like a failed login, because only a person can fix its cause.
        """
        why = AgentUnavailability(AttemptCause.LOGIN, f"the cluster refuses the agent's steps: {refusal}")
        self.availability.start_cooldown(why, began_ms, self.connection.now_ms)

    async def _interrupt_attempt(self, attempt: TaskAttempt, cause: BaseException) -> None:
        """Save the attempt's work and give its task back, after the worker was cancelled or has crashed.

        Wait only briefly for the cluster. The interruption does not count as a failed attempt of the task.
        """
        why = "the agent was stopped" if isinstance(cause, asyncio.CancelledError) else "the agent could not go on"
        saved = await self._try_save_work(attempt)

        async def give_back() -> None:
            with suppress(RepositoryError, OSError):  # the work stays in the workspace
                if saved:
                    await attempt.publish_on_task_branch(saved)
            await attempt.return_task_to_board(outcomes.build_interrupted_ending(AttemptCause.STOPPED, why))
            self.say(f"gives {attempt.name} back: {why}")

        is_lost = False
        with suppress(StepNotAccepted, ClientError):
            try:
                await self.await_with_stop_timeout(give_back())
            except ClaimLost:
                is_lost = True
        if saved and not attempt.is_published:
            with suppress(RepositoryError, OSError):
                await self.await_with_stop_timeout(attempt.publish_on_separate_branch(saved))
        if saved and not attempt.is_published:
            self._report_work_left_behind(attempt, "it could not be put on a branch in time")
        if is_lost:
            with suppress(ClientError):
                await self.await_with_stop_timeout(attempt.report_lost_claim(slept=False))

    def _report_work_left_behind(self, attempt: TaskAttempt, why: object) -> None:
        where = attempt.workspace.folder if attempt.workspace else "its workspace"
        self.say(f"leaves its work on {attempt.name} in {where}, where the next attempt finds it: {why}")
