"""Makes text from users, agents and programs safe for the board, for terminals and for commit messages.

A project is quarantined when a secret reaches its log, so nothing that a program printed is sent before the built-in
policy has looked at it.
"""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Sequence
from functools import cache

from cluster.shhh.policy import BUILT_IN
from cluster.shhh.scanner import Scanner
from swoosh.text import legible

LINES, CHARS = 12, 1_000
LINE_CHARS = 160
SHORT = 10
"""How many digits of a commit are enough to name it."""
_ESCAPES = re.compile(r"\x1b(?:\[[0-?]*[ -/]*[@-~]|\][^\x07\x1b]*(?:\x07|\x1b\\)?|[@-Z\\-_])")
"""Colours, cursor movements and window titles (ECMA-48)."""


@cache
def scanner() -> Scanner:
    """Finds secrets by the built-in policy."""
    return Scanner(BUILT_IN)


def as_shown(text: str) -> str:
    """The text as a terminal would show it: without colours, and without what a carriage return has overwritten."""
    return "\n".join(line.rstrip("\r").rpartition("\r")[2].rstrip() for line in _ESCAPES.sub("", text).split("\n"))


def clean(text: str) -> str:
    """The text as a terminal would show it, without blank lines, control characters and secrets. The log accepts it."""
    shown = as_shown(text).split("\n")
    return scanner().redact_text(unicodedata.normalize("NFC", legible("\n".join(filter(None, shown)))))


def tail(output: str, lines: int = LINES, chars: int = CHARS) -> str:
    """The last lines of a program's output, cleaned. Programs say at the end what went wrong."""
    return "\n".join(clean(output).split("\n")[-lines:])[-chars:].strip()


def head(text: str, chars: int = CHARS) -> str:
    """The beginning of a text, cleaned. People and agents say first what matters most."""
    return clean(text)[:chars].strip()


def one_line(text: str) -> str:
    """The text without line ends and control characters, so that it cannot pass for a line of ours."""
    if text.isprintable():  # nearly all text is, and a large board has thousands of lines
        return " ".join(text.split())
    return legible(" ".join(_ESCAPES.sub("", text).split()))


def short_line(text: str, chars: int = LINE_CHARS) -> str:
    """As ``one_line``, with the middle of a long text left out."""
    line = one_line(text)
    return line if len(line) <= chars else f"{line[: chars // 2 - 2]} … {line[1 - chars // 2 :]}"


def listed(names: Sequence[str], most: int = 30) -> str:
    """The names with commas between them. Of a long list, the first ones and how many more there are."""
    more = len(names) - most
    return ", ".join(names[:most]) + (f" and {more} more" if more > 0 else "")


def named_files(paths: Sequence[str], most: int = 10) -> str:
    """The first of these paths, each on one line and shortened, for a message."""
    return listed([short_line(path) for path in paths], most)


def quoted(text: str, chars: int | None = None) -> str:
    """The text, or its first characters, with a mark before each line, whatever ends the lines."""
    cut = text if chars is None or len(text) <= chars else f"{text[:chars]}…"
    return "\n".join(f"> {legible(line)}".rstrip() for line in cut.splitlines() or [""])


def counted(count: int, noun: str) -> str:
    """Such as ``1 task`` or ``2 tasks``."""
    return f"{count:,} {noun}{'' if count == 1 else 's'}"
