"""Runs the nodes of a directory from `swoosh init --for` as plain processes, in place of a platform."""

from __future__ import annotations

from pathlib import Path

from cluster.chaos.programs import LOOPBACK, BackgroundProgram, find_free_base_port, run_swoosh_checked
from cluster.directory.opening import open_platform_directory
from cluster.directory.platforms.platform import build_node_variables
from cluster.runtime.children import build_swoosh_command


class PlainNodes:
    """Makes a cluster's directory in ``folder``, and keeps the nodes' disks and logs beside it."""

    def __init__(self, folder: Path, nodes: int = 3) -> None:
        self._folder, self.directory, base = folder, folder / "my-cluster", find_free_base_port(nodes)
        places = [f"--at={LOOPBACK}:{base + number}" for number in range(1, nodes + 1)]
        run_swoosh_checked("init", self.directory, "--for", "systemd", *places)
        self.endpoint = f"http://{LOOPBACK}:{base + 1}"
        self.programs: dict[str, BackgroundProgram] = {}

    def start(self, *names: str, disks: str = "disks", **variables: str) -> None:
        """Start these nodes, or all, with their data in the folder ``disks``."""
        directory = open_platform_directory(self.directory)
        for node in (each for each in directory.nodes if each.name in names or not names):
            (data := self._folder / disks / node.name).mkdir(parents=True, exist_ok=True)
            self.programs[node.name] = BackgroundProgram(
                self._folder / f"{node.name}.log",
                *build_swoosh_command("serve", "--config", str(directory.config_path)),
                variables=build_node_variables(node.name, secrets=str(self.directory / node.name), data=str(data)),
            )
            self.programs[node.name].start(
                SWOOSH_HTTP_LISTEN=f"{LOOPBACK}:{node.http[1]}",
                SWOOSH_PEER_LISTEN=f"{LOOPBACK}:{node.peer[1]}",
                **variables,
            )

    def close(self) -> None:
        """Kill all nodes."""
        while self.programs:
            self.programs.popitem()[1].close()
