"""Runs HAProxy for the benchmarks, with the configuration that the measured version ships, and its defaults."""

import re
import shutil
from collections.abc import Sequence
from pathlib import Path

from chaos.live.outside import Haproxy
from cluster.chaos.programs import LOOPBACK, find_free_ports


class Balancer(Haproxy):
    """Listens on the usual ``address``, and for comparison on one that sends requests to all ready nodes in turn."""

    def __init__(self, directory: Path, version: Path, nodes: Sequence[str], **settings: str) -> None:
        ports = find_free_ports(2)
        self.address, self.any_node_address = (f"{LOOPBACK}:{port}" for port in ports)
        config = shutil.copytree(version / "deploy" / "haproxy", directory / "haproxy") / "haproxy.cfg"
        frontend = f"frontend round_robin from callers\n bind {self.any_node_address}\n default_backend ready\n"
        config.write_text(
            re.sub(r"use-server \S+ if", r"\g<0> !{ fe_name round_robin }", config.read_text()) + frontend
        )
        super().__init__(directory, config, self.build_variables(nodes, ports[0]) | settings, *ports)
