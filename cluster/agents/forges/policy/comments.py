"""Distinguishes SWOOSH's own comments at a forge from those of people, and reads the commands in people's comments.

The forge's token often belongs to a person who also comments, so a comment's author does not show whether SWOOSH wrote
it. SWOOSH therefore begins each comment with a hidden marker. Anybody can copy the marker, so callers must pass only
comments whose authors have write access.
"""

import re
from dataclasses import dataclass

from cluster.agents.forges.policy.items import ForgeComment, ReviewComment
from cluster.agents.forges.policy.sign_offs import remove_sign_off
from swoosh import limits

_COMMENT_MARKER_PATTERN = re.compile(r"<!-- swoosh:([\w .:-]+) -->")
_COMMENT_COMMAND_PATTERN = re.compile(
    r"\s*/swoosh(?![^\s:,])[\s:,]*(?P<retry>retry(?![^\s:,.!])[\s:,.!]*)?", re.IGNORECASE
)


def add_comment_marker(marker: str, text: str) -> str:
    """Return ``text`` preceded by the hidden marker that identifies a comment written by SWOOSH.

    ``marker`` names the specific comment, and may contain letters, digits, spaces and ``.:-``.
    """
    return f"<!-- swoosh:{marker} -->\n{text}"


def parse_comment_marker(comment: ForgeComment | ReviewComment) -> str | None:
    """Return the hidden marker of a comment that SWOOSH has written.

    Return None for any other comment, even for a reply that quotes a comment of SWOOSH.
    """
    match = _COMMENT_MARKER_PATTERN.match(comment.text)
    return match[1] if match else None


@dataclass(frozen=True, slots=True)
class CommentCommand:
    """Holds the command in a forge comment, which is ``/swoosh`` or ``/swoosh retry``.

    ``text`` is the rest of the comment.
    """

    is_retry: bool
    text: str


def parse_comment_command(comment: ForgeComment | ReviewComment) -> CommentCommand | None:
    """Return the command with which a comment begins, or None if there is none."""
    text = remove_sign_off(comment.text)
    match = _COMMENT_COMMAND_PATTERN.match(text)
    return match and CommentCommand(bool(match["retry"]), text[match.end() :].strip())


def is_command_in_code(text: str) -> bool:
    """Return whether a comment begins with a command in backticks, as when it was copied from SWOOSH's advice."""
    return re.match(r"\s*(?:`{3,}\w*\s+|`+ ?)/swoosh(?![^\s:,`])", text, re.IGNORECASE) is not None


def is_command_below_quotation(text: str) -> bool:
    """Return whether a command follows the quotation with which a comment begins, as after "Quote reply"."""
    return re.match(r"(?:\s*+>.*+)++\s*/swoosh(?![^\s:,])", text, re.IGNORECASE) is not None


def is_stop_command(text: str) -> bool:
    """Return whether a comment says only `/swoosh stop`. With more words, as in "stop using tabs", it is feedback."""
    return re.fullmatch(r"/swoosh[\s:,]+stop[.!]*", remove_sign_off(text).strip(), re.IGNORECASE) is not None


def format_forge_user(forge: str, login: str) -> str:
    """Return the name of a forge's user for the log, such as ``github:grace``."""
    return f"{forge}:{re.sub(r'[^!-~]', '_', login) or 'unknown'}"[: limits.NAME_CHARS_MAX]
