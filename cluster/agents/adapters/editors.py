"""Describes the editors whose agents take part through MCP only. `--agent` cannot start them."""

from cluster.agents.adapters.base import McpClientSpec

CURSOR_MCP_CLIENT = McpClientSpec("cursor", ("cursor", "cursor-agent"), ".cursor/mcp.json")
VSCODE_MCP_CLIENT = McpClientSpec(
    "vscode",
    ("code",),
    ".vscode/mcp.json",
    servers="servers",
    entry=lambda program, words: {"type": "stdio", "command": program, "args": words},
)
