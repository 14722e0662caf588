"""Whether a lock file that a package manager has written after a conflict keeps what both sides have done.

The tool starts from one side's file, and can only repeat what the other side has done to its manifests. An upgrade is
not among that. Lock files have many formats, so only their lines are compared.
"""

from __future__ import annotations

import re
from collections import Counter
from itertools import pairwise

_NUMBER = re.compile(r"\d+")


def loses_upgrade(base: str, start: str, other: str, result: str) -> bool:
    """Whether the ``result``, for which the tool began with ``start``, lacks an upgrade from ``base`` to ``other``."""
    old, started, wanted, written = map(_lines, (base, start, other, result))
    if ({*old} - {*wanted}) & {*written}:
        return True
    before, ours, theirs, after = map(_next_lines, (old, started, wanted, written))
    for line in before.keys() & ours.keys() & theirs.keys() & after.keys():
        versions = {before[line], ours[line], theirs[line]}
        if len(versions) == 3 and len({_NUMBER.sub("", each) for each in versions}) == 1 and after[line] == ours[line]:
            return True  # both sides have upgraded this package, to different versions
    return False


def _lines(text: str) -> list[str]:
    """In JSON, a line gains or loses its comma with its neighbour."""
    return [stripped for line in text.splitlines() if (stripped := line.strip(" \t,"))]


def _next_lines(lines: list[str]) -> dict[str, str]:
    """What follows each line that occurs only once. After the name of a package, that is its version."""
    counts = Counter(lines)
    return {line: following for line, following in pairwise(lines) if counts[line] == 1}
