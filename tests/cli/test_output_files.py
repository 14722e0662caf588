"""A command that writes to a path replaces its own earlier output there, and nothing else."""

import pytest

from tests.helpers.node.terminal import swoosh

NOBODY = "http://127.0.0.1:1"


@pytest.fixture
def key(tmp_path):
    path = tmp_path / "k.pem"
    assert swoosh("keys", "new", path).exit_code == 0
    return path


@pytest.mark.parametrize(
    "command",
    [
        "license new KEY --cluster-id c --key KEY",
        "chart --format dot --out KEY",
        "debug bundle --out KEY",
        "council vote --project p --key KEY --out KEY",
        "chaos --report KEY",
        f"golden capture {NOBODY} KEY",
        "shadow report --html KEY",
    ],
)
def test_a_private_key_is_not_overwritten(key, command):
    before = key.read_bytes()
    done = swoosh(*(key if word == "KEY" else word for word in command.split()))
    assert done.exit_code != 0 and "is not overwritten" in done.output
    assert key.read_bytes() == before


@pytest.mark.parametrize("first", ["dot", "mermaid"])
def test_an_earlier_drawing_is_replaced(tmp_path, first):
    path = tmp_path / "chart"
    path.touch()
    assert [swoosh("chart", "--format", form, "--out", path).exit_code for form in (first, "dot")] == [0, 0]
    assert path.read_text().startswith("digraph")


def test_a_missing_folder_is_named(tmp_path):
    done = swoosh("chart", "--format", "dot", "--out", tmp_path / "drawings" / "chart.dot")
    assert done.exit_code == 2 and "there is no folder" in done.output
