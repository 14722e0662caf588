"""Reads the ``tasks.md`` of GitHub's Spec Kit: ``- [ ] T012 [P] [US1] Create the model in src/cart.py``.

Items are ordered as in Spec Kit's own ``implement`` command: phase by phase and item by item, except that adjacent
items with the tag ``[P]`` run in parallel.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from itertools import groupby

from msgspec.structs import replace

from cluster.agents.plans.markdown import Checkbox, MarkdownDocument, MarkdownHeading
from cluster.agents.plans.marks import PRIORITY_BY_SPELLING
from cluster.agents.plans.notation import find_phase_heading, parse_checkbox_item, truncate_phase_name
from cluster.agents.plans.numbered import (
    build_numbered_item,
    derive_feature_name,
    find_direct_subtasks,
    find_enclosing_task,
    is_step_within_task,
)
from cluster.agents.plans.ordering import PlanItemDraft, build_ordered_plan, order_groups_sequentially, separate_drafts
from cluster.agents.policy.plans.model import PHASE_INTRODUCTION_PREFIX, Plan, PlanError, PlanFormat, PlanParserNote
from cluster.common.text import to_short_line
from swoosh.state import PRIORITY_NORMAL

_TASK_NUMBER_PATTERN = r"T\d{3,5}(?:[a-z]|[.-]\d{1,2})?\b"
_BRACKET_TAGS_PATTERN = r"(?:[\s*`]*+\[[A-Z][\w, +/-]{0,20}\](?!\()[*`]*+)*"
_TASK_PREFIX_PATTERN = re.compile(
    rf"(?P<before>{_BRACKET_TAGS_PATTERN})[\s*`\[]*+(?P<number>{_TASK_NUMBER_PATTERN})[*`\]:.]*+(?P<tags>{_BRACKET_TAGS_PATTERN})(?:\s*+[—–:-]\s)?\s*"
)
_NUMBER_RANGE_PATTERN = re.compile(
    rf"({_TASK_NUMBER_PATTERN})(?:\s*(?:[-–—]|\.\.+|to|through)\s*({_TASK_NUMBER_PATTERN}))?"
)
_PARENTHETICAL_PATTERN = r"\((?:(?!T\d{3})[^()\n]){1,80}\)"
_NUMBER_SEPARATOR_PATTERN = (
    rf"(?:[\s*`]*+{_PARENTHETICAL_PATTERN}(?=,| and\b))?(?:[\s*`,&+/–—-]|\.\.|and\b|to\b|through\b)+"
)
_NUMBER_LIST_PATTERN = (
    rf"[\s*`(\[]{{0,8}}(?:tasks? )?{_TASK_NUMBER_PATTERN}(?>(?:{_NUMBER_SEPARATOR_PATTERN}{_TASK_NUMBER_PATTERN})*)"
)
_DEPENDENCY_KEYWORD_PATTERN = r"(?i:depends(?: on| upon)?|dependent on|dependenc(?:y|ies)|deps|blocked by)[*:]*+"
_EXPLICIT_DEPENDENCY_PATTERN = re.compile(rf"\b{_DEPENDENCY_KEYWORD_PATTERN}({_NUMBER_LIST_PATTERN})")
_HINTED_DEPENDENCY_PATTERN = re.compile(rf"\b(?i:after|requires|needs)[*:]*+({_NUMBER_LIST_PATTERN})")
_PROSE_DEPENDENCY_PATTERN = re.compile(r"\((?i:depends on)[^()]*\)")
_ORDER_SENTENCE_PATTERN = re.compile(
    rf"(?P<left>{_NUMBER_LIST_PATTERN})[\s*`):]*+(?:{_PARENTHETICAL_PATTERN}[\s*:]*+)?"
    rf"(?=(?:(?P<first>blocks?|(?:must (?:be )?completed? )?before|→|->)|{_DEPENDENCY_KEYWORD_PATTERN}|requires?|after)"
    rf"(?:(?!{_NUMBER_LIST_PATTERN}) [\w /&*-]{{1,40}}(?=\())?(?P<right>{_NUMBER_LIST_PATTERN}))"
    r"|" + _NUMBER_LIST_PATTERN
)
"""Matches a sentence that states the order of two sets of Spec Kit tasks.

The task numbers may come with a name, as in "Models (T010-T011) before services (T012)" or "T010 (models) blocks T012".
"""
_PRIORITY_PATTERN = re.compile(r"Priority[*: ]*+(P\d)", re.IGNORECASE)
_PHASE_INTRODUCTION_CHARS_MAX = 1_000
_HEADING_CHECKBOX_PATTERN = re.compile(r"\[[ xX]\]|[✅✓✔]\ufe0f?")
_DONE_HEADING_PATTERN = re.compile(r"\[[xX]\]|[✅✓✔]|\b(?:DONE|COMPLETED?)\W*\Z")
_DONE_STATUS_PATTERN = re.compile(r"[\s*-]*+Status[*:\s]++(?:\[x\]|[✅✓✔]|\W*+(?:done|completed?)\b)", re.IGNORECASE)
_PHASE_NUMBER_PATTERN = r"\W*+(?:Phase\s+[\w.]+|\d[\w.]*)?\W*+"
_TESTS_HEADING_PATTERN = re.compile(
    rf"{_PHASE_NUMBER_PATTERN}(?:(?:write|failing|TDD|contract|unit|integration|and)\W++)*tests?\b(?! (?:and|&) impl)",
    re.IGNORECASE,
)
_TESTS_FIRST_PATTERN = re.compile(
    r"\b(?:first|TDD|(?:must|should|they) fail|before impl\w+|for (?:User Story|US ?\d+))\b", re.IGNORECASE
)
_INTEGRATION_HEADING_PATTERN = re.compile(rf"{_PHASE_NUMBER_PATTERN}Integration\b(?! test)", re.IGNORECASE)


def find_tasks_written_as_headings(document: MarkdownDocument) -> list[Checkbox]:
    """Return the tasks of a ``tasks.md`` that writes each task as a heading, such as ``### T001 Title``.

    In such a file, checkboxes are only acceptance criteria. Return an empty list for any other document.
    """
    if document.name.rpartition("/")[2] != "tasks.md" or any("{#" in box.paragraph for box in document.checkboxes):
        return []
    symbols = {box.line - 1: box.symbol for box in document.checkboxes}
    items = list[Checkbox]()
    end = 0
    for (*above, heading), body in document.list_sections():
        title = _HEADING_CHECKBOX_PATTERN.sub("", heading.title).strip()
        if heading.line > end and _TASK_PREFIX_PATTERN.match(title):
            criteria = {symbols[line].lower() for line in body if line in symbols}
            end = body.stop
            is_done = _DONE_HEADING_PATTERN.search(heading.title) or any(
                _DONE_STATUS_PATTERN.match(document.lines[n]) for n in body
            )
            symbol = "x" if is_done or criteria == {"x"} else " "
            items.append(Checkbox(heading.line, symbol, False, title, tuple(above), (), body, None))
    numbered = sum(_TASK_PREFIX_PATTERN.match(box.paragraph) is not None for box in document.checkboxes)
    return items if len(items) > max(numbered, 1) else []


def read_plan_from_headings(document: MarkdownDocument, items: Sequence[Checkbox]) -> Plan:
    """Read a Spec Kit plan that writes its tasks as headings. ``items`` holds those tasks.

    Raise ``PlanError`` if a task depends on a task number that is not in the document.
    """
    plan = read_spec_kit_plan(document.copy_with_extra_items(items))
    text = (
        "each heading with a number is a task; it counts as done if it has [X] or ✅, if its status is done, "
        "or if all its checkboxes are ticked"
    )
    return replace(plan, notes=(PlanParserNote(document.name, items[0].line, text), *plan.notes))


def is_spec_kit_task_list(document: MarkdownDocument) -> bool:
    """Return whether the document is a Spec Kit task list, whose items have numbers such as T001.

    One numbered item suffices in ``specs/NAME/tasks.md``. In any other file, at least half of the items must be
    numbered.
    """
    numbers = [found["number"] for box in document.checkboxes if (found := _TASK_PREFIX_PATTERN.match(box.paragraph))]
    if numbers and re.search(r"(?:^|/)specs/[^/]+/tasks\.md$", document.name):
        return True
    outermost = sum(box.parent is None for box in document.checkboxes)
    return any(number.startswith("T0") for number in numbers) and 2 * len(numbers) >= outermost


def read_spec_kit_plan(document: MarkdownDocument) -> Plan:
    """Read a Spec Kit task list as a plan. Raise ``PlanError`` if an item depends on a number that the list lacks."""
    notes = list(document.find_malformed_checkboxes())
    tasks = _select_task_checkboxes(document, notes)
    drafts = {box: _build_draft_from_checkbox(document, box, tasks, notes) for box in tasks}
    separate_drafts(drafts.values())
    numbers = _TaskNumberIndex({head["number"]: drafts[box] for box, head in tasks.items() if head})
    for box, draft in drafts.items():
        parent = find_enclosing_task(box, tasks)
        draft.parent = drafts[parent].item.id if parent else None
        _add_inline_dependencies(
            draft,
            f"{box.paragraph}\n{document.extract_item_body(box, find_direct_subtasks(box, tasks))}",
            numbers,
            notes,
        )
    parts_first = sorted(tasks, key=lambda box: (box.body.stop, -box.line))
    groups = groupby(parts_first, lambda box: (box.headings, box.parent) if _has_parallel_tag(tasks[box]) else box)
    order_groups_sequentially([drafts[box] for box in group] for _, group in groups)
    notes += _add_dependencies_from_prose(document, numbers)
    _link_tests_to_implementations(drafts)
    return build_ordered_plan(document.name, PlanFormat.SPEC_KIT, list(drafts.values()), notes)


class _TaskNumberIndex:
    """Looks up items by their task number, and keeps them in the order of the file."""

    def __init__(self, drafts: Mapping[str, PlanItemDraft]) -> None:
        self._drafts = list(drafts.values())
        self._positions = {number: position for position, number in enumerate(drafts)}

    def find_unknown_task_numbers(self, text: str) -> list[str]:
        return [number for number in re.findall(_TASK_NUMBER_PATTERN, text) if number not in self._positions]

    def find_referenced_drafts(self, text: str) -> Iterator[PlanItemDraft]:
        """Yield the drafts of the plan items whose task numbers ``text`` names, as in "T002, T004-T007"."""
        for first, last in _NUMBER_RANGE_PATTERN.findall(text):
            ends = [self._positions[number] for number in (first, last) if number in self._positions]
            yield from self._drafts[min(ends) : max(ends) + 1] if ends else ()


def _select_task_checkboxes(
    document: MarkdownDocument, notes: list[PlanParserNote]
) -> dict[Checkbox, re.Match[str] | None]:
    """Select the checkboxes that are tasks, and map each to the match of its task number, or to None.

    An unnumbered checkbox is a task only if it has a ``{#name}`` mark, belongs to a phase, or shares its section with
    numbered items.
    """
    heads = {box: _TASK_PREFIX_PATTERN.match(box.paragraph) for box in document.checkboxes}
    sections = {box.headings[-1].line if box.headings else 0 for box, head in heads.items() if head}
    tasks = dict[Checkbox, re.Match[str] | None]()
    for box, head in heads.items():
        if not head and is_step_within_task(box, tasks, document.name, notes):
            continue
        if (
            (box.headings[-1].line if box.headings else 0) in sections
            or find_phase_heading(box)
            or "{#" in box.paragraph
        ):
            tasks[box] = head
        elif box.symbol == " ":
            text = (
                f"{to_short_line(box.paragraph, 60)!r} is left out: it is in no phase, and has no number such as T001"
            )
            notes.append(PlanParserNote(document.name, box.line, text))
    return tasks


def _build_draft_from_checkbox(
    document: MarkdownDocument, box: Checkbox, tasks: Mapping[Checkbox, object], notes: list[PlanParserNote]
) -> PlanItemDraft:
    parsed = parse_checkbox_item(document, box, find_direct_subtasks(box, tasks), notes, may_wrap=True)
    phase = find_phase_heading(box) or (box.headings[-1] if box.headings and box.headings[-1].level > 1 else None)
    name = parsed.item.id
    title = parsed.item.title
    source = f"This is a task of {document.name}."
    if head := _TASK_PREFIX_PATTERN.match(title):
        tags = [tag for tag in re.findall(r"\[(.*?)\]", head["before"] + head["tags"]) if tag != "P"]
        name = f"{derive_feature_name(document.name) or ''} {head['number']}"
        title = title[head.end() :]
        title = title.replace("**", "", title.count("**") % 2)
        source = f"This is {head['number']} of {document.name}{f''', for {", ".join(tags)}''' if tags else ''}."
    introduction = "\n\n".join(phase.paragraphs)[:_PHASE_INTRODUCTION_CHARS_MAX] if phase else ""
    item = build_numbered_item(parsed, name, title, source, introduction and PHASE_INTRODUCTION_PREFIX + introduction)
    if phase:
        stated = (
            _PRIORITY_PATTERN.search(f"{phase.title}\n{introduction}") if item.priority == PRIORITY_NORMAL else None
        )
        priority = (
            PRIORITY_BY_SPELLING.get(stated[1].lower(), PRIORITY_BY_SPELLING["lowest"]) if stated else item.priority
        )
        item = replace(item, phase=truncate_phase_name(phase.title), priority=priority)
    return PlanItemDraft(item)


def _link_tests_to_implementations(drafts: Mapping[Checkbox, PlanItemDraft]) -> None:
    """Link each item that writes tests first to the items that make those tests pass.

    Those are the remaining items of the same phase, up to the next section of tests. Spec Kit's earlier template puts
    the tests in a separate phase. Such tests are linked to the next phase, and also to an "Integration" phase directly
    after it.
    """
    sections = [(heading, list(boxes)) for heading, boxes in groupby(drafts, _find_tests_first_heading)]
    code: list[Checkbox] = []
    for heading, boxes in reversed(sections):
        if heading is None:
            code = boxes
            continue
        phase = _find_phase_or_section_heading(boxes[0])
        phases = [(each, list(its_boxes)) for each, its_boxes in groupby(code, _find_phase_or_section_heading)]
        if phase is heading:
            phases[1:] = [each for each in phases[1:2] if each[0] and _INTEGRATION_HEADING_PATTERN.match(each[0].title)]
        else:
            phases = [each for each in phases[:1] if each[0] is phase]
        names = tuple(drafts[box].item.id for _, its_boxes in phases for box in its_boxes)
        for box in boxes:  # all become one group, so only one of the tests has to name all the code
            drafts[box].passes_with = names if box is boxes[0] else names[:1]


def _find_tests_first_heading(box: Checkbox) -> MarkdownHeading | None:
    about_tests = (each for each in box.headings if each.level > 1 and _TESTS_HEADING_PATTERN.match(each.title))
    return next(
        (each for each in about_tests if any(map(_TESTS_FIRST_PATTERN.search, (each.title, *each.paragraphs)))), None
    )


def _find_phase_or_section_heading(box: Checkbox) -> MarkdownHeading | None:
    return find_phase_heading(box) or next((each for each in box.headings if each.level > 1), None)


def _has_parallel_tag(head: re.Match[str] | None) -> bool:
    return head is not None and "[P]" in head[0]


def _add_inline_dependencies(
    draft: PlanItemDraft, text: str, numbers: _TaskNumberIndex, notes: list[PlanParserNote]
) -> None:
    """Add to ``draft`` the dependencies that its ``text`` states, as in "depends on T002".

    A phrase such as "after T002" may be mere prose, so it counts only if T002 comes earlier in the file.
    """
    item = draft.item
    stated = " , ".join(_EXPLICIT_DEPENDENCY_PATTERN.findall(text))
    if item.is_open and (unknown := numbers.find_unknown_task_numbers(stated)):
        cause = f"{item.id} depends on {unknown[0]}, which is not in this list; correct the number, or add that task"
        raise PlanError(item.file, item.line, cause)
    if after := [other.item.id for other in numbers.find_referenced_drafts(stated) if other is not draft]:
        draft.item = replace(item, after=tuple(dict.fromkeys([*item.after, *after])))
    draft.follows += _list_earlier_item_ids(
        draft, list(numbers.find_referenced_drafts(" , ".join(_HINTED_DEPENDENCY_PATTERN.findall(text))))
    )
    if item.is_open and not stated and (words := _PROSE_DEPENDENCY_PATTERN.search(text)):
        sentence = f"{to_short_line(words[0], 80)} names no task, so {item.id} waits only for the items before it"
        notes.append(PlanParserNote(item.file, item.line, sentence))


def _add_dependencies_from_prose(document: MarkdownDocument, numbers: _TaskNumberIndex) -> Iterator[PlanParserNote]:
    """Add the dependencies stated by sentences outside of the items, such as "T008 blocks T009".

    Skip a dependency that contradicts the order of the items in the file, and yield a note about the contradiction.
    """
    for line, text in document.iter_prose_lines():
        for found in (each for each in _ORDER_SENTENCE_PATTERN.finditer(text) if each["left"]):
            left = list(numbers.find_referenced_drafts(found["left"]))
            right = list(numbers.find_referenced_drafts(found["right"]))
            first, later = (left, right) if found["first"] else (right, left)
            earlier = [_list_earlier_item_ids(draft, first) for draft in later]
            for draft, names in zip(later, earlier, strict=True):
                draft.follows += names
            if any(len(names) < len(first) for names in earlier):
                sentence = (
                    "this contradicts the order of the items, which takes precedence; move them, or add "
                    "`(depends on T001)`"
                )
                yield PlanParserNote(document.name, line, sentence)


def _list_earlier_item_ids(draft: PlanItemDraft, others: Sequence[PlanItemDraft]) -> tuple[str, ...]:
    return tuple(other.item.id for other in others if (other.item.line or 0) < (draft.item.line or 0))
