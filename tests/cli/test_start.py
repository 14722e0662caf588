"""Everyday commands start quickly, because they load little. Shell completion is one of them."""

import asyncio
import os
import socket
import subprocess
import sys

import click
import pytest

from cluster.cli import main
from cluster.cli.common import output
from tests.helpers.node.terminal import swoosh

HEAVY = {
    *("markdown_it", "mcp", "nats", "prometheus_client", "psutil", "pysyncobj", "rich.progress"),
    *("rocksdict", "structlog", "cluster.config", "cluster.agents.adapters", "cluster.agents.workspace"),
    *("cryptography", "nacl", "pygments.lexer", "yaml", "swoosh.all_rules", "cluster.shhh.policy"),
}
LISTS_MODULES = """
import atexit, pathlib, sys
atexit.register(lambda: pathlib.Path("modules").write_text(" ".join(sys.modules)))
from cluster.cli import main
main(prog_name="swoosh")
"""


def started(folder, *words, **variables):
    """What a new process prints, and the modules that it has loaded."""
    environment = {"PATH": os.environ["PATH"], "HOME": str(folder), **variables}
    command = [sys.executable, "-c", LISTS_MODULES, *words]
    done = subprocess.run(command, cwd=folder, env=environment, capture_output=True, text=True, check=True)
    return done.stdout + done.stderr, set((folder / "modules").read_text().split())


def completing(*words):
    return {"_SWOOSH_COMPLETE": "zsh_complete", "COMP_WORDS": " ".join(words), "COMP_CWORD": str(len(words) - 1)}


@pytest.fixture
def url(operator):
    operator.node.begins("default")
    tasks = [{"id": "parser", "title": "Split\nit \x1b[2Jup"}, {"id": "lexer", "title": "Write it"}]
    operator.node.does("default", "TASKS_ADDED", {"tasks": tasks})
    return operator.url


@pytest.mark.slow
@pytest.mark.parametrize(("command", "expected"), [("tasks", "lexer"), ("status", "n1")])
async def test_everyday_commands_load_nothing_heavy(url, tmp_path, command, expected):
    printed, modules = await asyncio.to_thread(started, tmp_path, command, "--endpoint", url)
    assert expected in printed
    assert not modules & HEAVY, "import it inside the function that needs it; `python -X importtime` shows who loads it"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("command", "unused"),
    [("dev", {"acp", "pydantic", "cluster.agents.workspace.factory"}), ("task", {"markdown_it"})],
)
def test_a_command_loads_no_library_that_it_does_not_use(tmp_path, command, unused):
    assert not started(tmp_path, command, "--help")[1] & unused


@pytest.mark.slow
async def test_json_output_does_not_load_rich(url, tmp_path):
    printed, modules = await asyncio.to_thread(started, tmp_path, "projects", "--endpoint", url, "-o", "json")
    assert "default" in printed
    assert not modules & {*HEAVY, "rich"}


@pytest.mark.slow
def test_importing_swoosh_still_loads_its_modules_and_registers_the_guards():
    program = "import swoosh; assert swoosh.machine.Machine and 'authorised' in swoosh.catalog.GUARDS"
    subprocess.run([sys.executable, "-c", program], check=True)


@pytest.mark.slow
def test_the_list_of_commands_loads_none_of_them(tmp_path):
    printed, modules = started(tmp_path, "--help-all")
    assert "doctor" in printed
    assert "cluster.cli.common.messages" not in modules, (
        "give the command's function a docstring, and name it as the command"
    )


@pytest.mark.slow
def test_that_list_has_the_summaries_of_the_real_commands():
    listed = " ".join(swoosh("--help-all", terminal_width=200).stdout.split())
    ctx = click.Context(main)
    for name in main.list_commands(ctx):
        assert f" {name} {main.get_command(ctx, name).get_short_help_str(80)}" in listed


def test_the_short_list_has_both_uses_and_the_rest_is_still_completed():
    printed = swoosh("--help").stdout
    assert all(f"\n  {name} " in printed for name in ("up", "review", "serve", "state", "log", "propose", "rollout"))
    assert "bisect" not in printed and "Develop" not in printed and "`swoosh --help-all` lists" in printed
    completed = swoosh(prog_name="swoosh", env=completing("swoosh", "")).stdout.splitlines()
    assert completed[1::3] == main.list_commands(click.Context(main)) and "bisect" in completed


def test_commands_and_options_are_completed():
    assert swoosh(prog_name="swoosh", env=completing("swoosh", "doc")).stdout.startswith("plain\ndoctor\nCheck whether")
    assert "--version" in swoosh(prog_name="swoosh", env=completing("swoosh", "--v")).stdout


async def test_task_ids_are_completed_with_a_harmless_title(url):
    variables = completing("swoosh", "task", "show", "--endpoint", url, "p")
    printed = (await asyncio.to_thread(swoosh, prog_name="swoosh", env=variables)).stdout
    kind, name, title = printed.splitlines()
    assert (kind, name) == ("plain", "parser") and title.startswith("OPEN: Split it") and title.isprintable()


def test_without_a_node_completion_is_silent_and_asks_nobody(monkeypatch):
    with socket.create_server(("127.0.0.1", 0)) as listener:
        url = f"http://127.0.0.1:{listener.getsockname()[1]}"
    # Another test may take the port.
    monkeypatch.setattr("cluster.cli.common.connection.is_closed_local_port", lambda each: each == url)
    monkeypatch.setattr("cluster.cli.common.connection.Client", None)
    done = swoosh(prog_name="swoosh", env=completing("swoosh", "task", "show", "--endpoint", url, "p"))
    assert (done.exit_code, done.output.strip()) == (0, "")


def test_a_table_is_aligned_in_any_script(capsys):
    rows = [("地图", "", "[b]two\nlines"), ("Cafe\u0301", "ada"), ("b", None, "👩‍💻")]
    output.print_table(("TASK", "AGENT", "WHAT"), rows, title="Tasks")
    assert capsys.readouterr().out.splitlines() == [
        "Tasks",
        "TASK  AGENT  WHAT  ",
        "地图         [b]two",
        "             lines ",
        "Cafe\u0301  ada          ",
        "b     -      👩‍💻    ",
    ]


def test_a_terminal_gets_long_cells_wrapped_and_whole(capsys, monkeypatch):
    monkeypatch.setattr(sys.stdout, "isatty", lambda: True)
    monkeypatch.setenv("COLUMNS", "24")
    output.print_table(("ID", "STATE", "WHAT"), [("a", "OPEN", "draw the rivers blue"), ("b", "DONE", "地图" * 4)])
    lines = [line.rstrip() for line in capsys.readouterr().out.splitlines()[1:]]
    assert lines == ["a   OPEN   draw the", f"{'':11}rivers blue", "b   DONE   地图地图地图", f"{'':11}地图"]


async def test_project_names_are_completed_without_reading_the_projects(url, monkeypatch):
    monkeypatch.setattr("cluster.http.state.build_project_row", None)
    variables = completing("swoosh", "state", "--endpoint", url, "--project", "def")
    printed = (await asyncio.to_thread(swoosh, prog_name="swoosh", env=variables)).stdout
    assert printed.splitlines()[1::3] == ["default"]
