"""Decides whether a change of a file concerns only its comments. In doubt, it concerns more."""

import re
import tokenize

from cluster.agents.policy.views.highlight import SyntaxStyle, highlight_code

COMPARED_BYTES_MAX = 200_000
_DIRECTIVE_PATTERN = re.compile(r"#!|//go:|// *\+build|#cgo|#include|```|frozen_string_literal|@jsx|@\w+-environment")
"""Matches a comment that a compiler or a test runner acts on."""
_STATEMENT_STARTS = (tokenize.NEWLINE, tokenize.INDENT, tokenize.DEDENT)


def differs_only_in_comments(path: str, before: str, after: str) -> bool:
    """Return whether two texts of the file at ``path`` have the same code. Python's docstrings count as comments."""
    if not path.endswith(".py"):
        return _list_code_lines(path, before) == _list_code_lines(path, after)
    try:
        return _list_python_tokens(before) == _list_python_tokens(after)
    except ValueError, SyntaxError, tokenize.TokenError:
        return False


def _list_code_lines(path: str, text: str) -> list[str]:
    lines = (
        "".join(part for style, part in tokens if style is not SyntaxStyle.COMMENT or _DIRECTIVE_PATTERN.search(part))
        for tokens in highlight_code(text, filename=path)
    )
    return [line.rstrip() for line in lines if line.strip()]


def _list_python_tokens(text: str) -> list[tuple[int, str]]:
    """List the tokens without comments, and without statements that are only a string."""
    lines = (f"{line}\n" for line in text.split("\n"))
    kept = [(tokenize.NEWLINE, "")]
    for token in tokenize.generate_tokens(lambda: next(lines, "")):
        if token.type == tokenize.NEWLINE and kept[-1][0] == tokenize.STRING and kept[-2][0] in _STATEMENT_STARTS:
            kept.pop()
        elif token.type not in (tokenize.COMMENT, tokenize.NL):
            kept.append((token.type, token.string))
    return kept
