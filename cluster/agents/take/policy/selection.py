"""Decides which merges `swoosh take` applies, and whether their result has already been checked."""

from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import NamedTuple

from cluster.agents.policy.status.task_wording import describe_task_state
from cluster.agents.policy.tasks.revert import get_reverted_task_id
from cluster.common.text import format_name_list, to_one_line
from swoosh.state import BoardTask, MergeQueue, TaskRules, TaskState


class MergeCandidate(NamedTuple):
    """Describes a task's merge that the user's branch lacks, and that `swoosh take` could apply.

    ``doubt``, if set, says why the user may not want the merge.
    """

    task: str
    doubt: str | None = None


class MergeSelection(NamedTuple):
    """Holds the merges that `swoosh take` has selected, and notes for the user.

    ``positions`` lists their indexes among the candidate merges, in order.
    """

    positions: list[int]
    notes: list[str]


def select_merges_to_take(
    offers: Sequence[MergeCandidate], tasks: Mapping[str, BoardTask], named: Sequence[str]
) -> MergeSelection:
    """Select the merges that `swoosh take` applies.

    These are the merges of the ``named`` tasks and their dependencies, or all ``offers`` if no task is named. An offer
    with a ``doubt``, which the user may not want, is selected only if its task is named.

    Raise ``ValueError`` if a named task does not exist, or is not merged.
    """
    offered = dict.fromkeys(each.task for each in offers)
    needs = _build_dependency_graph(offers, tasks)
    for name in named:
        if name not in tasks:
            raise ValueError(f"there is no task {to_one_line(name)}; `swoosh take --dry-run` lists what you can take")
        if name not in offered and tasks[name].state != TaskState.MERGED and not tasks[name].goal:
            state = describe_task_state(tasks[name].state)
            raise ValueError(f"task {name} is {state}, not merged; see `swoosh task show {name}`")
    for name in offered:  # reverted work is taken without its revert only if it is named
        if (reverted := get_reverted_task_id(tasks[name])) in needs and reverted not in named:
            needs[reverted].append(name)
    wanted = _find_reachable_nodes(named, needs) if named else set(offered)
    newest = {each.task: position for position, each in enumerate(offers)}
    doubts = {name: doubt for name, at in newest.items() if (doubt := offers[at].doubt) and name in wanted - {*named}}
    blocked = (_find_reachable_nodes(doubts, _reverse_edges(needs)) & wanted) - {*named}
    positions = [
        position
        for position, each in enumerate(offers)
        if each.task in wanted and each.task not in blocked and (not each.doubt or position == newest[each.task])
    ]
    chosen = dict.fromkeys(offers[each].task for each in positions)
    notes = {
        "Already in your branch, or without any change": [n for n in named if n not in offered and not tasks[n].goal],
        "Included, because your choice depends on them": [n for n in chosen if named and n not in named],
        "Warning: you take work that was reverted since. These reverts are left out": [
            name for name in offered if name not in wanted and get_reverted_task_id(tasks[name]) in chosen
        ],
        **{
            f"Left out unless you name them or add --again, because {reason}": [
                n for n in doubts if doubts[n] == reason
            ]
            for reason in dict.fromkeys(doubts.values())
        },
        "Left out, because they depend on those": [name for name in offered if name in blocked and name not in doubts],
    }
    return MergeSelection(positions, [f"{text}: {format_name_list(names)}." for text, names in notes.items() if names])


def pair_tasks_with_their_reverts(names: Sequence[str], tasks: Mapping[str, BoardTask]) -> list[tuple[int, int]]:
    """Return the position of each reverted task in ``names``, paired with the position of its revert."""
    latest = dict[str | None, int]()
    pairs = []
    for position, name in enumerate(names):
        if (reverted := get_reverted_task_id(tasks[name])) in latest:
            pairs.append((latest.pop(reverted), position))
        else:
            latest[name] = position
    return pairs


def _build_dependency_graph(offers: Sequence[MergeCandidate], tasks: Mapping[str, BoardTask]) -> dict[str, list[str]]:
    """Map each task to the tasks that `swoosh take` must apply together with it.

    Each task needs its dependencies. In addition, a goal needs its tasks, a revert needs the task that it reverts, and
    a task that was merged again after a revert needs that revert.
    """
    needs = {name: list(task.after) for name, task in tasks.items()}
    for name, task in tasks.items():
        if task.part_of:
            needs.setdefault(task.part_of, []).append(name)
    reverts: dict[str, list[str]] = {}
    earlier: set[str] = set()
    for name, _ in offers:
        needs[name] += reverts.get(name, ())
        if reverted := get_reverted_task_id(tasks[name]):
            needs[name] += earlier & {reverted}
            reverts.setdefault(reverted, []).append(name)
        earlier.add(name)
    return needs


def _reverse_edges(edges: Mapping[str, Iterable[str]]) -> dict[str, list[str]]:
    reversed_edges: dict[str, list[str]] = {}
    for name, others in edges.items():
        for other in others:
            reversed_edges.setdefault(other, []).append(name)
    return reversed_edges


def _find_reachable_nodes(names: Collection[str], edges: Mapping[str, Iterable[str]]) -> set[str]:
    visited = set(names)
    waiting = list(names)
    while waiting:
        new = set(edges.get(waiting.pop(), ())) - visited
        visited |= new
        waiting += new
    return visited


def has_tree_passed_check(tree: str, rules: TaskRules, queue: MergeQueue, tasks: Mapping[str, BoardTask]) -> bool:
    """Return whether the latest run of the project's current check on the git ``tree`` has passed.

    Return False if the tree was never checked.
    """
    checks = (*queue.checks, *(check for task in tasks.values() for check in task.checks or ()))
    commands = rules.check_hash
    runs = [each for each in checks if (each.tree, each.rules) == (tree, commands) and (each.output or not each.passed)]
    return bool(runs) and max(runs, key=lambda each: each.number).passed
