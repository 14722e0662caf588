"""Tracks the state of one tool call. An agent reports it in updates, each of which replaces some earlier fields."""

import shlex
from dataclasses import dataclass, field, replace

from acp import schema

from cluster.agents.adapters.events import ToolCall, ToolResult
from cluster.agents.adapters.tools import build_tool_call, extract_content_text, format_edit_diff

ToolCallReport = schema.ToolCall | schema.ToolCallUpdate


@dataclass(frozen=True, slots=True)
class AcpToolCall:
    """Holds the state of a tool call.

    ``kind`` and ``status`` have the protocol's values, and ``paths`` are the files that the call names.
    """

    id: str
    kind: str = "other"
    status: str = "pending"
    title: str = ""
    arguments: object = None
    paths: tuple[str, ...] = ()
    edits: tuple[schema.FileEditToolCallContent, ...] = ()
    text: str = ""
    output: object = field(default=None, repr=False)

    def copy_with_update(self, part: ToolCallReport) -> AcpToolCall:
        """Return a copy of the call in which the fields that ``part`` reports are replaced."""
        content = part.content or ()
        edits = tuple(each for each in content if isinstance(each, schema.FileEditToolCallContent))
        blocks = [each.content.model_dump() for each in content if isinstance(each, schema.ContentToolCallContent)]
        named = (*(each.path for each in part.locations or ()), *(each.path for each in edits))
        return replace(
            self,
            kind=part.kind or self.kind,
            status=part.status or self.status,
            title=part.title or self.title,
            arguments=part.raw_input or self.arguments,
            paths=tuple(dict.fromkeys(named)) or self.paths,
            edits=edits or self.edits,
            text=self.text if part.content is None else extract_content_text(blocks),
            output=part.raw_output or self.output,
        )

    @property
    def is_finished(self) -> bool:
        """Return whether the call has completed or failed."""
        return self.status in ("completed", "failed")

    @property
    def command(self) -> str | None:
        """Return the shell command in the call's arguments, or None if there is none."""
        match self.arguments:
            case {"command": str(command)}:
                return command
            case {"command": [_, "-c" | "-lc", str(command)]}:
                return command
            case {"command": list(words)}:
                return shlex.join(map(str, words))
            case _:
                return None

    def to_call_event(self) -> ToolCall:
        """Convert the call to a ``ToolCall`` event."""
        tool = {"execute": "shell", "other": "tool"}.get(self.kind, self.kind)
        event = build_tool_call(tool, self.arguments, self.id)
        if self.kind == "other" and event.subject and not self.command:
            event = replace(event, tool=self.title)
        if self.edits:
            diff = "\n@@\n".join(format_edit_diff(each.old_text or "", each.new_text) for each in self.edits)
            return ToolCall(tool, ", ".join(self.paths), self.id, diff=diff)
        return replace(event, subject=self.command or event.subject or self.title)

    def to_result_event(self) -> ToolResult:
        """Convert the call's result to a ``ToolResult`` event."""
        match self.output:
            case {"metadata": {"exit": int(code)}} | {"exit_code": int(code)} if abs(code) < 1 << 32:
                return ToolResult(self.id, self.text, self.status == "failed" or code != 0, int(code))
            case _:
                return ToolResult(self.id, self.text or extract_content_text(self.output), self.status == "failed")
