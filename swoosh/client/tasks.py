"""The board of a project, as agents, reviewers and people use it.

    board = Board(client, "atlas")
    for name in (await board.read()).ready:
        if isinstance(await board.claim(name, agent="ada", seconds=60), Accepted):
            ...

Every call is one signed step and returns its outcome; a refusal says what to do next. After ``Unknown``, make the same
call with its ``idem_key``.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterable, Mapping, Sequence
from typing import Any, NamedTuple, Self

import msgspec

from swoosh import statements
from swoosh.board_council import BoardCouncil
from swoosh.client.answers import Outcome, Refused, Rejected, ResponseWithHlc, State
from swoosh.client.board_view import BoardCache, sort_by_task_number
from swoosh.client.client import RESYNC_EVENT_ID, Client
from swoosh.client.task_index import (
    STATE_DISPLAY_ORDER,
    IndexedTasks,
    TaskCounts,
    TaskGroup,
    count_board_tasks,
    get_task_index,
    list_first_tasks_in_state,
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
    Delivery,
    EvidenceRun,
    Finding,
    LineComment,
    MergeQueue,
    MergeWarning,
    ProjectUsage,
    ProposedTask,
    PullContent,
    RebuildAnswer,
    TaskRules,
    Unpushed,
    Usage,
)

PROGRESS_ONLY_TRANSITIONS = ("TASK_CLAIMED", "TASK_RENEWED", "CHECK_STARTED", "CHECK_FINISHED", "AGENTS_PRESENT")
"""These transitions change the board, but give nobody new work to do."""
HOLD_REGIONS = ("Lifecycle", "Policy", "Control")
"""Lists the regions of the state that ``explain_project_hold`` reads."""


def explain_project_hold(project: State | None) -> tuple[str, str]:
    """Return why the project accepts no transitions now, and who can change that.

    The second text is empty if the project has ended. Both are empty if it accepts transitions.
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


class _RulesAndTasks(NamedTuple):
    rules: TaskRules
    tasks: dict[str, BoardTask]


class BoardSnapshot(_RulesAndTasks):
    """The board as it was read: the rules, and the tasks by id in the order in which they were added.

    Later reads do not change it. The dict is the caller's own, but the tasks in it are shared and must not be changed.
    The lists and counts below come from an index, unless the caller has made or changed the dict. They leave
    out tasks that were ``removed`` after the retention period. Those stay in the dict, since others may name them.

    ``council`` is the council that works on the board, if any. It is no item of the tuple, which callers unpack.
    """

    council: BoardCouncil | None = None

    def __new__(cls, rules: TaskRules, tasks: dict[str, BoardTask], council: BoardCouncil | None = None) -> Self:
        board = super().__new__(cls, rules, tasks)
        board.council = council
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
        """Return the ids of the finished tasks that retention has reduced to their ids, outcomes and commits."""
        return list(get_task_index(self.tasks).get_task_names(TaskGroup.REMOVED))

    def list_in_states(self, *states: str) -> list[str]:
        """List the ids of the tasks that are in one of these states."""
        return get_task_index(self.tasks).list_tasks_in_states(states)

    def count_in_states(self, *states: str) -> int:
        """Count the tasks that are in one of these states. An excerpt gives the count for the whole board."""
        counts = self.totals.counts
        return sum(counts.get(state, 0) for state in set(states))

    @property
    def totals(self) -> TaskCounts:
        """Return how many tasks are in each state, and how many are finished.

        An excerpt gives the counts for the whole board.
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

    ``board`` has the tasks in ``shown``, and the other tasks that explain why those are waiting.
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


class Report(NamedTuple):
    """Holds an agent's report on one attempt. ``swoosh.state.Attempt`` explains the fields. It needs statechart 5.

    ``number`` is the task's ``claims`` after the claim. An agent that reports ``wrote=False`` has changed nothing, and
    so may still review the task later. An agent that reports how many ``messages`` it has received cannot submit while
    there are unread ones.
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
    """Describes how an attempt ended, with values of ``AttemptOutcome`` and ``AttemptCause``. It needs statechart 5.

    A blocked attempt may name the tasks that it ``needs``, which become dependencies, or wait until ``until_merges``
    tasks are finished. An unavailable agent may say when it can work again.
    """

    outcome: str
    reason: str
    cause: str = ""
    needs: tuple[str, ...] = ()
    until_merges: int = 0
    until_ms: int = 0


class WorkLocation(NamedTuple):
    """Names a ``commit`` that contains the same work on a ``task`` as the task's ``merge`` commit."""

    task: str
    merge: str
    commit: str


class FinishedCheck(NamedTuple):
    """Holds a merger's report on a finished check. ``swoosh.state.Check`` explains the fields. It needs statechart 5.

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
    """Keep only the inputs that have a value.

    An older statechart refuses the inputs of a newer one, so they are sent only when they are set.
    """
    return {name: value for name, value in inputs.items() if value}


def _omit_none_values(members: Mapping[str, Any]) -> dict[str, Any]:
    return {name: value for name, value in members.items() if value is not None}


def _structs_to_inputs(items: Iterable[msgspec.Struct]) -> list[dict[str, Any]]:
    """Convert structs of the state to input dicts.

    Leave out fields that are empty by default, because a proposal may have only 1,000 fields.
    """
    named = (msgspec.structs.asdict(item).items() for item in items)
    empty = ((), msgspec.UNSET)
    return [{name: list(v) if isinstance(v, tuple) else v for name, v in each if v not in empty} for each in named]


def _amounts_to_inputs(amounts: Usage | Budget) -> dict[str, Any]:
    return _omit_none_values(msgspec.structs.asdict(amounts))


class Board:
    """The tasks of one project. The client's key signs every step.

    Args:
        view: what earlier reads have shown. Boards of the same project may share one.
    """

    def __init__(self, client: Client, project: str, view: BoardCache | None = None) -> None:
        self.client, self.project, self._view = client, project, view or BoardCache()

    async def read(self) -> BoardSnapshot:
        """Read the rules and all tasks. Only the first read fetches everything, and later ones fetch only the changes.

        Raises:
            Rejected: there is no such project.
            Unavailable: no node responded in time.
        """
        return (await self.read_with_queue())[0]

    async def read_with_queue(self) -> tuple[BoardSnapshot, MergeQueue]:
        """Read the board as ``read`` does, together with the merge queue's record of the target and its checks at
        the same moment.
        """
        snapshot = await self.snapshot()
        return snapshot.board, snapshot.queue

    async def snapshot(self) -> FullBoardSnapshot:
        """Read the board as ``read`` does, together with the merge queue and the usage at the same moment."""
        board = await self._view.read(self.client, self.project)
        seen = BoardSnapshot(board.rules, IndexedTasks.from_tasks(board.tasks), board.council)
        return FullBoardSnapshot(seen, board.queue, board.usage, board.pools)

    async def excerpt(self, *names: str, each: int = 0) -> BoardExcerpt:
        """Read the named tasks that exist, and the first ``each`` tasks of every state, at most 1,000.

        States that need a person come first. Open tasks are listed in the order in which agents take them, merged and
        dropped ones newest first, and the others as they were added. This fetches little, however large the board is.
        It raises the same errors as ``read``.
        """
        query = {
            "project": self.project,
            "tasks": ",".join(name for name in names if "," not in name),
            "each": str(each),
        }
        try:
            answer = await self.client._read_and_observe_hlc(_ExcerptResponse, "/board/excerpt", query)
        except Rejected:  # a node of an earlier release; if the refusal had another reason, the read raises it again
            board, queue, usage, pools = await self.snapshot()
            shown = [name for name in names if name in board.tasks]
            for state in STATE_DISPLAY_ORDER:
                shown += list_first_tasks_in_state(board.tasks, state, each)
            return BoardExcerpt(board, list(dict.fromkeys(shown)), queue, usage, pools)
        tasks = IndexedTasks.from_tasks(sort_by_task_number(answer.tasks))
        tasks.totals = TaskCounts(answer.counts, answer.finished, answer.removed)
        board = BoardSnapshot(answer.rules, tasks, answer.council)
        return BoardExcerpt(board, answer.shown, answer.queue, answer.usage, answer.pools)

    async def hold(self) -> str:
        """Return why the project accepts no transitions on its tasks now, or an empty string if it accepts them.

        Raises:
            Unavailable: no node responded in time.
        """
        why, who = explain_project_hold(await self.client.state(self.project, projection=HOLD_REGIONS))
        return f"{why}; only {who} can change that" if who else why

    async def changes(self, *but: str) -> AsyncIterator[None]:
        """Yield once when watching has begun, and then after every transition of the project, without end.

        Read the board each time, and you miss nothing. ``but`` names transitions to ignore, such as TASK_RENEWED, which
        each working agent proposes every few seconds.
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
        """Put tasks on the board, all or none.

        Each has an ``id`` and a ``title``, and may have ``text``, ``after`` (ids of tasks that come first), ``source``
        (an address) and ``outside`` (a stranger may have written it). Statechart 5 also knows ``priority``, ``labels``,
        ``files``, ``order``, ``origin``, ``goal`` and ``auto_accept``. With statechart 6, an operator may name an
        ``acceptance`` command.
        """
        return await self._propose_step("TASKS_ADDED", idem_key, tasks=list(tasks))

    async def revise(self, revisions: Iterable[Mapping[str, Any]], *, idem_key: str | None = None) -> Outcome:
        """Change tasks, all or none. It needs statechart 5.

        Each revision has an ``id``, and may have ``priority``, ``labels``, ``files``, ``order`` and ``origin``. For an
        open or stuck task it may also have ``title``, ``text``, ``after`` and ``drop``, and for a dropped one
        ``reopen``. The last two give a reason. With statechart 6, an operator may set the ``acceptance`` command of an
        open or stuck task, or remove it with an empty one.
        """
        return await self._propose_step("TASKS_REVISED", idem_key, tasks=list(revisions))

    async def edit(
        self, task: str, title: str, text: str, *, outside: bool = False, idem_key: str | None = None
    ) -> Outcome:
        """Replace the title and the text of an open or stuck task. ``outside`` is as in ``add``."""
        return await self._propose_step("TASK_EDITED", idem_key, task=task, title=title, text=text, outside=outside)

    async def configure(self, rules: TaskRules, *, idem_key: str | None = None) -> Outcome:
        """Set base, target, check, approvals and tries. ``change_rules`` sets the other rules."""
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
        """Set the setup command, protected paths or caches. A rule that is not given stays; an empty one is removed."""
        lists = {"protected": protected, "caches": caches}
        given: dict[str, Any] = {name: list(value) for name, value in lists.items() if value is not None}
        if setup is not None:
            given["setup"] = setup
        return await self._propose_step("TASK_RULES_CHANGED", idem_key, **given)

    async def limit_follow_ups(self, most: int | None, *, idem_key: str | None = None) -> Outcome:
        """Say how many tasks agents may add in all; None for any number. It needs statechart 5."""
        return await self._propose_step("TASK_RULES_CHANGED", idem_key, follow_ups=most)

    async def share_answers(self, answers: Sequence[AnsweredQuestion], *, idem_key: str | None = None) -> Outcome:
        """Replace the answers that the agents of every task get. It needs statechart 5."""
        return await self._propose_step("TASK_RULES_CHANGED", idem_key, answers=_structs_to_inputs(answers))

    async def announce(
        self, kind: str, role: str, *, seconds: float, size: int = 1, labels: Sequence[str] = (), available: bool = True
    ) -> Outcome:
        """Announce that a pool of agents is present for ``seconds``.

        Pass 0 when the pool leaves. It needs statechart 5.
        """
        pool = {"kind": kind, "role": role, "size": size, "labels": list(labels), "available": available}
        return await self._propose_step("AGENTS_PRESENT", None, lease_ms=int(seconds * 1000), **pool)

    async def claim(self, task: str, *, agent: str, seconds: float, idem_key: str | None = None) -> Outcome:
        """Take an open task. Unless the claim is renewed, it ends after this time."""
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
        """Renew the claim on a task, and report progress.

        With statechart 5, also report the attempt's usage since its start, and how many ``messages`` it has received.
        ``withdraws`` cancels an open ``request``.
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
        idem_key: str | None = None,
    ) -> Outcome:
        """Report the work: a commit, or the address of a result that is in no repository.

        With ``holds``, only a person can approve it, for these reasons. ``remarks`` are shown to its reviewer.
        ``runs`` says how it was tested, and ``findings`` what that has shown.
        With a ``base``, only the difference between that and the commit is merged. ``change`` is its id.
        The result of a goal is a ``proposal``, with an ``evidence`` that differs from one proposal to the next.
        An ``unpushed`` commit is neither reviewed by agents nor merged before ``pushed`` is called.
        """
        more = _omit_empty_inputs(holds=list(holds), remarks=list(remarks), attempt=report and report.inputs())
        more |= _omit_empty_inputs(
            proposal=_structs_to_inputs(proposal),
            findings=_structs_to_inputs(findings),
            runs=_structs_to_inputs(runs),
            base=base,
            change=change,
        )
        if unpushed:
            more["unpushed"] = {"machine": unpushed.machine, "cause": unpushed.cause, "reason": unpushed.reason}
        inputs = {"task": task, "commit": commit, "branch": branch, "evidence": evidence, "note": note, **more}
        return await self._propose_with_statement(
            "TASK_DONE", idem_key, statements.build_submission_statement(self.project, task, commit), inputs
        )

    async def allow_push(self, task: str, commit: str, *, idem_key: str | None = None) -> Outcome:
        """Let a withheld submission be pushed to the shared remote. That does not approve it."""
        return await self._propose_step("TASK_PUSH_ALLOWED", idem_key, task=task, commit=commit)

    async def pushed(self, task: str, commit: str, branch: str, *, idem_key: str | None = None) -> Outcome:
        """Report that a submission which waited for its push is on a branch of the shared remote."""
        return await self._propose_step("TASK_PUSHED", idem_key, task=task, commit=commit, branch=branch)

    async def push_failed(
        self, task: str, commit: str, reason: str, *, failed: bool = False, idem_key: str | None = None
    ) -> Outcome:
        """Report why the remote refuses a submission. With ``failed``, the work is the cause, and is sent back."""
        return await self._propose_step(
            "TASK_PUSH_FAILED", idem_key, task=task, commit=commit, reason=reason, failed=failed
        )

    async def send_back(self, task: str, reason: str, *, idem_key: str | None = None) -> Outcome:
        """Count a failed try, and keep the claim in order to fix the work. Refused if it was the task's last try."""
        return await self._propose_step("TASK_SENT_BACK", idem_key, task=task, reason=reason)

    async def give_back(self, task: str, reason: str, *, failed: bool = False, idem_key: str | None = None) -> Outcome:
        """Open a claimed task for others. After several failures it waits for a person."""
        return await self._propose_step("TASK_RETURNED", idem_key, task=task, reason=reason, failed=failed)

    async def end_attempt(self, task: str, ending: Ending, report: Report, *, idem_key: str | None = None) -> Outcome:
        """Give a claimed task back, and say how the attempt ended. That decides what the task waits for."""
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
        """Record a review, or an attempt whose claim has already ended. The task keeps its state."""
        how = {"outcome": ending.outcome, "cause": ending.cause, "reason": ending.reason}
        who = {"role": role, "agent": agent, "started_ms": started_ms}
        return await self._propose_step(
            "TASK_ATTEMPT_RECORDED", idem_key, task=task, attempt=report.inputs(), **how, **who
        )

    async def answer(self, task: str, answer: str, *, for_all: bool = False, idem_key: str | None = None) -> Outcome:
        """Answer an agent's question, and open its task again. With ``for_all``, the agents of every task get it."""
        return await self._propose_step(
            "TASK_ANSWERED", idem_key, task=task, answer=answer, **_omit_empty_inputs(for_all=for_all)
        )

    async def judge(
        self,
        task: str,
        commit: str,
        verdict: str,
        reason: str = "",
        *,
        comments: Sequence[LineComment] = (),
        tasks: Sequence[ProposedTask] = (),
        idem_key: str | None = None,
    ) -> Outcome:
        """``approve`` or ``reject`` the work of somebody else.

        With statechart 5, a rejection may have ``comments``, and the approval of a plan its edited ``tasks``.
        """
        more = _omit_empty_inputs(comments=_structs_to_inputs(comments), tasks=_structs_to_inputs(tasks))
        inputs = {"task": task, "commit": commit, "verdict": verdict, "reason": reason, **more}
        statement = statements.verdict(self.project, task, commit, verdict, statements.hash_free_text(reason))
        return await self._propose_with_statement("TASK_JUDGED", idem_key, statement, inputs)

    async def delay(
        self, task: str, commit: str, reason: str, *, cause: str | None = None, idem_key: str | None = None
    ) -> Outcome:
        """Record why the accepted commit is not merged yet. Pass an empty reason if it can be merged now.

        With statechart 6, ``cause`` is a code for that reason.
        """
        inputs = {"task": task, "commit": commit, "reason": reason, **_omit_empty_inputs(cause=cause)}
        return await self._propose_step("TASK_DELAYED", idem_key, **inputs)

    async def merged(
        self, task: str, commit: str, merged: str, *, check: int = 0, pull_request: int = 0, idem_key: str | None = None
    ) -> Outcome:
        """Report that the accepted commit is part of the target branch, in the commit ``merged``.

        ``check`` is the number of a recorded check that it has passed. Without one, the task shows as unchecked.
        ``pull_request`` is the number of its recorded request, if the forge has merged that.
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
        idem_key: str | None = None,
    ) -> Outcome:
        """Open a task that was done, accepted, stuck, merged or dropped.

        With ``commit``, only while that commit is accepted and awaits its merge. ``conflict`` says that it no longer
        merges, which costs the task no try and puts it ahead of new tasks; ``files`` says where. ``fails_with`` is a
        merged task together with which it fails the check.

        With statechart 6, a conflict may name its ``source``. A second conflict with the same one costs a try.
        """
        inputs = {"task": task, "reason": reason, "failed": failed, "commit": commit}
        more = _omit_empty_inputs(conflict=conflict, files=list(files), fails_with=fails_with)
        more |= {"cause": source.cause, "against": source.commit} if source else {}
        return await self._propose_step("TASK_REOPENED", idem_key, **inputs, **more)

    async def drop(self, task: str, reason: str, *, idem_key: str | None = None) -> Outcome:
        """Take a task off the board."""
        return await self._propose_step("TASK_DROPPED", idem_key, task=task, reason=reason)

    # --- steering; these steps need statechart 5 ----------------------------------------------------------------------

    async def stop(self, task: str, reason: str, *, idem_key: str | None = None) -> Outcome:
        """Take a task from its agent, or keep agents from taking it. It is stuck until ``reopen``."""
        return await self._propose_step("TASK_STOPPED", idem_key, task=task, reason=reason)

    async def message(self, task: str, text: str, *, idem_key: str | None = None) -> Outcome:
        """Send a message to the agent that works on a task, and to every later one."""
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
        """Ask a person something, and keep the claim. The answer appears in the task's ``request``.

        ``kind`` is a value of ``RequestKind``.
        """
        asked = {"kind": kind, "text": text, "detail": detail}
        return await self._propose_step(
            "TASK_REQUEST_MADE", idem_key, task=task, **asked, choices=_structs_to_inputs(choices)
        )

    async def answer_request(
        self, task: str, attempt: int, number: int, answer: str, *, idem_key: str | None = None
    ) -> Outcome:
        """Answer request ``number`` of the running attempt, whose number is the task's ``claims``."""
        inputs = {"task": task, "attempt": attempt, "number": number, "answer": answer}
        return await self._propose_step("TASK_REQUEST_ANSWERED", idem_key, **inputs)

    async def set_budgets(
        self, *, task: Budget | None = None, day: Budget | None = None, idem_key: str | None = None
    ) -> Outcome:
        """Set the budget of each task or of each day. One that is not given stays; ``Budget()`` removes it."""
        given = _omit_none_values({"task": task and _amounts_to_inputs(task), "day": day and _amounts_to_inputs(day)})
        return await self._propose_step("BUDGETS_SET", idem_key, **given)

    async def pause(self, *, now: bool = False, idem_key: str | None = None) -> Outcome:
        """Prevent new attempts from starting. With ``now``, agents also stop the running attempts, and save their
        work.
        """
        return await self._propose_step("AGENTS_PAUSED", idem_key, now=now)

    async def resume(self, *, idem_key: str | None = None) -> Outcome:
        """Let the agents go on after ``pause``."""
        return await self._propose_step("AGENTS_RESUMED", idem_key)

    # --- the merge queue; these steps need statechart 5 ---------------------------------------------------------------

    async def start_check(self, purpose: str, tasks: Sequence[str], *, seconds: float) -> Outcome:
        """Say that a check begins, and how long it may take. ``purpose`` is a value of ``CheckPurpose``."""
        inputs = {"purpose": purpose, "tasks": list(tasks), "timeout_ms": int(seconds * 1000)}
        return await self._propose_step("CHECK_STARTED", None, **inputs)

    async def finish_check(self, check: FinishedCheck, *, idem_key: str | None = None) -> Outcome:
        """Record how a check has ended. It is refused if the rules name other commands by now."""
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
        """Record the target's commit in place of ``previous``. No merger made the ``foreign`` commits.

        ``resets`` is that member of the queue as it was read, so that a reset since then is not overwritten.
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
        """Move the target back to ``commit``, and give up its tip ``discarded``. ``previous`` is its recorded commit.

        The merged ``tasks`` that it loses are opened again, or dropped. A running merger moves the branch.
        ``foreign`` are those of its recorded foreign commits that it loses.
        """
        move = {"branch": branch, "commit": commit, "previous": previous, "discarded": discarded}
        lost = {"tasks": list(tasks), "foreign": list(foreign)}
        return await self._propose_step("TARGET_RESET", idem_key, **move, **lost, reason=reason, drop=drop)

    async def warn(self, warning: MergeWarning) -> Outcome:
        """Record a merger's warning, in place of one with the same code and task. It needs statechart 6."""
        inputs = _omit_empty_inputs(**msgspec.structs.asdict(warning) | {"since_ms": None})
        return await self._propose_step("MERGE_WARNING_RAISED", None, **inputs)

    async def clear_warning(self, warning: MergeWarning) -> Outcome:
        """Remove the warning with this one's code and task. It needs statechart 6."""
        return await self._propose_step(
            "MERGE_WARNING_CLEARED", None, **_omit_empty_inputs(code=warning.code, task=warning.task)
        )

    # --- following the user's branch; these steps need statechart 6 ---------------------------------------------------
    #
    # Each takes the ``queue`` on which it was decided, and is refused if another of these steps was taken since.

    async def follow_base(self, queue: MergeQueue, branch: str, commit: str) -> Outcome:
        """Record the newest commit of the user's branch, before it is brought into the target."""
        return await self._propose_following_step("BASE_FOLLOWED", queue, branch=branch, commit=commit)

    async def locate_work(
        self, queue: MergeQueue, *, taken: Sequence[WorkLocation] = (), carried: Sequence[WorkLocation] = ()
    ) -> Outcome:
        """Record merged work that the user has ``taken``, or that was ``carried`` over to a rebuilt target."""
        inputs = _omit_empty_inputs(
            taken=[each._asdict() for each in taken], carried=[each._asdict() for each in carried]
        )
        return await self._propose_following_step("WORK_LOCATED", queue, **inputs)

    async def request_rebuild(self, queue: MergeQueue, answers: Sequence[RebuildAnswer] = ()) -> Outcome:
        """Ask the mergers to rebuild the target on the user's branch."""
        return await self._propose_following_step(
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
        """Record that the target belongs at ``commit``, which is built on ``base``. A merger then moves the branch."""
        move = {"branch": queue.branch, "commit": commit, "previous": queue.commit, "resets": queue.resets}
        commits = {"replaced": list(replaced), "removed": list(removed), "foreign": list(foreign)}
        return await self._propose_following_step("TARGET_REBUILT", queue, base=base, **move, **commits)

    async def _propose_following_step(self, transition: str, queue: MergeQueue, **inputs: Any) -> Outcome:
        return await self._propose_step(
            transition, None, version=queue.following.version if queue.following else 0, **inputs
        )

    # --- forges; these steps need statechart 5 ------------------------------------------------------------------------
    #
    # ``by`` names a person at the forge, such as ``github:grace``. ``events`` are the comments, reviews and so on
    # there that a step acts on, as {id: time in milliseconds}. A step is refused if one of them was acted on before.

    async def set_delivery(self, delivery: Delivery | None, *, idem_key: str | None = None) -> Outcome:
        """Have accepted work delivered as pull requests, or with None merged by SWOOSH.

        Only an operator can change or remove a delivery that is set.
        """
        rule = (
            {"forge": delivery.forge, "reopens": delivery.reopens, **_omit_empty_inputs(stacks=delivery.stacks)}
            if delivery
            else {}
        )
        return await self._propose_step("TASK_DELIVERY_SET", idem_key, **rule)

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
        """Record the task's pull request, and the submission that it has. The task keeps its state.

        ``content`` and ``altered`` are as in ``PullRequest``, and need statechart 6.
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
        idem_key: str | None = None,
    ) -> Outcome:
        """Reject the accepted commit because of review comments or a failed check on its pull request.

        That counts as a failed attempt.
        """
        review = {"by": by, "reason": reason, "comments": _structs_to_inputs(comments), "events": dict(events)}
        return await self._propose_step("TASK_CHANGES_REQUESTED", idem_key, task=task, commit=commit, **review)

    async def declined(
        self, task: str, number: int, reason: str, *, events: Mapping[str, int], idem_key: str | None = None
    ) -> Outcome:
        """Report that a person has closed the task's pull request. The task is stuck until somebody retries it."""
        return await self._propose_step(
            "TASK_DECLINED", idem_key, task=task, number=number, reason=reason, events=dict(events)
        )

    async def merged_at_forge(self, task: str, number: int, merged: str, *, idem_key: str | None = None) -> Outcome:
        """Report that the pull request was merged while its submission was no longer the task's accepted one."""
        return await self._propose_step("TASK_MERGED_AT_FORGE", idem_key, task=task, number=number, merged=merged)

    async def merge_missed(self, task: str, number: int, reason: str, *, idem_key: str | None = None) -> Outcome:
        """Report that the pull request was merged, and that the base branch lacks its change. It needs statechart 6."""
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
        idem_key: str | None = None,
    ) -> Outcome:
        """Do what a person has asked for at the forge. ``action`` is a value of ``SteeringAction``.

        With ``state``, only while the task is in that state.
        """
        command = {
            "action": action,
            "by": by,
            "reason": text,
            "events": dict(events),
            **_omit_empty_inputs(state=state),
        }
        return await self._propose_step("TASK_STEERED", idem_key, task=task, **command)

    async def _propose_with_statement(
        self, transition: str, idem_key: str | None, statement: bytes, inputs: dict[str, Any]
    ) -> Outcome:
        """Propose a transition with a signed statement for the receipt.

        Send it again without the signature if it is refused, because statecharts before 5 accept none, or because it
        repeats a proposal that was first sent without one.
        """
        outcome = await self._propose_step(
            transition, idem_key, **inputs, signature=self.client.sign_statement(statement)
        )
        if isinstance(outcome, Refused) and outcome.code in (Code.INPUTS_INVALID, Code.IDEM_KEY_REUSED):
            return await self._propose_step(transition, idem_key, **inputs)
        return outcome

    async def _propose_step(self, transition: str, idem_key: str | None, **inputs: Any) -> Outcome:
        return await self.client.propose(
            transition, project=self.project, inputs=inputs, idem_key=idem_key, on_stale="resubmit"
        )
