"""What the launcher needs from an adapter, and what `swoosh mcp install` needs to know about a program."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Protocol

from cluster.agents.adapters.events import Event
from cluster.agents.interfaces import AgentJob, ShellAccess
from cluster.agents.policy.attempts.permissions import Cloud
from cluster.agents.policy.runs import Exit, Run
from swoosh.state import Usage

MCP_START_SECONDS = 30
"""Some agents wait only a few seconds for an MCP server, and a busy machine may take longer to start it."""


@dataclass(frozen=True, slots=True)
class Access:
    """What SWOOSH lets an agent use for one job in the workspace ``folder``.

    Attributes:
        checkout: the user's, from which the project's settings come.
        tools: how the commands begin that ``Shell.TOOLS`` permits besides the check.
        caches: the folders outside the workspace that the project's tools write to.
        offline: variables with which those tools work without a network.
    """

    shell: ShellAccess
    folder: Path
    checkout: Path | None = None
    tools: tuple[str, ...] = ()
    caches: tuple[Path, ...] = ()
    offline: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class Account:
    """Who pays for an agent's model.

    Attributes:
        text: follows the words "paid for by". It never has a secret.
        clouds: those whose credentials the agent needs to reach its model.
        declined: variables with a key that the user has told the agent not to use. It does not get them.
    """

    text: str = "whichever account it is logged in to"
    clouds: tuple[Cloud, ...] = ()
    declined: tuple[str, ...] = ()

    @classmethod
    def at(cls, cloud: Cloud) -> Account:
        """The user's account at a cloud."""
        return cls(f"your {cloud} account", (cloud,))


@dataclass(frozen=True, slots=True)
class OwnSandbox:
    """An agent's own sandbox. ``trial`` runs a command in it, and ``switch_off`` says how to do without it."""

    trial: tuple[str, ...]
    switch_off: str


@dataclass(frozen=True, slots=True)
class Invocation:
    """How to start an agent for one job.

    Attributes:
        variables: environment variables to add.
        writable: where the agent keeps its login and its sessions. A strict sandbox lets it write there.
        note: a sentence to add to the prompt.
        reads_stdin: the prompt is its standard input. A reader that is a ``Conversation`` sends the prompt itself.
        insertions: text that the agent's program puts into files of the project on its own, by file name. It is taken
            out again, so that it is not submitted.
    """

    words: tuple[str, ...]
    variables: Mapping[str, str] = field(default_factory=dict)
    writable: tuple[Path, ...] = ()
    note: str | None = None
    reads_stdin: bool = True
    insertions: Mapping[str, str] = field(default_factory=dict)


class Reader(Protocol):
    """Follows the output of one run. Times are milliseconds since 1970."""

    def read(self, line: str, now_ms: int) -> Sequence[Event]:
        """The events in the next line. It never raises, whatever the line holds."""
        ...

    @property
    def usage(self) -> Usage:
        """What the run has used so far."""
        ...

    def is_hopeless(self, now_ms: int) -> bool:
        """Whether the agent keeps trying although it cannot succeed soon, so that it is better stopped."""
        ...

    def conclude(self, ended: Exit, tail: str, now_ms: int) -> Run:
        """What is known about the finished run. ``tail`` is the end of its output."""
        ...


class Adapter(Protocol):
    """What SWOOSH knows about one kind of agent, together with the flags that its user has added."""

    @property
    def name(self) -> str:
        """What its agents are called, such as ``claude``."""
        ...

    def shell(self, offered: ShellAccess) -> ShellAccess:
        """Which programs the agent can run if SWOOSH permits those ``offered``."""
        ...

    def invocation(self, job: AgentJob, scratch: Path, argument: str, access: Access) -> Invocation:
        """How to start it. It may put files into ``scratch``. ``argument`` is the prompt, cut to fit a command line."""
        ...

    def account(self, checkout: Path | None) -> Account | None:
        """Who pays when it works on this checkout. None for a program that is not known to be a coding agent."""
        ...

    def own_sandbox(self, checkout: Path | None) -> OwnSandbox | None:
        """The sandbox in which it runs commands, if it has one."""
        ...

    def reader(self) -> Reader:
        """A reader for a new run."""
        ...


def _usual_entry(program: str, words: list[str]) -> dict[str, object]:
    return {"command": program, "args": words}


@dataclass(frozen=True, slots=True)
class McpClient:
    """What an interactive agent or an editor reads in a repository to find an MCP server.

    Attributes:
        programs: it is on this machine if one of these is.
        file: its configuration, in JSON or TOML.
        servers: the member of that file that lists MCP servers.
        instructions: the file that tells it how to work in the repository.
        entry: makes the entry of a server from the server's program and arguments.
        edits_outside_its_folder: it can work in a folder that is not below the one where it was started, if need be
            after asking its user.
    """

    name: str
    programs: tuple[str, ...]
    file: str
    servers: str = "mcpServers"
    instructions: str = "AGENTS.md"
    entry: Callable[[str, list[str]], dict[str, object]] = _usual_entry
    edits_outside_its_folder: bool = False
