"""Matches paths against patterns as in .gitignore: for protected paths, and for files that the gate knows by name."""

from __future__ import annotations

import re
from collections.abc import Sequence
from functools import lru_cache

_PART = re.compile(r"(?<![^/])\*\*(?:/|\Z)|\*+|\\.|\[[!^]?+.[^\]]*\]|.", re.DOTALL)


def matches(patterns: Sequence[str], path: str) -> bool:
    """Whether the patterns name this file or a folder above it.

    The last pattern that fits decides, and one that begins with ``!`` makes an exception. Unlike in git, an exception
    also works inside a folder that an earlier pattern names, and ``name/`` also fits a link or submodule of that name.
    """
    for pattern in reversed(patterns):
        if _compiled(pattern.removeprefix("!")).search(path):
            return not pattern.startswith("!")
    return False


def literal(path: str) -> str:
    """A pattern for exactly this file or folder."""
    return "/" + re.sub(r"[\\*?\[]", r"\\\g<0>", path)


@lru_cache(maxsize=1024)
def _compiled(pattern: str) -> re.Pattern[str]:
    pattern = pattern.strip().rstrip("/")
    start = r"\A" if "/" in pattern else r"(?:\A|/)"
    parts = _PART.findall(pattern.removeprefix("./").removeprefix("/"))
    return re.compile(start + "".join(map(_translated, parts)) + r"(?:/|\Z)", re.DOTALL)


def _translated(part: str) -> str:
    if part == "**/":
        return "(?:.*/)?"
    if part.startswith("*"):
        return "[^/]*"
    if part == "?":
        return "[^/]"
    if part.startswith("[") and len(part) > 2:
        negated = part[1] in "!^"
        ranges = re.findall(r"(.)(?:-(.))?", part[1 + negated : -1], re.DOTALL)
        members = "".join(f"{re.escape(first)}-{re.escape(max(first, last))}" for first, last in ranges)
        return f"(?!/)[{'^' * negated}{members}]"
    return re.escape(part[-1])
