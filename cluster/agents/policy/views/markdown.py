"""Markdown as a tree of allowed nodes, so that the page never has to treat anybody's text as HTML.

It reads CommonMark with GitHub's tables, strikethrough, task lists and bare addresses. HTML stays text. Only http,
https and mailto addresses become links, and an image becomes a link to it, so showing a text fetches nothing.

The limits below bound the time that hostile text can take. What exceeds one is shown as plain text; nothing is lost.
"""

from __future__ import annotations

import re
from functools import cache

import msgspec
from markdown_it import MarkdownIt
from markdown_it.token import Token as Parsed

from cluster.agents.policy.views.highlight import Token, highlight, visible
from cluster.agents.policy.views.slices import Sliced

DEPTH_MAX = 12
LINES_MAX = 1_000
BLOCK_TOKENS_MAX = 6_000
"""A table cell takes three. The parser fills up short rows, so a small text can make a huge table."""
PARAGRAPH_CHARS_MAX = 4_096
BRACKETS_MAX = 1_000
"""Of the whole text. At each opening bracket, the parser searches for the end of a link."""
LINK_CHARS_MAX = 65_536
"""Of all addresses together. A reference can repeat a long one many times."""
COLOURED_CHARS_MAX, COLOURED_BLOCK_CHARS_MAX, COLOURED_LINES_MAX, COLOURED_LINE_CHARS_MAX = 16_384, 2_048, 100, 200
"""How much code gets colours: in the whole text, and in one block."""
_NESTING_MAX = 20
"""The parser drops what is nested more deeply."""
_LANGUAGES = (
    "bash c console cpp c++ cs csharp css diff docker dockerfile go golang html ini java javascript js json jsx kotlin "
    "php py python rb ruby rs rust sh shell sql swift toml ts tsx typescript xml yaml yml zsh"
)
"""Code in other languages has no colours. Whoever writes a task must not get to choose among all of Pygments' lexers,
since some take very long on unusual text."""
_CHARS_PER_SLICE, _TOKENS_PER_SLICE = 200, 20
_ADDRESS_CHARS_MAX = 2_048
_ADDRESS = re.compile(r"(?:https?://[^\s/]|mailto:)\S+", re.IGNORECASE)
_BARE_ADDRESS = re.compile(r"\b(https?://[\w-][^\s<>\"'`\ufffd]*[\w/=#-])")
_BOX = re.compile(r"\[([ xX])\] +")


class Node(msgspec.Struct, omit_defaults=True):
    """An element, named as in HTML. Its ``children`` are nodes and text.

    Attributes:
        tag: p, h1 to h6, blockquote, ul, ol, li, pre, hr, table, thead, tbody, tr, th, td, a, code, em, strong, s, br.
        href: of an ``a``.
        start: the first number of an ``ol``, unless it is 1.
        checked: of an ``li`` that has a box.
        align: of a ``th`` or ``td``: left, center or right.
        lines: the content of a ``pre``, which has no children. ``language`` is what its fence names.
    """

    tag: str
    children: list[Node | str] = []
    href: str | None = None
    start: int | None = None
    checked: bool | None = None
    align: str | None = None
    language: str | None = None
    lines: list[list[Token]] | None = None


def markdown_tree(text: str) -> Sliced[list[Node | str]]:
    """The blocks of a text."""
    lines = visible(text).split("\n")
    definitions: dict[str, object] = {}
    parser, blocks, tree = _parser(), _Blocks(), _Tree()
    try:
        parser.block.parse("\n".join(lines[:LINES_MAX]) + "\n", parser, definitions, blocks)
    except _TooComplex:
        return [Node("pre", lines=highlight(text))]
    yield
    for number, block in enumerate(blocks, 1):
        if block.type == "inline":
            _add_paragraph(tree, block.content, definitions)
        elif block.type in ("fence", "code_block"):
            _add_code(tree, block.content.removesuffix("\n"), "".join(block.info.split()[:1]))
        elif not block.hidden:
            tree.add_markup(block)
        if len(block.content) > _CHARS_PER_SLICE or number % _TOKENS_PER_SLICE == 0:
            yield
    if rest := lines[LINES_MAX:]:
        _add_code(tree, "\n".join(rest), "")
    return tree.root.children


def link_address(address: str) -> str | None:
    """The address, if the page may link to it."""
    is_allowed = len(address) <= _ADDRESS_CHARS_MAX and address.isprintable() and _ADDRESS.fullmatch(address)
    return address if is_allowed else None


@cache
def _parser() -> MarkdownIt:
    return MarkdownIt("commonmark", {"html": False, "maxNesting": _NESTING_MAX}).enable(["table", "strikethrough"])


class _TooComplex(Exception):
    """The blocks of a text exceed a limit."""


class _Blocks(list[Parsed]):
    """Takes the parser's tokens, and stops it at a limit."""

    def append(self, token: Parsed) -> None:
        if len(self) >= BLOCK_TOKENS_MAX or token.level >= _NESTING_MAX - 1:
            raise _TooComplex
        super().append(token)


class _Tree:
    """Builds nodes from the parser's tokens, which open and close elements."""

    def __init__(self) -> None:
        self.root = Node("")
        self.open = [self.root]
        """The open elements. For markup that is left out, the one around it is repeated."""
        self.brackets = self.link_chars = self.coloured_chars = 0
        """How much of each limit the text has asked for so far."""

    def address(self, attribute: object) -> str | None:
        self.link_chars += len(str(attribute))
        return link_address(str(attribute)) if self.link_chars <= LINK_CHARS_MAX else None

    def add(self, child: Node | str) -> None:
        children = self.open[-1].children
        if isinstance(child, str) and children and isinstance(children[-1], str):
            children[-1] += child
        elif child:
            children.append(child)

    def add_markup(self, token: Parsed) -> None:
        if token.nesting < 0:
            self.open.pop()
            return
        node = _element(self, token) if len(self.open) <= DEPTH_MAX else None
        if node:
            self.add(node)
        if token.nesting > 0:
            self.open.append(node or self.open[-1])

    def add_text(self, text: str, address: str | None = None) -> None:
        """Add text as a link to ``address``, or else with links for the addresses in it. A link has no links inside."""
        if any(node.tag == "a" for node in self.open):
            self.add(text)
        elif address:
            self.add(Node("a", [text], href=address))
        else:
            for number, part in enumerate(_BARE_ADDRESS.split(text)):
                self.add(Node("a", [part], href=part) if number % 2 else part)


def _element(tree: _Tree, token: Parsed) -> Node | None:
    if token.tag == "a":
        address = tree.address(token.attrs["href"])
        return Node("a", href=address) if address else None
    start, style = token.attrs.get("start"), token.attrs.get("style")
    align = str(style).removeprefix("text-align:") if style else None
    return Node(token.tag, start=None if start is None else int(start), align=align)


def _add_paragraph(tree: _Tree, text: str, definitions: dict[str, object]) -> None:
    item = next((node for node in tree.open[-2:] if node.tag == "li"), None)
    if item and item.children in ([], [Node("p")]) and (box := _BOX.match(text)):
        item.checked, text = box[1] != " ", text[box.end() :]
    tree.brackets += text.count("[")
    if len(text) > PARAGRAPH_CHARS_MAX or ("[" in text and tree.brackets > BRACKETS_MAX):
        tree.add_text(text)
        return
    for token in _parser().parseInline(text, definitions)[0].children or ():
        match token.type:
            case "text":
                tree.add_text(visible(token.content))  # an entity may stand for a control character
            case "code_inline":
                tree.add(Node("code", [token.content]))
            case "image":
                tree.add_text(visible(token.content) or "image", tree.address(token.attrs["src"]))
            case _:
                tree.add_markup(token)


def _add_code(tree: _Tree, code: str, language: str) -> None:
    lines = code.split("\n")
    is_small = len(lines) <= COLOURED_LINES_MAX and max(map(len, lines)) <= COLOURED_LINE_CHARS_MAX
    lexer = ""
    if is_small and len(code) <= COLOURED_BLOCK_CHARS_MAX and language.lower() in _LANGUAGES.split():
        tree.coloured_chars += len(code)
        if tree.coloured_chars <= COLOURED_CHARS_MAX:
            lexer = "csharp" if language.lower() == "java" else language  # Java's lexer takes cubic time
    tree.add(Node("pre", language=language[:40] or None, lines=highlight(code, language=lexer)))
