"""The generated pages of docs/ match the code."""

import json
import os
import re
import xml.etree.ElementTree as xml
from pathlib import Path

import click
import pytest

from cluster.config import packaged_chart
from docs.generate import files
from docs.generate.docstrings import read_member_descriptions
from docs.generate.markdown import escape_plain_text, link_manual_paths
from swoosh.entry_point import main
from swoosh.state import RunKind, RunOutcome
from tests.docs.pages import DOCS

PAGES = files.render_files()


@pytest.mark.parametrize("name", PAGES)
def test_a_generated_page_is_current(name: str) -> None:
    page = DOCS / name
    current = page.exists() and page.read_text(encoding="utf-8") == PAGES[name]
    assert current, f"docs/{name} is not what the code says: run `make docs` and commit what it wrote"


def test_generated_pages_are_marked_for_git() -> None:
    lines = (DOCS.parent / ".gitattributes").read_text().splitlines()
    marked = {
        path for line in lines if line.endswith(" generated") for path in DOCS.parent.glob(line.split()[0].lstrip("/"))
    }
    unmarked = [name for name in (*PAGES, files.PICTURE) if Path(os.path.normpath(DOCS / name)) not in marked]
    assert unmarked == ["openapi.yaml"], "only this file is partly written by hand; add the others to .gitattributes"


def test_the_drawing_shows_every_phase() -> None:
    """Its bytes depend on the release of Graphviz, so only what can be read in it is compared."""
    svg = xml.parse(DOCS / files.PICTURE)
    shown = {element.text for element in svg.iter("{http://www.w3.org/2000/svg}text")}
    drawn = set(re.findall(r"<b>(\w+)</b>", PAGES[files.PICTURE_SOURCE]))
    assert drawn >= {"BOOT", "PROJECT_LIFECYCLE", "EXECUTION", "PLAN", "WORK", "REVIEW", "REVERB", "TERMINATED"}
    assert drawn <= shown, "run `make docs` where Graphviz is installed and commit docs/reference/statechart.svg"


def test_every_transition_has_its_place_on_the_page() -> None:
    headings = re.findall(r"^#### `(\w+)`$", PAGES["reference/statechart.md"], re.MULTILINE)
    assert sorted(headings) == sorted(transition.name for transition in packaged_chart().iter_transitions())


@pytest.mark.slow
def test_without_graphviz_nothing_is_written(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setattr(Path, "write_text", lambda *_, **__: pytest.fail("it wrote a page"))
    with pytest.raises(SystemExit, match=r"Nothing was written.* apt install graphviz"):
        files.write_files()


def list_commands(name, command):
    if isinstance(command, click.Group):
        context = click.Context(command)
        for word in command.list_commands(context):
            yield f"{name} {word}"
            yield from list_commands(f"{name} {word}", command.get_command(context, word))


def test_every_command_is_listed_once() -> None:
    headings = re.findall(r"^### `(.+)`$", PAGES["reference/commands.md"], re.MULTILINE)
    assert sorted(headings) == sorted(list_commands("swoosh", main))


def test_every_route_is_listed_once() -> None:
    headings = re.findall(r"^### `(.+)`$", PAGES["reference/routes.md"], re.MULTILINE)
    paths = json.loads(PAGES["../cluster/http/openapi.json"])["paths"]
    routes = [f"{method.upper()} {path}" for path in paths for method in paths[path].keys() - {"head", "options"}]
    assert sorted(headings) == sorted(routes)


@pytest.mark.parametrize("kind", [RunKind, RunOutcome])
def test_every_kind_and_outcome_of_a_test_run_is_explained(kind) -> None:
    assert list(read_member_descriptions(kind)) == [each.name for each in kind], "give each member a docstring"


def test_a_help_text_becomes_markdown() -> None:
    text = "Use proposer:* or <name>,\n  as in `a <b> *`. See docs/clients.md#go."
    expected = r"Use proposer:\* or \<name>, as in `a <b> *`. See [clients.md#go](../clients.md#go)."
    assert link_manual_paths(escape_plain_text(text)) == expected
