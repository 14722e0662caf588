"""The hand-written pages, and the content of their code blocks."""

import re
from itertools import pairwise
from pathlib import Path

from tests.helpers.common.source_tree import ROOT

DOCS = ROOT / "docs"
FENCED = re.compile(r"^( *)```(\w*)\n(.*?)^\1```", re.MULTILINE | re.DOTALL)


def section(page: str, title: str) -> str:
    """The text below a heading, up to the next one of its level, with each paragraph in one line."""
    text = (DOCS / page).read_text(encoding="utf-8").partition(f"\n## {title}\n")[2].partition("\n## ")[0]
    assert text, f"{page} has no section {title!r}"
    return " ".join(text.split())


def blocks(page: str | Path, language: str) -> list[str]:
    """The text of each block of this language, by page below docs/."""
    found = FENCED.findall((DOCS / page).read_text(encoding="utf-8"))
    return [re.sub(rf"^{indent}", "", code, flags=re.MULTILINE) for indent, kind, code in found if kind == language]


def read_programs(page: Path) -> list[tuple[str, str]]:
    """Return each Python program of a page that is followed by its output, together with that output."""
    pairs = pairwise(FENCED.findall(page.read_text(encoding="utf-8")))
    found = [(code, output) for (_, kind, code), (_, after, output) in pairs if (kind, after) == ("python", "text")]
    assert found, f"{page} has no programs"
    return found
