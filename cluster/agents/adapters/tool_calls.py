"""Collects from an agent's events which of its tool calls were carried out, and which were denied."""

import re
from collections.abc import Iterator
from dataclasses import dataclass

from cluster.agents.adapters.events import AgentEvent, CommandDenied, ToolCall, ToolResult
from cluster.agents.adapters.tools import READ_TOOL_NAMES, SEARCH_TOOL_NAMES, SHELL_TOOL_NAMES
from cluster.agents.policy.runs import ToolKind, ToolUse

_BLOCKED_SOCKET_PATTERN = re.compile(
    r"(?is)\b(?:listen|connect|bind) EPERM|curl: \(7\)|could not create socket|network is unreachable"
    r"|\b(?:socket|bind|listen|connect|connection to server|dial tcp)\b.{0,200}?operation not permitted"
)
_SEARCHED_OUTPUT_CHARS_MAX = 20_000
_SEARCH_COMMAND_PATTERN = re.compile(r"\b(?:grep|rg)\b")
_FOUND_FILE_PATTERN = re.compile(r"(?m)^(?:File: |path: |--- )?([\w./@-]+\.\w+)(?::|$| ---)")
_CANNOT_START_EXIT_CODES = (126, 127)


@dataclass(slots=True)
class _Call:
    tool: str
    subject: str
    is_denied: bool = False
    has_failed_to_start: bool = False
    found_files: tuple[str, ...] = ()


class ToolCallCollector:
    """Collects the tool calls of one run of a program.

    A denial that is reported twice counts once. If the agent's sandbox has a closed network, a command that has failed
    to use a socket counts as denied.
    """

    def __init__(self, *, has_closed_network: bool) -> None:
        self._has_closed_network = has_closed_network
        self.has_hit_closed_network = False
        self._calls: list[_Call] = []
        self._latest_by_id: dict[str, _Call] = {}

    @property
    def denied_commands(self) -> list[str]:
        """Return the denied commands, oldest first."""
        return [each.subject for each in self._calls if each.is_denied and each.tool in SHELL_TOOL_NAMES]

    @property
    def denied_tools(self) -> list[str]:
        """Return the other denied calls, each with its tool's name."""
        return [f"{x.tool} {x.subject}" for x in self._calls if x.is_denied and x.tool not in SHELL_TOOL_NAMES]

    def list_tool_uses(self) -> Iterator[ToolUse]:
        """Yield the calls that were carried out. The files in which a search has found something count as read."""
        kinds = dict.fromkeys(SHELL_TOOL_NAMES, ToolKind.SHELL) | dict.fromkeys(READ_TOOL_NAMES, ToolKind.READ)
        for each in self._calls:
            if not (each.is_denied or each.has_failed_to_start):
                yield from (ToolUse(ToolKind.READ, file) for file in each.found_files)
                if each.tool not in SEARCH_TOOL_NAMES:
                    yield ToolUse(kinds.get(each.tool, ToolKind.OTHER), each.subject)

    def record_event(self, event: AgentEvent) -> None:
        """Take note of the agent's next event. A denial either names its command, or refers to an earlier call."""
        match event:
            case ToolCall():
                files = _FOUND_FILE_PATTERN.findall(event.detail) if event.tool in SEARCH_TOOL_NAMES else ()
                self._add_call(event.id, _Call(event.tool, event.subject, found_files=tuple(files)))
            case ToolResult() if call := self._latest_by_id.get(event.id):
                self._record_result(call, event)
            case CommandDenied() if call := self._latest_by_id.get(event.id):
                call.is_denied = True
                if event.command:
                    call.tool = "shell"
                    call.subject = event.command
            case CommandDenied(command=str(command)):
                self._add_call(event.id, _Call("shell", command, is_denied=True))
            case _:
                pass

    def _add_call(self, name: str, call: _Call) -> None:
        self._calls.append(call)
        self._latest_by_id[name] = call

    def _record_result(self, call: _Call, result: ToolResult) -> None:
        is_command = call.tool in SHELL_TOOL_NAMES
        output = result.output[-_SEARCHED_OUTPUT_CHARS_MAX:]
        if call.tool in SEARCH_TOOL_NAMES or (is_command and _SEARCH_COMMAND_PATTERN.search(call.subject)):
            call.found_files += tuple(dict.fromkeys(_FOUND_FILE_PATTERN.findall(output)))
        if not result.failed:
            return
        # A command that fails may be just what a verifier wants to see.
        call.has_failed_to_start = not is_command or result.exit_code in _CANNOT_START_EXIT_CODES
        if is_command and self._has_closed_network and _BLOCKED_SOCKET_PATTERN.search(output):
            call.is_denied = self.has_hit_closed_network = True
