"""A check that has nothing to check says so and fails; others say how much they have seen."""

from pathlib import Path

import pytest

from tests.cli.conftest import Operator
from tests.helpers.node.terminal import swoosh

NOWHERE = "http://127.0.0.1:1"
CHECKS = {
    "golden compare": ("golden", "compare", "FILE", NOWHERE),
    "golden capture": ("golden", "capture", NOWHERE, "OUT", "--requests", "FILE"),
    "shadow replay": ("shadow", "replay", "FILE", NOWHERE),
    "hmmm replay": ("hmmm", "replay", "FILE"),
    "scan": ("scan", "FOLDER"),
    "certs list": ("certs", "list", "FOLDER"),
}


@pytest.mark.parametrize("content", ["", "\n \n"], ids=["empty", "blank"])
@pytest.mark.parametrize("check", CHECKS)
def test_a_check_fails_if_there_is_nothing_to_check(tmp_path: Path, check: str, content: str) -> None:
    file = tmp_path / "file"
    folder = tmp_path / "folder"
    file.write_text(content)
    (folder / ".git").mkdir(parents=True)
    (folder / ".git" / "config").write_text("left out")
    places = {"FILE": file, "FOLDER": folder, "OUT": tmp_path / "out"}
    done = swoosh(*(places.get(word, word) for word in CHECKS[check]))
    assert done.exit_code in (1, 66), done.output
    assert "nothing was checked" in done.stderr
    assert not (tmp_path / "out").exists()


@pytest.mark.slow
def test_two_new_nodes_have_nothing_to_compare(tmp_path: Path) -> None:
    assert swoosh("init", tmp_path / "c", "--nodes", "3").exit_code == 0
    done = swoosh("bisect", tmp_path / "c/node-1", tmp_path / "c/node-2")
    assert (done.exit_code, "nothing was checked" in done.stderr) == (1, True)
    found = swoosh("verify", tmp_path / "c/node-1", "--replay").stdout
    assert found.startswith("verified at index 0: state, chains, signatures, replay of 2 projects with 0 records")


def test_a_scan_says_how_many_files_it_read(tmp_path: Path) -> None:
    (tmp_path / "a.txt").write_text("fine")
    assert "0 findings in 1 file\n" in swoosh("scan", tmp_path).stderr


async def test_a_list_of_none_says_of_how_many(operator: Operator) -> None:
    assert "none of 2 projects is quarantined" in (await operator.run("quarantine", "show")).stdout
