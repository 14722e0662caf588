"""Shortens values, hashes and sizes for people to read."""

from __future__ import annotations

from typing import Any

from swoosh import canonical

SHORT_DIGITS = 12
CELL_CHARS = 71
"""Long enough for a hash."""


def cell(value: Any) -> str | None:
    """A value of the state, shortened for a table cell. The JSON output has all of it."""
    if value is None or value == "":
        return None
    text = value if isinstance(value, str) else canonical.encode(value).decode()
    return text if len(text) <= CELL_CHARS else text[: CELL_CHARS - 1] + "…"


def signer_end(principal: str) -> str:
    """The end of a principal: all of them begin alike."""
    return principal[-SHORT_DIGITS:]


def size_text(size: float) -> str:
    """A number of bytes for people, such as ``1.5 GiB``."""
    for unit in ("KiB", "MiB", "GiB"):
        size /= 1024
        if size < 1_000:
            return f"{size:.{1 if 0 < size < 10 else 0}f} {unit}"
    return f"{size / 1024:,.1f} TiB"


def short(text: str | None) -> str:
    """The beginning of a hash, enough to compare by eye."""
    return "-" if not text else text.removeprefix("sha256-")[:SHORT_DIGITS]
