"""Two agents of one machine never have the same name at the same time."""

import os
from pathlib import Path

import pytest

from cluster.agents import names


def test_numbers_of_agents_that_have_gone_are_used_again(tmp_path: Path) -> None:
    first, second = names.reserve_numbered_agent_names(tmp_path, "claude", 2)
    (third,) = names.reserve_numbered_agent_names(tmp_path, "claude", 1)
    assert [each.text for each in (first, second, third)] == ["claude-1", "claude-2", "claude-3"]
    os.close(first.lock)
    (again,) = names.reserve_numbered_agent_names(tmp_path, "claude", 1)
    assert again.text == "claude-1"
    for name in (second, third, again):
        os.close(name.lock)


def test_a_name_that_is_taken_is_refused(tmp_path: Path) -> None:
    ada = names.reserve_agent_name(tmp_path, "ada")
    with pytest.raises(OSError, match="an agent named ada is already running"):
        names.reserve_agent_name(tmp_path, "ada")
    os.close(ada.lock)


@pytest.mark.parametrize(
    ("program", "word"), [("/usr/bin/claude", "claude"), ("./My Agent.sh", "my-agent"), ("/bin/[", "agent")]
)
def test_a_program_gives_its_name(program: str, word: str) -> None:
    assert names.to_agent_name(program) == word
