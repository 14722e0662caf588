"""Renders Markdown as HTML for visible_text.py, with the extensions of CommonMark that forges have.

Diagrams, blocks of formulas, footnotes and front matter become a ``GAP``, since their source is not shown,
or not by every forge.
"""

import re
from itertools import pairwise, takewhile
from typing import Any, NamedTuple

from markdown_it.rules_block import StateBlock
from markdown_it.token import Token

from cluster.agents.forges.policy.budgeted_parser import INTERRUPTIBLE_BLOCKS, BudgetedParser
from cluster.agents.forges.policy.markup_budget import SOURCE_CHARS_MAX

PLAIN_DOLLAR = "\ufdd0"
"""Stands for a dollar sign outside code, which can begin a formula. Unicode reserves these four for internal use."""
LITERAL_DOLLAR = "\ufdd3"
"""Stands for a dollar sign that can hide nothing, such as that of a shell's prompt."""
GAP = "\ufdd1"
"""Stands for a passage that is left out although a forge may display something of it."""
END = "\ufdd2"
"""Follows the last word of the source. If a reader would not see it, the text ends early."""
_OPENING_MARKUP_PATTERN = re.compile(r"```|~~~|<[A-Za-z/!?]")
"""Matches markup that reaches beyond its block at a forge without that extension. The rest is then left out too."""
_DRAWN_LANGUAGE_PATTERN = re.compile(
    r"\b(?:mermaid|math|geojson|topojson|stl|glql|json:table|\w*plantuml|\w+diag|bpmn|bytefield|d2|dbml|ditaa|erd"
    r"|excalidraw|graphviz|nomnoml|pikchr|structurizr|svgbob|symbolator|tikz|umlet|vega|vegalite|wavedrom|wireviz)\b"
    r"|[&\\]|\{[^{.=]*[.=]",
    re.IGNORECASE,
)
"""Matches the languages that forges draw, and escapes or attributes that could name one."""
_FRONT_MATTER_PATTERN = re.compile(r"\s*-{3,}[ \t]*\n(?:.*?^-{3,}[ \t]*$|.*)", re.DOTALL | re.MULTILINE)
_FOOTNOTE_PATTERN = re.compile(r"\[\^[^\]]+\]:")
_LINK_DEFINITION_PATTERN = re.compile(r"^[ \t:]*\[[^\]\n]+\]:\s*\S+\s+[\"'(]", re.MULTILINE)
"""Matches a line of a paragraph in which another parser may see the definition of a link."""
_DELIMITER_ROW_PATTERN = re.compile(r"(?=.*\|)(?=.*-)[ \t|:-]+")
_STRAY_CLOSING_TAG_PATTERN = re.compile(
    r"\s*</(?:script|style|pre|textarea)\b.*\n(?! {0,3}</?(?:details|div|p|body|head|html)>)(?P<rest>(?s:.+))",
    re.IGNORECASE,
)
"""Matches a block of HTML that Gitea reads as Markdown, unless its second line begins a block there too."""
_PLAIN_TAG_PATTERN = re.compile(r"<(?!script|style|pre|textarea)/?\w+(?: \w+=\"[\w ./:-]*\")* ?/?>", re.IGNORECASE)
_HEADING_ATTRIBUTES_PATTERN = re.compile(r"\{[^{#.=]*[#.=]")
_FORMULA_START_PATTERN = re.compile(r"\$\$|\$`|(?<![A-Za-z0-9])\$")
_FORMULA_END_PATTERN = re.compile(r"\$(?![A-Za-z0-9{(]|(?<=::\$)_[0-9])|`\$")
"""Clang names a lambda ``f()::$_0``, so a stack trace has many such dollar signs. They end no formula."""
_NESTING_MAX = 20
_FORMULA_ENDS = {"$$": "$$", "\\[": "\\]"}


class RenderedMarkdown(NamedTuple):
    """Holds the HTML of a text, and whether its source has words that no forge displays."""

    html: str
    has_unused_source: bool
    is_over_budget: bool = False


def render_forge_markdown(markdown: str) -> RenderedMarkdown:
    """Render the text of an issue or a comment. The HTML is not sanitized."""
    parser = BudgetedParser(_NESTING_MAX)
    parser.enable(["table", "strikethrough"])
    parser.block.ruler.before("table", "extension", _parse_hidden_block, {"alt": INTERRUPTIBLE_BLOCKS})
    source = re.sub("\r\n?", "\n", markdown)
    source = source.removeprefix(GAP)
    start = 0
    while front_matter := _FRONT_MATTER_PATTERN.match(source, start, SOURCE_CHARS_MAX):  # Gitea removes more than one
        start = front_matter.end()
        if start == SOURCE_CHARS_MAX or _OPENING_MARKUP_PATTERN.search(front_matter[0]):
            return RenderedMarkdown("", has_unused_source=False, is_over_budget=start == SOURCE_CHARS_MAX)
    if start:
        source = f"{GAP}\n\n{source[start:]}"
    environment: dict[str, Any] = {}
    lines = source[:SOURCE_CHARS_MAX].split("\n")
    parsed = parser.parse(source, environment)
    # The parser skips what is nested more deeply.
    tokens = list(
        takewhile(lambda token: token.level < _NESTING_MAX - 1 and not _has_uncertain_end(token, lines), parsed)
    )
    has_unused_source = _has_surplus_cells(tokens, lines)
    for position, token in enumerate(tokens):
        if token.type == "fence":
            has_unused_source |= len(token.info.split()) > 1
            if _DRAWN_LANGUAGE_PATTERN.search(token.info):
                token.attrSet("hidden", "")
            token.info = ""
        elif token.type in ("th_open", "td_open"):
            token.attrs = {}
        elif token.type == "inline" and _is_disputed(tokens[position - 1], token.content):
            tags = [each for each in token.children or () if each.type == "html_inline"]
            token.children = [Token("text", "", 0, content=GAP), *tags]
        _leave_out_formulas_in_backticks(token.children or [])
        _keep_underscores_of_names(token.children or [])
        dollar = PLAIN_DOLLAR if _may_have_formula(token.content) else LITERAL_DOLLAR
        for child in token.children or ():
            if child.type == "text":
                child.content = child.content.replace("$", dollar)
    html = parser.renderer.render(tokens, parser.options, environment)
    if parser.is_over_budget:
        return RenderedMarkdown(html, has_unused_source, is_over_budget=True)
    if len(tokens) == len(parsed) and "is_cut" not in environment:
        html += END
    addresses = {each.attrGet("href") or each.attrGet("src") for token in tokens for each in token.children or ()}
    has_unused_source |= any(each["href"] not in addresses for each in environment.get("references", {}).values())
    return RenderedMarkdown(html, has_unused_source or "duplicate_refs" in environment)


def _may_have_formula(paragraph: str) -> bool:
    """Return whether a paragraph may have a formula within one line, or a longer one that can hide words.

    Only some forges draw a formula that spans lines. It shows all its letters, unless it has a command or a comment.
    """
    between = paragraph.partition("$")[2].rpartition("$")[0]
    if re.search(r"[\\%]", between) or re.search("&(?:dollar|#0*36|#[xX]0*24);", paragraph):
        return True
    openings = (_FORMULA_START_PATTERN.search(line) for line in paragraph.split("\n"))
    return any(each and _FORMULA_END_PATTERN.search(each.string, each.end()) for each in openings)


def _leave_out_formulas_in_backticks(tokens: list[Token]) -> None:
    for before, code, after in zip(tokens, tokens[1:], tokens[2:], strict=False):
        if code.type == "code_inline" and before.content.endswith("$") and after.content.startswith("$"):
            code.type = "text"
            code.content = GAP


def _keep_underscores_of_names(tokens: list[Token]) -> None:
    """Keep a name such as ``__init__`` in a pasted traceback, which forges display as a bold word."""
    for opening, word, closing in zip(tokens, tokens[1:], tokens[2:], strict=False):
        is_bold = (opening.type, word.type, closing.type) == ("strong_open", "text", "strong_close")
        if is_bold and opening.markup == "__" and word.content.isidentifier():
            opening.type = closing.type = "text"
            opening.content = closing.content = "__"


def _has_uncertain_end(token: Token, lines: list[str]) -> bool:
    """Return whether Gitea departs from CommonMark at this block, so that all further blocks may differ too.

    It does so for markup below a stray closing tag, for a list of definitions, and for code below an empty list item.
    """
    if token.type == "html_block":
        stray = _STRAY_CLOSING_TAG_PATTERN.match(token.content)
        return bool(
            stray and re.search(r"[`~\[$#|<\\]|^[^\S\n]*[:>]", _PLAIN_TAG_PATTERN.sub("", stray["rest"]), re.MULTILINE)
        )
    if token.type == "inline":
        return bool(re.search(r"^[ \t]*:[ \t].*(?:```|~~~|[<\[$#|])", token.content, re.MULTILINE))
    if token.type == "fence" and token.map and token.map[0]:
        return bool(re.fullmatch(r"(?:[> \t]*+(?:[-+*]|\d+[.)])(?!\S))+\s*", lines[token.map[0] - 1]))
    return False


def _is_disputed(block: Token, text: str) -> bool:
    if block.type == "heading_open" and text.endswith("}") and _HEADING_ATTRIBUTES_PATTERN.search(text):
        return True
    if block.type in ("th_open", "td_open"):
        return False
    return bool(_LINK_DEFINITION_PATTERN.search(text)) or _may_be_table(text)


def _may_be_table(paragraph: str) -> bool:
    """Return whether Gitea may see a table in a paragraph. Its first row may have too few cells, but not too many."""
    return any(
        _DELIMITER_ROW_PATTERN.fullmatch(line) and _count_cells(above) <= _count_cells(line)
        for above, line in pairwise(paragraph.split("\n"))
    )


def _count_cells(row: str) -> int:
    return len(re.split(r"(?<!\\)\|", row.strip("> \t").removeprefix("|").removesuffix("|")))


def _has_surplus_cells(tokens: list[Token], lines: list[str]) -> bool:
    surplus = 0
    for token in tokens:
        if token.type == "tr_open" and token.map:
            surplus = _count_cells(lines[token.map[0]])
        elif token.type in ("th_open", "td_open"):
            surplus -= 1
        elif token.type == "tr_close" and surplus > 0:
            return True
    return False


def _parse_hidden_block(state: StateBlock, start: int, limit: int, is_trial: bool) -> bool:
    """Parse a footnote or a block of formulas."""

    def read_line(number: int) -> str:
        return state.src[state.bMarks[number] + state.tShift[number] : state.eMarks[number]]

    line = read_line(start)
    closing = _FORMULA_ENDS.get(line[:2])
    is_formula = closing is not None and closing not in line[2:]
    if state.is_code_block(start) or not (is_formula or _FOOTNOTE_PATTERN.match(line)):
        return False
    if is_trial:
        return True
    following = range(start + 1, limit)
    if closing:
        ends = (each + 1 for each in following if read_line(each).rstrip().endswith(closing))
    else:
        paragraphs = (each for each in following if state.isEmpty(each - 1) and not state.isEmpty(each))
        ends = (each for each in paragraphs if state.sCount[each] <= state.blkIndent)
    state.line = next(ends, limit)
    content = state.getLines(start, state.line, 0, True)
    inner = content.strip()[2:-1] if closing else content
    if _OPENING_MARKUP_PATTERN.search(content) or (closing or "$$") in inner:
        state.line = limit
        state.env["is_cut"] = True
    state.push("html_block", "", 0).content = f"<p>{GAP}</p>"
    return True
