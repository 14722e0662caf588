"""Reads and writes the mark of a plan item, which holds the item's name and settings in braces.

An example is ``{#docs after=parser priority=1 label=web files=docs/,README.md}``.
"""

import json
import re
from typing import NamedTuple

from cluster.agents.plans.markdown import CODE_SPAN_PATTERN
from cluster.agents.policy.plans.model import PlanItem
from cluster.common.text import to_short_line
from swoosh.state import PRIORITY_LOWEST, PRIORITY_NORMAL
from swoosh.task_ids import derive_task_id

PRIORITY_BY_SPELLING = {
    **{spelling: number for number in range(PRIORITY_LOWEST + 1) for spelling in (f"{number}", f"p{number}")},
    **dict.fromkeys(("critical", "urgent", "highest"), 0),
    **{"high": 1, "medium": 2, "normal": 2, "low": 3, "lowest": 4},
}
"""Maps each way in which people and other tools write a priority, such as "high" or "p1", to its priority number."""
_CANONICAL_MARK_KEYS = {
    "after": "after",
    "priority": "priority",
    "label": "label",
    "labels": "label",
    "file": "files",
    "files": "files",
    "acceptance": "acceptance",
}
_KEY_PATTERN = rf"(?i:{'|'.join(_CANONICAL_MARK_KEYS)})\s*="
_QUOTED_VALUE_PATTERN = r'"(?:[^"\\\n]|\\.)*"'
_VALUE_PATTERN = rf"(?>{_QUOTED_VALUE_PATTERN}|[^\s,{{}}]+)"
_SETTING_PATTERN = re.compile(
    rf"(?P<key>{_KEY_PATTERN})\s*(?P<values>{_VALUE_PATTERN}(?>(?:\s*,[\s,]*+(?!{_KEY_PATTERN}){_VALUE_PATTERN})*))[\s,]*+"
)
_NON_CAPTURING_SETTING_PATTERN = re.sub(r"\?P<\w+>", "?:", _SETTING_PATTERN.pattern)
_MARK_PATTERN = (
    rf"\{{(?:#(?P<name>[^\s{{}}]++)\s*+|(?={_KEY_PATTERN}))(?P<settings>(?:{_NON_CAPTURING_SETTING_PATTERN})*)\}}"
)
_MALFORMED_MARK_PATTERN = rf"\{{(?:\s*+#|{_KEY_PATTERN}|\w++=)(?:[^{{}}`]*+\}}|[^\s{{}}`]*+)"
_CODE_OR_MARK_PATTERN = re.compile(
    rf"{CODE_SPAN_PATTERN}|(?<!\\)(?:(?P<mark>{_MARK_PATTERN})|(?P<broken>{_MALFORMED_MARK_PATTERN}))"
)
_LINE_END_MARK_PATTERN = re.compile(rf"(?<!\\){_MARK_PATTERN}(?=[ \t]*+$)", re.MULTILINE)
_UNQUOTED_VALUE_PATTERN = re.compile(r"[\w./*@+:-]+")
_EXAMPLE_MARK = "{#name after=first,second priority=1 label=web files=src/app.py}"


class ItemMark(NamedTuple):
    """Holds the settings of an item's ``{#name ...}`` mark. ``name`` and ``priority`` are None if the mark omits
    them.
    """

    name: str | None = None
    after: tuple[str, ...] = ()
    priority: int | None = None
    labels: tuple[str, ...] = ()
    files: tuple[str, ...] = ()
    acceptance: str = ""


def split_off_item_mark(paragraph: str) -> tuple[str, ItemMark, list[str]]:
    """Split the ``{#name ...}`` mark off a plan item's paragraph.

    Return the paragraph without the mark, the parsed mark, and warnings about remaining text that looks like a mark.
    Use the first mark that ends a line, or else the first mark outside of code.

    Raises:
        ValueError: A line ends with a malformed mark, or with a second mark.
    """
    if "{" not in paragraph:
        return paragraph, ItemMark(), []
    found = _LINE_END_MARK_PATTERN.search(paragraph) or next(
        (each for each in _CODE_OR_MARK_PATTERN.finditer(paragraph) if each["mark"]), None
    )
    mark = _parse_mark(found["name"], found["settings"]) if found else ItemMark()
    if found:
        before, after = paragraph[: found.start()].rstrip(" \t"), paragraph[found.end() :]
        paragraph = f"{before}{' ' if after[:1].isalnum() else ''}{after}".strip() or paragraph
    warnings = []
    for other in _CODE_OR_MARK_PATTERN.finditer(paragraph):
        if other["code"] or other[0] == paragraph:
            continue
        shown = to_short_line(other[0], 80)
        advice = f"write one mark, such as {_EXAMPLE_MARK}, or put text that is no mark into `backticks`"
        if re.match(r"\{#\S", other[0]) and paragraph[other.end() : other.end() + 1] in ("", "\n"):
            raise ValueError(f"the mark {shown} cannot be read; {advice}")
        warnings.append(f"{shown} is read as text; {advice}")
    return paragraph, mark, warnings


def _parse_mark(name: str | None, settings: str) -> ItemMark:
    values: dict[str, list[str]] = {key: [] for key in _CANONICAL_MARK_KEYS.values()}
    for setting in _SETTING_PATTERN.finditer(settings):
        key = _CANONICAL_MARK_KEYS[setting["key"].rstrip("=").strip().lower()]
        values[key] += map(_unquote_value, re.findall(_VALUE_PATTERN, setting["values"]))
    priority = ",".join(values["priority"])
    if priority and priority.lower() not in PRIORITY_BY_SPELLING:
        raise ValueError(f"the priority {priority[:20]!r} cannot be read; write 0 (most urgent) to {PRIORITY_LOWEST}")
    after, labels, files = (tuple(dict.fromkeys(filter(None, values[key]))) for key in ("after", "label", "files"))
    if len(values["acceptance"]) > 1:
        raise ValueError('an item has one acceptance command; write it in quotes, as in acceptance="make a && make b"')
    command = "".join(values["acceptance"]).strip()
    return ItemMark(
        name, tuple(map(derive_task_id, after)), PRIORITY_BY_SPELLING.get(priority.lower()), labels, files, command
    )


def _unquote_value(value: str) -> str:
    if not re.fullmatch(_QUOTED_VALUE_PATTERN, value):
        return value
    try:
        return str(json.loads(value)).encode(errors="replace").decode()
    except ValueError:
        return value[1:-1]


def format_item_mark(item: PlanItem) -> str:
    """Format the ``{#name ...}`` mark that states a plan item's id, dependencies, priority, labels, files and
    acceptance command.
    """
    priority = () if item.priority == PRIORITY_NORMAL else (str(item.priority),)
    settings = {"after": item.after, "priority": priority, "label": item.labels, "files": item.files}
    settings["acceptance"] = (item.acceptance,) if item.acceptance else ()
    words = [f"{key}={','.join(map(_quote_value, values))}" for key, values in settings.items() if values]
    return f"{{{' '.join([f'#{item.id}', *words])}}}"


def _quote_value(value: str) -> str:
    """Quote a value as a JSON string if necessary, and escape characters that would begin a comment, a code span or
    a mark.
    """
    if _UNQUOTED_VALUE_PATTERN.fullmatch(value):
        return value
    return re.sub(r"[<`{\xa0]", lambda found: f"\\u{ord(found[0]):04x}", json.dumps(value, ensure_ascii=False))
