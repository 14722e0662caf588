"""Parses as much of a Markdown text as its budget allows.

What follows in a text can hide what precedes it: a later ``-->`` ends a comment, and a later definition makes a picture
of ``![words][name]``. So a text that is cut ends before anything whose display may depend on the unread rest.
"""

import re
from collections import Counter
from typing import Any

from markdown_it import MarkdownIt
from markdown_it.rules_block import StateBlock
from markdown_it.rules_core import StateCore
from markdown_it.rules_inline import StateInline
from markdown_it.token import Token

from cluster.agents.forges.policy.markup_budget import CHARS_PER_STEP, SOURCE_CHARS_MAX, MarkupBudget, OverBudget

INTERRUPTIBLE_BLOCKS = ["paragraph", "reference", "blockquote", "list"]
_LABEL_PATTERN = re.compile(r"\[(?<!\\\[)((?:[^\[\]\\]++|\\.)*+)\](:?)", re.DOTALL)
_PLAIN_BEGINNING_PATTERN = re.compile(r"(?![\"'(])(?:[^<\[$`|{\\&!]|!(?!\[))*+|")
"""Matches words that every forge displays, whatever follows. A quotation mark may begin the title of a definition."""


class BudgetedParser(MarkdownIt):
    """Parses one text, which must have Unix line endings. Afterwards, ``is_over_budget`` says whether it was cut."""

    def __init__(self, nesting_max: int) -> None:
        super().__init__("commonmark", {"maxNesting": nesting_max})
        self.is_over_budget = False
        self._budget = MarkupBudget(0)
        self._counted_tokens = 0
        self.core.ruler.at("block", self._parse_blocks)
        self.core.ruler.at("inline", self._parse_inlines)
        self.block.ruler.before("table", "budget", self._count_line, {"alt": INTERRUPTIBLE_BLOCKS})
        self.inline.ruler.before("text", "budget", self._count_inline_step)

    def validateLink(self, url: str) -> bool:
        """Accept every address. A forge removes a forbidden one, and does not show the link's source instead."""
        return True

    def _parse_blocks(self, state: StateCore) -> None:
        source = state.src[:SOURCE_CHARS_MAX]
        self._budget = MarkupBudget(len(source))
        try:
            self.block.parse(source, self, state.env, state.tokens)
        except OverBudget:  # this happens between two blocks or rows, so those before it are complete
            self.is_over_budget = True
        if len(source) < len(state.src):
            self.is_over_budget = True
            _end_at_unfinished_markup(state.tokens, last_line=source.count("\n"))
        if self.is_over_budget:
            _end_at_unread_definitions(state)

    def _count_line(self, state: StateBlock, start: int, limit: int, is_trial: bool) -> bool:
        steps = 1 + len(state.tokens) - self._counted_tokens
        self._counted_tokens = len(state.tokens)
        if not is_trial and state.tokens and state.tokens[-1].type == "blockquote_open":
            steps += limit - start  # the parser has looked at these lines to find the quotation's end
        self._budget.spend_or_raise(steps)
        return False

    def _parse_inlines(self, state: StateCore) -> None:
        self._budget = MarkupBudget(len(state.src))
        for position, token in enumerate(state.tokens):
            if token.type != "inline":
                continue
            try:
                token.children = self.inline.parse(token.content, self, state.env, [])
                self._budget.spend_or_raise(_count_attribute_chars(token.children) // CHARS_PER_STEP)
            except OverBudget:
                self.is_over_budget = True
                _end_in_token(state.tokens, position)
                return

    def _count_inline_step(self, state: StateInline, is_trial: bool) -> bool:
        self._budget.spend_or_raise(1)
        return False


def _count_attribute_chars(tokens: list[Token]) -> int:
    return sum(len(str(value)) for token in tokens for value in token.attrs.values())


def _end_at_unfinished_markup(tokens: list[Token], *, last_line: int) -> None:
    """End the text at the first markup in a block that may go on in ``last_line``, which is cut, or below it."""
    for position, token in enumerate(tokens):
        may_go_on = token.type in ("inline", "html_block") and token.map and token.map[1] >= last_line
        if may_go_on and _read_plain_beginning(token) != token.content:
            _end_in_token(tokens, position)
            return


def _end_at_unread_definitions(state: StateCore) -> None:
    """End the text at the first block with a label that the unread rest may define."""
    defined = Counter(_simplify_label(each[1]) for each in _LABEL_PATTERN.finditer(state.src) if each[2])
    known: dict[str, Any] = state.env.get("references", {})
    unread = defined - Counter(map(_simplify_label, known))
    for position, token in enumerate(state.tokens if unread else ()):
        labels = _LABEL_PATTERN.finditer(token.content)
        if token.type == "inline" and any(_simplify_label(each[1]) in unread for each in labels):
            _end_in_token(state.tokens, position)
            return


def _simplify_label(label: str) -> str:
    """Return a label without what differs between two spellings of it, also across the lines of a quotation."""
    return re.sub(r"[\s>]+", "", label).lower().upper().casefold()


def _end_in_token(tokens: list[Token], position: int) -> None:
    token = tokens[position]
    token.content = _read_plain_beginning(token)
    token.children = [Token("text", "", 0, content=token.content)]
    del tokens[position + 1 :]


def _read_plain_beginning(token: Token) -> str:
    plain = _PLAIN_BEGINNING_PATTERN.match(token.content)
    assert plain is not None, "the pattern matches an empty text"
    return plain[0]
