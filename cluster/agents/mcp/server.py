"""Offers the tools of ``tools.py`` to an agent in an interactive session, through the Model Context Protocol.

Over standard input and output, one process serves only the agent that started it. That agent counts as present until it
closes the input. http.py serves several agents over HTTP.
"""

import functools
from collections.abc import Awaitable, Callable, Sequence
from inspect import getdoc
from pathlib import Path

from mcp.server import MCPServer
from mcp.types import CallToolResult, TextContent, ToolAnnotations

from cluster.agents.mcp.session import LazyMcpSession, join_project
from cluster.agents.mcp.tools import McpTools, ToolRefusal
from cluster.agents.workers.attempt import StepNotAccepted
from cluster.git.errors import RepositoryError
from cluster.runtime.clock import Clock
from swoosh.client import ClientError

SERVER_INSTRUCTIONS = """\
This project keeps its tasks on a board that several agents and people share. Begin with `tasks`. `claim` gives you a \
task and a folder of its own: work only there. Then call `done`; another agent reviews the commit, and it is merged. \
`progress` tells people how it goes. Review the work of others when there is some. A refusal says what to do instead."""
EXPECTED_TOOL_ERRORS = (ToolRefusal, StepNotAccepted, ClientError, RepositoryError, OSError, ValueError)

ToolFunction = Callable[..., Awaitable[str]]


def build_mcp_server(tools: McpTools) -> MCPServer:
    """Build an MCP server that offers one agent's tools."""
    mcp_server = MCPServer("swoosh", instructions=SERVER_INSTRUCTIONS, log_level="WARNING", subscriptions=False)
    for tool in _list_offered_tools(tools):
        mcp_server.add_tool(
            _wrap_errors_as_tool_results(tool),
            description=getdoc(tool),
            annotations=_build_tool_annotations(tool),
            structured_output=False,
        )
    return mcp_server


def _list_offered_tools(tools: McpTools) -> tuple[ToolFunction, ...]:
    return tools.tasks, tools.claim, tools.progress, tools.done, tools.give_back, tools.review, tools.add_task


def _build_tool_annotations(tool: ToolFunction) -> ToolAnnotations:
    """Build the hints that clients check before they let an agent use a tool without asking the user."""
    is_reading = tool.__name__ == "tasks"
    return ToolAnnotations(read_only_hint=is_reading, destructive_hint=False, open_world_hint=False)


def _wrap_errors_as_tool_results(tool: ToolFunction) -> Callable[..., Awaitable[str | CallToolResult]]:
    """Wrap a tool so that it returns an error result instead of raising an expected error."""

    @functools.wraps(tool)
    async def answer(*words: object, **named: object) -> str | CallToolResult:
        try:
            return await tool(*words, **named)
        except EXPECTED_TOOL_ERRORS as error:
            return CallToolResult(content=[TextContent(type="text", text=str(error))], is_error=True)

    return answer


async def serve_over_stdio(where: Path, word: str, clock: Clock, labels: Sequence[str] = ()) -> None:
    """Serve MCP over standard input and output to the agent that started this process, until the agent closes
    standard input.
    """
    async with LazyMcpSession(lambda: join_project(where, word, clock)) as session:
        await build_mcp_server(McpTools(session.get_session, labels)).run_stdio_async()
