"""Turns the order that a plan implies into dependencies.

A parent comes after its subtasks, and the subtasks inherit the parent's dependencies. The reader of a plan format may
also say that an item follows others. Explicit dependencies take precedence, so an implied order never creates a cycle.
"""

import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import pairwise

from msgspec.structs import replace

from cluster.agents.policy.plans.distinct_ids import separate_items
from cluster.agents.policy.plans.large_phases import needs_closing_tasks
from cluster.agents.policy.plans.model import (
    JointlyMergedItems,
    Plan,
    PlanError,
    PlanFormat,
    PlanItem,
    PlanItemState,
    PlanParserNote,
)
from cluster.common.text import format_name_list
from swoosh import limits

_ANCESTORS_MAX = 50
_SUBTASKS_FIRST_TEXT = "The parts of this task are tasks of their own, and come first. Do what they have left open."
_WRITES_FAILING_TESTS_PATTERN = re.compile(
    r"\[RED\]|(?i:\b(?:write|add|create) (?:an? |the )?failing (?:[\w-]+ ){0,3}tests?\b"
    r"|\btests?\b.{0,200}\b(?:must|should) fail (?:first|initially|before implement))"
)
_ALSO_IMPLEMENTS_PATTERN = re.compile(r"\b(?:and|then) (?:fix|implement|make (?:it|them) pass)\b", re.IGNORECASE)


@dataclass(slots=True)
class PlanItemDraft:
    """Holds a plan item before its implied dependencies are added.

    ``item`` has only its explicit dependencies. ``parent`` is the id of its parent, and ``follows`` holds the ids of
    the items that the plan's order puts before it. For an item that writes tests first, ``passes_with`` names the items
    that make those tests pass.
    """

    item: PlanItem
    parent: str | None = None
    follows: tuple[str, ...] = ()
    passes_with: tuple[str, ...] = ()


def build_ordered_plan(
    name: str, plan_format: PlanFormat, drafts: Sequence[PlanItemDraft], notes: Iterable[PlanParserNote]
) -> Plan:
    """Build a plan whose items have both their explicit dependencies and the dependencies that their order implies.

    If two drafts share an id, the draft that is still open gets the dependencies.

    Raises:
        PlanError: The parents of the items form a cycle.
    """
    by_id = {each.item.id: each for each in sorted(reversed(drafts), key=lambda each: each.item.is_open)}
    by_id = {each.item.id: each for each in drafts if by_id[each.item.id] is each}
    items = {key: each.item for key, each in by_id.items()}
    notes = list(notes)
    for item in [item for item in items.values() if item.stage][:1]:
        text = "the last few items of a large phase wait for its other items, and the next phase waits for those few"
        notes.append(PlanParserNote(item.file, item.line, text))
    ancestors = {key: _list_ancestor_ids(each, by_id) for key, each in by_id.items()}
    inherited = {key: _list_inherited_dependencies(key, items, ancestors) for key in items}
    notes += _defer_dependents_of_deferred_items(
        items, {key: (*item.after, *inherited[key], *ancestors[key]) for key, item in items.items()}
    )
    parts: dict[str, list[str]] = {}
    for key, above in ancestors.items():
        if above:
            parts.setdefault(above[0], []).append(key)
    implied = {key: (*inherited[key], *each.follows, *parts.get(key, ())) for key, each in by_id.items()}
    if any(implied.values()):
        notes += _add_implied_dependencies(items, implied)
    for key, own in parts.items():
        if not set(own).isdisjoint(items[key].after):
            items[key] = replace(items[key], text=f"{items[key].text}\n\n{_SUBTASKS_FIRST_TEXT}".lstrip())
    ordered = tuple(items[each.item.id] if by_id[each.item.id] is each else each.item for each in drafts)
    groups = tuple(_group_tests_with_implementations(items, _map_tests_to_implementations(items, by_id)))
    for group in groups:
        first = items[group.items[0]]
        names = format_name_list([key for key in group.items if items[key].is_open], 5)
        text = (
            f"tests that are written first fail without their code, so the one task {group.joined_task_id} does {names}"
        )
        notes.append(PlanParserNote(first.file, first.line, text))
    return Plan(name, plan_format, ordered, tuple(sorted(notes, key=lambda note: (note.file, note.line or 0))), groups)


def separate_drafts(drafts: Collection[PlanItemDraft]) -> None:
    """Give different ids to the different items of ``drafts``. Call this before the drafts refer to each other."""
    for draft, item in zip(drafts, separate_items([each.item for each in drafts]), strict=True):
        draft.item = item


def order_groups_sequentially(groups: Iterable[Sequence[PlanItemDraft]]) -> None:
    """Make the drafts of each group follow all drafts of the previous group. Large groups only get their ``stage``."""
    groups = list(filter(None, groups))
    if any(needs_closing_tasks(len(earlier), len(later)) for earlier, later in pairwise(groups)):
        for stage, group in enumerate(groups, 1):
            for draft in group:
                draft.item = replace(draft.item, stage=stage)
        return
    before: tuple[str, ...] = ()
    for group in groups:
        for draft in group:
            draft.follows += before
        before = tuple(draft.item.id for draft in group)


def _list_ancestor_ids(draft: PlanItemDraft, drafts: Mapping[str, PlanItemDraft]) -> list[str]:
    """Return the ids of the draft's parent, its grandparent and so on."""
    found = list[str]()
    item = draft.item
    while draft.parent and draft.parent in drafts:
        found.append(draft.parent)
        draft = drafts[draft.parent]
        if len(found) > _ANCESTORS_MAX:
            cause = f"the parents of {item.id} form a cycle, or are more than {_ANCESTORS_MAX}; remove one of them"
            raise PlanError(item.file, item.line, cause)
    return found


def _list_inherited_dependencies(
    key: str, items: Mapping[str, PlanItem], ancestors: Mapping[str, list[str]]
) -> list[str]:
    """Return the dependencies that the item ``key`` inherits from its open ancestors.

    An ancestor's dependencies on its own subtasks are not inherited.
    """
    are_open = (items[above] for above in ancestors[key] if items[above].is_open)
    return [name for above in are_open for name in above.after if above.id not in ancestors.get(name, ())]


def _defer_dependents_of_deferred_items(
    items: dict[str, PlanItem], needs: Mapping[str, Sequence[str]]
) -> list[PlanParserNote]:
    """Defer the open items that depend on a deferred item, since the board would never let them begin."""
    deferred = [key for key, item in items.items() if item.state is PlanItemState.DEFERRED]
    notes = list[PlanParserNote]()
    needed_by: dict[str, list[str]] = {}
    for key, names in needs.items() if deferred else ():
        for name in names:
            needed_by.setdefault(name, []).append(key)
    while deferred:
        name = deferred.pop()
        for item in (items[key] for key in needed_by.get(name, ()) if items[key].is_open):
            items[item.id] = replace(item, state=PlanItemState.DEFERRED)
            deferred.append(item.id)
            notes.append(PlanParserNote(item.file, item.line, f"{item.id} is left out until {name} is open or done"))
    return notes


def _add_implied_dependencies(items: dict[str, PlanItem], implied: Mapping[str, Sequence[str]]) -> list[PlanParserNote]:
    """Add the ``implied`` dependencies, which come from the plan's order, to ``items``. Return notes about problems.

    If explicit and implied dependencies would form a cycle, the items in that cycle share one position in the order. An
    item that depends on a closed item also depends on the open items before it. So ticking off an item in the middle
    does not break the order.
    """
    graph = {key: (*item.after, *implied[key]) for key, item in items.items()}
    stands_for: dict[str, Sequence[str]] = {}
    notes = []
    for group in _find_strongly_connected_components(graph):
        members = set(group)
        before = implied[group[0]] if len(group) == 1 else [name for key in group for name in graph[key]]
        added = [
            *dict.fromkeys(each for name in before if name not in members for each in stands_for.get(name, [name]))
        ]
        are_open = [items[key] for key in group if items[key].is_open]
        if len(are_open) > 1 and any(not members.isdisjoint(implied[key]) for key in group):
            first = are_open[0]
            names = format_name_list([item.id for item in are_open], 5)
            text = f"the dependencies of {names} contradict their places in the plan; the dependencies take precedence"
            notes.append(PlanParserNote(first.file, first.line, text))
        for item in (items[key] for key in group):
            room = max(limits.DEPENDENCIES_MAX - len(item.after), 0)
            if len(added) > room and item.is_open:
                text = (
                    f"{item.id} waits only for the last {room} of the {len(added):,} items before it; a task may have"
                )
                notes.append(PlanParserNote(item.file, item.line, f"{text} {limits.DEPENDENCIES_MAX} dependencies"))
            after = dict.fromkeys((*item.after, *added[max(len(added) - room, 0) :]))
            items[item.id] = replace(item, after=tuple(after))
        passed_on = (
            () if are_open else (name for name in items[group[0]].after if name in items and items[name].is_open)
        )
        stands_for.update(dict.fromkeys(group, (*passed_on, *group)))
    return notes


def _map_tests_to_implementations(
    items: Mapping[str, PlanItem], drafts: Mapping[str, PlanItemDraft]
) -> dict[str, Sequence[str]]:
    """Map each plan item that writes failing tests to the items that make those tests pass.

    Use the draft's ``passes_with`` if it is set. Otherwise use the items that depend on the test item, or else the next
    item with the same parent, or else the parent itself.
    """
    found: dict[str, Sequence[str]] = {key: each.passes_with for key, each in drafts.items() if each.passes_with}
    waiting = {
        key: list[str]()
        for key, item in items.items()
        if key not in found
        and _WRITES_FAILING_TESTS_PATTERN.search(item.title)
        and not _ALSO_IMPLEMENTS_PATTERN.search(item.title)
    }
    next_in: dict[str | None, str] = {}
    for key in reversed(list(items)) if waiting else ():
        parent = drafts[key].parent
        for name in items[key].after:
            if name in waiting and drafts[name].parent != key:
                waiting[name].append(key)
        if key in waiting and (code := next_in.get(parent, parent)):
            found[key] = [code]
        next_in[parent] = key
    return found | {key: names for key, names in waiting.items() if names}


def _group_tests_with_implementations(
    items: Mapping[str, PlanItem], code_of: Mapping[str, Sequence[str]]
) -> Iterator[JointlyMergedItems]:
    """Yield the groups of plan items that must be merged together.

    A group holds open items that write tests, the items that implement the tested code, and any items that must come
    between them. Yield nothing if the plan has a dependency cycle, since such a plan is refused.
    """
    graph = {key: list(item.after) for key, item in items.items()} if code_of else {}
    if any(sum(items[key].is_open for key in each) > 1 for each in _find_strongly_connected_components(graph)):
        return
    for test, code in code_of.items():
        for name in filter(graph.__contains__, code):
            graph[test].append(name)
            graph[name].append(test)
    for names in _find_strongly_connected_components(graph):
        if {name in code_of for name in names if items[name].is_open} == {True, False}:
            yield JointlyMergedItems(tuple(names), tuple(name for name in names if name in code_of))


def _find_strongly_connected_components(graph: Mapping[str, Sequence[str]]) -> Iterator[list[str]]:
    """Yield the strongly connected components of ``graph``, each after all components that are reachable from it.

    This is an iterative form of Tarjan's algorithm.
    """
    position = {key: number for number, key in enumerate(graph)}
    lowest = dict[str, int]()
    stack = list[str]()
    finished = len(graph)
    for root in graph:
        path = [] if root in lowest else [(root, len(stack), iter(graph[root]))]
        while path:
            node, depth, edges = path[-1]
            if node not in lowest:
                lowest[node] = depth
                stack.append(node)
            for other in edges:
                if other in lowest:
                    lowest[node] = min(lowest[node], lowest[other])
                elif other in graph:
                    path.append((other, len(stack), iter(graph[other])))
                    break
            else:
                path.pop()
                if lowest[node] == depth:
                    group = sorted(stack[depth:], key=position.__getitem__)
                    del stack[depth:]
                    lowest.update(dict.fromkeys(group, finished))
                    yield group
                elif path:
                    lowest[path[-1][0]] = min(lowest[path[-1][0]], lowest[node])
