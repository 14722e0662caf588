"""``swoosh chart``: the picture, its output file, and the errors."""

from pathlib import Path

import pytest

from cluster.chaos.programs import find_free_port
from cluster.cli.common.errors import UNKNOWN_OUTCOME_EXIT_CODE
from cluster.config import packaged_chart
from swoosh.drawing import render_dot, render_mermaid
from tests.helpers.needs import needs
from tests.helpers.node.terminal import swoosh

MACHINE = packaged_chart()


def test_mermaid_and_dot_need_no_other_program(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", "")
    for form, text in (("mermaid", render_mermaid(MACHINE)), ("dot", render_dot(MACHINE))):
        done = swoosh("chart", "--format", form)
        assert (done.exit_code, done.stdout) == (0, text)


def test_without_graphviz_the_other_formats_are_named(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", "")
    done = swoosh("chart")
    assert (done.exit_code, done.stdout) == (1, "")
    assert "apt install graphviz" in done.stderr and "--format mermaid" in done.stderr


@needs("dot")
def test_svg_is_written_to_a_file(tmp_path: Path) -> None:
    target = tmp_path / "machine.svg"
    done = swoosh("chart", "--out", target)
    assert (done.exit_code, done.output) == (0, "")
    assert "EXECUTION" in target.read_text(encoding="utf-8")


@pytest.mark.slow
def test_a_live_picture_needs_a_cluster() -> None:
    port = find_free_port()
    done = swoosh("chart", "--live", "--endpoint", f"http://127.0.0.1:{port}")
    assert done.exit_code == UNKNOWN_OUTCOME_EXIT_CODE
    assert done.stdout == ""
    assert f"the request failed: http://127.0.0.1:{port}: cannot connect; check" in done.stderr
