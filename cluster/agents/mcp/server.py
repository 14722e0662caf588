"""The Model Context Protocol: offers the tools of ``tools.py`` to an agent in an interactive session.

Over standard input and output, a process serves the agent that started it, which is present until it closes the input.
http.py serves several.
"""

from __future__ import annotations

import functools
from collections.abc import Awaitable, Callable, Sequence
from inspect import getdoc
from pathlib import Path

from mcp.server import MCPServer
from mcp.types import CallToolResult, TextContent, ToolAnnotations

from cluster.agents.interfaces import RepositoryError
from cluster.agents.mcp.session import LazySession, joined
from cluster.agents.mcp.tools import NotDone, Tools
from cluster.agents.runner.attempt import NotAccepted
from cluster.runtime.clock import Clock
from swoosh.client import ClientError

INSTRUCTIONS = """\
This project keeps its tasks on a board that several agents and people share. Begin with `tasks`. `claim` gives you a \
task and a folder of its own: work only there. Then call `done`; another agent reviews the commit, and it is merged. \
`progress` tells people how it goes. Review the work of others when there is some. A refusal says what to do instead."""
EXPECTED = (NotDone, NotAccepted, ClientError, RepositoryError, OSError, ValueError)

Tool = Callable[..., Awaitable[str]]


def server(tools: Tools) -> MCPServer:
    """An MCP server that offers one agent's tools."""
    made = MCPServer("swoosh", instructions=INSTRUCTIONS, log_level="WARNING", subscriptions=False)
    for tool in _offered(tools):
        made.add_tool(_answering(tool), description=getdoc(tool), annotations=_kind(tool), structured_output=False)
    return made


def _offered(tools: Tools) -> tuple[Tool, ...]:
    return tools.tasks, tools.claim, tools.progress, tools.done, tools.give_back, tools.review, tools.add_task


def _kind(tool: Tool) -> ToolAnnotations:
    """What programs want to know before they let an agent use a tool without asking."""
    is_reading = tool.__name__ == "tasks"
    return ToolAnnotations(read_only_hint=is_reading, destructive_hint=False, open_world_hint=False)


def _answering(tool: Tool) -> Callable[..., Awaitable[str | CallToolResult]]:
    """Wrap a tool so that an expected error becomes its answer."""

    @functools.wraps(tool)
    async def answer(*words: object, **named: object) -> str | CallToolResult:
        try:
            return await tool(*words, **named)
        except EXPECTED as error:
            return CallToolResult(content=[TextContent(type="text", text=str(error))], is_error=True)

    return answer


async def over_stdio(where: Path, word: str, clock: Clock, labels: Sequence[str] = ()) -> None:
    """Serve the program that started this one, until it closes standard input."""
    async with LazySession(lambda: joined(where, word, clock)) as session:
        await server(Tools(session.get, labels)).run_stdio_async()
