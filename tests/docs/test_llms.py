"""The contents of the manual, and llms.txt which is made from them, lead to every page."""

import re

from cluster.http import page
from tests.docs.pages import DOCS
from tests.helpers.common.source_tree import ROOT

LISTED = re.findall(r"^- \[[^]]+\]\(([^)]+)\): .+$", (ROOT / "llms.txt").read_text(encoding="utf-8"), re.MULTILINE)


def test_every_page_is_listed_once() -> None:
    pages = DOCS.rglob("*.md")
    names = [str(path.relative_to(ROOT)) for path in pages if path != DOCS / "README.md"]
    assert sorted(LISTED) == sorted(names), "give each page a line in its folder's README.md, and run `make docs`"


def test_a_node_serves_what_is_listed() -> None:
    assert {"/llms.txt", *(f"/{path}" for path in LISTED)} <= set(page.MANUAL_FILES)
