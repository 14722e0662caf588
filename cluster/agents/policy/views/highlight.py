"""Syntax colours for code, as tokens with a few fixed classes. Pygments finds them, and the page chooses the colours.

Pygments works with regular expressions, whose time can grow faster than the text. So callers limit how much they
highlight, and code with very long lines stays plain.
"""

from __future__ import annotations

from enum import StrEnum
from functools import cache, lru_cache
from typing import NamedTuple

from pygments.lexer import Lexer
from pygments.lexers import find_lexer_class_by_name, find_lexer_class_for_filename
from pygments.token import Comment, Generic, Keyword, Name, Number, Operator, String, _TokenType
from pygments.util import ClassNotFound

from swoosh.text import legible

LINE_CHARS_MAX = 1_000


class Style(StrEnum):
    """The classes of tokens."""

    PLAIN = ""
    KEYWORD = "keyword"
    STRING = "string"
    NUMBER = "number"
    COMMENT = "comment"
    FUNCTION = "function"
    TYPE = "type"
    TAG = "tag"
    ATTRIBUTE = "attribute"
    HEADING = "heading"
    INSERTED = "inserted"
    DELETED = "deleted"


class Token(NamedTuple):
    """A piece of a line. In JSON, it is ``[style, text]``."""

    style: Style
    text: str


_STYLES = {
    Keyword: Style.KEYWORD,
    Operator.Word: Style.KEYWORD,
    Comment.Preproc: Style.KEYWORD,
    String: Style.STRING,
    Comment.PreprocFile: Style.STRING,
    Number: Style.NUMBER,
    Keyword.Constant: Style.NUMBER,
    Name.Constant: Style.NUMBER,
    Comment: Style.COMMENT,
    Generic.Prompt: Style.COMMENT,
    Name.Function: Style.FUNCTION,
    Name.Decorator: Style.FUNCTION,
    Keyword.Type: Style.TYPE,
    Name.Builtin: Style.TYPE,
    Name.Class: Style.TYPE,
    Name.Exception: Style.TYPE,
    Name.Tag: Style.TAG,
    Name.Attribute: Style.ATTRIBUTE,
    Generic.Heading: Style.HEADING,
    Generic.Subheading: Style.HEADING,
    Generic.Inserted: Style.INSERTED,
    Generic.Deleted: Style.DELETED,
}


def highlight(code: str, *, language: str = "", filename: str = "") -> list[list[Token]]:
    """The tokens of each line of ``code.split("\\n")``. Without a known ``language`` or ``filename``, they are plain.

    A carriage return at the end of a line is left out. Other control characters and invisible ones become U+FFFD, so
    that a reviewer sees that something is there.
    """
    lines = visible(code).split("\n")
    lexer = _lexer_named(language.lower()) if language else _lexer_for(filename.rpartition("/")[2])
    if lexer is not None and max(map(len, lines)) <= LINE_CHARS_MAX:
        coloured = _coloured(lexer, "\n".join(lines) + "\n")[: len(lines)]
        if ["".join(token.text for token in line) for line in coloured] == lines:  # a few lexers rewrite the text
            return coloured
    return [[Token(Style.PLAIN, line)] if line else [] for line in lines]


def visible(text: str) -> str:
    """The text with its lines and tabs, and with U+FFFD for characters that control a terminal or hide something."""
    lines = (line.removesuffix("\r") for line in text.split("\n"))
    return "\n".join(line if line.replace("\t", "").isprintable() else legible(line) for line in lines)


def _coloured(lexer: Lexer, code: str) -> list[list[Token]]:
    lines: list[list[Token]] = [[]]
    for _, kind, text in lexer.get_tokens_unprocessed(code):
        style = _style(kind)
        for number, part in enumerate(text.split("\n")):
            if number:
                lines.append([])
            line = lines[-1]
            if line and line[-1].style is style:
                line[-1] = Token(style, line[-1].text + part)
            elif part:
                line.append(Token(style, part))
    return lines


@cache
def _style(kind: _TokenType) -> Style:
    return next((_STYLES[each] for each in reversed(kind.split()) if each in _STYLES), Style.PLAIN)


@lru_cache(maxsize=256)
def _lexer_named(language: str) -> Lexer | None:
    try:
        return find_lexer_class_by_name(language)()
    except ClassNotFound:
        return None


@lru_cache(maxsize=1_024)
def _lexer_for(filename: str) -> Lexer | None:
    found = find_lexer_class_for_filename(filename) if filename else None
    return found() if found else None
