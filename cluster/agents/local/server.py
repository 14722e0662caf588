"""Defines what `swoosh up` needs from the server side of SWOOSH.

The agent layer is a client, and imports no code of the nodes. The command passes in an object with these methods.
"""

from collections.abc import Callable
from pathlib import Path
from typing import Protocol

from cluster.agents.workspace.factory import WorkspaceFactory
from cluster.local_cluster.node_ports import PortLayout
from swoosh.client import Board


class ServerOperations(PortLayout, Protocol):
    """Defines the server-side operations that `swoosh up` needs: creating a cluster on this machine, and serving
    councils. Node 1 listens on the port after ``base_port``.
    """

    def create_cluster_files(self, folder: Path, base_port: int, nodes: int) -> Path:
        """Write the files of a new cluster that accepts only signed proposals. Return the path of the user's key."""
        ...

    def renew_license(self, folder: Path, cluster_id: str) -> None:
        """Give the cluster in ``folder`` a fresh development license."""
        ...

    def get_newest_chart_hash_and_version(self) -> tuple[str, str]:
        """Return the hash and the version of the newest statechart that the nodes know."""
        ...

    async def ingest_for_council(
        self, board: Board, workspaces: WorkspaceFactory, check_seconds: float, say: Callable[[str], None]
    ) -> None:
        """Ingest the newest commit if the project has a council, and explain a quarantine."""
        ...

    async def serve_council(
        self, board: Board, workspaces: WorkspaceFactory, check_seconds: float, say: Callable[[str], None]
    ) -> None:
        """Serve the project's council, if it has or gets one, until this is cancelled."""
        ...
