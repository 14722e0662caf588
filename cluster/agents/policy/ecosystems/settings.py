"""Tells the check's settings from the rest of a file that has several purposes, such as pyproject.toml.

To learn whether work passes only because of new settings, it must run under the old ones. It still needs its new
dependencies and fixtures then, or honest work would fail too.
"""

from __future__ import annotations

import ast
import json
import re
from collections.abc import Sequence

from cluster.agents.policy.ecosystems.dependencies import added_packages
from cluster.agents.policy.ecosystems.files import CHECK_SECTIONS
from swoosh.text import parse_json, parse_toml

_CONFTEST = "conftest.py"
_HOOK = re.compile(r"(?:^|\bdef )(?:pytest_|collect_ignore)|\bautouse=True", re.MULTILINE)
_HEADER = re.compile(r"(?m)^(?=\[)")


class Inseparable(Exception):
    """The old settings of a file cannot be combined with the rest of its new text."""


def has_several_purposes(path: str) -> bool:
    """Whether only a part of this file says how the check runs."""
    return _name(path) == _CONFTEST or _name(path) in CHECK_SECTIONS


def settings_in(path: str, text: str, more: Sequence[str] = ()) -> list[object]:
    """That part, and ``more`` sections, in a form for comparing. It is all of the text if that cannot be parsed."""
    try:
        if _name(path) == _CONFTEST:
            return [ast.dump(each) for each in ast.parse(text).body if _affects_all_tests(each)]
        names = (*CHECK_SECTIONS[_name(path)], *more)
        if path.endswith(".cfg"):
            return [each.strip() for each in _HEADER.split(text) if _is_section(each, names)]
        document = parse_toml(text) if path.endswith(".toml") else parse_json(text or "{}")
    except (ValueError, SyntaxError, RecursionError, MemoryError):
        return [text]
    return [_member(document, name) for name in names]


def with_old_settings(path: str, before: str, after: str) -> str:
    """The text ``after``, with the settings that it had ``before``.

    Raises:
        Inseparable: they cannot be told from its new dependencies or fixtures.
    """
    if (names := CHECK_SECTIONS.get(_name(path))) is not None:
        combined = _combine_json(before, after, names) if path.endswith(".json") else _combine(before, after, names)
        if settings_in(path, combined) == settings_in(path, before):
            return combined
    if added_packages(path, before, after) or _fixtures(after) - _fixtures(before):
        raise Inseparable
    return before


def _name(path: str) -> str:
    return path.rpartition("/")[2]


def _member(document: object, keys: str) -> object:
    for key in keys.split("."):
        document = document.get(key) if isinstance(document, dict) else None
    return document


def _affects_all_tests(statement: ast.stmt) -> bool:
    is_call = isinstance(statement, ast.Expr) and isinstance(statement.value, ast.Call)
    return is_call or bool(_HOOK.search(ast.unparse(statement)))


def _fixtures(text: str) -> set[str]:
    """Those of pytest that a test must ask for."""
    return set(re.findall(r"(?m)^@[\w.]*fixture\b(?!.*autouse).*+\n(?:[ )@].*+\n){0,9}(?:async )?def (\w+)", text))


def _is_section(part: str, names: Sequence[str]) -> bool:
    return part.startswith("[") and part.lstrip("[ ").startswith(tuple(name + end for name in names for end in "].:"))


def _combine(before: str, after: str, names: Sequence[str]) -> str:
    kept = [each for each in _HEADER.split(after) if not _is_section(each, names)]
    return "".join([*kept, "\n", *(each for each in _HEADER.split(before) if _is_section(each, names))])


def _combine_json(before: str, after: str, names: Sequence[str]) -> str:
    try:
        old, new = parse_json(before or "{}"), parse_json(after or "{}")
    except ValueError:
        raise Inseparable from None
    if not (isinstance(old, dict) and isinstance(new, dict)):
        raise Inseparable
    kept = {key: value for key, value in new.items() if key in old or key not in names}
    indent = re.search(r"\n([ \t]+)", after)  # the check may include a formatter
    combined = kept | {key: old[key] for key in names if key in old}
    return json.dumps(combined, indent=indent[1] if indent else None, ensure_ascii=False) + "\n"
