"""The README repeats a few things from other files, and must keep saying the same."""

import re

import pytest

from docs.generate.markdown import anchor
from tests.docs.pages import DOCS
from tests.helpers.common.source_tree import ROOT

README = (ROOT / "README.md").read_text(encoding="utf-8")
FIGURES = README.partition("\n## Figures\n")[2].partition("\n## ")[0]
SOURCES = {
    "peak rate of three nodes": r"^\| peak \| (.+?) \|",
    "speed with 20 agents, as a multiple of Restate's": r"^\| 20 agents on one .*\n\| \| Restate .* ([\d.]+) \(",
    "the same, as a multiple of etcd's": r"^\| 20 agents on one .*\n.*\n\| \| etcd .* ([\d.]+) \(",
    "pause when the leader is killed": r"^\| from a kill of the leader to the next acknowledged step \| ([\d.]+ s)",
    "pause when the leader's machine goes silent": r"^\| the leader's machine is silent \| ([\d.]+ s)",
    "tasks merged an hour": r"^\| 20 \| ([\d,]+) \|",
    "the same, if each task is tested on its own": r"^\| 20 \| [\d,]+ \| ([\d,]+) \|",
}
"""For each row of the README's table, a pattern that finds its figure in the linked section."""
ROWS = re.findall(r"^\| \[(.+?)\]\(docs/figures\.md#(.+?)\).* \| (.+) \|$", FIGURES, re.MULTILINE)


def test_every_figure_links_to_the_benchmarks() -> None:
    assert [name for name, _, _ in ROWS] == list(SOURCES)
    assert FIGURES.count("\n| ") == len(ROWS) + 1


@pytest.mark.parametrize(("name", "heading", "figure"), ROWS, ids=[name for name, _, _ in ROWS])
def test_a_figure_equals_that_of_the_benchmarks(name: str, heading: str, figure: str) -> None:
    sections = (DOCS / "figures.md").read_text(encoding="utf-8").split("\n## ")
    [section] = [each for each in sections if anchor(each.partition("\n")[0]) == heading]
    assert re.findall(SOURCES[name], section, re.MULTILINE) == [figure]
