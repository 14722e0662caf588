"""Reads the ``tasks.md`` of Kiro: ``- [ ] 2.1 Write the parser``.

A number, not the indentation, says whose part an item is. Each item builds on the one before, unless the file ends with
a graph of waves. ``[ ]*`` is an optional item, ``[-]`` one that Kiro has begun, and ``[~]`` one that it has queued.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence

from msgspec.structs import replace

from cluster.agents.plans.markdown import Checkbox, Document
from cluster.agents.plans.notation import STATES, read_item
from cluster.agents.plans.numbered import enclosing_task, feature_of, is_step, numbered_item, parts_of
from cluster.agents.plans.ordering import Draft, follow_in_groups, ordered_plan
from cluster.agents.plans.records import Record, parse_records
from cluster.agents.policy.plans.model import ItemState, Note, Plan, PlanError, PlanFormat
from swoosh.state import PRIORITY_NORMAL

_HEAD = re.compile(r"\**(?P<number>\d{1,5}(?:\.\d{1,5})*[a-z]?)\\?[.):]?\**\s+")
_SIGNS = re.compile(r"#+ +(?:Implementation Plan|Task Dependency Graph)|[\s*-]*+_Requirements:", re.IGNORECASE)
_STATES = {**STATES, "-": ItemState.OPEN, "~": ItemState.OPEN}
_OPTIONAL = "optional items, such as this one, are added too; tick them off to leave them out"
_BEFORE_ITS_PARTS = "an item with steps of its own and only optional parts, such as this one, comes before its parts"


def is_kiro(document: Document) -> bool:
    """Whether half of the items are numbered, and something else shows that Kiro wrote them."""
    boxes = document.checkboxes
    numbered = sum(_HEAD.match(box.paragraph) is not None for box in boxes)
    if not numbered or 2 * numbered < sum(box.parent is None for box in boxes):
        return False
    is_in_place = ".kiro" in document.name.split("/")
    return is_in_place or any(box.starred for box in boxes) or any(map(_SIGNS.match, document.lines))


def read_kiro(document: Document) -> Plan:
    """Raises PlanError if the graph of waves cannot be read, or names a number that the list lacks."""
    notes, numbers = list(document.missed_checkboxes()), dict[Checkbox, str | None]()
    for box in document.checkboxes:
        head = _HEAD.match(box.paragraph)
        if head or not is_step(box, numbers, document.name, notes):
            numbers[box] = head["number"] if head else None
    drafts = {box: _draft(document, box, numbers, notes) for box in numbers}
    by_number = {number: box for box, number in numbers.items() if number}
    parts: dict[Checkbox | None, list[Checkbox]] = {None: []}
    for box, number in numbers.items():
        parent = by_number.get((number or "").rpartition(".")[0])
        parts.setdefault(parent if parent and parent.line < box.line else enclosing_task(box, numbers), []).append(box)
    order = list(_in_order(None, parts, drafts, document, notes))
    if waves := _waves(document, {number: drafts[box] for number, box in by_number.items()}):
        notes += _follow_waves(waves, order)
    else:
        follow_in_groups([draft] for draft in order)
    return ordered_plan(document.name, PlanFormat.KIRO, list(drafts.values()), notes)


def _draft(document: Document, box: Checkbox, numbers: Mapping[Checkbox, str | None], notes: list[Note]) -> Draft:
    parsed = read_item(document, box, parts_of(box, numbers), notes, _STATES, may_wrap=True)
    name, title, source = parsed.item.id, parsed.item.title, f"This is a task of {document.name}."
    if head := _HEAD.match(title):
        name, title = f"{feature_of(document.name) or 'task'} {head['number']}", title[head.end() :]
        title = title.replace("**", "", title.count("**") % 2)
        source = f"This is task {head['number']} of {document.name}."
    item = numbered_item(parsed, name, title, f"{source} Kiro keeps requirements.md and design.md beside that file.")
    if box.starred and item.priority == PRIORITY_NORMAL:
        item = replace(item, priority=PRIORITY_NORMAL + 1)
    if item.is_open and box.starred:
        _note_once(notes, Note(item.file, item.line, _OPTIONAL))
    if box.symbol == "-":
        notes.append(Note(item.file, item.line, f"{item.id} was begun in Kiro, and is added as an open task"))
    return Draft(item)


def _note_once(notes: list[Note], note: Note) -> None:
    """Name only the first item to which a rule applies, since a list often has dozens."""
    if all(each.text != note.text for each in notes):
        notes.append(note)


def _in_order(
    parent: Checkbox | None,
    parts: Mapping[Checkbox | None, Sequence[Checkbox]],
    drafts: Mapping[Checkbox, Draft],
    document: Document,
    notes: list[Note],
) -> Iterator[Draft]:
    """The items below a parent in the order of their work. This also tells each part its parent.

    An item with steps of its own and only optional parts is Kiro's way to write a task and its tests. It comes first.
    """
    for box in parts.get(parent, ()):
        draft, own = drafts[box], parts.get(box, ())
        below = list(_in_order(box, parts, drafts, document, notes))
        is_first = own and all(part.starred for part in own) and document.text_below(box, parts_of(box, drafts))
        for part in (drafts[each] for each in own):
            if is_first:
                part.follows += (draft.item.id,)
            else:
                part.parent = draft.item.id
        if is_first and draft.item.is_open:
            _note_once(notes, Note(document.name, box.line, _BEFORE_ITS_PARTS))
        yield from [draft, *below] if is_first else [*below, draft]


def _waves(document: Document, drafts: Mapping[str, Draft]) -> list[list[Draft]]:
    """The graph that newer versions of Kiro append: ``{"waves": [{"id": 0, "tasks": ["1.1", "2.1"]}]}``."""
    block = next((each for each in document.code_blocks if re.match(r'\s*\{\s*"waves"', each.text)), None)
    graph = parse_records(block.text, document.name, block.line + 1) if block else None
    waves = []
    for wave in graph.records("waves") if isinstance(graph, Record) else ():
        numbers = [number.rstrip(".") for number in wave.texts("tasks")]
        if unknown := [number for number in numbers if number not in drafts]:
            cause = f"this wave names {unknown[0][:40]!r}, which is not in the list; correct or remove the number"
            raise PlanError(wave.file, wave.line, cause)
        waves.append([drafts[number] for number in numbers])
    return waves


def _follow_waves(waves: Sequence[Sequence[Draft]], order: Sequence[Draft]) -> Iterator[Note]:
    """Each wave follows the one before. An item in no wave, such as a checkpoint, follows all items above it."""
    follow_in_groups(waves)
    in_waves = {draft.item.id for wave in waves for draft in wave}
    parents = {draft.parent for draft in order}
    above: list[str] = []
    for draft in order:
        item = draft.item
        if item.id not in in_waves and item.id not in parents:
            draft.follows += tuple(above)
            above = []
            if item.is_open:
                yield Note(item.file, item.line, f"{item.id} is in no wave, so it waits for the items above it")
        above.append(item.id)
