"""Matches paths against patterns as in .gitignore.

Such patterns define the protected paths, and the files that the submission gate recognizes by name.
"""

import posixpath
import re
from collections.abc import Container, Iterable, Sequence
from functools import lru_cache

_GLOB_TOKEN_PATTERN = re.compile(r"(?<![^/])\*\*(?:/|\Z)|\*+|\\.|\[[!^]?+.[^\]]*\]|.", re.DOTALL)


def matches_path_patterns(patterns: Sequence[str], path: str) -> bool:
    """Return whether the gitignore-style ``patterns`` match ``path`` or a folder above it.

    The last matching pattern decides, and a pattern that begins with ``!`` makes an exception. Unlike in git, an
    exception also works inside a folder that an earlier pattern matches, and ``name/`` also matches a link or submodule
    of that name.
    """
    for pattern in reversed(patterns):
        if _compile_path_pattern(pattern.removeprefix("!")).search(path):
            return not pattern.startswith("!")
    return False


def build_exact_path_pattern(path: str) -> str:
    """Build a gitignore-style pattern that matches exactly the file or folder at ``path``."""
    return "/" + re.sub(r"[\\*?\[]", r"\\\g<0>", path)


def find_named_paths(text: str, folders: Iterable[str], paths: Container[str]) -> set[str]:
    """Return those of ``paths`` that ``text`` names, relative to the top of the repository or to one of ``folders``.

    A variable before a name, as in ``$ROOT/ci.sh``, may stand for any of these folders.
    """
    words = {word.lstrip("/") for word in re.findall(r"[\w./+-]+", re.sub(r"\$\w+", " ", text))}
    named = (posixpath.normpath(posixpath.join(folder, word)) for folder in {"", *folders} for word in words)
    return {path for path in named if path in paths}


@lru_cache(maxsize=1024)
def _compile_path_pattern(pattern: str) -> re.Pattern[str]:
    pattern = pattern.strip().rstrip("/")
    start = r"\A" if "/" in pattern else r"(?:\A|/)"
    parts = _GLOB_TOKEN_PATTERN.findall(pattern.removeprefix("./").removeprefix("/"))
    return re.compile(start + "".join(map(_translate_glob_token, parts)) + r"(?:/|\Z)", re.DOTALL)


def _translate_glob_token(part: str) -> str:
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
        negation = "^" if negated else ""
        return f"(?!/)[{negation}{members}]"
    return re.escape(part[-1])
