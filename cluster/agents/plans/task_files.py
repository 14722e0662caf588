"""Reads Markdown files that each hold one task, written by Backlog.md or by hand.

Fields are in the front matter. Everything else is the task's text, including its checkboxes, which are acceptance
criteria.
"""

import re
from collections import Counter
from collections.abc import Mapping, Sequence
from pathlib import PurePosixPath

from msgspec.structs import replace

from cluster.agents.plans.front_matter import find_front_matter_keys, split_front_matter
from cluster.agents.plans.notation import truncate_phase_name
from cluster.agents.plans.ordering import PlanItemDraft, build_ordered_plan, separate_drafts
from cluster.agents.plans.records import PlanRecord, build_unread_field_notes, check_unique_item_ids, join_paragraphs
from cluster.agents.policy.plans.model import Plan, PlanError, PlanFormat, PlanItem, PlanItemState, PlanParserNote
from swoosh.task_ids import derive_spare_task_id, derive_task_id

_BACKLOG_FILE_NAME_PATTERN = re.compile(r"(?P<id>[A-Za-z]+-\d+(?:\.\d+)*) - (?P<title>.*)\.md")
_SECTION_MARKER_PATTERN = re.compile(r"^<!-- [A-Z_:]+:(?:BEGIN|END) -->[ \t]*\n?", re.MULTILINE)
_TITLE_HEADING_PATTERN = re.compile(r"\s*+(?:# +(?P<title>.+)|(?P<underlined>.+)\n=+[ \t]*)(?:\n|\Z)")
_FIELD_IN_BODY_PATTERN = re.compile(
    r"[-*#\s]*+(status|priority|depends on|dependencies|blocked by)\**(?::|$)", re.IGNORECASE
)
_OPEN_CHECKBOX_PATTERN = re.compile(r"\s*+[-+*] \[ \]")
_IGNORED_FIELDS = "created updated date author subtasks onstatuschange type"


def is_single_task_file(text: str) -> bool:
    """Return whether ``text`` describes a single task rather than a checklist, judging by its front matter.

    A checklist may also have front matter, but does not have both an id and a status there.
    """
    keys = find_front_matter_keys(text)
    return {"id", "title"} <= keys and not keys.isdisjoint({"status", "dependencies"})


def parse_backlog_task_id(file: str) -> str | None:
    """Return the task id in a Backlog.md file name such as ``task-7 - Add-search.md``, or None for any other name."""
    found = _BACKLOG_FILE_NAME_PATTERN.fullmatch(PurePosixPath(file).name)
    return derive_task_id(found["id"]) if found else None


def read_task_files(name: str, texts: Mapping[str, str], put_away: Mapping[str, PlanItemState]) -> Plan:
    """Read the task files in ``texts`` as a plan, ordered by their ``ordinal`` field and then as given.

    ``put_away`` maps each file that Backlog.md has moved to a folder such as ``completed`` to the state of its task.
    Only the names of those files are read.
    """
    notes = list[PlanParserNote]()
    records = list[PlanRecord]()
    drafts = list[PlanItemDraft]()
    for file, text in texts.items():
        record, body = split_front_matter(text, file)
        if not (record.fields or body.strip()):
            raise PlanError(file, None, "the file is empty; describe a task in it, or remove it")
        records.append(record)
        drafts.append(_build_draft_from_task_file(record, body, notes))
        if not record.fields:
            notes += _build_misplaced_field_notes(file, text)
    separate_drafts(drafts)
    check_unique_item_ids([draft.item for draft in drafts])
    drafts = [
        draft for _, draft in sorted(zip(records, drafts, strict=True), key=lambda each: _read_ordinal_field(each[0]))
    ]
    ids = {draft.item.id for draft in drafts}
    for file, state in put_away.items():
        if (item_id := parse_backlog_task_id(file)) and item_id not in ids:
            ids.add(item_id)
            drafts.append(PlanItemDraft(PlanItem(item_id, PurePosixPath(file).stem, state=state, file=file)))
    _resolve_task_references(drafts)
    is_backlog = any(map(parse_backlog_task_id, [*texts, *put_away])) or any(
        "created_date" in each.fields for each in records
    )
    plan_format = PlanFormat.BACKLOG if is_backlog else PlanFormat.TASK_FILES
    return build_ordered_plan(name, plan_format, drafts, notes + build_unread_field_notes(records, _IGNORED_FIELDS))


def _build_draft_from_task_file(record: PlanRecord, body: str, notes: list[PlanParserNote]) -> PlanItemDraft:
    stem = PurePosixPath(record.file).stem
    title = record.read_text_field("title", "name")
    name = record.read_text_field("id") or parse_backlog_task_id(record.file) or stem
    item_id = derive_task_id(name)
    if not title and (heading := _TITLE_HEADING_PATTERN.match(body)):
        title = heading["title"] or heading["underlined"]
        body = body[heading.end() :]
    references = record.read_text_list("references") + record.read_text_list("documentation")
    text = join_paragraphs(
        record.read_text_field("description"),
        _SECTION_MARKER_PATTERN.sub("", body).strip(),
        f"References: {', '.join(references)}" if references else "",
        record.format_tags_line(),
    )
    item = PlanItem(
        item_id,
        " ".join((title or re.sub(r"[-_]+", " ", stem)).split()),
        text,
        tuple(record.read_text_list("dependencies", "depends_on", "depends", "after", "blocked_by")),
        record.read_priority(notes),
        files=tuple(record.read_text_list("files", "modified_files")),
        phase=truncate_phase_name(record.read_text_field("milestone", "phase")),
        state=record.read_item_state(item_id, notes),
        file=record.file,
        line=record.line,
        acceptance=record.read_acceptance_command(),
        spare_id=derive_spare_task_id(item_id, name),
    )
    return PlanItemDraft(item, record.read_text_field("parent_task_id", "parent") or None)


def _read_ordinal_field(record: PlanRecord) -> float:
    ordinal = record.read_text_field("ordinal")
    return float(ordinal) if re.fullmatch(r"-?\d+(?:\.\d+)?", ordinal) else float("inf")


def _build_misplaced_field_notes(file: str, text: str) -> list[PlanParserNote]:
    """Build a note for each line that looks like a field or a further task, but is read as plain text.

    This concerns a task file without front matter. Its lines may seem to state a status, a priority or dependencies.
    """
    lines = list(enumerate(text.split("\n"), 1))
    notes = [
        PlanParserNote(
            file, number, f"{found[1]!r} is read as text; write status, priority and dependencies as front matter"
        )
        for number, line in lines
        if (found := _FIELD_IN_BODY_PATTERN.match(line))
    ]
    if first := next((number for number, line in lines if _OPEN_CHECKBOX_PATTERN.match(line)), None):
        notes.append(
            PlanParserNote(file, first, "this file is one task; give the file itself as a plan to make its items tasks")
        )
    return notes


def _resolve_task_references(drafts: Sequence[PlanItemDraft]) -> None:
    """Replace references to dependencies and parents with item ids.

    A reference may be a number or a file name: ``7``, ``task-007`` or ``07-search.md``.
    """
    spellings = [(each, draft.item.id) for draft in drafts for each in _derive_id_aliases(draft.item)]
    uses = Counter(spelling for spelling, _ in spellings)
    ids = {spelling: item_id for spelling, item_id in spellings if uses[spelling] == 1}
    ids |= {draft.item.id: draft.item.id for draft in drafts}
    titles = {draft.item.id: draft.item.title for draft in drafts}

    def resolved(written: str) -> str:
        stem = written.removesuffix(".md")
        if (spare_id := derive_spare_task_id(derive_task_id(stem), stem)) and spare_id in titles:
            return spare_id
        name = derive_task_id(written)
        return ids.get(name) or ids.get(name.removesuffix("-md")) or ids.get(_extract_task_number(name), name)

    for draft in drafts:
        draft.parent = draft.parent and resolved(draft.parent)
        context = f"This is part of: {titles[draft.parent]}" if draft.parent in titles else ""
        after = tuple(map(resolved, draft.item.after))
        draft.item = replace(draft.item, after=after, text=join_paragraphs(context, draft.item.text))


def _derive_id_aliases(item: PlanItem) -> set[str]:
    leading = re.match(r"\d+(?=-[a-z])", item.id)
    return {derive_task_id(PurePosixPath(item.file).stem), _extract_task_number(leading[0] if leading else item.id)}


def _extract_task_number(name: str) -> str:
    """Extract the number from an id, so that ``task-007-01`` gives ``7-1``. Return other ids unchanged."""
    found = re.fullmatch(r"(?:[a-z]+-)?(\d+(?:-\d+)*)", name)
    return re.sub(r"\b0+(?=\d)", "", found[1]) if found else name
