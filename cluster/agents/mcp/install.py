"""Tells coding agents about `swoosh mcp`, in the files that they read in a repository. The adapters name those files.

No existing character of a file is changed; new text is only inserted. A file that cannot be parsed, such as JSON with
comments, is left for the user to edit.
"""

import json
import re
import tomllib
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, NamedTuple

import tomlkit

from cluster.agents.adapters.registry import MCP_CLIENTS
from cluster.runtime.paths import exists

MCP_CLIENTS_BY_NAME = {client.name: client for client in MCP_CLIENTS}
SERVER = "swoosh"
INSTRUCTIONS_HEADING = "## Tasks (SWOOSH)"
REPOSITORY_INSTRUCTIONS = f"""\
{INSTRUCTIONS_HEADING}

The tasks of this project are on a board that agents and people share. Use the tools of the MCP server `{SERVER}`:
`tasks` shows what you can do, `claim` gives you a task and a folder to work in, and `done` submits it. Claim a task
before you change anything, and do not push or merge.
"""
_WHITESPACE_PATTERN = re.compile(r"\s*")
_json_decoder = json.JSONDecoder()


class InstallFileChange(NamedTuple):
    """Holds a file's path, the text to add, and its new contents.

    ``text`` is None if the user must edit the file by hand.
    """

    path: Path
    added: str
    text: str | None


def plan_mcp_install_changes(top: Path, name: str, program: str) -> Iterator[InstallFileChange]:
    """Yield the additions to a repository's files that let this agent use the MCP server.

    Raises:
        OSError, ValueError: A file cannot be read, or is not text.
    """
    agent = MCP_CLIENTS_BY_NAME[name]
    path = top / agent.file
    server = agent.entry(program, ["mcp", "--name", name])
    existing = _read_text_or_empty(path)
    is_toml = path.suffix == ".toml"
    added = (
        tomlkit.dumps({agent.servers: {SERVER: server}})
        if is_toml
        else _insert_json_server("{}\n", agent.servers, server)
    )
    try:
        parsed = (tomllib if is_toml else json).loads(existing or ("" if is_toml else "{}"))
        if SERVER not in parsed.get(agent.servers, {}):
            merged = (
                _append_paragraph(existing, added)
                if is_toml
                else _insert_json_server(existing or "{}\n", agent.servers, server)
            )
            (tomllib if is_toml else json).loads(merged)
            yield InstallFileChange(path, added, merged)
    except ValueError, AttributeError, TypeError:
        yield InstallFileChange(path, added, None)
    path = top / agent.instructions
    if INSTRUCTIONS_HEADING not in (existing := _read_text_or_empty(path)).splitlines():
        yield InstallFileChange(path, REPOSITORY_INSTRUCTIONS, _append_paragraph(existing, REPOSITORY_INSTRUCTIONS))


def _read_text_or_empty(path: Path) -> str:
    return path.read_bytes().decode() if exists(path) else ""  # read_text would convert its line ends


def _detect_line_ending(text: str) -> str:
    """Return the line ending that the text uses."""
    return "\r\n" if "\r\n" in text else "\n"


def _append_paragraph(text: str, added: str) -> str:
    """Append ``added`` to the text after a blank line, using the text's own line endings."""
    return text + (f"\n{added}" if text else added).replace("\n", _detect_line_ending(text))


def _insert_json_server(text: str, servers: str, server: Mapping[str, Any]) -> str:
    """Insert the server's entry into a JSON document. The rest keeps its order and formatting."""
    top = _skip_whitespace(text, 0)
    for key, begin, _ in _iter_json_members(text, top):
        if key == servers:
            return _append_json_member(text, begin, SERVER, server, 2)
    return _insert_json_server(_append_json_member(text, top, servers, {}, 1), servers, server)


def _iter_json_members(text: str, brace: int) -> Iterator[tuple[str, int, int]]:
    """Yield the key, and the value's start and end offsets, for each member of the JSON object at offset ``brace``."""
    here = _skip_whitespace(text, brace + 1)
    while text[here] != "}":
        key, end = _json_decoder.raw_decode(text, here)
        begin = _skip_whitespace(text, _skip_whitespace(text, end) + 1)
        _, end = _json_decoder.raw_decode(text, begin)
        yield key, begin, end
        here = _skip_whitespace(text, end)
        here = _skip_whitespace(text, here + 1) if text[here] == "," else here


def _skip_whitespace(text: str, here: int) -> int:
    """Return the first offset from ``here`` on that is not white space."""
    found = _WHITESPACE_PATTERN.match(text, here)
    return found.end() if found else here


def _append_json_member(text: str, brace: int, key: str, value: Any, depth: int) -> str:
    """Append a member, on its own line, to the JSON object at offset ``brace``. Return the new text."""
    indent = re.search(r"\n([ \t]+)\"", text)
    step = indent[1] if indent else "  "
    line_end = _detect_line_ending(text)
    line = f"{line_end}{step * depth}{json.dumps(key)}: {json.dumps(value, ensure_ascii=False)}"
    ends = [end for _, _, end in _iter_json_members(text, brace)]
    if ends:
        return f"{text[: ends[-1]]},{line}{text[ends[-1] :]}"
    return f"{text[: brace + 1]}{line}{line_end}{step * (depth - 1)}{text[_skip_whitespace(text, brace + 1) :]}"
