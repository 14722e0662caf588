"""The files that agents read get what they lack, and keep all that they have."""

import json
import tomllib
from pathlib import Path
from typing import Any

import pytest

from cluster.agents.mcp.install import (
    MCP_CLIENTS_BY_NAME,
    REPOSITORY_INSTRUCTIONS,
    InstallFileChange,
    plan_mcp_install_changes,
)
from tests.helpers.common.gits import Repository
from tests.helpers.node.terminal import swoosh

SERVER = '{"command": "swoosh", "args": ["mcp", "--name", "claude"]}'


def write(found: list[InstallFileChange]) -> None:
    for change in found:
        assert change.text is not None
        change.path.parent.mkdir(exist_ok=True)
        change.path.write_text(change.text)


@pytest.mark.parametrize("name", MCP_CLIENTS_BY_NAME)
def test_each_agent_gets_its_files_once(tmp_path: Path, name: str) -> None:
    found = list(plan_mcp_install_changes(tmp_path, name, "swoosh"))
    write(found)
    assert [str(change.path.relative_to(tmp_path)) for change in found] == [
        MCP_CLIENTS_BY_NAME[name].file,
        MCP_CLIENTS_BY_NAME[name].instructions,
    ]
    assert list(plan_mcp_install_changes(tmp_path, name, "swoosh")) == []
    text = found[0].path.read_text()
    document: dict[str, Any] = tomllib.loads(text) if name == "codex" else json.loads(text)
    server = document[MCP_CLIENTS_BY_NAME[name].servers]["swoosh"]
    command = server["command"] if name == "opencode" else [server["command"], *server["args"]]
    assert command == ["swoosh", "mcp", "--name", name]


@pytest.mark.parametrize(
    ("before", "after"),
    [
        (
            '{\n    "mcpServers": {\n        "b": {"url": "x"},   "a": {}\n    },\n    "z": 1.50\n}\n',
            '{\n    "mcpServers": {\n        "b": {"url": "x"},   "a": {},\n        "swoosh": SERVER\n    },\n'
            '    "z": 1.50\n}\n',
        ),
        ('{"z": [1,2], "mcpServers": {}}', '{"z": [1,2], "mcpServers": {\n    "swoosh": SERVER\n  }}'),
        ('{"z": [1,2]}', '{"z": [1,2],\n  "mcpServers": {\n    "swoosh": SERVER\n  }}'),
        ("", '{\n  "mcpServers": {\n    "swoosh": SERVER\n  }\n}\n'),
    ],
)
def test_a_json_file_keeps_its_order_and_form(tmp_path: Path, before: str, after: str) -> None:
    (tmp_path / ".mcp.json").write_text(before)
    assert next(plan_mcp_install_changes(tmp_path, "claude", "swoosh")).text == after.replace("SERVER", SERVER)


def test_a_toml_file_gets_one_more_table(tmp_path: Path) -> None:
    (tmp_path / ".codex").mkdir()
    path = tmp_path / ".codex" / "config.toml"
    before = '# mine\nmodel = "x"\n[mcp_servers.other]\ncommand = "y"\n'
    path.write_text(before)
    text = next(plan_mcp_install_changes(tmp_path, "codex", "swoosh")).text
    assert text is not None and text.startswith(before + "\n[mcp_servers.swoosh]\n")
    assert tomllib.loads(text)["mcp_servers"]["swoosh"]["env_vars"][:4] == [
        "SWOOSH_TASK_ID",
        "SWOOSH_FOLDER",
        "SSL_CERT_FILE",
        "SWOOSH_PROXY",
    ]


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("claude", '{"mcpServers": {}, // mine\n}'),
        ("claude", "[]"),
        ("claude", '{"mcpServers": []}'),
        ("codex", 'mcp_servers = { other = { command = "y" } }\n'),
        ("codex", "what is this"),
    ],
)
def test_what_cannot_be_merged_is_left_to_its_owner(tmp_path: Path, name: str, text: str) -> None:
    path = tmp_path / MCP_CLIENTS_BY_NAME[name].file
    path.parent.mkdir(exist_ok=True)
    path.write_text(text)
    change = next(plan_mcp_install_changes(tmp_path, name, "swoosh"))
    assert change.text is None and "swoosh" in change.added


@pytest.mark.parametrize(("name", "held"), [("claude", '{\r\n  "z": 1\r\n}\r\n'), ("codex", 'model = "x"\r\n')])
def test_lines_end_as_those_of_the_file(tmp_path: Path, name: str, held: str) -> None:
    agent = MCP_CLIENTS_BY_NAME[name]
    for file, text in ((agent.file, held), (agent.instructions, "Be kind.\r\n")):
        (tmp_path / file).parent.mkdir(exist_ok=True)
        (tmp_path / file).write_bytes(text.encode())
    for change in plan_mcp_install_changes(tmp_path, name, "swoosh"):
        assert change.text and change.text.count("\n") == change.text.count("\r\n") > 3


def test_a_file_that_is_a_link_stays_one(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    top = Repository(tmp_path / "atlas").path
    (top / "notes.md").write_bytes(b"Be kind.\r\n")
    (top / "notes.md").chmod(0o640)
    (top / "CLAUDE.md").symlink_to("notes.md")
    monkeypatch.chdir(top)
    assert swoosh("mcp", "install", "claude", "--yes").exit_code == 0
    assert (top / "CLAUDE.md").is_symlink() and (top / "notes.md").stat().st_mode & 0o777 == 0o640
    assert (top / "notes.md").read_bytes() == f"Be kind.\n\n{REPOSITORY_INSTRUCTIONS}".replace("\n", "\r\n").encode()


def test_instructions_are_added_below_those_of_the_project(tmp_path: Path) -> None:
    (tmp_path / "CLAUDE.md").write_text("Be kind.\n")
    assert [change.text for change in plan_mcp_install_changes(tmp_path, "claude", "swoosh")][
        1
    ] == f"Be kind.\n\n{REPOSITORY_INSTRUCTIONS}"


def test_without_a_terminal_it_says_that_nothing_was_written(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    top = Repository(tmp_path / "atlas").path
    monkeypatch.chdir(top)
    shown = swoosh("mcp", "install", "claude")
    assert (shown.exit_code, shown.stderr) == (0, "nothing was written; add --yes to write without being asked\n")
    assert not (top / ".mcp.json").exists()
    assert "nothing was written" not in swoosh("mcp", "install", "claude", "--yes").stderr
    assert (top / ".mcp.json").exists()
