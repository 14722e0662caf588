"""Spells out the characters that a reviewer would not see, or that a terminal would obey.

A character is written as ``<U+202E>`` or by its name, as ``<ESC>``. A byte that is not UTF-8 is written as ``<0xE9>``.
"""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Iterator

_NOT_PLAIN = re.compile(r"[^\t -~]")
_BLANK = re.compile("[\u034f\u115f\u1160\u3164\uffa0]")
"""Letters and marks that have no shape. Some languages allow them in names."""
_MODIFIERS = re.compile("[\u200c\u200d\ufe00-\ufe0f\U000e0100-\U000e01ef]")
"""Joiners and variation selectors. Emoji and some scripts need them; anywhere else they only hide data."""
_NAMES = {"\0": "NUL", "\n": "LF", "\r": "CR", "\x1b": "ESC"}
_BYTES = range(0xDC80, 0xDD00)
"""Where ``surrogateescape`` keeps the bytes that are not UTF-8."""


def invisible(text: str) -> Iterator[tuple[int, str]]:
    """The position and the spelling of each invisible character. Tabs and spaces count as visible."""
    for found in _NOT_PLAIN.finditer(text):
        if _is_invisible(text, found.start()):
            yield found.start(), _spelling(found[0])


def spelled_out(text: str, *, keep_bytes: bool = False) -> str:
    """One line with its invisible characters spelled out. ``keep_bytes`` leaves those that are not UTF-8."""
    parts, start = [], 0
    for position, spelling in invisible(text):
        if not (keep_bytes and ord(text[position]) in _BYTES):
            parts += [text[start:position], spelling]
            start = position + 1
    return "".join(parts) + text[start:]


def _is_invisible(text: str, position: int) -> bool:
    character, before = text[position], text[position - 1] if position else ""
    if _MODIFIERS.match(character):
        is_in_emoji = (before, character) == ("\ufe0f", "\u200d")
        return before.isascii() or (bool(_MODIFIERS.match(before)) and not is_in_emoji)
    return bool(_BLANK.match(character)) or not (character.isprintable() or unicodedata.category(character) == "Zs")


def _spelling(character: str) -> str:
    code = ord(character)
    return f"<0x{code & 0xFF:02X}>" if code in _BYTES else f"<{_NAMES.get(character, f'U+{code:04X}')}>"
