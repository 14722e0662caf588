"""Reads the YAML between two lines of ``---`` at the top of a Markdown file.

All values stay text, since YAML's own types would turn the id 1.10 into 1.1, and the title "No" into false.
"""

import re
from typing import Any

import yaml

from cluster.agents.plans.records import PlanRecord
from cluster.agents.policy.plans.model import PlanError

_OPENING_DELIMITER = re.compile(r"\s*+---[ \t]*\n(?=(?:[ \t]*(?:#.*)?\n)*[ \t]*+[\w\"' -]+:)")
_CLOSING_DELIMITER = re.compile(r"^(?:---|\.\.\.)[ \t]*$", re.MULTILINE)
_ASSIGNEE_OR_REPORTER_FIELD = re.compile(r"^(?:assignee|reporter):.*(?:\n[ \t]*- .*)*", re.MULTILINE)
"""Matches the front matter fields ``assignee`` and ``reporter``.

They are removed before parsing, because Backlog.md accepts ``assignee: @ada``, which is not valid YAML.
"""
_FRONT_MATTER_CHARS_MAX = 10_000
"""Limits the length of front matter, and so how deeply its lists can be nested.

libyaml crashes the process at about ten times the depth that this length allows.
"""


def find_front_matter_keys(text: str) -> set[str]:
    """Return the keys of a text's front matter, even if it is not valid YAML or is not closed."""
    opening = _OPENING_DELIMITER.match(text)
    if opening is None:
        return set()
    header = _CLOSING_DELIMITER.split(text[opening.end() :], maxsplit=1)[0]
    return {key.lower() for key in re.findall(r"^[ \t]*[\"']?(\w+)[\"']?[ \t]*:", header, re.MULTILINE)}


def split_front_matter(text: str, file: str) -> tuple[PlanRecord, str]:
    """Return the fields of the front matter and the text after it. The fields are empty if there is no front matter.

    Raises:
        PlanError: The front matter is not closed, is too long, is not valid YAML, or has a duplicate key.
    """
    opening = _OPENING_DELIMITER.match(text)
    if opening is None:
        return PlanRecord({}, file, 1), text
    line = opening[0].count("\n")
    closing = _CLOSING_DELIMITER.search(text, opening.end())
    if closing is None:
        raise PlanError(file, line, "the front matter has no end; close it with a line of ---")
    header = _ASSIGNEE_OR_REPORTER_FIELD.sub(
        lambda found: "\n" * found[0].count("\n"), text[opening.end() : closing.start()]
    )
    if len(header) > _FRONT_MATTER_CHARS_MAX:
        raise PlanError(
            file, line, f"the front matter has more than {_FRONT_MATTER_CHARS_MAX:,} characters; move its text below it"
        )
    fields: dict[str, Any] = {}
    for key, value in _parse_yaml_pairs(header, file, line + 1):
        name = str(key.value).lower().replace("-", "_") if isinstance(key, yaml.ScalarNode) else "?"
        if name in fields:
            raise PlanError(file, line + 1 + key.start_mark.line, f"the field {name[:40]!r} is there twice; remove one")
        fields[name] = (
            [*map(_unwrap_scalar, value.value)] if isinstance(value, yaml.SequenceNode) else _unwrap_scalar(value)
        )
    return PlanRecord(fields, file, line), text[closing.end() :]


def _parse_yaml_pairs(header: str, file: str, line: int) -> list[tuple[yaml.Node, yaml.Node]]:
    try:
        top = yaml.compose(header, yaml.CBaseLoader)
    except yaml.MarkedYAMLError as error:
        mark = error.context_mark if "quoted" in str(error.context) else error.problem_mark
        cause = f"the front matter is not valid YAML: {error.problem}; indent with spaces, and quote text with a colon"
        raise PlanError(file, line + (mark.line if mark else 0), cause) from None
    except yaml.YAMLError:
        raise PlanError(file, line, "the front matter has a control character; remove it") from None
    return top.value if isinstance(top, yaml.MappingNode) else []


def _unwrap_scalar(node: yaml.Node) -> object:
    """Return the text of a scalar YAML node, or None for YAML's null.

    Return any other node unchanged. ``PlanRecord`` later refuses to read such a node as text.
    """
    if not isinstance(node, yaml.ScalarNode):
        return node
    return None if not node.style and node.value in ("", "~", "null") else node.value
