"""Adds tasks to the board. They come from people, plan files, issues and agents.

A task from a plan file names its ``origin``, so that it can follow the file. One from an issue keeps the issue's labels
and priority. The tasks that agents add are counted and limited.

A task's acceptance command must fail before the work and pass after it. Runners execute it, so a task gets one only
from a step that contains the command and that an operator has signed.
"""

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from typing import Annotated, Any, Protocol

from msgspec import UNSET, Meta, UnsetType
from msgspec.structs import asdict, replace

from swoosh import briefs, limits
from swoosh.catalog import Context, Verdict, effect, guard, inputs, passed, refused
from swoosh.guards import signed_by_operator
from swoosh.inputs import Count, Inputs, Text, Word, check_distinct
from swoosh.regions.board import dependencies
from swoosh.regions.board.fields import (
    Body,
    Dependencies,
    Labels,
    OptionalWord,
    Order,
    Path,
    Paths,
    Priority,
    Source,
    check_task_ids,
)
from swoosh.regions.board.tasks import replace_tasks
from swoosh.state import (
    ISSUE_CLOSED_REASON,
    PRIORITY_NORMAL,
    BoardTask,
    Goal,
    IssueDetails,
    IssueVersion,
    PlanOrigin,
    Tasks,
)

TimeMs = Annotated[int, Meta(ge=0, le=limits.HLC_MS_MAX)]


class PlanOriginInput(Inputs, frozen=True):
    """Names the plan file that a task comes from."""

    file: Path
    """The path of the plan file."""
    digest: OptionalWord = ""
    """A hash that you compute of the task's text in the file, to notice later edits. Any form is accepted, and empty
    means none."""
    phase: OptionalWord = ""
    """The phase under which the file lists the task. Empty means none."""
    withdrawn: bool = False
    """Whether the file no longer lists the task. This alone does not drop the task."""


class IssueDetailsInput(Inputs, frozen=True):
    """Gives the labels and the priority that a task's issue has at the forge.

    They are only for information, and no rule depends on them.
    """

    labels: Annotated[tuple[Word, ...], Meta(max_length=limits.ISSUE_LABELS_MAX)] = ()
    """The names of the issue's labels, copied from the forge."""
    priority: Word | None = None
    """The issue's priority in the forge's own words, or null if it has none."""


class IssueVersionInput(Inputs, frozen=True):
    """Describes an issue as it was last ingested, so that the next request shows what has changed.

    Nodes compute the hashes for ``POST /api/v1/tasks/ingest``, and no rule reads them.
    """

    key: OptionalWord = ""
    """A hash of what tells the issue from others: its number, or else its address, or else its whole content."""
    repository: OptionalWord = ""
    """A hash of the name of the issue's repository, if the project has no repository. Otherwise it is empty."""
    title: OptionalWord = ""
    """A hash of the issue's title."""
    text: OptionalWord = ""
    """A hash of the issue's text."""
    labels: OptionalWord = ""
    """A hash of the issue's labels."""
    priority: OptionalWord = ""
    """A hash of the issue's priority."""
    closed: bool = False
    """Whether the issue is closed."""
    updated_ms: TimeMs = 0
    """The issue's ``updated_at``, in ms since 1970, or 0 if none was sent."""
    received_ms: TimeMs = 0
    """When this version reached the cluster, in ms since 1970. It orders versions with the same ``updated_at``."""
    revision: Count = 0
    """Counts the earlier versions."""


class NewTaskInput(Inputs, frozen=True):
    """Describes a task to add to the board."""

    id: str
    """An id of your choice that is not yet in ``Tasks.Entries``: 1 to 64 of a-z, 0-9 and inner hyphens."""
    title: Text
    """The task's title, as free text."""
    text: Body = ""
    """The instructions for the agent, as free text. Empty if the title is enough."""
    after: Dependencies = ()
    """The distinct ids of the tasks that this one depends on, from ``Tasks.Entries`` or from the same inputs. Cycles
    are refused."""
    priority: Priority = PRIORITY_NORMAL
    """The priority that you choose, from 0 (most urgent) to 4. 2 is normal."""
    labels: Labels = ()
    """Labels of your choice. A pool of agents takes the task only if it has them all, and ``role:ROLE`` reserves it for
    that role of a council."""
    files: Paths = ()
    """The paths in the repository that you expect the task to change. They are only a hint."""
    source: Source = ""
    """Where the task comes from, such as the URL of its issue. Empty means none."""
    outside: bool = False
    """Whether a stranger may have written the title or the text."""
    order: Order | None = None
    """The position that you choose for the task in the start order, lowest first. Null means the task's ``Number``
    times 1048576."""
    origin: PlanOriginInput | None = None
    """The plan file that the task comes from, or null if there is none. An agent must leave it out."""
    goal: bool = False
    """Whether the task asks an agent to propose a plan of further tasks. An agent cannot add a goal."""
    auto_accept: bool = False
    """Whether the goal's plan needs no approval. It may be true only with ``goal``, and without ``outside``."""
    issue: IssueDetailsInput | None = None
    """The labels and the priority of the task's issue at the forge, or null if it has no issue."""
    acceptance: Text | UnsetType = UNSET
    """A shell command of your choice that must fail before the work and pass after it; missing means none. Only an
    operator may send it, and not for a goal."""
    ingested: IssueVersionInput | None = None
    """The version of the task's issue, or null if the task is not ingested. If it is closed, the task is added as
    ``DROPPED``."""

    def __post_init__(self) -> None:
        check_task_ids("id", self.id)
        check_task_ids("after", *self.after)
        check_distinct("after", self.after)
        if self.auto_accept and not self.goal:
            raise ValueError("auto_accept: name it only together with goal")
        if self.ingested and self.goal:
            raise ValueError("ingested: leave it out for a goal, which follows no ingested issue")
        if self.acceptance and self.goal:
            raise ValueError("acceptance: leave it out for a goal, whose result is a plan")


@inputs
class NewTasks(Inputs, frozen=True):
    """Lists the tasks to add to the board. They may depend on each other."""

    tasks: Annotated[tuple[NewTaskInput, ...], Meta(min_length=1, max_length=limits.MEMBERS_MAX)]
    """The new tasks, with distinct ids. They are numbered in this order. A proposal may have only 1,000 fields and list
    items in all, so about 330 tasks fit if each has just an id and a title."""
    brief: str | UnsetType = UNSET
    """The id of the council's brief that the tasks are part of: a key of ``Tasks.Entries``, or empty for none. If an
    agent leaves it out, it is the brief of the tasks that this agent has claimed."""

    def __post_init__(self) -> None:
        check_distinct("tasks", tuple(task.id for task in self.tasks))


class HasTasks[TaskT](Protocol):
    """Stands for any inputs that list new or changed tasks."""

    @property
    def tasks(self) -> Sequence[TaskT]: ...


class HasDependencies(Protocol):
    """Stands for any version of a new or proposed task."""

    @property
    def id(self) -> str: ...

    @property
    def after(self) -> tuple[str, ...]: ...


@guard
def tasks_fit(c: Context[HasTasks[HasDependencies]]) -> Verdict:
    """Reads the board; refuses an id that is taken, an unknown dependency, a dependency cycle, and too many unfinished
    tasks."""
    new = c.inputs.tasks
    problems = describe_new_task_problems(c.regions.tasks, [(task.id, task.after) for task in new])
    problems += describe_task_limit_overflow(c, len(new))
    return refused(*problems) if problems else passed(f"{len(new)} new tasks")


def describe_new_task_problems(board: Tasks, new: Sequence[tuple[str, tuple[str, ...]]]) -> list[str]:
    """Return a sentence for each reason why the tasks ``new`` cannot be added to the board.

    Each item of ``new`` is a task's id and its dependencies. The possible reasons are an id that is taken, an unknown
    dependency, and a dependency cycle.
    """
    graph, counts = dict(new), Counter(name for name, _ in new)
    taken = (name for name in graph if name in board.entries or counts[name] > 1)
    problems = [f"there already is a task {name}; choose another id" for name in taken]
    problems += dependencies.describe_unknown_dependencies(graph, board.entries)
    if blocked := dependencies.find_tasks_blocked_by_cycles(graph):
        problems.append(f"tasks wait for each other: {', '.join(blocked)}")
    return problems


def describe_task_limit_overflow(c: Context[object], more: int) -> list[str]:
    """Check whether adding ``more`` unfinished tasks would exceed the board's limit.

    Return a list with one message if so, and otherwise an empty list. The tasks that WHOOSH's callers have completed do
    not count toward the limit.
    """
    board = c.regions.tasks
    if not more or len(board.entries) + more <= limits.TASKS_MAX:
        return []
    count = board.count_against_limit
    if count + more <= limits.TASKS_MAX:
        return []
    return [
        f"the board has {count} unfinished tasks and may have {limits.TASKS_MAX}; "
        f"add these {more} when some are merged or dropped"
    ]


class _AnyNewTask(Protocol):
    """Stands for ``NewTaskInput`` and its retired versions."""

    @property
    def goal(self) -> bool: ...

    @property
    def origin(self) -> object: ...


@guard
def follow_ups_allowed(c: Context[HasTasks[_AnyNewTask]]) -> Verdict:
    """Reads the board's rules; refuses tasks from an agent if they exceed the project's limit on follow-up tasks, are
    goals, or claim to come from a plan."""
    board, new = c.regions.tasks, c.inputs.tasks
    if not is_signed_by_agent(c):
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


def is_signed_by_agent(c: Context[object]) -> bool:
    """Return whether the proposal's signer has only an agent's rights.

    That is not so for operators and proposers, or for a node that signs on behalf of a forge or of WHOOSH's callers.
    """
    return c.signer == c.principal and not {"operator", "proposer:*", "proposer:execution"} & set(c.roles)


class _HasAcceptance(Protocol):
    """Stands for a new or revised task, which may have an acceptance command."""

    @property
    def id(self) -> str: ...

    @property
    def acceptance(self) -> str | UnsetType: ...


@guard
def acceptance_from_operator(c: Context[HasTasks[_HasAcceptance]]) -> Verdict:
    """Reads the signer; refuses to set, change or remove an acceptance command unless an operator signs."""
    named = [each.id for each in c.inputs.tasks if each.acceptance is not UNSET]
    if not named:
        return passed("no acceptance command is named")
    if not signed_by_operator(c):
        return refused(
            f"only an operator can set the acceptance command of task {named[0][:80]}; leave it out, or suggest it in "
            "the task's text"
        )
    return passed("an operator names the acceptance commands")


class _HasAutoAccept(HasDependencies, Protocol):
    """Stands for any version of a new task that may be a goal."""

    @property
    def outside(self) -> bool: ...

    @property
    def auto_accept(self) -> bool: ...


@guard
def outside_plans_reviewed(c: Context[HasTasks[_HasAutoAccept]]) -> Verdict:
    """Reads the inputs; refuses an outsider's goal whose plan would need no approval."""
    for task in c.inputs.tasks:
        if task.outside and task.auto_accept:
            return refused(f"a person must see the plan for the outsider's goal {task.id}; leave out auto_accept")
    return passed("no outsider's plan is accepted unseen")


class _HasBrief(Protocol):
    """Stands for any version of ``NewTasks`` that may name a brief."""

    @property
    def brief(self) -> str | UnsetType: ...


@guard
def named_brief_exists(c: Context[_HasBrief]) -> Verdict:
    """Reads the board; refuses tasks for a brief that it does not have."""
    if (name := c.inputs.brief) and not ((goal := c.regions.tasks.entries.get(name)) and goal.brief):
        return refused(f"there is no brief {name[:80]} on the board; leave out brief")
    return passed(f"they are part of {name}" if name else "no brief is named")


@effect
def add_tasks(c: Context[NewTasks]) -> Mapping[str, Any]:
    """Put the tasks on the board, and record their brief. If an agent adds them, count them and record that agent in
    each. The verification of a planned brief waits for them too."""
    board, brief = c.regions.tasks, _choose_brief(c)
    new = [(sent.id, replace(_build_board_task(sent, c.now_ms), part_of=brief or UNSET)) for sent in c.inputs.tasks]
    if is_signed_by_agent(c):
        new = [(name, replace(task, added_by=c.principal)) for name, task in new]
        board = replace(board, follow_ups=(board.follow_ups or 0) + len(new))
    board = append_tasks(board, new, c.now_ms)
    return {"tasks": _extend_accepted_plan(board, brief, [name for name, _ in new]) if brief else board}


def _choose_brief(c: Context[NewTasks]) -> str | None:
    if c.inputs.brief is not UNSET or not (c.regions.council.board and is_signed_by_agent(c)):
        return c.inputs.brief or None
    board = c.regions.tasks
    claimed = (
        name for name, task in board.iter_unfinished_tasks() if (task.state, task.owner) == ("CLAIMED", c.principal)
    )
    found = list(dict.fromkeys(briefs.find_recorded_brief(name, board.entries) for name in claimed))
    return found[0] if len(found) == 1 else None


def _extend_accepted_plan(board: Tasks, name: str, new: Sequence[str]) -> Tasks:
    """Count the tasks ``new`` among those of the brief ``name``, if that has an accepted plan and has not ended."""
    goal = board.entries[name]
    brief = briefs.get_brief(goal)
    if not brief.accepted_revision or briefs.has_brief_ended(goal, board.entries):
        return board
    changed = [(name, replace(goal, goal=replace(goal.goal or Goal(), added=(*briefs.list_added_tasks(goal), *new))))]
    if (verifier := brief.verification_task) and (task := board.entries[verifier]).state == "OPEN":
        awaited = (each for each in new if not dependencies.is_or_depends_on_task(board.entries, each, verifier))
        changed.append((verifier, replace(task, after=(*task.after, *awaited)[: limits.DEPENDENCIES_MAX])))
    return replace_tasks(board, changed)


def _build_board_task(sent: NewTaskInput, now_ms: int) -> BoardTask:
    task = BoardTask(
        title=sent.title,
        text=sent.text,
        after=sent.after,
        priority=convert_to_stored_priority(sent.priority),
        labels=sent.labels or UNSET,
        files=sent.files or UNSET,
        source=sent.source,
        outside=sent.outside,
        order=sent.order or UNSET,
        origin=PlanOrigin(**asdict(sent.origin)) if sent.origin else UNSET,
        goal=Goal(sent.auto_accept) if sent.goal else UNSET,
        issue=IssueDetails(now_ms, sent.issue.labels, sent.issue.priority) if sent.issue else UNSET,
        acceptance=sent.acceptance,
        ingested=IssueVersion(**asdict(sent.ingested)) if sent.ingested else UNSET,
    )
    is_closed = sent.ingested and sent.ingested.closed
    return replace(task, state="DROPPED", note=ISSUE_CLOSED_REASON) if is_closed else task


def convert_to_stored_priority(priority: int) -> int | UnsetType:
    """Return ``priority`` in the form that a task stores, which is UNSET for the normal priority."""
    return UNSET if priority == PRIORITY_NORMAL else priority


def append_tasks(board: Tasks, new: Iterable[tuple[str, BoardTask]], now_ms: int) -> Tasks:
    """Return a copy of ``board`` with the tasks ``new`` added, and numbered consecutively after the existing tasks."""
    numbered = enumerate(new, len(board.entries) + 1)
    return replace_tasks(board, ((name, replace(task, number=n, since_ms=now_ms)) for n, (name, task) in numbered))
