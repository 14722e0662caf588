"""Validates plans as a whole, so that the board never gets a part of an invalid plan. The validation takes linear
time.
"""

from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence

import msgspec
from msgspec.structs import replace

from cluster.agents.policy.plans.large_phases import order_large_phases
from cluster.agents.policy.plans.model import Plan, PlanError, PlanItem, format_plan_location
from cluster.common.text import format_name_list
from swoosh import limits
from swoosh.state import PRIORITY_LOWEST, BoardTask

_TASK_BYTES_MAX = limits.BODY_BYTES_MAX * 3 // 4
"""A single task may take at most this many bytes, because it is sent in one request, which also needs room for its
envelope.
"""
_SHOWN_CYCLE_ITEMS_MAX = 8


def validate_plans(
    plans: Sequence[Plan],
    known: Collection[str] = (),
    unfinished: int = 0,
    *,
    board: Mapping[str, BoardTask] | None = None,
    may_revise: bool = False,
) -> list[PlanItem]:
    """Validate ``plans`` for a board, and return their items.

    ``known`` holds the ids of the board's tasks, and ``unfinished`` counts its unfinished tasks. The result has each id
    once, in the order of the plans. An item that the board knows by its former id gets that id. Each item's ``after``
    names only open items and tasks on the board. ``board`` and ``may_revise`` are for ``order_large_phases``.

    Raises:
        PlanError: Two open items share an id, a dependency is unknown, dependencies form a cycle, or a limit is
            exceeded.
    """
    items = _index_items_by_id(_restore_former_item_ids([item for plan in plans for item in plan.items], known))
    _check_task_count([item for item in items.values() if item.is_open and item.id not in known], unfinished)
    absent = {item.id for item in items.values() if not item.is_open and item.id not in known}
    result = [_remove_absent_dependencies(item, absent) for item in items.values()]
    result = list(order_large_phases(result, board or {}, may_revise=may_revise))
    still_open = {item.id: item for item in result if item.is_open}
    for item in still_open.values():
        for name in item.after:
            if name not in items and name not in known:
                cause = f"{item.id} waits for {name}, which is neither in the plan nor on the board; correct the id"
                raise PlanError(item.file, item.line, f"{cause}, or add that task")
        for cause in _find_limit_violations(item):
            raise PlanError(item.file, item.line, f"{item.id} {cause}")
    _check_no_cycles(still_open)
    return result


def _restore_former_item_ids(items: list[PlanItem], known: Collection[str]) -> list[PlanItem]:
    """Rename each plan item to its ``former_id`` if the board knows the item only by that id.

    ``known`` holds the ids of the board's tasks. Dependencies may name an item by its current or its former id.
    """
    taken = {item.id for item in items}
    renamed = dict[str, str]()
    current = dict[str, str]()
    for item in items:
        if item.former_id is None or item.former_id in taken:
            continue
        if item.former_id in known and item.id not in known:
            renamed[item.id] = item.former_id
            taken.add(item.former_id)
        else:
            current.setdefault(item.former_id, item.id)
    names = {former: name for former, name in current.items() if former not in taken} | renamed
    return [
        item
        if item.id not in renamed and names.keys().isdisjoint(item.after)
        else replace(item, id=renamed.get(item.id, item.id), after=tuple(names.get(each, each) for each in item.after))
        for item in items
    ]


def _index_items_by_id(items: Sequence[PlanItem]) -> dict[str, PlanItem]:
    """Index plan ``items`` by id, and raise ``PlanError`` if two open items have the same id.

    An open item replaces a finished item with the same id, since lists often repeat finished work.
    """
    found: dict[str, PlanItem] = {}
    for item in items:
        first = found.setdefault(item.id, item)
        if first is item or not item.is_open:
            continue
        if first.is_open:
            other = f" (the other is at {format_plan_location(first.file, first.line)})" if first.line else ""
            cause = f"two open items are called {item.id}{other}; give one another id, in a checklist with {{#name}}"
            uses = Counter(each.id for each in items if each.is_open and each.id != item.id)
            if more := [name for name, count in uses.items() if count > 1]:
                cause += f". The same holds for {format_name_list(more)}"
            raise PlanError(item.file, item.line, cause)
        del found[item.id]
        found[item.id] = item
    return found


def _remove_absent_dependencies(item: PlanItem, absent: set[str]) -> PlanItem:
    after = tuple(dict.fromkeys(name for name in item.after if name not in absent))
    return item if after == item.after else replace(item, after=after)


def _check_task_count(new: Sequence[PlanItem], unfinished: int) -> None:
    room = max(limits.TASKS_MAX - unfinished, 0)
    if len(new) > room:
        held = f", and has {unfinished:,}" if unfinished else ""
        raise PlanError(
            new[room].file,
            new[room].line,
            f"there are {len(new):,} tasks to add, but a board may have {limits.TASKS_MAX:,} unfinished tasks{held}; "
            "move the items from here on to another file, and add it when tasks are merged",
        )


def _find_limit_violations(item: PlanItem) -> Iterator[str]:
    """Yield the reasons for which the board would refuse this item."""
    if not item.title.strip():
        yield "has no title; say what should be done"
    if not 0 <= item.priority <= PRIORITY_LOWEST:
        yield f"has the priority {item.priority}; use 0 (most urgent) to {PRIORITY_LOWEST}"
    for count, most, what, advice in (
        (len(item.title), limits.TEXT_CHARS_MAX, "characters in its title", "move the rest to its text"),
        (len(item.text), limits.BRIEF_CHARS_MAX, "characters of text", "move the rest to a file, and name that"),
        (len(item.acceptance), limits.TEXT_CHARS_MAX, "characters in its command", "move them to a script"),
        (len(item.after), limits.DEPENDENCIES_MAX, "dependencies", "split the phase or the item before it"),
        (len(item.labels), limits.LABELS_MAX, "labels", "remove some"),
        (len(item.files), limits.FILE_HINTS_MAX, "files", "name their folders instead"),
        (max(map(len, item.labels), default=0), limits.NAME_CHARS_MAX, "characters in a label", "shorten it"),
        (max(map(len, item.files), default=0), limits.ADDRESS_CHARS_MAX, "characters in a path", "shorten it"),
        (len(msgspec.json.encode(item)), _TASK_BYTES_MAX, "bytes", "move some of its text to a file, and name that"),
    ):
        if count > most:
            yield f"has {count:,} {what}, and a task may have {most:,}; {advice}"


def _check_no_cycles(items: Mapping[str, PlanItem]) -> None:
    """Raise ``PlanError`` if the dependencies form a cycle.

    The depth-first search uses no recursion, since a chain may be as long as the plan.
    """
    checked: set[str] = set()
    for first in items.values():
        path = {} if first.id in checked else {first.id: iter(first.after)}
        while path:
            last = next(reversed(path))
            name = next((each for each in path[last] if each not in checked and each in items), None)
            if name is None:
                checked.add(path.popitem()[0])
            elif name in path:
                names = list(path)
                raise _build_cycle_error([items[each] for each in names[names.index(name) :]])
            else:
                path[name] = iter(items[name].after)


def _build_cycle_error(items: Sequence[PlanItem]) -> PlanError:
    first = items[0]
    names = [item.id for item in items]
    if len(names) == 1:
        return PlanError(first.file, first.line, f"{first.id} waits for itself; remove that dependency")
    if len(names) > _SHOWN_CYCLE_ITEMS_MAX:
        names[_SHOWN_CYCLE_ITEMS_MAX - 1 : -1] = [f"({len(names) - _SHOWN_CYCLE_ITEMS_MAX} more)"]
    circle = " -> ".join([*names, first.id])
    return PlanError(first.file, first.line, f"tasks wait for each other in a cycle: {circle}; remove one dependency")
