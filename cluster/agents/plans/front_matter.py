"""Reads the YAML between two lines of ``---`` at the top of a Markdown file.

All values stay text, since YAML's own types would turn the id 1.10 into 1.1, and the title "No" into false.
"""

from __future__ import annotations

import re
from typing import Any

import yaml

from cluster.agents.plans.records import Record
from cluster.agents.policy.plans.model import PlanError

_OPENING = re.compile(r"\s*+---[ \t]*\n(?=(?:[ \t]*(?:#.*)?\n)*[ \t]*+[\w\"' -]+:)")
_CLOSING = re.compile(r"^(?:---|\.\.\.)[ \t]*$", re.MULTILINE)
_PEOPLE = re.compile(r"^(?:assignee|reporter):.*(?:\n[ \t]*- .*)*", re.MULTILINE)
"""Backlog.md accepts ``assignee: @ada``, which is no YAML."""
_CHARS_MAX = 10_000
"""libyaml ends the process if lists are nested some ten times as deep."""


def keys_of(text: str) -> set[str]:
    """The keys of a text's front matter, also if that is no valid YAML or has no end."""
    opening = _OPENING.match(text)
    if opening is None:
        return set()
    header = _CLOSING.split(text[opening.end() :], maxsplit=1)[0]
    return {key.lower() for key in re.findall(r"^[ \t]*[\"']?(\w+)[\"']?[ \t]*:", header, re.MULTILINE)}


def split_front_matter(text: str, file: str) -> tuple[Record, str]:
    """The fields of the front matter, none if there is none, and the text after it.

    Raises:
        PlanError: it has no end, is too long, is no valid YAML, or has a key twice.
    """
    opening = _OPENING.match(text)
    if opening is None:
        return Record({}, file, 1), text
    line, closing = opening[0].count("\n"), _CLOSING.search(text, opening.end())
    if closing is None:
        raise PlanError(file, line, "the front matter has no end; close it with a line of ---")
    header = _PEOPLE.sub(lambda found: "\n" * found[0].count("\n"), text[opening.end() : closing.start()])
    if len(header) > _CHARS_MAX:
        raise PlanError(file, line, f"the front matter has more than {_CHARS_MAX:,} characters; move its text below it")
    fields: dict[str, Any] = {}
    for key, value in _pairs(header, file, line + 1):
        name = str(key.value).lower().replace("-", "_") if isinstance(key, yaml.ScalarNode) else "?"
        if name in fields:
            raise PlanError(file, line + 1 + key.start_mark.line, f"the field {name[:40]!r} is there twice; remove one")
        fields[name] = [*map(_scalar, value.value)] if isinstance(value, yaml.SequenceNode) else _scalar(value)
    return Record(fields, file, line), text[closing.end() :]


def _pairs(header: str, file: str, line: int) -> list[tuple[yaml.Node, yaml.Node]]:
    try:
        top = yaml.compose(header, yaml.CBaseLoader)
    except yaml.MarkedYAMLError as error:
        mark = error.context_mark if "quoted" in str(error.context) else error.problem_mark
        cause = f"the front matter is not valid YAML: {error.problem}; indent with spaces, and quote text with a colon"
        raise PlanError(file, line + (mark.line if mark else 0), cause) from None
    except yaml.YAMLError:
        raise PlanError(file, line, "the front matter has a control character; remove it") from None
    return top.value if isinstance(top, yaml.MappingNode) else []


def _scalar(node: yaml.Node) -> object:
    """The text of a node, or None for YAML's null. Other nodes stay as they are, and a record refuses them as text."""
    if not isinstance(node, yaml.ScalarNode):
        return node
    return None if not node.style and node.value in ("", "~", "null") else node.value
