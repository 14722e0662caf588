"""Every pointer to a page of docs/, in code, in deploy/ and between pages, leads to an existing file and heading."""

import re
from collections.abc import Iterator
from functools import cache
from pathlib import Path

import pytest

from docs.generate.markdown import anchor
from tests.helpers.common.source_tree import ROOT, committed

POINTER = re.compile(r"(?<![\w/.-])docs/[\w./@-]*\w\.\w+(?:#[\w-]+)?")
LINK = re.compile(r"\]\((?!\w+:)([^)\s]+)\)")
FENCED = re.compile(r"^( *)```.*?^\1```", re.MULTILINE | re.DOTALL)


@cache
def anchors(page: Path) -> frozenset[str]:
    text = FENCED.sub("", page.read_text(encoding="utf-8"))
    return frozenset(anchor(heading) for heading in re.findall(r"^#+ (.+)$", text, re.MULTILINE))


def leads_nowhere(target: str, folder: Path, page: Path) -> bool:
    path, _, heading = target.partition("#")
    found = (folder / path).resolve() if path else page
    return not found.exists() or (bool(heading) and heading not in anchors(found))


def broken(name: str, text: str) -> Iterator[str]:
    page = ROOT / name
    yield from (each for each in POINTER.findall(text) if leads_nowhere(each, ROOT, page))
    if page.suffix == ".md":
        yield from (each for each in LINK.findall(FENCED.sub("", text)) if leads_nowhere(each, page.parent, page))


@pytest.mark.slow
def test_every_pointer_to_the_docs_leads_to_a_heading() -> None:
    found = [f"{name}: {each}" for name, text in committed() for each in broken(name, text)]
    assert not found, "\n".join(found)
