"""Lists the agents that SWOOSH supports. Add a new adapter to ``ADAPTERS_BY_NAME``."""

import shlex
import shutil
from pathlib import Path

from cluster.agents.adapters.base import AgentAdapter
from cluster.agents.adapters.claude import ClaudeAdapter
from cluster.agents.adapters.codex import CodexAdapter
from cluster.agents.adapters.editors import CURSOR_MCP_CLIENT, VSCODE_MCP_CLIENT
from cluster.agents.adapters.gemini import GeminiAdapter
from cluster.agents.adapters.opencode import OpenCodeAdapter
from cluster.agents.adapters.structured import CodingAgent
from cluster.common.text import to_short_line

ADAPTERS_BY_NAME: dict[str, type[CodingAgent]] = {
    agent.name: agent for agent in (ClaudeAdapter, CodexAdapter, GeminiAdapter, OpenCodeAdapter)
}
KNOWN_AGENT_NAMES = tuple(ADAPTERS_BY_NAME)
ACP_AGENT_NAME = "acp"
MCP_CLIENTS = (*(agent.mcp for agent in ADAPTERS_BY_NAME.values()), CURSOR_MCP_CLIENT, VSCODE_MCP_CLIENT)


def create_adapter(spec: str) -> AgentAdapter:
    """Create the adapter for a value of ``--agent``: a name and any flags for the agent, as in ``claude --model opus``.

    The name ``acp`` takes a whole command instead, as in ``acp gemini --acp``.

    Raises:
        ValueError: the agent is unknown or not installed, or the flags cannot be used.
    """
    try:
        name, *flags = shlex.split(spec) or [""]
    except ValueError:
        raise ValueError(f"--agent {to_short_line(spec)}: a quotation mark is not closed") from None
    if name == ACP_AGENT_NAME:
        from cluster.agents.adapters.acp.adapter import AcpAdapter

        return AcpAdapter(flags, ADAPTERS_BY_NAME)
    if name not in ADAPTERS_BY_NAME:
        raise ValueError(
            f"there is no adapter for the agent {to_short_line(name)!r}; choose one of {', '.join(KNOWN_AGENT_NAMES)}, "
            "use 'acp COMMAND' for an agent that speaks the Agent Client Protocol, "
            "or run any other program with `swoosh agent -- COMMAND`"
        )
    agent = ADAPTERS_BY_NAME[name]
    program = shutil.which(name)
    if program is None:
        here = f", or choose one that is installed: {', '.join(found)}" if (found := list_installed_agents()) else ""
        package = agent.package.rpartition("@")[0]
        raise ValueError(f"there is no program {name}; install {agent.title} with `npm install -g {package}`{here}")
    if flags and not flags[0].startswith("-"):
        raise ValueError(
            f"--agent takes a name and flags, such as '{name} --model NAME', but not {to_short_line(flags[0])!r}; "
            "to run a command word for word, use `swoosh agent -- COMMAND`"
        )
    return agent(str(Path(program).absolute()), flags)


def list_installed_agents() -> list[str]:
    """Return the names of the agents that are installed on this machine."""
    return [name for name in KNOWN_AGENT_NAMES if shutil.which(name)]


def can_agent_edit_outside_start_folder(name: str) -> bool:
    """Return whether this agent, in an interactive session, can work outside the folder where it was started.

    Assume that an unknown agent can.
    """
    return all(client.edits_outside_its_folder for client in MCP_CLIENTS if client.name == name)
