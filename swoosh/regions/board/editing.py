"""Changes tasks that are already on the board, so that they stay in sync with their plan file or their issue.

A task's instructions can change only while nobody works on the task, because work in progress is based on them.
"""

from collections.abc import Mapping
from typing import Annotated, Any, Protocol

from msgspec import UNSET, Meta, UnsetType
from msgspec.structs import asdict, replace

from swoosh import limits
from swoosh.catalog import Context, Verdict, effect, guard, inputs, passed, refused
from swoosh.inputs import HasTask, Inputs, OptionalText, Text, check_distinct
from swoosh.regions.board import adding, dependencies, usage
from swoosh.regions.board.fields import NEEDED_TASKS_MAX, Body, Dependencies, Labels, Order, Paths, Priority
from swoosh.regions.board.tasks import (
    change_task_state,
    get_proposal_task,
    refuse_unknown_task,
    reopen,
    replace_tasks,
    store_proposal_task,
)
from swoosh.state import BoardTask, PlanOrigin

# --- editing the text of one task -------------------------------------------------------------------------------------


@inputs
class EditedTask(Inputs, frozen=True):
    """Gives a task's new title and text."""

    task: str
    """The id of an ``OPEN`` or ``STUCK`` task: a key of ``Tasks.Entries``."""
    title: Text
    """The new title, as free text."""
    text: Body = ""
    """The whole new instructions, as free text. An empty or missing value erases the current text."""
    outside: bool = False
    """Whether a stranger may have written the title or the text. Once true, it stays true."""
    issue: adding.IssueDetailsInput | None = None
    """The issue's current labels and priority at the forge; null keeps the recorded ones. It is ignored if the task has
    no ``Issue``."""


@guard
def task_unbegun(c: Context[HasTask]) -> Verdict:
    """Reads the task; refuses if somebody is working on it or has done it, since that work follows the present text."""
    name, task = c.inputs.task, c.regions.tasks.entries.get(c.inputs.task)
    if task is None:
        return refuse_unknown_task(name)
    if task.state not in ("OPEN", "STUCK"):
        return refused(f"task {name} is {task.state}; its text can change only while it is open")
    return passed(f"task {name} is {task.state}")


@effect
def edit_task(c: Context[EditedTask]) -> Mapping[str, Any]:
    """Replace the title and the text, and the details of the issue if the task has some.

    An outsider's task stays one, since earlier attempts have read its text, and a person must see its plan.
    """
    task, sent = get_proposal_task(c), c.inputs
    edited = replace(task, title=sent.title, text=sent.text, outside=task.outside or sent.outside)
    if edited.outside and task.goal:
        edited = replace(edited, goal=replace(task.goal, auto_accept=False))
    if task.issue and sent.issue:
        issue = replace(task.issue, labels=sent.issue.labels, priority=sent.issue.priority)
        edited = usage.mark_stuck_if_budget_spent(replace(edited, issue=issue), c.regions.tasks.rules, c.now_ms)
    return {"tasks": store_proposal_task(c, edited)}


# --- revising several tasks -------------------------------------------------------------------------------------------


class TaskRevision(Inputs, frozen=True):
    """Describes the changes to one task. A field that is left out stays as it is."""

    id: str
    """The id of the task: a key of ``Tasks.Entries``. To send ``title``, ``text``, ``after``, ``acceptance`` or
    ``drop``, the task must be ``OPEN`` or ``STUCK``, or be reopened here."""
    title: Text | UnsetType = UNSET
    """The new title, as free text."""
    text: Body | UnsetType = UNSET
    """The whole new instructions, as free text."""
    after: Dependencies | UnsetType = UNSET
    """The distinct ids of all tasks that this one now depends on, from ``Tasks.Entries``. Cycles are refused."""
    priority: Priority | UnsetType = UNSET
    """The new priority that you choose, from 0 (most urgent) to 4. 2 is normal."""
    labels: Labels | UnsetType = UNSET
    """All labels that a pool of agents now needs to take the task, chosen freely. An empty list removes them."""
    files: Paths | UnsetType = UNSET
    """All paths in the repository that you now expect the task to change. An empty list removes them."""
    order: Order | UnsetType = UNSET
    """The position that you choose for the task in the start order, lowest first. A task without ``Order`` is at its
    ``Number`` times 1048576."""
    origin: adding.PlanOriginInput | UnsetType = UNSET
    """The plan file that the task comes from. It replaces the task's whole ``Origin``."""
    drop: OptionalText = ""
    """If not empty, drops the task and gives the reason, as free text. It cannot be combined with ``reopen``."""
    reopen: OptionalText = ""
    """If not empty, reopens a ``DROPPED`` task and gives the reason, as free text. Its failures are reset."""
    acceptance: OptionalText | UnsetType = UNSET
    """A shell command of your choice that must fail before the work and pass after it; empty removes it. Only an
    operator may send this field."""

    def __post_init__(self) -> None:
        check_distinct("after", self.after or ())
        if self.drop and self.reopen:
            raise ValueError("drop: leave it out to reopen the task")

    @property
    def changes_the_work(self) -> bool:
        """Return whether this revision drops the task or changes its instructions, so that an attempt that has
        already begun would be wrong or useless.
        """
        instructions = (self.title, self.text, self.after, self.acceptance)
        return bool(self.drop) or any(each is not UNSET for each in instructions)


@inputs
class Revisions(Inputs, frozen=True):
    """Lists changes to tasks. Either all of them are made, or none."""

    tasks: Annotated[tuple[TaskRevision, ...], Meta(min_length=1, max_length=limits.MEMBERS_MAX)]
    """Your changes, with at most one item for each task. A proposal may have only 1,000 fields and list items in all,
    so about 330 items fit if each has just an id and one change."""

    def __post_init__(self) -> None:
        check_distinct("tasks", tuple(task.id for task in self.tasks))


class _AnyRevision(Protocol):
    """Stands for ``TaskRevision`` and its retired versions."""

    @property
    def id(self) -> str: ...

    @property
    def after(self) -> tuple[str, ...] | UnsetType: ...

    @property
    def reopen(self) -> str: ...

    @property
    def changes_the_work(self) -> bool: ...


@guard
def revisions_fit(c: Context[adding.HasTasks[_AnyRevision]]) -> Verdict:
    """Reads the tasks; refuses to reword or drop a task on which work has begun, to reopen one that was not dropped,
    and to create a dependency cycle."""
    tasks, revisions = c.regions.tasks.entries, c.inputs.tasks
    graph = {each.id: each.after for each in revisions if each.after is not UNSET}
    problems = [problem for each in revisions if (problem := _describe_revision_problem(tasks.get(each.id), each))]
    problems += dependencies.describe_unknown_dependencies(graph, tasks)
    problems += adding.describe_task_limit_overflow(c, sum(bool(each.reopen) for each in revisions))
    if not problems and (
        blocked := dependencies.find_tasks_blocked_by_cycles(dependencies.add_transitive_dependencies(graph, tasks))
    ):
        problems.append(f"tasks would wait for each other: {', '.join(blocked[:NEEDED_TASKS_MAX])}")
    return refused(*problems) if problems else passed(f"{len(revisions)} tasks are revised")


def _describe_revision_problem(task: BoardTask | None, sent: _AnyRevision) -> str | None:
    if task is None:
        return f"there is no task {sent.id[:80]} on the board"
    if sent.reopen:
        return None if task.state == "DROPPED" else f"task {sent.id} is {task.state}, and was not dropped"
    if sent.changes_the_work and task.state not in ("OPEN", "STUCK"):
        return f"task {sent.id} is {task.state}; its work follows its present text, so stop or reject it first"
    return None


@effect
def revise_tasks(c: Context[Revisions]) -> Mapping[str, Any]:
    """Change, drop or reopen each task as its revision says. A task that is reopened gets all its tries back."""
    board, revised = c.regions.tasks, []
    for sent in c.inputs.tasks:
        task = replace(board.entries[sent.id], **_collect_revised_fields(sent))
        if sent.drop:
            task = replace(change_task_state(task, "DROPPED", c.now_ms), note=sent.drop)
        elif sent.reopen:
            task = replace(reopen(task, sent.reopen, c.now_ms), failures=0, wait=UNSET)
        revised.append((sent.id, usage.mark_stuck_if_budget_spent(task, board.rules, c.now_ms)))
    return {"tasks": replace_tasks(board, revised)}


def _collect_revised_fields(sent: TaskRevision) -> dict[str, Any]:
    """Return the task fields that the revision ``sent`` changes, with their values in the form that a task stores."""
    given = {name: value for name, value in asdict(sent).items() if value is not UNSET}
    changed: dict[str, Any] = {}
    changed |= {name: value for name, value in given.items() if name in ("title", "text", "after", "order")}
    changed |= {name: value or UNSET for name, value in given.items() if name in ("labels", "files", "acceptance")}
    if sent.priority is not UNSET:
        changed["priority"] = adding.convert_to_stored_priority(sent.priority)
    if sent.origin is not UNSET:
        changed["origin"] = PlanOrigin(**asdict(sent.origin))
    if sent.acceptance is not UNSET:
        changed["proposed_acceptance"] = UNSET  # the operator's command replaces that of a planner
    return changed
