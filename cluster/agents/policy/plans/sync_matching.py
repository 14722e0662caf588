"""Finds the task that belongs to each item of a plan, and defines what a task records about its item.

An item's id often comes from its title, but a task keeps its id for ever. So a task records the id that its item has
now, and stays that item's task however often the title changes.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Container, Iterator, Mapping, Sequence
from difflib import SequenceMatcher
from itertools import count
from typing import NamedTuple

from msgspec.structs import replace

from cluster.agents.policy.plans.model import Plan, PlanItem
from swoosh import canonical
from swoosh.hashing import digest_hex
from swoosh.state import BoardTask
from swoosh.task_ids import task_id

FIELDS = ("title", "text", "priority", "labels", "files", "acceptance")
"""What both a plan and a person can change in a task. Each has a hash of its own, so that neither undoes the other."""
_HASH_DIGITS = 8
_COMMAND_HASH_DIGITS = 5
"""A digest has no room for more."""
_ALIKE, _CORRECTED = 0.8, 0.9
"""How similar two titles are if one is a rewording of the other, and if only its spelling was corrected."""
_PAIRS_MAX = 2_500
"""Comparing titles takes time. With more pairs than this, the plan was replaced and not reworded."""
_STEM_CHARS = 56


class Recorded(NamedTuple):
    """What ``PlanOrigin.digest`` holds.

    Attributes:
        checkout: identifies the checkout whose copy of the file the task follows.
        dependencies: how many of the first entries of ``after`` come from the file. Blocked agents append others.
        item: the id of the item, if it is not that of the task.
        hashes: those of ``FIELDS``, as the file had them when the task last followed it. That of a missing
            acceptance command is empty, and is left out of the digest, which 0.7.0 can then read.
    """

    checkout: str
    dependencies: int
    item: str
    hashes: tuple[str, ...]

    @property
    def digest(self) -> str:
        return ":".join((self.checkout, str(self.dependencies), self.item, *filter(None, self.hashes)))


def recorded(task: BoardTask) -> Recorded | None:
    """What a task records about its item; None if it comes from no plan file, or another program wrote its origin."""
    parts = task.origin.digest.split(":") if task.origin else []
    if len(parts) == 2 + len(FIELDS):
        parts.append("")
    if len(parts) != 3 + len(FIELDS) or not parts[1].isdecimal():
        return None
    return Recorded(parts[0], int(parts[1]), parts[2], tuple(parts[3:]))


def short_hash(value: object) -> str:
    """Enough of a hash to notice that a value has changed."""
    return digest_hex("plan", canonical.encode(value))[:_HASH_DIGITS]


def hashes_of(item: PlanItem) -> tuple[str, ...]:
    """The hashes of an item's ``FIELDS``."""
    command = item.acceptance and short_hash(item.acceptance)[:_COMMAND_HASH_DIGITS]
    return (*(short_hash(getattr(item, field)) for field in FIELDS[:-1]), command)


def current_version(stored: tuple[str, ...]) -> tuple[str, ...]:
    """The hashes of an item's fields and dependencies. Those that 0.7.0 has stored lack the acceptance command's."""
    return stored if len(stored) > len(FIELDS) else (*stored[:-1], "", *stored[-1:])


def items_of_tasks(plans: Sequence[Plan], board: Mapping[str, BoardTask]) -> dict[str, str]:
    """The tasks that are recorded as coming from these plans, each with the id of its item."""
    names = {plan.name for plan in plans}
    from_plans = ((name, recorded(task)) for name, task in board.items() if task.origin and task.origin.file in names)
    return {name: record.item or name for name, record in from_plans if record}


def recorded_ids(plans: Sequence[Plan], board: Mapping[str, BoardTask]) -> dict[str, str]:
    """The id of each item's task, as far as a task records the item.

    Some tools renumber their lists. So if an item has got the id or the title of another, its title decides.
    """
    items, own = _items_by_id(plans), items_of_tasks(plans, board)
    titles = {name: record.hashes[0] for name in own if (record := recorded(board[name]))}
    best_last = sorted(own, key=lambda name: (not board[name].is_finished, board[name].number))
    by_id = {own[name]: name for name in best_last if own[name] in items}
    found = {
        own[name]: name
        for name in best_last
        if own[name] in items and titles[name] == short_hash(items[own[name]].title)
    }
    with_title: dict[str, list[str]] = {}
    for name in own.keys() - found.values():
        with_title.setdefault(titles[name], []).append(name)
    others = [item for item in items.values() if item.id not in found] if with_title else []
    pairs = [(item.id, name) for item in others for name in with_title.get(short_hash(item.title), ())[:2]]
    found |= _unambiguous([(item, name) for item, name in pairs if item in by_id or own[name] in items])
    taken = set(found.values())
    return {item: name for item, name in by_id.items() if name not in taken} | found


def _items_by_id(plans: Sequence[Plan]) -> dict[str, PlanItem]:
    """Of two items with one id, the open one counts."""
    items = [item for plan in plans for item in plan.items]
    return {item.id: item for item in items} | {item.id: item for item in items if item.is_open}


def task_ids(plans: Sequence[Plan], board: Mapping[str, BoardTask], before: Mapping[str, object]) -> dict[str, str]:
    """The id of each item's task, which need not exist yet. ``before`` has the items that were open at the last sync.

    An item gets the task that records it; else an unrecorded one with its id; else that of a similar item that is gone.
    If a different task has its id, a new task gets a number appended.
    """
    items, found, own = _items_by_id(plans), recorded_ids(plans, board), items_of_tasks(plans, board)
    taken, ours = set(found.values()), {*own, *_of_moved_plans(items, board)}
    for item in items.values():
        for name in () if item.id in found else filter(None, (item.id, item.former_id)):
            if name in board and name not in taken and _is_task_of(item, board[name], is_own=name in ours):
                found[item.id] = name
                taken.add(name)
                break
    gone = {
        name: board[name]
        for name, item in own.items()
        if name not in taken and not board[name].removed and (item in before or not board[name].is_finished)
    }
    found |= reworded([item for item in items.values() if item.is_open and item.id not in found], gone)
    used = {*board, *items}
    for name in items:
        if name not in found:
            found[name] = _unused(name, used) if name in board else name
            used.add(found[name])
    return found


def _of_moved_plans(items: Mapping[str, PlanItem], board: Mapping[str, BoardTask]) -> Iterator[str]:
    """The tasks of each plan that has got another path, as it seems: most of them have an item's id and title."""
    of_plan: dict[str, list[str]] = {}
    for name, task in board.items():
        if task.origin and not task.origin.withdrawn:
            of_plan.setdefault(task.origin.file, []).append(name)
    for names in of_plan.values():
        if 2 * sum(name in items and has_title(board[name], items[name].title) for name in names) > len(names):
            yield from names


def _is_task_of(item: PlanItem, task: BoardTask, *, is_own: bool) -> bool:
    """Whether a task with the item's id is meant, although it does not record the item."""
    if task.goal:
        return False
    is_from_elsewhere = (task.origin and not is_own) or task.source or task.added_by or task.part_of
    return has_title(task, item.title) or not is_from_elsewhere


def has_title(task: BoardTask, title: str) -> bool:
    """Whether this is the task's title. Of a removed task, only the hash of its item's title is known."""
    if not task.removed:
        return task.title == title
    record = recorded(task)
    return record is not None and record.hashes[0] == short_hash(title)


def _unused(name: str, used: set[str]) -> str:
    numbered = (f"{name[:_STEM_CHARS].rstrip('-')}-{number}" for number in count(2))
    return next(each for each in numbered if each not in used)


def reworded(items: Sequence[PlanItem], tasks: Mapping[str, BoardTask]) -> dict[str, str]:
    """The task of each item that is like exactly one of these tasks, if no other item is like that task."""
    with_title: dict[str, list[str]] = {}
    for name, task in tasks.items():
        if not task.is_finished:  # giving an item another id is the way to have it done again
            with_title.setdefault(task.title, []).append(name)
    found = _unambiguous([(item.id, name) for item in items for name in with_title.get(item.title, ())[:2]])
    others = [item for item in items if item.id not in found and item.id == task_id(item.title)]
    left = tasks.keys() - found.values()
    if len(others) * len(left) > _PAIRS_MAX:
        return found
    return found | _unambiguous(list(_similar(others, {name: tasks[name] for name in sorted(left)})))


def _similar(items: Sequence[PlanItem], tasks: Mapping[str, BoardTask]) -> Iterator[tuple[str, str]]:
    """Pairs of an item and a task. A finished task must be all but equal, since its item would not be done."""
    for name, task in tasks.items():
        old, titles = _words(task.title), SequenceMatcher(b=task.title.casefold(), autojunk=False)
        least = _CORRECTED if task.is_finished else _ALIKE
        for item in items:
            new = _words(item.title)
            titles.set_seq1(item.title.casefold())
            is_extended = min(len(old), len(new)) > 1 and (old <= new or new <= old) and not task.is_finished
            has_other_number = any(map(str.isdecimal, old - new)) and any(map(str.isdecimal, new - old))
            if is_extended or (not has_other_number and titles.quick_ratio() >= least and titles.ratio() >= least):
                yield item.id, name


def _words(title: str) -> set[str]:
    return set(re.findall(r"\w+", title.casefold()))


def _unambiguous(pairs: Sequence[tuple[str, str]]) -> dict[str, str]:
    items, tasks = Counter(item for item, _ in pairs), Counter(task for _, task in pairs)
    return {item: task for item, task in pairs if items[item] == tasks[task] == 1}


def renamed(plans: Sequence[Plan], ids: Mapping[str, str], known: Container[str | None] = ()) -> list[Plan]:
    """The plans with these ids in place of those of their items, and without the former ids that are ``known``."""
    other = {old: new for old, new in ids.items() if old != new}

    def rename(item: PlanItem) -> PlanItem:
        if not other and item.former_id is None:
            return item
        after = tuple(other.get(each, each) for each in item.after)
        former_id = None if item.former_id in known else item.former_id
        return replace(item, id=other.get(item.id, item.id), after=after, former_id=former_id)

    return [replace(plan, items=tuple(map(rename, plan.items))) for plan in plans]
