"""Shortens values and hashes for people to read."""

from typing import Any

from swoosh import canonical

SHORT_HASH_CHARS = 12
MAX_CELL_CHARS = 71
"""Is the maximum length of a table cell, which is chosen so that a whole hash fits."""


def format_table_cell(value: Any) -> str | None:
    """Format a value from a project's state for a table cell, and truncate it to ``MAX_CELL_CHARS``.

    Return None for an empty value. JSON output is not truncated.
    """
    if value is None or value == "":
        return None
    text = value if isinstance(value, str) else canonical.encode(value).decode()
    return text if len(text) <= MAX_CELL_CHARS else text[: MAX_CELL_CHARS - 1] + "…"


def shorten_principal(principal: str) -> str:
    """Return the last characters of a principal (a public key) as its short form.

    The first characters would not do, since all principals begin alike.
    """
    return principal[-SHORT_HASH_CHARS:]


def shorten_hash(text: str | None) -> str:
    """Return the start of a hash, which is enough to compare by eye."""
    return "-" if not text else text.removeprefix("sha256-")[:SHORT_HASH_CHARS]
