"""Tasks: the board from which agents take work on a repository, one task at a time.

    OPEN → CLAIMED → DONE → ACCEPTED → MERGED
      ↑       └────────┴───────┘  given back, rejected, or its merge failed: the reason is kept

A task needs no council, plan or window, and whoever holds the role `agent` may work, so agents come and go. A claim
lasts until a time that its owner extends while it works. A task that fails too often is STUCK until a person opens it.

A commit stands for the work. A verdict names the commit it is about, so nobody accepts what they have not seen.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Annotated, Any

import msgspec
from msgspec import Meta
from msgspec.structs import replace

from swoosh import limits
from swoosh.catalog import Context, Verdict, effect, guard, inputs, passed, refused
from swoosh.guards import is_revoked, signed_by_operator
from swoosh.hashing import is_commit
from swoosh.hlc import time_text
from swoosh.inputs import Inputs, OptionalText, Text, Word, check_distinct
from swoosh.merkle import MerkleMap
from swoosh.state import BoardTask, TaskRules, Tasks
from swoosh.state import Verdict as Review

APPROVE, REJECT = "approve", "reject"
ID_CHARS = frozenset("abcdefghijklmnopqrstuvwxyz0123456789-")
ID_CHARS_MAX = 64
BRANCH_CHARS_MAX = 200
AFTER_MAX = 64
LEASE_MS_MIN, LEASE_MS_MAX = 1_000, 24 * 3600 * 1000

Body = Annotated[str, Meta(max_length=limits.BRIEF_CHARS_MAX)]
Source = Annotated[str, Meta(max_length=limits.ADDRESS_CHARS_MAX)]
Branch = Annotated[str, Meta(max_length=BRANCH_CHARS_MAX)]
Lease = Annotated[int, Meta(ge=LEASE_MS_MIN, le=LEASE_MS_MAX)]

# --- what is sent -----------------------------------------------------------------------------------------------------


class NewTask(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A task to add. ``after`` lists the tasks that must be merged before; ``outside`` marks a stranger's text."""

    id: str
    title: Text
    text: Body = ""
    after: Annotated[tuple[str, ...], Meta(max_length=AFTER_MAX)] = ()
    source: Source = ""
    outside: bool = False

    def __post_init__(self) -> None:
        check_ids("id", self.id)
        check_ids("after", *self.after)
        check_distinct("after", self.after)


@inputs
class NewTasks(Inputs, frozen=True):
    """Tasks to add to the board. They may depend on each other."""

    tasks: Annotated[tuple[NewTask, ...], Meta(min_length=1, max_length=limits.MEMBERS_MAX)]

    def __post_init__(self) -> None:
        check_distinct("tasks", tuple(task.id for task in self.tasks))


@inputs
class TaskText(Inputs, frozen=True):
    """What a task says from now on; see ``NewTask``."""

    task: str
    title: Text
    text: Body = ""
    outside: bool = False


@inputs
class BoardRules(Inputs, frozen=True):
    """The rules of the board; see ``TaskRules``."""

    base: Branch = ""
    target: Branch = ""
    check: OptionalText = ""
    approvals: Annotated[int, Meta(ge=0, le=64)] = 1
    tries: Annotated[int, Meta(ge=1, le=1_000)] = 3


@inputs
class TaskClaim(Inputs, frozen=True):
    """The task, the agent's name for itself, and how long the claim lasts unless it is extended."""

    task: str
    agent: Word
    lease_ms: Lease


@inputs
class TaskLease(Inputs, frozen=True):
    """Extends a claim, and may say how the work goes."""

    task: str
    lease_ms: Lease
    note: OptionalText = ""


@inputs
class TaskWork(Inputs, frozen=True):
    """What was done: a commit and its branch, or else the address of a result that is not in the repository."""

    task: str
    commit: str = ""
    branch: Branch = ""
    evidence: Source = ""
    note: OptionalText = ""

    def __post_init__(self) -> None:
        if self.commit:
            check_commit("commit", self.commit)
        elif not self.evidence:
            raise ValueError("commit: name the commit with the work, or give the address of the result as evidence")


@inputs
class TaskReturn(Inputs, frozen=True):
    """Why a task is open again. ``failed`` counts it among the failures, after which a person must decide."""

    task: str
    reason: Text
    failed: bool = False


@inputs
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
            check_commit("commit", self.commit)


@inputs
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


@inputs
class TaskDelay(Inputs, frozen=True):
    """Why an accepted commit is not merged yet; empty if nothing is in the way any more."""

    task: str
    commit: str
    reason: OptionalText = ""


@inputs
class TaskMerge(Inputs, frozen=True):
    """The commit that was accepted, and the one of the target branch that contains it."""

    task: str
    commit: str
    merged: str

    def __post_init__(self) -> None:
        check_commit("commit", self.commit)
        check_commit("merged", self.merged)


def check_ids(what: str, *ids: str) -> None:
    """Check ids of tasks, which are also names of branches and folders.

    Raises:
        ValueError: naming the first invalid one.
    """
    for text in ids:
        if not (0 < len(text) <= ID_CHARS_MAX and ID_CHARS.issuperset(text) and text.strip("-") == text):
            raise ValueError(f"{what}: expected 1 to {ID_CHARS_MAX} of a-z, 0-9 and inner hyphens, got {text[:80]!r}")


def check_commit(what: str, text: str) -> None:
    """Check the full name of a git commit.

    Raises:
        ValueError: it is none.
    """
    if not is_commit(text):
        raise ValueError(f"{what}: expected the 40 or 64 lower-case hex digits of a commit, got {text[:80]!r}")


# --- the board --------------------------------------------------------------------------------------------------------


@guard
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


def _circle(after: Mapping[str, tuple[str, ...]]) -> list[str]:
    """The tasks that can never begin, because they wait for each other or for such tasks."""
    waiting = dict(after)
    while free := [name for name, others in waiting.items() if not any(other in waiting for other in others)]:
        for name in free:
            del waiting[name]
    return sorted(waiting)


@effect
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


@guard
def task_unbegun(c: Context) -> Verdict:
    """Reads the task; refuses if somebody is working on it or has done it, since that work follows the present text."""
    task = c.regions.tasks.entries.get(c.inputs.task)
    if task is None:
        return _no_task(c.inputs.task)
    if task.state not in ("OPEN", "STUCK"):
        return refused(f"task {c.inputs.task} is {task.state}; its text can change only while it is open")
    return passed(f"task {c.inputs.task} is {task.state}")


@effect
def edit_task(c: Context) -> Mapping[str, Any]:
    """Replace the title and the text."""
    sent = c.inputs
    return _put(c, [(sent.task, replace(_task(c), title=sent.title, text=sent.text, outside=sent.outside))])


@effect
def set_task_rules(c: Context) -> Mapping[str, Any]:
    """Change the rules. Tasks keep the verdicts they have."""
    sent = c.inputs
    rules = TaskRules(sent.base, sent.target, sent.check, sent.approvals, sent.tries)
    return {"tasks": replace(c.regions.tasks, rules=rules)}


# --- work -------------------------------------------------------------------------------------------------------------


@guard
def task_ready(c: Context) -> Verdict:
    """Reads the task and its dependencies; refuses if it is not open, or still waits for another task."""
    name, held = c.inputs.task, c.regions.tasks.entries
    task = held.get(name)
    if task is None:
        return _no_task(name)
    if task.state != "OPEN":
        by = f" by {task.agent}" if task.state == "CLAIMED" else ""
        return refused(f"task {name} is {task.state}{by}; choose an open one")
    missing = task.waits_for(held)
    if missing:
        return refused(f"task {name} waits for {', '.join(missing)}; choose one that waits for none")
    return passed(f"task {name} is open")


@guard
def task_held(c: Context) -> Verdict:
    """Reads the task; refuses anyone but the agent that claimed it. After the claim expires, that agent may continue
    until the task is returned."""
    name, task = c.inputs.task, c.regions.tasks.entries.get(c.inputs.task)
    if task is None:
        return _no_task(name)
    if task.state != "CLAIMED" or task.owner != c.principal:
        by = f" by {task.agent}" if task.state == "CLAIMED" else ""
        return refused(f"task {name} is {task.state}{by}, not claimed by you; claim a task before you work on it")
    return passed(f"{task.agent} has task {name}")


@guard
def task_returnable(c: Context) -> Verdict:
    """Reads the claim and the time; refuses unless its owner or an operator signs, or the claim has expired."""
    name, task = c.inputs.task, c.regions.tasks.entries.get(c.inputs.task)
    if task is None:
        return _no_task(name)
    if task.state != "CLAIMED":
        return refused(f"task {name} is {task.state}; only a claimed task can be given back")
    if task.owner == c.principal:
        return passed(f"{task.agent} gives it back")
    if signed_by_operator(c):
        return passed("an operator takes it back")
    if is_revoked(c, task.owner):
        return passed(f"{task.agent} was revoked")
    if task.expires_ms <= c.now_ms:
        return passed(f"the claim of {task.agent} ended at {time_text(task.expires_ms)}")
    return refused(f"{task.agent} has claimed task {name} until {time_text(task.expires_ms)}")


@effect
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


@effect
def extend_claim(c: Context) -> Mapping[str, Any]:
    """Extend the claim from now, and record how the work goes."""
    task = _task(c)
    extended = replace(task, expires_ms=c.now_ms + c.inputs.lease_ms, note=c.inputs.note or task.note)
    return _put(c, [(c.inputs.task, extended)])


@effect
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


@effect
def return_task(c: Context) -> Mapping[str, Any]:
    """Open the task again. A claim that ended by itself counts as a failure."""
    gone = c.principal != _task(c).owner and not signed_by_operator(c)
    return _reopened(c, failed=c.inputs.failed or gone)


# --- verdicts ---------------------------------------------------------------------------------------------------------


@guard
def verdict_awaited(c: Context) -> Verdict:
    """Reads the task; refuses unless it awaits verdicts on exactly the named commit."""
    name, task = c.inputs.task, c.regions.tasks.entries.get(c.inputs.task)
    if task is None:
        return _no_task(name)
    if task.state != "DONE":
        return refused(f"task {name} is {task.state}; only a task that is DONE awaits verdicts")
    if c.inputs.commit != (task.commit or task.evidence):
        return refused(f"the verdict is about {c.inputs.commit[:80]}, but the work is {task.commit or task.evidence}")
    return passed(f"task {name} awaits verdicts on {c.inputs.commit}")


@guard
def judged_by_another(c: Context) -> Verdict:
    """Reads the task's owner; refuses a verdict on one's own work, except from an operator."""
    task = c.regions.tasks.entries.get(c.inputs.task)
    if task is not None and task.owner == c.principal and not signed_by_operator(c):
        return refused(f"{task.agent} did task {c.inputs.task}; another agent or a person must judge it")
    return passed("another judges the work")


@effect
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


@effect
def judge_task_v2(c: Context) -> Mapping[str, Any]:
    """Record the verdict, and forget those of revoked identities. One rejection opens the task again; an operator's
    approval is enough by itself."""
    task = _task(c)
    valid = {principal: word for principal, word in task.verdicts.items() if not is_revoked(c, principal)}
    board = _put(c, [(c.inputs.task, replace(task, verdicts=valid))])
    return judge_task(c._replace(regions=replace(c.regions, **board)))


# --- the end ----------------------------------------------------------------------------------------------------------


@guard
def task_accepted(c: Context) -> Verdict:
    """Reads the task; refuses unless it is accepted, and the step is about its accepted commit."""
    name, task = c.inputs.task, c.regions.tasks.entries.get(c.inputs.task)
    if task is None:
        return _no_task(name)
    if task.state != "ACCEPTED":
        return refused(f"task {name} is {task.state}; only accepted work is merged")
    if task.commit != c.inputs.commit:
        return refused(f"the accepted commit of task {name} is {task.commit or 'none'}, not {c.inputs.commit}")
    return passed(f"{task.commit} was accepted")


@guard
def task_reopenable(c: Context) -> Verdict:
    """Reads the task; refuses if it is open or being worked on, or if the step names another commit than the accepted
    one."""
    task = c.regions.tasks.entries.get(c.inputs.task)
    if task is None:
        return _no_task(c.inputs.task)
    if c.inputs.commit and (task.state, task.commit) != ("ACCEPTED", c.inputs.commit):
        return refused(f"task {c.inputs.task} is {task.state}; it is not {c.inputs.commit} that awaits its merge")
    if task.state in ("OPEN", "CLAIMED"):
        return refused(f"task {c.inputs.task} is {task.state}, so there is nothing to open again")
    return passed(f"task {c.inputs.task} was {task.state}")


@guard
def task_unfinished(c: Context) -> Verdict:
    """Reads the task; refuses if it was merged or dropped."""
    task = c.regions.tasks.entries.get(c.inputs.task)
    if task is None:
        return _no_task(c.inputs.task)
    if task.state in ("MERGED", "DROPPED"):
        return refused(f"task {c.inputs.task} is already {task.state}")
    return passed(f"task {c.inputs.task} is {task.state}")


@effect
def delay_merge(c: Context) -> Mapping[str, Any]:
    """Record why the work has to wait."""
    return _put(c, [(c.inputs.task, replace(_task(c), delay=c.inputs.reason))])


@effect
def record_merge(c: Context) -> Mapping[str, Any]:
    """Record the commit of the target branch that contains the work."""
    return _changed(c, state="MERGED", merged=c.inputs.merged)


@effect
def reopen_task(c: Context) -> Mapping[str, Any]:
    """Open the task again. A person who does not call it a failure clears the earlier ones."""
    if signed_by_operator(c) and not c.inputs.failed:
        return _changed(c, **_opened(_task(c), c.inputs.reason), failures=0)
    return _reopened(c, failed=c.inputs.failed)


@effect
def drop_task(c: Context) -> Mapping[str, Any]:
    """Take the task off the board. Nothing waits for it any more."""
    return _changed(c, state="DROPPED", note=c.inputs.reason, expires_ms=0)


# --- shared -----------------------------------------------------------------------------------------------------------


def _no_task(name: str) -> Verdict:
    return refused(f"there is no task {name[:80]} on the board")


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
