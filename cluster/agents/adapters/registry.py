"""The agents that SWOOSH knows. A new adapter is added to ``AGENTS``."""

from __future__ import annotations

import shlex
import shutil
from pathlib import Path

from cluster.agents.adapters.base import Adapter
from cluster.agents.adapters.claude import Claude
from cluster.agents.adapters.codex import Codex
from cluster.agents.adapters.editors import CURSOR, VSCODE
from cluster.agents.adapters.gemini import Gemini
from cluster.agents.adapters.opencode import OpenCode
from cluster.agents.adapters.structured import CodingAgent
from cluster.agents.policy.text import short_line

AGENTS: dict[str, type[CodingAgent]] = {agent.name: agent for agent in (Claude, Codex, Gemini, OpenCode)}
NAMES = tuple(AGENTS)
ACP = "acp"
MCP_CLIENTS = (*(agent.mcp for agent in AGENTS.values()), CURSOR, VSCODE)


def adapter_for(spec: str) -> Adapter:
    """The adapter for a value of ``--agent``: a name, and any flags for the agent, as in ``claude --model opus``.

    The name ``acp`` takes a whole command instead, as in ``acp gemini --acp``.

    Raises:
        ValueError: the agent is unknown or not installed, or the flags cannot be used.
    """
    try:
        name, *flags = shlex.split(spec) or [""]
    except ValueError:
        raise ValueError(f"--agent {short_line(spec)}: a quotation mark is not closed") from None
    if name == ACP:
        from cluster.agents.adapters.acp.adapter import Acp

        return Acp(flags, AGENTS)
    if name not in AGENTS:
        raise ValueError(
            f"there is no adapter for the agent {short_line(name)!r}; choose one of {', '.join(NAMES)}, "
            "use 'acp COMMAND' for an agent that speaks the Agent Client Protocol, "
            "or run any other program with `swoosh agent -- COMMAND`"
        )
    agent, program = AGENTS[name], shutil.which(name)
    if program is None:
        here = f", or choose one that is installed: {', '.join(found)}" if (found := installed()) else ""
        package = agent.package.rpartition("@")[0]
        raise ValueError(f"there is no program {name}; install {agent.title} with `npm install -g {package}`{here}")
    if flags and not flags[0].startswith("-"):
        raise ValueError(
            f"--agent takes a name and flags, such as '{name} --model NAME', but not {short_line(flags[0])!r}; "
            "to run a command word for word, use `swoosh agent -- COMMAND`"
        )
    return agent(str(Path(program).absolute()), flags)


def installed() -> list[str]:
    """The names of the agents that are on this machine."""
    return [name for name in NAMES if shutil.which(name)]


def edits_outside_its_folder(name: str) -> bool:
    """Whether this agent, in an interactive session, can work in a folder outside the one where it was started.

    That is assumed of an unknown one.
    """
    return all(client.edits_outside_its_folder for client in MCP_CLIENTS if client.name == name)
