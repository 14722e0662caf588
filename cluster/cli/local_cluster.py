"""The server side of `swoosh up`: implements ``cluster.agents.local.server.Server`` with the code of `swoosh init`."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

from cluster.cli.init import Plan, create, development_license, window_settings
from cluster.config import packaged_chart
from cluster.runtime.clock import SystemClock
from cluster.runtime.randomness import SystemEntropy
from cluster.worker.council import Council
from swoosh import canonical
from swoosh.client import Board, Client, Key

PEOPLE = {"person": ("admin", "operator", "policy", "proposer:*"), "provider": ("provider:*",)}
"""The keys of a cluster that `swoosh up` makes: the user's, and the one that signs its license."""


class LocalServer:
    """See ``Server``."""

    def ports(self, base_port: int, nodes: int) -> list[int]:
        return [port for pair in Plan(nodes, base_port=base_port).addresses().values() for _, port in pair]

    def create(self, folder: Path, base_port: int, nodes: int) -> Path:
        plan = Plan(nodes, base_port=base_port, settings=window_settings("always_open"), people=PEOPLE)
        create(folder, plan, SystemClock(), SystemEntropy())
        return folder / "keys" / "person.pem"

    def renew_license(self, folder: Path, cluster_id: str) -> None:
        provider = Key.load(folder / "keys" / "provider.pem")
        license = development_license(provider, cluster_id, SystemClock().wall_us() // 1000)
        (folder / "license.json").write_bytes(canonical.encode(license))

    def chart(self) -> tuple[str, str]:
        chart = packaged_chart()
        return chart.hash, chart.version

    async def serve_council(self, client: Client, board: Board, folder: Path, say: Callable[[str], None]) -> None:
        await Council(client, board, folder, SystemClock(), say).run()
