"""Decides which of an ACP agent's permission requests are granted without asking a person.

It grants the same actions as the other adapters: reading and editing in the workspace, the project's check, the
project's tools, and commands that only read the workspace. This spares people questions, but is no defence against an
agent, because an agent that may edit the tests and run the check can run anything. Only the sandbox limits the agent.
"""

import os
import re
import shlex
from dataclasses import dataclass
from pathlib import Path

from cluster.agents.adapters.acp.calls import AcpToolCall
from swoosh.state import AttemptRole

_READ_ONLY_COMMANDS = (
    *(("cat",), ("cd",), ("grep",), ("head",), ("ls",), ("pwd",), ("tail",), ("wc",)),
    *(("git", "diff"), ("git", "log"), ("git", "show"), ("git", "status")),
)
_COMMAND_CHARS_MAX = 10_000
"""Limits the length of a command that is parsed, because splitting a command into words takes quadratic time."""
_COMMAND_SEPARATOR_PATTERN = re.compile(r"&&|\|\||[;|]")
_SHELL_SYNTAX_PATTERN = re.compile(r"[$`\\<>&(){}#\n\r]|(?<![\w^])~")
"""Matches the characters that make a shell do more than pass arguments to a program."""
_QUOTED_TEXT_PATTERN = re.compile(r"""'[^'$`\\]*'|"[^"$`\\]*["]""")
_LOCAL_URL_PATTERN = re.compile(r"(?:https?://)?(?:127\.0\.0\.1|localhost):\d+(?:[/?].*)?")
_SENSITIVE_NAME_PATTERN = re.compile(r"\.git|\.env(?:\..*)?")
"""Matches the names of sensitive files (``.git`` and ``.env`` files), for which agents deliberately ask permission."""


@dataclass(frozen=True, slots=True)
class ToolPermissionPolicy:
    """Decides what an agent may do in ``folders`` without asking a person. The first folder is its workspace."""

    role: AttemptRole
    check: str
    folders: tuple[Path, ...]
    allows_commands: bool
    tools: tuple[str, ...] = ()

    def is_tool_call_allowed(self, call: AcpToolCall, command: str | None) -> bool:
        """Return whether the agent may make the tool call without asking a person.

        ``command`` is the shell command that the call runs, if that is known.
        """
        if not all(map(self._is_allowed_path, call.paths)):
            return False
        match call.kind:
            case "think":
                return True
            case "read" | "search":
                return bool(call.paths)
            case "edit" | "delete" | "move":
                return bool(call.paths) and self.role is AttemptRole.WORK
            case "execute":
                return self.allows_commands or (command is not None and self._is_allowed_command(command.strip()))
            case _:
                return False

    def _is_allowed_command(self, command: str) -> bool:
        """Return whether the agent may run the shell command without asking a person.

        The project's check is allowed. So is any combination of parts of the check, the project's tools and read-only
        commands. Of `curl`, only calls to this machine are.
        """
        if command and command in (self.check.strip(), *self.tools):
            return True
        parts = _split_simple_commands(command)
        permitted = [each for line in (self.check, *self.tools) for each in _split_simple_commands(line)]
        return bool(parts) and all(
            (any(_starts_with_words(words, each) for each in permitted) and not _is_remote_call(words))
            or self._is_read_only_command(words)
            for words in parts
        )

    def _is_read_only_command(self, words: tuple[str, ...]) -> bool:
        def is_local(word: str) -> bool:
            if word.startswith("-"):
                return word != "-" and "/" not in word and not word.startswith("--out")
            return self._is_allowed_path(word)

        return (
            words != ("cd",)
            and any(_starts_with_words(words, each) for each in _READ_ONLY_COMMANDS)
            and all(map(is_local, words[1:]))
        )

    def _is_allowed_path(self, name: str) -> bool:
        try:
            path = Path(os.path.realpath(self.folders[0] / name))
        except ValueError:  # no file can have this name
            return False
        inside = (path.relative_to(top) for top in map(os.path.realpath, self.folders) if path.is_relative_to(top))
        return any(not any(map(_SENSITIVE_NAME_PATTERN.fullmatch, each.parts)) for each in inside)


def _is_remote_call(words: tuple[str, ...]) -> bool:
    urls = [each for each in words if re.match(r"\w+://", each) or _LOCAL_URL_PATTERN.fullmatch(each)]
    return "curl" in words[:2] and not (urls and all(map(_LOCAL_URL_PATTERN.fullmatch, urls)))


def _split_simple_commands(line: str) -> list[tuple[str, ...]]:
    """Split a line into the words of each command.

    Return an empty list unless every command is only a program with its arguments.
    """
    if len(line) > _COMMAND_CHARS_MAX:
        return []
    parts = _COMMAND_SEPARATOR_PATTERN.split(re.sub(r" 2>&1(?=[ ;|]|$)", "", line))
    try:
        commands = [tuple(shlex.split(part)) for part in parts]
    except ValueError:  # the line was split inside quotation marks
        return []
    # The data of a request has braces, which mean nothing to a shell inside quotation marks.
    bare = (_QUOTED_TEXT_PATTERN.sub("", part) if part.lstrip().startswith("curl ") else part for part in parts)
    return commands if all(commands) and not any(map(_SHELL_SYNTAX_PATTERN.search, bare)) else []


def _starts_with_words(words: tuple[str, ...], first: tuple[str, ...]) -> bool:
    return words[: len(first)] == first
