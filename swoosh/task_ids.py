"""Makes the id of a task from its title or short name. Checklists and issues get the same id for the same text."""

from __future__ import annotations

import re
import unicodedata

from swoosh.hashing import digest

_ID_CHARS = 64
_HASH_DIGITS = 8


def task_id(value: str) -> str:
    """The id on a board for the title or the short name of a task."""
    return name_of(value, _ID_CHARS)


def name_of(value: str, longest: int = _ID_CHARS + 1 + _HASH_DIGITS) -> str:
    """Lower-case ASCII words joined by hyphens. If the text has none, or is too long, a few digits of its hash are
    added."""
    ascii_text = unicodedata.normalize("NFKD", value).encode("ascii", "ignore").decode().lower()
    name = "-".join(re.findall(r"[a-z0-9]+", ascii_text))
    if name and len(name) <= _ID_CHARS:
        return name
    digits = digest("task", value).removeprefix("sha256-")[:_HASH_DIGITS]
    return f"{name[: longest - 1 - _HASH_DIGITS].rstrip('-') or 'task'}-{digits}"
