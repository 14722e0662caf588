"""Escapes the characters that a reviewer would not see, or that a terminal would interpret.

A character is written as ``<U+202E>``, or by its name as ``<ESC>``. A byte that is not UTF-8 is written as ``<0xE9>``.
"""

import re
import unicodedata
from collections.abc import Iterator

_NOT_PRINTABLE_ASCII = re.compile(r"[^\t -~]")
_BLANK_LETTERS = re.compile("[\u034f\u115f\u1160\u3164\uffa0]")
"""Matches letters and marks that have no visible shape. Some programming languages allow them in identifiers."""
_JOINERS_AND_SELECTORS = re.compile("[\u200c\u200d\ufe00-\ufe0f\U000e0100-\U000e01ef]")
"""Matches zero-width joiners and variation selectors.

Emoji and some scripts need these characters, and anywhere else they only hide data.
"""
_CONTROL_CHARACTER_NAMES = {"\0": "NUL", "\n": "LF", "\r": "CR", "\x1b": "ESC"}
_ESCAPED_BYTE_CODE_POINTS = range(0xDC80, 0xDD00)
"""Holds the code points to which Python's ``surrogateescape`` handler maps bytes that are not UTF-8."""


def find_invisible_characters(text: str) -> Iterator[tuple[int, str]]:
    """Yield the position and the escaped form of each invisible character. Tabs and spaces count as visible."""
    for found in _NOT_PRINTABLE_ASCII.finditer(text):
        if _is_invisible_character(text, found.start()):
            yield found.start(), _escape_character(found[0])


def escape_invisible_characters(text: str, *, keep_bytes: bool = False) -> str:
    """Escape the invisible characters of one line. With ``keep_bytes``, leave bytes that are not UTF-8 unchanged."""
    parts = []
    start = 0
    for position, spelling in find_invisible_characters(text):
        if not (keep_bytes and ord(text[position]) in _ESCAPED_BYTE_CODE_POINTS):
            parts += [text[start:position], spelling]
            start = position + 1
    return "".join(parts) + text[start:]


def _is_invisible_character(text: str, position: int) -> bool:
    character = text[position]
    before = text[position - 1] if position else ""
    if _JOINERS_AND_SELECTORS.match(character):
        is_in_emoji = (before, character) == ("\ufe0f", "\u200d")
        return before.isascii() or (bool(_JOINERS_AND_SELECTORS.match(before)) and not is_in_emoji)
    return bool(_BLANK_LETTERS.match(character)) or not (
        character.isprintable() or unicodedata.category(character) == "Zs"
    )


def _escape_character(character: str) -> str:
    code = ord(character)
    return (
        f"<0x{code & 0xFF:02X}>"
        if code in _ESCAPED_BYTE_CODE_POINTS
        else f"<{_CONTROL_CHARACTER_NAMES.get(character, f'U+{code:04X}')}>"
    )
