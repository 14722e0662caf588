"""Fits a long issue into a task, which then says where its text ends and where the rest is.

Webhooks, ingestion, polling and the import must all give an issue the same text, or each would take the task of the
others for an edit.
"""

import re
from bisect import bisect_right
from typing import NamedTuple

from swoosh import canonical, limits

_TEXT_BYTES_MAX = limits.BODY_BYTES_MAX - 32 * 1024
"""A task is added with one request, which also needs room for the longest title."""
_SHORT_TITLE_CHARS = 200
_WORD_CHARS_MAX = 2_000
_ASCII_WORD_PATTERN = re.compile(r"[!-~]*")


class FittedIssue(NamedTuple):
    """Holds the title and the text of an issue's task. ``is_cut`` says that the issue's text goes on."""

    title: str
    text: str
    is_cut: bool


def fit_issue_into_task(title: str, text: str, place: str) -> FittedIssue:
    """Return what a task keeps of a sanitized issue. ``place`` is the issue's address, or else its name.

    A title that is too long is shortened, and the text then begins with all of it.
    """
    if len(title) > limits.TEXT_CHARS_MAX:
        text = f"{title}\n\n{text}".strip()
        title = f"{_cut_between_words(title, _SHORT_TITLE_CHARS)}…"
    if _does_text_fit(text):
        return FittedIssue(title, text, is_cut=False)
    note = f"\n\n[The text ends here, because a task has no room for more.] The rest is in {place}"
    lengths = range(1, limits.BRIEF_CHARS_MAX)
    longest = bisect_right(lengths, False, key=lambda length: not _does_text_fit(text[:length] + note))
    return FittedIssue(title, _cut_between_words(text, longest) + note, is_cut=True)


def _does_text_fit(text: str) -> bool:
    return len(text) <= limits.BRIEF_CHARS_MAX and len(canonical.encode(text)) <= _TEXT_BYTES_MAX


def _cut_between_words(text: str, chars: int) -> str:
    """Return at most ``chars`` characters. A word stays whole, since no scan would find the first half of a secret."""
    begun = _ASCII_WORD_PATTERN.match(text[: chars + 1][::-1])
    assert begun is not None, "the pattern matches an empty text"
    is_word = 0 < begun.end() <= min(chars, _WORD_CHARS_MAX)
    return text[: chars + 1 - begun.end() if is_word else chars].rstrip()
