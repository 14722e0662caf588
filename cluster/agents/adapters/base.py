"""Defines the interface between the agent launcher and the adapters.

It also describes the details of each program that `swoosh mcp install` needs.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Protocol

from cluster.agents.adapters.events import AgentEvent
from cluster.agents.interfaces import NO_GRANT, AgentJob, SandboxGrant, ShellAccess
from cluster.agents.policy.attempts.permissions import CloudProvider
from cluster.agents.policy.runs import CommandExit, FinishedAgentRun
from swoosh.state import Usage

MCP_START_TIMEOUT_SECONDS = 30
"""Sets how long an agent waits for SWOOSH's MCP server to start.

By default some agents wait only a few seconds, and a busy machine may need longer.
"""


@dataclass(frozen=True, slots=True)
class AgentAccessGrant:
    """Describes what SWOOSH lets an agent use for one job in the workspace ``folder``.

    Attributes:
        checkout: the user's checkout, from which the project's settings come.
        tools: the command prefixes that ``ShellAccess.TOOLS`` permits besides the check.
        caches: the folders outside the workspace that the project's tools write to.
        offline: the variables that make those tools work without a network.
        port: the workspace's first port.
    """

    shell: ShellAccess
    folder: Path
    checkout: Path | None = None
    tools: tuple[str, ...] = ()
    caches: tuple[Path, ...] = ()
    offline: Mapping[str, str] = field(default_factory=dict)
    port: int | None = None

    @property
    def command_prefixes(self) -> tuple[str, ...]:
        """Return the ``tools``, also with PORT set before them, since many servers take their port in no other way."""
        return (*self.tools, *(f"PORT={self.port} {each}" for each in self.tools if self.port))


@dataclass(frozen=True, slots=True)
class BillingAccount:
    """Describes the account that pays for an agent's model.

    Attributes:
        text: follows the words "paid for by". It never contains a secret.
        clouds: the clouds whose credentials the agent needs to reach its model.
        declined: variables with a key that the user has told the agent not to use. The agent does not get them.
        is_external: a cloud or a gateway checks the login, so the agent's own login status says nothing.
        variables: further variables that the agent's settings name for this account.
        files: the files that the agent needs for this account, such as a script that prints a key.
    """

    text: str = "whichever account it is logged in to"
    clouds: tuple[CloudProvider, ...] = ()
    declined: tuple[str, ...] = ()
    is_external: bool = False
    variables: tuple[str, ...] = ()
    files: tuple[Path, ...] = ()

    @classmethod
    def for_cloud(cls, cloud: CloudProvider) -> BillingAccount:
        """Describe the user's account at a cloud provider."""
        return cls(f"your {cloud} account", (cloud,), is_external=True)


@dataclass(frozen=True, slots=True)
class AgentProjectFiles:
    """Lists the files in a repository that configure a coding agent.

    Attributes:
        permissions: the files and folders that can allow commands or start programs, such as settings, hooks and MCP
            servers. Every workspace gets the user's version, so that no work widens the rights of a later run.
        folders: the top-level folders whose uncommitted files are copied into workspaces.
        instructions: the names of other such files, which may be in any folder.
    """

    permissions: tuple[str, ...]
    folders: tuple[str, ...]
    instructions: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class BuiltInSandbox:
    """Describes an agent's built-in sandbox.

    ``trial`` is a command that tests whether the sandbox works, and ``switch_off`` tells the user how to disable the
    sandbox.
    """

    trial: tuple[str, ...]
    switch_off: str


@dataclass(frozen=True, slots=True)
class AgentInvocation:
    """Describes how to start an agent for one job.

    Attributes:
        variables: environment variables to add.
        grant: the agent's state and its model's variables, which the sandbox gives to no other command.
        note: a sentence to add to the prompt.
        reads_stdin: the prompt is its standard input. A reader that is a ``Conversation`` sends the prompt itself.
        insertions: text that the agent's program adds to the project's files, by file name. It is removed again, so
            that it is not submitted.
        closed_network_advice: set if the agent's own sandbox has no network. It tells the user how to open that.
    """

    words: tuple[str, ...]
    variables: Mapping[str, str] = field(default_factory=dict)
    grant: SandboxGrant = NO_GRANT
    note: str | None = None
    reads_stdin: bool = True
    insertions: Mapping[str, str] = field(default_factory=dict)
    closed_network_advice: str | None = None


class AgentOutputReader(Protocol):
    """Parses the output of one run of an agent. Times are milliseconds since 1970."""

    def parse_line(self, line: str, now_ms: int) -> Sequence[AgentEvent]:
        """Return the events in the next line of output. Never raise, whatever the line contains."""
        ...

    @property
    def usage(self) -> Usage:
        """Return the run's usage so far."""
        ...

    def should_stop(self, now_ms: int) -> bool:
        """Return whether the agent should be stopped, because it has finished or cannot succeed soon."""
        ...

    def build_result(self, ended: CommandExit, tail: str, now_ms: int) -> FinishedAgentRun:
        """Build the result of the finished run. ``tail`` is the end of its output."""
        ...


class AgentAdapter(Protocol):
    """Describes how to run one kind of agent, including the flags that the user has added."""

    @property
    def name(self) -> str:
        """Return the name of this kind of agent, such as ``claude``."""
        ...

    def resolve_shell_access(self, offered: ShellAccess) -> ShellAccess:
        """Return the shell access that the agent really has when SWOOSH grants it the access ``offered``."""
        ...

    def build_invocation(
        self, job: AgentJob, scratch: Path, argument: str, access: AgentAccessGrant
    ) -> AgentInvocation:
        """Build the command that starts the agent. This may write files into ``scratch``.

        ``argument`` is the prompt, truncated to fit a command line.
        """
        ...

    def detect_account(self, checkout: Path | None) -> BillingAccount | None:
        """Return the account that pays for work on this checkout, or None if the program is not a known coding
        agent.
        """
        ...

    def detect_built_in_sandbox(self, checkout: Path | None) -> BuiltInSandbox | None:
        """Return the built-in sandbox in which the agent runs commands, if it has one."""
        ...

    def create_output_reader(self) -> AgentOutputReader:
        """Create an output reader for a new run."""
        ...


def _build_default_mcp_entry(program: str, words: list[str]) -> dict[str, object]:
    return {"command": program, "args": words}


@dataclass(frozen=True, slots=True)
class McpClientSpec:
    """Describes the files that an interactive agent or an editor reads in a repository to find an MCP server.

    Attributes:
        programs: the client is installed if one of these programs is.
        file: its configuration, in JSON or TOML.
        servers: the key in that file that lists MCP servers.
        instructions: the file that tells it how to work in the repository.
        entry: builds a server's entry from the server's program and arguments.
        edits_outside_its_folder: it can work outside the folder where it was started, if necessary after asking its
            user.
    """

    name: str
    programs: tuple[str, ...]
    file: str
    servers: str = "mcpServers"
    instructions: str = "AGENTS.md"
    entry: Callable[[str, list[str]], dict[str, object]] = _build_default_mcp_entry
    edits_outside_its_folder: bool = False
