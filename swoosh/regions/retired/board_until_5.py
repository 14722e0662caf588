"""Holds the board's rules that statechart 5 was the last to name. Never edit them."""

from collections.abc import Iterable, Mapping, Sequence
from typing import Annotated, Any

import msgspec
from msgspec import UNSET, Meta, Struct, UnsetType
from msgspec.structs import asdict, replace

from swoosh import budgets, limits
from swoosh.catalog import Context, retired
from swoosh.guards import is_revoked, signed_by_operator
from swoosh.hashing import is_commit, is_hex
from swoosh.inputs import Count, Inputs, OptionalText, Text, Word, check_distinct, check_hashes, check_member
from swoosh.merkle import MerkleMap
from swoosh.state import (
    PRIORITY_LOWEST,
    PRIORITY_NORMAL,
    Attempt,
    BoardTask,
    Delivery,
    ForgeKind,
    Goal,
    LineComment,
    MergeQueue,
    PastVerdict,
    PlanOrigin,
    ProposedTask,
    PullRequest,
    PullState,
    TaskRules,
    Tasks,
    Usage,
    UsageTotal,
    Wait,
    WaitCause,
)
from swoosh.state import Verdict as Review

APPROVE, REJECT = "approve", "reject"
ID_CHARS = frozenset("abcdefghijklmnopqrstuvwxyz0123456789-")
ID_CHARS_MAX = 64
BRANCH_CHARS_MAX = 200
Body = Annotated[str, Meta(max_length=limits.BRIEF_CHARS_MAX)]
Source = Annotated[str, Meta(max_length=limits.ADDRESS_CHARS_MAX)]
Branch = Annotated[str, Meta(max_length=BRANCH_CHARS_MAX)]
After = Annotated[tuple[str, ...], Meta(max_length=limits.DEPENDENCIES_MAX)]
Priority = Annotated[int, Meta(ge=0, le=PRIORITY_LOWEST)]
Labels = Annotated[tuple[Word, ...], Meta(max_length=limits.LABELS_MAX)]
Path = Annotated[str, Meta(min_length=1, max_length=limits.ADDRESS_CHARS_MAX)]
Files = Annotated[tuple[Path, ...], Meta(max_length=limits.FILE_HINTS_MAX)]
Order = Annotated[int, Meta(ge=1, le=limits.INTEGER_MAX)]
Short = Annotated[str, Meta(max_length=limits.NAME_CHARS_MAX)]
NOTES_MAX = 16
"""How many holds, and how many remarks, a submission may have."""
REASON_CHARS_KEPT = 300
"""Of the reason in the record of an attempt. The task's ``reasons`` and the log have all of it."""
LOST_LEASES_FREE = 2
"""How often in a row a task may lose its agent before that costs a try. The task itself may be what crashes it."""
SIGNATURE_DIGITS = 128
QUOTE_CHARS_MAX = 1_000
PLAN_HOLD = "it proposes a plan, and none of its tasks begins before you accept it"
Amount = Annotated[int, Meta(ge=0, le=limits.INTEGER_MAX)]
Notes = Annotated[tuple[Text, ...], Meta(max_length=NOTES_MAX)]
_WAITS = ("blocked", "question", "unavailable")
Number = Annotated[int, Meta(ge=1, le=limits.COUNT_MAX)]


# --- inputs -----------------------------------------------------------------------------------------------------------


@retired("inputs", until=5)
class TaskText(Inputs, frozen=True):
    """What a task says from now on; see ``NewTask``."""

    task: str
    title: Text
    text: Body = ""
    outside: bool = False


class _TaskWork(Inputs, frozen=True):
    """What was done: a commit and its branch, or else the address of a result that is not in the repository."""

    task: str
    commit: str = ""
    branch: Branch = ""
    evidence: Source = ""
    note: OptionalText = ""

    def __post_init__(self) -> None:
        if self.commit:
            _check_commit("commit", self.commit)
        elif not self.evidence:
            raise ValueError("commit: name the commit with the work, or give the address of the result as evidence")


class _TaskReopening(Inputs, frozen=True):
    """Why a task is open again. With ``commit``, only while that commit is accepted and not merged.

    ``failed`` counts it among the failures, after which a person must decide.
    """

    task: str
    reason: Text
    failed: bool = False
    commit: str = ""

    def __post_init__(self) -> None:
        if self.commit:
            _check_commit("commit", self.commit)


class _TaskVerdict(Inputs, frozen=True):
    """``approve`` or ``reject`` for exactly this commit (or evidence); a rejection says why."""

    task: str
    commit: str
    verdict: str
    reason: OptionalText = ""

    def __post_init__(self) -> None:
        if self.verdict not in (APPROVE, REJECT):
            raise ValueError(f"verdict: expected {APPROVE} or {REJECT}, got {self.verdict[:40]!r}")
        if self.verdict == REJECT and not self.reason:
            raise ValueError("reason: say what is wrong, so that the next one can mend it")


@retired("inputs", until=5)
class TaskDelay(Inputs, frozen=True):
    """Why an accepted commit is not merged yet; empty if nothing is in the way any more."""

    task: str
    commit: str
    reason: OptionalText = ""


class Origin(Struct, frozen=True, forbid_unknown_fields=True):
    """See ``PlanOrigin``."""

    file: Path
    digest: Short = ""
    phase: Short = ""
    withdrawn: bool = False


class TaskDraft(Struct, frozen=True, forbid_unknown_fields=True):
    """A task that a plan proposes; see ``BoardTask``."""

    id: str
    title: Text
    text: Body = ""
    after: After = ()
    priority: Priority = PRIORITY_NORMAL
    labels: Labels = ()
    files: Files = ()

    def __post_init__(self) -> None:
        _check_ids("id", self.id)
        _check_ids("after", *self.after)
        check_distinct("after", self.after)


Proposal = Annotated[tuple[TaskDraft, ...], Meta(max_length=limits.PROPOSED_TASKS_MAX)]


class PlannedTask(TaskDraft, frozen=True):
    """A task to add; see ``BoardTask``. With ``goal``, it asks for a plan, which ``auto_accept`` adds unreviewed."""

    source: Source = ""
    outside: bool = False
    order: Order | None = None
    origin: Origin | None = None
    goal: bool = False
    auto_accept: bool = False

    def __post_init__(self) -> None:
        super().__post_init__()
        if self.auto_accept and not self.goal:
            raise ValueError("auto_accept: name it only together with goal")


@retired("inputs", until=5)
class PlannedTasks(Inputs, frozen=True):
    """Tasks to add to the board. They may depend on each other."""

    tasks: Annotated[tuple[PlannedTask, ...], Meta(min_length=1, max_length=limits.MEMBERS_MAX)]

    def __post_init__(self) -> None:
        check_distinct("tasks", tuple(task.id for task in self.tasks))


class Revision(Struct, frozen=True, forbid_unknown_fields=True):
    """Changes to one task. What is left out stays. ``drop`` and ``reopen`` give the reason for doing so."""

    id: str
    title: Text | UnsetType = UNSET
    text: Body | UnsetType = UNSET
    after: After | UnsetType = UNSET
    priority: Priority | UnsetType = UNSET
    labels: Labels | UnsetType = UNSET
    files: Files | UnsetType = UNSET
    order: Order | UnsetType = UNSET
    origin: Origin | UnsetType = UNSET
    drop: OptionalText = ""
    reopen: OptionalText = ""

    def __post_init__(self) -> None:
        check_distinct("after", self.after or ())
        if self.drop and self.reopen:
            raise ValueError("drop: leave it out to reopen the task")

    @property
    def changes_the_work(self) -> bool:
        """Whether an attempt that has begun would be wrong or in vain afterwards."""
        return bool(self.drop) or any(each is not UNSET for each in (self.title, self.text, self.after))


@retired("inputs", until=5)
class Revisions(Inputs, frozen=True):
    """Changes to tasks, all or none."""

    tasks: Annotated[tuple[Revision, ...], Meta(min_length=1, max_length=limits.MEMBERS_MAX)]

    def __post_init__(self) -> None:
        check_distinct("tasks", tuple(task.id for task in self.tasks))


class UsageReport(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """See ``Usage``. A figure that is left out is unknown."""

    input_tokens: Amount | None = None
    output_tokens: Amount | None = None
    cached_tokens: Amount | None = None
    cost_micros: Amount | None = None

    @property
    def usage(self) -> Usage:
        """The same figures, as the state keeps them."""
        return Usage(**msgspec.structs.asdict(self))


class AttemptReport(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """What an agent says about its attempt; see ``Attempt``. ``wrote`` is false if it changed nothing.

    ``messages`` is how many of the task's messages it has had. An agent that leaves it out may submit with unread ones.
    """

    number: Count
    base: str = ""
    merges: Count = 0
    wrote: bool = True
    usage: UsageReport = UsageReport()
    transcript: str = ""
    messages: Count | None = None
    kind: Short = ""

    def __post_init__(self) -> None:
        if self.base:
            _check_commit("base", self.base)
        if self.transcript:
            check_hashes("transcript", self.transcript)


@retired("inputs", until=5)
class TaskSubmission(_TaskWork, frozen=True):
    """A commit and its branch, or else the address of a result that is not in the repository.

    ``holds`` says why only a person may approve it, and ``remarks`` what a reviewer should look at. ``signature`` goes
    into the receipt of its merge. The ``proposal`` is the plan for a goal.
    """

    holds: Notes = ()
    remarks: Notes = ()
    attempt: AttemptReport | None = None
    signature: str = ""
    proposal: Proposal = ()

    def __post_init__(self) -> None:
        super().__post_init__()
        _check_signature(self.signature)


class NewComment(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """See ``LineComment``."""

    file: Text
    line: Count
    text: Text
    quote: Annotated[str, Meta(max_length=QUOTE_CHARS_MAX)] = ""
    removed: bool = False


@retired("inputs", until=5)
class SignedVerdict(_TaskVerdict, frozen=True):
    """``approve`` or ``reject`` for exactly this commit (or evidence); a rejection says why.

    The ``signature`` of an approval goes into the receipt of the merge. The ``comments`` of a rejection go to the next
    attempt. The approval of a proposed plan adds its tasks, or in their place the ``tasks`` that an operator sends.
    """

    signature: str = ""
    tasks: Proposal = ()
    comments: Annotated[tuple[NewComment, ...], Meta(max_length=limits.COMMENTS_MAX)] = ()

    def __post_init__(self) -> None:
        super().__post_init__()
        if self.comments and self.verdict != REJECT:
            raise ValueError("comments: send them with a rejection, since no agent reads those of an approval")
        _check_signature(self.signature)


@retired("inputs", until=5)
class TaskSetback(_TaskReopening, frozen=True):
    """Why a task is open again. With ``commit``, only while that commit is accepted and not merged.

    ``failed`` counts it among the failures. ``conflict`` says that the commit no longer merges, which is no failure,
    and ``files`` where. ``fails_with`` is a merged task together with which it fails, although it passes alone.
    """

    conflict: bool = False
    files: Annotated[tuple[Text, ...], Meta(max_length=limits.CONFLICTS_KEPT)] = ()
    fails_with: str = ""

    def __post_init__(self) -> None:
        super().__post_init__()
        if self.conflict and (self.failed or not self.commit):
            raise ValueError("conflict: name the commit that conflicts, and leave out failed")
        if self.files and not self.conflict:
            raise ValueError("files: name them only together with conflict")
        if self.fails_with and not self.failed:
            raise ValueError("fails_with: name it only together with failed")
        if self.fails_with:
            _check_ids("fails_with", self.fails_with)


@retired("inputs", until=5)
class DeliveryRule(Inputs, frozen=True):
    """The kind of ``forge`` that gets pull requests; see ``Delivery``. Without one, SWOOSH merges by itself."""

    forge: str = ""
    reopens: bool = False

    def __post_init__(self) -> None:
        if self.forge or self.reopens:
            check_member("forge", self.forge, ForgeKind)

    @property
    def delivery(self) -> Delivery | UnsetType:
        """The rule, as the state keeps it."""
        return Delivery(self.forge, self.reopens) if self.forge else UNSET


@retired("inputs", until=5)
class PullRequestReport(Inputs, frozen=True):
    """The task's pull request, the submission that it has, and whether it has been closed without a merge."""

    task: str
    number: Number
    url: Source
    commit: str
    closed: bool = False

    def __post_init__(self) -> None:
        _check_commit("commit", self.commit)
        if not self.url.startswith(("https://", "http://")):
            raise ValueError(f"url: expected the https or http address of the pull request, got {self.url[:80]!r}")


# --- guards and effects -----------------------------------------------------------------------------------------------


@retired("effect", until=5)
def edit_task(c: Context) -> Mapping[str, Any]:
    """Replace the title and the text."""
    sent = c.inputs
    return _put(c, [(sent.task, replace(_task(c), title=sent.title, text=sent.text, outside=sent.outside))])


@retired("effect", until=5)
def delay_merge(c: Context) -> Mapping[str, Any]:
    """Record why the work has to wait."""
    return _put(c, [(c.inputs.task, replace(_task(c), delay=c.inputs.reason))])


@retired("effect", until=5)
def add_tasks_v2(c: Context) -> Mapping[str, Any]:
    """Put the tasks on the board. Those of an agent are counted, and name it."""
    board, sent = c.regions.tasks, c.inputs.tasks
    new = [(task.id, _planned(task)) for task in sent]
    if _is_agent(c):
        new = [(name, replace(task, added_by=c.principal)) for name, task in new]
        board = replace(board, follow_ups=(board.follow_ups or 0) + len(sent))
    return {"tasks": _with_new(board, new, c.now_ms)}


@retired("effect", until=5)
def revise_tasks(c: Context) -> Mapping[str, Any]:
    """Change the tasks as each revision says."""
    board = c.regions.tasks
    revised = ((each.id, _revised(board.entries[each.id], each, c.now_ms)) for each in c.inputs.tasks)
    return _put(c, ((name, _within_budget(board.rules, task, c.now_ms)) for name, task in revised))


@retired("effect", until=5)
def finish_task_v2(c: Context) -> Mapping[str, Any]:
    """Record the submission and its attempt. One that is held awaits a person, also if no approval is needed. So does
    a proposed plan, unless its goal accepts it unreviewed."""
    sent, goal = c.inputs, _task(c).goal
    awaits_plan_review = goal and sent.proposal and not goal.auto_accept
    holds = (PLAN_HOLD, *sent.holds) if awaits_plan_review else sent.holds
    state = {"state": "DONE" if holds else "ACCEPTED"} if holds or sent.proposal else {}
    notes = {"holds": holds or UNSET, "remarks": sent.remarks or UNSET, "signature": sent.signature or UNSET}
    finished = _amended(c, _finish_task(c), checks=UNSET, check_failure=UNSET, **notes, **state)
    board = _ended(c, finished, _present_attempt(c, "submitted", "", "", sent.attempt), sent.attempt)["tasks"]
    return {"tasks": _with_proposal(board, sent.task, sent.proposal, c.now_ms)}


@retired("effect", until=5)
def return_task_v2(c: Context) -> Mapping[str, Any]:
    """Record the attempt, and open the task again, or let it wait for a person."""
    task, sent = _task(c), c.inputs
    outcome, cause = _ending(c)
    attempt = _present_attempt(c, outcome, cause, sent.reason, sent.attempt)
    changes: dict[str, Any] = {"authors": _authors(c)}
    if outcome in _WAITS:
        changes["wait"] = Wait(outcome, sent.reason, sent.until_merges, sent.until_ms)
    if outcome == "blocked":
        changes["after"] = _dependencies(c)
    if outcome == "question":
        changes |= {"state": "STUCK", "reasons": task.reasons}
    failed = outcome == "failed" or _lost_leases(_appended(task, attempt)) > LOST_LEASES_FREE
    return _ended(c, _amended(c, _reopened(c, failed=failed), **changes), attempt, sent.attempt)


@retired("effect", until=5)
def record_attempt(c: Context) -> Mapping[str, Any]:
    """Add the record of a review, or complete that of an attempt which was interrupted."""
    task, sent = _task(c), c.inputs
    ended = Attempt(
        sent.attempt.number, sent.role, sent.agent, c.principal, sent.outcome, sent.started_ms, c.now_ms,
        sent.cause, sent.reason[:REASON_CHARS_KEPT],
    )  # fmt: skip
    known = _work_attempt(task, ended.number) if sent.role == "work" else None
    if known is None:
        attempt = _reported(ended, sent.attempt)
        attempts, more = _appended(task, attempt), budgets.total_of(attempt)
    else:
        attempt = _reported(replace(known, cause=sent.cause or known.cause), sent.attempt)
        attempts, more = _replaced(task, known, attempt), _correction(known, attempt)
    return _charged(c, _put(c, [(sent.task, replace(task, attempts=attempts))]), more, attempt.ended_ms)


@retired("effect", until=5)
def judge_task_v3(c: Context) -> Mapping[str, Any]:
    """Record the verdict. A rejection fails the attempt. Only an operator's approval accepts a held submission."""
    task = _task(c)
    judged = _amended(c, _judge_task_v2(c), past_verdicts=_verdicts_with(c, c.inputs.verdict, c.principal))
    if c.inputs.verdict == REJECT:
        if task.goal and signed_by_operator(c):  # asking for another plan is an ordinary part of planning
            judged = _amended(c, judged, state="OPEN", failures=task.failures)
        return _amended(c, judged, attempts=_set_back(task, "failed", c.inputs.reason), authors=_with_owner(task))
    verdicts = dict(judged["tasks"].entries[c.inputs.task].verdicts)
    verdicts[c.principal] = replace(verdicts[c.principal], signature=c.inputs.signature or UNSET)
    held = {"state": "DONE", "since_ms": task.since_ms} if task.holds and not signed_by_operator(c) else {}
    board = _amended(c, judged, verdicts=verdicts, **held)["tasks"]
    if c.inputs.tasks:
        return {"tasks": _with_proposal(board, c.inputs.task, c.inputs.tasks, c.now_ms)}
    return {"tasks": _with_plan_added(board, c.inputs.task, c.now_ms)}


@retired("effect", until=5)
def reopen_task_v2(c: Context) -> Mapping[str, Any]:
    """Open the task again. A conflict leaves its failures as they are. Tasks that fail together name each other.
    An operator who opens a stuck or finished task that has spent its budget gives it a new one.

    The other task is not among what a caller must have seen, because a name is added to it whatever its state is.
    """
    task, sent = _task(c), c.inputs
    authors = _with_owner(task) or UNSET
    if sent.conflict:
        attempts, wait = _set_back(task, "conflict", sent.reason), Wait("conflict", sent.reason)
        opened = _reopened(c, failed=False)
        return _amended(c, opened, attempts=attempts, authors=authors, wait=wait, conflicts=sent.files or UNSET)
    attempts = _set_back(task, "failed", sent.reason) if sent.failed else task.attempts
    is_retried = (task.state == "STUCK" or task.is_finished) and signed_by_operator(c) and not sent.failed
    renews = is_retried and budgets.task_spent(c.regions.tasks.rules, task)
    start = task.used.usage if task.used and renews else task.budget_start
    opened = _amended(c, _reopen_task(c), attempts=attempts, authors=authors, wait=UNSET, budget_start=start)
    board = opened["tasks"].entries
    if sent.fails_with not in board or sent.fails_with == sent.task:
        return opened
    pairs = (sent.task, sent.fails_with), (sent.fails_with, sent.task)
    return _put(c, [(name, _failing_with(board[name], other)) for name, other in pairs])


@retired("effect", until=5)
def reset_target(c: Context) -> Mapping[str, Any]:
    """Record the target's commit and the discarded tip. Open or drop the named tasks that are merged or accepted."""
    sent, queue, board = c.inputs, _queue(c), c.regions.tasks.entries
    discarded = _latest(queue.discarded, [sent.discarded], limits.TARGET_COMMITS_KEPT)
    foreign = tuple(each for each in queue.foreign if each not in sent.foreign)
    moved = replace(queue, branch=sent.branch, commit=sent.commit, foreign=foreign, target_failure="")
    reset = replace(moved, discarded=discarded, resetting=True, resets=queue.resets + 1)
    lost = [(name, board[name]) for name in sent.tasks if name in board and _may_be_on_target(board[name])]
    return _with_queue(c, reset, [(name, _taken_back(c, task)) for name, task in lost])


@retired("effect", until=5)
def set_delivery(c: Context) -> Mapping[str, Any]:
    """Record how accepted work is delivered."""
    board = c.regions.tasks
    return {"tasks": replace(board, rules=replace(board.rules, delivery=c.inputs.delivery))}


@retired("effect", until=5)
def record_pull_request(c: Context) -> Mapping[str, Any]:
    """Record the pull request, in place of an earlier one."""
    sent = c.inputs
    pull = PullRequest(sent.number, sent.url, sent.commit, (PullState.CLOSED if sent.closed else PullState.OPEN).value)
    return _put(c, [(sent.task, replace(_task(c), pull_request=pull))])


# --- helpers ----------------------------------------------------------------------------------------------------------


def _check_ids(what: str, *ids: str) -> None:
    """Check ids of tasks, which are also names of branches and folders.

    Raises:
        ValueError: naming the first invalid one.
    """
    for text in ids:
        if not (0 < len(text) <= ID_CHARS_MAX and ID_CHARS.issuperset(text) and text.strip("-") == text):
            raise ValueError(f"{what}: expected 1 to {ID_CHARS_MAX} of a-z, 0-9 and inner hyphens, got {text[:80]!r}")


def _check_commit(what: str, text: str) -> None:
    """Check the full name of a git commit.

    Raises:
        ValueError: it is none.
    """
    if not is_commit(text):
        raise ValueError(f"{what}: expected the 40 or 64 lower-case hex digits of a commit, got {text[:80]!r}")


def _finish_task(c: Context) -> Mapping[str, Any]:
    """Record the work. It awaits its verdicts, if the rules want any."""
    sent, accepted = c.inputs, not c.regions.tasks.rules.approvals
    return _changed(
        c,
        state="ACCEPTED" if accepted else "DONE",
        commit=sent.commit,
        branch=sent.branch,
        evidence=sent.evidence,
        note=sent.note,
        verdicts={},
        expires_ms=0,
    )


def _judge_task(c: Context) -> Mapping[str, Any]:
    """Record the verdict. One rejection opens the task again; an operator's approval is enough by itself."""
    task, sent = _task(c), c.inputs
    verdicts = {**task.verdicts, c.principal: Review(sent.verdict, sent.reason)}
    if sent.verdict == REJECT:
        return _reopened(c, failed=True, verdicts=verdicts)
    enough = signed_by_operator(c) or len(verdicts) >= c.regions.tasks.rules.approvals
    if enough:
        return _changed(c, state="ACCEPTED", verdicts=verdicts)
    return _put(c, [(sent.task, replace(task, verdicts=verdicts))])


def _judge_task_v2(c: Context) -> Mapping[str, Any]:
    """Record the verdict, and forget those of revoked identities. One rejection opens the task again; an operator's
    approval is enough by itself."""
    task = _task(c)
    valid = {principal: word for principal, word in task.verdicts.items() if not is_revoked(c, principal)}
    board = _put(c, [(c.inputs.task, replace(task, verdicts=valid))])
    return _judge_task(c._replace(regions=replace(c.regions, **board)))


def _reopen_task(c: Context) -> Mapping[str, Any]:
    """Open the task again. A person who does not call it a failure clears the earlier ones."""
    if signed_by_operator(c) and not c.inputs.failed:
        return _changed(c, **_opened(_task(c), c.inputs.reason), failures=0)
    return _reopened(c, failed=c.inputs.failed)


def _task(c: Context) -> BoardTask:
    return c.regions.tasks.entries[c.inputs.task]


def _put(c: Context, tasks: Iterable[tuple[str, BoardTask]]) -> Mapping[str, Any]:
    board: Tasks = c.regions.tasks
    entries: MerkleMap[BoardTask] = board.entries.update(tasks)
    return {"tasks": replace(board, entries=entries)}


def _changed(c: Context, **changes: Any) -> Mapping[str, Any]:
    """The board after one task has changed its state."""
    return _put(c, [(c.inputs.task, replace(_task(c), since_ms=c.now_ms, delay="", **changes))])


def _reopened(c: Context, *, failed: bool, **changes: Any) -> Mapping[str, Any]:
    task = _task(c)
    failures = task.failures + failed
    stuck = failed and failures >= c.regions.tasks.rules.tries
    opened = {**_opened(task, c.inputs.reason), "failures": failures, **({"state": "STUCK"} if stuck else {})}
    return _changed(c, **opened, **changes)


def _opened(task: BoardTask, reason: str) -> dict[str, Any]:
    others = (each for each in task.reasons if each != reason)  # agents that come and go give the same one each time
    reasons = (*others, reason)[-limits.REJECTIONS_KEPT :]
    return {"state": "OPEN", "owner": "", "agent": "", "expires_ms": 0, "note": "", "reasons": reasons}


def _is_agent(c: Context) -> bool:
    """Whether the signer has only the right of an agent. Nodes add the tasks of forges and of WHOOSH's callers."""
    return c.signer == c.principal and not {"operator", "proposer:*", "proposer:execution"} & set(c.roles)


def _planned(sent: PlannedTask) -> BoardTask:
    return replace(
        _drafted(sent),
        source=sent.source,
        outside=sent.outside,
        order=sent.order or UNSET,
        origin=PlanOrigin(**asdict(sent.origin)) if sent.origin else UNSET,
        goal=Goal(sent.auto_accept) if sent.goal else UNSET,
    )


def _drafted(sent: TaskDraft | ProposedTask) -> BoardTask:
    hints: dict[str, Any] = {name: _stored(name, getattr(sent, name)) for name in ("priority", "labels", "files")}
    return BoardTask(sent.title, text=sent.text, after=sent.after, **hints)


def _stored(member: str, value: Any) -> Any:
    """A value as a task keeps it: the members of statechart 5 are left out while they have their usual value."""
    if isinstance(value, Origin):
        return PlanOrigin(**asdict(value))
    usual = {"priority": PRIORITY_NORMAL, "labels": (), "files": ()}
    return UNSET if member in usual and value == usual[member] else value


def _with_new(board: Tasks, new: Iterable[tuple[str, BoardTask]], now_ms: int) -> Tasks:
    numbered = enumerate(new, len(board.entries) + 1)
    added = ((name, replace(task, number=number, since_ms=now_ms)) for number, (name, task) in numbered)
    return replace(board, entries=board.entries.update(added))


def _revised(task: BoardTask, sent: Revision, now_ms: int) -> BoardTask:
    """The task after a revision."""
    named = {name: value for name, value in asdict(sent).items() if name not in ("id", "drop", "reopen")}
    task = replace(task, **{name: _stored(name, value) for name, value in named.items() if value is not UNSET})
    if sent.drop:
        return replace(task, state="DROPPED", note=sent.drop, since_ms=now_ms)
    if sent.reopen:
        return replace(task, **_opened(task, sent.reopen), failures=0, wait=UNSET, since_ms=now_ms)
    return task


def _with_proposal(board: Tasks, name: str, drafts: Sequence[TaskDraft], now_ms: int) -> Tasks:
    """The board after a task has got this proposal. If it is an accepted goal, the proposed tasks are added."""
    task = board.entries[name]
    if not task.goal:
        return board
    proposal = tuple(ProposedTask(**asdict(each)) for each in drafts)
    proposed = replace(task, goal=replace(task.goal, proposal=proposal))
    return _with_plan_added(replace(board, entries=board.entries.update([(name, proposed)])), name, now_ms)


def _with_plan_added(board: Tasks, name: str, now_ms: int) -> Tasks:
    """The board with the proposed tasks of this one, if it is an accepted goal. A stranger's goal makes such tasks."""
    task = board.entries[name]
    if not task.goal or task.state != "ACCEPTED":
        return board
    new = [(each.id, replace(_drafted(each), outside=task.outside, part_of=name)) for each in task.goal.proposal]
    planned = replace(task, goal=replace(task.goal, proposal=(), added=tuple(each for each, _ in new)))
    return _with_new(replace(board, entries=board.entries.update([(name, planned)])), new, now_ms)


def _check_signature(text: str) -> None:
    if text and not is_hex(text, SIGNATURE_DIGITS):
        raise ValueError(f"signature: expected {SIGNATURE_DIGITS} lower-case hex digits, or leave it out")


def _ending(c: Context) -> tuple[str, str]:
    """Outcome and cause of the attempt that ends now. Only its owner and operators are believed."""
    sent, is_owner = c.inputs, c.principal == _task(c).owner
    if not is_owner and not signed_by_operator(c):
        return "interrupted", "lease"
    outcome = sent.outcome or ("failed" if sent.failed else "interrupted")
    return outcome, sent.cause or ("stopped" if outcome == "interrupted" and not is_owner else "")


def _lost_leases(attempts: tuple[Attempt, ...]) -> int:
    """How many of the latest attempts in a row have lost their lease."""
    lost = [(each.outcome, each.cause) == ("interrupted", "lease") for each in attempts if each.role == "work"]
    return next((count for count, is_lost in enumerate(reversed(lost)) if not is_lost), len(lost))


def _dependencies(c: Context) -> tuple[str, ...]:
    """The task's dependencies, and those that its attempt needs. Unknown tasks and circles are left out."""
    board, after = c.regions.tasks.entries, _task(c).after
    for name in c.inputs.needs:
        if name in board and name not in after and not _depends_on(board, name, c.inputs.task):
            after = (*after, name)
    return after[: limits.DEPENDENCIES_MAX]


def _depends_on(board: Mapping[str, BoardTask], name: str, other: str) -> bool:
    """Whether the task ``name`` is ``other``, or comes after it, directly or through further tasks."""
    found, waiting = {name}, [name]
    while waiting:
        for each in board[waiting.pop()].after:
            if each not in found:
                found.add(each)
                waiting.append(each)
    return other in found


def _correction(old: Attempt, new: Attempt) -> UsageTotal:
    """What to add to totals that count an attempt as ``old``, so that they count it as ``new``."""
    before, after = budgets.total_of(old), budgets.total_of(new)
    return UsageTotal(
        budgets.growth(old.usage, new.usage),
        without_tokens=after.without_tokens - before.without_tokens,
        without_cost=after.without_cost - before.without_cost,
    )


def _verdicts_with(c: Context, verdict: str, by: str) -> tuple[PastVerdict, ...]:
    """The task's verdicts, with the one that is given now."""
    task, sent = _task(c), c.inputs
    comments = tuple(LineComment(**msgspec.structs.asdict(each)) for each in sent.comments)
    given = PastVerdict(task.claims, sent.commit, by, verdict, c.now_ms, sent.reason, comments)
    return (*(task.past_verdicts or ()), given)[-limits.VERDICTS_KEPT :]


def _failing_with(task: BoardTask, other: str) -> BoardTask:
    return replace(task, fails_with=_latest(task.fails_with or (), [other], limits.CONFLICTS_KEPT))


def _within_budget(rules: TaskRules, task: BoardTask, now_ms: int) -> BoardTask:
    """The task as it is, unless it is open and has spent its budget. Then it waits for a person."""
    if task.state == "OPEN" and (spent := budgets.task_spent(rules, task)):
        return replace(task, state="STUCK", wait=Wait(WaitCause.BUDGET.value, spent), since_ms=now_ms)
    return task


def _ended(c: Context, changed: Mapping[str, Any], attempt: Attempt, report: AttemptReport | None) -> Mapping[str, Any]:
    """The result of a step that ends the present attempt, with its record and what its heartbeats had not told."""
    task = _task(c)
    read = _messages_read(task, (report.messages or 0) if report else 0)
    recorded = _amended(c, changed, attempts=_appended(task, attempt), so_far=UNSET, request=UNSET, messages_read=read)
    untold = budgets.growth(task.so_far or Usage(), attempt.usage)
    return _charged(c, recorded, replace(budgets.total_of(attempt), usage=untold))


def _charged(c: Context, changed: Mapping[str, Any], more: UsageTotal, at_ms: int | None = None) -> Mapping[str, Any]:
    """The result of a step, with ``more`` added to the task, to the project, and to the day of ``at_ms`` or today."""
    board = changed["tasks"]
    used = budgets.summed([board.entries[c.inputs.task].used or UsageTotal(), more])
    usage = budgets.with_use(board.usage, more, c.now_ms if at_ms is None else at_ms)
    return _amended(c, {"tasks": replace(board, usage=usage)}, used=used)


def _latest(earlier: Iterable[str], new: Iterable[str], most: int) -> tuple[str, ...]:
    """The last ``most`` of these names, newest last. A name that comes again moves to the end."""
    newest_first = dict.fromkeys(reversed([*earlier, *new]))
    return tuple(reversed(newest_first))[-most:]


def _amended(c: Context, changed: Mapping[str, Any], **changes: Any) -> Mapping[str, Any]:
    """The result of another effect, with further changes to the same task, which is then held to its budget."""
    board = changed["tasks"]
    task = _within_budget(board.rules, replace(board.entries[c.inputs.task], **changes), c.now_ms)
    return {"tasks": replace(board, entries=board.entries.update([(c.inputs.task, task)]))}


def _messages_read(task: BoardTask, reported: int) -> int | UnsetType:
    return max(task.messages_read or 0, min(reported, task.messages_sent)) or UNSET


def _present_attempt(c: Context, outcome: str, cause: str, reason: str, report: AttemptReport | None) -> Attempt:
    """The record of the attempt that has the claim and ends now."""
    task = _task(c)
    ended = Attempt(
        task.claims, "work", task.agent, task.owner, outcome, task.since_ms, c.now_ms, cause, reason[:REASON_CHARS_KEPT]
    )
    ended = replace(ended, usage=task.so_far or Usage())
    return ended if report is None else _reported(ended, report)


def _reported(attempt: Attempt, report: AttemptReport) -> Attempt:
    usage = budgets.larger(attempt.usage, report.usage.usage)
    return replace(
        attempt, base=report.base, merges=report.merges, usage=usage, transcript=report.transcript, kind=report.kind
    )


def _authors(c: Context) -> dict[str, int] | UnsetType:
    """The authors once the present attempt has ended. Its owner is none if it wrote nothing, now or earlier."""
    task, report = _task(c), c.inputs.attempt
    authors = _with_owner(task)
    if report is not None and not report.wrote and authors[task.owner] == task.claims:
        del authors[task.owner]
    return authors or UNSET


def _with_owner(task: BoardTask) -> dict[str, int]:
    """The authors, with the present owner among them. A claim from before statechart 5 did not record one."""
    owner = {task.owner: task.claims} if task.owner else {}
    return owner | (task.authors or {})


def _appended(task: BoardTask, attempt: Attempt) -> tuple[Attempt, ...]:
    return (*(task.attempts or ()), attempt)[-limits.ATTEMPTS_KEPT :]


def _work_attempt(task: BoardTask, number: int) -> Attempt | None:
    return next((each for each in task.attempts or () if (each.role, each.number) == ("work", number)), None)


def _replaced(task: BoardTask, old: Attempt, new: Attempt) -> tuple[Attempt, ...]:
    return tuple(new if each is old else each for each in task.attempts or ())


def _set_back(task: BoardTask, outcome: str, reason: str) -> tuple[Attempt, ...] | UnsetType:
    """The attempts, after the submission of the latest one has been turned down."""
    last = _work_attempt(task, task.claims)
    if last is None or last.outcome != "submitted":
        return task.attempts
    return _replaced(task, last, replace(last, outcome=outcome, reason=reason[:REASON_CHARS_KEPT]))


def _may_be_on_target(task: BoardTask) -> bool:
    """A merger moves the branch before it reports the merge. Its report must not be accepted after the reset."""
    return task.state == "MERGED" or (task.state == "ACCEPTED" and bool(task.commit))


def _taken_back(c: Context, task: BoardTask) -> BoardTask:
    task = replace(task, since_ms=c.now_ms, merged="", delay="", checks=UNSET, check_failure=UNSET, conflicts=UNSET)
    if c.inputs.drop:
        return replace(task, state="DROPPED", note=c.inputs.reason)
    task = replace(task, **_opened(task, c.inputs.reason), failures=0, authors=_with_owner(task) or UNSET)
    return _within_budget(c.regions.tasks.rules, task, c.now_ms)


def _queue(c: Context) -> MergeQueue:
    return c.regions.tasks.queue or MergeQueue()


def _with_queue(c: Context, queue: MergeQueue, entries: Iterable[tuple[str, BoardTask]] = ()) -> Mapping[str, Any]:
    board = c.regions.tasks
    return {"tasks": replace(board, queue=queue, entries=board.entries.update(entries))}
