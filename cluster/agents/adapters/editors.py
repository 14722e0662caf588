"""Editors whose agents take part through MCP only. `--agent` cannot start them."""

from __future__ import annotations

from cluster.agents.adapters.base import McpClient

CURSOR = McpClient("cursor", ("cursor", "cursor-agent"), ".cursor/mcp.json")
VSCODE = McpClient(
    "vscode",
    ("code",),
    ".vscode/mcp.json",
    servers="servers",
    entry=lambda program, words: {"type": "stdio", "command": program, "args": words},
)
