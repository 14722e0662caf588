"""Holds the board's rules that no statechart after version 4 names. Never edit them."""

from collections.abc import Iterable, Mapping
from typing import Annotated, Any

import msgspec
from msgspec import Meta
from msgspec.structs import replace

from swoosh import limits
from swoosh.catalog import Context, Verdict, passed, refused, retired
from swoosh.guards import is_revoked, signed_by_operator
from swoosh.hashing import is_commit
from swoosh.inputs import Inputs, OptionalText, Text, check_distinct
from swoosh.merkle import MerkleMap
from swoosh.state import BoardTask, TaskRules, Tasks
from swoosh.state import Verdict as Review

APPROVE, REJECT = "approve", "reject"
ID_CHARS = frozenset("abcdefghijklmnopqrstuvwxyz0123456789-")
ID_CHARS_MAX = 64
AFTER_MAX = 64
LEASE_MS_MIN, LEASE_MS_MAX = 1_000, 24 * 3600 * 1000
Body = Annotated[str, Meta(max_length=limits.BRIEF_CHARS_MAX)]
Source = Annotated[str, Meta(max_length=limits.ADDRESS_CHARS_MAX)]
Lease = Annotated[int, Meta(ge=LEASE_MS_MIN, le=LEASE_MS_MAX)]


# --- inputs -----------------------------------------------------------------------------------------------------------


class NewTask(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A task to add. ``after`` lists the tasks that must be merged before; ``outside`` marks a stranger's text."""

    id: str
    title: Text
    text: Body = ""
    after: Annotated[tuple[str, ...], Meta(max_length=AFTER_MAX)] = ()
    source: Source = ""
    outside: bool = False

    def __post_init__(self) -> None:
        _check_ids("id", self.id)
        _check_ids("after", *self.after)
        check_distinct("after", self.after)


@retired("inputs", until=4)
class NewTasks(Inputs, frozen=True):
    """Tasks to add to the board. They may depend on each other."""

    tasks: Annotated[tuple[NewTask, ...], Meta(min_length=1, max_length=limits.MEMBERS_MAX)]

    def __post_init__(self) -> None:
        check_distinct("tasks", tuple(task.id for task in self.tasks))


@retired("inputs", until=4)
class TaskLease(Inputs, frozen=True):
    """Extends a claim, and may say how the work goes."""

    task: str
    lease_ms: Lease
    note: OptionalText = ""


@retired("inputs", until=4)
class TaskReopening(Inputs, frozen=True):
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


@retired("inputs", until=4)
class TaskVerdict(Inputs, frozen=True):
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


@retired("inputs", until=4)
class TaskMerge(Inputs, frozen=True):
    """The commit that was accepted, and the one of the target branch that contains it."""

    task: str
    commit: str
    merged: str

    def __post_init__(self) -> None:
        _check_commit("commit", self.commit)
        _check_commit("merged", self.merged)


# --- guards and effects -----------------------------------------------------------------------------------------------


@retired("guard", until=4)
def tasks_fit(c: Context) -> Verdict:
    """Reads the board and the new tasks; refuses an id that is taken, an unknown dependency, a circle, or too many."""
    held, new = c.regions.tasks.entries, {task.id: task for task in c.inputs.tasks}
    faults = [f"there already is a task {name}; choose another id" for name in new if name in held]
    faults += [
        f"task {task.id} waits for {name}, which is not on the board"
        for task in new.values()
        for name in task.after
        if name not in held and name not in new
    ]
    if circle := _circle({name: task.after for name, task in new.items()}):
        faults.append(f"tasks wait for each other: {', '.join(circle)}")
    if len(held) + len(new) > limits.TASKS_MAX:
        faults.append(
            f"the board has {len(held)} tasks, finished ones included, and may have {limits.TASKS_MAX}; "
            f"put these {len(new)} into a new project"
        )
    return refused(*faults) if faults else passed(f"{len(new)} new tasks")


@retired("effect", until=4)
def add_tasks(c: Context) -> Mapping[str, Any]:
    """Put the tasks on the board."""
    first = len(c.regions.tasks.entries) + 1
    return _put(
        c,
        (
            (
                task.id,
                BoardTask(
                    title=task.title,
                    number=number,
                    text=task.text,
                    after=task.after,
                    source=task.source,
                    outside=task.outside,
                    since_ms=c.now_ms,
                ),
            )
            for number, task in enumerate(c.inputs.tasks, first)
        ),
    )


@retired("effect", until=4)
def set_task_rules(c: Context) -> Mapping[str, Any]:
    """Change the rules. Tasks keep the verdicts they have."""
    sent = c.inputs
    rules = TaskRules(sent.base, sent.target, sent.check, sent.approvals, sent.tries)
    return {"tasks": replace(c.regions.tasks, rules=rules)}


@retired("effect", until=4)
def take_task(c: Context) -> Mapping[str, Any]:
    """Record the claim. Branch and commit of an earlier one stay, so that work can go on from there."""
    return _changed(
        c,
        state="CLAIMED",
        owner=c.principal,
        agent=c.inputs.agent,
        expires_ms=c.now_ms + c.inputs.lease_ms,
        claims=_task(c).claims + 1,
        note="",
    )


@retired("effect", until=4)
def extend_claim(c: Context) -> Mapping[str, Any]:
    """Extend the claim from now, and record how the work goes."""
    task = _task(c)
    extended = replace(task, expires_ms=c.now_ms + c.inputs.lease_ms, note=c.inputs.note or task.note)
    return _put(c, [(c.inputs.task, extended)])


@retired("effect", until=4)
def finish_task(c: Context) -> Mapping[str, Any]:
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


@retired("effect", until=4)
def return_task(c: Context) -> Mapping[str, Any]:
    """Open the task again. A claim that ended by itself counts as a failure."""
    gone = c.principal != _task(c).owner and not signed_by_operator(c)
    return _reopened(c, failed=c.inputs.failed or gone)


@retired("effect", until=3)
def judge_task(c: Context) -> Mapping[str, Any]:
    """Record the verdict. One rejection opens the task again; an operator's approval is enough by itself."""
    task, sent = _task(c), c.inputs
    verdicts = {**task.verdicts, c.principal: Review(sent.verdict, sent.reason)}
    if sent.verdict == REJECT:
        return _reopened(c, failed=True, verdicts=verdicts)
    enough = signed_by_operator(c) or len(verdicts) >= c.regions.tasks.rules.approvals
    if enough:
        return _changed(c, state="ACCEPTED", verdicts=verdicts)
    return _put(c, [(sent.task, replace(task, verdicts=verdicts))])


@retired("effect", until=4)
def judge_task_v2(c: Context) -> Mapping[str, Any]:
    """Record the verdict, and forget those of revoked identities. One rejection opens the task again; an operator's
    approval is enough by itself."""
    task = _task(c)
    valid = {principal: word for principal, word in task.verdicts.items() if not is_revoked(c, principal)}
    board = _put(c, [(c.inputs.task, replace(task, verdicts=valid))])
    return judge_task(c._replace(regions=replace(c.regions, **board)))


@retired("effect", until=4)
def record_merge(c: Context) -> Mapping[str, Any]:
    """Record the commit of the target branch that contains the work."""
    return _changed(c, state="MERGED", merged=c.inputs.merged)


@retired("effect", until=4)
def reopen_task(c: Context) -> Mapping[str, Any]:
    """Open the task again. A person who does not call it a failure clears the earlier ones."""
    if signed_by_operator(c) and not c.inputs.failed:
        return _changed(c, **_opened(_task(c), c.inputs.reason), failures=0)
    return _reopened(c, failed=c.inputs.failed)


@retired("effect", until=4)
def drop_task(c: Context) -> Mapping[str, Any]:
    """Take the task off the board. Nothing waits for it any more."""
    return _changed(c, state="DROPPED", note=c.inputs.reason, expires_ms=0)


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


def _circle(after: Mapping[str, tuple[str, ...]]) -> list[str]:
    """The tasks that can never begin, because they wait for each other or for such tasks."""
    waiting = dict(after)
    while free := [name for name, others in waiting.items() if not any(other in waiting for other in others)]:
        for name in free:
            del waiting[name]
    return sorted(waiting)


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
