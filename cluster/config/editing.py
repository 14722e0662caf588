"""Changes single keys in the text of a `swoosh.toml`, and keeps its comments and layout."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from contextlib import suppress

from cluster.config.values import Misconfigured
from swoosh.text import parse_toml

_TABLE_HEADER_PATTERN = re.compile(r"^[ \t]*\[", re.MULTILINE)


def set_toml_keys(text: str, table: str, values: Mapping[str, str | list[str] | None]) -> str:
    """Return the TOML ``text`` with the keys in ``values`` set in ``table``. A value of None removes its key.

    The table "" is the top level of the file.

    Raises:
        Misconfigured: The table is written in a way that cannot be changed line by line.
    """
    expected = parse_toml(text)
    expected_table = expected.setdefault(table, {}) if table else expected
    header = re.search(rf"^[ \t]*\[[ \t]*{table}[ \t]*\].*\n", text, re.MULTILINE)
    start = header.end() if header else 0
    end = following.start() if (following := _TABLE_HEADER_PATTERN.search(text, start)) else len(text)
    body = text[start:end]
    for key, value in values.items():
        expected_table.pop(key, None)
        expected_table.update({} if value is None else {key: value})
        line = "" if value is None else f"{key} = {json.dumps(value)}\n"
        old = re.search(rf"""^[ \t]*["']?{re.escape(key)}["']?[ \t]*=.*\n?""", body, re.MULTILINE)
        body = body[: old.start()] + line + body[old.end() :] if old else line + body
    changed = text[:start] + body + text[end:]
    with suppress(ValueError):
        if parse_toml(changed) == expected:
            return changed
    place = f"below a line [{table}]" if table else "at the top"
    raise Misconfigured(f"swoosh.toml cannot be changed; write each of {', '.join(values)} on one line {place}")
