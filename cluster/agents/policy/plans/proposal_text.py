"""Formats a goal's proposed tasks for a terminal.

A list of the tasks is followed by a layered graph of their dependencies.
"""

import shlex
from collections.abc import Iterator, Mapping, Sequence
from graphlib import TopologicalSorter
from textwrap import indent

from cluster.agents.policy.plans.goals import format_priority
from cluster.common.text import format_count_with_noun, to_one_line
from swoosh.state import PRIORITY_NORMAL, ProposedTask
from swoosh.text import replace_unprintable


def format_proposed_tasks(tasks: Sequence[ProposedTask], *, runs_commands: bool = False) -> str:
    """Format the list of proposed tasks, followed by their dependency graph. The dependencies must not form a cycle.

    ``runs_commands`` says that the approval which the user is offered, or has given, includes the acceptance commands.
    """
    if not tasks:
        return "The plan has no task."
    listed = (
        "\n".join(_format_task_entry(number, task, runs_commands=runs_commands)) for number, task in enumerate(tasks, 1)
    )
    return replace_unprintable("\n\n".join([*listed, "\n".join(_format_dependency_graph(tasks))]))


def explain_unused_acceptance_commands(commands: Mapping[str, str]) -> Iterator[str]:
    """Yield the lines which say that the proposed ``commands`` of these tasks are not run, and how to change that."""
    if commands:
        yield "The proposed acceptance commands are not run, since an agent wrote them. Set one before its task begins:"
    for name, command in commands.items():
        yield replace_unprintable(f"  swoosh task edit {name} --acceptance {shlex.quote(command)}")


def _format_task_entry(number: int, task: ProposedTask, *, runs_commands: bool) -> Iterator[str]:
    yield f"{number:>2}. {task.id}: {to_one_line(task.title)}"
    facts = {
        "after": ", ".join(task.after),
        "priority": format_priority(task.priority) if task.priority != PRIORITY_NORMAL else "",
        "labels": ", ".join(task.labels),
        "files": ", ".join(task.files),
    }
    yield from (f"    {name}: {to_one_line(value)}" for name, value in facts.items() if value)
    if task.acceptance:
        when = "SWOOSH will run" if runs_commands else "counts only if you accept it at a prompt or on the page"
        yield f"    acceptance command, which {when}: {task.acceptance}"
    if task.text:
        yield indent(task.text, "    │ ", lambda _: True).replace("│ \n", "│\n")


def _format_dependency_graph(tasks: Sequence[ProposedTask]) -> Iterator[str]:
    by_id = {task.id: task for task in tasks}
    after = {name: [each for each in task.after if each in by_id] for name, task in by_id.items()}
    depths: dict[str, int] = {}
    for name in TopologicalSorter(after).static_order():
        depths[name] = max((depths[first] + 1 for first in after[name]), default=1)
    layers = max(depths.values())
    width = max(map(len, by_id))
    yield (
        f"{format_count_with_noun(len(tasks), 'task')} in {format_count_with_noun(layers, 'layer')}. "
        "Those of one layer can run at the same time."
    )
    for depth in range(1, layers + 1):
        names = [name for name in by_id if depths[name] == depth]
        junction = "┬" if names[1:] else "─"
        for name in names:
            start = f"{depth:>2} ─{junction}" if name == names[0] else "    ├"
            branch = "    └" if names[1:] and name == names[-1] else start
            firsts = f"  ◀ {', '.join(by_id[name].after)}" if by_id[name].after else ""
            yield f"{branch}─ {name:<{width}}{firsts}".rstrip()
