"""Finds the task that belongs to each item of a plan, and defines what a task records about its item.

An item's id often comes from its title, but a task keeps its id forever. So a task records the current id of its item,
and remains that item's task however often the title changes. Different titles may also give the same id, so an id alone
does not make a task that of an item.
"""

import re
from collections import Counter
from collections.abc import Callable, Container, Iterator, Mapping, Sequence
from difflib import SequenceMatcher
from itertools import count, product
from typing import NamedTuple

from msgspec.structs import replace

from cluster.agents.policy.plans.model import Plan, PlanItem
from swoosh import canonical
from swoosh.hashing import compute_hex_digest
from swoosh.state import BoardTask, TaskState
from swoosh.task_ids import derive_distinct_task_id, derive_spare_task_id, derive_task_id, normalize_wording

SYNCED_FIELDS = ("title", "text", "priority", "labels", "files", "acceptance")
"""These fields of a task can be changed both by its plan file and by a person.

Each field has its own hash, so that a plan's change to one field does not undo a person's change to another.
"""
_HASH_DIGITS = 8
_COMMAND_HASH_DIGITS = 5
"""The hash of a plan item's acceptance command has this many digits.

It is shorter than the other fields' hashes, because the digest in a task's origin has no room for more digits.
"""
_ALIKE, _CORRECTED = 0.8, 0.9
"""How similar two titles are if one is a rewording of the other, and if only its spelling was corrected."""
_TITLE_COMPARISONS_MAX = 2_500
"""At most this many pairs of titles are compared to find reworded plan items, because the comparison is slow.

With more pairs, the plan counts as replaced rather than reworded.
"""
_ID_STEM_CHARS_MAX = 56


class PlanItemOriginRecord(NamedTuple):
    """Holds what a task records about its plan item, parsed from ``PlanOrigin.digest``.

    Attributes:
        checkout: It identifies the checkout whose copy of the plan file the task follows.
        dependencies: It counts the leading entries of the task's ``after`` that come from the plan file.
        item: It is the id of the plan item, if that differs from the task's id.
        hashes: They cover the ``SYNCED_FIELDS`` as the plan file had them at the task's last sync.

    Blocked agents append further dependencies to ``after``. The hash of a missing acceptance command is empty and is
    left out of the digest, so that the digests on older boards stay valid.
    """

    checkout: str
    dependencies: int
    item: str
    hashes: tuple[str, ...]

    @property
    def digest(self) -> str:
        return ":".join((self.checkout, str(self.dependencies), self.item, *filter(None, self.hashes)))


def parse_origin_record(task: BoardTask) -> PlanItemOriginRecord | None:
    """Parse the details that ``task`` has recorded about its plan item.

    Return None if the task comes from no plan file, or if another program wrote the task's origin.
    """
    parts = task.origin.digest.split(":") if task.origin else []
    if len(parts) == 2 + len(SYNCED_FIELDS):
        parts.append("")
    if len(parts) != 3 + len(SYNCED_FIELDS) or not parts[1].isdecimal():
        return None
    return PlanItemOriginRecord(parts[0], int(parts[1]), parts[2], tuple(parts[3:]))


def compute_short_hash(value: object) -> str:
    """Return a hash prefix that is long enough to detect a change of the value."""
    return compute_hex_digest("plan", canonical.encode(value))[:_HASH_DIGITS]


def hash_item_fields(item: PlanItem) -> tuple[str, ...]:
    """Return the hashes of an item's ``SYNCED_FIELDS``."""
    command = item.acceptance and compute_short_hash(item.acceptance)[:_COMMAND_HASH_DIGITS]
    return (*(compute_short_hash(getattr(item, field)) for field in SYNCED_FIELDS[:-1]), command)


def upgrade_stored_hashes(stored: tuple[str, ...]) -> tuple[str, ...]:
    """Convert the stored hashes of a plan item's fields and dependencies to the current format.

    Hashes stored by SWOOSH 0.7.0 lack the hash of the acceptance command.
    """
    return stored if len(stored) > len(SYNCED_FIELDS) else (*stored[:-1], "", *stored[-1:])


def map_tasks_to_item_ids(plans: Sequence[Plan], board: Mapping[str, BoardTask]) -> dict[str, str]:
    """Map the ids of the tasks that come from ``plans`` to the ids of their plan items, as recorded in each task's
    origin.
    """
    names = {plan.name for plan in plans}
    from_plans = (
        (name, parse_origin_record(task)) for name, task in board.items() if task.origin and task.origin.file in names
    )
    return {name: record.item or name for name, record in from_plans if record}


def _map_items_to_recorded_task_ids(
    plans: Sequence[Plan], board: Mapping[str, BoardTask], is_edited: Callable[[PlanItem, BoardTask], bool]
) -> dict[str, str]:
    """Map the id of each plan item to the id of the task that records the item as its origin.

    Leave out items without such a task. If only the id connects an item with a task that has another title,
    ``is_edited`` says whether the item is an edit of that task.

    Some tools renumber their lists. So if an item now has the former id or title of another item, its task is found by
    title.
    """
    items = _index_items_by_id(plans)
    own = map_tasks_to_item_ids(plans, board)
    titles = {name: record.hashes[0] for name in own if (record := parse_origin_record(board[name]))}
    best_last = sorted(own, key=lambda name: (not board[name].is_finished, board[name].number))
    by_id = {own[name]: name for name in best_last if own[name] in items}
    by_id_and_title = {(own[name], titles[name]): name for name in best_last}
    found = {
        item.id: by_id_and_title[key]
        for item in (items.values() if own else ())
        for key in product((item.spare_id or item.id, item.id), [compute_short_hash(item.title)])
        if key in by_id_and_title
    }
    with_title: dict[str, list[str]] = {}
    for name in own.keys() - found.values():
        with_title.setdefault(titles[name], []).append(name)
    others = [item for item in items.values() if item.id not in found] if with_title else []
    pairs = [(item.id, name) for item in others for name in with_title.get(compute_short_hash(item.title), ())[:2]]
    found |= _keep_one_to_one_pairs([(item, name) for item, name in pairs if item in by_id or own[name] in items])
    taken = set(found.values())
    return {
        item: name
        for item, name in by_id.items()
        if name not in taken and (not _shares_only_id(items[item], board[name]) or is_edited(items[item], board[name]))
    } | found


def _is_named_by_title(item: PlanItem) -> bool:
    """Return whether the item's id comes from its title, and not from a name or a number."""
    usual = derive_task_id(item.title)
    return {item.id, item.spare_id} == {usual, derive_spare_task_id(usual, item.title)}


def _shares_only_id(item: PlanItem, task: BoardTask) -> bool:
    """Return whether the titles of an item and of a task give the same id, although they are different titles."""
    if task.title == item.title or not _is_named_by_title(item):
        return False
    if task.removed:
        return bool(item.spare_id and parse_origin_record(task)) and not task_has_title(task, item.title)
    return derive_task_id(task.title) == derive_task_id(item.title) and not _has_same_wording(item, task)


def _has_same_wording(item: PlanItem, task: BoardTask) -> bool:
    return normalize_wording(task.title) == normalize_wording(item.title)


def _derive_distinct_id(item: PlanItem) -> str:
    return derive_distinct_task_id(derive_task_id(item.title), normalize_wording(item.title))


def list_possible_task_ids(item: PlanItem) -> set[str]:
    """List the ids under which ``assign_ids_for_adding`` looks for an item's task."""
    return {item.id, item.spare_id or item.id, _derive_distinct_id(item)}


def assign_ids_for_adding(plans: Sequence[Plan], board: Mapping[str, BoardTask]) -> dict[str, str]:
    """Map the ids of plan items to those of their tasks, if the board is not going to follow the plans.

    Leave out the items whose task has, or will get, the item's own id.
    """
    found = _map_items_to_recorded_task_ids(plans, board, is_edited=lambda _item, _task: False)
    for item in _index_items_by_id(plans).values():
        if item.id in found:
            continue
        distinct = _derive_distinct_id(item)
        if distinct in board and _is_named_by_title(item):
            found[item.id] = distinct
        elif item.spare_id and item.spare_id in board and _has_same_wording(item, board[item.spare_id]):
            found[item.id] = item.spare_id
        elif item.id in board and _shares_only_id(item, board[item.id]):
            found[item.id] = distinct
    return found


def _index_items_by_id(plans: Sequence[Plan]) -> dict[str, PlanItem]:
    """Index the items of ``plans`` by id. If two items share an id, keep the item that is open."""
    items = [item for plan in plans for item in plan.items]
    return {item.id: item for item in items} | {item.id: item for item in items if item.is_open}


def assign_task_ids(
    plans: Sequence[Plan], board: Mapping[str, BoardTask], before: Mapping[str, tuple[str, ...]] | None
) -> dict[str, str]:
    """Map the id of each plan item to the id of its task, which need not exist on the board yet.

    An item gets the first of these tasks that exists:
    - The task that records the item as its origin.
    - A task that merely has the item's id.
    - The task of a similar item that has left the plan.

    If an unrelated task already has the item's id, a number is appended to the id of the new task. ``before`` holds the
    hashes of the items that were open at the last sync, and is None if there was none.
    """

    def is_edited(item: PlanItem, task: BoardTask) -> bool:
        """A task that has not begun can become any other. An item whose title is not new keeps the task that it had."""
        if before is None or task.state in (TaskState.OPEN, TaskState.STUCK):
            return True
        return before.get(item.id, ())[:1] == (compute_short_hash(item.title),)

    items = _index_items_by_id(plans)
    found = _map_items_to_recorded_task_ids(plans, board, is_edited)
    own = map_tasks_to_item_ids(plans, board)
    taken = set(found.values())
    ours = {*own, *_find_tasks_of_moved_plans(items, board)}
    for item in items.values():
        for name in () if item.id in found else _iter_candidate_ids(item):
            if (
                name in board
                and name not in taken
                and (name != item.spare_id or _has_same_wording(item, board[name]))
                and _does_task_belong_to_item(item, board[name], is_own=name in ours)
            ):
                found[item.id] = name
                taken.add(name)
                break
    gone = {
        name: board[name]
        for name, item in own.items()
        if name not in taken and not board[name].removed and (item in (before or ()) or not board[name].is_finished)
    }
    found |= match_reworded_items([item for item in items.values() if item.is_open and item.id not in found], gone)
    used = {*board, *items}
    for name in items:
        if name not in found:
            found[name] = _make_unused_id(name, used) if name in board else name
            used.add(found[name])
    return found


def _iter_candidate_ids(item: PlanItem) -> Iterator[str]:
    """Yield the ids under which an item may have been added in another way."""
    yield from filter(None, (item.id, item.former_id, item.spare_id))
    if _is_named_by_title(item):
        yield _derive_distinct_id(item)


def _find_tasks_of_moved_plans(items: Mapping[str, PlanItem], board: Mapping[str, BoardTask]) -> Iterator[str]:
    """Yield the tasks of each plan file that seems to have been renamed or moved.

    A file seems to have moved if most of its tasks match one of ``items`` in id and title.
    """
    of_plan: dict[str, list[str]] = {}
    for name, task in board.items():
        if task.origin and not task.origin.withdrawn:
            of_plan.setdefault(task.origin.file, []).append(name)
    for names in of_plan.values():
        if 2 * sum(name in items and task_has_title(board[name], items[name].title) for name in names) > len(names):
            yield from names


def _does_task_belong_to_item(item: PlanItem, task: BoardTask, *, is_own: bool) -> bool:
    """Return whether ``task`` belongs to the plan ``item``.

    Call this for a task that has the same id as the item, but does not record the item as its origin.
    """
    if task.goal or _shares_only_id(item, task):
        return False
    is_from_elsewhere = (task.origin and not is_own) or task.source or task.added_by or task.part_of
    return task_has_title(task, item.title) or not is_from_elsewhere


def task_has_title(task: BoardTask, title: str) -> bool:
    """Return whether ``task`` has the given ``title``.

    A task that was removed after the retention period keeps only a hash of its plan item's title, so that hash is
    compared.
    """
    if not task.removed:
        return task.title == title
    record = parse_origin_record(task)
    return record is not None and record.hashes[0] == compute_short_hash(title)


def _make_unused_id(name: str, used: set[str]) -> str:
    numbered = (f"{name[:_ID_STEM_CHARS_MAX].rstrip('-')}-{number}" for number in count(2))
    return next(each for each in numbered if each not in used)


def match_reworded_items(items: Sequence[PlanItem], tasks: Mapping[str, BoardTask]) -> dict[str, str]:
    """Map the ids of plan ``items`` to the ids of the ``tasks`` with the same or a similar title.

    Keep only one-to-one matches.
    """
    with_title: dict[str, list[str]] = {}
    for name, task in tasks.items():
        if not task.is_finished:  # giving an item another id is the way to have it done again
            with_title.setdefault(task.title, []).append(name)
    found = _keep_one_to_one_pairs([(item.id, name) for item in items for name in with_title.get(item.title, ())[:2]])
    others = [item for item in items if item.id not in found and derive_task_id(item.title) in (item.id, item.spare_id)]
    left = tasks.keys() - found.values()
    if len(others) * len(left) > _TITLE_COMPARISONS_MAX:
        return found
    return found | _keep_one_to_one_pairs(
        list(_pair_items_and_tasks_by_similar_title(others, {name: tasks[name] for name in sorted(left)}))
    )


def _pair_items_and_tasks_by_similar_title(
    items: Sequence[PlanItem], tasks: Mapping[str, BoardTask]
) -> Iterator[tuple[str, str]]:
    """Yield pairs of an item and a task with similar titles.

    A finished task must match almost exactly, since a wrongly matched item would never be done.
    """
    for name, task in tasks.items():
        old = _split_title_words(task.title)
        titles = SequenceMatcher(b=task.title.casefold(), autojunk=False)
        least = _CORRECTED if task.is_finished else _ALIKE
        for item in items:
            new = _split_title_words(item.title)
            titles.set_seq1(item.title.casefold())
            is_extended = min(len(old), len(new)) > 1 and (old <= new or new <= old) and not task.is_finished
            has_other_number = any(map(str.isdecimal, old - new)) and any(map(str.isdecimal, new - old))
            if _shares_only_id(item, task) and _list_symbols(item.title) != _list_symbols(task.title):
                continue  # as with C++ and C#
            if is_extended or (not has_other_number and titles.quick_ratio() >= least and titles.ratio() >= least):
                yield item.id, name


def _list_symbols(title: str) -> list[str]:
    return re.findall(r"[!-/:-@\[-`{-~]", normalize_wording(title))


def _split_title_words(title: str) -> set[str]:
    return set(re.findall(r"\w+", title.casefold()))


def _keep_one_to_one_pairs(pairs: Sequence[tuple[str, str]]) -> dict[str, str]:
    items = Counter(item for item, _ in pairs)
    tasks = Counter(task for _, task in pairs)
    return {item: task for item, task in pairs if items[item] == tasks[task] == 1}


def replace_item_ids(plans: Sequence[Plan], ids: Mapping[str, str], known: Container[str | None] = ()) -> list[Plan]:
    """Return ``plans`` with their item ids replaced according to ``ids``.

    Clear an item's ``former_id`` if it is in ``known``.
    """
    other = {old: new for old, new in ids.items() if old != new}

    def rename(item: PlanItem) -> PlanItem:
        if not other and item.former_id is None:
            return item
        after = tuple(other.get(each, each) for each in item.after)
        former_id = None if item.former_id in known else item.former_id
        return replace(item, id=other.get(item.id, item.id), after=after, former_id=former_id)

    return [replace(plan, items=tuple(map(rename, plan.items))) for plan in plans]
