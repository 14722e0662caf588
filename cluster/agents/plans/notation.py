"""Reads and writes checklists in SWOOSH's own notation. Spec Kit's and Kiro's lists build on it.

    - [ ] Write the parser {#parser}        the item ``parser``
      It reads one file at a time.          its text
    - [ ] Describe it {#docs after=parser}  comes after it
    - [ ] Measure it on a real corpus       the item ``measure-it-on-a-real-corpus``
    - [x] Choose a grammar                  done

An id comes from the mark or the title, never from the position or a heading. So items can be moved, added and ticked
off without renaming the others, which would have their work done twice. Titles that suggest the same id get a hash.
"""

import re
from collections import Counter
from collections.abc import Iterable, Mapping
from itertools import groupby
from typing import NamedTuple

from cluster.agents.plans import first_notation
from cluster.agents.plans.markdown import (
    Checkbox,
    MarkdownDocument,
    MarkdownHeading,
    normalize_plan_text,
    split_wrapped_title,
)
from cluster.agents.plans.marks import format_item_mark, split_off_item_mark
from cluster.agents.plans.ordering import PlanItemDraft, build_ordered_plan, order_groups_sequentially
from cluster.agents.policy.plans.distinct_ids import separate_items
from cluster.agents.policy.plans.model import Plan, PlanError, PlanFormat, PlanItem, PlanItemState, PlanParserNote
from cluster.common.text import to_short_line
from swoosh import limits
from swoosh.state import PRIORITY_NORMAL
from swoosh.task_ids import derive_spare_task_id, derive_task_id

CHECKBOX_STATES = {**dict.fromkeys(" \t", PlanItemState.OPEN), **dict.fromkeys("xX✓✔✅", PlanItemState.DONE)}
"""This maps the symbol in a checkbox to the item's state."""
_PHASE_HEADING_PATTERN = re.compile(r"\W*(?:Phase|Fase)\s+(?:\d|[A-Z]\b)", re.IGNORECASE)
_ANY_MARK_PATTERN = re.compile(r" ?\{(?:#|\w+=)[^{}`]*\}(?!`)")
_PROSE_DEPENDENCY_PATTERN = re.compile(r"\((?:depends on|blocked by|after:)[^()]*\)", re.IGNORECASE)
_STRIKETHROUGH_PATTERN = re.compile(r"~~[^~]+~~\s*(?:\(.*\))?")
_FENCED_MARKDOWN_PATTERN = re.compile(r"(?P<fence>`{3,}+)markdown\n(?P<text>(?:(?!(?P=fence)).*\n)*)(?P=fence)")
_TITLE_ESCAPE_PATTERN = re.compile(r"(?<=<)\\(\\*!--)|\\(\{)|\A\\(\\*~~)")


class ParsedCheckboxItem(NamedTuple):
    """Holds the plan item parsed from a checkbox, and whether a ``{#name}`` mark names the item explicitly."""

    item: PlanItem
    is_named: bool


def read_checklist(document: MarkdownDocument) -> Plan:
    """Read a checklist as a plan.

    A parent comes after its nested items, and phases under headings such as "Phase 2" come one after the other.
    """
    notes = list(document.find_malformed_checkboxes())
    parsed = [parse_checkbox_item(document, box, box.children, notes).item for box in document.checkboxes]
    items = dict(zip(document.checkboxes, separate_items(parsed), strict=True))
    uses = Counter(item.id for item in items.values())
    boxes = [box for box, item in items.items() if item.is_open or uses[item.id] == 1]
    drafts = {box: PlanItemDraft(item) for box, item in items.items()}
    for box in boxes:
        item = items[box]
        if box.parent and (items[box.parent].is_open or uses[items[box.parent].id] == 1):
            drafts[box].parent = items[box.parent].id
        if item.is_open and not item.after and (words := _PROSE_DEPENDENCY_PATTERN.search(item.title)):
            text = f"{to_short_line(words[0], 80)} is read as text; write a dependency as {{#name after=other}}"
            notes.append(PlanParserNote(item.file, item.line, text))
    phases = [list(group) for phase, group in groupby(boxes, find_phase_heading) if phase]
    if len(phases) > 1:
        order_groups_sequentially([drafts[box] for box in phase] for phase in phases)
        notes.append(PlanParserNote(document.name, phases[1][0].line, "each phase waits for the phase before it"))
        later = [box for box in boxes if box.line > phases[0][0].line and items[box].is_open and not items[box].after]
        for box in [box for box in later if not find_phase_heading(box)][:1]:
            text = "items outside of the phases, such as this one, can begin at once; to delay them, give them a phase"
            notes.append(PlanParserNote(document.name, box.line, text))
    return build_ordered_plan(document.name, PlanFormat.CHECKLIST, list(drafts.values()), notes)


def parse_checkbox_item(
    document: MarkdownDocument,
    box: Checkbox,
    parts: Iterable[Checkbox],
    notes: list[PlanParserNote],
    states: Mapping[str, PlanItemState] = CHECKBOX_STATES,
    *,
    may_wrap: bool = False,
) -> ParsedCheckboxItem:
    """Parse a checkbox into a plan item.

    The first line becomes the title. With ``may_wrap``, the title also includes the lines that continue its sentence.
    Everything nested in the checkbox becomes the item's text, except for the checkboxes in ``parts``.

    Raise ``PlanError`` if the item is open and its mark cannot be read.
    """
    state = states.get(box.symbol, PlanItemState.CANCELLED)
    former_name = first_notation.parse_name_and_title(box)[0]
    try:
        paragraph, mark, doubts = split_off_item_mark(box.paragraph)
    except ValueError as error:
        if state is PlanItemState.OPEN:
            raise PlanError(document.name, box.line, str(error)) from None
        return ParsedCheckboxItem(
            PlanItem(derive_task_id(former_name), former_name, state=state, file=document.name, line=box.line), False
        )
    title, rest = split_wrapped_title(paragraph) if may_wrap else paragraph.partition("\n")[::2]
    name = mark.name or title.strip()
    item_id = derive_task_id(name)
    if box.symbol not in states:
        doubts = [f"{item_id} is left out, because {f'[{box.symbol}]'!r} is neither open, [ ], nor done, [x]"]
    elif state is PlanItemState.OPEN and _STRIKETHROUGH_PATTERN.fullmatch(title.strip()):
        state = PlanItemState.CANCELLED
        doubts = [f"{item_id} is left out, because it is struck through"]
    if state is not PlanItemState.DONE:
        notes += (PlanParserNote(document.name, box.line, doubt) for doubt in doubts)
    own = "\n".join([*map(str.strip, rest.split("\n")), document.extract_item_body(box, parts)]).strip("\n")
    fenced = _FENCED_MARKDOWN_PATTERN.fullmatch(own)
    phase = find_phase_heading(box)
    titles = (*(heading.title for heading in box.headings), *box.above)
    above = [_ANY_MARK_PATTERN.sub("", each.partition("\n")[0]).strip() for each in titles]
    context = [f"This is part of: {' / '.join(above)}"] if above else []
    former_id = item_id if former_name == name else derive_task_id(former_name)
    title = _TITLE_ESCAPE_PATTERN.sub(r"\1\2\3", title.strip())
    item = PlanItem(
        item_id,
        title,
        "\n\n".join(filter(None, [*context, fenced["text"][:-1] if fenced else own])),
        mark.after,
        PRIORITY_NORMAL if mark.priority is None else mark.priority,
        mark.labels,
        mark.files,
        truncate_phase_name(phase.title) if phase else "",
        state,
        document.name,
        box.line,
        None if former_id == item_id else former_id,
        mark.acceptance,
        None if mark.name else derive_spare_task_id(item_id, title),
    )
    return ParsedCheckboxItem(item, mark.name is not None)


def find_phase_heading(box: Checkbox) -> MarkdownHeading | None:
    """Return the innermost heading above an item that begins like "Phase 2", or None."""
    return next((heading for heading in reversed(box.headings) if _PHASE_HEADING_PATTERN.match(heading.title)), None)


def truncate_phase_name(text: str) -> str:
    """Truncate ``text`` to the length that the task board allows for the name of a plan's phase."""
    return to_short_line(text, limits.NAME_CHARS_MAX - 1)


def format_checklist(items: Iterable[PlanItem]) -> str:
    """Format ``items`` as a Markdown checklist.

    Parsing the checklist gives the same items again, except for white space in titles and at the ends of lines.
    """
    return "\n".join(map(_format_checklist_item, items))


def _format_checklist_item(item: PlanItem) -> str:
    """Format a plan item as an entry of a Markdown checklist.

    Put the item's text into a code block if the parser would otherwise misread the text, for example because it
    contains checkboxes.
    """
    title = re.sub(r"(?<=<)(?=\\*!--)|(?=\{)|\A(?=\\*~~)", r"\\", " ".join(item.title.split()))
    line = f"- [{' ' if item.is_open else 'x'}] {title} {format_item_mark(item)}\n"
    text = normalize_plan_text(item.text).strip("\n")
    if not text.strip():
        return line
    plain = f"{line}\n{_indent_lines(text)}"
    trial = MarkdownDocument(f"{plain}\n{line}", "")  # with a next item, which the text must not swallow
    is_one_item = [box.line for box in trial.checkboxes] == [1, len(trial.lines) - 1]
    if is_one_item and not any(trial.find_malformed_checkboxes()):
        read = parse_checkbox_item(trial, trial.checkboxes[0], (), []).item
        if read.text == text:
            return plain
    fence = "`" * max([3, *(len(ticks) + 1 for ticks in re.findall("`+", text))])
    return f"{line}\n" + _indent_lines(f"{fence}markdown\n{text}\n{fence}")


def _indent_lines(text: str) -> str:
    return "".join(f"  {line}\n" if line else "\n" for line in text.split("\n"))
