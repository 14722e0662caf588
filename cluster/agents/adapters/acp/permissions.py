"""Decides which of an agent's requests for permission need no person.

They are what the other adapters allow too: reading and editing in the workspace, the check, the project's tools, and
commands that only look at the workspace. This saves questions, and is no defence against an agent: one that may edit
the tests and run the check can run anything. The sandbox is what limits it.
"""

from __future__ import annotations

import os
import re
import shlex
from dataclasses import dataclass
from pathlib import Path

from cluster.agents.adapters.acp.calls import Call
from swoosh.state import AttemptRole

_LOOKING = (
    *(("cat",), ("cd",), ("grep",), ("head",), ("ls",), ("pwd",), ("tail",), ("wc",)),
    *(("git", "diff"), ("git", "log"), ("git", "show"), ("git", "status")),
)
_COMMAND_CHARS_MAX = 10_000
"""Splitting a command into words takes quadratic time."""
_BETWEEN_COMMANDS = re.compile(r"&&|\|\||[;|]")
_INTERPRETED = re.compile(r"[$`\\<>&(){}#\n\r]|(?<![\w^])~")
"""With these, a shell does more than pass words to a program."""
_PRIVATE = re.compile(r"\.git|\.env(?:\..*)?")
"""Agents ask about these on purpose."""


@dataclass(frozen=True, slots=True)
class Permissions:
    """What an agent may do in ``folders``, the first of which is its workspace, without asking a person."""

    role: AttemptRole
    check: str
    folders: tuple[Path, ...]
    allows_commands: bool
    tools: tuple[str, ...] = ()

    def grants(self, call: Call, command: str | None) -> bool:
        """Whether this call needs no question. ``command`` is what it runs, if that is known."""
        if not all(map(self._is_inside, call.paths)):
            return False
        match call.kind:
            case "think":
                return True
            case "read" | "search":
                return bool(call.paths)
            case "edit" | "delete" | "move":
                return bool(call.paths) and self.role is AttemptRole.WORK
            case "execute":
                return self.allows_commands or (command is not None and self._is_harmless(command.strip()))
            case _:
                return False

    def _is_harmless(self, command: str) -> bool:
        """Whether it is the check, or consists of its parts, the project's tools, and commands that only look."""
        if command and command in (self.check.strip(), *self.tools):
            return True
        parts = _simple_commands(command)
        permitted = [each for line in (self.check, *self.tools) for each in _simple_commands(line)]
        return bool(parts) and all(
            any(_begins(words, each) for each in permitted) or self._looks(words) for words in parts
        )

    def _looks(self, words: tuple[str, ...]) -> bool:
        def is_local(word: str) -> bool:
            if word.startswith("-"):
                return word != "-" and "/" not in word and not word.startswith("--out")
            return self._is_inside(word)

        return words != ("cd",) and any(_begins(words, each) for each in _LOOKING) and all(map(is_local, words[1:]))

    def _is_inside(self, name: str) -> bool:
        try:
            path = Path(os.path.realpath(self.folders[0] / name))
        except ValueError:  # no file can have this name
            return False
        inside = (path.relative_to(top) for top in map(os.path.realpath, self.folders) if path.is_relative_to(top))
        return any(not any(map(_PRIVATE.fullmatch, each.parts)) for each in inside)


def _simple_commands(line: str) -> list[tuple[str, ...]]:
    """The words of each command in a line; none at all unless each is only a program with its arguments."""
    if len(line) > _COMMAND_CHARS_MAX:
        return []
    parts = _BETWEEN_COMMANDS.split(re.sub(r" 2>&1(?=[ ;|]|$)", "", line))
    try:
        commands = [tuple(shlex.split(part)) for part in parts]
    except ValueError:  # the line was split inside quotation marks
        return []
    return commands if all(commands) and not any(map(_INTERPRETED.search, parts)) else []


def _begins(words: tuple[str, ...], first: tuple[str, ...]) -> bool:
    return words[: len(first)] == first
