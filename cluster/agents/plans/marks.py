"""Reads and writes the mark of an item, such as ``{#docs after=parser priority=1 label=web files=docs/,README.md}``."""

from __future__ import annotations

import json
import re
from typing import NamedTuple

from cluster.agents.plans.markdown import CODE
from cluster.agents.policy.plans.model import PlanItem
from cluster.agents.policy.text import short_line
from swoosh.state import PRIORITY_LOWEST, PRIORITY_NORMAL
from swoosh.task_ids import task_id

PRIORITIES = {
    **{spelling: number for number in range(PRIORITY_LOWEST + 1) for spelling in (f"{number}", f"p{number}")},
    **dict.fromkeys(("critical", "urgent", "highest"), 0),
    **{"high": 1, "medium": 2, "normal": 2, "low": 3, "lowest": 4},
}
"""How people and other tools write priorities."""
_KEYS = {
    "after": "after",
    "priority": "priority",
    "label": "label",
    "labels": "label",
    "file": "files",
    "files": "files",
    "acceptance": "acceptance",
}
_KEY = rf"(?i:{'|'.join(_KEYS)})\s*="
_QUOTED = r'"(?:[^"\\\n]|\\.)*"'
_VALUE = rf"(?>{_QUOTED}|[^\s,{{}}]+)"
_SETTING = re.compile(rf"(?P<key>{_KEY})\s*(?P<values>{_VALUE}(?>(?:\s*,[\s,]*+(?!{_KEY}){_VALUE})*))[\s,]*+")
_SETTINGS = re.sub(r"\?P<\w+>", "?:", _SETTING.pattern)
_MARK = rf"\{{(?:#(?P<name>[^\s{{}}]++)\s*+|(?={_KEY}))(?P<settings>(?:{_SETTINGS})*)\}}"
_LIKE_A_MARK = rf"\{{(?:\s*+#|{_KEY})(?:[^{{}}`]*+\}}|[^\s{{}}`]*+)"
_BRACES = re.compile(rf"{CODE}|(?<!\\)(?:(?P<mark>{_MARK})|(?P<broken>{_LIKE_A_MARK}))")
_LAST_MARK = re.compile(rf"(?<!\\){_MARK}(?=[ \t]*+$)", re.MULTILINE)
_PLAIN_VALUE = re.compile(r"[\w./*@+:-]+")
_EXAMPLE = "{#name after=first,second priority=1 label=web files=src/app.py}"


class Mark(NamedTuple):
    """What a mark says. ``name`` and ``priority`` are None if it leaves them out."""

    name: str | None = None
    after: tuple[str, ...] = ()
    priority: int | None = None
    labels: tuple[str, ...] = ()
    files: tuple[str, ...] = ()
    acceptance: str = ""


def split_mark(paragraph: str) -> tuple[str, Mark, list[str]]:
    """A paragraph without its mark, the mark, and sentences on what looks like a mark but stays in the text.

    The mark is the first one that ends a line, or else the first one outside of code.

    Raises:
        ValueError: a line ends with a mark that cannot be read, or with a second one.
    """
    if "{" not in paragraph:
        return paragraph, Mark(), []
    found = _LAST_MARK.search(paragraph) or next((each for each in _BRACES.finditer(paragraph) if each["mark"]), None)
    mark = _mark(found["name"], found["settings"]) if found else Mark()
    if found:
        before, after = paragraph[: found.start()].rstrip(" \t"), paragraph[found.end() :]
        paragraph = f"{before}{' ' if after[:1].isalnum() else ''}{after}".strip() or paragraph
    doubts = []
    for other in _BRACES.finditer(paragraph):
        if other["code"] or other[0] == paragraph:
            continue
        shown = short_line(other[0], 80)
        advice = f"write one mark, such as {_EXAMPLE}, or put text that is no mark into `backticks`"
        if re.match(r"\{#\S", other[0]) and paragraph[other.end() : other.end() + 1] in ("", "\n"):
            raise ValueError(f"the mark {shown} cannot be read; {advice}")
        doubts.append(f"{shown} is read as text; {advice}")
    return paragraph, mark, doubts


def _mark(name: str | None, settings: str) -> Mark:
    values: dict[str, list[str]] = {key: [] for key in _KEYS.values()}
    for setting in _SETTING.finditer(settings):
        key = _KEYS[setting["key"].rstrip("=").strip().lower()]
        values[key] += map(_unquoted, re.findall(_VALUE, setting["values"]))
    priority = ",".join(values["priority"])
    if priority and priority.lower() not in PRIORITIES:
        raise ValueError(f"the priority {priority[:20]!r} cannot be read; write 0 (most urgent) to {PRIORITY_LOWEST}")
    after, labels, files = (tuple(dict.fromkeys(filter(None, values[key]))) for key in ("after", "label", "files"))
    if len(values["acceptance"]) > 1:
        raise ValueError('an item has one acceptance command; write it in quotes, as in acceptance="make a && make b"')
    command = "".join(values["acceptance"]).strip()
    return Mark(name, tuple(map(task_id, after)), PRIORITIES.get(priority.lower()), labels, files, command)


def _unquoted(value: str) -> str:
    if not re.fullmatch(_QUOTED, value):
        return value
    try:
        return str(json.loads(value)).encode(errors="replace").decode()
    except ValueError:
        return value[1:-1]


def write_mark(item: PlanItem) -> str:
    """The mark that gives an item its id, dependencies, priority, labels, files and acceptance command."""
    priority = () if item.priority == PRIORITY_NORMAL else (str(item.priority),)
    settings = {"after": item.after, "priority": priority, "label": item.labels, "files": item.files}
    settings["acceptance"] = (item.acceptance,) if item.acceptance else ()
    words = [f"{key}={','.join(map(_quoted, values))}" for key, values in settings.items() if values]
    return f"{{{' '.join([f'#{item.id}', *words])}}}"


def _quoted(value: str) -> str:
    """A value in JSON's quotes if it needs any, with escapes for what would begin a comment, code or a mark."""
    if _PLAIN_VALUE.fullmatch(value):
        return value
    return re.sub(r"[<`{\xa0]", lambda found: f"\\u{ord(found[0]):04x}", json.dumps(value, ensure_ascii=False))
