"""Finds the quotations in a collaborator's text, and whose words they repeat.

A forge's "Quote reply" copies the source of a comment, with all that was hidden in it. So a quotation is filtered like
an outsider's text, also if nothing shows where it came from. "Reference in new issue" copies the source too, and marks
it only with a line below it.
"""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import lru_cache
from typing import NamedTuple

from cluster.agents.forges.policy.material import remove_gap_notes
from cluster.agents.forges.policy.sign_offs import MAIL_HEADER_PATTERN

_MAY_QUOTE_PATTERN = re.compile(r"^[ \t*+\d.)-]*>|^From: |<blockquote", re.MULTILINE | re.IGNORECASE)
_QUOTE_PREFIX_PATTERN = re.compile(r"[ \t*+\d.)-]*> ?")
_ENCLOSED_QUOTATION_PATTERN = re.compile(
    r"^>>>[ \t]*\n(?P<gitlab>.*?)\n>>>[ \t]*$|^<blockquote[^<>]*>(?P<html>.*)</blockquote>",
    re.MULTILINE | re.DOTALL | re.IGNORECASE,
)
_COPY_CREDIT_PATTERN = re.compile(r"^[ >]*_Originally posted by @(?P<author>\w[\w.-]*)(?:\[bot\])? in ", re.MULTILINE)
_CHUNK_CHARS = 16
_REPEATED_SHARE = 0.7
"""A paragraph repeats a text that has this share of its chunks. Logs of different runs have less in common."""


@dataclass(frozen=True, slots=True)
class QuotableText:
    """Holds a text that others may have quoted. ``edited_ms`` is when it last changed, or 0 if it is not known to."""

    author: str
    text: str
    is_trusted: bool
    at_ms: int
    edited_ms: int = 0


class Passage(NamedTuple):
    """Holds some lines of a text as they are written. For a quotation, ``quoted`` is its content."""

    source: str
    quoted: str | None = None


def may_have_quotation(text: str) -> bool:
    """Return whether a text must be parsed to find its quotations."""
    return bool(_MAY_QUOTE_PATTERN.search(text) or _COPY_CREDIT_PATTERN.search(text))


def list_copied_texts(text: str) -> list[tuple[str, str]]:
    """List the author and the source of what "Reference in new issue" has copied into a text."""
    credits = _COPY_CREDIT_PATTERN.finditer(text)
    return [(each["author"] + "[bot]" * ("[bot]" in each[0]), text[: each.start()]) for each in credits]


def split_into_passages(text: str) -> Iterator[Passage]:
    """Split a text into its quotations and its writer's own words. Joined with line breaks, they are the text."""
    text = re.sub("\r\n?", "\n", text)
    lines = text.split("\n")
    quotations = {start: (end, quoted) for start, end, quoted in _find_quotations(text, lines)}
    position = 0
    for start, (end, quoted) in sorted(quotations.items()):
        if start < position:
            continue
        if start > position:
            yield Passage("\n".join(lines[position:start]))
        yield Passage("\n".join(lines[start:end]), quoted)
        position = end
    if position < len(lines):
        yield Passage("\n".join(lines[position:]))


def _find_quotations(text: str, lines: list[str]) -> Iterator[tuple[int, int, str]]:
    """Yield the first line of each quotation, the line after its last, and its content."""
    from markdown_it import MarkdownIt  # most processes never need its parser

    tokens = MarkdownIt().disable(["html_block", "inline"]).parse(text)
    code = {line for each in tokens if each.type in ("fence", "code_block") and each.map for line in range(*each.map)}
    quoted = {line for each in tokens if each.type == "blockquote_open" and each.map for line in range(*each.map)}
    prefixes = {number: found for number in quoted if (found := _QUOTE_PREFIX_PATTERN.match(lines[number]))}
    for start in sorted(each for each in prefixes if each - 1 not in prefixes):
        end = start
        while end in prefixes:
            end += 1
        yield start, end, "\n".join(lines[each][prefixes[each].end() :] for each in range(start, end))
    for found in _ENCLOSED_QUOTATION_PATTERN.finditer(text):
        start = text.count("\n", 0, found.start())
        if start not in code and not text[found.end() :].partition("\n")[0].strip():
            yield start, start + found[0].count("\n") + 1, found["gitlab"] or found["html"] or ""
    if (mail := MAIL_HEADER_PATTERN.search(text)) and (start := text.count("\n", 0, mail.start())) not in code:
        yield start, len(lines), "\n".join(lines[start + 1 :])
    for _, copied in list_copied_texts(text)[-1:]:
        end = copied.rstrip().count("\n") + 1
        if copied.strip() and end - 1 not in quoted:  # GitHub marks its copy as a quotation
            yield 0, end, "\n".join(lines[:end])


def find_outside_author(displayed: str, quoted_ms: int, others: Sequence[QuotableText]) -> str | None:
    """Return the outsider whose words a quotation may repeat, or None if it repeats none.

    ``displayed`` is the quotation's visible text, and ``others`` are the texts that its quoter may have seen. Words
    belong to the one who wrote them first. If nobody has them, they may be from a comment that was edited since.
    """
    paragraphs = [words for each in re.split(r"\n[>\s]*\n", displayed) if (words := _join_words(each))]
    whole = _join_words(displayed)
    oldest_first = sorted(others, key=lambda each: each.at_ms)
    edited = [each.author for each in others if not each.is_trusted and each.at_ms <= quoted_ms < each.edited_ms]
    if not whole or all(each.is_trusted for each in others):
        return None
    is_known = False
    for words in dict.fromkeys([whole, *(each for each in paragraphs if len(each) >= _CHUNK_CHARS)]):
        source = next((each for each in oldest_first if _repeats(words, _read_words(each))), None)
        if source and not source.is_trusted:
            return source.author
        is_known |= source is not None
    for each in oldest_first:
        words = _read_words(each)
        if not (each.is_trusted or is_known) and len(words) >= _CHUNK_CHARS and words in whole:
            return each.author
    return edited[-1] if edited and not is_known else None


def _repeats(words: str, source: str) -> bool:
    if len(words) < _CHUNK_CHARS:
        return f" {words} " in f" {source} " if words.isascii() else words in source
    chunks = [words[start : start + _CHUNK_CHARS] for start in range(0, len(words), _CHUNK_CHARS)]
    sample = chunks[:: len(chunks) // 50 + 1]
    return sum(each in source for each in sample) >= _REPEATED_SHARE * len(sample)


@lru_cache(maxsize=1_024)
def _read_words(source: QuotableText) -> str:
    """Return the displayed words of a text."""
    from cluster.agents.forges.policy.visible_text import extract_visible_text  # most processes never need its parser

    return _join_words(extract_visible_text(source.text).text)


def _join_words(text: str) -> str:
    """Return the words of a displayed text. A quotation of selected text may lack its markup and its addresses."""
    without_addresses = re.sub(r"\]\(\S+\)", " ", remove_gap_notes(text))
    return " ".join(re.findall(r"[^\W_]+", without_addresses.lower()))
