"""Reads the plan of a Design Brief, with one task for each open item of its checklists.

This module has no side effects.
"""

import re
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from cluster.agents.plans import first_notation
from cluster.agents.plans.markdown import Checkbox, MarkdownDocument
from cluster.common.text import to_short_line
from swoosh import limits
from swoosh.hashing import digest
from swoosh.task_ids import derive_distinct_task_id, normalize_wording, slugify

_NON_TASK_SUBJECT = (
    r"(?:(?:\w+ )?acceptance criteria|(?:review (?:&|and) )?acceptance(?: checklist| scenarios)?|success criteria"
    r"|definition of done|execution status|constraints|(?:open |unresolved )?questions|sign[- ]?offs?"
    r"|non[- ]?goals?|out of scope)"
)
_NON_TASK_HEADING_PATTERN = re.compile(
    rf"[\W\d_]*{_NON_TASK_SUBJECT}(?:\s*(?:[&/,]|and )\s*(?:{_NON_TASK_SUBJECT}|assumptions|risks))*"
    r"(?:[\s*_]*\([^()]*\))?[\W_]*",
    re.IGNORECASE,
)
"""Matches a heading that says nothing else. "Database constraints" or "Constraints and indexes" may well list work."""
_TASK_HEADING_PATTERN = re.compile(r"\b(?:tasks?|to[- ]?dos?)\b", re.IGNORECASE)
_ISSUE_TASK_HEADING_PATTERN = re.compile(
    r"[\W\d_]*(?:(?:implementation|open|remaining) )?"
    r"(?:(?:sub-?)?tasks?(?: ?list)?|to[- ]?dos?(?: list)?|(?:work|action) items)[\W_]*",
    re.IGNORECASE,
)
"""Matches a heading that says nothing else, since a form may ask "Which tasks are affected?"."""
_FORM_HEADING_LEVEL = 3
_BOLD_LABEL_PATTERN = re.compile(r"(?:[-+*] +|\d+\. +)?(?:\*{2,3}|_{2,3}|<(?:b|strong|h\d)>)([^*_<]+)")
_LABEL_PATTERN = re.compile(r"\**[\w &-]+[*:]*")
_DECLARATION_PATTERN = re.compile(
    r"[\W_]*(?:yes\W+)?I(?:\W(?:ve|m|d)| have| am| would(?: be)?)? "
    r"(?:agree|confirm|understand|searched|checked|read|willing|interested in|like to (?:work|contribute|submit))\b",
    re.IGNORECASE,
)
"""Matches what issue forms ask their authors to tick, such as "I have searched the existing issues"."""
_ISSUE_FORM_SUBJECT_PATTERN = re.compile(
    r"\b(?:issues?|code of conduct|contribut\w+|guidelines|documentation|docs|pull request|PR|patch|this)\b",
    re.IGNORECASE,
)
"""Tells such a declaration from a user story like "I confirm my order with one click"."""
_TASK_MARK_PATTERN = re.compile(r"\{(?:#|\w+=)[^{}]*\}\s*$", re.MULTILINE)


class Plan(NamedTuple):
    """Holds the tasks of a Design Brief as {name: title}, and the hash of that mapping."""

    tasks: dict[str, str]
    plan_hash: str


class InvalidBriefPlan(Exception):
    """The brief has no valid plan. The error message gives the reason."""


def _is_declaration(box: Checkbox) -> bool:
    if not _DECLARATION_PATTERN.match(box.paragraph):
        return False
    return box.symbol in "xX" or bool(_ISSUE_FORM_SUBJECT_PATTERN.search(box.paragraph))


def _explain_why_no_task(box: Checkbox) -> str | None:
    """Say why a brief's checkbox is a criterion, constraint, non-goal, question or sign-off, if it certainly is one.

    The headings above it decide, as does a label before its list such as "**Constraints:**". A declaration of the
    author is a sign-off wherever it stands. Only tasks have a mark in braces, such as ``{#name}``.
    """
    if _TASK_MARK_PATTERN.search(box.paragraph):
        return None
    if _is_declaration(box):
        return "a declaration of the author"
    titles = [each.title for each in box.headings]
    if _LABEL_PATTERN.fullmatch(box.lead_in):
        titles.append(box.lead_in)
    for title in reversed(titles):
        if _NON_TASK_HEADING_PATTERN.fullmatch(title):
            return f'under "{to_short_line(title.strip("*:"))}"'
        if _TASK_HEADING_PATTERN.search(title):
            break
    return None


def _find_form_options(document: MarkdownDocument, boxes: list[Checkbox]) -> dict[Checkbox, str]:
    """Map those ``boxes`` of an issue that may be options of a form to the heading or bold label above them.

    Some forms have a field "Tasks". So a heading of the level that forms use is not clear beside other options.
    """
    lines = enumerate(document.lines, 1)
    labels = [(number, found[1]) for number, line in lines if (found := _BOLD_LABEL_PATTERN.match(line))]
    options = {}
    fields = {}
    for box in boxes:
        first = box.headings[-1].line if box.headings else 0
        titles = [each.title for each in box.headings]
        titles += [text for number, text in labels if first < number < box.line][-1:]
        if not titles or _TASK_MARK_PATTERN.search(box.paragraph):
            continue
        if not any(map(_ISSUE_TASK_HEADING_PATTERN.fullmatch, titles)):
            options[box] = titles[-1]
        if box.headings and box.headings[-1].level == _FORM_HEADING_LEVEL:
            fields[box] = titles[-1]
    return options | fields if options.keys() & fields.keys() else options


def _find_items_beside_declarations(boxes: Sequence[Checkbox]) -> list[Checkbox]:
    """Find the items of lists that have a declaration of the author, and no heading. Templates begin with those."""
    unheaded = [box for box in boxes if not box.headings and not _TASK_MARK_PATTERN.search(box.paragraph)]
    lead_ins = {box.lead_in for box in unheaded if _is_declaration(box)}
    return [box for box in unheaded if box.lead_in in lead_ins]


def _explain_checkboxes(document: MarkdownDocument, *, is_issue: bool) -> dict[Checkbox, str | None]:
    """Map each checkbox to the reason why it is no task, if there is one."""
    reasons = {box: _explain_why_no_task(box) for box in document.checkboxes}
    if is_issue:
        for box, title in _find_form_options(document, [box for box in reasons if not reasons[box]]).items():
            reasons[box] = f'may be an option under "{to_short_line(title.strip("*:"))}"'
        for box in _find_items_beside_declarations(document.checkboxes):
            reasons[box] = reasons[box] or "in one list with a declaration of the author"
    return reasons


def parse_brief_plan(markdown: str) -> Plan:
    """Read the plan from a brief. Raise ``InvalidBriefPlan`` as `build_plan_from_checkboxes` does."""
    return build_plan_from_checkboxes(MarkdownDocument(markdown, "the brief").checkboxes)


def build_plan_from_checkboxes(boxes: Iterable[Checkbox]) -> Plan:
    """Build the plan that has a task for each open checkbox. The order of the tasks does not matter.

    Raises:
        InvalidBriefPlan: No item is open, two have the same name, one is too long or has a broken mark, or there are
            too many.
    """
    tasks: dict[str, str] = {}
    wordings: dict[str, str] = {}
    for box in filter(first_notation.is_checkbox_open, boxes):
        written, title = first_notation.parse_name_and_title(box)
        name = slugify(written)
        if wordings.setdefault(name, normalize_wording(written)) != normalize_wording(written):
            name = derive_distinct_task_id(name, normalize_wording(written))
        if mark := first_notation.find_malformed_name_mark(box):
            raise InvalidBriefPlan(
                f"the item {title[:80]!r} has the mark {mark[:80]}, which cannot be read; write one, such as "
                "{#name after=first,second}, or put text that is no mark into `backticks`"
            )
        if name in tasks:
            raise InvalidBriefPlan(
                f"two open items are called {name}: {tasks[name]!r} and {title!r}; mark one with {{#name}}"
            )
        if len(title) > limits.TEXT_CHARS_MAX:
            longest = limits.TEXT_CHARS_MAX
            raise InvalidBriefPlan(
                f"the item {name} has {len(title)} characters; write at most {longest} in its paragraph"
            )
        tasks[name] = title
    if not tasks:
        raise InvalidBriefPlan("the brief has no open item: a line like `- [ ] Do this`")
    if len(tasks) > limits.TASKS_MAX:
        raise InvalidBriefPlan(f"the brief has {len(tasks)} open items; a plan has at most {limits.TASKS_MAX}")
    return Plan(tasks, digest("plan", tasks))


def list_task_checkboxes(document: MarkdownDocument, *, is_issue: bool = False) -> list[Checkbox]:
    """List the checkboxes of a brief that are tasks. Nested ones stay together, since they depend on each other."""

    def find_outermost(box: Checkbox) -> Checkbox:
        return find_outermost(box.parent) if box.parent else box

    with_task = {
        find_outermost(box) for box, why in _explain_checkboxes(document, is_issue=is_issue).items() if not why
    }
    return [box for box in document.checkboxes if find_outermost(box) in with_task]


def describe_other_checkboxes(document: MarkdownDocument, *, is_issue: bool = False) -> list[str]:
    """Name each checkbox of a brief that is no task, with the reason. Whoever reads a brief must show these."""
    tasks = set(list_task_checkboxes(document, is_issue=is_issue))
    reasons = _explain_checkboxes(document, is_issue=is_issue)
    others = (box for box in document.checkboxes if box not in tasks)
    return [f"{to_short_line(box.paragraph)} ({reasons[box]})" for box in others]
