"""Reads the ``tasks.json`` of Task Master: ``{"master": {"tasks": [...]}}``, or the older ``{"tasks": [...]}``.

Each tag numbers its tasks from 1, so an id begins with the tag: subtask 2 of task 1 is ``master-1-2``.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping

from msgspec.structs import replace

from cluster.agents.plans.notation import phase_name
from cluster.agents.plans.ordering import Draft, ordered_plan
from cluster.agents.plans.records import Record, check_distinct, joined, unread_fields
from cluster.agents.policy.plans.model import ItemState, Note, Plan, PlanError, PlanFormat, PlanItem
from cluster.agents.policy.text import short_line
from swoosh.task_ids import task_id

_DEFAULT_TAG = "master"
_IGNORED = "parentId parentTaskId complexity recommendedSubtasks expansionPrompt previousStatus metadata assignee type"


def tags_of(top: Record) -> dict[str, Record]:
    """The tags of a file, at its top or below ``tags``, the default one first. None if it is not Task Master's."""
    nested = top.fields.get("tags")
    fields = top.fields | (nested.fields if isinstance(nested, Record) else {})
    tags = {name: each for name, each in fields.items() if isinstance(each, Record) and "tasks" in each.fields}
    if isinstance(top.fields.get("tasks"), list):
        tags.setdefault(_DEFAULT_TAG, top)
    return dict(sorted(tags.items(), key=lambda tag: tag[0] != _DEFAULT_TAG))


def read_task_master(top: Record, chosen: str | None = None) -> Plan:
    """All tags are read. If one is ``chosen``, the tasks of the others count as deferred.

    A task that was copied to another tag, with its number, title and subtasks, is one task. It has the id of its first
    tag, whichever is chosen, so that it is not done twice.
    """
    tags = tags_of(top)
    if chosen is not None and chosen not in tags:
        raise PlanError(top.file, None, f"it has no tag {chosen[:40]!r}; choose one of {short_line(', '.join(tags))}")
    of_chosen = set() if chosen is None else set(map(_outline, tags[chosen].records("tasks")))
    drafts, notes, records = list[Draft](), list[Note](), list[Record]()
    first_tags: dict[tuple[tuple[str, str], ...], str] = {}
    for tag, content in tags.items():
        tasks = content.records("tasks")
        if tasks and drafts and chosen is None:
            text = f"the tasks of the tag {tag[:40]!r} are read too, and wait for no other tag; --tag chooses one"
            notes.append(content.note(text))
        owners = [first_tags.setdefault(_outline(task), tag) for task in tasks]
        prefixes = {task.required("id"): task_id(owner) for task, owner in zip(tasks, owners, strict=True)}
        for task, owner in zip(tasks, owners, strict=True):
            if tag == (owner if chosen is None else chosen):
                drafts += _drafts(task, tag, prefixes, notes)
                records += [task, *task.records("subtasks")]
            elif chosen is None:
                notes.append(task.note(f"this task is left out, because the tag {owner[:40]!r} has it too"))
            elif owner == tag and _outline(task) not in of_chosen:
                others = _drafts(task, tag, prefixes, [])
                drafts += (Draft(replace(each.item, state=ItemState.DEFERRED, after=())) for each in others)
    check_distinct([draft.item for draft in drafts])
    return ordered_plan(top.file, PlanFormat.TASK_MASTER, drafts, notes + unread_fields(records, _IGNORED))


def _outline(task: Record) -> tuple[tuple[str, str], ...]:
    return tuple((each.required("id"), each.required("title")) for each in (task, *task.records("subtasks")))


def _drafts(task: Record, tag: str, prefixes: Mapping[str, str], notes: list[Note]) -> Iterator[Draft]:
    """A task and its subtasks. In a subtask, a plain number names a sibling if there is one, and otherwise a task."""

    def full_id(number: str) -> str:
        return task_id(f"{prefixes.get(number.partition('.')[0], task_id(tag))} {number}")

    number, subtasks = task.required("id"), task.records("subtasks")
    parent = _item(task, full_id(number), tuple(map(full_id, task.texts("dependencies"))), tag, None, notes)
    yield Draft(parent)
    siblings = [each.required("id").removeprefix(f"{number}.") for each in subtasks]
    numbers, counts, uses = {own: f"{number}.{own}" for own in siblings}, Counter(siblings), Counter[str]()
    for subtask, own in zip(subtasks, siblings, strict=True):
        named = subtask.texts("dependencies")
        after = [full_id(each if each == own and each in prefixes else numbers.get(each, each)) for each in named]
        uses[own] += 1
        if uses[own] > 1:  # from here on, the number means this subtask
            numbers[own] = f"{number}.{own}.{uses[own]}"
            text = f"an earlier subtask has the id {own[:40]} too, so this one is called {full_id(numbers[own])}"
            notes += [subtask.note(text)] * parent.is_open
        if counts[own] > 1:  # what such a subtask says about its own number is about one of the others
            after = [each for each in after if each not in (parent.id, full_id(numbers[own]))]
        yield Draft(_item(subtask, full_id(numbers[own]), tuple(after), tag, parent, notes), parent.id)


def _item(
    task: Record, item_id: str, after: tuple[str, ...], tag: str, parent: PlanItem | None, notes: list[Note]
) -> PlanItem:
    """A subtask has its parent's priority unless it has its own, and is open only while its parent is."""
    sections = task.sections(details="Details", acceptanceCriteria="Acceptance criteria", testStrategy="Test strategy")
    is_closed = parent is not None and not parent.is_open
    state = task.state(item_id, [] if is_closed else notes)
    return PlanItem(
        item_id,
        task.required("title"),
        joined(f"This is part of: {parent.title}" if parent else "", task.text("description"), *sections, task.tags()),
        after,
        task.priority(notes, parent.priority) if parent else task.priority(notes),
        phase="" if tag == _DEFAULT_TAG else phase_name(tag),
        state=parent.state if parent and is_closed else state,
        file=task.file,
        line=task.line,
        acceptance=task.command(),
    )
