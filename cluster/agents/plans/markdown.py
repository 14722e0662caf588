"""Finds the checkboxes of a Markdown text, with the headings above and the text below each checkbox.

This module does not interpret the checkboxes as tasks. It finds every checkbox that is visible on the rendered page,
including those in block quotes, but not those in code or comments.
"""

import re
import unicodedata
from collections.abc import Iterable, Iterator, Sequence
from copy import copy
from dataclasses import dataclass, field
from itertools import pairwise
from textwrap import dedent

from markdown_it import MarkdownIt
from markdown_it.token import Token

from cluster.agents.policy.plans.model import PlanParserNote
from cluster.common.text import to_short_line

CODE_SPAN_PATTERN = r"(?P<code>(?<!`)(?P<ticks>`++)[^`]++(?P=ticks))"
"""This pattern matches a Markdown code span."""
_CODE_OR_COMMENT = re.compile(rf"{CODE_SPAN_PATTERN}|(?P<comment><!--.*?-->)|<!--.*", re.DOTALL)
_CHECKBOX_PATTERN = re.compile(r"\[(?P<symbol>[xX]|[^\w\]\n])\](?P<star>\\?\*)?\s+(?=\S)")
_CHECKBOX_LOOKALIKE_PATTERN = re.compile(
    r"[>\s#|]*+(?:[-+*•–—]|\d++[.)])?[\s*_]*+(?:\\?\[\s*+[xX]?\s*+\\?\](?![(:\[])|[☐□])"
)
_BLOCKQUOTE_PREFIX = re.compile(r"\s*>(?: ?>)*")
_UNFINISHED_SENTENCE_END = re.compile(r"(?:,|\b(?:a|an|and|as|at|by|for|from|in|into|of|on|or|the|to|with))\Z")
_FILE_NAME_PATTERN = re.compile(r"[\w./-]+\.[A-Za-z]")
_FIELD_LABEL_PATTERN = re.compile(r"\w+:(?:\s|\Z)")
_JOINED_LINE_CHARS_MAX = 300


@dataclass(frozen=True, slots=True)
class MarkdownHeading:
    """Holds a heading, and the paragraphs between it and the next list or heading."""

    level: int
    title: str
    line: int
    paragraphs: list[str] = field(default_factory=list)


@dataclass(slots=True, eq=False)
class Checkbox:
    """Represents a list item that begins with a checkbox.

    Attributes:
        symbol: It is the character between the brackets.
        starred: It is true if a star follows the brackets, as in ``[ ]*``.
        paragraph: It is the item's first paragraph, without the checkbox and without comments.
        above: It holds the first lines of the enclosing list items, outermost first.
        body: It holds the indexes of the item's lines after its first paragraph.
        lead_in: It is the last line of text before the outermost list, under the same heading.
    """

    line: int
    symbol: str
    starred: bool
    paragraph: str
    headings: tuple[MarkdownHeading, ...]
    above: tuple[str, ...]
    body: range
    parent: Checkbox | None
    children: list[Checkbox] = field(default_factory=list)
    lead_in: str = ""


@dataclass(frozen=True, slots=True)
class CodeBlock:
    """Holds a fenced code block. ``line`` is the line number of its opening fence."""

    line: int
    language: str
    text: str


class MarkdownDocument:
    """Parses a Markdown file into checkboxes, headings and code blocks. ``name`` identifies the file in messages."""

    def __init__(self, text: str, name: str) -> None:
        text = normalize_plan_text(text).replace("\N{NO-BREAK SPACE}", " ")
        self.name = name
        self.lines = text.split("\n")
        self._tokens = MarkdownIt("commonmark", {"maxNesting": 100}).disable(["inline", "text_join"]).parse(text)
        self._headings: list[tuple[MarkdownHeading, ...]] = []
        self.checkboxes = list(_parse_checkboxes(self._tokens, self._headings))
        self._box_lines = {box.line - 1 for box in self.checkboxes}
        self.code_blocks = [
            CodeBlock(token.map[0] + 1, token.info.strip(), token.content)
            for token in self._tokens
            if token.type == "fence" and token.map
        ]

    def list_sections(self) -> list[tuple[tuple[MarkdownHeading, ...], range]]:
        """List the document's sections as pairs of headings and line indexes.

        The headings of a section are its enclosing headings, followed by its own heading.
        """
        ends = {each.line: len(self.lines) for each in (self._headings[-1] if self._headings else ())}
        for before, headings in pairwise(self._headings):
            ends.update((each.line, headings[-1].line - 1) for each in before[len(headings) - 1 :])
        return [(headings, range(headings[-1].line, ends[headings[-1].line])) for headings in self._headings]

    def copy_with_extra_items(self, items: Sequence[Checkbox]) -> MarkdownDocument:
        """Return a copy of this document whose checkboxes also include ``items``.

        An existing checkbox that lies inside one of ``items`` becomes part of that item's text.
        """
        inside = {number for item in items for number in item.body}
        document = copy(self)
        outside = (box for box in self.checkboxes if box.line - 1 not in inside)
        document.checkboxes = sorted([*items, *outside], key=lambda box: box.line)
        return document

    def extract_item_body(self, box: Checkbox, without: Iterable[Checkbox]) -> str:
        """Return the dedented text after an item's first paragraph, leaving out the nested items in ``without``."""
        lines = list[str]()
        start = box.body.start
        for nested in without:
            lines += self.lines[start : nested.line - 1]
            start = nested.body.stop
            if lines and lines[-1].strip() and not self.lines[start - 1].strip():
                lines.append("")
        lines += self.lines[start : box.body.stop]
        if not lines:
            return ""
        if quoted := _BLOCKQUOTE_PREFIX.match(self.lines[box.line - 1]):
            lines = [line.removeprefix(quoted[0]) for line in lines]
        return dedent("\n".join(lines)).rstrip()

    def iter_prose_lines(self) -> Iterator[tuple[int, str]]:
        """Yield the number and the text of each line that is outside of code and of checkbox items."""
        in_items = {
            number for box in self.checkboxes if not box.parent for number in range(box.line - 1, box.body.stop)
        }
        for token in self._tokens:
            if token.type == "inline" and token.map and token.map[0] not in in_items:
                yield from enumerate(token.content.split("\n"), token.map[0] + 1)

    def find_malformed_checkboxes(self) -> Iterator[PlanParserNote]:
        """Yield a note for each line that looks like a checkbox item but does not parse as a checkbox item.

        Ignore lines inside closed code blocks and comments.
        """
        explained = self._box_lines | {box.line - 1 for box in self.checkboxes}
        for token in self._tokens:
            if token.map and _is_closed_fence_or_comment(token):
                explained.update(range(*token.map))
        for number, line in enumerate(self.lines):
            if number not in explained and _CHECKBOX_LOOKALIKE_PATTERN.match(line):
                yield PlanParserNote(
                    self.name,
                    number + 1,
                    f"{to_short_line(line, 80)!r} is not read as an item; write `- [ ] Title`, "
                    "outside of code and HTML, "
                    "and indent it at most four spaces more than the item above",
                )


def normalize_plan_text(text: str) -> str:
    """Convert the text to Unix line ends and to the Unicode form that the board requires, and remove a byte order
    mark.
    """
    return unicodedata.normalize("NFC", text).removeprefix("\ufeff").replace("\r\n", "\n").replace("\r", "\n")


def split_wrapped_title(paragraph: str) -> tuple[str, str]:
    """Split a paragraph into a title and the remaining lines.

    The title is the first line, joined with any lines that clearly continue its sentence.
    """
    first, *rest = map(str.strip, paragraph.split("\n"))
    while rest and len(first) + len(rest[0]) < _JOINED_LINE_CHARS_MAX and not first.endswith((".", "!", "?")):
        if first.endswith("/") and _FILE_NAME_PATTERN.match(rest[0]):
            first += rest.pop(0)
        elif _UNFINISHED_SENTENCE_END.search(first) or (
            rest[0].lstrip("`(")[:1].islower() and not _FIELD_LABEL_PATTERN.match(rest[0])
        ):
            first += f" {rest.pop(0)}"
        else:
            break
    return first, "\n".join(rest)


def _is_closed_fence_or_comment(token: Token) -> bool:
    if token.type == "fence" and token.map:
        return token.content[-1:] in ("", "\n") and token.content.count("\n") == token.map[1] - token.map[0] - 2
    return token.type == "html_block" and token.content.lstrip().startswith("<!--") and "-->" in token.content


def _parse_checkboxes(tokens: list[Token], all_headings: list[tuple[MarkdownHeading, ...]]) -> Iterator[Checkbox]:
    """Yield the checkboxes in the tokens.

    Also append each heading, preceded by its enclosing headings, to ``all_headings``.
    """
    headings: tuple[MarkdownHeading, ...] = ()
    introduced: MarkdownHeading | None = None
    lead_in = ""
    items: list[tuple[str, Checkbox | None]] = []  # of each list item around here: its title, its nearest checkbox
    for position, token in enumerate(tokens):
        if token.type == "list_item_open":
            items.append(("", items[-1][1] if items else None))
            introduced = None
        elif token.type == "list_item_close":
            items.pop()
        elif token.type == "inline" and token.map:
            block = tokens[position - 1]
            item = tokens[position - 2]
            if position > 1 and item.type == "list_item_open" and item.map and block.map:
                found = _CHECKBOX_PATTERN.match(token.content)
                parent = items[-1][1]
                paragraph = _strip_html_comments(token.content[found.end() if found else 0 :])
                box = parent
                if found and paragraph:
                    above = tuple(title for title, _ in items if title)
                    body = range(block.map[1], item.map[1])
                    line = item.map[0] + 1
                    starred = bool(found["star"])
                    box = Checkbox(
                        line, found["symbol"], starred, paragraph, headings, above, body, parent, [], lead_in
                    )
                    if parent:
                        parent.children.append(box)
                    yield box
                items[-1] = (paragraph.partition("\n")[0], box)
            elif block.type == "heading_open" and not block.level:
                introduced = MarkdownHeading(int(block.tag[1:]), _strip_html_comments(token.content), token.map[0] + 1)
                headings = (*(each for each in headings if each.level < introduced.level), introduced)
                all_headings.append(headings)
                lead_in = ""
            elif not items:
                lead_in = token.content.rpartition("\n")[2]
                if introduced:
                    introduced.paragraphs.append(token.content)


def _strip_html_comments(text: str) -> str:
    if "<!--" in text:
        text = _CODE_OR_COMMENT.sub(lambda found: "" if found["comment"] else found[0], text)
    return text.strip()
