"""Brings text from other systems into the form that signed proposals must have."""

import re
import unicodedata
from collections.abc import Iterator

_COMBINING_MARKS_MAX = 30
ZERO_WIDTH_JOINERS = "\N{ZERO WIDTH NON-JOINER}\N{ZERO WIDTH JOINER}"
_STRAY_JOINER_PATTERN = re.compile(rf"(?<![^\x00-\x7f])[{ZERO_WIDTH_JOINERS}]+(?![^\x00-\x7f])")
"""Matches zero-width joiners that have no non-ASCII neighbour, and so were copied by mistake.

Other joiners are kept, because Persian words and emoji need them.
"""


def sanitize_text(value: str) -> str:
    """Normalise a text to NFC, and remove control characters except line breaks, tabs and the joiners of letters."""
    if value.isascii() and value.isprintable():  # most names and addresses
        return value.strip()
    whole = value.strip().encode("utf-8", "replace").decode()  # lone surrogates become question marks
    if any(map(unicodedata.combining, set(whole))):
        whole = "".join(_limit_combining_marks(whole))
    plain = _STRAY_JOINER_PATTERN.sub("", unicodedata.normalize("NFC", whole))
    dropped = {
        ord(each)
        for each in set(plain) - {"\n", "\t", *ZERO_WIDTH_JOINERS}
        if unicodedata.category(each).startswith("C")
    }
    return unicodedata.normalize("NFC", plain.translate(dict.fromkeys(dropped)).strip()) if dropped else plain


def _limit_combining_marks(value: str) -> Iterator[str]:
    """Yield the characters of ``value``, keeping at most 30 combining marks on each letter (UAX #15, D3).

    Unicode normalisation sorts these marks. The limit is needed because the time for that grows with the square of
    their number.
    """
    marks = 0
    for each in value:
        marks = marks + 1 if unicodedata.combining(each) else 0
        if marks <= _COMBINING_MARKS_MAX:
            yield each
