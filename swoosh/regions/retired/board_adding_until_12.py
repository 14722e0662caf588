"""Keeps the rules by which statecharts up to 12 add tasks to the board. Never edit them.

In these statecharts, a task records no version of its issue.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import Annotated, Any

from msgspec import UNSET, Meta, UnsetType
from msgspec.structs import asdict, replace

from swoosh import briefs, limits
from swoosh.catalog import Context, retired
from swoosh.inputs import Inputs, Text, Word, check_distinct
from swoosh.state import PRIORITY_LOWEST, PRIORITY_NORMAL, BoardTask, Goal, IssueDetails, PlanOrigin, Tasks

TASK_ID_CHARS = frozenset("abcdefghijklmnopqrstuvwxyz0123456789-")
TASK_ID_CHARS_MAX = 64
Body = Annotated[str, Meta(max_length=limits.BRIEF_CHARS_MAX)]
Dependencies = Annotated[tuple[str, ...], Meta(max_length=limits.DEPENDENCIES_MAX)]
Labels = Annotated[tuple[Word, ...], Meta(max_length=limits.LABELS_MAX)]
OptionalWord = Annotated[str, Meta(max_length=limits.NAME_CHARS_MAX)]
Order = Annotated[int, Meta(ge=1, le=limits.INTEGER_MAX)]
Path = Annotated[str, Meta(min_length=1, max_length=limits.ADDRESS_CHARS_MAX)]
Paths = Annotated[tuple[Path, ...], Meta(max_length=limits.FILE_HINTS_MAX)]
Priority = Annotated[int, Meta(ge=0, le=PRIORITY_LOWEST)]
Source = Annotated[str, Meta(max_length=limits.ADDRESS_CHARS_MAX)]


def check_task_ids(what: str, *ids: str) -> None:
    """Check that each of ``ids`` is a valid task id.

    Task ids are restricted because they also serve as names of branches and folders.

    Raises:
        ValueError: An id is invalid. The message names the first invalid id.
    """
    for text in ids:
        if not (0 < len(text) <= TASK_ID_CHARS_MAX and TASK_ID_CHARS.issuperset(text) and text.strip("-") == text):
            raise ValueError(
                f"{what}: expected 1 to {TASK_ID_CHARS_MAX} of a-z, 0-9 and inner hyphens, got {text[:80]!r}"
            )


def is_or_depends_on_task(tasks: Mapping[str, BoardTask], name: str, other: str) -> bool:
    """Return whether the task ``name`` is the task ``other``, or depends on it directly or indirectly."""
    found, waiting = {name}, [name]
    while waiting:
        for each in tasks[waiting.pop()].after:
            if each not in found:
                found.add(each)
                waiting.append(each)
    return other in found


def replace_tasks(board: Tasks, tasks: Iterable[tuple[str, BoardTask]]) -> Tasks:
    """Return a copy of ``board`` in which each of ``tasks`` is stored under its id."""
    return replace(board, entries=board.entries.update(tasks))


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

    def __post_init__(self) -> None:
        check_task_ids("id", self.id)
        check_task_ids("after", *self.after)
        check_distinct("after", self.after)
        if self.auto_accept and not self.goal:
            raise ValueError("auto_accept: name it only together with goal")
        if self.acceptance and self.goal:
            raise ValueError("acceptance: leave it out for a goal, whose result is a plan")


@retired("inputs", until=12)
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


def is_signed_by_agent(c: Context[object]) -> bool:
    """Return whether the proposal's signer has only an agent's rights.

    That is not so for operators and proposers, or for a node that signs on behalf of a forge or of WHOOSH's callers.
    """
    return c.signer == c.principal and not {"operator", "proposer:*", "proposer:execution"} & set(c.roles)


@retired("effect", until=12)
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
        awaited = (each for each in new if not is_or_depends_on_task(board.entries, each, verifier))
        changed.append((verifier, replace(task, after=(*task.after, *awaited)[: limits.DEPENDENCIES_MAX])))
    return replace_tasks(board, changed)


def _build_board_task(sent: NewTaskInput, now_ms: int) -> BoardTask:
    return BoardTask(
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
    )


def convert_to_stored_priority(priority: int) -> int | UnsetType:
    """Return ``priority`` in the form that a task stores, which is UNSET for the normal priority."""
    return UNSET if priority == PRIORITY_NORMAL else priority


def append_tasks(board: Tasks, new: Iterable[tuple[str, BoardTask]], now_ms: int) -> Tasks:
    """Return a copy of ``board`` with the tasks ``new`` added, and numbered consecutively after the existing tasks."""
    numbered = enumerate(new, len(board.entries) + 1)
    return replace_tasks(board, ((name, replace(task, number=n, since_ms=now_ms)) for n, (name, task) in numbered))
