"""A real cluster on this machine, with processes, disks and sockets, made with the commands an operator uses.

It only does what an operator can do: start, kill and ask nodes. It never changes a node's internals. The nodes' logs
are in the cluster's directory. ``close`` ends all processes. The caller decides on which network and disk a node runs.
"""

from __future__ import annotations

import asyncio
import signal
import subprocess
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

from cluster.chaos.nodes import Nodes
from cluster.chaos.programs import Program, Trouble, free_base_port, ordered, swoosh
from cluster.cli.keys import RECIPIENTS
from cluster.cli.keys import replace as replace_file
from cluster.network.node_list import SUMMARY, NodeList, serve_command
from cluster.runtime.children import PACKAGES
from cluster.security import secret_files
from swoosh.client import Client, Key

STOP_SECONDS = 20.0


class LiveCluster(Nodes):
    """Nodes of one cluster, each a process of its own, running or not."""

    def __init__(self, directory: Path) -> None:
        """Use a cluster that ``swoosh init`` made in ``directory``. Starts nothing."""
        self.directory = directory
        listed = NodeList.read(directory / SUMMARY)
        super().__init__(listed.cluster_id, {node.id: node.http for node in listed.nodes})
        self.keys = directory / "keys"
        self.commands: dict[str, list[str]] = {node: [] for node in self.nodes}
        """A command prefix for each node, used when it starts."""
        self.environment: dict[str, dict[str, str]] = {node: {} for node in self.nodes}
        """Environment variables of each node, used whenever it starts."""
        self.apart, self.has_watchdog = True, False
        """As for a `Program`."""
        self.versions: dict[str, Path] = {}
        """The folder of the version with which a node starts, for each node that does not run this one."""
        self._configs = {node.id: node.config for node in listed.nodes}
        self._running: dict[str, Program] = {}

    @classmethod
    def create(cls, directory: Path, *options: str, nodes: int = 3, version: Path = PACKAGES) -> LiveCluster:
        """Make a cluster with ``swoosh init`` on free ports; ``options`` are passed to init. ``version`` is the folder
        of the version that makes it."""
        ports = ("--base-port", free_base_port(nodes))
        ordered("init", directory, "--nodes", nodes, *ports, *options, version=version)
        return cls(directory)

    def add(self, node: str, url: str) -> None:
        """Take in a node whose directory ``swoosh member change`` makes. Starts nothing."""
        self.nodes[node], self.commands[node], self.environment[node] = url, [], {}
        self._configs[node] = self.directory / node / "swoosh.toml"

    def remove(self, node: str) -> None:
        """Stop a node that is no longer a member, and forget it."""
        self.stop(node)
        del self.nodes[node], self._configs[node]

    # --- processes ----------------------------------------------------------------------------------------------------

    @property
    def running(self) -> list[str]:
        """Ids of the nodes that were started and not stopped."""
        return sorted(self._running)

    @property
    def pids(self) -> list[int]:
        """Process ids of the running nodes."""
        return [self._running[node].pid for node in self.running]

    def home(self, node: str) -> Path:
        """The directory with all files of a node."""
        return self._configs[node].parent

    def configure(self, section: str) -> None:
        """Add a section to the configuration of every node, for good: its disk may lose power."""
        for path in self._configs.values():
            replace_file(path, f"{path.read_text()}\n{section}\n".encode())

    def seal(self, name: str, text: str) -> None:
        """Give every node a sealed file, as ``swoosh keys seal`` does."""
        for home in map(self.home, self.nodes):
            (home / name).write_bytes(secret_files.seal(text.encode(), secret_files.recipients_in(home / RECIPIENTS)))

    def start(self, *nodes: str, environment: Mapping[str, str] | None = None, options: Sequence[str] = ()) -> None:
        """Start these nodes, or all, with extra variables and options. They may not be ready yet when this returns."""
        for node in nodes or self.nodes:
            serve = serve_command(self._configs[node], self.versions.get(node, PACKAGES))
            command = [*self.commands[node], *serve, *options]
            self._running[node] = Program(
                self.log(node),
                *command,
                variables=self.environment[node],
                apart=self.apart,
                has_watchdog=self.has_watchdog,
            )
            self._running[node].start(**(environment or {}))

    swoosh = staticmethod(swoosh)

    def order(self, *words: object, answer: str = "", **whom: Any) -> subprocess.CompletedProcess[str]:
        """Run a ``swoosh`` command that asks the nodes; ``whom`` as in `addressed`, by default as an admin."""
        return swoosh(*words, *self.addressed(**{"key": "admin", **whom}), answer=answer)

    def addressed(self, key: str = "", via: Sequence[str] = ()) -> list[str]:
        """The options with which a command signs as ``key``, if given, and asks the nodes ``via``, or all."""
        signed = ["--key", str(self.keys / f"{key}.pem")] if key else []
        return signed + [word for node in via or self.nodes for word in ("--endpoint", self.nodes[node])]

    def kill(self, *nodes: str) -> None:
        """Send SIGKILL to all of them at once, and to what they started. What a process had not written is lost."""
        programs = [self._running.pop(node) for node in nodes]
        for each in programs:
            each.send(signal.SIGKILL)
        for each in programs:
            each.close()

    def stop(self, node: str) -> int:
        """Send SIGTERM and return the exit code.

        Raises:
            Trouble: it did not end in time.
        """
        program = self._running.pop(node)
        program.send(signal.SIGTERM)
        try:
            return program.wait(STOP_SECONDS)
        except subprocess.TimeoutExpired:
            program.close()
            raise Trouble(f"{node} did not stop within {STOP_SECONDS:g} s{self.logs()}") from None

    def pause(self, node: str) -> None:
        """Send SIGSTOP: the process stays alive and does not answer."""
        self._running[node].send(signal.SIGSTOP)

    def resume(self, node: str) -> None:
        """Send SIGCONT."""
        self._running[node].send(signal.SIGCONT)

    def pid(self, node: str) -> int:
        """The process id of a running node."""
        return self._running[node].pid

    def exit_code(self, node: str) -> int | None:
        """The exit code of a node that ended by itself; None while it runs."""
        return self._running[node].exit_code

    async def ended(self, node: str, timeout: float = 60.0) -> int:
        """Wait until a node that was started ends by itself; the exit code.

        Raises:
            Trouble: it did not in time.
        """
        try:
            code = await asyncio.to_thread(self._running[node].wait, timeout)
        except subprocess.TimeoutExpired:
            raise Trouble(f"waited {timeout:g} s for {node} to end{self.logs()}") from None
        self._running.pop(node).close()
        return code

    def close(self) -> None:
        """End every process that still runs."""
        self.kill(*self.running)

    def log(self, node: str) -> Path:
        """Where a node's output goes."""
        return self.directory / f"{node}.log"

    def logs(self, lines: int = 10) -> str:
        """The end of every log, for the text of a failure."""
        parts = []
        for node in self.nodes:
            text = self.log(node).read_text(errors="replace").splitlines() if self.log(node).exists() else []
            parts += [f"--- {node}", *(line[:400] for line in text[-lines:])]
        return "\n" + "\n".join(parts)

    # --- asking -------------------------------------------------------------------------------------------------------

    def key(self, name: str) -> Key:
        """A key that init made: admin, operator, policy, proposer, provider, agent-1..3, elector-1..3."""
        return Key.load(self.keys / f"{name}.pem")

    @asynccontextmanager
    async def client(self, key: str | None = None, *, via: Sequence[str] = ()) -> AsyncIterator[Client]:
        """A client that signs as ``key`` and asks the nodes ``via``, the first one first; default all."""
        endpoints = [self.nodes[node] for node in via or self.nodes]
        async with Client(endpoints, key=self.key(key) if key else None) as client:
            yield client
