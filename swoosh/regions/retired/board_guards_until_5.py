"""Holds the guards of statechart 5 that count all unfinished tasks toward a board's limit. Never edit them."""

from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Any

from msgspec import UNSET

from swoosh import limits
from swoosh.catalog import Context, Verdict, passed, refused, retired
from swoosh.guards import signed_by_operator
from swoosh.state import BoardTask

_NAMED_TASKS_MAX = 64
_Graph = Mapping[str, tuple[str, ...]]


@retired("guard", until=5)
def tasks_fit(c: Context) -> Verdict:
    """Reads the board; refuses an id that is taken, an unknown dependency, a dependency cycle, and too many unfinished
    tasks."""
    new = c.inputs.tasks
    problems = _describe_new_task_problems(c, new) + _describe_overflow(c, len(new))
    return refused(*problems) if problems else passed(f"{len(new)} new tasks")


@retired("guard", until=5)
def revisions_fit(c: Context) -> Verdict:
    """Reads the tasks; refuses to reword or drop a task on which work has begun, to reopen one that was not dropped,
    and to create a dependency cycle."""
    tasks = c.regions.tasks.entries
    revisions = c.inputs.tasks
    graph = {each.id: each.after for each in revisions if each.after is not UNSET}
    problems = [problem for each in revisions if (problem := _describe_revision_problem(tasks.get(each.id), each))]
    problems += _describe_unknown_dependencies(graph, tasks)
    problems += _describe_overflow(c, sum(bool(each.reopen) for each in revisions))
    if not problems and (blocked := _find_tasks_blocked_by_cycles(_add_transitive_dependencies(graph, tasks))):
        problems.append(f"tasks would wait for each other: {', '.join(blocked[:_NAMED_TASKS_MAX])}")
    return refused(*problems) if problems else passed(f"{len(revisions)} tasks are revised")


@retired("guard", until=5)
def proposal_fits(c: Context) -> Verdict:
    """Reads the board; refuses a proposed plan if the task is not a goal, or if the plan's tasks could not be added."""
    sent = c.inputs
    task = c.regions.tasks.entries.get(sent.task)
    if task is None or not sent.proposal:
        return passed("no tasks are proposed")
    if not task.goal or sent.commit:
        return refused(f"only a goal proposes tasks, and it has no commit; submit work on {sent.task} without them")
    return _check_plan_can_be_added(c, sent.proposal)


@retired("guard", until=5)
def plan_fits(c: Context) -> Verdict:
    """Reads the plan that a goal proposes; refuses an approval if the plan's tasks, or those that an operator sends
    instead, cannot be added."""
    sent = c.inputs
    task = c.regions.tasks.entries.get(sent.task)
    proposal = task.goal.proposal if task is not None and task.goal else ()
    if sent.tasks and not (proposal and sent.verdict == "approve" and signed_by_operator(c)):
        return refused("only an operator's approval of a proposed plan can name other tasks; leave them out")
    if not proposal or sent.verdict != "approve":
        return passed("no plan is approved")
    return _check_plan_can_be_added(c, sent.tasks or proposal)


def _check_plan_can_be_added(c: Context, plan: Sequence[Any]) -> Verdict:
    problems = _describe_new_task_problems(c, plan) + _describe_overflow(c, len({each.id for each in plan}))
    return refused(*problems) if problems else passed(f"{len(plan)} tasks can be added")


def _describe_new_task_problems(c: Context, new: Sequence[Any]) -> list[str]:
    tasks = c.regions.tasks.entries
    graph = {each.id: each.after for each in new}
    counts = Counter(each.id for each in new)
    taken = (name for name in graph if name in tasks or counts[name] > 1)
    problems = [f"there already is a task {name}; choose another id" for name in taken]
    problems += _describe_unknown_dependencies(graph, tasks)
    if blocked := _find_tasks_blocked_by_cycles(graph):
        problems.append(f"tasks wait for each other: {', '.join(blocked)}")
    return problems


def _describe_overflow(c: Context, more: int) -> list[str]:
    board = c.regions.tasks
    if not more or len(board.entries) + more <= limits.TASKS_MAX or board.unfinished_count + more <= limits.TASKS_MAX:
        return []
    return [
        f"the board has {board.unfinished_count} unfinished tasks and may have {limits.TASKS_MAX}; "
        f"add these {more} when some are merged or dropped"
    ]


def _describe_revision_problem(task: BoardTask | None, sent: Any) -> str | None:
    if task is None:
        return f"there is no task {sent.id[:80]} on the board"
    if sent.reopen:
        return None if task.state == "DROPPED" else f"task {sent.id} is {task.state}, and was not dropped"
    if sent.changes_the_work and task.state not in ("OPEN", "STUCK"):
        return f"task {sent.id} is {task.state}; its work follows its present text, so stop or reject it first"
    return None


def _describe_unknown_dependencies(graph: _Graph, tasks: Mapping[str, BoardTask]) -> list[str]:
    return [
        f"task {name} waits for {other[:80]}, which is not on the board"
        for name, others in graph.items()
        for other in others
        if other not in graph and other not in tasks
    ]


def _find_tasks_blocked_by_cycles(graph: _Graph) -> list[str]:
    missing = {name: sum(other in graph for other in others) for name, others in graph.items()}
    dependents: dict[str, list[str]] = {}
    for name, others in graph.items():
        for other in others:
            dependents.setdefault(other, []).append(name)
    free = [name for name, count in missing.items() if not count]
    while free:
        for name in dependents.get(free.pop(), ()):
            missing[name] -= 1
            if not missing[name]:
                free.append(name)
    return sorted(name for name, count in missing.items() if count)


def _add_transitive_dependencies(graph: _Graph, tasks: Mapping[str, BoardTask]) -> _Graph:
    found, waiting = dict(graph), [other for others in graph.values() for other in others]
    while waiting:
        if (name := waiting.pop()) not in found:
            found[name] = tasks[name].after
            waiting += found[name]
    return found
