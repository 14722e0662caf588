"""Distinguishes SWOOSH's own comments from those of people, and reads the commands in people's comments.

The token often belongs to a person who also comments, so the author alone proves nothing. SWOOSH begins each comment
with a hidden marker. Anybody can copy that, so callers must pass only comments whose authors have rights.
"""

from __future__ import annotations

import re
from dataclasses import dataclass

from cluster.agents.forges.policy.items import ForgeComment, ReviewComment
from swoosh import limits

_MARKER = re.compile(r"<!-- swoosh:([\w .:-]+) -->")
_COMMAND = re.compile(r"\s*/swoosh(?![^\s:,])[\s:,]*(?P<retry>retry(?![^\s:,.!])[\s:,.!]*)?", re.IGNORECASE)


def add_marker(marker: str, text: str) -> str:
    """Return the text with the hidden marker that identifies a comment of SWOOSH.

    ``marker`` says which comment it is, in letters, digits, spaces and ``.:-``.
    """
    return f"<!-- swoosh:{marker} -->\n{text}"


def parse_marker(comment: ForgeComment) -> str | None:
    """Return the marker of a comment that SWOOSH has written, or None for any other, even a reply that quotes one."""
    match = _MARKER.match(comment.text)
    return match[1] if match else None


@dataclass(frozen=True, slots=True)
class CommentCommand:
    """A command in a comment: ``/swoosh`` or ``/swoosh retry``, and the ``text`` that follows it."""

    is_retry: bool
    text: str


def parse_command(comment: ForgeComment | ReviewComment) -> CommentCommand | None:
    """Return the command with which a comment begins, or None if there is none."""
    match = _COMMAND.match(comment.text)
    return match and CommentCommand(bool(match["retry"]), comment.text[match.end() :].strip())


def format_forge_user(forge: str, login: str) -> str:
    """Return the name of a forge's user for the log, such as ``github:grace``."""
    return f"{forge}:{re.sub(r'[^!-~]', '_', login) or 'unknown'}"[: limits.NAME_CHARS_MAX]
