"""Puts the agent's own texts into a pull request: its subject as the title, and its summary into the description.

A hidden marker before the summary has two hashes. One identifies the texts that SWOOSH has last written, so that every
merger can tell whether they are current. The other is that of SWOOSH's last title, so that a person's title is kept.
"""

import re
from typing import NamedTuple

from markdown_it import MarkdownIt

from cluster.agents.forges.policy.items import ForgePull
from cluster.agents.policy.inert_text import format_safe_block_quote, sanitize_markdown_blocks, sanitize_title
from cluster.agents.pull_requests.policy.checkboxes import format_ticks_marker
from cluster.common.text import to_short_line
from swoosh.hashing import compute_hex_digest
from swoosh.state import BoardTask

_TITLE_CHARS = 160
_HASH_DIGITS = 12
_DRAFT_PREFIX_PATTERN = re.compile(r"(?:(?:WIP:|\[WIP\]|draft:|\[draft\]|\(draft\))\s*)*", re.IGNORECASE)
_SUMMARY_END_MARKER = "<!-- swoosh:summary-end -->"
SUMMARY_PATTERN = re.compile(
    rf"<!-- swoosh:summary (?P<texts>\w+) (?P<title>\w+) -->.*?{_SUMMARY_END_MARKER}", re.DOTALL
)
_HTML_COMMENT_LINES_PATTERN = re.compile(r"^<!--(?:(?!<!--|-->).)*-->[ \t]*$\n?", re.MULTILINE | re.DOTALL)
_OTHER_BLOCK_PATTERN = re.compile(r"^ {0,3}(?:>>>|\$\$|\\\[)", re.MULTILINE)
"""Matches the start of a quotation or a formula that some forges continue to the end of the text."""


class PullTexts(NamedTuple):
    """Holds the title of a pull request, and its whole description."""

    title: str
    text: str


def build_pull_title(task: BoardTask) -> str:
    """Build the title for a task's pull request: the agent's subject, or else the task's title."""
    subject = _split_draft_prefix(task.subject or "")[1]
    return _format_title(subject or task.title)


def choose_pull_title(task: BoardTask, pull: ForgePull) -> str:
    """Return the title that an open pull request must have. It stays a draft if its title has made it one."""
    prefix, title = _split_draft_prefix(pull.title)
    if marker := SUMMARY_PATTERN.search(pull.text):
        is_own = marker["title"] == _hash_title(title)
    else:  # an earlier release has opened it
        is_own = title == _format_title(task.title)
    if not is_own:
        return pull.title
    return prefix + _split_draft_prefix(build_pull_title(task))[1]


def has_other_title(task: BoardTask, pull: ForgePull) -> bool:
    """Return whether the pull request has another title than the agent's subject, because a person has edited it."""
    return bool(task.subject) and _hash_title(pull.title) != _hash_title(build_pull_title(task))


def build_summary_part(task: BoardTask) -> str:
    """Build the part of the description that has the agent's summary, with its markers."""
    summary = format_agent_markdown(_HTML_COMMENT_LINES_PATTERN.sub("", task.note))  # a template's advice
    marker = f"<!-- swoosh:summary {_hash_texts(task)} {_hash_title(build_pull_title(task))} -->"
    return "\n\n".join(filter(None, (marker, summary, format_ticks_marker(summary), _SUMMARY_END_MARKER)))


def has_current_texts(task: BoardTask, pull: ForgePull) -> bool:
    """Return whether SWOOSH has written the subject and the summary of the task's submission into the pull request."""
    marker = SUMMARY_PATTERN.search(pull.text)
    return marker is not None and marker["texts"] == _hash_texts(task)


def format_agent_markdown(text: str) -> str:
    """Make an agent's Markdown safe to post. Quote it if a block that it leaves open would swallow the next text."""
    safe = sanitize_markdown_blocks(text).strip()
    last = MarkdownIt().parse(f"{safe}\n\nend")[-1]
    is_closed = last.type == "paragraph_close" and not _OTHER_BLOCK_PATTERN.search(safe)
    return safe if is_closed else format_safe_block_quote(text)


def _format_title(text: str) -> str:
    return sanitize_title(to_short_line(text, _TITLE_CHARS))


def _split_draft_prefix(title: str) -> tuple[str, str]:
    prefix = _DRAFT_PREFIX_PATTERN.match(title)
    end = prefix.end() if prefix else 0
    return title[:end], title[end:]


def _hash_title(title: str) -> str:
    return compute_hex_digest("pull-title", _split_draft_prefix(title)[1].encode())[:_HASH_DIGITS]


def _hash_texts(task: BoardTask) -> str:
    return compute_hex_digest("pull-texts", f"{task.subject or task.title}\n{task.note}".encode())[:_HASH_DIGITS]
