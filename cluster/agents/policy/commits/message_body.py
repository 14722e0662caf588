"""Builds the body of a task's commit message from the agent's summary, or else from the task's text.

Both texts are untrusted. So secrets are removed, and no line may act as a trailer or a command for git, a forge or
SWOOSH.
"""

import re
import textwrap

from cluster.agents.policy.inert_text import ZERO_WIDTH_SPACE, sanitize_for_forge
from cluster.agents.policy.scrubbing import SecretScrubber
from swoosh.state import BoardTask

BODY_LINE_WIDTH = 72
BODY_TEXT_CHARS_MAX = 1_200
"""The text is truncated to this length. The board has the full text."""
_MARKDOWN_MARKUP_PATTERN = re.compile(r"^\s*(?:#+\s+|(?:[-=_*`~]\s*){3,}\w*$)")
"""Matches the Markdown markup that is removed from a commit message's body.

Git would take a line that begins with ``#`` for a comment, and ``---`` for the end of the message.
"""
_GIT_SYNTAX_LINE_PATTERN = re.compile(r"^ *(?=[\w-]+ *:(?!//)|BREAKING CHANGE|#|---|diff -|From )", re.MULTILINE)
"""This matches a line that could be mistaken for a trailer, a comment or the start of a patch."""
_FURTHER_WORK_PATTERN = re.compile(
    r"(?:^[^\w\n]*+|(?<=[.!]) [*`]*+)(?i:further work)[*`]*+(?::|$).*+(?:\n(?![^\w\n]*+[A-Z ]{5,}+[*`:]).++)*",
    re.MULTILINE,
)
"""Matches the paragraph in which an agent names further work. That is for the report, and no part of the change."""
_CODE_BLOCK_PATTERN = re.compile(r"(^ *```\w*\n.*?^ *```$)", re.MULTILINE | re.DOTALL)
"""Matches a block of code, which keeps its lines and its fences, so that it can be copied."""
_BULLET_PATTERN = re.compile(r"\s*(?:(?:[-*+]|\d+[.)])\s+)?")


def format_commit_body(task: BoardTask, summary: str) -> str:
    """Format the paragraphs between the subject and the trailers. The result may be empty.

    The agent's ``summary`` says what was done and why. Without one, the task's text serves, unless a planner wrote that
    text as instructions for the agent.
    """
    summary = _FURTHER_WORK_PATTERN.sub("", summary).strip()
    return sanitize_for_forge(_sanitize_body_text(summary or ("" if task.part_of else task.text)))


def _sanitize_body_text(text: str) -> str:
    # Redact first, since cutting or wrapping could split a secret.
    text = SecretScrubber().redact_secrets(text.replace(ZERO_WIDTH_SPACE, "")).strip()
    if len(text) > BODY_TEXT_CHARS_MAX:
        text = f"{text[:BODY_TEXT_CHARS_MAX].rsplit(maxsplit=1)[0]} …"
    pieces = _CODE_BLOCK_PATTERN.split(text)
    pieces[::2] = map(_wrap_prose, pieces[::2])
    wrapped = "".join(pieces)
    return _GIT_SYNTAX_LINE_PATTERN.sub("> ", re.sub(r"\n{3,}", "\n\n", wrapped).strip())


def _wrap_prose(text: str) -> str:
    return "\n".join(_wrap_line(_MARKDOWN_MARKUP_PATTERN.sub("", line)) for line in text.split("\n"))


def _wrap_line(line: str) -> str:
    bullet = _BULLET_PATTERN.match(line)
    indent = " " * min(len(bullet[0]) if bullet else 0, BODY_LINE_WIDTH // 2)
    return textwrap.fill(
        line, BODY_LINE_WIDTH - 2, subsequent_indent=indent, break_long_words=False, break_on_hyphens=False
    )
