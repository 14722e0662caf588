"""Shortens values, hashes and sizes for people to read."""

from __future__ import annotations

from typing import Any

from swoosh import canonical

SHORT_HASH_CHARS = 12
MAX_CELL_CHARS = 71
"""A table cell is long enough for a whole hash."""


def format_table_cell(value: Any) -> str | None:
    """Shorten a value of the state for a table cell. The JSON output contains the whole value."""
    if value is None or value == "":
        return None
    text = value if isinstance(value, str) else canonical.encode(value).decode()
    return text if len(text) <= MAX_CELL_CHARS else text[: MAX_CELL_CHARS - 1] + "…"


def shorten_principal(principal: str) -> str:
    """Return the last characters of a principal, since all principals begin alike."""
    return principal[-SHORT_HASH_CHARS:]


def format_size(size: float) -> str:
    """Format a number of bytes for people, such as ``1.5 GiB``."""
    for unit in ("KiB", "MiB", "GiB"):
        size /= 1024
        if size < 1_000:
            return f"{size:.{1 if 0 < size < 10 else 0}f} {unit}"
    return f"{size / 1024:,.1f} TiB"


def shorten_hash(text: str | None) -> str:
    """Return the start of a hash, which is enough to compare by eye."""
    return "-" if not text else text.removeprefix("sha256-")[:SHORT_HASH_CHARS]
