"""Plans: tasks that come from a file or a goal, and which agents are there to take them. Statechart 5 adds these rules.

A task from a plan file names its ``origin``, so that it can follow the file. A goal is a task whose submission is a
proposal of other tasks; they are added when a person approves it. Tasks that agents add are counted and limited.

This is the same region as tasks.py.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from typing import Annotated, Any

from msgspec import UNSET, Meta, Struct, UnsetType
from msgspec.structs import asdict, replace

from swoosh import limits
from swoosh.catalog import Context, Verdict, effect, guard, inputs, passed, refused
from swoosh.guards import signed_by_operator
from swoosh.inputs import Count, Inputs, OptionalText, Text, Word, check_distinct, check_member
from swoosh.regions import tasks
from swoosh.state import (
    PRIORITY_LOWEST,
    PRIORITY_NORMAL,
    AgentPool,
    AttemptRole,
    BoardTask,
    Goal,
    PlanOrigin,
    ProposedTask,
    Tasks,
)

After = Annotated[tuple[str, ...], Meta(max_length=limits.DEPENDENCIES_MAX)]
Priority = Annotated[int, Meta(ge=0, le=PRIORITY_LOWEST)]
Labels = Annotated[tuple[Word, ...], Meta(max_length=limits.LABELS_MAX)]
Path = Annotated[str, Meta(min_length=1, max_length=limits.ADDRESS_CHARS_MAX)]
Files = Annotated[tuple[Path, ...], Meta(max_length=limits.FILE_HINTS_MAX)]
Order = Annotated[int, Meta(ge=1, le=limits.INTEGER_MAX)]
Short = Annotated[str, Meta(max_length=limits.NAME_CHARS_MAX)]

# --- what is sent -----------------------------------------------------------------------------------------------------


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
    text: tasks.Body = ""
    after: After = ()
    priority: Priority = PRIORITY_NORMAL
    labels: Labels = ()
    files: Files = ()

    def __post_init__(self) -> None:
        tasks.check_ids("id", self.id)
        tasks.check_ids("after", *self.after)
        check_distinct("after", self.after)


Proposal = Annotated[tuple[TaskDraft, ...], Meta(max_length=limits.PROPOSED_TASKS_MAX)]


class PlannedTask(TaskDraft, frozen=True):
    """A task to add; see ``BoardTask``. With ``goal``, it asks for a plan, which ``auto_accept`` adds unreviewed."""

    source: tasks.Source = ""
    outside: bool = False
    order: Order | None = None
    origin: Origin | None = None
    goal: bool = False
    auto_accept: bool = False

    def __post_init__(self) -> None:
        super().__post_init__()
        if self.auto_accept and not self.goal:
            raise ValueError("auto_accept: name it only together with goal")


@inputs
class PlannedTasks(Inputs, frozen=True):
    """Tasks to add to the board. They may depend on each other."""

    tasks: Annotated[tuple[PlannedTask, ...], Meta(min_length=1, max_length=limits.MEMBERS_MAX)]

    def __post_init__(self) -> None:
        check_distinct("tasks", tuple(task.id for task in self.tasks))


class Revision(Struct, frozen=True, forbid_unknown_fields=True):
    """Changes to one task. What is left out stays. ``drop`` and ``reopen`` give the reason for doing so."""

    id: str
    title: Text | UnsetType = UNSET
    text: tasks.Body | UnsetType = UNSET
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


@inputs
class Revisions(Inputs, frozen=True):
    """Changes to tasks, all or none."""

    tasks: Annotated[tuple[Revision, ...], Meta(min_length=1, max_length=limits.MEMBERS_MAX)]

    def __post_init__(self) -> None:
        check_distinct("tasks", tuple(task.id for task in self.tasks))


@inputs
class Presence(Inputs, frozen=True):
    """The signer's pool; see ``AgentPool``. It is there for ``lease_ms``, and has left if that is 0."""

    kind: Word
    role: str
    lease_ms: Annotated[int, Meta(ge=0, le=tasks.LEASE_MS_MAX)]
    size: Count = 1
    labels: Labels = ()
    available: bool = True

    def __post_init__(self) -> None:
        check_member("role", self.role, AttemptRole)


# --- adding tasks -----------------------------------------------------------------------------------------------------


@guard
def tasks_fit_v2(c: Context) -> Verdict:
    """Reads the board; refuses an id that is taken, an unknown dependency, a dependency cycle, and too many unfinished
    tasks."""
    found = faults(c.regions.tasks, [(task.id, task.after) for task in c.inputs.tasks])
    found += _too_many(c, len(c.inputs.tasks))
    return refused(*found) if found else passed(f"{len(c.inputs.tasks)} new tasks")


def faults(board: Tasks, new: Sequence[tuple[str, tuple[str, ...]]]) -> list[str]:
    """Why tasks with these ids and dependencies cannot be added, however much room the board has."""
    held, after = board.entries, dict(new)
    counts = Counter(name for name, _ in new)
    found = [f"there already is a task {name}; choose another id" for name in after if name in held or counts[name] > 1]
    found += _unknown(after, held)
    if stuck := _circle(after):
        found.append(f"tasks wait for each other: {', '.join(stuck)}")
    return found


def _unknown(after: Mapping[str, tuple[str, ...]], held: Mapping[str, BoardTask]) -> list[str]:
    return [
        f"task {name} waits for {other[:80]}, which is not on the board"
        for name, others in after.items()
        for other in others
        if other not in after and other not in held
    ]


def _too_many(c: Context, more: int) -> list[str]:
    """Statechart 6 counts fewer tasks. The four guards that ask keep their names, since callers react to those."""
    board = c.regions.tasks
    if not more or len(board.entries) + more <= limits.TASKS_MAX:
        return []
    count = board.count_against_limit if c.chart_version >= 6 else board.unfinished_count
    if count + more <= limits.TASKS_MAX:
        return []
    return [
        f"the board has {count} unfinished tasks and may have {limits.TASKS_MAX}; "
        f"add these {more} when some are merged or dropped"
    ]


def _circle(after: Mapping[str, tuple[str, ...]]) -> list[str]:
    """The tasks that can never begin, because they wait for each other or for such tasks. It takes linear time."""
    missing = {name: sum(other in after for other in others) for name, others in after.items()}
    dependents: dict[str, list[str]] = {}
    for name, others in after.items():
        for other in others:
            dependents.setdefault(other, []).append(name)
    free = [name for name, count in missing.items() if not count]
    while free:
        for name in dependents.get(free.pop(), ()):
            missing[name] -= 1
            if not missing[name]:
                free.append(name)
    return sorted(name for name, count in missing.items() if count)


@guard
def follow_ups_allowed(c: Context) -> Verdict:
    """Reads the board's rules; refuses tasks from an agent if they exceed the project's limit on follow-up tasks, are
    goals, or claim to come from a plan."""
    board, new = c.regions.tasks, c.inputs.tasks
    if not _is_agent(c):
        return passed("no agent adds them")
    if any(task.goal or task.origin for task in new):
        return refused("an agent can add only ordinary tasks; leave out goal and origin")
    added, most = board.follow_ups or 0, board.rules.follow_ups
    if most is not UNSET and added + len(new) > most:
        return refused(
            f"the limit on tasks from agents is {most}, and they have added {added}; "
            "name further work in your summary. A person can allow more with `swoosh up --follow-ups`"
        )
    return passed(f"tasks from agents so far: {added}")


def _is_agent(c: Context) -> bool:
    """Whether the signer has only the right of an agent. Nodes add the tasks of forges and of WHOOSH's callers."""
    return c.signer == c.principal and not {"operator", "proposer:*", "proposer:execution"} & set(c.roles)


@effect
def add_tasks_v2(c: Context) -> Mapping[str, Any]:
    """Put the tasks on the board. Those of an agent are counted, and name it."""
    board, sent = c.regions.tasks, c.inputs.tasks
    new = [(task.id, _planned(task)) for task in sent]
    if _is_agent(c):
        new = [(name, replace(task, added_by=c.principal)) for name, task in new]
        board = replace(board, follow_ups=(board.follow_ups or 0) + len(sent))
    return {"tasks": _with_new(board, new, c.now_ms)}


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


# --- revising tasks ---------------------------------------------------------------------------------------------------


@guard
def revisions_fit(c: Context) -> Verdict:
    """Reads the tasks; refuses to reword or drop a task on which work has begun, to reopen one that was not dropped,
    and to create a dependency cycle."""
    board, sent = c.regions.tasks, c.inputs.tasks
    found = [fault for each in sent if (fault := _cannot_revise(each, board.entries.get(each.id)))]
    after = {each.id: each.after for each in sent if each.after is not UNSET}
    found += _unknown(after, board.entries) + _too_many(c, sum(bool(each.reopen) for each in sent))
    if not found and (stuck := _circle(_with_ancestors(after, board.entries))):
        found.append(f"tasks would wait for each other: {', '.join(stuck[: tasks.AFTER_MAX])}")
    return refused(*found) if found else passed(f"{len(sent)} tasks are revised")


def _cannot_revise(sent: Revision, task: BoardTask | None) -> str | None:
    if task is None:
        return f"there is no task {sent.id[:80]} on the board"
    if sent.reopen:
        return None if task.state == "DROPPED" else f"task {sent.id} is {task.state}, and was not dropped"
    if sent.changes_the_work and task.state not in ("OPEN", "STUCK"):
        return f"task {sent.id} is {task.state}; its work follows its present text, so stop or reject it first"
    return None


def _with_ancestors(after: Mapping[str, tuple[str, ...]], held: Mapping[str, BoardTask]) -> dict[str, tuple[str, ...]]:
    """These dependencies, and those of every task to which they lead."""
    found, waiting = dict(after), [other for others in after.values() for other in others]
    while waiting:
        if (name := waiting.pop()) not in found:
            found[name] = held[name].after
            waiting += found[name]
    return found


def revised(task: BoardTask, sent: Revision, now_ms: int) -> BoardTask:
    """The task after a revision."""
    named = {name: value for name, value in asdict(sent).items() if name not in ("id", "drop", "reopen")}
    task = replace(task, **{name: _stored(name, value) for name, value in named.items() if value is not UNSET})
    if sent.drop:
        return replace(task, state="DROPPED", note=sent.drop, since_ms=now_ms)
    if sent.reopen:
        return replace(task, **tasks._opened(task, sent.reopen), failures=0, wait=UNSET, since_ms=now_ms)
    return task


# --- goals ------------------------------------------------------------------------------------------------------------


@guard
def proposal_fits(c: Context) -> Verdict:
    """Reads the board; refuses a proposed plan if the task is not a goal, or if the plan's tasks could not be added."""
    sent, task = c.inputs, c.regions.tasks.entries.get(c.inputs.task)
    if task is None or not sent.proposal:
        return passed("no tasks are proposed")
    if not task.goal or sent.commit:
        return refused(f"only a goal proposes tasks, and it has no commit; submit work on {sent.task} without them")
    return _can_add(c, sent.proposal)


@guard
def plan_fits(c: Context) -> Verdict:
    """Reads the plan that a goal proposes; refuses an approval if the plan's tasks, or those that an operator sends
    instead, cannot be added."""
    sent, task = c.inputs, c.regions.tasks.entries.get(c.inputs.task)
    proposal = task.goal.proposal if task is not None and task.goal else ()
    if sent.tasks and not (proposal and sent.verdict == tasks.APPROVE and signed_by_operator(c)):
        return refused("only an operator's approval of a proposed plan can name other tasks; leave them out")
    if not proposal or sent.verdict != tasks.APPROVE:
        return passed("no plan is approved")
    return _can_add(c, sent.tasks or proposal)


def _can_add(c: Context, drafts: Sequence[TaskDraft] | Sequence[ProposedTask]) -> Verdict:
    found = faults(c.regions.tasks, [(each.id, each.after) for each in drafts])
    found += _too_many(c, len({each.id for each in drafts}))
    return refused(*found) if found else passed(f"{len(drafts)} tasks can be added")


def with_proposal(board: Tasks, name: str, drafts: Sequence[TaskDraft], now_ms: int) -> Tasks:
    """The board after a task has got this proposal. If it is an accepted goal, the proposed tasks are added."""
    task = board.entries[name]
    if not task.goal:
        return board
    proposal = tuple(ProposedTask(**asdict(each)) for each in drafts)
    proposed = replace(task, goal=replace(task.goal, proposal=proposal))
    return with_plan_added(replace(board, entries=board.entries.update([(name, proposed)])), name, now_ms)


def with_plan_added(board: Tasks, name: str, now_ms: int) -> Tasks:
    """The board with the proposed tasks of this one, if it is an accepted goal. A stranger's goal makes such tasks."""
    task = board.entries[name]
    if not task.goal or task.state != "ACCEPTED":
        return board
    new = [(each.id, replace(_drafted(each), outside=task.outside, part_of=name)) for each in task.goal.proposal]
    planned = replace(task, goal=replace(task.goal, proposal=(), added=tuple(each for each, _ in new)))
    return _with_new(replace(board, entries=board.entries.update([(name, planned)])), new, now_ms)


# --- agents that are there --------------------------------------------------------------------------------------------


@effect
def record_presence(c: Context) -> Mapping[str, Any]:
    """Record the signer's pool, and forget those that have left or were not heard in time."""
    board, sent = c.regions.tasks, c.inputs
    pool = AgentPool(sent.kind, sent.role, c.now_ms + sent.lease_ms, sent.size, sent.labels, sent.available)
    present = [each for each in {**(board.pools or {}), c.principal: pool}.items() if each[1].until_ms > c.now_ms]
    kept = sorted(present, key=lambda each: (each[0] == c.principal, each[1].until_ms, each[0]))[-limits.POOLS_KEPT :]
    return {"tasks": replace(board, pools=dict(sorted(kept, key=lambda each: each[0])) or UNSET)}
