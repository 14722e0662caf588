"""Collects from an agent's events the commands that it was not permitted to run."""

from __future__ import annotations

import re

from cluster.agents.adapters.events import AgentEvent, CommandDenied, ToolCall, ToolResult
from cluster.agents.adapters.tools import SHELL_TOOL_NAMES

_BLOCKED_SOCKET_PATTERN = re.compile(
    r"(?is)\b(?:listen|connect|bind) EPERM|curl: \(7\)|could not create socket|network is unreachable"
    r"|\b(?:socket|bind|listen|connect|connection to server|dial tcp)\b.{0,200}?operation not permitted"
)
_SEARCHED_OUTPUT_CHARS_MAX = 20_000


class DeniedCommandCollector:
    """Collects the commands that were denied during one run of a program. A denial that is reported twice counts
    once. If the agent's sandbox has a closed network, so does a command that has failed to use a socket.
    """

    def __init__(self, *, has_closed_network: bool) -> None:
        self._has_closed_network = has_closed_network
        self.has_hit_closed_network = False
        self._running: dict[str, str] = {}
        self._denied: dict[str, str] = {}

    @property
    def denied_commands(self) -> list[str]:
        """Return the denied commands, oldest first."""
        return list(self._denied.values())

    def record_event(self, event: AgentEvent) -> None:
        """Update the list of denied commands from the agent's next event.

        A denial either names its command, or arrives before the result of the tool call that it refers to.
        """
        match event:
            case ToolCall() if event.tool in SHELL_TOOL_NAMES:
                self._running[event.id] = event.subject
            case ToolResult():
                command, output = self._running.pop(event.id, None), event.output[-_SEARCHED_OUTPUT_CHARS_MAX:]
                if command and self._has_closed_network and event.failed and _BLOCKED_SOCKET_PATTERN.search(output):
                    self._denied[event.id], self.has_hit_closed_network = command, True
            case CommandDenied() if command := event.command or self._running.get(event.id):
                self._denied[event.id] = command
            case _:
                pass
