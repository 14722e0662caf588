"""Rebuilds a Markdown text from the parts that a forge is known to display.

The Markdown is rendered as HTML. That is parsed by the HTML standard, as browsers and sanitizers do, and is written out
as Markdown again. No source is copied. What no forge displays is *hidden text*. What only some display, or display as a
drawing, leaves a *gap*, whose place is marked. A text also ends where its budget does (markup_budget.py).

No single search of a pattern may take more than linear time, because it would hold up a node's other threads.
"""

import re
import unicodedata
from dataclasses import dataclass, field
from functools import lru_cache
from textwrap import indent
from typing import Any, NamedTuple

from justhtml import JustHTML

from cluster.agents.forges.policy.forge_markdown import END, GAP, LITERAL_DOLLAR, PLAIN_DOLLAR, render_forge_markdown
from cluster.agents.forges.policy.markup_budget import CHARS_PER_STEP, OUTPUT_CHARS_MAX, MarkupBudget
from cluster.agents.forges.policy.material import GAP_NOTE, MISSING_END_NOTE
from swoosh import limits

_BLOCK_TAGS = re.compile("p|div|details|summary|dl|dt|dd|figure|figcaption|caption|center|section")
_KEPT_TAGS = re.compile(
    f"{_BLOCK_TAGS.pattern}|h[1-6]|blockquote|[uo]l|li|table|thead|tbody|tfoot|t[rdh]|pre|code|[bh]r|img|picture"
    "|a|b|strong|i|em|s|del|strike|ins|u|sub|sup|kbd|samp|tt|var|q|mark|small|span|font|abbr|cite|dfn|ruby|rt|time|wbr"
)
"""Sanitizers remove other tags, such as those in ``List<String>``, with their attributes, and keep their content."""
_DISPUTED_TAGS = re.compile(
    "audio|frameset|iframe|math|noembed|noframes|noscript|nostyle|object|rp|script|style|svg|template|title|video"
)
"""Some forges display the content of these elements, and others do not."""
_RAW_TEXT_TAGS = ("textarea", "xmp", "plaintext")
"""Some forges display the source of their content, and others read it as HTML, which displays less."""
_ESCAPED_TAG_PATTERNS = (
    re.compile(r"<(?=/?(?:title|textarea|style|xmp|iframe|noembed|noframes|script|plaintext)[\s/>])", re.IGNORECASE),
    re.compile(r"<(?=/?(?:html|head|script|style)\b|[%?]|/?\w+/\w|/[\w ]+/)", re.IGNORECASE),
)
"""GitHub and Gitea display these tags as text, so what follows them may be read in another way."""
_WORDLESS_TAG_PATTERN = re.compile(
    r"""<(?=/?(?:html|head)>|html lang="en">|!(?-i:doctype) html>"""
    r"""|\?xml version="1\.[01]"(?: encoding="(?:utf-8|iso-8859-1)")?(?: standalone="(?:yes|no)")? ?\?>)""",
    re.IGNORECASE,
)
"""Only Gitea displays these tags, but they have no room for a message. So they are passed on as text."""
_DISPUTED_TAG_PATTERN = re.compile(r"(?=<(?:/?(?:html|head)\b|\?|!(?-i:[a-z])|/?\w+/\w))", re.IGNORECASE)
"""Matches the place before any other tag that only Gitea displays."""
_LOWER_CASE_DECLARATION_PATTERN = re.compile("<!(?=[a-z])")
"""CommonMark hides this up to the next ``>``, as in ``enable_if<!is_const<T>>``. Gitea reads on as Markdown."""
_HIDING_VALUES_BY_ATTRIBUTE = {
    "hidden": re.compile(""),
    "data-math-style": re.compile(""),
    "color": re.compile(""),
    "style": re.compile(r"color|background|display *: *none|visibility|opacity|font-size *: *0|\\", re.IGNORECASE),
    "class": re.compile(r"math|mermaid|language-|hid(?:e|den)|sr-only|icon|emoji|preview|loading|footnote|\bui\b"),
    "lang": re.compile(r"^(?![a-z]{2}(?:-\w+)?$)"),
}
"""Sanitizers allow only a few classes and styles. Of those, these can hide their element or have it drawn."""
_LAYOUT_ATTRIBUTES = re.compile("href|src|v?align|width|height|open|start|colspan|rowspan|border|dir|rel|target")
_TINY_SIZE_PATTERN = re.compile(r"\s*\+?0*(?:[0-9](?![0-9]|[.0-9]*%)|[01](?:\.[0-9]*)?%)")
"""Matches a width or a height of less than ten pixels or two percent."""
_SIZED_PICTURE_PATTERN = re.compile(
    r"!\[\]\((?:(?!!\[\]\()\S)+\)\{(?=[^{}]*+\})[^{}]*?(?:width|height)=[\"']?0*[0-9](?![0-9])[^{}]*\}"
)
"""Matches a tiny picture in GitLab's notation."""
_WIKI_LINK_PATTERN = re.compile(r"\[\[.*?(?:\]\]|$)", re.MULTILINE)
_WIKI_OPTION_PATTERN = re.compile(r"[|=]|\.(?:jpe?g|png|tiff?|webp|gif|bmp|ico|svg)\s*\]\]", re.IGNORECASE)
"""Gitea and GitLab display only a part of a wiki link that has one of these."""
_FORMATTING_TAGS = "b|big|code|em|font|i|nobr|s|small|strike|strong|tt|u"
_FORMATTING_TAG_PATTERN = re.compile(rf"<(?:{_FORMATTING_TAGS})[\s/]+[^>\s]", re.IGNORECASE)
_FORMATTING_TAGS_MAX = 32
"""The standard repeats each unclosed one in every later paragraph, so a text ends after this many with attributes."""
_PLAIN_ATTRIBUTES = r'(?: \w++="[^"<>]*+")*+'
_CLOSED_FORMATTING_PATTERN = re.compile(
    rf"<(a|{_FORMATTING_TAGS}){_PLAIN_ATTRIBUTES}>[^<]*+(?:<(?:img|br){_PLAIN_ATTRIBUTES} ?/?>[^<]*+)*+</\1>"
)
_CLOSED_FORMATTING_DEPTH = 4
_TAG_START_PATTERN = re.compile(rf"<((?:a|{_FORMATTING_TAGS})(?=[\s/>]))?", re.IGNORECASE)
_PICTURE_NAME_PATTERN = re.compile(r"\S{1,64}|.{0,26}\d\d-\d\d-\d\d.{0,32}")
"""Forges put the name of an uploaded file into its alternative text. That is one word, or a screenshot's date."""
_EMPHASIS_BY_TAG = {"b": "**", "strong": "**", "i": "*", "em": "*", "s": "~~", "del": "~~", "strike": "~~"}
_ADDRESS_PATTERN = re.compile(r"(?:https?://|mailto:)\S+|[^\s:]+")
_BLANK_CHARACTER_NAMES = re.compile("VARIATION SELECTOR|FILLER|GRAPHEME JOINER|PATTERN BLANK|VOWEL INHERENT")
_JOINERS = "\u200c\u200d\ufe0f"
_STRAY_JOINER_PATTERN = re.compile(rf"(?<![^\x00-\x7f])(?!\ufe0f\u20e3)[{_JOINERS}]+|[{_JOINERS}]{{3,}}")
_DIRECTION_MARK_PATTERN = re.compile("(?<![\u200e\u200f])[\u200e\u200f]")
"""Single marks are usual in Arabic and Hebrew. They are left out, but they are no text."""
_FORMULA_PATTERN = re.compile(
    (
        r"\x00\x00(?s:.*?)[\x00$]{2}|\x00`(?s:.*?)`\x00"
        r"|(?<![A-Za-z0-9])\x00(?:(?=\S)(?:.*+\n(?![\n|]|- ))*.*\S|.+)[\x00$](?![A-Za-z0-9{(])"
    ).replace(r"\x00", PLAIN_DOLLAR)
)
_MARKER_PATTERN = re.compile(f"([{PLAIN_DOLLAR}{LITERAL_DOLLAR}{GAP}{END}])")
_GAPS_PATTERN = re.compile(rf"{GAP}(?:\s*{GAP})*")
_DEPTH_MAX = 100
_COPIED_CHARS = 256
"""Formatting this many characters of an element's content counts as one step."""
_RAW_TEXTS_MAX = 20
_DOLLARS_MAX = 200
"""The search for formulas takes quadratic time, so a text ends after this many dollar signs outside code."""


class VisibleText(NamedTuple):
    """Holds what a reader sees of a text, whether it has hidden text too, and the addresses of its pictures.

    ``text`` has a ``GAP_NOTE`` in each gap, and a ``MISSING_END_NOTE`` if it ends early.
    """

    text: str
    has_hidden_text: bool
    pictures: tuple[str, ...] = ()
    is_over_budget: bool = False


@dataclass(slots=True)
class _Element:
    tag: str
    attributes: dict[str, str] = field(default_factory=dict)
    is_code: bool = False
    parts: list[str] = field(default_factory=list)
    items: int = 0


def extract_visible_text(markdown: str) -> VisibleText:
    """Return the Markdown of what a forge displays of ``markdown``, with the addresses of links and pictures."""
    extract = _extract_from_long_text if len(markdown) > limits.BRIEF_CHARS_MAX else _extract_from_short_text
    return extract(markdown)


def _extract(markdown: str) -> VisibleText:
    if not markdown:
        return VisibleText("", has_hidden_text=False)
    visible = _read_markdown(markdown)
    text = visible.text
    if _LOWER_CASE_DECLARATION_PATTERN.search(markdown):
        # With the marker, it is text for Markdown, and still a comment inside a block of HTML.
        other = _read_markdown(_LOWER_CASE_DECLARATION_PATTERN.sub(f"<!{GAP}", markdown))
        text = _keep_common_beginning(text, other.text)
    text = _replace_markers(text)
    if len(text) > OUTPUT_CHARS_MAX:
        text = _replace_markers(text[:OUTPUT_CHARS_MAX])
    return visible._replace(text=text, pictures=tuple(each for each in visible.pictures if f"![]({each})" in text))


_extract_from_short_text = lru_cache(maxsize=256)(_extract)
_extract_from_long_text = lru_cache(maxsize=8)(_extract)
"""Few long texts are cached, so that they cannot fill the memory."""


def _read_markdown(markdown: str) -> VisibleText:
    """Return one reading of ``markdown``. It still has its markers, and may list pictures that were left out."""
    page = render_forge_markdown(markdown)
    html = _DISPUTED_TAG_PATTERN.sub(GAP, _WORDLESS_TAG_PATTERN.sub("&lt;", page.html))
    for surplus in list(_FORMATTING_TAG_PATTERN.finditer(html))[_FORMATTING_TAGS_MAX:][:1]:
        html = html[: surplus.start()]
    writer = _MarkdownWriter(len(markdown))
    text = writer.convert(html)
    for pattern in _ESCAPED_TAG_PATTERNS:
        if pattern.search(html):
            text = _keep_common_beginning(text, _MarkdownWriter(len(markdown)).convert(pattern.sub("&lt;", html)))
    text = PLAIN_DOLLAR.join(text.split(PLAIN_DOLLAR)[:_DOLLARS_MAX])
    text = _SIZED_PICTURE_PATTERN.sub(GAP, _leave_out_formulas(text))
    has_hidden_text = page.has_unused_source or writer.has_hidden_text
    return VisibleText(text, has_hidden_text, tuple(writer.pictures), page.is_over_budget or writer.is_over_budget)


def _leave_out_formulas(text: str) -> str:
    """Try each dollar sign in a search of its own, since one search for all would take quadratic time."""
    pieces = []
    kept_from = 0
    for dollar in re.finditer(PLAIN_DOLLAR, text):
        if dollar.start() >= kept_from and (formula := _FORMULA_PATTERN.match(text, dollar.start())):
            pieces.append(text[kept_from : dollar.start()])
            kept_from = formula.end()
    return GAP.join([*pieces, text[kept_from:]])


def _keep_common_beginning(text: str, other: str) -> str:
    """Return ``text`` up to its first word that the ``other`` reading of the same page does not display."""
    position = 0
    for word in re.finditer(rf"\w+|{END}", text):
        found = other.find(word[0], position)
        if found < 0:
            return text[: word.start()]
        position = found + len(word[0])
    return text


def _replace_markers(text: str) -> str:
    is_whole = END in text
    text = text.replace(END, "").replace(PLAIN_DOLLAR, "$").replace(LITERAL_DOLLAR, "$")
    if is_whole:
        return _GAPS_PATTERN.sub(GAP_NOTE, text).strip()
    shown = _GAPS_PATTERN.sub(GAP_NOTE, text.rstrip(f" \n{GAP}"))
    return f"{shown}\n\n{MISSING_END_NOTE}".strip()


def keep_visible_characters(text: str) -> str:
    """Keep the characters that have a glyph, white space, and the joiners that some scripts and emoji need."""
    hidden = {ord(each): None for each in set(text) if not _is_visible_character(each)}
    return unicodedata.normalize("NFC", _STRAY_JOINER_PATTERN.sub("", text.translate(hidden)))


def _is_visible_character(character: str) -> bool:
    if character in f"\n\t{_JOINERS}":
        return True
    is_blank = _BLANK_CHARACTER_NAMES.search(unicodedata.name(character, ""))
    return unicodedata.category(character)[0] in "LMNPSZ" and not is_blank


class _MarkdownWriter:
    """Converts one page of HTML."""

    def __init__(self, source_chars: int) -> None:
        self._parsing = MarkupBudget(source_chars)
        self._writing = MarkupBudget(source_chars)
        self.has_hidden_text = False
        self.pictures: list[str] = []
        self._open = [_Element("")]

    @property
    def is_over_budget(self) -> bool:
        return self._parsing.is_exceeded or self._writing.is_exceeded

    def convert(self, html: str) -> str:
        waiting = self._parse_in_reverse(html)
        raw_texts = 0
        while waiting and len(self._open) < _DEPTH_MAX and raw_texts < _RAW_TEXTS_MAX and not self._writing.is_exceeded:
            node = waiting.pop()
            if isinstance(node, _Element):
                self._close_innermost()
            elif node.name == "#text":
                self._add_text(node.data)
            elif node.name.startswith(("#", "!")):
                self.has_hidden_text = True
            elif node.name in _RAW_TEXT_TAGS:
                raw_texts += 1
                content = self._read_raw_text(node)
                waiting = content if self._parsing.is_exceeded else waiting + content
            elif _is_disputed(node):
                self._open[-1].parts.append(GAP)
                if node.query("select"):  # older parsers ignore end tags after that one, and hide more
                    break
            else:
                waiting += self._begin_element(node)
        while len(self._open) > 1:
            self._close_innermost()
        return "".join(self._open[0].parts)

    def _add_text(self, source: str) -> None:
        element = self._open[-1]
        pieces = _MARKER_PATTERN.split(source)
        pieces[::2] = map(keep_visible_characters, pieces[::2])
        text = "".join(pieces)
        self.has_hidden_text |= text != unicodedata.normalize("NFC", _DIRECTION_MARK_PATTERN.sub("", source))
        if not element.is_code:
            text = _WIKI_LINK_PATTERN.sub(_keep_plain_wiki_link, text).replace("$", PLAIN_DOLLAR)
            if not self._keeps_leading_space():
                text = text.lstrip()
        if text:
            element.parts.append(text)

    def _keeps_leading_space(self) -> bool:
        """Return whether the next text continues a line, which may have begun before a tag such as ``<module>``.

        After a dollar sign, that tag may be the start of a formula.
        """
        before = next((each.parts[-1] for each in reversed(self._open) if each.parts), "\n")
        return not (before.endswith(("\n", PLAIN_DOLLAR)) or self._open[-1].tag == "tr")

    def _read_raw_text(self, node: Any) -> list[Any]:
        """Return the content of an element such as ``<textarea>`` as HTML, in reverse order."""
        source = node.to_text(separator="", strip=False)
        self.has_hidden_text = True
        if re.search(r"<[!?]|<\w+\s+\w", source):
            self._open[-1].parts.append(GAP)
        return self._parse_in_reverse(source)

    def _parse_in_reverse(self, html: str) -> list[Any]:
        """Return the outermost nodes of as much HTML as the budget allows, the last one first."""
        affordable = html[: _find_end_of_budget(html, self._parsing)]
        return list(reversed(JustHTML(affordable, sanitize=False, fragment=True).root.children or ()))

    def _begin_element(self, node: Any) -> list[Any]:
        """Begin an element, and return what must be written for it, in reverse order."""
        parent = self._open[-1]
        tag = node.name
        attributes = {name: value or "" for name, value in node.attrs.items()}
        children = list(reversed(node.children))
        if not _KEPT_TAGS.fullmatch(tag):
            self.has_hidden_text = True
            return children
        self.has_hidden_text |= any(_may_hold_text(name, value) for name, value in attributes.items())
        if tag == "img" and any(_TINY_SIZE_PATTERN.match(attributes.get(each, "")) for each in ("width", "height")):
            self.has_hidden_text = True
            return []
        element = _Element(tag, attributes, parent.is_code or tag in ("pre", "code"))
        if (tag == "img" and _has_ancestor(node, "select", "picture")) or (
            tag == "a" and _has_ancestor(node, "select")
        ):
            element.attributes = {}  # older parsers drop these tags there, and a browser may choose another picture
            parent.parts.append(GAP)
        self._open.append(element)
        return [element, *children]

    def _close_innermost(self) -> None:
        element = self._open.pop()
        parent = self._open[-1]
        content = "".join(element.parts)
        if content.endswith(END):  # it must not end up in a code block or a list item
            content = content.removesuffix(END)
            ending = [END]
        else:
            ending = []
        if element.tag in ("a", "img"):
            attribute = "href" if element.tag == "a" else "src"
            is_shown = _read_address(element, attribute) and (content.strip() or element.tag == "img")
            self.has_hidden_text |= attribute in element.attributes and not is_shown
        if self._writing.is_exceeded:
            parent.parts.append(content)
        elif parent.is_code and not (parent.parts and parent.parts[-1].endswith(PLAIN_DOLLAR)):
            parent.parts.append("\n" if element.tag == "br" else content)
        elif text := _format_element(element, parent, content):
            self._writing.spend(max(len(text) - len(content), 0) // CHARS_PER_STEP + len(content) // _COPIED_CHARS)
            if text.endswith("\n\n") and parent.parts and not parent.parts[-1].endswith("\n"):
                parent.parts.append("\n")
            parent.parts.append(text)
            if element.tag == "img" and (address := _read_address(element, "src")):
                self.pictures.append(address)
        parent.parts += ending


def _find_end_of_budget(html: str, budget: MarkupBudget) -> int:
    """Return how much of ``html`` may be parsed. At each tag, the parser may repeat all unclosed formatting tags."""
    for _ in range(_CLOSED_FORMATTING_DEPTH):
        html = _CLOSED_FORMATTING_PATTERN.sub(lambda closed: " " * len(closed[0]), html)
    unclosed = 0
    for tag in _TAG_START_PATTERN.finditer(html):
        budget.spend(1 + unclosed)
        if budget.is_exceeded:
            return tag.start()
        unclosed += bool(tag[1])
    return len(html)


def _has_ancestor(node: Any, *tags: str) -> bool:
    while node := node.parent:
        if node.name in tags:
            return True
    return False


def _keep_plain_wiki_link(link: re.Match[str]) -> str:
    return GAP if link[0].endswith("]]") and _WIKI_OPTION_PATTERN.search(link[0]) else link[0]


def _is_disputed(node: Any) -> bool:
    """Return whether some forge may hide an element's content, or draw it."""
    if not _KEPT_TAGS.fullmatch(node.name):
        return _DISPUTED_TAGS.fullmatch(node.name) is not None
    patterns = _HIDING_VALUES_BY_ATTRIBUTE
    return any(patterns[name].search(value or "") for name, value in node.attrs.items() if name in patterns)


def _may_hold_text(attribute: str, value: str) -> bool:
    """Return whether the reader should be told that this attribute was left out."""
    if _LAYOUT_ATTRIBUTES.fullmatch(attribute):
        return False
    if attribute == "alt" and _PICTURE_NAME_PATTERN.fullmatch(value):
        return False
    return value.lower() not in ("", "image")


def _format_element(element: _Element, parent: _Element, content: str) -> str:
    tag = element.tag
    if tag in ("td", "th"):
        parent.items += 1
        cell = " ".join(content.split()).replace("|", r"\|")
        return f"| {cell} "
    if tag in ("br", "hr"):
        return "\n"
    if tag == "img":
        address = _read_address(element, "src")
        return f"![]({address})" if address else ""
    if not content.strip():
        return content
    if tag == "a":
        address = _read_address(element, "href")
        return f"[{content}]({address})" if address and address != content else content
    if tag in ("code", "pre"):
        return _format_code(content, is_block=tag == "pre")
    if mark := _EMPHASIS_BY_TAG.get(tag):
        return f"{mark}{content}{mark}"
    return _format_block(element, parent, content)


def _format_block(element: _Element, parent: _Element, content: str) -> str:
    text = content.strip()
    match element.tag:
        case "h1" | "h2" | "h3" | "h4" | "h5" | "h6":
            return f"{'#' * int(element.tag[1])} {text}\n\n"
        case "blockquote":
            return indent(text, "> ", lambda _: True) + "\n\n"
        case "li":
            start = parent.attributes.get("start", "")
            first = int(start) if re.fullmatch("[0-9]{1,9}", start) else 1
            bullet = f"{first + parent.items}. " if parent.tag == "ol" else "- "
            parent.items += 1
            return bullet + indent(text, " " * len(bullet)).lstrip() + "\n"
        case "tr" if parent.tag == "thead":
            return f"{text} |\n{'|---' * element.items}|\n"
        case "tr":
            return f"{text} |\n"
        case tag if tag in ("ul", "ol", "table") or _BLOCK_TAGS.fullmatch(tag):
            return f"{text}\n\n"
        case _:
            return content


def _format_code(code: str, *, is_block: bool) -> str:
    ticks = "`" + max(re.findall("`+", code), default="")
    if is_block:
        fence = ticks.ljust(3, "`")
        return f"{fence}\n{code.rstrip()}\n{fence}\n\n"
    return f"{ticks} {code} {ticks}" if "`" in code else f"`{code}`"


def _read_address(element: _Element, attribute: str) -> str | None:
    address = keep_visible_characters(element.attributes.get(attribute, ""))
    return address if _ADDRESS_PATTERN.fullmatch(address) else None
