"""Checks whether a lock file that a package manager has regenerated after a conflict keeps the changes of both sides.

The tool starts from one side's file, and can only repeat the other side's changes to its manifests. That does not
include an upgrade. Lock files have many formats, so only their lines are compared.
"""

from __future__ import annotations

import re
from collections import Counter
from itertools import pairwise

_DIGITS_PATTERN = re.compile(r"\d+")


def is_upgrade_lost(base: str, start: str, other: str, result: str) -> bool:
    """Return whether the ``result``, which the tool generated from ``start``, lacks an upgrade from ``base`` to
    ``other``.
    """
    old, started, wanted, written = map(_split_stripped_lines, (base, start, other, result))
    if ({*old} - {*wanted}) & {*written}:
        return True
    before, ours, theirs, after = map(_map_unique_lines_to_next, (old, started, wanted, written))
    for line in before.keys() & ours.keys() & theirs.keys() & after.keys():
        versions = {before[line], ours[line], theirs[line]}
        if (
            len(versions) == 3
            and len({_DIGITS_PATTERN.sub("", each) for each in versions}) == 1
            and after[line] == ours[line]
        ):
            return True  # both sides have upgraded this package, to different versions
    return False


def _split_stripped_lines(text: str) -> list[str]:
    """Return the non-empty lines without surrounding spaces and commas.

    In JSON, a line gains or loses its comma when its neighbour changes.
    """
    return [stripped for line in text.splitlines() if (stripped := line.strip(" \t,"))]


def _map_unique_lines_to_next(lines: list[str]) -> dict[str, str]:
    """Map each line that occurs only once to the following line. After the name of a package, that line is its
    version.
    """
    counts = Counter(lines)
    return {line: following for line, following in pairwise(lines) if counts[line] == 1}
