"""Runs a real cluster on this machine, with processes, disks and sockets, using the same commands as an operator.

This module only does what an operator can do: start, kill and query nodes. It never changes a node's internals. The
nodes' logs are in the cluster's directory. ``LiveCluster.close`` ends all processes. The caller decides on which
network and disk a node runs.
"""

import asyncio
import signal
import subprocess
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

from cluster.chaos.nodes import ObservedCluster
from cluster.chaos.programs import BackgroundProgram, ExpectationFailed, find_free_base_port, run_swoosh_checked, swoosh
from cluster.config.editing import set_toml_keys
from cluster.directory.files import RECIPIENTS_FILE_NAME
from cluster.directory.files import replace_file_keeping_owner as replace_file
from cluster.network.node_list import NODE_LIST_FILE_NAME, NodeList, build_serve_command
from cluster.runtime.children import PACKAGE_ROOT
from cluster.runtime.paths import exists
from cluster.security import secret_files
from swoosh.client import Client, Key

STOP_TIMEOUT_SECONDS = 20.0


class LiveCluster(ObservedCluster):
    """Starts and stops the nodes of one local cluster, each in its own process."""

    def __init__(self, directory: Path) -> None:
        """Use a cluster that ``swoosh init`` created in ``directory``. Do not start any node."""
        self.directory = directory
        listed = NodeList.read(directory / NODE_LIST_FILE_NAME)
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
        self._running: dict[str, BackgroundProgram] = {}

    @classmethod
    def create_on_free_ports(
        cls, directory: Path, *options: str, nodes: int = 3, version: Path = PACKAGE_ROOT
    ) -> LiveCluster:
        """Create a cluster on free ports by running ``swoosh init`` with the extra ``options``.

        ``version`` is the folder of the SWOOSH version that runs the command. Checkers and load generators read such a
        cluster's made-up data without a key, so anybody may read it until `set_readers` changes that.
        """
        ports = ("--base-port", find_free_base_port(nodes))
        run_swoosh_checked("init", directory, "--nodes", nodes, *ports, *options, version=version)
        made = cls(directory)
        made.set_readers("anybody")
        return made

    def set_readers(self, readers: str | None) -> None:
        """Set `http.readers` in every node's configuration, or remove that key."""
        for path in self._configs.values():
            replace_file(path, set_toml_keys(path.read_text(), "http", {"readers": readers}).encode())

    def register_node(self, node: str, url: str) -> None:
        """Add a node to this object's list of nodes, without starting it.

        The node's directory is created separately, by ``swoosh member change``.
        """
        self.nodes[node] = url
        self.commands[node] = []
        self.environment[node] = {}
        self._configs[node] = self.directory / node / "swoosh.toml"

    def stop_and_forget_node(self, node: str) -> None:
        """Stop a node that is no longer a member, and forget it."""
        self.stop(node)
        del self.nodes[node], self._configs[node]

    # --- processes ----------------------------------------------------------------------------------------------------

    @property
    def running(self) -> list[str]:
        """Return the ids of the nodes that were started and not stopped."""
        return sorted(self._running)

    @property
    def pids(self) -> list[int]:
        """Return the process ids of the running nodes."""
        return [self._running[node].pid for node in self.running]

    def get_node_directory(self, node: str) -> Path:
        """Return the directory that contains all files of a node."""
        return self._configs[node].parent

    def append_config_section(self, section: str) -> None:
        """Add a section to every node's configuration. Write it durably, because the node's disk may lose power."""
        for path in self._configs.values():
            replace_file(path, f"{path.read_text()}\n{section}\n".encode())

    def write_encrypted_file_to_nodes(self, name: str, text: str) -> None:
        """Write ``text`` to an encrypted file ``name`` in every node's directory, as ``swoosh keys seal`` does."""
        for home in map(self.get_node_directory, self.nodes):
            (home / name).write_bytes(
                secret_files.encrypt_for_recipients(
                    text.encode(), secret_files.read_recipients_file(home / RECIPIENTS_FILE_NAME)
                )
            )

    def start(self, *nodes: str, environment: Mapping[str, str] | None = None, options: Sequence[str] = ()) -> None:
        """Start ``nodes``, or all nodes if none is given, with the extra ``environment`` variables and command-line
        ``options``. Do not wait until the nodes are ready.
        """
        for node in nodes or self.nodes:
            serve = build_serve_command(self._configs[node], self.versions.get(node, PACKAGE_ROOT))
            command = [*self.commands[node], *serve, *options]
            self._running[node] = BackgroundProgram(
                self.get_log_path(node),
                *command,
                variables=self.environment[node],
                apart=self.apart,
                has_watchdog=self.has_watchdog,
            )
            self._running[node].start(**(environment or {}))

    swoosh = staticmethod(swoosh)

    def run_cluster_command(self, *words: object, answer: str = "", **whom: Any) -> subprocess.CompletedProcess[str]:
        """Run a ``swoosh`` command against the cluster's nodes, signed with the admin's key by default.

        ``answer`` is sent to the command's standard input. The keyword arguments ``whom`` choose the key and the nodes,
        as in ``build_client_options``.
        """
        return swoosh(*words, *self.build_client_options(**{"key": "admin", **whom}), answer=answer)

    def build_client_options(self, key: str = "", via: Sequence[str] = ()) -> list[str]:
        """Build the command-line options that make a ``swoosh`` command contact the nodes ``via``, or all nodes if
        ``via`` is empty. If ``key`` is given, the command signs with the key of that name.
        """
        signed = ["--key", str(self.keys / f"{key}.pem")] if key else []
        return signed + [word for node in via or self.nodes for word in ("--endpoint", self.nodes[node])]

    def kill(self, *nodes: str) -> None:
        """Kill ``nodes`` and their child processes at once with SIGKILL.

        Data that a process has not yet written is lost.
        """
        programs = [self._running.pop(node) for node in nodes]
        for each in programs:
            each.send_signal(signal.SIGKILL)
        for each in programs:
            each.close()

    def stop(self, node: str) -> int:
        """Send SIGTERM to a node, and return its exit code.

        Raises:
            ExpectationFailed: The node did not exit in time.
        """
        program = self._running.pop(node)
        program.send_signal(signal.SIGTERM)
        try:
            return program.wait(STOP_TIMEOUT_SECONDS)
        except subprocess.TimeoutExpired:
            program.close()
            raise ExpectationFailed(
                f"{node} did not stop within {STOP_TIMEOUT_SECONDS:g} s{self.format_log_tails()}"
            ) from None

    def pause_node(self, node: str) -> None:
        """Send SIGSTOP to a node, so that its process stays alive but does not respond."""
        self._running[node].send_signal(signal.SIGSTOP)

    def resume_node(self, node: str) -> None:
        """Send SIGCONT to a paused node, so that it continues."""
        self._running[node].send_signal(signal.SIGCONT)

    def pid(self, node: str) -> int:
        """Return the process id of a running node."""
        return self._running[node].pid

    def get_node_exit_code(self, node: str) -> int | None:
        """Return the exit code of a node that exited by itself, or None while it runs."""
        return self._running[node].exit_code

    async def wait_for_exit(self, node: str, timeout: float = 60.0) -> int:
        """Wait until a started node exits by itself, and return its exit code.

        Raises:
            ExpectationFailed: The node did not exit in time.
        """
        try:
            code = await asyncio.to_thread(self._running[node].wait, timeout)
        except subprocess.TimeoutExpired:
            raise ExpectationFailed(f"waited {timeout:g} s for {node} to end{self.format_log_tails()}") from None
        self._running.pop(node).close()
        return code

    def close(self) -> None:
        """Kill every node that is still running."""
        self.kill(*self.running)

    def get_log_path(self, node: str) -> Path:
        """Return the path of the file that receives a node's output."""
        return self.directory / f"{node}.log"

    def format_log_tails(self, lines: int = 10) -> str:
        """Format the last lines of every node's log, for an error message."""
        parts = []
        for node in self.nodes:
            text = (
                self.get_log_path(node).read_text(errors="replace").splitlines()
                if exists(self.get_log_path(node))
                else []
            )
            parts += [f"--- {node}", *(line[:400] for line in text[-lines:])]
        return "\n" + "\n".join(parts)

    # --- asking -------------------------------------------------------------------------------------------------------

    def load_key(self, name: str) -> Key:
        """Load the key ``name``, which ``swoosh init`` created.

        The names are admin, operator, policy, proposer, provider, agent-1 to agent-3, and elector-1 to elector-3.
        """
        return Key.load(self.keys / f"{name}.pem")

    @asynccontextmanager
    async def open_client(self, key: str | None = None, *, via: Sequence[str] = ()) -> AsyncIterator[Client]:
        """Open a client that signs with ``key`` and contacts the nodes ``via`` in that order, or all nodes by
        default.
        """
        endpoints = [self.nodes[node] for node in via or self.nodes]
        async with Client(endpoints, key=self.load_key(key) if key else None) as client:
            yield client
