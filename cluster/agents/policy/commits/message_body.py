"""The body of a commit message for a task: what was asked, and what the agent says that it has done.

Both texts come from others. So secrets are removed, and no line of them means anything to git, a forge or SWOOSH.
"""

from __future__ import annotations

import re
import textwrap

from cluster.agents.policy.inert_text import BREAK, inert
from cluster.agents.policy.scrubbing import Scrubber

WIDTH = 72
CHARS_MAX = 1_200
"""Of each text. The board has all of it."""
_MARKUP = re.compile(r"^\s*(?:#+\s+|(?:[-=_*`~]\s*){3,}\w*$)")
"""Git takes a line that begins with ``#`` for a comment, and ``---`` for the end of the message."""
_ACTIVE_LINE = re.compile(r"^ *(?=[\w-]+ *:(?!//)|BREAKING CHANGE|#|---|diff -|From )", re.MULTILINE)
"""A line that could pass for a trailer, a comment or the start of a patch."""
_BULLET = re.compile(r"\s*(?:(?:[-*+]|\d+[.)])\s+)?")


def commit_body(asked: str, done: str) -> str:
    """The paragraphs between subject and trailers. Empty if both texts are."""
    parts = {"What was asked:": _harmless(asked), "What the agent reported:": _harmless(done)}
    return inert("\n\n".join(f"{heading}\n{text}" for heading, text in parts.items() if text))


def _harmless(text: str) -> str:
    text = Scrubber().scrub(text.replace(BREAK, "")).strip()  # first, since cutting or wrapping could split a secret
    if len(text) > CHARS_MAX:
        text = f"{text[:CHARS_MAX].rsplit(maxsplit=1)[0]} …"
    wrapped = "\n".join(_wrapped(_MARKUP.sub("", line)) for line in text.splitlines())
    return _ACTIVE_LINE.sub("> ", re.sub(r"\n{3,}", "\n\n", wrapped).strip())


def _wrapped(line: str) -> str:
    bullet = _BULLET.match(line)
    indent = " " * min(len(bullet[0]) if bullet else 0, WIDTH // 2)
    return textwrap.fill(line, WIDTH - 2, subsequent_indent=indent, break_long_words=False, break_on_hyphens=False)
