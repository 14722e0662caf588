"""Collects from an agent's events the commands that it was not permitted to run."""

from __future__ import annotations

from cluster.agents.adapters.events import AgentEvent, CommandDenied, ToolCall, ToolResult
from cluster.agents.adapters.tools import SHELL_TOOL_NAMES


class DeniedCommandCollector:
    """Collects the commands that were denied during one run of a program. A denial that is reported twice counts
    once.
    """

    def __init__(self) -> None:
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
                self._running.pop(event.id, None)
            case CommandDenied() if command := event.command or self._running.get(event.id):
                self._denied[event.id] = command
            case _:
                pass
