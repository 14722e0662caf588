"""Parses Markdown into a tree of allowed nodes, so that the web page never has to treat anybody's text as HTML.

The parser reads CommonMark with GitHub's tables, strikethrough, task lists and bare URLs. HTML stays text. Only http,
https and mailto URLs become links, and an image becomes a link to its URL, so showing a text fetches nothing.

The limits below bound the time that parsing hostile text can take. Text that exceeds a limit is shown as plain text, so
nothing is lost.
"""

import re
from functools import cache
from typing import TYPE_CHECKING

import msgspec

from cluster.agents.policy.views.highlight import SyntaxToken, highlight_code, replace_hidden_characters
from cluster.common.slices import Sliced

if TYPE_CHECKING:
    from markdown_it import MarkdownIt
    from markdown_it.token import Token as Parsed

TREE_DEPTH_MAX = 12
PARSED_LINES_MAX = 1_000
BLOCK_TOKENS_MAX = 6_000
"""The Markdown parser may produce at most this many block tokens for one text. A table cell takes three tokens.

The parser pads short rows, so a small text can make a huge table.
"""
PARAGRAPH_CHARS_MAX = 4_096
OPENING_BRACKETS_MAX = 1_000
"""Links are parsed only until a Markdown text has had this many opening brackets in total.

The parser searches for the end of a link at each opening bracket, which is slow.
"""
TOTAL_LINK_CHARS_MAX = 65_536
"""The URLs of all links in a Markdown text may have at most this many characters in total.

The limit is on the total, because reference links can repeat one long URL many times.
"""
COLOURED_CHARS_MAX, COLOURED_BLOCK_CHARS_MAX, COLOURED_LINES_MAX, COLOURED_LINE_CHARS_MAX = 16_384, 2_048, 100, 200
"""How much code gets colours: in the whole text, and in one block."""
_PARSER_NESTING_MAX = 20
"""The parser drops content that is nested more deeply than this."""
_HIGHLIGHTED_LANGUAGES = (
    "bash c console cpp c++ cs csharp css diff docker dockerfile go golang html ini java javascript js json jsx kotlin "
    "php py python rb ruby rs rust sh shell sql swift toml ts tsx typescript xml yaml yml zsh"
)
"""Lists the languages in which Markdown code blocks are highlighted.

The author of a task must not be able to choose among all of Pygments' lexers, since some lexers take very long on
unusual text.
"""
_CHARS_PER_SLICE = 200
_TOKENS_PER_SLICE = 20
_URL_CHARS_MAX = 2_048
_ALLOWED_URL_PATTERN = re.compile(r"(?:https?://[^\s/]|mailto:)\S+", re.IGNORECASE)
_BARE_URL_PATTERN = re.compile(r"\b(https?://[\w-][^\s<>\"'`\ufffd]*[\w/=#-])")
_CHECKBOX_PATTERN = re.compile(r"\[([ xX])\] +")


class MarkdownNode(msgspec.Struct, omit_defaults=True):
    """Represents an element of a Markdown tree, named as in HTML. Its ``children`` are nodes and text.

    Attributes:
        tag: It is one of p, h1 to h6, blockquote, ul, ol, li, pre, hr, table, thead, tbody, tr, th, td, a, code, em,
        strong, s and br.
        href: It is the address of an ``a``.
        start: It is the first number of an ``ol``, unless that is 1.
        checked: It is set on an ``li`` that has a checkbox.
        align: It aligns a ``th`` or ``td`` to the left, center or right.
        lines: They are the content of a ``pre``, which has no children. ``language`` comes from its fence.
    """

    tag: str
    children: list[MarkdownNode | str] = []
    href: str | None = None
    start: int | None = None
    checked: bool | None = None
    align: str | None = None
    language: str | None = None
    lines: list[list[SyntaxToken]] | None = None


def parse_markdown_tree(text: str) -> Sliced[list[MarkdownNode | str]]:
    """Parse a Markdown text into a list of block nodes."""
    lines = replace_hidden_characters(text).split("\n")
    definitions: dict[str, object] = {}
    parser = _get_markdown_parser()
    blocks = _LimitedTokenList()
    tree = _MarkdownTreeBuilder()
    try:
        parser.block.parse("\n".join(lines[:PARSED_LINES_MAX]) + "\n", parser, definitions, blocks)
    except _MarkdownTooComplex:
        return [MarkdownNode("pre", lines=highlight_code(text))]
    yield
    for number, block in enumerate(blocks, 1):
        if block.type == "inline":
            _add_paragraph(tree, block.content, definitions)
        elif block.type in ("fence", "code_block"):
            _add_code_block(tree, block.content.removesuffix("\n"), "".join(block.info.split()[:1]))
        elif not block.hidden:
            tree.open_or_close_element(block)
        if len(block.content) > _CHARS_PER_SLICE or number % _TOKENS_PER_SLICE == 0:
            yield
    if rest := lines[PARSED_LINES_MAX:]:
        _add_code_block(tree, "\n".join(rest), "")
    return tree.root.children


def get_address_if_safe_link(address: str) -> str | None:
    """Return ``address`` if it is an http, https or mailto URL that the web page may safely link to, or else None."""
    is_allowed = len(address) <= _URL_CHARS_MAX and address.isprintable() and _ALLOWED_URL_PATTERN.fullmatch(address)
    return address if is_allowed else None


@cache
def _get_markdown_parser() -> MarkdownIt:
    from markdown_it import MarkdownIt

    return MarkdownIt("commonmark", {"html": False, "maxNesting": _PARSER_NESTING_MAX}).enable(
        ["table", "strikethrough"]
    )


class _MarkdownTooComplex(Exception):
    """Signals that a Markdown text has too many blocks, or nests them too deeply, to be parsed."""


class _LimitedTokenList(list["Parsed"]):
    """Collects the parser's tokens, and stops the parser when a limit is reached."""

    def append(self, token: Parsed) -> None:
        if len(self) >= BLOCK_TOKENS_MAX or token.level >= _PARSER_NESTING_MAX - 1:
            raise _MarkdownTooComplex
        super().append(token)


class _MarkdownTreeBuilder:
    """Builds nodes from the parser's tokens, which open and close elements."""

    def __init__(self) -> None:
        self.root = MarkdownNode("")
        self.open = [self.root]
        """The open elements. For markup that is left out, the one around it is repeated."""
        self.brackets = self.link_chars = self.coloured_chars = 0
        """How much of each limit the text has asked for so far."""

    def get_safe_link_within_length_limit(self, attribute: object) -> str | None:
        self.link_chars += len(str(attribute))
        return get_address_if_safe_link(str(attribute)) if self.link_chars <= TOTAL_LINK_CHARS_MAX else None

    def add_child(self, child: MarkdownNode | str) -> None:
        children = self.open[-1].children
        if isinstance(child, str) and children and isinstance(children[-1], str):
            children[-1] += child
        elif child:
            children.append(child)

    def open_or_close_element(self, token: Parsed) -> None:
        if token.nesting < 0:
            self.open.pop()
            return
        node = _build_element_from_token(self, token) if len(self.open) <= TREE_DEPTH_MAX else None
        if node:
            self.add_child(node)
        if token.nesting > 0:
            self.open.append(node or self.open[-1])

    def add_text_or_link(self, text: str, address: str | None = None) -> None:
        """Add ``text`` to the tree as a link to ``address``.

        Without ``address``, turn the bare URLs in the text into links.

        If a link is already open, add plain text, since links cannot be nested.
        """
        if any(node.tag == "a" for node in self.open):
            self.add_child(text)
        elif address:
            self.add_child(MarkdownNode("a", [text], href=address))
        else:
            for number, part in enumerate(_BARE_URL_PATTERN.split(text)):
                self.add_child(MarkdownNode("a", [part], href=part) if number % 2 else part)


def _build_element_from_token(tree: _MarkdownTreeBuilder, token: Parsed) -> MarkdownNode | None:
    if token.tag == "a":
        address = tree.get_safe_link_within_length_limit(token.attrs["href"])
        return MarkdownNode("a", href=address) if address else None
    start = token.attrs.get("start")
    style = token.attrs.get("style")
    align = str(style).removeprefix("text-align:") if style else None
    return MarkdownNode(token.tag, start=None if start is None else int(start), align=align)


def _add_paragraph(tree: _MarkdownTreeBuilder, text: str, definitions: dict[str, object]) -> None:
    item = next((node for node in tree.open[-2:] if node.tag == "li"), None)
    if item and item.children in ([], [MarkdownNode("p")]) and (box := _CHECKBOX_PATTERN.match(text)):
        item.checked = box[1] != " "
        text = text[box.end() :]
    tree.brackets += text.count("[")
    if len(text) > PARAGRAPH_CHARS_MAX or ("[" in text and tree.brackets > OPENING_BRACKETS_MAX):
        tree.add_text_or_link(text)
        return
    for token in _get_markdown_parser().parseInline(text, definitions)[0].children or ():
        match token.type:
            case "text":
                # An entity may stand for a control character.
                tree.add_text_or_link(replace_hidden_characters(token.content))
            case "code_inline":
                tree.add_child(MarkdownNode("code", [token.content]))
            case "image":
                tree.add_text_or_link(
                    replace_hidden_characters(token.content) or "image",
                    tree.get_safe_link_within_length_limit(token.attrs["src"]),
                )
            case _:
                tree.open_or_close_element(token)


def _add_code_block(tree: _MarkdownTreeBuilder, code: str, language: str) -> None:
    lines = code.split("\n")
    is_small = len(lines) <= COLOURED_LINES_MAX and max(map(len, lines)) <= COLOURED_LINE_CHARS_MAX
    lexer = ""
    if is_small and len(code) <= COLOURED_BLOCK_CHARS_MAX and language.lower() in _HIGHLIGHTED_LANGUAGES.split():
        tree.coloured_chars += len(code)
        if tree.coloured_chars <= COLOURED_CHARS_MAX:
            lexer = "csharp" if language.lower() == "java" else language  # Java's lexer takes cubic time
    tree.add_child(MarkdownNode("pre", language=language[:40] or None, lines=highlight_code(code, language=lexer)))
