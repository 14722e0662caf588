"""Highlights code as tokens with a few fixed styles. Pygments finds the tokens, and the web page chooses the colours.

Pygments uses regular expressions, whose running time can grow faster than the length of the text. So callers limit how
much they highlight, and code with very long lines stays plain.
"""

from enum import StrEnum
from functools import cache, lru_cache
from typing import TYPE_CHECKING, NamedTuple

from pygments.token import Comment, Generic, Keyword, Name, Number, Operator, String, _TokenType

from swoosh.text import replace_unprintable

if TYPE_CHECKING:
    from pygments.lexer import Lexer

HIGHLIGHTED_LINE_CHARS_MAX = 1_000


class SyntaxStyle(StrEnum):
    """Names the style of a highlighted token."""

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


class SyntaxToken(NamedTuple):
    """Holds a piece of a line and its style. In JSON, it is ``[style, text]``."""

    style: SyntaxStyle
    text: str


_STYLE_BY_PYGMENTS_TOKEN = {
    Keyword: SyntaxStyle.KEYWORD,
    Operator.Word: SyntaxStyle.KEYWORD,
    Comment.Preproc: SyntaxStyle.KEYWORD,
    String: SyntaxStyle.STRING,
    Comment.PreprocFile: SyntaxStyle.STRING,
    Number: SyntaxStyle.NUMBER,
    Keyword.Constant: SyntaxStyle.NUMBER,
    Name.Constant: SyntaxStyle.NUMBER,
    Comment: SyntaxStyle.COMMENT,
    Generic.Prompt: SyntaxStyle.COMMENT,
    Name.Function: SyntaxStyle.FUNCTION,
    Name.Decorator: SyntaxStyle.FUNCTION,
    Keyword.Type: SyntaxStyle.TYPE,
    Name.Builtin: SyntaxStyle.TYPE,
    Name.Class: SyntaxStyle.TYPE,
    Name.Exception: SyntaxStyle.TYPE,
    Name.Tag: SyntaxStyle.TAG,
    Name.Attribute: SyntaxStyle.ATTRIBUTE,
    Generic.Heading: SyntaxStyle.HEADING,
    Generic.Subheading: SyntaxStyle.HEADING,
    Generic.Inserted: SyntaxStyle.INSERTED,
    Generic.Deleted: SyntaxStyle.DELETED,
}


def highlight_code(code: str, *, language: str = "", filename: str = "") -> list[list[SyntaxToken]]:
    """Return the syntax tokens of each line of ``code``.

    Without a known ``language`` or ``filename``, all tokens are plain.

    A carriage return at the end of a line is left out. Other control characters and invisible characters become U+FFFD,
    so that a reviewer notices them.
    """
    lines = replace_hidden_characters(code).split("\n")
    lexer = (
        _find_lexer_by_language(language.lower()) if language else _find_lexer_by_filename(filename.rpartition("/")[2])
    )
    if lexer is not None and max(map(len, lines)) <= HIGHLIGHTED_LINE_CHARS_MAX:
        coloured = _tokenize_lines(lexer, "\n".join(lines) + "\n")[: len(lines)]
        if ["".join(token.text for token in line) for line in coloured] == lines:  # a few lexers rewrite the text
            return coloured
    return [[SyntaxToken(SyntaxStyle.PLAIN, line)] if line else [] for line in lines]


def replace_hidden_characters(text: str) -> str:
    """Replace characters that control a terminal or hide something with U+FFFD. Keep line feeds and tabs."""
    lines = (line.removesuffix("\r") for line in text.split("\n"))
    return "\n".join(line if line.replace("\t", "").isprintable() else replace_unprintable(line) for line in lines)


def _tokenize_lines(lexer: Lexer, code: str) -> list[list[SyntaxToken]]:
    lines: list[list[SyntaxToken]] = [[]]
    for _, kind, text in lexer.get_tokens_unprocessed(code):
        style = _get_token_style(kind)
        for number, part in enumerate(text.split("\n")):
            if number:
                lines.append([])
            line = lines[-1]
            if line and line[-1].style is style:
                line[-1] = SyntaxToken(style, line[-1].text + part)
            elif part:
                line.append(SyntaxToken(style, part))
    return lines


@cache
def _get_token_style(kind: _TokenType) -> SyntaxStyle:
    return next(
        (_STYLE_BY_PYGMENTS_TOKEN[each] for each in reversed(kind.split()) if each in _STYLE_BY_PYGMENTS_TOKEN),
        SyntaxStyle.PLAIN,
    )


@lru_cache(maxsize=256)
def _find_lexer_by_language(language: str) -> Lexer | None:
    from pygments.lexers import find_lexer_class_by_name
    from pygments.util import ClassNotFound

    try:
        return find_lexer_class_by_name(language)()
    except ClassNotFound:
        return None


@lru_cache(maxsize=1_024)
def _find_lexer_by_filename(filename: str) -> Lexer | None:
    from pygments.lexers import find_lexer_class_for_filename

    found = find_lexer_class_for_filename(filename) if filename else None
    return found() if found else None
