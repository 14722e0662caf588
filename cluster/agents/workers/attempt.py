"""Implements one attempt at one task, from its claim to its end. `swoosh agent` and MCP both use this implementation.

The order of the steps keeps work safe:
1. The workspace is saved to the user's repository.
2. The work is published on the task's branch, but only right after a heartbeat has shown that the claim still holds.
   Otherwise it goes on a separate branch. The branch of a pull request is left to the merger.
3. The board is told, so the next agent finds the branch.
4. The workspace is deleted, but only if everything in it was published.

Work that may not be pushed, or that the remote refuses, counts as published once the repository has kept it for the
next attempt. If that work is finished, it is submitted all the same, and pusher.py pushes it later.

If a person stops a task, its claim ends before any of these steps. The next attempt then waits a moment for the stopped
attempt's work.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from functools import partial, reduce

from msgspec import structs

from cluster.agents.evidence.examiner import ExaminedWork, FailureCausedByWork, SubmissionExaminer
from cluster.agents.evidence.policy import conclusions
from cluster.agents.evidence.policy.diff import ClassifiedDiff
from cluster.agents.git.remote import PushBlockedByScan, PushContentRefused, PushNotCompleted
from cluster.agents.interfaces import (
    AgentExecution,
    AgentIdentity,
    GateRefusal,
    PullRequestHistory,
    Repository,
    SavedWork,
    SetupFailed,
    SetupInterrupted,
    Submission,
    UnusableDependencies,
    Workspace,
)
from cluster.agents.policy.applications.migrations import (
    MigrationConflict,
    find_migration_folder,
    list_migration_approval_requirements,
)
from cluster.agents.policy.attempts import outcomes, supervision
from cluster.agents.policy.attempts.permissions import (
    CommandRestriction,
    format_denied_command_advice,
    is_untrusted_task,
)
from cluster.agents.policy.attempts.remark_replies import AttemptReplies
from cluster.agents.policy.commits.message_body import format_commit_body
from cluster.agents.policy.ecosystems.source_files import list_previously_ignored_sources, list_still_missing_sources
from cluster.agents.policy.merging.forgotten_merges import TaskMerge, is_merge_forgotten
from cluster.agents.policy.rules import is_last_try
from cluster.agents.policy.scheduling import members, scheduler
from cluster.agents.policy.submissions.findings import format_finding
from cluster.agents.policy.submissions.gate_rules import fit_notes_to_board_limits
from cluster.agents.policy.tasks.unmerged_dependencies import (
    LISTED_DEPENDENCIES_MAX,
    PullRequestCommitRange,
    list_dependency_commit_ranges,
    list_unmerged_dependencies,
)
from cluster.agents.steps import FORBIDDEN_TEXT_PLACEHOLDER, is_refused_by_guard
from cluster.agents.workers.connection import AgentConnection
from cluster.agents.workers.discussion import AttemptDiscussion
from cluster.agents.workers.requests import AgentRequestRelay
from cluster.agents.workers.supervisor import SUPERVISION_POLL_SECONDS
from cluster.common.refusals import explain_unaccepted_step, is_refused_by_hold
from cluster.common.text import SHORT_COMMIT_DIGITS, format_name_list, sanitize_text_beginning, to_one_line
from swoosh import budgets, limits
from swoosh.client import Accepted, Outcome, Refused, Unknown
from swoosh.client.tasks import BoardSnapshot, Ending, Report
from swoosh.outcome import Code
from swoosh.regions.board.verdicts import REJECT
from swoosh.state import (
    AttemptCause,
    AttemptOutcome,
    AttemptRole,
    BoardTask,
    Finding,
    PullState,
    PushCause,
    RemarkReply,
    TaskState,
    Unpushed,
    Usage,
)

_CLAIM_GUARD_NAMES = (
    *("task_ready", "agents_unpaused", "budget_left", "council_allows_claim"),
    *("task_held", "task_returnable", "attempt_current"),
)
_MIGRATION_BYTES_MAX = 64 << 10


class StepNotAccepted(Exception):
    """Signals that the board has refused a step, or that the step's outcome is unknown."""

    def __init__(self, outcome: Refused | Unknown) -> None:
        unknown = "the cluster did not answer in time, so this may or may not have happened"
        super().__init__("; ".join(outcome.reasons) or outcome.code if isinstance(outcome, Refused) else unknown)


class ClaimLost(StepNotAccepted):
    """Signals that the agent does not hold the task: its claim failed, its lease has expired, or a person took the
    task.
    """

    @classmethod
    def from_reason(cls, reason: str) -> ClaimLost:
        """Create the exception for a lost claim that the agent noticed by reading the board."""
        return cls(Refused(Code.GUARD_REJECTED, (reason,)))


class UnreadMessageError(StepNotAccepted):
    """Signals that the board refuses a submission because the agent has not received a person's newest message about
    the task.

    The agent still holds the task.
    """


@dataclass(frozen=True, slots=True)
class PublishedWork:
    """Holds an attempt's saved work and the branch on which it was published.

    ``branch`` is None if there was nothing new to publish, or if the push did not happen, in which case ``not_pushed``
    says why.
    """

    saved: SavedWork
    branch: str | None
    not_pushed: PushNotCompleted | None = None


class TaskAttempt:
    """Manages an agent's claim on the task ``name``, and the attempt's workspace.

    ``board`` is a snapshot from after the claim.

    Methods that propose steps to the board may raise ``ClaimLost`` or ``StepNotAccepted``, and methods that use the
    repository may raise ``RepositoryError``.
    """

    def __init__(
        self, agent: AgentIdentity, connection: AgentConnection, repository: Repository, name: str, board: BoardSnapshot
    ) -> None:
        self._agent = agent
        self._connection = connection
        self._repository = repository
        self.name = name
        self.board = board
        self.number = self.task.claims
        self.merges = scheduler.count_finished_tasks(board)
        self.started_ms = connection.now_ms
        self.workspace: Workspace | None = None
        self.executions: list[AgentExecution] = []
        """The runs of the agent's program that SWOOSH has started: the first one, and its follow-ups."""
        self.requests = AgentRequestRelay(connection, name)
        self.discussion = AttemptDiscussion(connection.clock)
        self.messages = 0
        """The number of the last message that the agent has had."""
        self._reported_usage = Usage()
        self._reported_messages = 0
        self._saved: SavedWork | None = None
        self._published: PublishedWork | None = None
        self.wrote = True
        """Whether the attempt may have changed something. Only a save can show that it has not."""
        self.summary = ""
        """What the agent says about its work on the whole task."""
        self.subject = self.task.subject or self.task.title
        """The subject for the commit, and the title for the pull request."""
        self.replies = AttemptReplies()
        self.denied: list[str] = []
        """The commands that the agent was not allowed to run."""
        self.earlier_bases: list[str] = []
        """Those of the workspaces that it has left because the work no longer merged."""
        self._wrote_earlier = False

    @classmethod
    async def claim_and_start(
        cls, agent: AgentIdentity, connection: AgentConnection, repository: Repository, name: str
    ) -> TaskAttempt:
        """Claim a task, and return the new attempt."""
        return cls(agent, connection, repository, name, await _claim_task(agent, connection, name))

    async def reclaim_after_lease_expiry(self) -> None:
        """Claim the task again after the claim's lease has expired, provided that nobody else has claimed it.

        The workspace stays as it is.
        """
        self.number = (await _claim_task(self._agent, self._connection, self.name)).tasks[self.name].claims

    @property
    def task(self) -> BoardTask:
        """Return the task as it was when it was claimed."""
        return self.board.tasks[self.name]

    @property
    def progress(self) -> supervision.RunningAttempt:
        """Return the attempt's current usage, messages and pending request, which the supervision policy reads."""
        usage = sum_execution_usage(self.executions)
        return supervision.RunningAttempt(
            self.name, self.number, usage, self.messages, self.requests.pending_request_number
        )

    async def find_forgotten_merge(self) -> TaskMerge | None:
        """Return the merge of this task's work if it is on the target branch, and the board knows nothing of it."""
        rules = self.board.rules
        if rules.delivery:
            return None
        merge = await self._connection.call_with_retries(lambda: self._repository.find_task_merge(self.name, rules))
        return merge if merge and is_merge_forgotten(merge, self.name, self.task) else None

    async def open_workspace(self) -> Workspace:
        """Create the attempt's workspace, with any earlier work on the task.

        Leave out earlier work that a reset of the target branch has discarded.
        """
        self.wrote = self._wrote_earlier
        await self._wait_for_previous_agent_to_save()
        queue = (await self._connection.read_snapshot()).queue
        rules = self.board.rules
        bases = (*self._list_earlier_base_commits(), *(queue.following.replaced if queue.following else ()))
        history = self._collect_pull_request_history()
        start = None if self.earlier_bases else members.find_planned_start_commit(self.board, self.name)
        self.workspace = await self._connection.call_with_retries(
            lambda: self._repository.open(
                self._agent, self.name, self.number, rules, queue.discarded, history, bases, start
            )
        )
        self.wrote = True
        self.summary = self.summary or (self.workspace.resumed and self.task.earlier_summary) or ""
        return self.workspace

    async def move_work_to_latest_target(self, saved: SavedWork) -> Workspace:
        """Move the ``saved`` work to a new workspace on the target branch's newest commit, with any conflicts
        marked in the files.
        """
        await self.publish_on_task_branch(saved)
        self.earlier_bases.append(saved.base)
        self._wrote_earlier = self.wrote
        await self.delete_workspace_if_published()
        self._saved = self._published = None
        return await self.open_workspace()

    def _collect_pull_request_history(self) -> PullRequestHistory | None:
        """Collect the facts about the task's pull request and its dependencies that the workspace needs.

        Return None if the task has no pull request and the project does not use pull requests. Leave out a dependency's
        merge if a person has already been asked about it, since a squash may have brought in its work.
        """
        task = self.task
        rules = self.board.rules
        delivered = get_last_pushed_pull_commit(self.task)
        if not rules.delivery:
            return PullRequestHistory(delivered) if delivered else None
        asked = " ".join(each.question for each in task.answers or ())  # a question names the merge by its commit
        before = {name: self.board.tasks[name] for name in task.after}
        merges = {
            name: other.merged
            for name, other in before.items()
            if other.state == TaskState.MERGED and other.merged[:SHORT_COMMIT_DIGITS] not in asked
        }
        return PullRequestHistory(
            delivered,
            self._list_earlier_base_commits(),
            merges,
            self._list_unmerged_dependencies() if rules.delivery.stacks else (),
        )

    def _list_unmerged_dependencies(self) -> tuple[PullRequestCommitRange, ...]:
        """Return the unmerged work that the task builds on, according to the newest board.

        Raise ``UnusableDependencies`` if an unmerged dependency has no open pull request.
        """
        tasks = self._connection.latest_snapshot.board.tasks
        dependencies = list_unmerged_dependencies(self.name, tasks)
        if missing := [each.task for each in dependencies if each.commit is None]:
            raise UnusableDependencies(
                f"it builds on {format_name_list(missing, LISTED_DEPENDENCIES_MAX)}, which is in no open pull request"
            )
        return list_dependency_commit_ranges(dependencies, tasks)

    def build_blocked_ending(self, error: UnusableDependencies) -> Ending:
        """Build the "blocked" outcome of an attempt that cannot begin because of unusable dependencies.

        No agent has run, and the task waits until the next merge.
        """
        return Ending(AttemptOutcome.BLOCKED, sanitize_text_beginning(str(error)), until_merges=self.merges + 1)

    def _list_earlier_base_commits(self) -> tuple[str, ...]:
        """Return the known commits on which earlier work on the task began."""
        bases = {each.base for each in self.task.attempts or () if each.role == AttemptRole.WORK}
        return tuple(sorted(each for each in {*bases, *self.earlier_bases, self.task.base} if each))

    async def _wait_for_previous_agent_to_save(self) -> None:
        """If the task's previous attempt was just stopped, wait briefly until its agent has saved its work.

        That agent may run on another machine.
        """
        connection = self._connection
        task = self.task
        # This machine's date may be wrong.
        deadline = connection.clock.monotonic() + supervision.STOPPED_WORK_SAVE_WAIT_MS / 1000
        while supervision.must_wait_for_previous_agent_to_save(task, connection.principal, connection.now_ms):
            if connection.clock.monotonic() > deadline:
                return
            await connection.clock.sleep(SUPERVISION_POLL_SECONDS)
            task = (await connection.read_board()).tasks[self.name]

    async def send_heartbeat(self, note: str = "") -> None:
        """Send a heartbeat, which renews the claim's lease.

        It also reports the attempt's usage and the messages read so far, and shows ``note`` beside the task on the
        board. A project on hold takes no heartbeat and lets no claim expire, so a read confirms the claim instead.
        """
        connection = self._connection
        usage = sum_execution_usage(self.executions)
        messages = self.messages
        withdraws = self.requests.is_request_withdrawn
        renew = partial(connection.board.renew, self.name, usage=usage, messages=messages, withdraws=withdraws)
        outcome = await connection.propose_step_with_text(
            lambda text, key: renew(seconds=connection.lease, note=text, idem_key=key), note, waits_for_hold=False
        )
        if is_refused_by_hold(outcome):
            if lost := supervision.detect_lost_claim((await connection.read_board()).tasks[self.name], self.number):
                raise ClaimLost.from_reason(lost.reason)
            return
        raise_unless_accepted(outcome)
        self._reported_usage = usage
        self._reported_messages = messages
        if withdraws:
            self.requests.clear_withdrawn_request()

    @property
    def needs_early_heartbeat(self) -> bool:
        """Return whether the next heartbeat should be sent early.

        That is so if the agent has read a new message, has withdrawn a request, or has unreported usage that matters
        for a budget.
        """
        if self.messages > self._reported_messages or self.requests.is_request_withdrawn:
            return True
        unreported = budgets.growth(self._reported_usage, sum_execution_usage(self.executions))
        return supervision.is_usage_report_due(
            self._connection.latest_snapshot, self.name, unreported, self._connection.now_ms
        )

    # --- the work -----------------------------------------------------------------------------------------------------

    async def save_work(self) -> SavedWork | None:
        """Store everything in the workspace on refs of the user's repository. Return None if there is no workspace."""
        if self.workspace is not None:
            self._saved = None
            self.wrote = True
            self._saved = await self.workspace.save_work()
            self.wrote = self._wrote_earlier or self._saved.changed or bool(self._saved.strays)
        return self._saved

    def take_replies(self, message: str) -> str:
        """Keep the replies in the agent's last ``message``, and return the text that describes the whole change."""
        self.replies, description = self.replies.take_from_message(self.task, message, self.summary)
        return description

    @property
    def has_answered_feedback(self) -> bool:
        """Return whether the agent has replied at its pull request, or has changed the title or the description."""
        task = self.task
        if not (task.pull_request and task.earlier_summary and self.workspace and self.workspace.resumed):
            return False
        has_new_texts = self.subject != (task.subject or task.title) or self.summary != task.earlier_summary
        return has_new_texts or self.replies.answers_remarks or self.replies.asks_for_push

    def find_unchanged_submission(self, saved: SavedWork) -> Submission | None:
        """Return the submission in the task's pull request, if the ``saved`` work is still exactly that.

        It keeps its tests and its review when it is submitted again.
        """
        task = self.task
        pull = task.open_pull_request
        resumed = self.workspace.resumed if self.workspace else None
        if not (pull and resumed and task.returned and task.returned.commit == task.commit == pull.commit):
            return None
        if self.wrote or saved.problems or resumed.files_to_resolve or self.replies.asks_for_push:
            return None
        is_delivered_work = resumed.commit in (task.commit, pull.pushed, resumed.pushed)
        return Submission(task.commit, "no file has changed") if is_delivered_work else None

    async def update_lock_files(self, saved: SavedWork) -> SavedWork | GateRefusal:
        """Update the lock files in the ``saved`` work to match its manifests, and install the packages in the
        workspace.

        Return the work as saved afterwards, or a refusal if the package manager has failed.
        """
        if self.workspace is None or saved.problems:
            return saved
        try:
            is_updated = await self.workspace.update_dependencies(saved, self.board.rules)
        except SetupInterrupted:
            raise
        except SetupFailed as error:
            return GateRefusal((str(error),))
        return (await self.save_work() or saved) if is_updated else saved

    async def run_submission_gate(self, saved: SavedWork, title: str) -> Submission | GateRefusal:
        """Take saved work through the submission gate."""
        resumed = self.workspace.resumed if self.workspace else None
        is_rejected = any(each.verdict == REJECT for each in self.task.verdicts.values())
        unchanged = resumed.commit if resumed and not saved.changed else saved.snapshot
        record = self.task.pull_request
        delivered = record.pushed if record and record.commit == self.task.commit else None
        if is_rejected and unchanged in (self.task.commit, delivered):
            return GateRefusal(("nothing was changed since it was rejected",))
        pushed = resumed.pushed if resumed else None
        body = format_commit_body(self.task, "" if self.summary == title else self.summary)
        rules = structs.replace(self.board.rules, protected=self._connection.latest_snapshot.board.rules.protected)
        return await self._connection.call_with_retries(
            lambda: self._repository.run_submission_gate(self._agent, self.name, saved, title, rules, pushed, body)
        )

    def describe_work_for_testing(self, saved: SavedWork, submission: Submission) -> ExaminedWork:
        """Describe the work to be tested, using the newest rules and acceptance command."""
        board = self._connection.latest_snapshot.board
        diff = ClassifiedDiff(submission.files, board.rules)
        acceptance = board.tasks[self.name].acceptance or None
        return ExaminedWork(
            submission.base or saved.base,
            submission.commit or saved.base,
            diff,
            board.rules,
            acceptance,
            is_last_try(board.tasks[self.name], board.rules),
        )

    async def run_checks_on_submission(
        self, examiner: SubmissionExaminer, saved: SavedWork, submission: Submission
    ) -> Submission | FailureCausedByWork:
        """Run the project's check and the task's acceptance command on ``submission``.

        Return the submission with the resulting findings and test runs. If either command fails, return the failure
        instead.
        """
        work = await examiner.classify_changed_files(self.describe_work_for_testing(saved, submission))
        results = await examiner.run_pre_review_tests(work)
        if isinstance(results, FailureCausedByWork):
            return results
        own = conclusions.derive_attempt_findings(
            self.summary, self.denied, self._list_ignored_sources(saved, work.diff.paths)
        )
        evidence = conclusions.build_submission_evidence(
            self._connection.latest_snapshot.board.tasks[self.name], work.diff, results, own
        )
        requirements = (
            *evidence.approval_requirements,
            *self._list_migration_requirements(work.diff),
            *submission.approval_requirements,
        )
        return replace(submission, approval_requirements=fit_notes_to_board_limits(requirements), evidence=evidence)

    @property
    def migration_conflict(self) -> MigrationConflict | None:
        """These are the migrations that the agent was asked to put in order, if any."""
        return self.workspace.resumed.migrations if self.workspace and self.workspace.resumed else None

    def _list_migration_requirements(self, diff: ClassifiedDiff) -> list[str]:
        if not (self.workspace and self.migration_conflict):
            return []
        own, others = (
            {path: (self.workspace.read(path, _MIGRATION_BYTES_MAX) or b"").decode(errors="replace") for path in paths}
            for paths in (tuple(filter(find_migration_folder, diff.added_files)), self.migration_conflict.others)
        )
        return list_migration_approval_requirements(own, others)

    def append_possible_failure_causes(
        self, reason: str, saved: SavedWork, submission: Submission | None = None
    ) -> str:
        """Return the reason for a failure, followed by its possible causes: ignored source files and denied
        commands.
        """
        ignored = (
            self._list_ignored_sources(saved, self.describe_work_for_testing(saved, submission).diff.paths)
            if submission
            else saved.ignored
        )
        found = conclusions.derive_attempt_findings("", self.denied, ignored)
        lines = [reason, *(f"Note that {format_finding(each, 3)}" for each in found)]
        if self.denied:  # the next agent reads this too
            lines.append(f"For the user: {format_denied_command_advice(self._get_command_restriction())}")
        return "\n".join(lines)[: limits.TEXT_CHARS_MAX]

    def _get_command_restriction(self) -> CommandRestriction:
        if is_untrusted_task(self.task, self.board.tasks):
            return CommandRestriction.UNTRUSTED_TASK
        if self.discussion.has_outside_material:
            return CommandRestriction.OUTSIDE_MATERIAL
        return CommandRestriction.NONE

    def _list_ignored_sources(self, saved: SavedWork, changed: Sequence[str]) -> list[str]:
        """Return the source files that this attempt or an earlier one wrote, and that git has kept out of the work."""
        resumed = self.workspace.resumed if self.workspace else None
        earlier = list_previously_ignored_sources(self.task, resumed.ignored) if resumed else []
        return sorted({*saved.ignored, *list_still_missing_sources(earlier, changed)})

    async def record_failed_try_keeping_claim(self, reason: str) -> bool:
        """Record a failed try of the task on the board while keeping the claim, so that the agent can fix its work.

        Return False if the board refuses, because the task has no further try.
        """
        send_back = partial(self._connection.board.send_back, self.name)
        outcome = await self._connection.propose_step_with_text(lambda text, key: send_back(text, idem_key=key), reason)
        if not is_refused_by_guard(outcome, "another_try_left"):
            raise_unless_accepted(outcome)
        return isinstance(outcome, Accepted)

    async def publish_on_task_branch(self, saved: SavedWork, submission: Submission | None = None) -> str | None:
        """Put the ``saved`` work on the task's branch, and return the branch's name, or None if nothing was pushed.

        Raises:
            PushContentRefused: The remote refuses the commits of ``submission``.
        """
        await self.send_heartbeat()
        branch = await self._publish_to_repository(saved, submission, owner=True)
        if submission and self.workspace and saved == self._saved:  # the agent goes on if the board refuses it
            self.workspace.record_published_submission(saved, submission.commit)
        return branch

    async def publish_on_separate_branch(self, saved: SavedWork) -> str | None:
        """Put the ``saved`` work on a separate branch instead of the task's branch, and return that branch's name.

        This is for an attempt that has lost its claim, since another agent may now hold the task.
        """
        if self._published is not None and self._published.saved == saved:
            return self._published.branch
        return await self._publish_to_repository(saved, None, owner=False)

    async def _publish_to_repository(
        self, saved: SavedWork, submission: Submission | None, *, owner: bool
    ) -> str | None:
        async def publish() -> str | None:
            # The task's pull request may be found while the remote is unavailable.
            tasks = self._connection.latest_snapshot.board.tasks
            rework = get_last_pushed_pull_commit(tasks.get(self.name, self.task)) is not None
            return await self._repository.publish_work_on_branch(
                self.name, saved, submission, owner=owner, rework=rework
            )

        try:
            self._published = PublishedWork(saved, await self._connection.call_with_retries(publish))
        except PushNotCompleted as error:
            if submission and isinstance(error, PushContentRefused):
                raise
            self._published = PublishedWork(saved, None, error)
        return self._published.branch

    @property
    def unpushed_reason(self) -> str | None:
        """This message says on which machine the attempt's work stays, and why it was not pushed.

        It is None unless the last push failed or was withheld.
        """
        error = self._published.not_pushed if self._published else None
        if error is None:
            return None
        return f"the work is not pushed, and stays on {self._repository.machine}: {to_one_line(error.reason)}"

    def _add_push_failure_to_submission(self, work: Submission) -> tuple[Submission, Unpushed | None]:
        """Add the result of a withheld or refused push to the submission ``work``.

        Return a pair. The first value is the submission, with any reasons from the push scan why a person must approve
        it. The second describes the missing push for the board, or is None if the work was pushed.
        """
        error = self._published.not_pushed if self._published and work.commit else None
        if error is None:
            return work, None
        cause = PushCause.WITHHELD if isinstance(error, PushBlockedByScan) else PushCause.REFUSED
        requirements = (
            fit_notes_to_board_limits((*work.approval_requirements, *error.findings))
            if isinstance(error, PushBlockedByScan)
            else work.approval_requirements
        )
        reason = sanitize_text_beginning(error.reason, limits.TEXT_CHARS_MAX)
        return replace(work, approval_requirements=requirements), Unpushed(
            self._repository.machine, cause.value, reason
        )

    @property
    def is_published(self) -> bool:
        """Return whether everything in the workspace, as it was last saved, is on a branch."""
        return self.workspace is None or (self._published is not None and self._published.saved == self._saved)

    async def delete_workspace_if_published(self) -> None:
        """Delete the attempt's workspace, unless the workspace holds work that is not on a branch.

        Such a workspace is left for ``Repository.recover_abandoned_workspaces``, which later saves and deletes it.
        """
        if self.workspace is not None and self.is_published:
            workspace = self.workspace
            self.workspace = None
            await workspace.remove()

    # --- the end ------------------------------------------------------------------------------------------------------

    async def submit(self, submission: Submission | None, branch: str | None, note: str, evidence: str = "") -> None:
        """Submit the attempt's result to the board.

        The result is either the published ``submission``, or ``evidence``, the address of a result outside the
        repository.

        Raises:
            UnreadMessageError: A message has arrived that the agent has not received.
        """
        work, unpushed = self._add_push_failure_to_submission(submission or Submission(commit="", size=""))
        board = self._connection.board
        step = self._connection.propose_step
        report = self._build_attempt_report()
        done = partial(board.done, self.name, commit=work.commit, branch=branch or "", evidence=evidence, report=report)
        done = partial(done, runs=work.evidence.runs, base=work.base, change=work.change)
        found = work.evidence.findings
        in_full = partial(
            done, note=note, holds=work.approval_requirements, remarks=work.remarks, findings=found, unpushed=unpushed
        )
        replies = self.replies.list_for_submission(self._connection.latest_snapshot.board.tasks[self.name])
        if self.board.rules.delivery and self.subject != self.task.title:
            in_full = partial(in_full, subject=sanitize_text_beginning(self.subject, limits.SUBJECT_CHARS_MAX))
        in_full = partial(in_full, replies=replies)
        outcome = await step(lambda key: in_full(idem_key=key))
        if isinstance(outcome, Refused) and outcome.findings:  # any text may be forbidden; a requirement must stay
            requirements = [FORBIDDEN_TEXT_PLACEHOLDER] if work.approval_requirements else []
            kinds = [Finding(each.kind) for each in found]
            placeholders = [RemarkReply(each.to, each.text and FORBIDDEN_TEXT_PLACEHOLDER) for each in replies]
            done = partial(done, subject=self.task.subject or "", replies=placeholders)
            done = partial(
                done, unpushed=unpushed and Unpushed(unpushed.machine, unpushed.cause, FORBIDDEN_TEXT_PLACEHOLDER)
            )
            outcome = await step(
                lambda key: done(note=FORBIDDEN_TEXT_PLACEHOLDER, holds=requirements, findings=kinds, idem_key=key)
            )
        if isinstance(outcome, Refused) and outcome.code == Code.INPUTS_INVALID and work.approval_requirements:
            requirement = work.approval_requirements[0]
            reason = f"{requirement}; it cannot be held for a person's approval: {explain_unaccepted_step(outcome)}"
            await self.return_task_to_board(outcomes.build_failed_ending(reason))
            raise StepNotAccepted(Refused(outcome.code, (reason,)))
        if isinstance(outcome, Refused) and is_refused_by_guard(outcome, "messages_read"):
            raise UnreadMessageError(outcome)
        raise_unless_accepted(outcome)

    async def return_task_to_board(self, ending: Ending) -> None:
        """Return the task to the board without a submission, and record how the attempt ended."""
        board = self._connection.board
        take = self._connection.propose_step_with_text
        if (why := self.unpushed_reason) and ending.outcome != AttemptOutcome.QUESTION:
            ending = ending._replace(
                reason=sanitize_text_beginning(f"{ending.reason}\nNote that {why}", limits.TEXT_CHARS_MAX)
            )
        outcome = await take(
            lambda text, key: board.end_attempt(
                self.name, ending._replace(reason=text), self._build_attempt_report(), idem_key=key
            ),
            ending.reason,
        )
        raise_unless_accepted(outcome)

    async def report_lost_claim(self, *, slept: bool) -> None:
        """Complete the board's record of an attempt that has lost its claim.

        If the machine ``slept`` during the attempt, the lost claim does not count as a failed attempt.
        """
        cause = AttemptCause.SLEEP if slept else ""
        ending = Ending(AttemptOutcome.INTERRUPTED, "the agent had lost its claim", cause)
        await record_attempt_without_state_change(
            self._connection,
            self._agent,
            self.name,
            AttemptRole.WORK,
            self.started_ms,
            ending,
            self._build_attempt_report(),
        )

    def _build_attempt_report(self) -> Report:
        base = self.workspace.base if self.workspace else ""
        report = Report(self.number, base, self.merges, self.wrote, messages=self.messages, kind=self._agent.kind)
        return add_execution_results_to_report(self.executions, report)


def get_last_pushed_pull_commit(task: BoardTask) -> str | None:
    """Return the commit that SWOOSH last pushed to the task's pull request.

    Return None if the task has no pull request, or if the pull request is merged.
    """
    return task.pull_request.pushed if task.pull_request and task.pull_request.state != PullState.MERGED else None


def sum_execution_usage(executions: Sequence[AgentExecution]) -> Usage:
    """Return the total usage of these runs."""
    return reduce(budgets.add_usage, (each.usage for each in executions), Usage())


def add_execution_results_to_report(executions: Sequence[AgentExecution], report: Report) -> Report:
    """Return ``report`` with the total usage of ``executions`` and the hash of their transcript.

    Follow-up runs continue the transcript of the first run, so there is only one transcript.
    """
    transcript = executions[0].transcript_hash if executions else ""
    return report._replace(usage=sum_execution_usage(executions), transcript=transcript)


async def record_attempt_without_state_change(
    connection: AgentConnection,
    agent: AgentIdentity,
    task: str,
    role: AttemptRole,
    began_ms: int,
    ending: Ending,
    report: Report,
) -> None:
    """Record on the board an attempt or review that does not change its task's state.

    Ignore a refusal, since nothing depends on the record.
    """
    report = report._replace(kind=agent.kind)
    await connection.propose_step_with_text(
        lambda text, key: connection.board.record_attempt(
            task, ending._replace(reason=text), report, role=role, agent=agent.public_name, started_ms=began_ms,
            idem_key=key,
        ),
        ending.reason,
    )  # fmt: skip


async def _claim_task(agent: AgentIdentity, connection: AgentConnection, name: str) -> BoardSnapshot:
    """Claim a task, and return the board as it is afterwards."""
    claim = connection.board.claim
    lease = connection.lease
    outcome = await connection.propose_step(
        lambda key: claim(name, agent=agent.public_name, seconds=lease, idem_key=key)
    )
    raise_unless_accepted(outcome)
    board = await connection.read_board()
    if (board.tasks[name].state, board.tasks[name].owner) != (TaskState.CLAIMED, connection.principal):
        raise ClaimLost.from_reason(f"task {name} is {board.tasks[name].state} by now")
    return board


def raise_unless_accepted(outcome: Outcome) -> None:
    """Raise ``ClaimLost`` or ``StepNotAccepted`` unless the board has accepted the step."""
    if not isinstance(outcome, Accepted):
        raise (ClaimLost if is_refused_by_guard(outcome, *_CLAIM_GUARD_NAMES) else StepNotAccepted)(outcome)
