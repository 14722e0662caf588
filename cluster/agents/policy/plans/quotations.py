"""Compares a brief with the quotations of its criteria, word by word."""

import re
from collections.abc import Iterator, Sequence
from functools import lru_cache
from itertools import groupby

from cluster.common.text import to_one_line
from swoosh.state import BoardTask, Criterion

_WITHOUT_SPACES = "\u0e00-\u0eff\u1000-\u109f\u1780-\u17ff\u3040-\u30ff\u3400-\u9fff"
"""In these scripts, each character counts as a word."""
_LETTER = rf"[^\W_{_WITHOUT_SPACES}]"
_WORD_PATTERN = re.compile(rf"[{_WITHOUT_SPACES}]|{_LETTER}(?:[*_`\\'’]*{_LETTER})*")
_BOUNDARY_PATTERN = re.compile(
    r"(?m)^ *(?:#+ .*|```.*|.+\n(?:={3,}|-{3,}) *$)|<!--(?s:.{0,2000}?)-->|\n(?=\s*?[\n|])"
    r"|^[> \t]*(?:[-+*]|\d+[.)])[ \t]+(?:\[[ xX]\])?|(?<=[.!?])(?<!\be\.g\.)(?<!\bi\.e\.)(?=\s)|(?<=[。！？])"
)
"""Matches what ends a sentence or list item, or is no part of one: headings, comments and the marks of lists."""
_UNQUOTED_WORDS_MIN = 3
"""Fewer words beside a quotation seldom ask for anything, unless they continue an enumeration."""


def has_whole_words(text: str, quote: str) -> bool:
    """Return whether ``quote`` has a word, and neither begins nor ends inside a word of ``text``."""
    return bool(words := _list_words(quote)) and f" {' '.join(words)} " in f" {' '.join(_list_words(text))} "


def list_unquoted_passages(goal: BoardTask, criteria: Sequence[Criterion]) -> tuple[str, ...]:
    """List the sentences of a brief, and the parts of sentences, that none of the ``criteria`` quotes."""
    is_heading = goal.text and not re.search(r"[.!?。]|^[-*] ", goal.title) and not goal.text[0].islower()
    text = f"{'# ' if is_heading or goal.title.endswith('…') else ''}{goal.title}\n{goal.text}"
    return _find_unquoted_passages(text, tuple(each.quote for each in criteria)) if criteria else ()


@lru_cache(maxsize=8)
def _list_words(text: str) -> tuple[str, ...]:
    return tuple(re.sub(r"[*_`\\'’]", "", each) for each in _WORD_PATTERN.findall(text))


@lru_cache(maxsize=8)
def _find_unquoted_passages(text: str, quotes: tuple[str, ...]) -> tuple[str, ...]:
    words = _list_words(text)
    offsets = [each.start() for each in _WORD_PATTERN.finditer(text)]
    edges = [0, *(edge for each in _BOUNDARY_PATTERN.finditer(text) for edge in each.span()), len(text)]
    sentences = list(zip(edges[::2], edges[1::2], strict=True))
    unquoted = {each.start() for start, end in sentences for each in _WORD_PATTERN.finditer(text, start, end)}
    for quote in filter(None, map(_list_words, quotes)):
        starts = (at for at, word in enumerate(words) if word == quote[0] and words[at : at + len(quote)] == quote)
        places = ({*offsets[at : at + len(quote)]} for at in starts)
        unquoted -= next((each for each in places if each & unquoted), set())  # a quotation stands for one place
    parts = (each for start, end in sentences for each in _list_unquoted_parts(text, start, end, unquoted))
    return tuple(dict.fromkeys(parts))


def _list_unquoted_parts(text: str, start: int, end: int, unquoted: set[int]) -> Iterator[str]:
    words = list(_WORD_PATTERN.finditer(text, start, end))
    for is_unquoted, group in groupby(words, lambda word: word.start() in unquoted):
        part = list(group)
        is_first = part[0] is words[0]
        is_last = part[-1] is words[-1]
        continues = len(part) > 1 and part[0][0] in ("and", "or")
        if is_unquoted and ((is_first and is_last) or len(part) >= _UNQUOTED_WORDS_MIN or continues):
            passage = text[start if is_first else part[0].start() : end if is_last else part[-1].end()]
            yield to_one_line(f"{'' if is_first else '…'} {passage} {'' if is_last else '…'}")
