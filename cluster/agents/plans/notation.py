"""Reads and writes checklists in SWOOSH's own notation. Spec Kit's and Kiro's lists build on it.

    - [ ] Write the parser {#parser}        the item ``parser``
      It reads one file at a time.          its text
    - [ ] Describe it {#docs after=parser}  comes after it
    - [ ] Measure it on a real corpus       the item ``measure-it-on-a-real-corpus``
    - [x] Choose a grammar                  done

An id comes from the mark or the title, never from the position or a heading. So items can be moved, added and ticked
off without renaming the others, which would have their work done twice.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Mapping
from itertools import groupby
from typing import NamedTuple

from cluster.agents.plans import first_notation
from cluster.agents.plans.markdown import Checkbox, Document, Heading, normalized, split_wrapped
from cluster.agents.plans.marks import split_mark, write_mark
from cluster.agents.plans.ordering import Draft, follow_in_groups, ordered_plan
from cluster.agents.policy.plans.model import ItemState, Note, Plan, PlanError, PlanFormat, PlanItem
from cluster.agents.policy.text import short_line
from swoosh import limits
from swoosh.state import PRIORITY_NORMAL
from swoosh.task_ids import task_id

STATES = {**dict.fromkeys(" \t", ItemState.OPEN), **dict.fromkeys("xX✓✔✅", ItemState.DONE)}
"""What the symbol in a checkbox means."""
_PHASE = re.compile(r"\W*(?:Phase|Fase)\s+(?:\d|[A-Z]\b)", re.IGNORECASE)
_ANY_MARK = re.compile(r" ?\{(?:#|\w+=)[^{}`]*\}(?!`)")
_DEPENDENCY_IN_WORDS = re.compile(r"\((?:depends on|blocked by|after:)[^()]*\)", re.IGNORECASE)
_STRUCK = re.compile(r"~~[^~]+~~\s*(?:\(.*\))?")
_FENCED_TEXT = re.compile(r"(?P<fence>`{3,}+)markdown\n(?P<text>(?:(?!(?P=fence)).*\n)*)(?P=fence)")
_ESCAPED = re.compile(r"(?<=<)\\(\\*!--)|\\(\{)|\A\\(\\*~~)")


class Parsed(NamedTuple):
    """An item as its checkbox has it, and whether its mark names it."""

    item: PlanItem
    is_named: bool


def read_checklist(document: Document) -> Plan:
    """A parent comes after the items that are nested in it. Headings such as "Phase 2" come one after the other."""
    notes = list(document.missed_checkboxes())
    items = {box: read_item(document, box, box.children, notes).item for box in document.checkboxes}
    uses = Counter(item.id for item in items.values())
    boxes = [box for box, item in items.items() if item.is_open or uses[item.id] == 1]
    drafts = {box: Draft(item) for box, item in items.items()}
    for box in boxes:
        item = items[box]
        if box.parent and (items[box.parent].is_open or uses[items[box.parent].id] == 1):
            drafts[box].parent = items[box.parent].id
        if item.is_open and not item.after and (words := _DEPENDENCY_IN_WORDS.search(item.title)):
            text = f"{short_line(words[0], 80)} is read as text; write a dependency as {{#name after=other}}"
            notes.append(Note(item.file, item.line, text))
    phases = [list(group) for phase, group in groupby(boxes, phase_of) if phase]
    if len(phases) > 1:
        follow_in_groups([drafts[box] for box in phase] for phase in phases)
        notes.append(Note(document.name, phases[1][0].line, "each phase waits for the phase before it"))
        later = [box for box in boxes if box.line > phases[0][0].line and items[box].is_open and not items[box].after]
        for box in [box for box in later if not phase_of(box)][:1]:
            text = "items outside of the phases, such as this one, can begin at once; to delay them, give them a phase"
            notes.append(Note(document.name, box.line, text))
    return ordered_plan(document.name, PlanFormat.CHECKLIST, list(drafts.values()), notes)


def read_item(
    document: Document,
    box: Checkbox,
    parts: Iterable[Checkbox],
    notes: list[Note],
    states: Mapping[str, ItemState] = STATES,
    *,
    may_wrap: bool = False,
) -> Parsed:
    """The item of a checkbox, with all that is nested in it as its text, except for these ``parts``.

    Its title is its first line. With ``may_wrap``, the lines that continue that sentence belong to the title too.

    Raises:
        PlanError: the item is open and its mark cannot be read.
    """
    state = states.get(box.symbol, ItemState.CANCELLED)
    former_name = first_notation.name_and_title(box)[0]
    try:
        paragraph, mark, doubts = split_mark(box.paragraph)
    except ValueError as error:
        if state is ItemState.OPEN:
            raise PlanError(document.name, box.line, str(error)) from None
        return Parsed(
            PlanItem(task_id(former_name), former_name, state=state, file=document.name, line=box.line), False
        )
    title, rest = split_wrapped(paragraph) if may_wrap else paragraph.partition("\n")[::2]
    name = mark.name or title.strip()
    item_id = task_id(name)
    if box.symbol not in states:
        doubts = [f"{item_id} is left out, because {f'[{box.symbol}]'!r} is neither open, [ ], nor done, [x]"]
    elif state is ItemState.OPEN and _STRUCK.fullmatch(title.strip()):
        state, doubts = ItemState.CANCELLED, [f"{item_id} is left out, because it is struck through"]
    if state is not ItemState.DONE:
        notes += (Note(document.name, box.line, doubt) for doubt in doubts)
    own = "\n".join([*map(str.strip, rest.split("\n")), document.text_below(box, parts)]).strip("\n")
    fenced, phase = _FENCED_TEXT.fullmatch(own), phase_of(box)
    titles = (*(heading.title for heading in box.headings), *box.above)
    above = [_ANY_MARK.sub("", each.partition("\n")[0]).strip() for each in titles]
    context = [f"This is part of: {' / '.join(above)}"] if above else []
    former_id = item_id if former_name == name else task_id(former_name)
    item = PlanItem(
        item_id,
        _ESCAPED.sub(r"\1\2\3", title.strip()),
        "\n\n".join(filter(None, [*context, fenced["text"][:-1] if fenced else own])),
        mark.after,
        PRIORITY_NORMAL if mark.priority is None else mark.priority,
        mark.labels,
        mark.files,
        phase_name(phase.title) if phase else "",
        state,
        document.name,
        box.line,
        None if former_id == item_id else former_id,
        mark.acceptance,
    )
    return Parsed(item, mark.name is not None)


def phase_of(box: Checkbox) -> Heading | None:
    """The innermost heading above an item that begins like "Phase 2"."""
    return next((heading for heading in reversed(box.headings) if _PHASE.match(heading.title)), None)


def phase_name(text: str) -> str:
    """A text as the name of a phase on the board."""
    return short_line(text, limits.NAME_CHARS_MAX - 1)


def write_checklist(items: Iterable[PlanItem]) -> str:
    """A checklist that is read back as these items, except for white space in titles and at the ends of lines."""
    return "\n".join(map(_written, items))


def _written(item: PlanItem) -> str:
    """A text that would be read as something else, such as one with checkboxes, is put into a code block."""
    title = re.sub(r"(?<=<)(?=\\*!--)|(?=\{)|\A(?=\\*~~)", r"\\", " ".join(item.title.split()))
    line, text = f"- [{' ' if item.is_open else 'x'}] {title} {write_mark(item)}\n", normalized(item.text).strip("\n")
    if not text.strip():
        return line
    plain = f"{line}\n{_indented(text)}"
    trial = Document(f"{plain}\n{line}", "")  # with a next item, which the text must not swallow
    is_one_item = [box.line for box in trial.checkboxes] == [1, len(trial.lines) - 1]
    if is_one_item and not any(trial.missed_checkboxes()):
        read = read_item(trial, trial.checkboxes[0], (), []).item
        if read.text == text:
            return plain
    fence = "`" * max([3, *(len(ticks) + 1 for ticks in re.findall("`+", text))])
    return f"{line}\n" + _indented(f"{fence}markdown\n{text}\n{fence}")


def _indented(text: str) -> str:
    return "".join(f"  {line}\n" if line else "\n" for line in text.split("\n"))
