"""The helper's problems come with a command for the way in which it was started."""

import re
from pathlib import Path

import pytest

from cluster.agents.local.helper_remedies import STARTED_BY_VARIABLE, choose_restart_remedy
from swoosh.state import MergeQueue
from swoosh.status.obstacles import list_obstacles
from swoosh.status.problems import Problem


@pytest.mark.parametrize(
    ("file", "program"),
    [
        ("apply/helper.sh", "./apply"),
        ("helm/swoosh/templates/helper.yaml", "./apply"),
        ("systemd/swoosh-helper.service", "sudo systemctl"),
    ],
)
def test_all_views_show_the_command_of_the_deployment(file, program, monkeypatch):
    text = (Path(__file__).parents[3] / "deploy" / file).read_text()
    monkeypatch.setenv(*re.search(rf"({STARTED_BY_VARIABLE})(?:=|: |, value: )(\w+)", text).groups())
    warning = Problem("repository_error", "No").with_remedy(choose_restart_remedy(["helper"])).to_warning()
    (obstacle,), notice = list_obstacles(MergeQueue(warnings=(warning,)), 60_000), Problem.from_warning(warning)
    assert obstacle.command.startswith(program) and (notice.command, notice.detail) == (obstacle.command, None)


@pytest.mark.parametrize("word", ["--env=DB=secret", "--teardown", "--endpoint=https://ada:secret@swoosh.example"])
def test_a_command_line_that_may_have_a_password_is_not_shown(word):
    assert choose_restart_remedy(["helper", word]).command is None
