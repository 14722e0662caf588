"""The tools reach an agent through the Model Context Protocol, with the official client."""

import asyncio
import socket
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import aiohttp
import pytest
from mcp import Client
from mcp.types import TextContent

from cluster.agents.mcp.http import serve_over_http
from cluster.agents.mcp.server import build_mcp_server
from cluster.agents.mcp.session import LazyMcpSession, join_project
from cluster.agents.mcp.tools import McpTools
from cluster.runtime.clock import SystemClock
from tests.helpers.common.gits import Repository

TOOLS = ["tasks", "claim", "progress", "done", "give_back", "review", "add_task"]


async def said(client: Client, tool: str, **words: object) -> tuple[bool, str]:
    """Whether a tool did what it was asked for, and its answer."""
    answer = await client.call_tool(tool, words)
    (text,) = answer.content
    assert isinstance(text, TextContent)
    return not answer.is_error, text.text


@asynccontextmanager
async def connected(where: Path) -> AsyncIterator[Client]:
    session = LazyMcpSession(lambda: join_project(where, "ada", SystemClock()))
    async with session, Client(build_mcp_server(McpTools(session.get_session))) as client:
        yield client


@pytest.mark.slow
async def test_an_agent_finds_the_tools_and_their_descriptions(tmp_path: Path) -> None:
    async with connected(tmp_path) as client:
        tools = (await client.list_tools()).tools
        assert [tool.name for tool in tools] == TOOLS
        assert all(tool.description for tool in tools)
        assert not any("\n  " in (tool.description or "") for tool in tools)
        hints = [
            tool.annotations and (tool.annotations.read_only_hint, tool.annotations.destructive_hint) for tool in tools
        ]
        assert hints == [(True, False), *[(False, False)] * 6], "else some agents ask a person before each call"
        assert client.instructions and "Begin with `tasks`" in client.instructions


async def test_without_repository_or_cluster_the_answer_says_what_to_do(tmp_path: Path) -> None:
    async with connected(tmp_path) as client:
        advice = "is not in a git repository; go to one, or make one with `git init`"
        assert await said(client, "tasks") == (False, f"{tmp_path} {advice}")
    top = Repository(tmp_path / "atlas").path
    async with connected(top) as client:
        advice = "belongs to no cluster yet; run `swoosh up` there first"
        assert await said(client, "claim") == (False, f"{top} {advice}")


@pytest.fixture
async def address(tmp_path: Path) -> AsyncIterator[str]:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        serving = asyncio.ensure_future(serve_over_http(tmp_path, listener, SystemClock()))
        yield f"http://127.0.0.1:{listener.getsockname()[1]}"
        serving.cancel()
        await asyncio.wait([serving])


@pytest.mark.parametrize("mode", ["legacy", "auto"])
async def test_over_http_each_agent_has_an_address(address: str, mode: str) -> None:
    async with Client(f"{address}/mcp/ada", mode=mode) as client:
        assert [tool.name for tool in (await client.list_tools()).tools] == TOOLS
        assert "is not in a git repository" in (await said(client, "tasks"))[1]


async def test_over_http_web_pages_and_wrong_addresses_are_refused(address: str) -> None:
    async def status(path: str, **headers: str) -> int:
        async with session.post(address + path, json={}, headers=headers) as answer:
            return answer.status

    async with aiohttp.ClientSession() as session:
        assert await status("/mcp/ada", Host="swoosh.example") == 421
        assert await status("/mcp/ada", Origin="http://swoosh.example") == 403
        assert await status("/mcp/../ada") == 404
        assert await status("/mcp") == 404
