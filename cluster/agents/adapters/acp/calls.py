"""What is known about one tool call. An agent tells it in parts, each of which replaces some of what came before."""

from __future__ import annotations

import shlex
from dataclasses import dataclass, field, replace

from acp import schema

from cluster.agents.adapters.events import ToolCall, ToolResult
from cluster.agents.adapters.tools import edit_diff, text_of, tool_call

Part = schema.ToolCall | schema.ToolCallUpdate


@dataclass(frozen=True, slots=True)
class Call:
    """A tool call. ``kind`` and ``status`` have the protocol's values, and ``paths`` are the files that it names."""

    id: str
    kind: str = "other"
    status: str = "pending"
    title: str = ""
    arguments: object = None
    paths: tuple[str, ...] = ()
    edits: tuple[schema.FileEditToolCallContent, ...] = ()
    text: str = ""
    output: object = field(default=None, repr=False)

    def updated(self, part: Part) -> Call:
        """The call with what this part says."""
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
            text=self.text if part.content is None else text_of(blocks),
            output=part.raw_output or self.output,
        )

    @property
    def is_over(self) -> bool:
        """Whether it has its result."""
        return self.status in ("completed", "failed")

    @property
    def command(self) -> str | None:
        """The command among its arguments, if there is one."""
        match self.arguments:
            case {"command": str(command)}:
                return command
            case {"command": [_, "-c" | "-lc", str(command)]}:
                return command
            case {"command": list(words)}:
                return shlex.join(map(str, words))
            case _:
                return None

    def started(self) -> ToolCall:
        """The call as an event."""
        tool = "shell" if self.kind == "execute" else "tool" if self.kind == "other" else self.kind
        event = tool_call(tool, self.arguments, self.id)
        if self.kind == "other" and event.subject and not self.command:
            event = replace(event, tool=self.title)
        if self.edits:
            diff = "\n@@\n".join(edit_diff(each.old_text or "", each.new_text) for each in self.edits)
            return ToolCall(tool, ", ".join(self.paths), self.id, diff=diff)
        return replace(event, subject=self.command or event.subject or self.title)

    def ended(self) -> ToolResult:
        """Its result as an event."""
        match self.output:
            case {"metadata": {"exit": int(code)}} | {"exit_code": int(code)} if abs(code) < 1 << 32:
                return ToolResult(self.id, self.text, self.status == "failed" or code != 0, int(code))
            case _:
                return ToolResult(self.id, self.text or text_of(self.output), self.status == "failed")
