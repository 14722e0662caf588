"""Reads one section of a page, for tests that type its commands in order."""

import re

from tests.docs.pages import DOCS, FENCED


def read_section(page: str, title: str) -> str:
    """Return the text below a heading, up to the next heading of the same or a higher level."""
    text = (DOCS / page).read_text(encoding="utf-8")
    heading = re.search(rf"^(#+) {re.escape(title)}\n", text, re.MULTILINE)
    assert heading, f"{page} has no section {title!r}"
    return re.split(rf"(?m)^#{{1,{len(heading[1])}}} ", text[heading.end() :])[0]


def read_section_blocks(page: str, title: str, language: str = "sh") -> list[str]:
    """Return the code blocks of one language in a section, including those of its subsections."""
    return [code for _, kind, code in FENCED.findall(read_section(page, title)) if kind == language]
