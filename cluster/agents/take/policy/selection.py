"""Which merges `swoosh take` applies, and whether their result has been checked."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import NamedTuple

from cluster.agents.policy.tasks.revert import reverted_by
from cluster.agents.policy.text import listed, one_line
from swoosh.state import BoardTask, MergeQueue, TaskRules, TaskState


class Offer(NamedTuple):
    """A merge that the user's branch lacks. ``doubt`` says why they may not want it."""

    task: str
    doubt: str | None = None


class Choice(NamedTuple):
    """The positions of the chosen offers, in the order of their merges, and what the user should know."""

    positions: list[int]
    notes: list[str]


def choose(offers: Sequence[Offer], tasks: Mapping[str, BoardTask], named: Sequence[str]) -> Choice:
    """The ``named`` tasks with all that they depend on, or else all offers. One with a doubt has to be named.

    Raises:
        ValueError: a named task does not exist, or is not merged.
    """
    offered, needs = dict.fromkeys(each.task for each in offers), _needs(offers, tasks)
    for name in named:
        if name not in tasks:
            raise ValueError(f"there is no task {one_line(name)}; `swoosh take --dry-run` lists what you can take")
        if name not in offered and tasks[name].state != TaskState.MERGED and not tasks[name].goal:
            raise ValueError(f"task {name} is {tasks[name].state}, not merged; see `swoosh task show {name}`")
    for name in offered:  # reverted work comes without its revert only if it is named
        if (reverted := reverted_by(tasks[name])) in needs and reverted not in named:
            needs[reverted].append(name)
    wanted = _reachable(named, needs) if named else set(offered)
    newest = {each.task: position for position, each in enumerate(offers)}
    doubts = {name: doubt for name, at in newest.items() if (doubt := offers[at].doubt) and name in wanted - {*named}}
    blocked = (_reachable(doubts, _reversed(needs)) & wanted) - {*named}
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
            name for name in offered if name not in wanted and reverted_by(tasks[name]) in chosen
        ],
        **{
            f"Left out unless you name them or add --again, because {why}": [n for n in doubts if doubts[n] == why]
            for why in dict.fromkeys(doubts.values())
        },
        "Left out, because they depend on those": [name for name in offered if name in blocked and name not in doubts],
    }
    return Choice(positions, [f"{text}: {listed(names)}." for text, names in notes.items() if names])


def reverted_pairs(names: Sequence[str], tasks: Mapping[str, BoardTask]) -> list[tuple[int, int]]:
    """Among the merges of these tasks, the positions of each one that is reverted, and of its revert."""
    latest, pairs = dict[str | None, int](), []
    for position, name in enumerate(names):
        if (reverted := reverted_by(tasks[name])) in latest:
            pairs.append((latest.pop(reverted), position))
        else:
            latest[name] = position
    return pairs


def _needs(offers: Sequence[Offer], tasks: Mapping[str, BoardTask]) -> dict[str, list[str]]:
    """Besides its dependencies, a goal needs its tasks, a revert what it reverts, and a second merge that revert."""
    needs = {name: list(task.after) for name, task in tasks.items()}
    for name, task in tasks.items():
        if task.part_of:
            needs.setdefault(task.part_of, []).append(name)
    reverts: dict[str, list[str]] = {}
    earlier: set[str] = set()
    for name, _ in offers:
        needs[name] += reverts.get(name, ())
        if reverted := reverted_by(tasks[name]):
            needs[name] += earlier & {reverted}
            reverts.setdefault(reverted, []).append(name)
        earlier.add(name)
    return needs


def _reversed(edges: Mapping[str, Iterable[str]]) -> dict[str, list[str]]:
    found: dict[str, list[str]] = {}
    for name, others in edges.items():
        for other in others:
            found.setdefault(other, []).append(name)
    return found


def _reachable(names: Collection[str], edges: Mapping[str, Iterable[str]]) -> set[str]:
    found, waiting = set(names), list(names)
    while waiting:
        new = set(edges.get(waiting.pop(), ())) - found
        found |= new
        waiting += new
    return found


def has_passed(tree: str, rules: TaskRules, queue: MergeQueue, tasks: Mapping[str, BoardTask]) -> bool:
    """Whether the latest run of the project's present check on exactly these files has passed."""
    known = (*queue.checks, *(check for task in tasks.values() for check in task.checks or ()))
    commands = rules.check_hash
    runs = [each for each in known if (each.tree, each.rules) == (tree, commands) and (each.output or not each.passed)]
    return bool(runs) and max(runs, key=lambda each: each.number).passed
