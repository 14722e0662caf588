"""Compiles secret patterns that cannot backtrack.

A pattern is a sequence of characters and character sets, each with a bounded count.

Patterns are a subset of regular expressions, and every count is possessive. So a match attempt at one position takes no
more steps than the pattern is wide. Attempts are made only where the literal prefix occurs with which every pattern
begins, and a pattern may be at most `WIDTH_PER_PREFIX_CHAR_MAX` times as wide as two occurrences of its prefix are
apart. So a scan takes at most that many steps for each character of any text.

Groups, alternatives, look-around, back-references and unbounded counts (`*`, `+`) are refused. They can make a short
text take minutes, and a scan must not rely on a thread or a timeout.
"""

import re
from collections.abc import Iterator
from typing import NamedTuple

from swoosh.errors import Malformed

PREFIX_CHARS_MIN = 3
WIDTH_PER_PREFIX_CHAR_MAX = 320
PATTERN_CHARS_MAX = 256
SECRET_VALUE_CHARS_MIN = 20
"""A value that is assigned to a name such as ``api_key`` must have at least this number of characters to count as a
secret.
"""

TOKEN_CHAR_CLASS = "[A-Za-z0-9_-]"
"""Matches one character of a token, such as a base64url string.

The scanner uses this class to find where tokens begin and end, because a match in the middle of a token is a
coincidence.
"""

_PATTERN_ITEM_REGEX = re.compile(
    r"(?P<atom>\\[dws]|\\[^A-Za-z0-9\s]|\[\^?(?:\\.|[^\[\]\\])+\]|[^\\\[\](){}|*+?^$\n])(?P<count>\{\d{1,4}(?:,\d{1,4})?\}|\?)?"
)
_SET_OPERATORS_REGEX = re.compile(r"--|&&|\|\||~~")
_SECRET_NAME_REGEX = re.compile(r"[a-z0-9]{2,32}(?:_[a-z0-9]{1,32}){0,7}")
_SECRET_VALUE_PATTERN = rf"(?=[A-Za-z._~+/=-]{{0,63}}+[0-9])[A-Za-z0-9._~+/=-]{{{SECRET_VALUE_CHARS_MIN},}}+"
_PARTIAL_VALUE_PATTERN = "[A-Za-z0-9._~+/=-]{8}"
_TOKEN_REMAINDER_PATTERN = f"(?:(?<=[A-Za-z0-9]){TOKEN_CHAR_CLASS}*+)?"
"""Matches the remaining characters of a token whose pattern ends with a repeat count of variable length.

This part comes last in the regular expression and always matches, so the text is read only once.
"""
_ASSIGNMENT_PATTERN = r"""(?:["'\\]{0,2}+\s{0,4}+(?:=>|:=|[:=])\s{0,4}+|\s{1,4}+)["'\\]{0,2}+"""


class CompiledPattern(NamedTuple):
    """Holds a compiled pattern for one form of secret.

    Attributes:
        prefix: is the literal text with which the pattern begins.
        folds: says whether the case of ASCII letters is ignored. If so, ``prefix`` is in lower case.
        regex: matches the secret, with the value in group 1.
        begun: matches the start of a value that may have been truncated.
    """

    prefix: str
    folds: bool
    regex: re.Pattern[str]
    begun: re.Pattern[str]


class _PatternItem(NamedTuple):
    atom: str
    least: int
    most: int

    @property
    def regex_text(self) -> str:
        if (self.least, self.most) == (1, 1):
            return self.atom
        return self.atom + (f"{{{self.least}}}" if self.least == self.most else f"{{{self.least},{self.most}}}+")

    @property
    def literal_char(self) -> str | None:
        """Return the single character that this item matches, or None if it is not a literal."""
        if (self.least, self.most) != (1, 1) or self.atom.startswith("[") or self.atom in (".", r"\d", r"\w", r"\s"):
            return None
        return self.atom[-1]


def compile_token_pattern(pattern: str) -> CompiledPattern:
    """Compile a secret rule's ``pattern``, which describes the form of a token such as an API key.

    The result matches only at the start of a token. If the pattern's last repeat count is fixed, the token must end
    where the pattern ends, since a longer token is a different token. Otherwise the rest of the token is part of the
    matched secret.

    Raises:
        Malformed: the pattern does not have the allowed form. The reason names the position.
    """
    items = list(_parse_pattern_items(pattern))
    prefix = _extract_literal_prefix(items)
    if len(prefix) < PREFIX_CHARS_MIN:
        raise Malformed(
            f"pattern {pattern!r}: begin with at least {PREFIX_CHARS_MIN} literal characters, here {prefix!r}"
        )
    width = sum(item.most for item in items)
    widest = WIDTH_PER_PREFIX_CHAR_MAX * _compute_min_prefix_distance(prefix)
    if width > widest:
        raise Malformed(
            f"pattern {pattern!r}: up to {width} characters wide; {widest} are allowed behind {prefix!r}, "
            f"{WIDTH_PER_PREFIX_CHAR_MAX} for each literal character before these can begin again"
        )
    before = f"(?<!{TOKEN_CHAR_CLASS})" if re.match(r"\w", prefix, re.ASCII) else ""
    row = "".join(item.regex_text for item in items)
    fixed = items[-1].least == items[-1].most
    text = f"{before}({row})(?!{TOKEN_CHAR_CLASS})" if fixed else f"{before}({row}{_TOKEN_REMAINDER_PATTERN})"
    return CompiledPattern(prefix, False, re.compile(text, re.ASCII), re.compile(before + re.escape(prefix)))


def compile_assignment_pattern(name: str) -> CompiledPattern:
    """Compile a pattern that finds a secret value which is assigned to a name, as in ``api_key=VALUE``.

    The name in the text must end in `name`. Case, `-` and `_` in the name are ignored. The value must have at least
    `SECRET_VALUE_CHARS_MIN` token characters, including a digit.

    Raises:
        Malformed: `name` is not words of lower-case letters and digits, joined by `_`.
    """
    if not _SECRET_NAME_REGEX.fullmatch(name):
        raise Malformed(f"name {name[:80]!r}: expected words of lower-case letters and digits, joined by _")
    words = name.split("_")
    flags = re.ASCII | re.IGNORECASE
    assigned = "[_-]?+".join(words) + _ASSIGNMENT_PATTERN
    return CompiledPattern(
        words[0],
        True,
        re.compile(f"{assigned}({_SECRET_VALUE_PATTERN})", flags),
        re.compile(f"{assigned}{_PARTIAL_VALUE_PATTERN}", flags),
    )


def _parse_pattern_items(pattern: str) -> Iterator[_PatternItem]:
    if not 0 < len(pattern) <= PATTERN_CHARS_MAX:
        raise Malformed(f"pattern {pattern[:80]!r}: 1 to {PATTERN_CHARS_MAX} characters")
    at = 0
    while at < len(pattern):
        found = _PATTERN_ITEM_REGEX.match(pattern, at)
        if found is None or (found["atom"].startswith("[") and _SET_OPERATORS_REGEX.search(found["atom"])):
            raise Malformed(
                f"pattern {pattern!r}: at {pattern[at : at + 12]!r} expected a character, an escaped one, \\d, \\w, "
                "\\s, a [set], each with {n}, {m,n} or ? if need be; groups, |, *, + and look-around are not taken"
            )
        least, most = _parse_repeat_count(found["count"])
        if not 0 <= least <= most or most < 1:
            raise Malformed(f"pattern {pattern!r}: the count {found['count']} is none")
        yield _PatternItem(found["atom"], least, most)
        at = found.end()


def _parse_repeat_count(text: str | None) -> tuple[int, int]:
    if text is None:
        return 1, 1
    if text == "?":
        return 0, 1
    least, _, most = text.strip("{}").partition(",")
    return int(least), int(most or least)


def _compute_min_prefix_distance(prefix: str) -> int:
    """Return the smallest possible distance, in characters, between the starts of two occurrences of ``prefix`` in
    a text.
    """
    return next(apart for apart in range(1, len(prefix) + 1) if prefix.startswith(prefix[apart:]))


def _extract_literal_prefix(items: list[_PatternItem]) -> str:
    letters = []
    for item in items:
        if item.literal_char is None:
            break
        letters.append(item.literal_char)
    return "".join(letters)
