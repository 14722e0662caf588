"""Brings text from other systems into the form that signed proposals must have, and removes what could hide text.

Only the characters that are named here are removed. So one that is newer than Python's Unicode tables stays.
"""

import re
import unicodedata
from itertools import filterfalse

_COMBINING_MARKS_MAX = 30
_CHARS_AT_ONCE = 32_768
_CONTROLS = "\x00-\x08\x0b-\x1f\x7f-\x9f"
_DIRECTION_OVERRIDES = "\u202a-\u202e\u2066-\u2069"
_TAGS = "\U000e0000-\U000e007f"
_REMOVED_PATTERN = re.compile(f"[{_CONTROLS}{_DIRECTION_OVERRIDES}{_TAGS}]")
ZERO_WIDTH_JOINERS = "\N{ZERO WIDTH NON-JOINER}\N{ZERO WIDTH JOINER}"


def protect_text(value: str) -> str:
    """Normalise a text to NFC, and remove tag characters, direction overrides, excess combining marks, and control
    characters except line feeds and tabs. A lone surrogate becomes a question mark.
    """
    text = _REMOVED_PATTERN.sub("", value)
    if text.isascii():
        return text
    return unicodedata.normalize("NFC", _limit_combining_marks(text.encode("utf-8", "replace").decode()))


def sanitize_text(value: str) -> str:
    """Protect a text as ``protect_text`` does, and remove what was copied with it by mistake.

    That is the white space around it, and invisible characters that have no non-ASCII neighbour. Other invisible
    characters are kept, because many scripts and emoji need them.
    """
    if value.isascii() and value.isprintable():  # most names and addresses
        return value.strip()
    text = protect_text(value)
    if invisible := find_invisible_characters(text):
        text = re.sub(rf"(?<![^\x00-\x7f])[{invisible}]++(?![^\x00-\x7f])", "", text)
    return text.strip()


def find_invisible_characters(text: str) -> str:
    """Return the distinct format characters of a text, such as zero-width spaces and joiners."""
    unprintable = () if text.isascii() else filterfalse(str.isprintable, _find_distinct_characters(text))
    return "".join(sorted(each for each in unprintable if unicodedata.category(each) == "Cf"))


def _find_distinct_characters(text: str) -> set[str]:
    """Read the text in pieces, because no other thread can run during a single call of ``set``."""
    return set[str]().union(*(set(text[at : at + _CHARS_AT_ONCE]) for at in range(0, len(text), _CHARS_AT_ONCE)))


def _limit_combining_marks(text: str) -> str:
    """Keep at most 30 combining marks on each letter (UAX #15, D3).

    Unicode normalisation sorts these marks. The limit is needed because the time for that grows with the square of
    their number.
    """
    others = filterfalse(str.isalpha, _find_distinct_characters(text))
    marks = "".join(sorted(each for each in others if unicodedata.combining(unicodedata.normalize("NFD", each)[0])))
    return re.sub(f"([{marks}]{{{_COMBINING_MARKS_MAX}}})[{marks}]+", r"\1", text) if marks else text
