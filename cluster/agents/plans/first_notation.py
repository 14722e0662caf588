"""The rules by which the first releases named the items of every Markdown file. They must not change.

Boards have tasks with these names, and the workers of a council must get the same plan from a Design Brief whatever
their release. A mark counts only at the end of a line, and a title is the whole first paragraph.
"""

from __future__ import annotations

import re

from cluster.agents.plans.markdown import Checkbox

_NAME = r"[^\s,{}]+"
_MARK = re.compile(
    rf"(?<=\S)\s*\{{#(?P<name>[^\s{{}}]+)(?:\s+after={_NAME}(?:\s*,[\s,]*{_NAME})*[\s,]*)?\}}$", re.MULTILINE
)
_LIKE_A_MARK = re.compile(r"(?<=\S)\s*\{#(?:[^{}`]*\}|[^\s{}`]+)$", re.MULTILINE)
_TICKED = re.compile(r"\A\[[xX]\]\s+")


def is_open(box: Checkbox) -> bool:
    return box.symbol in " \t" and not box.starred


def name_and_title(box: Checkbox) -> tuple[str, str]:
    paragraph = _TICKED.sub("", box.paragraph)
    mark = _MARK.search(paragraph)
    lines = [line.strip() for line in _MARK.sub("", paragraph, count=1).split("\n")]
    return mark["name"] if mark else lines[0], " ".join(lines)


def broken_mark(box: Checkbox) -> str | None:
    """What looks like a mark at the end of a line, but cannot be read or is a second one."""
    found = _LIKE_A_MARK.search(_MARK.sub(".", box.paragraph, count=1))
    return found[0].strip() if found else None
