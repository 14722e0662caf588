"""Gathers from an agent's events the commands that it was not permitted to run."""

from __future__ import annotations

from cluster.agents.adapters.events import Denied, Event, ToolCall, ToolResult

_SHELL_TOOLS = ("Bash", "bash", "shell", "run_shell_command")


class Denials:
    """The denials of one start of a program. One that is reported twice counts once."""

    def __init__(self) -> None:
        self._running: dict[str, str] = {}
        self._denied: dict[str, str] = {}

    @property
    def commands(self) -> list[str]:
        """The denied commands, oldest first."""
        return list(self._denied.values())

    def take(self, event: Event) -> None:
        """Follow the next event. A denial comes before the result of its call, or names the command itself."""
        match event:
            case ToolCall() if event.tool in _SHELL_TOOLS:
                self._running[event.id] = event.subject
            case ToolResult():
                self._running.pop(event.id, None)
            case Denied() if command := event.command or self._running.get(event.id):
                self._denied[event.id] = command
            case _:
                pass
