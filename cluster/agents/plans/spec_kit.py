"""Reads the ``tasks.md`` of GitHub's Spec Kit: ``- [ ] T012 [P] [US1] Create the model in src/cart.py``.

The order is that of Spec Kit's own ``implement`` command: phase by phase and item by item, except that neighbours with
``[P]`` run side by side.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from itertools import groupby

from msgspec.structs import replace

from cluster.agents.plans.markdown import Checkbox, Document, Heading
from cluster.agents.plans.marks import PRIORITIES
from cluster.agents.plans.notation import phase_name, phase_of, read_item
from cluster.agents.plans.numbered import enclosing_task, feature_of, is_step, numbered_item, parts_of
from cluster.agents.plans.ordering import Draft, follow_in_groups, ordered_plan
from cluster.agents.policy.plans.model import ABOUT_PHASE, Note, Plan, PlanError, PlanFormat
from cluster.agents.policy.text import short_line
from swoosh.state import PRIORITY_NORMAL

_NUMBER = r"T\d{3,5}(?:[a-z]|[.-]\d{1,2})?\b"
_TAGS = r"(?:[\s*`]*+\[[A-Z][\w, +/-]{0,20}\](?!\()[*`]*+)*"
_HEAD = re.compile(
    rf"(?P<before>{_TAGS})[\s*`\[]*+(?P<number>{_NUMBER})[*`\]:.]*+(?P<tags>{_TAGS})(?:\s*+[—–:-]\s)?\s*"
)
_RANGE = re.compile(rf"({_NUMBER})(?:\s*(?:[-–—]|\.\.+|to|through)\s*({_NUMBER}))?")
_REMARK = r"\((?:(?!T\d{3})[^()\n]){1,80}\)"
_BETWEEN = rf"(?:[\s*`]*+{_REMARK}(?=,| and\b))?(?:[\s*`,&+/–—-]|\.\.|and\b|to\b|through\b)+"
_NUMBERS = rf"[\s*`(\[]{{0,8}}(?:tasks? )?{_NUMBER}(?>(?:{_BETWEEN}{_NUMBER})*)"
_DEPENDS = r"(?i:depends(?: on| upon)?|dependent on|dependenc(?:y|ies)|deps|blocked by)[*:]*+"
_STATED = re.compile(rf"\b{_DEPENDS}({_NUMBERS})")
_HINTED = re.compile(rf"\b(?i:after|requires|needs)[*:]*+({_NUMBERS})")
_IN_WORDS = re.compile(r"\((?i:depends on)[^()]*\)")
_RELATION = re.compile(
    rf"(?P<left>{_NUMBERS})[\s*`):]*+(?:{_REMARK}[\s*:]*+)?"
    rf"(?=(?:(?P<first>blocks?|(?:must (?:be )?completed? )?before|→|->)|{_DEPENDS}|requires?|after)"
    rf"(?:(?!{_NUMBERS}) [\w /&*-]{{1,40}}(?=\())?(?P<right>{_NUMBERS}))"
    r"|" + _NUMBERS
)
"""Either side may have a name: "Models (T010-T011) before services (T012)", "T010 (models) blocks T012"."""
_PRIORITY = re.compile(r"Priority[*: ]*+(P\d)", re.IGNORECASE)
_INTRODUCTION_CHARS = 1_000
_BOX_IN_HEADING = re.compile(r"\[[ xX]\]|[✅✓✔]\ufe0f?")
_DONE_IN_HEADING = re.compile(r"\[[xX]\]|[✅✓✔]|\b(?:DONE|COMPLETED?)\W*\Z")
_DONE_STATUS = re.compile(r"[\s*-]*+Status[*:\s]++(?:\[x\]|[✅✓✔]|\W*+(?:done|completed?)\b)", re.IGNORECASE)
_PHASE_NUMBER = r"\W*+(?:Phase\s+[\w.]+|\d[\w.]*)?\W*+"
_TESTS = re.compile(
    rf"{_PHASE_NUMBER}(?:(?:write|failing|TDD|contract|unit|integration|and)\W++)*tests?\b(?! (?:and|&) impl)",
    re.IGNORECASE,
)
_FIRST = re.compile(
    r"\b(?:first|TDD|(?:must|should|they) fail|before impl\w+|for (?:User Story|US ?\d+))\b", re.IGNORECASE
)
_INTEGRATION = re.compile(rf"{_PHASE_NUMBER}Integration\b(?! test)", re.IGNORECASE)


def items_in_headings(document: Document) -> list[Checkbox]:
    """The items of a ``tasks.md`` that has a section for each, ``### T001 Title``, with checkboxes as mere criteria."""
    if document.name.rpartition("/")[2] != "tasks.md" or any("{#" in box.paragraph for box in document.checkboxes):
        return []
    symbols = {box.line - 1: box.symbol for box in document.checkboxes}
    items, end = list[Checkbox](), 0
    for (*above, heading), body in document.sections():
        title = _BOX_IN_HEADING.sub("", heading.title).strip()
        if heading.line > end and _HEAD.match(title):
            criteria, end = {symbols[line].lower() for line in body if line in symbols}, body.stop
            is_done = _DONE_IN_HEADING.search(heading.title) or any(_DONE_STATUS.match(document.lines[n]) for n in body)
            symbol = "x" if is_done or criteria == {"x"} else " "
            items.append(Checkbox(heading.line, symbol, False, title, tuple(above), (), body, None))
    numbered = sum(_HEAD.match(box.paragraph) is not None for box in document.checkboxes)
    return items if len(items) > max(numbered, 1) else []


def read_sections(document: Document, items: Sequence[Checkbox]) -> Plan:
    """Read a list whose items are these headings. Raises PlanError like ``read_spec_kit``."""
    plan = read_spec_kit(document.with_items(items))
    text = (
        "each heading with a number is a task; it counts as done if it has [X] or ✅, if its status is done, "
        "or if all its checkboxes are ticked"
    )
    return replace(plan, notes=(Note(document.name, items[0].line, text), *plan.notes))


def is_spec_kit(document: Document) -> bool:
    """Whether the items are numbered from T001: any of them in ``specs/NAME/tasks.md``, and half of them elsewhere."""
    numbers = [found["number"] for box in document.checkboxes if (found := _HEAD.match(box.paragraph))]
    if numbers and re.search(r"(?:^|/)specs/[^/]+/tasks\.md$", document.name):
        return True
    outermost = sum(box.parent is None for box in document.checkboxes)
    return any(number.startswith("T0") for number in numbers) and 2 * len(numbers) >= outermost


def read_spec_kit(document: Document) -> Plan:
    """Raises PlanError if an item depends on a number that the list lacks."""
    notes = list(document.missed_checkboxes())
    tasks = _tasks(document, notes)
    drafts = {box: _draft(document, box, tasks, notes) for box in tasks}
    numbers = _Numbers({head["number"]: drafts[box] for box, head in tasks.items() if head})
    for box, draft in drafts.items():
        parent = enclosing_task(box, tasks)
        draft.parent = drafts[parent].item.id if parent else None
        _add_dependencies(draft, f"{box.paragraph}\n{document.text_below(box, parts_of(box, tasks))}", numbers, notes)
    parts_first = sorted(tasks, key=lambda box: (box.body.stop, -box.line))
    groups = groupby(parts_first, lambda box: (box.headings, box.parent) if _is_parallel(tasks[box]) else box)
    follow_in_groups([drafts[box] for box in group] for _, group in groups)
    notes += _add_relations(document, numbers)
    _pair_tests_with_code(drafts)
    return ordered_plan(document.name, PlanFormat.SPEC_KIT, list(drafts.values()), notes)


class _Numbers:
    """The items that have a number, in the order of the file."""

    def __init__(self, drafts: Mapping[str, Draft]) -> None:
        self._drafts = list(drafts.values())
        self._positions = {number: position for position, number in enumerate(drafts)}

    def unknown(self, text: str) -> list[str]:
        return [number for number in re.findall(_NUMBER, text) if number not in self._positions]

    def named(self, text: str) -> Iterator[Draft]:
        """The items that a text such as "T002, T004-T007" names."""
        for first, last in _RANGE.findall(text):
            ends = [self._positions[number] for number in (first, last) if number in self._positions]
            yield from self._drafts[min(ends) : max(ends) + 1] if ends else ()


def _tasks(document: Document, notes: list[Note]) -> dict[Checkbox, re.Match[str] | None]:
    """The checkboxes that are tasks. One without a number needs a mark, a phase or numbered neighbours."""
    heads = {box: _HEAD.match(box.paragraph) for box in document.checkboxes}
    sections = {box.headings[-1].line if box.headings else 0 for box, head in heads.items() if head}
    tasks = dict[Checkbox, re.Match[str] | None]()
    for box, head in heads.items():
        if not head and is_step(box, tasks, document.name, notes):
            continue
        if (box.headings[-1].line if box.headings else 0) in sections or phase_of(box) or "{#" in box.paragraph:
            tasks[box] = head
        elif box.symbol == " ":
            text = f"{short_line(box.paragraph, 60)!r} is left out: it is in no phase, and has no number such as T001"
            notes.append(Note(document.name, box.line, text))
    return tasks


def _draft(document: Document, box: Checkbox, tasks: Mapping[Checkbox, object], notes: list[Note]) -> Draft:
    parsed = read_item(document, box, parts_of(box, tasks), notes, may_wrap=True)
    phase = phase_of(box) or (box.headings[-1] if box.headings and box.headings[-1].level > 1 else None)
    name, title, source = parsed.item.id, parsed.item.title, f"This is a task of {document.name}."
    if head := _HEAD.match(title):
        tags = [tag for tag in re.findall(r"\[(.*?)\]", head["before"] + head["tags"]) if tag != "P"]
        name, title = f"{feature_of(document.name) or ''} {head['number']}", title[head.end() :]
        title = title.replace("**", "", title.count("**") % 2)
        source = f"This is {head['number']} of {document.name}{f''', for {', '.join(tags)}''' if tags else ''}."
    introduction = "\n\n".join(phase.paragraphs)[:_INTRODUCTION_CHARS] if phase else ""
    item = numbered_item(parsed, name, title, source, introduction and ABOUT_PHASE + introduction)
    if phase:
        stated = _PRIORITY.search(f"{phase.title}\n{introduction}") if item.priority == PRIORITY_NORMAL else None
        priority = PRIORITIES.get(stated[1].lower(), PRIORITIES["lowest"]) if stated else item.priority
        item = replace(item, phase=phase_name(phase.title), priority=priority)
    return Draft(item)


def _pair_tests_with_code(drafts: Mapping[Checkbox, Draft]) -> None:
    """Tests that are written first pass with the rest of their phase, up to its next tests.

    Spec Kit's earlier template gives them a phase of their own. They then pass with the next phase, and with
    "Integration" if that follows it.
    """
    sections = [(heading, list(boxes)) for heading, boxes in groupby(drafts, _tests_first_heading)]
    code: list[Checkbox] = []
    for heading, boxes in reversed(sections):
        if heading is None:
            code = boxes
            continue
        phase = _phase(boxes[0])
        phases = [(each, list(its_boxes)) for each, its_boxes in groupby(code, _phase)]
        if phase is heading:
            phases[1:] = [each for each in phases[1:2] if each[0] and _INTEGRATION.match(each[0].title)]
        else:
            phases = [each for each in phases[:1] if each[0] is phase]
        names = tuple(drafts[box].item.id for _, its_boxes in phases for box in its_boxes)
        for box in boxes:  # all become one group, so only one of the tests has to name all the code
            drafts[box].passes_with = names if box is boxes[0] else names[:1]


def _tests_first_heading(box: Checkbox) -> Heading | None:
    about_tests = (each for each in box.headings if each.level > 1 and _TESTS.match(each.title))
    return next((each for each in about_tests if any(map(_FIRST.search, (each.title, *each.paragraphs)))), None)


def _phase(box: Checkbox) -> Heading | None:
    return phase_of(box) or next((each for each in box.headings if each.level > 1), None)


def _is_parallel(head: re.Match[str] | None) -> bool:
    return head is not None and "[P]" in head[0]


def _add_dependencies(draft: Draft, text: str, numbers: _Numbers, notes: list[Note]) -> None:
    """Read "depends on T002". Since "after T002" may be mere prose, it counts only if that item comes earlier."""
    item = draft.item
    stated = " , ".join(_STATED.findall(text))
    if item.is_open and (unknown := numbers.unknown(stated)):
        cause = f"{item.id} depends on {unknown[0]}, which is not in this list; correct the number, or add that task"
        raise PlanError(item.file, item.line, cause)
    if after := [other.item.id for other in numbers.named(stated) if other is not draft]:
        draft.item = replace(item, after=tuple(dict.fromkeys([*item.after, *after])))
    draft.follows += _earlier(draft, list(numbers.named(" , ".join(_HINTED.findall(text)))))
    if item.is_open and not stated and (words := _IN_WORDS.search(text)):
        sentence = f"{short_line(words[0], 80)} names no task, so {item.id} waits only for the items before it"
        notes.append(Note(item.file, item.line, sentence))


def _add_relations(document: Document, numbers: _Numbers) -> Iterator[Note]:
    """Follow sentences outside of the items, such as "T008 blocks T009", as far as they agree with the order."""
    for line, text in document.prose():
        for found in (each for each in _RELATION.finditer(text) if each["left"]):
            left, right = list(numbers.named(found["left"])), list(numbers.named(found["right"]))
            first, later = (left, right) if found["first"] else (right, left)
            earlier = [_earlier(draft, first) for draft in later]
            for draft, names in zip(later, earlier, strict=True):
                draft.follows += names
            if any(len(names) < len(first) for names in earlier):
                sentence = (
                    "this contradicts the order of the items, which takes precedence; move them, or add "
                    "`(depends on T001)`"
                )
                yield Note(document.name, line, sentence)


def _earlier(draft: Draft, others: Sequence[Draft]) -> tuple[str, ...]:
    return tuple(other.item.id for other in others if (other.item.line or 0) < (draft.item.line or 0))
