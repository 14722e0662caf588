"""The Model Context Protocol: offers the tools of ``tools.py`` to an agent in an interactive session.

Over standard input and output, a process serves the agent that started it, which is present until it closes the input.
``cluster.agents.mcp.http`` serves several.
"""

from __future__ import annotations

import functools
from collections.abc import Awaitable, Callable, Iterator
from inspect import getdoc
from pathlib import Path

from mcp.server import MCPServer
from mcp.types import CallToolResult, TextContent, ToolAnnotations

from cluster.agents.git.command import GitError
from cluster.agents.mcp.session import Presence, seated
from cluster.agents.mcp.tools import NotDone, Session
from cluster.agents.process import Failed
from cluster.runtime.clock import Clock
from swoosh.client import ClientError

INSTRUCTIONS = """\
This project keeps its tasks on a board that several agents and people share. Begin with `tasks`. `claim` gives you a \
task and a folder of its own: work only there. Then call `done`; another agent reviews the commit, and it is merged. \
`progress` tells people how it goes. Review the work of others when there is some. A refusal says what to do instead."""
EXPECTED = (NotDone, Failed, ClientError, GitError, OSError, ValueError)

Tool = Callable[..., Awaitable[str]]


def server(session: Session) -> MCPServer:
    """The protocol's side of one session."""
    made = MCPServer("swoosh", instructions=INSTRUCTIONS, log_level="WARNING", subscriptions=False)
    for tool in _tools(session):
        made.add_tool(_answering(tool), description=getdoc(tool), annotations=_kind(tool), structured_output=False)
    return made


def _tools(session: Session) -> Iterator[Tool]:
    yield from (session.tasks, session.claim, session.progress, session.done)
    yield from (session.give_back, session.review, session.add_task)


def _kind(tool: Tool) -> ToolAnnotations:
    """What programs want to know before they let an agent use a tool without asking."""
    is_reading = tool.__name__ == "tasks"
    return ToolAnnotations(read_only_hint=is_reading, destructive_hint=False, open_world_hint=False)


def _answering(tool: Tool) -> Callable[..., Awaitable[str | CallToolResult]]:
    """The tool, with what can be expected to go wrong as its answer."""

    @functools.wraps(tool)
    async def answer(*words: object, **named: object) -> str | CallToolResult:
        try:
            return await tool(*words, **named)
        except EXPECTED as error:
            return CallToolResult(content=[TextContent(type="text", text=str(error))], is_error=True)

    return answer


async def over_stdio(where: Path, word: str, clock: Clock) -> None:
    """Serve the program that started this one, until it closes standard input."""
    async with Presence(lambda: seated(where, word, clock)) as presence:
        await server(Session(presence.seat)).run_stdio_async()
