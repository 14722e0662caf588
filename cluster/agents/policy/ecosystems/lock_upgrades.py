"""Detects upgrades that are lost when a lock file is regenerated after a merge conflict.

The package manager starts from one side's lock file. It can repeat the other side's changes only if they are in the
manifests. So an upgrade that only the lock file records is lost. Lock files have many formats, so only their lines are
compared.
"""

import re
from collections import Counter
from itertools import pairwise

_DIGITS_PATTERN = re.compile(r"\d+")


def is_package_upgrade_lost(base: str, start: str, other: str, result: str) -> bool:
    """Return whether a regenerated lock file lacks a package upgrade that the other side of a merge has made.

    All arguments are texts of the lock file. ``base`` is the merge base, ``start`` and ``other`` are the two sides, and
    the package manager generated ``result`` from ``start``.
    """
    old, started, wanted, written = map(_split_stripped_lines, (base, start, other, result))
    if ({*old} - {*wanted}) & {*written}:
        return True
    before, ours, theirs, after = map(_map_unique_lines_to_next_line, (old, started, wanted, written))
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
    """Return the non-empty lines of ``text`` without surrounding spaces and commas.

    Commas are ignored because a line of JSON gains or loses its comma when a neighbouring line changes.
    """
    return [stripped for line in text.splitlines() if (stripped := line.strip(" \t,"))]


def _map_unique_lines_to_next_line(lines: list[str]) -> dict[str, str]:
    """Map each line of a lock file that occurs only once to the line after it.

    This pairs the name of a package with its version, which follows the name.
    """
    counts = Counter(lines)
    return {line: following for line, following in pairwise(lines) if counts[line] == 1}
