"""Reads the ``tasks.md`` of Kiro, whose items look like ``- [ ] 2.1 Write the parser``.

An item's number, not its indentation, determines its parent. Each item depends on the previous item, unless the file
ends with a graph of waves, which are groups of items that can run in parallel. ``[ ]*`` marks an optional item, ``[-]``
an item that Kiro has begun, and ``[~]`` an item that Kiro has queued.
"""

import re
from collections.abc import Iterator, Mapping, Sequence

from msgspec.structs import replace

from cluster.agents.plans.markdown import Checkbox, MarkdownDocument
from cluster.agents.plans.notation import CHECKBOX_STATES, parse_checkbox_item
from cluster.agents.plans.numbered import (
    build_numbered_item,
    derive_feature_name,
    find_direct_subtasks,
    find_enclosing_task,
    is_step_within_task,
)
from cluster.agents.plans.ordering import PlanItemDraft, build_ordered_plan, order_groups_sequentially, separate_drafts
from cluster.agents.plans.records import PlanRecord, parse_json_records
from cluster.agents.policy.plans.model import Plan, PlanError, PlanFormat, PlanItemState, PlanParserNote
from swoosh.state import PRIORITY_NORMAL

_ITEM_NUMBER_PREFIX = re.compile(r"\**(?P<number>\d{1,5}(?:\.\d{1,5})*[a-z]?)\\?[.):]?\**\s+")
_KIRO_INDICATOR_PATTERN = re.compile(
    r"#+ +(?:Implementation Plan|Task Dependency Graph)|[\s*-]*+_Requirements:", re.IGNORECASE
)
_KIRO_CHECKBOX_STATES = {**CHECKBOX_STATES, "-": PlanItemState.OPEN, "~": PlanItemState.OPEN}
_OPTIONAL_ITEMS_NOTE = "optional items, such as this one, are added too; tick them off to leave them out"
_PARENT_FIRST_NOTE = "an item with steps of its own and only optional parts, such as this one, comes before its parts"


def is_kiro_task_list(document: MarkdownDocument) -> bool:
    """Return whether at least half of the items are numbered, and another sign shows that Kiro wrote the document."""
    boxes = document.checkboxes
    numbered = sum(_ITEM_NUMBER_PREFIX.match(box.paragraph) is not None for box in boxes)
    if not numbered or 2 * numbered < sum(box.parent is None for box in boxes):
        return False
    is_in_place = ".kiro" in document.name.split("/")
    return is_in_place or any(box.starred for box in boxes) or any(map(_KIRO_INDICATOR_PATTERN.match, document.lines))


def read_kiro_plan(document: MarkdownDocument) -> Plan:
    """Read a Kiro task list as a plan.

    Raise ``PlanError`` if the list's dependency graph (its "waves") cannot be read, or names a task number that is not
    in the list.
    """
    notes = list(document.find_malformed_checkboxes())
    numbers = dict[Checkbox, str | None]()
    for box in document.checkboxes:
        head = _ITEM_NUMBER_PREFIX.match(box.paragraph)
        if head or not is_step_within_task(box, numbers, document.name, notes):
            numbers[box] = head["number"] if head else None
    drafts = {box: _draft_item_from_checkbox(document, box, numbers, notes) for box in numbers}
    separate_drafts(drafts.values())
    by_number = {number: box for box, number in numbers.items() if number}
    parts: dict[Checkbox | None, list[Checkbox]] = {None: []}
    for box, number in numbers.items():
        parent = by_number.get((number or "").rpartition(".")[0])
        parts.setdefault(parent if parent and parent.line < box.line else find_enclosing_task(box, numbers), []).append(
            box
        )
    order = list(_order_nested_items(None, parts, drafts, document, notes))
    if waves := _parse_dependency_waves(document, {number: drafts[box] for number, box in by_number.items()}):
        notes += _add_wave_dependencies(waves, order)
    else:
        order_groups_sequentially([draft] for draft in order)
    return build_ordered_plan(document.name, PlanFormat.KIRO, list(drafts.values()), notes)


def _draft_item_from_checkbox(
    document: MarkdownDocument, box: Checkbox, numbers: Mapping[Checkbox, str | None], notes: list[PlanParserNote]
) -> PlanItemDraft:
    parsed = parse_checkbox_item(
        document, box, find_direct_subtasks(box, numbers), notes, _KIRO_CHECKBOX_STATES, may_wrap=True
    )
    name = parsed.item.id
    title = parsed.item.title
    source = f"This is a task of {document.name}."
    if head := _ITEM_NUMBER_PREFIX.match(title):
        name = f"{derive_feature_name(document.name) or 'task'} {head['number']}"
        title = title[head.end() :]
        title = title.replace("**", "", title.count("**") % 2)
        source = f"This is task {head['number']} of {document.name}."
    item = build_numbered_item(
        parsed, name, title, f"{source} Kiro keeps requirements.md and design.md beside that file."
    )
    if box.starred and item.priority == PRIORITY_NORMAL:
        item = replace(item, priority=PRIORITY_NORMAL + 1)
    if item.is_open and box.starred:
        _append_note_once(notes, PlanParserNote(item.file, item.line, _OPTIONAL_ITEMS_NOTE))
    if box.symbol == "-":
        notes.append(PlanParserNote(item.file, item.line, f"{item.id} was begun in Kiro, and is added as an open task"))
    return PlanItemDraft(item)


def _append_note_once(notes: list[PlanParserNote], note: PlanParserNote) -> None:
    """Append ``note`` to ``notes`` unless a note with the same text is already there.

    The same remark often applies to dozens of plan items, so it is reported only for the first of them.
    """
    if all(each.text != note.text for each in notes):
        notes.append(note)


def _order_nested_items(
    parent: Checkbox | None,
    parts: Mapping[Checkbox | None, Sequence[Checkbox]],
    drafts: Mapping[Checkbox, PlanItemDraft],
    document: MarkdownDocument,
    notes: list[PlanParserNote],
) -> Iterator[PlanItemDraft]:
    """Yield the items nested below ``parent``, in the order of work. Also set the parent of each subtask.

    An item usually comes after its subtasks. It comes first if it has its own steps and only optional subtasks, because
    that is how Kiro writes a task and its tests.
    """
    for box in parts.get(parent, ()):
        draft = drafts[box]
        own = parts.get(box, ())
        below = list(_order_nested_items(box, parts, drafts, document, notes))
        is_first = (
            own
            and all(part.starred for part in own)
            and document.extract_item_body(box, find_direct_subtasks(box, drafts))
        )
        for part in (drafts[each] for each in own):
            if is_first:
                part.follows += (draft.item.id,)
            else:
                part.parent = draft.item.id
        if is_first and draft.item.is_open:
            _append_note_once(notes, PlanParserNote(document.name, box.line, _PARENT_FIRST_NOTE))
        yield from [draft, *below] if is_first else [*below, draft]


def _parse_dependency_waves(
    document: MarkdownDocument, drafts: Mapping[str, PlanItemDraft]
) -> list[list[PlanItemDraft]]:
    """Parse the dependency graph that newer versions of Kiro append, and return the items of each wave (parallel
    group).

    The graph looks like ``{"waves": [{"id": 0, "tasks": ["1.1", "2.1"]}]}``.
    """
    block = next((each for each in document.code_blocks if re.match(r'\s*\{\s*"waves"', each.text)), None)
    graph = parse_json_records(block.text, document.name, block.line + 1) if block else None
    waves = []
    for wave in graph.read_child_records("waves") if isinstance(graph, PlanRecord) else ():
        numbers = [number.rstrip(".") for number in wave.read_text_list("tasks")]
        if unknown := [number for number in numbers if number not in drafts]:
            cause = f"this wave names {unknown[0][:40]!r}, which is not in the list; correct or remove the number"
            raise PlanError(wave.file, wave.line, cause)
        waves.append([drafts[number] for number in numbers])
    return waves


def _add_wave_dependencies(
    waves: Sequence[Sequence[PlanItemDraft]], order: Sequence[PlanItemDraft]
) -> Iterator[PlanParserNote]:
    """Make the items of each Kiro wave wait for the items of the previous wave.

    A wave is a group that runs in parallel.

    An item in no wave, such as a checkpoint, waits for all items above it in the file. Yield a note for each such item
    that is open.
    """
    order_groups_sequentially(waves)
    in_waves = {draft.item.id for wave in waves for draft in wave}
    parents = {draft.parent for draft in order}
    above: list[str] = []
    for draft in order:
        item = draft.item
        if item.id not in in_waves and item.id not in parents:
            draft.follows += tuple(above)
            above = []
            if item.is_open:
                yield PlanParserNote(
                    item.file, item.line, f"{item.id} is in no wave, so it waits for the items above it"
                )
        above.append(item.id)
