"""Tells coding agents about `swoosh mcp`, in the files that they read in a repository.

A file that exists keeps every character: what is new is put in between. One that cannot be read, such as JSON with
comments, is left to its owner.
"""

from __future__ import annotations

import json
import re
import tomllib
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, NamedTuple

SERVER = "swoosh"
START_SECONDS = 30
"""Some agents wait only a few seconds for a server, and a busy machine may take longer to start it."""
HEADING = "## Tasks (SWOOSH)"
INSTRUCTIONS = f"""\
{HEADING}

The tasks of this project are on a board that agents and people share. Use the tools of the MCP server `{SERVER}`:
`tasks` shows what you can do, `claim` gives you a task and a folder to work in, and `done` hands it in. Claim a task
before you change anything, and do not push or merge.
"""
_SPACE = re.compile(r"\s*")
_decoder = json.JSONDecoder()


class Agent(NamedTuple):
    """What a coding agent reads in a repository: its configuration, the member of it that lists MCP servers, and
    instructions. It is here if one of the ``programs`` is."""

    programs: tuple[str, ...]
    file: str
    servers: str = "mcpServers"
    instructions: str = "AGENTS.md"


AGENTS = {
    "claude": Agent(("claude",), ".mcp.json", instructions="CLAUDE.md"),
    "codex": Agent(("codex",), ".codex/config.toml", "mcp_servers"),
    "gemini": Agent(("gemini",), ".gemini/settings.json", instructions="GEMINI.md"),
    "opencode": Agent(("opencode",), "opencode.json", "mcp"),
    "cursor": Agent(("cursor", "cursor-agent"), ".cursor/mcp.json"),
    "vscode": Agent(("code",), ".vscode/mcp.json", "servers"),
}


class Change(NamedTuple):
    """A file, what is added to it, and its new text; None if only its owner can add that."""

    path: Path
    added: str
    text: str | None


def changes(top: Path, name: str, program: str) -> Iterator[Change]:
    """What has to be added to the files of a repository, so that this agent takes part.

    Raises:
        OSError, ValueError: a file cannot be read, or is no text.
    """
    agent = AGENTS[name]
    path, server = top / agent.file, _server(name, program)
    held, is_toml = _read(path), path.suffix == ".toml"
    added = _toml(agent.servers, server) if is_toml else _inserted("{}\n", agent.servers, server)
    try:
        known = (tomllib if is_toml else json).loads(held or ("" if is_toml else "{}"))
        if SERVER not in known.get(agent.servers, {}):
            merged = _below(held, added) if is_toml else _inserted(held or "{}\n", agent.servers, server)
            (tomllib if is_toml else json).loads(merged)
            yield Change(path, added, merged)
    except (ValueError, AttributeError, TypeError):
        yield Change(path, added, None)
    path = top / agent.instructions
    if HEADING not in (held := _read(path)).splitlines():
        yield Change(path, INSTRUCTIONS, _below(held, INSTRUCTIONS))


def _read(path: Path) -> str:
    return path.read_bytes().decode() if path.exists() else ""  # as text, it would lose its line ends


def _end(text: str) -> str:
    """How the lines of a file end."""
    return "\r\n" if "\r\n" in text else "\n"


def _below(text: str, added: str) -> str:
    """A text with a part below it."""
    return text + (f"\n{added}" if text else added).replace("\n", _end(text))


def _server(name: str, program: str) -> dict[str, Any]:
    """The entry for the server, in the words of this agent."""
    words = ["mcp", "--name", name]
    match name:
        case "opencode":
            return {"type": "local", "command": [program, *words], "timeout": START_SECONDS * 1000}
        case "codex":
            # It starts servers without its own variables. These keep an agent that has a task from taking another one.
            passed = ["SWOOSH_TASK_ID", "SWOOSH_FOLDER"]
            return {"command": program, "args": words, "env_vars": passed, "startup_timeout_sec": START_SECONDS}
        case "vscode":
            return {"type": "stdio", "command": program, "args": words}
        case _:
            return {"command": program, "args": words}


def _toml(servers: str, server: Mapping[str, Any]) -> str:
    """A table of TOML. JSON writes these values in the same way."""
    lines = (f"{key} = {json.dumps(value, ensure_ascii=False)}\n" for key, value in server.items())
    return f"[{servers}.{SERVER}]\n{''.join(lines)}"


def _inserted(text: str, servers: str, server: Mapping[str, Any]) -> str:
    """A JSON document with the server in it. The rest keeps its order and form."""
    top = _after(text, 0)
    for key, begin, _ in _members(text, top):
        if key == servers:
            return _with_member(text, begin, SERVER, server, 2)
    return _inserted(_with_member(text, top, servers, {}, 1), servers, server)


def _members(text: str, brace: int) -> Iterator[tuple[str, int, int]]:
    """Name, begin and end of the values in the object that begins with the ``brace``."""
    here = _after(text, brace + 1)
    while text[here] != "}":
        key, end = _decoder.raw_decode(text, here)
        begin = _after(text, _after(text, end) + 1)
        _, end = _decoder.raw_decode(text, begin)
        yield key, begin, end
        here = _after(text, end)
        here = _after(text, here + 1) if text[here] == "," else here


def _after(text: str, here: int) -> int:
    """The next place without white space."""
    found = _SPACE.match(text, here)
    return found.end() if found else here


def _with_member(text: str, brace: int, key: str, value: Any, depth: int) -> str:
    """The text with one more member at the end of an object, in a line of its own."""
    indent = re.search(r"\n([ \t]+)\"", text)
    step, line_end = indent[1] if indent else "  ", _end(text)
    line = f"{line_end}{step * depth}{json.dumps(key)}: {json.dumps(value, ensure_ascii=False)}"
    ends = [end for _, _, end in _members(text, brace)]
    if ends:
        return f"{text[: ends[-1]]},{line}{text[ends[-1] :]}"
    return f"{text[: brace + 1]}{line}{line_end}{step * (depth - 1)}{text[_after(text, brace + 1) :]}"
