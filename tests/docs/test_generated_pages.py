"""The generated pages of docs/ match the code."""

import re
import xml.etree.ElementTree as xml
from pathlib import Path

import pytest

from cluster.config import packaged_chart
from docs import generate

PAGES = generate.pages()


@pytest.mark.parametrize("name", PAGES)
def test_a_generated_page_is_current(name: str) -> None:
    page = generate.DOCS / name
    current = page.exists() and page.read_text(encoding="utf-8") == PAGES[name]
    assert current, f"docs/{name} is not what the code says: run `make docs` and commit what it wrote"


def test_the_drawing_shows_every_phase() -> None:
    """Its bytes depend on the release of Graphviz, so only what can be read in it is compared."""
    svg = xml.parse(generate.DOCS / "statechart.svg")
    shown = {element.text for element in svg.iter("{http://www.w3.org/2000/svg}text")}
    drawn = set(re.findall(r"<b>(\w+)</b>", PAGES[generate.PICTURE]))
    assert drawn >= {"BOOT", "PROJECT_LIFECYCLE", "EXECUTION", "PLAN", "WORK", "REVIEW", "REVERB", "TERMINATED"}
    assert drawn <= shown, "run `make docs` where Graphviz is installed and commit docs/statechart.svg"


def test_every_transition_has_its_place_on_the_page() -> None:
    headings = re.findall(r"^#### `(\w+)`$", PAGES["statechart.md"], re.MULTILINE)
    assert sorted(headings) == sorted(transition.name for transition in packaged_chart().iter_transitions())


def test_without_graphviz_nothing_is_written(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setattr(Path, "write_text", lambda *_, **__: pytest.fail("it wrote a page"))
    with pytest.raises(SystemExit, match=r"Nothing was written.* apt install graphviz"):
        generate.main()
