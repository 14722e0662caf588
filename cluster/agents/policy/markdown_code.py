"""Finds the parts of a Markdown text that every forge reads as code. In doubt, a part is no code."""

import re
from collections.abc import Iterator
from itertools import accumulate

from markdown_it import MarkdownIt
from markdown_it.token import Token

_CODE_SPAN_PATTERN = re.compile(r"(?<![`\\])(`++)(?P<code>[^\n]+?)(?<!`)\1(?!`)")
_DISPUTED_LINE_PATTERN = re.compile(r"^[\s>*+\d.)-]*(?:\$\$|\\\[|\[\^|:\s|\t)|^\s*>>>|^\s*(?:[-*+]|\d+[.)])\s*$")
"""Matches the start of a block that only some forges know, and after which they may pair fences differently."""
_DISPUTED_INLINE_PATTERN = re.compile(r"`|\\\(|\[\[|(?:://|www\.|\]\()\S*\x00|^[ |:-]*\|[ |:-]*$", re.MULTILINE)
"""Matches what may split or swallow a code span, in a paragraph whose spans are replaced with NUL."""


def find_certain_code(text: str) -> Iterator[range]:
    """Yield the positions of the code in ``text``, which must be posted with its HTML disabled."""
    if "\r" in text or re.match(r"\s*(?:---|\+\+\+|;;;)", text):  # front matter
        return
    lines = text.split("\n")
    starts = [0, *accumulate(len(line) + 1 for line in lines)]
    for token in MarkdownIt("commonmark", {"html": False}).parse(text):
        if token.map is None or token.type not in ("fence", "inline"):
            continue
        first, end = token.map
        if token.type == "fence":
            if not _is_plain_fence(token, lines):
                return
            yield range(starts[first + 1], starts[end - 1])
        elif any(_DISPUTED_LINE_PATTERN.match(line) for line in lines[first:end]):
            return
        else:
            yield from _find_code_spans(token, text, starts[first], starts[end] - 1)


def _is_plain_fence(fence: Token, lines: list[str]) -> bool:
    assert fence.map, "a block has lines"
    first, end = fence.map
    is_closed = end - first > 1 and lines[end - 1].strip("> ") == fence.markup
    follows_empty_item = first > 0 and _DISPUTED_LINE_PATTERN.match(lines[first - 1])
    has_other_fence = re.search(r"^\s*(?:```|~~~)", fence.content, re.MULTILINE)
    return is_closed and not (follows_empty_item or has_other_fence or "\t" in lines[first] + lines[end - 1])


def _find_code_spans(paragraph: Token, text: str, start: int, end: int) -> Iterator[range]:
    spans = list(_CODE_SPAN_PATTERN.finditer(text, start, end))
    parsed = [each.content.strip() for each in paragraph.children or () if each.type == "code_inline"]
    rest = _CODE_SPAN_PATTERN.sub("\0", text[start:end])
    may_have_formula = "$" in rest and text.count("$", start, end) > 1
    is_disputed = may_have_formula or _DISPUTED_INLINE_PATTERN.search(rest)
    if parsed == [each["code"].strip() for each in spans] and not is_disputed:
        yield from (range(*each.span("code")) for each in spans)
