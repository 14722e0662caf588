"""Tells SWOOSH's own comments from those of people, and reads the commands in them.

The token often belongs to a person who also comments, so the author alone says nothing. SWOOSH begins each comment with
a hidden marker. Anybody can copy that, so callers pass only comments whose authors have rights.
"""

from __future__ import annotations

import re
from dataclasses import dataclass

from cluster.agents.forges.policy.items import Comment, ReviewComment
from swoosh import limits

_MARKER = re.compile(r"<!-- swoosh:([\w .:-]+) -->")
_COMMAND = re.compile(r"\s*/swoosh(?![^\s:,])[\s:,]*(?P<retry>retry(?![^\s:,.!])[\s:,.!]*)?", re.IGNORECASE)


def marked(marker: str, text: str) -> str:
    """The text as a comment of SWOOSH. ``marker`` says which one it is, in letters, digits, spaces and ``.:-``."""
    return f"<!-- swoosh:{marker} -->\n{text}"


def marker_of(comment: Comment) -> str | None:
    """The marker of a comment that SWOOSH has written. None for any other, also for a reply that quotes one."""
    found = _MARKER.match(comment.text)
    return found[1] if found else None


@dataclass(frozen=True, slots=True)
class Command:
    """A comment that begins with ``/swoosh`` or ``/swoosh retry``, and the ``text`` after that."""

    is_retry: bool
    text: str


def command_of(comment: Comment | ReviewComment) -> Command | None:
    """The command with which a comment begins, if it does."""
    found = _COMMAND.match(comment.text)
    return found and Command(bool(found["retry"]), comment.text[found.end() :].strip())


def person(forge: str, login: str) -> str:
    """How the log names somebody at a forge, such as ``github:grace``."""
    return f"{forge}:{re.sub(r'[^!-~]', '_', login) or 'unknown'}"[: limits.NAME_CHARS_MAX]
