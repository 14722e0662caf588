"""Reads Markdown files that each hold one task, as Backlog.md writes them and as people do.

Fields are in the front matter. All the rest is the task's text, its checkboxes too: they are acceptance criteria.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Mapping, Sequence
from pathlib import PurePosixPath

from msgspec.structs import replace

from cluster.agents.plans.front_matter import keys_of, split_front_matter
from cluster.agents.plans.notation import phase_name
from cluster.agents.plans.ordering import Draft, ordered_plan
from cluster.agents.plans.records import Record, check_distinct, joined, unread_fields
from cluster.agents.policy.plans.model import ItemState, Note, Plan, PlanError, PlanFormat, PlanItem
from swoosh.task_ids import task_id

_BACKLOG_NAME = re.compile(r"(?P<id>[A-Za-z]+-\d+(?:\.\d+)*) - (?P<title>.*)\.md")
_SECTION_MARK = re.compile(r"^<!-- [A-Z_:]+:(?:BEGIN|END) -->[ \t]*\n?", re.MULTILINE)
_HEADING = re.compile(r"\s*+(?:# +(?P<title>.+)|(?P<underlined>.+)\n=+[ \t]*)(?:\n|\Z)")
_FIELD_IN_TEXT = re.compile(r"[-*#\s]*+(status|priority|depends on|dependencies|blocked by)\**(?::|$)", re.IGNORECASE)
_OPEN_BOX = re.compile(r"\s*+[-+*] \[ \]")
_IGNORED = "created updated date author subtasks onstatuschange type"


def is_task_file(text: str) -> bool:
    """Whether a file is one task. A checklist may have front matter too, but has no id together with a status."""
    keys = keys_of(text)
    return {"id", "title"} <= keys and not keys.isdisjoint({"status", "dependencies"})


def backlog_id(file: str) -> str | None:
    """The id in the name of one of Backlog.md's files, such as ``task-7 - Add-search.md``."""
    found = _BACKLOG_NAME.fullmatch(PurePosixPath(file).name)
    return task_id(found["id"]) if found else None


def read_task_files(name: str, texts: Mapping[str, str], put_away: Mapping[str, ItemState]) -> Plan:
    """The tasks in these files, by their ``ordinal`` and then in the given order.

    ``put_away`` has the files that Backlog.md has moved to the folder for a state. Their names say all that is needed.
    """
    notes, records, drafts = list[Note](), list[Record](), list[Draft]()
    for file, text in texts.items():
        record, body = split_front_matter(text, file)
        if not (record.fields or body.strip()):
            raise PlanError(file, None, "the file is empty; describe a task in it, or remove it")
        records.append(record)
        drafts.append(_draft(record, body, notes))
        if not record.fields:
            notes += _fields_in_text(file, text)
    check_distinct([draft.item for draft in drafts])
    drafts = [draft for _, draft in sorted(zip(records, drafts, strict=True), key=lambda each: _ordinal(each[0]))]
    ids = {draft.item.id for draft in drafts}
    for file, state in put_away.items():
        if (item_id := backlog_id(file)) and item_id not in ids:
            ids.add(item_id)
            drafts.append(Draft(PlanItem(item_id, PurePosixPath(file).stem, state=state, file=file)))
    _resolve(drafts)
    is_backlog = any(map(backlog_id, [*texts, *put_away])) or any("created_date" in each.fields for each in records)
    plan_format = PlanFormat.BACKLOG if is_backlog else PlanFormat.TASK_FILES
    return ordered_plan(name, plan_format, drafts, notes + unread_fields(records, _IGNORED))


def _draft(record: Record, body: str, notes: list[Note]) -> Draft:
    stem, title = PurePosixPath(record.file).stem, record.text("title", "name")
    item_id = task_id(record.text("id") or backlog_id(record.file) or stem)
    if not title and (heading := _HEADING.match(body)):
        title, body = heading["title"] or heading["underlined"], body[heading.end() :]
    references = record.texts("references") + record.texts("documentation")
    text = joined(
        record.text("description"),
        _SECTION_MARK.sub("", body).strip(),
        f"References: {', '.join(references)}" if references else "",
        record.tags(),
    )
    item = PlanItem(
        item_id,
        " ".join((title or re.sub(r"[-_]+", " ", stem)).split()),
        text,
        tuple(map(task_id, record.texts("dependencies", "depends_on", "depends", "after", "blocked_by"))),
        record.priority(notes),
        files=tuple(record.texts("files", "modified_files")),
        phase=phase_name(record.text("milestone", "phase")),
        state=record.state(item_id, notes),
        file=record.file,
        line=record.line,
        acceptance=record.command(),
    )
    parent = record.text("parent_task_id", "parent")
    return Draft(item, task_id(parent) if parent else None)


def _ordinal(record: Record) -> float:
    ordinal = record.text("ordinal")
    return float(ordinal) if re.fullmatch(r"-?\d+(?:\.\d+)?", ordinal) else float("inf")


def _fields_in_text(file: str, text: str) -> list[Note]:
    """Notes on what a file without front matter seems to say about its state, its order, or further tasks."""
    lines = list(enumerate(text.split("\n"), 1))
    notes = [
        Note(file, number, f"{found[1]!r} is read as text; write status, priority and dependencies as front matter")
        for number, line in lines
        if (found := _FIELD_IN_TEXT.match(line))
    ]
    if first := next((number for number, line in lines if _OPEN_BOX.match(line)), None):
        notes.append(Note(file, first, "this file is one task; give the file itself as a plan to make its items tasks"))
    return notes


def _resolve(drafts: Sequence[Draft]) -> None:
    """A dependency or a parent may name a task by its number or its file: ``7``, ``task-007`` or ``07-search.md``."""
    spellings = [(each, draft.item.id) for draft in drafts for each in _spellings(draft.item)]
    uses = Counter(spelling for spelling, _ in spellings)
    ids = {spelling: item_id for spelling, item_id in spellings if uses[spelling] == 1}
    ids |= {draft.item.id: draft.item.id for draft in drafts}
    titles = {draft.item.id: draft.item.title for draft in drafts}

    def resolved(name: str) -> str:
        return ids.get(name) or ids.get(name.removesuffix("-md")) or ids.get(_number(name), name)

    for draft in drafts:
        draft.parent = draft.parent and resolved(draft.parent)
        context = f"This is part of: {titles[draft.parent]}" if draft.parent in titles else ""
        after = tuple(map(resolved, draft.item.after))
        draft.item = replace(draft.item, after=after, text=joined(context, draft.item.text))


def _spellings(item: PlanItem) -> set[str]:
    leading = re.match(r"\d+(?=-[a-z])", item.id)
    return {task_id(PurePosixPath(item.file).stem), _number(leading[0] if leading else item.id)}


def _number(name: str) -> str:
    """The number in an id such as ``task-007-01``, as ``7-1``. Other ids stay as they are."""
    found = re.fullmatch(r"(?:[a-z]+-)?(\d+(?:-\d+)*)", name)
    return re.sub(r"\b0+(?=\d)", "", found[1]) if found else name
