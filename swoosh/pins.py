"""Version pins: the versions of a tool, and the tools of a server, that a council accepts (Brief §6).

    1.4.2                exactly this text
    >=1.4,<2             a range: every comparison holds; known are >=, >, <= and <
    1.4.2#sha256-<hex>   either of them, and the tools the server lists hash to this
    #sha256-<hex>        any version, exactly these tools

A range compares whole numbers joined by dots, from the left, a missing number being 0; a leading ``v`` and a build
behind ``+`` are left out. Any other version, such as the pre-release ``2.0.0-rc.1``, is outside every range and can
only be pinned by its exact text. A range therefore never accepts an unreleased version.

Pure functions: each text is a pin or is refused with a reason, and a pin can be checked against any version text.
"""

import operator
from collections.abc import Callable
from typing import NamedTuple

from swoosh.hashing import HASH_PREFIX, is_hex

VersionNumbers = tuple[int, ...]

_COMPARISON_OPERATORS: dict[str, Callable[[VersionNumbers, VersionNumbers], bool]] = {
    ">=": operator.ge,
    "<=": operator.le,
    ">": operator.gt,
    "<": operator.lt,
}
_RANGE_PREFIXES = ("<", ">", "=", "!", "~", "^")
_VERSION_NUMBER_DIGITS_MAX = 18


class VersionBound(NamedTuple):
    """Holds one comparison of a version range, such as ``>=1.4``."""

    comparison: str
    numbers: VersionNumbers


class ToolVersionPin(NamedTuple):
    """Says which versions of a tool server a council accepts.

    ``version`` is the version as it was written, and ``bounds`` are its comparisons if it is a range. ``tools_hash`` is
    the required hash of the server's list of tools. Each field may be empty.
    """

    version: str
    bounds: tuple[VersionBound, ...]
    tools_hash: str

    def objection(self, version: str, tools_hash: str) -> str | None:
        """Return why a server with this version and these tools does not match the pin, or None if it matches.

        The text is meant to follow the server's name in a sentence.
        """
        if self.version and not self._matches_version(version):
            return f"has version {version[:80] or '(none)'}, but {self.version[:80]} is pinned"
        if self.tools_hash and self.tools_hash != tools_hash:
            return f"lists tools that hash to {tools_hash[:80] or '(none)'}, but {self.tools_hash} is pinned"
        return None

    def _matches_version(self, version: str) -> bool:
        if not self.bounds:
            return version == self.version
        numbers = _parse_version_numbers(version)
        return numbers is not None and all(_COMPARISON_OPERATORS[b.comparison](numbers, b.numbers) for b in self.bounds)


def parse(text: str) -> ToolVersionPin:
    """Parse the text of a pin.

    Raises:
        ValueError: the text is not a pin. The message says what was expected, and where.
    """
    version, mark, tools_hash = text.partition("#")
    if mark and not (tools_hash.startswith(HASH_PREFIX) and is_hex(tools_hash.removeprefix(HASH_PREFIX), 64)):
        raise ValueError(f"expected sha256- and 64 lower-case hex digits after #, got {tools_hash[:80]!r}")
    if not version and not mark:
        raise ValueError("expected a version, a range of versions, or # and the hash of the tools")
    bounds = tuple(map(_parse_version_bound, version.split(","))) if version.startswith(_RANGE_PREFIXES) else ()
    return ToolVersionPin(version, bounds, tools_hash)


def _parse_version_bound(text: str) -> VersionBound:
    comparison = next((sign for sign in _COMPARISON_OPERATORS if text.startswith(sign)), None)
    numbers = None if comparison is None else _parse_version_numbers(text.removeprefix(comparison))
    if comparison is None or numbers is None:
        raise ValueError(f"expected {', '.join(_COMPARISON_OPERATORS)} and numbers joined by dots, got {text[:80]!r}")
    return VersionBound(comparison, numbers)


def _parse_version_numbers(version: str) -> VersionNumbers | None:
    """Return the numbers of a released version, or None for any other version.

    Trailing zeros are dropped, so 1.4 equals 1.4.0.
    """
    parts = version.removeprefix("v").partition("+")[0].split(".")
    if not all(part.isascii() and part.isdecimal() and len(part) <= _VERSION_NUMBER_DIGITS_MAX for part in parts):
        return None
    numbers = list(map(int, parts))
    while numbers and not numbers[-1]:
        numbers.pop()
    return tuple(numbers)
