"""Tells coding agents about `swoosh mcp`, in the files that they read in a repository. The adapters name those files.

An existing file keeps every character; new text is only inserted. A file that cannot be parsed, such as JSON with
comments, is left for the user to edit.
"""

from __future__ import annotations

import json
import re
import tomllib
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, NamedTuple

from cluster.agents.adapters.registry import MCP_CLIENTS

AGENTS = {client.name: client for client in MCP_CLIENTS}
SERVER = "swoosh"
HEADING = "## Tasks (SWOOSH)"
INSTRUCTIONS = f"""\
{HEADING}

The tasks of this project are on a board that agents and people share. Use the tools of the MCP server `{SERVER}`:
`tasks` shows what you can do, `claim` gives you a task and a folder to work in, and `done` hands it in. Claim a task
before you change anything, and do not push or merge.
"""
_SPACE = re.compile(r"\s*")
_decoder = json.JSONDecoder()


class Change(NamedTuple):
    """A file, what is added to it, and its new text. That is None if the user has to add it by hand."""

    path: Path
    added: str
    text: str | None


def changes(top: Path, name: str, program: str) -> Iterator[Change]:
    """What has to be added to the files of a repository, so that this agent takes part.

    Raises:
        OSError, ValueError: a file cannot be read, or is no text.
    """
    agent = AGENTS[name]
    path, server = top / agent.file, agent.entry(program, ["mcp", "--name", name])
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
    return path.read_bytes().decode() if path.exists() else ""  # read_text would convert its line ends


def _end(text: str) -> str:
    """The line end that a file uses."""
    return "\r\n" if "\r\n" in text else "\n"


def _below(text: str, added: str) -> str:
    """The text with ``added`` appended after a blank line, in the text's own line ends."""
    return text + (f"\n{added}" if text else added).replace("\n", _end(text))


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
    """The first offset from ``here`` on that is not white space."""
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
