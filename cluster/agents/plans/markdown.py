"""Finds the checkboxes of a Markdown text, with what stands above and below each. It gives them no meaning.

A checkbox counts if a person who reads the rendered page sees one: also in a quotation, but not in code or a comment.
"""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Iterable, Iterator, Sequence
from copy import copy
from dataclasses import dataclass, field
from itertools import pairwise
from textwrap import dedent

from markdown_it import MarkdownIt
from markdown_it.token import Token

from cluster.agents.policy.plans.model import Note
from cluster.agents.policy.text import short_line

CODE = r"(?P<code>(?<!`)(?P<ticks>`++)[^`]++(?P=ticks))"
"""The pattern of a code span."""
_CODE_OR_COMMENT = re.compile(rf"{CODE}|(?P<comment><!--.*?-->)|<!--.*", re.DOTALL)
_BOX = re.compile(r"\[(?P<symbol>[xX]|[^\w\]\n])\](?P<star>\\?\*)?\s+(?=\S)")
_LIKE_A_BOX = re.compile(r"[>\s#|]*+(?:[-+*•–—]|\d++[.)])?[\s*_]*+(?:\\?\[\s*+[xX]?\s*+\\?\](?![(:\[])|[☐□])")
_QUOTED = re.compile(r"\s*>(?: ?>)*")
_UNFINISHED = re.compile(r"(?:,|\b(?:a|an|and|as|at|by|for|from|in|into|of|on|or|the|to|with))\Z")
_FILE_NAME = re.compile(r"[\w./-]+\.[A-Za-z]")
_FIELD = re.compile(r"\w+:(?:\s|\Z)")
_WRAPPED_CHARS_MAX = 300


@dataclass(frozen=True, slots=True)
class Heading:
    """A heading, and the paragraphs between it and the first list or heading below it."""

    level: int
    title: str
    line: int
    paragraphs: list[str] = field(default_factory=list)


@dataclass(slots=True, eq=False)
class Checkbox:
    """A list item that begins with a checkbox.

    Attributes:
        symbol: what stands between the brackets.
        starred: whether a star follows them, as in ``[ ]*``.
        paragraph: the item's first paragraph without the checkbox and without comments.
        above: the first lines of the list items that it is nested in, outermost first.
        body: the indexes of the item's lines after its first paragraph.
    """

    line: int
    symbol: str
    starred: bool
    paragraph: str
    headings: tuple[Heading, ...]
    above: tuple[str, ...]
    body: range
    parent: Checkbox | None
    children: list[Checkbox] = field(default_factory=list)


@dataclass(frozen=True, slots=True)
class CodeBlock:
    """A fenced block of code. ``line`` is that of its opening fence."""

    line: int
    language: str
    text: str


class Document:
    """A Markdown file. ``name`` is what messages call it."""

    def __init__(self, text: str, name: str) -> None:
        text = normalized(text).replace("\N{NO-BREAK SPACE}", " ")
        self.name, self.lines = name, text.split("\n")
        self._tokens = MarkdownIt("commonmark", {"maxNesting": 100}).disable(["inline", "text_join"]).parse(text)
        self._headings: list[tuple[Heading, ...]] = []
        self.checkboxes = list(_checkboxes(self._tokens, self._headings))
        self._box_lines = {box.line - 1 for box in self.checkboxes}
        self.code_blocks = [
            CodeBlock(token.map[0] + 1, token.info.strip(), token.content)
            for token in self._tokens
            if token.type == "fence" and token.map
        ]

    def sections(self) -> list[tuple[tuple[Heading, ...], range]]:
        """Each heading, after those that it stands under, with the indexes of the lines that stand under it."""
        ends = {each.line: len(self.lines) for each in (self._headings[-1] if self._headings else ())}
        for before, headings in pairwise(self._headings):
            ends.update((each.line, headings[-1].line - 1) for each in before[len(headings) - 1 :])
        return [(headings, range(headings[-1].line, ends[headings[-1].line])) for headings in self._headings]

    def with_items(self, items: Sequence[Checkbox]) -> Document:
        """This document with more items. The checkboxes that stand in them become their text."""
        inside, document = {number for item in items for number in item.body}, copy(self)
        outside = (box for box in self.checkboxes if box.line - 1 not in inside)
        document.checkboxes = sorted([*items, *outside], key=lambda box: box.line)
        return document

    def text_below(self, box: Checkbox, without: Iterable[Checkbox]) -> str:
        """What an item has after its first paragraph, without these nested items and without its indentation."""
        lines, start = list[str](), box.body.start
        for nested in without:
            lines += self.lines[start : nested.line - 1]
            start = nested.body.stop
            if lines and lines[-1].strip() and not self.lines[start - 1].strip():
                lines.append("")
        lines += self.lines[start : box.body.stop]
        if not lines:
            return ""
        if quoted := _QUOTED.match(self.lines[box.line - 1]):
            lines = [line.removeprefix(quoted[0]) for line in lines]
        return dedent("\n".join(lines)).rstrip()

    def prose(self) -> Iterator[tuple[int, str]]:
        """The number and the text of each line that is outside of code and of items with a checkbox."""
        in_items = {
            number for box in self.checkboxes if not box.parent for number in range(box.line - 1, box.body.stop)
        }
        for token in self._tokens:
            if token.type == "inline" and token.map and token.map[0] not in in_items:
                yield from enumerate(token.content.split("\n"), token.map[0] + 1)

    def missed_checkboxes(self) -> Iterator[Note]:
        """Notes on the lines that look like an item and are none, except in closed code blocks and comments."""
        explained = self._box_lines | {box.line - 1 for box in self.checkboxes}
        for token in self._tokens:
            if token.map and _is_closed_block(token):
                explained.update(range(*token.map))
        for number, line in enumerate(self.lines):
            if number not in explained and _LIKE_A_BOX.match(line):
                yield Note(
                    self.name,
                    number + 1,
                    f"{short_line(line, 80)!r} is not read as an item; write `- [ ] Title`, outside of code and HTML, "
                    "and indent it at most four spaces more than the item above",
                )


def normalized(text: str) -> str:
    """A text with Unix line ends, without a byte order mark, and in the Unicode form that the board requires."""
    return unicodedata.normalize("NFC", text).removeprefix("\ufeff").replace("\r\n", "\n").replace("\r", "\n")


def split_wrapped(paragraph: str) -> tuple[str, str]:
    """A paragraph's first line, joined with the lines that plainly continue its sentence, and the other lines."""
    first, *rest = map(str.strip, paragraph.split("\n"))
    while rest and len(first) + len(rest[0]) < _WRAPPED_CHARS_MAX and not first.endswith((".", "!", "?")):
        if first.endswith("/") and _FILE_NAME.match(rest[0]):
            first += rest.pop(0)
        elif _UNFINISHED.search(first) or (rest[0].lstrip("`(")[:1].islower() and not _FIELD.match(rest[0])):
            first += f" {rest.pop(0)}"
        else:
            break
    return first, "\n".join(rest)


def _is_closed_block(token: Token) -> bool:
    if token.type == "fence" and token.map:
        return token.content[-1:] in ("", "\n") and token.content.count("\n") == token.map[1] - token.map[0] - 2
    return token.type == "html_block" and token.content.lstrip().startswith("<!--") and "-->" in token.content


def _checkboxes(tokens: list[Token], all_headings: list[tuple[Heading, ...]]) -> Iterator[Checkbox]:
    """Also appends each heading to ``all_headings``, after those that it stands under."""
    headings: tuple[Heading, ...] = ()
    introduced: Heading | None = None
    items: list[tuple[str, Checkbox | None]] = []  # of each list item around here: its title, its nearest checkbox
    for position, token in enumerate(tokens):
        if token.type == "list_item_open":
            items.append(("", items[-1][1] if items else None))
            introduced = None
        elif token.type == "list_item_close":
            items.pop()
        elif token.type == "inline" and token.map:
            block, item = tokens[position - 1], tokens[position - 2]
            if position > 1 and item.type == "list_item_open" and item.map and block.map:
                found, parent = _BOX.match(token.content), items[-1][1]
                paragraph = _without_comments(token.content[found.end() if found else 0 :])
                box = parent
                if found and paragraph:
                    above, body = tuple(title for title, _ in items if title), range(block.map[1], item.map[1])
                    line, starred = item.map[0] + 1, bool(found["star"])
                    box = Checkbox(line, found["symbol"], starred, paragraph, headings, above, body, parent)
                    if parent:
                        parent.children.append(box)
                    yield box
                items[-1] = (paragraph.partition("\n")[0], box)
            elif block.type == "heading_open" and not block.level:
                introduced = Heading(int(block.tag[1:]), _without_comments(token.content), token.map[0] + 1)
                headings = (*(each for each in headings if each.level < introduced.level), introduced)
                all_headings.append(headings)
            elif introduced:
                introduced.paragraphs.append(token.content)


def _without_comments(text: str) -> str:
    if "<!--" in text:
        text = _CODE_OR_COMMENT.sub(lambda found: "" if found["comment"] else found[0], text)
    return text.strip()
