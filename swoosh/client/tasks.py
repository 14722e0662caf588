"""The board of a project, as agents, reviewers and people use it.

    board = Board(client, "atlas")
    for name in (await board.read()).ready:
        if isinstance(await board.claim(name, agent="ada", seconds=60), Accepted):
            ...

Every call is one signed step and returns its outcome; a refusal says what to do next. After ``Unknown``, make the same
call with its ``idem_key``.

A call that a person has decided on takes ``seen``: the result of ``mark_task`` or ``mark_rules`` for what the person
was shown. The step is then refused if the question, attempt, submission or revision that it is about has changed.
"""

from collections.abc import AsyncIterator, Iterable, Mapping, Sequence
from typing import Any, NamedTuple, Self

import msgspec

from swoosh import statements, subjects
from swoosh.board_council import BoardCouncil
from swoosh.client.answers import Outcome, Refused, ResponseWithHlc, State
from swoosh.client.board_view import BoardCache, sort_by_task_number
from swoosh.client.client import RESYNC_EVENT_ID, Client
from swoosh.client.task_index import (
    IndexedTasks,
    TaskCounts,
    TaskGroup,
    count_board_tasks,
    get_task_index,
)
from swoosh.outcome import Code
from swoosh.proposal import CLUSTER
from swoosh.state import (
    AgentPool,
    AnsweredQuestion,
    BoardTask,
    Budget,
    Choice,
    ConflictSource,
    Criterion,
    CriterionResult,
    Delivery,
    EvidenceRun,
    Finding,
    LineComment,
    MergeQueue,
    MergeWarning,
    PoolPause,
    ProjectHold,
    ProjectUsage,
    ProposedTask,
    PullContent,
    RebuildAnswer,
    RemarkReply,
    RepositoryIdentity,
    TaskRules,
    Unpushed,
    Usage,
)
from swoosh.subjects import Subject

PROGRESS_ONLY_TRANSITIONS = (
    "TASK_CLAIMED",
    "TASK_RENEWED",
    "CHECK_STARTED",
    "CHECK_FINISHED",
    "AGENTS_PRESENT",
    "RUNNER_REPORTED",
)
"""Lists the transitions that only report progress: they change the board, but create no new work for any agent or
merger.
"""
HOLD_REGIONS = ("Lifecycle", "Policy", "Control")
"""Lists the regions of the state that ``explain_project_hold`` reads."""


def explain_project_hold(project: State | None) -> tuple[str, str]:
    """Return two texts: why the project accepts no transitions now, and who can change that.

    The second text is empty if the project has ended. Both texts are empty if the project accepts transitions.
    """
    if project is None:
        return "there is no such project", "its creator"
    regions = project.projection
    if regions["Lifecycle"]["Phase"] == "TERMINATED":
        return f"the project has ended: {regions['Lifecycle']['Reason']}", ""
    if regions["Policy"]["Phase"] == "QUARANTINED":
        return f"the project is quarantined: {regions['Policy']['Rationale']}", "a policy signer"
    if regions["Control"]["Paused"]:
        return "the project is paused", "an operator or the license"
    if regions["Lifecycle"]["Phase"] == "BOOT":
        return "the project has no license yet", "the signer of a license"
    return "", ""


def build_changed_subject_refusal(change: str) -> Refused:
    """Build the refusal that the cluster would give for a ``change`` of an action's subject."""
    return Refused(Code.GUARD_REJECTED, (change,), subjects.SUBJECT_GUARD)


class _RulesAndTasks(NamedTuple):
    rules: TaskRules
    tasks: dict[str, BoardTask]


class BoardSnapshot(_RulesAndTasks):
    """Holds the board as it was read: the rules, and the tasks by id in the order in which they were added.

    Later reads do not change a snapshot. The caller may modify the dict ``tasks``, but the task objects in it are
    shared and must not be changed. The snapshot's lists and counts come from an index, unless the caller has made or
    changed the dict. They leave out tasks that were ``removed`` after the retention period. Removed tasks stay in the
    dict, because other tasks may refer to them.

    ``council`` is the council that works on the board, if any. ``hold`` says why no agent may run, and ``policy_hash``
    names the node's policy for secrets; nodes up to 0.11 send neither. These are attributes and not items of the tuple,
    because callers unpack the tuple into rules and tasks.
    """

    council: BoardCouncil | None = None
    hold: ProjectHold | None = None
    policy_hash: str | None = None

    def __new__(
        cls,
        rules: TaskRules,
        tasks: dict[str, BoardTask],
        council: BoardCouncil | None = None,
        hold: ProjectHold | None = None,
        policy_hash: str | None = None,
    ) -> Self:
        board = super().__new__(cls, rules, tasks)
        board.council = council
        board.hold = hold
        board.policy_hash = policy_hash
        return board

    @property
    def ready(self) -> list[str]:
        """Return the ids of the tasks that an agent can claim now."""
        return list(get_task_index(self.tasks).get_task_names(TaskGroup.READY))

    @property
    def unfinished(self) -> list[str]:
        """Return the ids of the tasks that are not finished yet."""
        return list(get_task_index(self.tasks).get_task_names(TaskGroup.UNFINISHED))

    @property
    def active(self) -> list[str]:
        """Return the ids of the unfinished tasks that are not open: claimed, in review, waiting to be merged, or
        stuck.
        """
        return list(get_task_index(self.tasks).get_task_names(TaskGroup.ACTIVE))

    @property
    def removed(self) -> list[str]:
        """Return the ids of the finished tasks whose details were removed after the retention period.

        Only their ids, outcomes and commits remain.
        """
        return list(get_task_index(self.tasks).get_task_names(TaskGroup.REMOVED))

    def in_state(self, *states: str) -> list[str]:
        """List the ids of the tasks that are in one of these states."""
        return get_task_index(self.tasks).list_tasks_in_states(states)

    def count_in(self, *states: str) -> int:
        """Count the tasks that are in one of ``states``.

        The count covers the whole board, even if this snapshot is only an excerpt.
        """
        counts = self.totals.counts
        return sum(counts.get(state, 0) for state in set(states))

    @property
    def totals(self) -> TaskCounts:
        """Return how many tasks are in each state, and how many are finished.

        The counts cover the whole board, even if this snapshot is only an excerpt.
        """
        return count_board_tasks(self.tasks)


class FullBoardSnapshot(NamedTuple):
    """Holds a project's board, merge queue, usage and agent pools at one moment.

    Some of the ``pools`` may have expired.
    """

    board: BoardSnapshot
    queue: MergeQueue
    usage: ProjectUsage
    pools: Mapping[str, AgentPool] = {}


class BoardExcerpt(NamedTuple):
    """Holds a part of a board.

    ``shown`` lists the ids of the selected tasks. ``board`` has these tasks, and also the tasks that they are waiting
    for.
    """

    board: BoardSnapshot
    shown: list[str]
    queue: MergeQueue
    usage: ProjectUsage = ProjectUsage()
    pools: Mapping[str, AgentPool] = {}


class _ExcerptResponse(ResponseWithHlc, frozen=True):
    """Holds the response to ``GET /board/excerpt``."""

    rules: TaskRules
    tasks: dict[str, BoardTask]
    queue: MergeQueue
    shown: list[str]
    counts: dict[str, int]
    finished: int
    removed: int = 0
    usage: ProjectUsage = ProjectUsage()
    pools: dict[str, AgentPool] = msgspec.field(default_factory=dict)
    council: BoardCouncil | None = None
    hold: ProjectHold | None = None
    policy_hash: str | None = None


class Report(NamedTuple):
    """Holds an agent's report on one attempt at a task.

    ``swoosh.state.Attempt`` explains the fields.

    ``number`` is the attempt's number, which is the task's ``claims`` after the claim. An agent that reports
    ``wrote=False`` has changed nothing, and so may still review the task later. An agent that reports how many
    ``messages`` it has received cannot submit while the task has further, unread messages.
    """

    number: int
    base: str = ""
    merges: int = 0
    wrote: bool = True
    usage: Usage = Usage()
    transcript: str = ""
    messages: int | None = None
    kind: str | None = None

    def inputs(self) -> dict[str, Any]:
        """Convert the report to the inputs of a proposal."""
        return _omit_none_values({**self._asdict(), "usage": _amounts_to_inputs(self.usage)})


class Ending(NamedTuple):
    """Describes how an attempt at a task ended, with values of ``AttemptOutcome`` and ``AttemptCause``.

    A blocked attempt may name the tasks that it ``needs``, which become dependencies, or may wait until
    ``until_merges`` tasks are finished. An unavailable agent may give the time ``until_ms`` at which it can work again.
    """

    outcome: str
    reason: str
    cause: str = ""
    needs: tuple[str, ...] = ()
    until_merges: int = 0
    until_ms: int = 0


class WorkLocation(NamedTuple):
    """Says that the merged work of ``task`` also exists in another commit.

    ``merge`` is the task's merge commit, and ``commit`` is the other commit with the same change.
    """

    task: str
    merge: str
    commit: str


class FinishedCheck(NamedTuple):
    """Holds a merger's report on a finished check. ``swoosh.state.Check`` explains the fields.

    ``submissions`` has the commit of each task that was checked. ``failure`` is the end of a failed command's output.
    """

    purpose: str
    tree: str
    outcome: str
    command: str
    setup: str
    submissions: Mapping[str, str]
    duration_ms: int = 0
    output: str = ""
    failure: str = ""
    machine: str = ""

    def inputs(self) -> dict[str, Any]:
        """Convert the check to the inputs of a proposal."""
        submissions = [{"task": task, "commit": commit} for task, commit in self.submissions.items()]
        return {**self._asdict(), "submissions": submissions}


def _omit_empty_inputs(**inputs: Any) -> dict[str, Any]:
    """Return only the proposal inputs whose values are not empty, zero or false."""
    return {name: value for name, value in inputs.items() if value}


def _omit_none_values(members: Mapping[str, Any]) -> dict[str, Any]:
    return {name: value for name, value in members.items() if value is not None}


def _structs_to_inputs(items: Iterable[msgspec.Struct]) -> list[dict[str, Any]]:
    """Convert structs of the state to dicts for a proposal's inputs.

    Leave out fields that are unset or an empty tuple, because a proposal may have only 1,000 fields.
    """
    named = (msgspec.structs.asdict(item).items() for item in items)
    empty = ((), msgspec.UNSET)
    return [{name: list(v) if isinstance(v, tuple) else v for name, v in each if v not in empty} for each in named]


def _amounts_to_inputs(amounts: Usage | Budget) -> dict[str, Any]:
    return _omit_none_values(msgspec.structs.asdict(amounts))


class Board:
    """Reads and changes the task board of one project. The client's key signs every change.

    Args:
        view: caches the board between reads. ``Board`` objects of the same project may share one cache.
    """

    def __init__(self, client: Client, project: str, view: BoardCache | None = None) -> None:
        self.client = client
        self.project = project
        self._view = view or BoardCache()

    async def read(self) -> BoardSnapshot:
        """Read the rules and all tasks. Only the first read fetches everything, and later ones fetch only the changes.

        Raises:
            Rejected: there is no such project.
            Unavailable: no node responded in time.
        """
        return (await self.read_with_queue())[0]

    async def read_with_queue(self) -> tuple[BoardSnapshot, MergeQueue]:
        """Read the board and the merge queue's state at the same moment, and return both.

        The queue's state has the recorded commit of the target branch and the recorded checks.
        """
        snapshot = await self.snapshot()
        return snapshot.board, snapshot.queue

    async def snapshot(self) -> FullBoardSnapshot:
        """Read the board, the merge queue, the usage and the agent pools, all at the same moment."""
        board = await self._view.read(self.client, self.project)
        seen = BoardSnapshot(
            board.rules, IndexedTasks.from_tasks(board.tasks), board.council, board.hold, board.policy_hash
        )
        return FullBoardSnapshot(seen, board.queue, board.usage, board.pools)

    async def excerpt(self, *names: str, each: int = 0) -> BoardExcerpt:
        """Read a part of the board: the tasks in ``names`` that exist, and the first ``each`` tasks of every state, at
        most 1,000.

        States that need a person come first. Open tasks are listed in the order in which agents take them, merged and
        dropped tasks newest first, and all other tasks in the order in which they were added. The response stays small,
        however large the board is. The method raises the same errors as ``read``.
        """
        query = {
            "project": self.project,
            "tasks": ",".join(name for name in names if "," not in name),
            "each": str(each),
        }
        answer = await self.client._read_and_observe_hlc(_ExcerptResponse, "/board/excerpt", query)
        tasks = IndexedTasks.from_tasks(sort_by_task_number(answer.tasks))
        tasks.totals = TaskCounts(answer.counts, answer.finished, answer.removed)
        board = BoardSnapshot(answer.rules, tasks, answer.council, answer.hold, answer.policy_hash)
        return BoardExcerpt(board, answer.shown, answer.queue, answer.usage, answer.pools)

    async def hold(self) -> str:
        """Return why the project accepts no transitions on its tasks now, or an empty string if it accepts them.

        Raises:
            Unavailable: no node responded in time.
        """
        why, who = explain_project_hold(await self.client.state(self.project, projection=HOLD_REGIONS))
        return f"{why}; only {who} can change that" if who else why

    async def changes(self, *but: str) -> AsyncIterator[None]:
        """Yield once when watching has begun, and then after every transition of the project, endlessly.

        A caller that reads the board after each yield misses no change. ``but`` names transitions to ignore, such as
        TASK_RENEWED, which each working agent proposes every few seconds.
        """
        async for event in self.client.watch(self.project, after=RESYNC_EVENT_ID):
            if event.transition not in but:
                yield

    async def names(self) -> dict[str, str]:
        """Return the registered name of each signing key, by principal."""
        state = await self.client.state(CLUSTER, projection=["Identities"])
        entries = {} if state is None else state.projection["Identities"]["Entries"]
        return {principal: identity["Name"] for principal, identity in entries.items()}

    async def add(self, tasks: Iterable[Mapping[str, Any]], *, idem_key: str | None = None) -> Outcome:
        """Add ``tasks`` to the board. Either all of them are added, or none.

        Each task has an ``id`` and a ``title``. It may have ``text``, ``after`` (the ids of tasks that must finish
        first), ``source`` (an address) and ``outside`` (true if a stranger may have written the task). A task
        may also have ``priority``, ``labels``, ``files``, ``order``, ``origin``, ``goal`` and ``auto_accept``.
        With version 6, an operator may name an ``acceptance`` command.
        """
        return await self._propose_step("TASKS_ADDED", idem_key, tasks=list(tasks))

    async def add_to_brief(
        self, brief: str | None, tasks: Iterable[Mapping[str, Any]], *, idem_key: str | None = None
    ) -> Outcome:
        """Add ``tasks`` as ``add`` does, as part of a council's ``brief`` or of none."""
        return await self._propose_step("TASKS_ADDED", idem_key, tasks=list(tasks), brief=brief or "")

    async def revise(
        self, revisions: Iterable[Mapping[str, Any]], *, seen: str | None = None, idem_key: str | None = None
    ) -> Outcome:
        """Change existing tasks. Either all ``revisions`` are applied, or none.

        Each revision has an ``id``, and may have ``priority``, ``labels``, ``files``, ``order`` and ``origin``. For an
        open or stuck task it may also have ``title``, ``text``, ``after`` and ``drop``, and for a dropped task it may
        have ``reopen``. The value of ``drop`` or ``reopen`` is the reason. With version 6, an operator may set the
        ``acceptance`` command of an open or stuck task, or remove it by passing an empty command.

        A mark is that of one task, so send only one revision with ``seen``.
        """
        return await self._propose_about(Subject.REVISION, seen, "TASKS_REVISED", idem_key, tasks=list(revisions))

    async def edit(
        self,
        task: str,
        title: str,
        text: str,
        *,
        outside: bool = False,
        seen: str | None = None,
        idem_key: str | None = None,
    ) -> Outcome:
        """Replace the title and the text of an open or stuck task.

        Set ``outside`` if a stranger may have written the new text. No edit removes that mark.
        """
        inputs = {"task": task, "title": title, "text": text, "outside": outside}
        return await self._propose_about(Subject.REVISION, seen, "TASK_EDITED", idem_key, **inputs)

    async def configure(self, rules: TaskRules, *, idem_key: str | None = None) -> Outcome:
        """Set the board's base branch, target branch, check command, required approvals and retry limit from ``rules``.

        ``change_rules`` sets the setup command, protected paths and caches.
        """
        inputs = {name: getattr(rules, name) for name in ("base", "target", "check", "approvals", "tries")}
        return await self._propose_step("TASKS_CONFIGURED", idem_key, **inputs)

    async def change_rules(
        self,
        *,
        setup: str | None = None,
        protected: Sequence[str] | None = None,
        caches: Sequence[str] | None = None,
        idem_key: str | None = None,
    ) -> Outcome:
        """Set the board's setup command, protected paths or caches.

        An argument of None leaves that rule unchanged, and an empty value removes the rule.
        """
        lists = {"protected": protected, "caches": caches}
        given: dict[str, Any] = {name: list(value) for name, value in lists.items() if value is not None}
        if setup is not None:
            given["setup"] = setup
        return await self._propose_step("TASK_RULES_CHANGED", idem_key, **given)

    async def limit_follow_ups(self, most: int | None, *, idem_key: str | None = None) -> Outcome:
        """Limit the total number of follow-up tasks that agents may add to ``most``.

        None removes the limit.
        """
        return await self._propose_step("TASK_RULES_CHANGED", idem_key, follow_ups=most)

    async def share_answers(self, answers: Sequence[AnsweredQuestion], *, idem_key: str | None = None) -> Outcome:
        """Replace the list of answered questions that is given to the agents of every task."""
        return await self._propose_step("TASK_RULES_CHANGED", idem_key, answers=_structs_to_inputs(answers))

    async def announce(
        self,
        kind: str,
        role: str,
        *,
        seconds: float,
        size: int = 1,
        labels: Sequence[str] = (),
        available: bool = True,
        heartbeats: bool = False,
        pause: PoolPause | None = None,
    ) -> Outcome:
        """Announce that a pool of agents is present for the next ``seconds``.

        Pass 0 as ``seconds`` when the pool leaves. With ``heartbeats``,
        facts of the kind ``heartbeat`` renew the announcement. ``pause`` says why the pool is not available.
        """
        pool = {"kind": kind, "role": role, "size": size, "labels": list(labels), "available": available}
        if heartbeats:
            pool["heartbeats"] = True
        if pause:
            pool["pause"] = msgspec.structs.asdict(pause)
        return await self._propose_step("AGENTS_PRESENT", None, lease_ms=int(seconds * 1000), **pool)

    async def claim(self, task: str, *, agent: str, seconds: float, idem_key: str | None = None) -> Outcome:
        """Claim an open task for ``agent``. The claim expires after ``seconds`` unless it is renewed."""
        return await self._propose_step("TASK_CLAIMED", idem_key, task=task, agent=agent, lease_ms=int(seconds * 1000))

    async def renew(
        self,
        task: str,
        *,
        seconds: float,
        note: str = "",
        usage: Usage | None = None,
        messages: int = 0,
        withdraws: bool = False,
        idem_key: str | None = None,
    ) -> Outcome:
        """Renew the claim on a task for ``seconds``, and report progress in ``note``.

        Also report the attempt's ``usage`` since its start, and how many ``messages`` the
        agent has received. ``withdraws`` cancels the agent's open question to a person (see ``request``).
        """
        more = _omit_empty_inputs(usage=usage and _amounts_to_inputs(usage), messages=messages, withdraws=withdraws)
        return await self._propose_step(
            "TASK_RENEWED", idem_key, task=task, lease_ms=int(seconds * 1000), note=note, **more
        )

    async def done(
        self,
        task: str,
        *,
        commit: str = "",
        branch: str = "",
        evidence: str = "",
        note: str = "",
        holds: Sequence[str] = (),
        remarks: Sequence[str] = (),
        findings: Sequence[Finding] = (),
        runs: Sequence[EvidenceRun] = (),
        base: str = "",
        change: str = "",
        report: Report | None = None,
        proposal: Sequence[ProposedTask] = (),
        unpushed: Unpushed | None = None,
        subject: str = "",
        replies: Sequence[RemarkReply] = (),
        idem_key: str | None = None,
    ) -> Outcome:
        """Submit the work on a claimed task: either a ``commit``, or as ``evidence`` the address of a result that is in
        no repository.

        ``holds`` lists reasons why only a person may approve the submission. ``remarks`` are shown to the reviewer.
        ``runs`` says how the work was tested, and ``findings`` says what the tests have shown. With a ``base``, only
        the difference between ``base`` and ``commit`` is merged, and ``change`` is the id of that difference.

        A goal submits a ``proposal`` of tasks instead, with an ``evidence`` that differs from one proposal to the next.
        A commit that is marked as ``unpushed`` is neither reviewed by agents nor merged before ``pushed`` is called.

        ``subject`` becomes the title of the task's pull request, and ``replies`` answer the remarks there.
        A commit that ``request_changes`` has sent back keeps its verdicts if it is submitted
        again.
        """
        more = _omit_empty_inputs(holds=list(holds), remarks=list(remarks), attempt=report and report.inputs())
        more |= _omit_empty_inputs(
            proposal=_structs_to_inputs(proposal),
            findings=_structs_to_inputs(findings),
            runs=_structs_to_inputs(runs),
            base=base,
            change=change,
            subject=subject,
            replies=_structs_to_inputs(replies),
        )
        if unpushed:
            more["unpushed"] = {"machine": unpushed.machine, "cause": unpushed.cause, "reason": unpushed.reason}
        inputs = {"task": task, "commit": commit, "branch": branch, "evidence": evidence, "note": note, **more}
        signature = self.client.sign_statement(statements.build_submission_statement(self.project, task, commit))
        return await self._propose_step("TASK_DONE", idem_key, **inputs, signature=signature)

    async def hold_submission(
        self, task: str, commit: str, holds: Sequence[str] = (), *, withhold: bool = False, idem_key: str | None = None
    ) -> Outcome:
        """Make a submission wait for an approval again, because of new ``holds`` or because it lacks valid approvals.

        With ``withhold``, an operator must also allow its push.
        """
        more = _omit_empty_inputs(holds=list(holds), withhold=withhold)
        return await self._propose_step("TASK_HELD", idem_key, task=task, commit=commit, **more)

    async def allow_push(
        self, task: str, commit: str, *, seen: str | None = None, idem_key: str | None = None
    ) -> Outcome:
        """Allow a submission whose push was withheld to be pushed to the shared remote.

        This does not approve the submission.
        """
        return await self._propose_about(
            Subject.SUBMISSION, seen, "TASK_PUSH_ALLOWED", idem_key, task=task, commit=commit
        )

    async def pushed(self, task: str, commit: str, branch: str, *, idem_key: str | None = None) -> Outcome:
        """Report that a submitted commit, which had not been pushed so far, is now on ``branch`` of the shared
        remote.
        """
        return await self._propose_step("TASK_PUSHED", idem_key, task=task, commit=commit, branch=branch)

    async def push_failed(
        self, task: str, commit: str, reason: str, *, failed: bool = False, idem_key: str | None = None
    ) -> Outcome:
        """Report why the shared remote refuses the push of a submission.

        Set ``failed`` if the work itself is the cause, so that the task is sent back for rework.
        """
        return await self._propose_step(
            "TASK_PUSH_FAILED", idem_key, task=task, commit=commit, reason=reason, failed=failed
        )

    async def send_back(self, task: str, reason: str, *, idem_key: str | None = None) -> Outcome:
        """Count a failed attempt at the task, but keep the claim so that the agent can fix the work.

        The step is refused if the task has reached its retry limit.
        """
        return await self._propose_step("TASK_SENT_BACK", idem_key, task=task, reason=reason)

    async def give_back(
        self, task: str, reason: str, *, failed: bool = False, seen: str | None = None, idem_key: str | None = None
    ) -> Outcome:
        """Give up the claim on a task, so that other agents can take it.

        Set ``failed`` to count a failed attempt. After several failed attempts, the task waits for a person.
        """
        inputs = {"task": task, "reason": reason, "failed": failed}
        return await self._propose_about(Subject.ATTEMPT, seen, "TASK_RETURNED", idem_key, **inputs)

    async def end_attempt(self, task: str, ending: Ending, report: Report, *, idem_key: str | None = None) -> Outcome:
        """Give up the claim on a task, and record how the attempt ended.

        The ``ending`` determines what the task waits for before it is claimed again.
        """
        inputs = _omit_empty_inputs(**ending._replace(needs=())._asdict()) | _omit_empty_inputs(
            needs=list(ending.needs)
        )
        return await self._propose_step("TASK_RETURNED", idem_key, task=task, attempt=report.inputs(), **inputs)

    async def record_attempt(
        self,
        task: str,
        ending: Ending,
        report: Report,
        *,
        role: str,
        agent: str,
        started_ms: int,
        idem_key: str | None = None,
    ) -> Outcome:
        """Record a reviewer's run, or an attempt whose claim has already expired, in the task's list of attempts.

        The task's state does not change.
        """
        how = {"outcome": ending.outcome, "cause": ending.cause, "reason": ending.reason}
        who = {"role": role, "agent": agent, "started_ms": started_ms}
        return await self._propose_step(
            "TASK_ATTEMPT_RECORDED", idem_key, task=task, attempt=report.inputs(), **how, **who
        )

    async def answer(
        self, task: str, answer: str, *, for_all: bool = False, seen: str | None = None, idem_key: str | None = None
    ) -> Outcome:
        """Answer an agent's question about a task, and reopen the task.

        With ``for_all``, the agents of all tasks get the answer too.
        """
        inputs = {"task": task, "answer": answer, **_omit_empty_inputs(for_all=for_all)}
        return await self._propose_about(Subject.QUESTION, seen, "TASK_ANSWERED", idem_key, **inputs)

    async def judge(
        self,
        task: str,
        commit: str,
        verdict: str,
        reason: str = "",
        *,
        comments: Sequence[LineComment] = (),
        tasks: Sequence[ProposedTask] = (),
        seen: str | None = None,
        idem_key: str | None = None,
    ) -> Outcome:
        """Give the ``verdict`` ``approve`` or ``reject`` on a submission that somebody else has written.

        A rejection may have line ``comments``, and the approval of a goal's plan may have
        the edited ``tasks``.
        """
        more = _omit_empty_inputs(comments=_structs_to_inputs(comments), tasks=_structs_to_inputs(tasks))
        inputs = {"task": task, "commit": commit, "verdict": verdict, "reason": reason, **more}
        statement = statements.verdict(self.project, task, commit, verdict, statements.hash_free_text(reason))
        inputs["signature"] = self.client.sign_statement(statement)
        return await self._propose_about(Subject.SUBMISSION, seen, "TASK_JUDGED", idem_key, **inputs)

    async def delay(
        self, task: str, commit: str, reason: str, *, cause: str | None = None, idem_key: str | None = None
    ) -> Outcome:
        """Record why a task's accepted commit is not merged yet.

        Pass an empty ``reason`` once the commit can be merged.

        ``cause`` is a code for the reason.
        """
        inputs = {"task": task, "commit": commit, "reason": reason, **_omit_empty_inputs(cause=cause)}
        return await self._propose_step("TASK_DELAYED", idem_key, **inputs)

    async def merged(
        self, task: str, commit: str, merged: str, *, check: int = 0, pull_request: int = 0, idem_key: str | None = None
    ) -> Outcome:
        """Report that a task's accepted ``commit`` has been merged into the target branch, as the commit ``merged``.

        ``check`` is the number of a recorded check that the work has passed. If it is 0, the task shows as unchecked.
        ``pull_request`` is the number of the task's recorded pull request, if the forge has merged that pull request.
        """
        more = _omit_empty_inputs(check=check, pull_request=pull_request)
        return await self._propose_step("TASK_MERGED", idem_key, task=task, commit=commit, merged=merged, **more)

    async def reopen(
        self,
        task: str,
        reason: str,
        *,
        failed: bool = False,
        commit: str = "",
        conflict: bool = False,
        files: Sequence[str] = (),
        fails_with: str = "",
        source: ConflictSource | None = None,
        seen: str | None = None,
        idem_key: str | None = None,
    ) -> Outcome:
        """Reopen a task that was done, accepted, stuck, merged or dropped.

        With ``commit``, the task is reopened only while that commit is accepted and awaits its merge. ``conflict`` says
        that the commit no longer merges cleanly, and ``files`` lists the conflicting files. A conflict does not count
        as a failed attempt, and puts the task ahead of new tasks. ``fails_with`` names a merged task in combination
        with which the commit fails the check.

        A conflict may name its ``source``. A second conflict with the same source counts as
        a failed attempt.
        """
        inputs = {"task": task, "reason": reason, "failed": failed, "commit": commit}
        more = _omit_empty_inputs(conflict=conflict, files=list(files), fails_with=fails_with)
        more |= {"cause": source.cause, "against": source.commit} if source else {}
        return await self._propose_about(Subject.ATTEMPT, seen, "TASK_REOPENED", idem_key, **inputs, **more)

    async def drop(self, task: str, reason: str, *, seen: str | None = None, idem_key: str | None = None) -> Outcome:
        """Take a task off the board."""
        return await self._propose_about(Subject.ATTEMPT, seen, "TASK_DROPPED", idem_key, task=task, reason=reason)

    # --- steering -----------------------------------------------------------------------------------------------------

    async def stop(self, task: str, reason: str, *, seen: str | None = None, idem_key: str | None = None) -> Outcome:
        """Stop work on a task: end its agent's claim, if there is one, and keep other agents from claiming it.

        The task stays stuck until ``reopen`` is called.
        """
        return await self._propose_about(Subject.ATTEMPT, seen, "TASK_STOPPED", idem_key, task=task, reason=reason)

    async def message(self, task: str, text: str, *, idem_key: str | None = None) -> Outcome:
        """Send a message to the agent that works on a task, and to every agent that works on the task later."""
        return await self._propose_step("TASK_MESSAGED", idem_key, task=task, text=text)

    async def request(
        self,
        task: str,
        kind: str,
        text: str,
        *,
        detail: str = "",
        choices: Sequence[Choice] = (),
        idem_key: str | None = None,
    ) -> Outcome:
        """Ask a person a question about a task, while the agent keeps its claim.

        The answer appears in the task's field ``request``.

        ``kind`` is a value of ``RequestKind``.
        """
        asked = {"kind": kind, "text": text, "detail": detail}
        return await self._propose_step(
            "TASK_REQUEST_MADE", idem_key, task=task, **asked, choices=_structs_to_inputs(choices)
        )

    async def answer_request(
        self, task: str, attempt: int, number: int, answer: str, *, seen: str | None = None, idem_key: str | None = None
    ) -> Outcome:
        """Answer the question with the given ``number`` that an agent has asked during a running attempt.

        ``attempt`` is the number of that attempt, which is the task's ``claims``.
        """
        inputs = {"task": task, "attempt": attempt, "number": number, "answer": answer}
        return await self._propose_about(Subject.QUESTION, seen, "TASK_REQUEST_ANSWERED", idem_key, **inputs)

    async def set_budgets(
        self,
        *,
        task: Budget | None = None,
        day: Budget | None = None,
        seen: str | None = None,
        idem_key: str | None = None,
    ) -> Outcome:
        """Set the usage budget for each ``task``, for each ``day``, or both.

        An argument of None leaves that budget unchanged, and an empty ``Budget()`` removes it.
        """
        given = _omit_none_values({"task": task and _amounts_to_inputs(task), "day": day and _amounts_to_inputs(day)})
        return await self._propose_about(Subject.BUDGETS, seen, "BUDGETS_SET", idem_key, **given)

    async def pause(self, *, now: bool = False, idem_key: str | None = None) -> Outcome:
        """Prevent new attempts from starting. With ``now``, agents also stop the running attempts, and save their
        work.
        """
        return await self._propose_step("AGENTS_PAUSED", idem_key, now=now)

    async def resume(self, *, seen: str | None = None, idem_key: str | None = None) -> Outcome:
        """Let the agents go on after ``pause``."""
        return await self._propose_about(Subject.PAUSE, seen, "AGENTS_RESUMED", idem_key)

    # --- the merge queue ----------------------------------------------------------------------------------------------

    async def start_check(self, purpose: str, tasks: Sequence[str], *, seconds: float) -> Outcome:
        """Record that a merger begins a check of ``tasks``, which may take up to ``seconds``.

        ``purpose`` is a value of ``CheckPurpose``.
        """
        inputs = {"purpose": purpose, "tasks": list(tasks), "timeout_ms": int(seconds * 1000)}
        return await self._propose_step("CHECK_STARTED", None, **inputs)

    async def finish_check(self, check: FinishedCheck, *, idem_key: str | None = None) -> Outcome:
        """Record the result of a merger's check.

        The step is refused if the board's check command or setup command has changed since the check ran.
        """
        return await self._propose_step("CHECK_FINISHED", idem_key, **check.inputs())

    async def target_moved(
        self,
        branch: str,
        commit: str,
        *,
        previous: str,
        foreign: Sequence[str] = (),
        resets: int = 0,
        idem_key: str | None = None,
    ) -> Outcome:
        """Record that the target branch has moved from the commit ``previous`` to ``commit``.

        ``foreign`` lists the new commits that no merger has made.

        Pass the merge queue's ``resets`` counter as it was read, so that this step cannot overwrite a reset of the
        target branch that has happened since.
        """
        inputs = {"branch": branch, "commit": commit, "previous": previous, "foreign": list(foreign)}
        return await self._propose_step("TARGET_MOVED", idem_key, **inputs, **_omit_empty_inputs(resets=resets))

    async def reset_target(
        self,
        branch: str,
        commit: str,
        *,
        previous: str,
        discarded: str,
        tasks: Sequence[str],
        reason: str,
        drop: bool = False,
        foreign: Sequence[str] = (),
        idem_key: str | None = None,
    ) -> Outcome:
        """Record that the target branch is reset to ``commit``, discarding its tip ``discarded``.

        ``previous`` is the branch's last recorded commit. A running merger then moves the branch.

        ``tasks`` are the merged tasks that the branch loses. They are reopened, or dropped if ``drop`` is set.
        ``foreign`` lists the recorded commits that the branch loses and that no merger has made.
        """
        move = {"branch": branch, "commit": commit, "previous": previous, "discarded": discarded}
        lost = {"tasks": list(tasks), "foreign": list(foreign)}
        return await self._propose_step("TARGET_RESET", idem_key, **move, **lost, reason=reason, drop=drop)

    async def warn(self, warning: MergeWarning) -> Outcome:
        """Record a merger's warning, replacing any warning with the same code and task."""
        inputs = _omit_empty_inputs(**msgspec.structs.asdict(warning) | {"since_ms": None})
        return await self._propose_step("MERGE_WARNING_RAISED", None, **inputs)

    async def clear_warning(self, warning: MergeWarning) -> Outcome:
        """Remove the recorded merger warning that has the same code and task as ``warning``."""
        return await self._propose_step(
            "MERGE_WARNING_CLEARED", None, **_omit_empty_inputs(code=warning.code, task=warning.task)
        )

    # --- following the user's branch ----------------------------------------------------------------------------------
    #
    # Each takes the ``queue`` on which it was decided, and is refused if another of these steps was taken since.

    async def follow_base(self, queue: MergeQueue, branch: str, commit: str) -> Outcome:
        """Record ``commit`` as the newest commit of the user's branch.

        A merger does this before it brings that commit into the target branch.
        """
        return await self._propose_branch_following_step("BASE_FOLLOWED", queue, branch=branch, commit=commit)

    async def locate_work(
        self, queue: MergeQueue, *, taken: Sequence[WorkLocation] = (), carried: Sequence[WorkLocation] = ()
    ) -> Outcome:
        """Record further commits that contain the work of merged tasks.

        ``taken`` lists work that the user has taken into their own branch, and ``carried`` lists work that was copied
        to a rebuilt target branch.
        """
        inputs = _omit_empty_inputs(
            taken=[each._asdict() for each in taken], carried=[each._asdict() for each in carried]
        )
        return await self._propose_branch_following_step("WORK_LOCATED", queue, **inputs)

    async def request_rebuild(self, queue: MergeQueue, answers: Sequence[RebuildAnswer] = ()) -> Outcome:
        """Ask the mergers to rebuild the target branch on top of the user's branch."""
        return await self._propose_branch_following_step(
            "TARGET_REBUILD_REQUESTED", queue, answers=_structs_to_inputs(answers)
        )

    async def target_rebuilt(
        self,
        queue: MergeQueue,
        commit: str,
        *,
        base: str,
        replaced: Sequence[str],
        removed: Sequence[str] = (),
        foreign: Sequence[str] = (),
    ) -> Outcome:
        """Record that the target branch was rebuilt on the commit ``base``, and that its new tip is ``commit``.

        A merger then moves the branch there.
        """
        move = {"branch": queue.branch, "commit": commit, "previous": queue.commit, "resets": queue.resets}
        commits = {"replaced": list(replaced), "removed": list(removed), "foreign": list(foreign)}
        return await self._propose_branch_following_step("TARGET_REBUILT", queue, base=base, **move, **commits)

    async def _propose_branch_following_step(self, transition: str, queue: MergeQueue, **inputs: Any) -> Outcome:
        return await self._propose_step(
            transition, None, version=queue.following.version if queue.following else 0, **inputs
        )

    # --- a council's brief --------------------------------------------------------------------------------------------

    async def add_brief(
        self,
        task: str,
        title: str,
        text: str = "",
        *,
        file: str | None = None,
        source: str | None = None,
        checklist: bool = False,
        proposal: Sequence[Mapping[str, Any]] = (),
        outside: bool = False,
        auto_accept: bool = False,
        idem_key: str | None = None,
    ) -> Outcome:
        """Add a design brief as the goal ``task``. A ``checklist`` is only read by the agents, and not planned.

        The brief may come with a ``proposal`` of tasks, which wait for a person's acceptance.
        """
        more = _omit_empty_inputs(
            file=file,
            source=source,
            checklist=checklist,
            proposal=list(proposal),
            outside=outside,
            auto_accept=auto_accept,
        )
        return await self._propose_step("BRIEF_ADDED", idem_key, task=task, title=title, text=text, **more)

    async def revise_brief(
        self,
        task: str,
        title: str,
        text: str = "",
        *,
        outside: bool = False,
        auto_accept: bool = False,
        idem_key: str | None = None,
    ) -> Outcome:
        """Replace the text of a brief that has not ended, which is then planned again."""
        more = _omit_empty_inputs(outside=outside, auto_accept=auto_accept)
        return await self._propose_step("BRIEF_REVISED", idem_key, task=task, title=title, text=text, **more)

    async def plan_brief(
        self,
        task: str,
        revision: int,
        *,
        criteria: Sequence[Criterion] = (),
        proposal: Sequence[ProposedTask] = (),
        drop: Sequence[str] = (),
        holds: Sequence[str] = (),
        note: str = "",
        report: Report | None = None,
        idem_key: str | None = None,
    ) -> Outcome:
        """Submit the plan for a claimed brief: all its ``criteria``, the new tasks, and earlier ones to ``drop``."""
        more = _omit_empty_inputs(criteria=_structs_to_inputs(criteria), proposal=_structs_to_inputs(proposal))
        more |= _omit_empty_inputs(drop=list(drop), holds=list(holds), note=note, attempt=report and report.inputs())
        return await self._propose_step("BRIEF_PLANNED", idem_key, task=task, revision=revision, **more)

    async def verify_brief(
        self,
        task: str,
        revision: int,
        commit: str,
        results: Sequence[CriterionResult],
        *,
        missed: Sequence[Criterion] = (),
        notes: Sequence[str] = (),
        denied: Sequence[str] = (),
        note: str = "",
        report: Report | None = None,
        idem_key: str | None = None,
    ) -> Outcome:
        """Submit a claimed verification: a result for each criterion, and any that the plan has ``missed``.

        ``notes`` are the verifier's notes for the user, and ``denied`` lists the commands that it could not run.
        """
        more = _omit_empty_inputs(missed=_structs_to_inputs(missed), note=note, attempt=report and report.inputs())
        more |= _omit_empty_inputs(notes=list(notes), denied=list(denied))
        more["results"] = _structs_to_inputs(results)
        return await self._propose_step("BRIEF_VERIFIED", idem_key, task=task, revision=revision, commit=commit, **more)

    async def mark_criterion_unmet(
        self, task: str, criterion: str, reason: str, *, seen: str | None = None, idem_key: str | None = None
    ) -> Outcome:
        """Overrule the verdict on a criterion of the brief ``task``, which is planned again."""
        inputs = {"task": task, "criterion": criterion, "reason": reason}
        return await self._propose_about(Subject.VERIFICATION, seen, "BRIEF_CRITERION_UNMET", idem_key, **inputs)

    # --- forges -------------------------------------------------------------------------------------------------------
    #
    # ``by`` names a person at the forge, such as ``github:grace``. ``events`` are the comments, reviews and so on
    # there that a step acts on, as {id: time in milliseconds}. A step is refused if one of them was acted on before.

    async def set_delivery(self, delivery: Delivery | None, *, idem_key: str | None = None) -> Outcome:
        """Set how accepted work is delivered: as pull requests at the forge that ``delivery`` names, or merged by
        SWOOSH itself if ``delivery`` is None.

        Once a delivery is set, only an operator can change or remove it.
        """
        rule = (
            {"forge": delivery.forge, "reopens": delivery.reopens, **_omit_empty_inputs(stacks=delivery.stacks)}
            if delivery
            else {}
        )
        return await self._propose_step("TASK_DELIVERY_SET", idem_key, **rule)

    async def identify_repository(self, repository: RepositoryIdentity, *, idem_key: str | None = None) -> Outcome:
        """Record the forge's id and the addresses of the project's repository."""
        return await self._propose_step(
            "REPOSITORY_IDENTIFIED",
            idem_key,
            id=repository.id,
            address=repository.address,
            former=list(repository.former),
        )

    async def delivered(
        self,
        task: str,
        number: int,
        url: str,
        commit: str,
        *,
        closed: bool = False,
        content: PullContent | None = None,
        altered: bool = False,
        idem_key: str | None = None,
    ) -> Outcome:
        """Record the task's pull request, and the submitted ``commit`` that the pull request contains.

        The task's state does not change.

        ``content`` and ``altered`` have the same meaning as in ``PullRequest``.
        """
        pull = {"number": number, "url": url, "commit": commit, **_omit_empty_inputs(closed=closed, altered=altered)}
        if content:
            dependencies = [msgspec.structs.asdict(each) for each in content.dependencies]
            pull["content"] = {"base": content.base, "head": content.head, "dependencies": dependencies}
        return await self._propose_step("TASK_DELIVERED", idem_key, task=task, **pull)

    async def request_changes(
        self,
        task: str,
        commit: str,
        reason: str,
        *,
        by: str,
        events: Mapping[str, int],
        comments: Sequence[LineComment] = (),
        review: bool = False,
        idem_key: str | None = None,
    ) -> Outcome:
        """Reject a task's accepted commit because of review comments or a failed check on its pull request.

        The rejection counts as a failed attempt, unless it is a person's ``review``.
        """
        request = {"by": by, "reason": reason, "comments": _structs_to_inputs(comments), "events": dict(events)}
        request |= _omit_empty_inputs(review=review)
        return await self._propose_step("TASK_CHANGES_REQUESTED", idem_key, task=task, commit=commit, **request)

    async def declined(
        self, task: str, number: int, reason: str, *, events: Mapping[str, int], idem_key: str | None = None
    ) -> Outcome:
        """Report that a person has closed the task's pull request. The task is stuck until somebody retries it."""
        return await self._propose_step(
            "TASK_DECLINED", idem_key, task=task, number=number, reason=reason, events=dict(events)
        )

    async def merged_at_forge(self, task: str, number: int, merged: str, *, idem_key: str | None = None) -> Outcome:
        """Report that the forge has merged the task's pull request with an outdated submission.

        The submission in the pull request was no longer the task's accepted submission.
        """
        return await self._propose_step("TASK_MERGED_AT_FORGE", idem_key, task=task, number=number, merged=merged)

    async def merge_missed(self, task: str, number: int, reason: str, *, idem_key: str | None = None) -> Outcome:
        """Report that the task's pull request was merged, but the base branch does not contain the task's change."""
        return await self._propose_step("TASK_MERGE_MISSED", idem_key, task=task, number=number, reason=reason)

    async def steer(
        self,
        task: str,
        action: str,
        text: str,
        *,
        by: str,
        events: Mapping[str, int],
        state: str | None = None,
        seen: str | None = None,
        idem_key: str | None = None,
    ) -> Outcome:
        """Apply to a task the command that the person ``by`` has given at the forge.

        ``action`` is a value of ``SteeringAction``.

        If ``state`` is given, the command applies only while the task is in that state.
        """
        command = {
            "action": action,
            "by": by,
            "reason": text,
            "events": dict(events),
            **_omit_empty_inputs(state=state),
        }
        return await self._propose_about(Subject.QUESTION, seen, "TASK_STEERED", idem_key, task=task, **command)

    async def steer_brief(
        self,
        task: str,
        verdict: str,
        subject: str,
        reason: str = "",
        *,
        by: str,
        events: Mapping[str, int],
        seen: str | None = None,
        idem_key: str | None = None,
    ) -> Outcome:
        """Pass on the ``verdict`` that the person ``by`` has given on a brief at the forge.

        It is ``approve`` or ``reject`` for the plan ``subject``, or ``unmet`` for the criterion with that id. With
        the mark ``seen``, the step is refused if the criteria have been changed or verified again since.
        """
        given = {"verdict": verdict, "subject": subject, "reason": reason, "by": by, "events": dict(events)}
        return await self._propose_about(Subject.VERIFICATION, seen, "BRIEF_STEERED", idem_key, task=task, **given)

    async def _propose_about(
        self, subject: Subject, seen: str | None, transition: str, idem_key: str | None, /, **inputs: Any
    ) -> Outcome:
        """Propose a step that is refused if its ``subject`` has changed since it had the mark ``seen``."""
        if seen is None:
            return await self._propose_step(transition, idem_key, **inputs)
        outcome = await self._propose_step(transition, idem_key, **inputs, seen=seen)
        # The rest serves the statechart of 0.14.0, which takes no mark. So the mark is compared here.
        if not isinstance(outcome, Refused):
            return outcome
        if outcome.code == Code.INPUTS_INVALID and f"unknown field `{subjects.SEEN_INPUT}`" in str(outcome):
            if change := await self._explain_changed_subject(subject, seen, inputs):
                return build_changed_subject_refusal(change)
        elif outcome.code != Code.IDEM_KEY_REUSED:  # an earlier call may have sent it without the mark
            return outcome
        return await self._propose_step(transition, idem_key, **inputs)

    async def _explain_changed_subject(self, subject: Subject, seen: str, inputs: Mapping[str, Any]) -> str | None:
        if subject in subjects.RULE_SUBJECTS:
            return subjects.explain_changed_rules(subject, seen, (await self.excerpt()).board.rules)
        name = inputs["task"] if "task" in inputs else inputs["tasks"][0]["id"]
        task = (await self.excerpt(name)).board.tasks.get(name)
        return subjects.explain_changed_task(subject, seen, name, task) if task else None

    async def _propose_step(self, transition: str, idem_key: str | None, **inputs: Any) -> Outcome:
        return await self.client.propose(
            transition, project=self.project, inputs=inputs, idem_key=idem_key, on_stale="resubmit"
        )
