"""Keeps the rules by which SWOOSH's first releases named the checklist items of every Markdown file.

These rules must not change.

Existing boards have tasks with names from these rules, and the workers of a council must get the same plan from a
Design Brief regardless of their release. Under these rules, a mark such as ``{#name}`` counts only at the end of a
line, and an item's title is its whole first paragraph.
"""

import re

from cluster.agents.plans.markdown import Checkbox

_ITEM_NAME_PATTERN = r"[^\s,{}]+"
_MARK_PATTERN = re.compile(
    rf"(?<=\S)\s*\{{#(?P<name>[^\s{{}}]+)(?:\s+after={_ITEM_NAME_PATTERN}(?:\s*,[\s,]*{_ITEM_NAME_PATTERN})*[\s,]*)?\}}$",
    re.MULTILINE,
)
_MALFORMED_MARK_PATTERN = re.compile(r"(?<=\S)\s*\{#(?:[^{}`]*\}|[^\s{}`]+)$", re.MULTILINE)
_TICKED_BOX_PREFIX = re.compile(r"\A\[[xX]\]\s+")


def is_checkbox_open(box: Checkbox) -> bool:
    return box.symbol in " \t" and not box.starred


def parse_name_and_title(box: Checkbox) -> tuple[str, str]:
    paragraph = _TICKED_BOX_PREFIX.sub("", box.paragraph)
    mark = _MARK_PATTERN.search(paragraph)
    lines = [line.strip() for line in _MARK_PATTERN.sub("", paragraph, count=1).split("\n")]
    return mark["name"] if mark else lines[0], " ".join(lines)


def find_malformed_name_mark(box: Checkbox) -> str | None:
    """Return an invalid ``{#name}`` mark at the end of one of the item's lines, or None if there is none.

    A mark is invalid if it is malformed, or if it is the item's second mark.
    """
    found = _MALFORMED_MARK_PATTERN.search(_MARK_PATTERN.sub(".", box.paragraph, count=1))
    return found[0].strip() if found else None
