"""One attempt at one task, from its claim to its end. `swoosh agent` and MCP both use this, and only this.

The order of the steps is what keeps work safe:

1. The workspace is saved to the user's repository.
2. The work is published on the task's branch, but only right after a heartbeat has shown that the claim still holds.
   Otherwise it goes on a branch of its own. The branch of a pull request is left to the helper that delivers.
3. The board is told, so the next agent finds the branch.
4. The workspace is deleted, but only if all in it was published.

Work that may not be pushed, or that the remote refuses, counts as published once the repository has kept it for the
next attempt. If it is finished, it is submitted all the same, and pusher.py pushes it later.

A person who stops a task ends its claim before any of this. The next attempt then waits a moment for that work.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from functools import partial, reduce

from cluster.agents.evidence.examiner import ExaminationFailure, ExaminedWork, Examiner
from cluster.agents.evidence.policy import conclusions
from cluster.agents.evidence.policy.diff import ClassifiedDiff
from cluster.agents.git.remote import ContentRefused, NotPushed, PushWithheld
from cluster.agents.interfaces import (
    AgentIdentity,
    Execution,
    ForgeHistory,
    GateRefusal,
    Repository,
    SavedWork,
    SetupFailed,
    SetupInterrupted,
    Submission,
    UnusableDependencies,
    Workspace,
)
from cluster.agents.policy.attempts import outcomes, supervision
from cluster.agents.policy.attempts.permissions import how_to_allow, is_untrusted
from cluster.agents.policy.commits.message_body import commit_body
from cluster.agents.policy.ecosystems.source_files import ignored_earlier, still_missing
from cluster.agents.policy.refusals import is_chart_too_old, why_not
from cluster.agents.policy.scheduling import scheduler
from cluster.agents.policy.submissions.findings import sentence
from cluster.agents.policy.submissions.gate_rules import notes
from cluster.agents.policy.tasks.unmerged_dependencies import (
    TASKS_NAMED,
    Delivered,
    included_work,
    unmerged_dependencies,
)
from cluster.agents.policy.text import SHORT, head, listed, one_line
from cluster.agents.runner.connection import Connection
from cluster.agents.runner.requests import Requests
from cluster.agents.runner.supervisor import LOOK_SECONDS
from cluster.agents.steps import FORBIDDEN_TEXT_PLACEHOLDER, is_refused_by
from swoosh import budgets, limits
from swoosh.client import Accepted, Outcome, Refused, Unknown
from swoosh.client.tasks import Ending, Report, Seen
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
    TaskState,
    Unpushed,
    Usage,
)

_CLAIM_GUARDS = ("task_ready", "agents_unpaused", "budget_left", "task_held", "task_returnable", "attempt_current")


class NotAccepted(Exception):
    """The board has not taken a step, or it is unknown whether it has."""

    def __init__(self, outcome: Refused | Unknown) -> None:
        unknown = "the cluster did not answer in time, so this may or may not have happened"
        super().__init__("; ".join(outcome.reasons) or outcome.code if isinstance(outcome, Refused) else unknown)


class ClaimLost(NotAccepted):
    """The agent does not have the task: it did not get it, its lease has ended, or a person took it."""

    @classmethod
    def because(cls, reason: str) -> ClaimLost:
        """For a loss that the agent has read on the board."""
        return cls(Refused(Code.GUARD_REJECTED, (reason,)))


class MessageUnread(NotAccepted):
    """The board takes no submission before the agent has had the newest message. The agent still has the task."""


@dataclass(frozen=True, slots=True)
class Published:
    """Saved work, and the branch that has it; None if there was nothing new, or if it was ``not_pushed``."""

    saved: SavedWork
    branch: str | None
    not_pushed: NotPushed | None = None


class Attempt:
    """A claim on the task ``name``, and the workspace for it. ``board`` was read after the claim.

    Steps raise ``ClaimLost`` or ``NotAccepted``, and calls to the repository ``RepositoryError``.
    """

    def __init__(
        self, agent: AgentIdentity, connection: Connection, repository: Repository, name: str, board: Seen
    ) -> None:
        self._agent, self._connection, self._repository = agent, connection, repository
        self.name, self.board = name, board
        self.number, self.merges = self.task.claims, scheduler.merges(board)
        self.started_ms = connection.now_ms
        self.workspace: Workspace | None = None
        self.executions: list[Execution] = []
        """The runs of the agent's program that SWOOSH has started: the first one, and its follow-ups."""
        self.requests = Requests(connection, name)
        self.messages = 0
        """The number of the last message that the agent has had."""
        self._reported_usage, self._reported_messages = Usage(), 0
        self._saved: SavedWork | None = None
        self._published: Published | None = None
        self.wrote = True
        """Whether the attempt may have changed something. Only a save can show that it has not."""
        self.summary, self.subject = "", self.task.title
        """What the agent says about its work on the whole task, and the subject for the commit."""
        self.denied: list[str] = []
        """The commands that the agent was not allowed to run."""
        self.earlier_bases: list[str] = []
        """Those of the workspaces that it has left because the work no longer merged."""
        self._wrote_earlier = False

    @classmethod
    async def claim(cls, agent: AgentIdentity, connection: Connection, repository: Repository, name: str) -> Attempt:
        """Claim a task."""
        return cls(agent, connection, repository, name, await _claim(agent, connection, name))

    async def claim_again(self) -> None:
        """Take the task back after the lease has ended, if nobody else has. The workspace stays as it is."""
        self.number = (await _claim(self._agent, self._connection, self.name)).tasks[self.name].claims

    @property
    def task(self) -> BoardTask:
        """The task as it was at the claim."""
        return self.board.tasks[self.name]

    @property
    def running(self) -> supervision.Running:
        """How far the attempt has got."""
        usage = usage_of(self.executions)
        return supervision.Running(self.name, self.number, usage, self.messages, self.requests.awaited)

    async def open(self) -> Workspace:
        """Make the workspace. It gets no earlier work that was discarded by a reset of the target."""
        self.wrote = self._wrote_earlier
        await self._wait_for_stopped_work()
        queue, rules = (await self._connection.snapshot()).queue, self.board.rules
        bases = (*self._bases(), *(queue.following.replaced if queue.following else ()))
        history = self._forge_history()
        self.workspace = await self._connection.call(
            lambda: self._repository.open(self._agent, self.name, self.number, rules, queue.discarded, history, bases)
        )
        self.wrote = True
        self.summary = self.summary or (self.workspace.resumed and self.task.earlier_summary) or ""
        return self.workspace

    async def reopen(self, saved: SavedWork) -> Workspace:
        """Move saved work to a new workspace on the newest commit of the target. Its conflicts are marked there."""
        await self.publish(saved)
        self.earlier_bases.append(saved.base)
        self._wrote_earlier = self.wrote
        await self.close()
        self._saved = self._published = None
        return await self.open()

    def _forge_history(self) -> ForgeHistory | None:
        """None unless a forge merges. A missing merge is asked about once, since a squash may have brought its work."""
        task, rules, delivered = self.task, self.board.rules, delivered_commit(self.task)
        if not rules.delivery:
            return ForgeHistory(delivered) if delivered else None
        asked = " ".join(each.question for each in task.answers or ())  # a question names the merge by its commit
        before = {name: self.board.tasks[name] for name in task.after}
        merges = {
            name: other.merged
            for name, other in before.items()
            if other.state == TaskState.MERGED and other.merged[:SHORT] not in asked
        }
        return ForgeHistory(delivered, self._bases(), merges, self._dependencies() if rules.delivery.stacks else ())

    def _dependencies(self) -> tuple[Delivered, ...]:
        """The unmerged work that the task builds on, by the newest board. Raises DependenciesUnfit."""
        tasks = self._connection.latest.board.tasks
        dependencies = unmerged_dependencies(self.name, tasks)
        if missing := [each.task for each in dependencies if each.commit is None]:
            raise UnusableDependencies(f"it builds on {listed(missing, TASKS_NAMED)}, which is in no open pull request")
        return included_work(dependencies, tasks)

    def blocked_by(self, error: UnusableDependencies) -> Ending:
        """The end of an attempt that cannot begin. No agent has run, and none does before the next merge."""
        return Ending(AttemptOutcome.BLOCKED, head(str(error)), until_merges=self.merges + 1)

    def _bases(self) -> tuple[str, ...]:
        """The commits on which earlier work on the task began, as far as they are known."""
        bases = {each.base for each in self.task.attempts or () if each.role == AttemptRole.WORK}
        return tuple(sorted(each for each in {*bases, *self.earlier_bases, self.task.base} if each))

    async def _wait_for_stopped_work(self) -> None:
        """After a quick retry, give the stopped agent time to save its work. It may be on another machine."""
        connection, task = self._connection, self.task
        deadline = connection.clock.monotonic() + supervision.SAVE_WAIT_MS / 1000  # this machine's date may be wrong
        while supervision.awaits_stopped_work(task, connection.principal, connection.now_ms):
            if connection.clock.monotonic() > deadline:
                return
            await connection.clock.sleep(LOOK_SECONDS)
            task = (await connection.read()).tasks[self.name]

    async def heartbeat(self, note: str = "") -> None:
        """Renew the lease, report the usage and the messages read so far, and show ``note`` beside the task."""
        connection, usage, messages = self._connection, usage_of(self.executions), self.messages
        withdraws = self.requests.is_withdrawn
        renew = partial(connection.board.renew, self.name, usage=usage, messages=messages, withdraws=withdraws)
        outcome = await connection.step_with_text(
            lambda text, key: renew(seconds=connection.lease, note=text, idem_key=key), note
        )
        check_accepted(outcome)
        self._reported_usage, self._reported_messages = usage, messages
        if withdraws:
            self.requests.forget()

    @property
    def has_news(self) -> bool:
        """Whether the next heartbeat should come early: for a message, a withdrawn request, or a budget."""
        if self.messages > self._reported_messages or self.requests.is_withdrawn:
            return True
        unreported = budgets.growth(self._reported_usage, usage_of(self.executions))
        return supervision.is_usage_due(self._connection.latest, self.name, unreported, self._connection.now_ms)

    # --- the work -----------------------------------------------------------------------------------------------------

    async def save(self) -> SavedWork | None:
        """Put all that is in the workspace on refs of the user's repository. None if there is no workspace."""
        if self.workspace is not None:
            self._saved, self.wrote = None, True
            self._saved = await self.workspace.save()
            self.wrote = self._wrote_earlier or self._saved.changed or bool(self._saved.strays)
        return self._saved

    async def with_dependencies(self, saved: SavedWork) -> SavedWork | GateRefusal:
        """The finished work with lock files that fit its manifests. The workspace gets the packages too."""
        if self.workspace is None or saved.problems:
            return saved
        try:
            is_updated = await self.workspace.update_dependencies(saved, self.board.rules)
        except SetupInterrupted:
            raise
        except SetupFailed as error:
            return GateRefusal((str(error),))
        return (await self.save() or saved) if is_updated else saved

    async def inspect(self, saved: SavedWork, title: str) -> Submission | GateRefusal:
        """Take saved work through the submission gate."""
        resumed = self.workspace.resumed if self.workspace else None
        is_rejected = any(each.verdict == REJECT for each in self.task.verdicts.values())
        unchanged = resumed.commit if resumed and not saved.changed else saved.snapshot
        record = self.task.pull_request
        delivered = record.pushed if record and record.commit == self.task.commit else None
        if is_rejected and unchanged in (self.task.commit, delivered):
            return GateRefusal(("nothing was changed since it was rejected",))
        pushed = resumed.pushed if resumed else None
        body = commit_body(self.task.text, "" if self.summary == title else self.summary)
        return await self._connection.call(
            lambda: self._repository.gate(self._agent, self.name, saved, title, self.board.rules, pushed, body)
        )

    def work(self, saved: SavedWork, submission: Submission) -> ExaminedWork:
        """What is to be tested, by the newest rules and acceptance command."""
        board = self._connection.latest.board
        diff, acceptance = ClassifiedDiff(submission.files, board.rules), board.tasks[self.name].acceptance or None
        return ExaminedWork(
            submission.base or saved.base, submission.commit or saved.base, diff, board.rules, acceptance
        )

    async def test(
        self, examiner: Examiner, saved: SavedWork, submission: Submission
    ) -> Submission | ExaminationFailure:
        """The submission with its evidence, unless it fails the check or its acceptance command."""
        work = self.work(saved, submission)
        results = await examiner.examine(work)
        if isinstance(results, ExaminationFailure):
            return results
        own = conclusions.find_attempt_findings(
            self.summary, self.denied, self._ignored_sources(saved, work.diff.paths)
        )
        evidence = conclusions.build_evidence(self._connection.latest.board.tasks[self.name], work.diff, results, own)
        return replace(submission, holds=notes((*evidence.holds, *submission.holds)), evidence=evidence)

    def explained(self, reason: str, saved: SavedWork, submission: Submission | None = None) -> str:
        """The reason for a failure, and what may have caused it: ignored sources and denied commands."""
        ignored = self._ignored_sources(saved, self.work(saved, submission).diff.paths) if submission else saved.ignored
        found = conclusions.find_attempt_findings("", self.denied, ignored)
        lines = [reason, *(f"Note that {sentence(each, 3)}" for each in found)]
        if self.denied:  # the next agent reads this too
            lines.append(f"For the user: {how_to_allow(is_untrusted(self.task, self.board.tasks))}")
        return "\n".join(lines)[: limits.TEXT_CHARS_MAX]

    def _ignored_sources(self, saved: SavedWork, changed: Sequence[str]) -> list[str]:
        """The source files that this attempt or an earlier one has written, and that git has kept out of the work."""
        resumed = self.workspace.resumed if self.workspace else None
        earlier = ignored_earlier(self.task, resumed.ignored) if resumed else []
        return sorted({*saved.ignored, *still_missing(earlier, changed)})

    async def count_failed_try(self, reason: str) -> bool:
        """Count a try, and keep the claim. False if it was the last one, or the statechart is too old for that."""
        send_back = partial(self._connection.board.send_back, self.name)
        outcome = await self._connection.step_with_text(lambda text, key: send_back(text, idem_key=key), reason)
        if is_refused_by(outcome, "task_held") or not (
            is_chart_too_old(outcome) or is_refused_by(outcome, "another_try_left")
        ):
            check_accepted(outcome)
        return isinstance(outcome, Accepted)

    async def publish(self, saved: SavedWork, submission: Submission | None = None) -> str | None:
        """Put saved work on the task's branch, and return the branch.

        Raises:
            ContentRefused: the remote does not take the submission.
        """
        await self.heartbeat()
        branch = await self._publish(saved, submission, owner=True)
        if submission and self.workspace and saved == self._saved:  # the agent goes on if the board refuses it
            self.workspace.note_submission(saved, submission.commit)
        return branch

    async def publish_aside(self, saved: SavedWork) -> str | None:
        """Put saved work on a branch of its own, since somebody else may have the task. Returns the branch."""
        if self._published is not None and self._published.saved == saved:
            return self._published.branch
        return await self._publish(saved, None, owner=False)

    async def _publish(self, saved: SavedWork, submission: Submission | None, *, owner: bool) -> str | None:
        latest = self._connection.latest.board.tasks.get(self.name, self.task)  # its request may have been found since
        rework, protected = delivered_commit(latest) is not None, self._connection.latest.board.rules.protected or ()
        publish = partial(self._repository.publish, owner=owner, rework=rework, protected=protected)
        try:
            self._published = Published(
                saved, await self._connection.call(lambda: publish(self.name, saved, submission))
            )
        except NotPushed as error:
            if submission and isinstance(error, ContentRefused):
                raise
            self._published = Published(saved, None, error)
        return self._published.branch

    @property
    def why_not_pushed(self) -> str | None:
        """Where the work is and why, if it was not pushed when it was last published."""
        error = self._published.not_pushed if self._published else None
        if error is None:
            return None
        return f"the work is not pushed, and stays on {self._repository.machine}: {one_line(error.reason)}"

    def _unpushed(self, work: Submission) -> tuple[Submission, Unpushed | None]:
        """The submission with the holds that the scan has added, and what the board must know if it was not pushed."""
        error = self._published.not_pushed if self._published and work.commit else None
        if error is None:
            return work, None
        cause = PushCause.WITHHELD if isinstance(error, PushWithheld) else PushCause.REFUSED
        holds = notes((*work.holds, *error.findings)) if isinstance(error, PushWithheld) else work.holds
        reason = head(error.reason, limits.TEXT_CHARS_MAX)
        return replace(work, holds=holds), Unpushed(self._repository.machine, cause.value, reason)

    @property
    def is_published(self) -> bool:
        """Whether the workspace, as it was last saved, holds nothing that is not on a branch."""
        return self.workspace is None or (self._published is not None and self._published.saved == self._saved)

    async def close(self) -> None:
        """Delete the workspace, unless it holds work that is not on a branch. Then ``Repository.recover`` does both."""
        if self.workspace is not None and self.is_published:
            workspace, self.workspace = self.workspace, None
            await workspace.remove()

    # --- the end ------------------------------------------------------------------------------------------------------

    async def submit(self, submission: Submission | None, branch: str | None, note: str, evidence: str = "") -> None:
        """Hand in a published submission, or the address of a result that is not in the repository.

        Raises:
            MessageUnread: a message has come that the agent has not had.
        """
        work, unpushed = self._unpushed(submission or Submission(commit="", size=""))
        board, step, report = self._connection.board, self._connection.step, self._report()
        done = partial(board.done, self.name, commit=work.commit, branch=branch or "", evidence=evidence, report=report)
        done, found = partial(done, runs=work.evidence.runs, base=work.base, change=work.change), work.evidence.findings
        in_full = partial(done, note=note, holds=work.holds, remarks=work.remarks, findings=found, unpushed=unpushed)
        outcome = await step(lambda key: in_full(idem_key=key))
        if isinstance(outcome, Refused) and outcome.findings:  # any of the texts may be forbidden; a hold must stay
            holds, kinds = [FORBIDDEN_TEXT_PLACEHOLDER] * bool(work.holds), [Finding(each.kind) for each in found]
            done = partial(
                done, unpushed=unpushed and Unpushed(unpushed.machine, unpushed.cause, FORBIDDEN_TEXT_PLACEHOLDER)
            )
            outcome = await step(
                lambda key: done(note=FORBIDDEN_TEXT_PLACEHOLDER, holds=holds, findings=kinds, idem_key=key)
            )
        if isinstance(outcome, Refused) and outcome.code == Code.INPUTS_INVALID and work.holds:
            reason = f"{work.holds[0]}; it cannot be held for a person's approval: {why_not(outcome)}"
            await self.end(outcomes.failure(reason))
            raise NotAccepted(Refused(outcome.code, (reason,)))
        if isinstance(outcome, Refused) and is_refused_by(outcome, "messages_read"):
            raise MessageUnread(outcome)
        check_accepted(outcome)

    async def end(self, ending: Ending) -> None:
        """Give the task back, and say how the attempt ended."""
        board, take = self._connection.board, self._connection.step_with_text
        if (why := self.why_not_pushed) and ending.outcome != AttemptOutcome.QUESTION:
            ending = ending._replace(reason=head(f"{ending.reason}\nNote that {why}", limits.TEXT_CHARS_MAX))
        outcome = await take(
            lambda text, key: board.end_attempt(self.name, ending._replace(reason=text), self._report(), idem_key=key),
            ending.reason,
        )
        check_accepted(outcome)

    async def report_late(self, *, slept: bool) -> None:
        """Complete the record of an attempt that has lost its claim. If the machine slept, that costs no try."""
        cause = AttemptCause.SLEEP if slept else ""
        ending = Ending(AttemptOutcome.INTERRUPTED, "the agent had lost its claim", cause)
        await record(
            self._connection, self._agent, self.name, AttemptRole.WORK, self.started_ms, ending, self._report()
        )

    def _report(self) -> Report:
        base = self.workspace.base if self.workspace else ""
        report = Report(self.number, base, self.merges, self.wrote, messages=self.messages, kind=self._agent.kind)
        return report_of(self.executions, report)


def delivered_commit(task: BoardTask) -> str | None:
    """The commit that was delivered to the task's pull request, if that is open or could be reopened."""
    return task.pull_request.pushed if task.pull_request and task.pull_request.state != PullState.MERGED else None


def usage_of(executions: Sequence[Execution]) -> Usage:
    """What these runs have used together."""
    return reduce(budgets.plus, (each.usage for each in executions), Usage())


def report_of(executions: Sequence[Execution], report: Report) -> Report:
    """The report with the usage of these runs, and the transcript of the first, which its follow-ups continue."""
    transcript = executions[0].transcript_hash if executions else ""
    return report._replace(usage=usage_of(executions), transcript=transcript)


async def record(
    connection: Connection,
    agent: AgentIdentity,
    task: str,
    role: AttemptRole,
    began_ms: int,
    ending: Ending,
    report: Report,
) -> None:
    """Record an attempt that does not move its task. A refusal is ignored: nothing depends on the record."""
    report = report._replace(kind=agent.kind)
    await connection.step_with_text(
        lambda text, key: connection.board.record_attempt(
            task, ending._replace(reason=text), report, role=role, agent=agent.public_name, started_ms=began_ms,
            idem_key=key,
        ),
        ending.reason,
    )  # fmt: skip


async def _claim(agent: AgentIdentity, connection: Connection, name: str) -> Seen:
    """Claim a task, and return the board as it is afterwards."""
    claim, lease = connection.board.claim, connection.lease
    outcome = await connection.step(lambda key: claim(name, agent=agent.public_name, seconds=lease, idem_key=key))
    check_accepted(outcome)
    board = await connection.read()
    if (board.tasks[name].state, board.tasks[name].owner) != (TaskState.CLAIMED, connection.principal):
        raise ClaimLost.because(f"task {name} is {board.tasks[name].state} by now")
    return board


def check_accepted(outcome: Outcome) -> None:
    """Raise ``ClaimLost`` or ``NotAccepted`` unless the board has taken a step."""
    if not isinstance(outcome, Accepted):
        raise (ClaimLost if is_refused_by(outcome, *_CLAIM_GUARDS) else NotAccepted)(outcome)
