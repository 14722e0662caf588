"""Creates the local cluster of `swoosh up` with the code of `swoosh init`, by implementing
``cluster.agents.local.server.ServerOperations``.

Run as a program, this module starts the repository's nodes temporarily, for commands that are used while `swoosh up` is
stopped. See ``cluster.cli.common.own_nodes``.
"""

import asyncio
import sys
from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING

from cluster.cli.common.window_option import parse_window_settings
from cluster.config import packaged_chart
from cluster.directory.licenses import renew_license
from cluster.directory.per_node_creation import Plan, create
from cluster.local_cluster.home import RepositoryHome
from cluster.local_cluster.supervisor import ServiceFailed
from cluster.runtime.clock import SystemClock
from cluster.runtime.process import run_until_stop_signal
from cluster.runtime.randomness import SystemEntropy
from swoosh.client import Board

if TYPE_CHECKING:
    from cluster.agents.workspace.factory import WorkspaceFactory

PEOPLE = {"person": ("admin", "operator", "policy", "proposer:*"), "provider": ("provider:*",)}
"""Maps the name of each key that `swoosh up` creates for a cluster to its roles.

``person`` is the user's key, and ``provider`` is the key that signs the cluster's license.
"""


class LocalServer:
    """Implements the protocol ``ServerOperations``, with which `swoosh up` creates and maintains a cluster on this
    machine.
    """

    def list_cluster_ports(self, base_port: int, nodes: int) -> list[int]:
        return [port for pair in Plan(nodes, base_port=base_port).compute_node_addresses().values() for _, port in pair]

    def create_cluster_files(self, folder: Path, base_port: int, nodes: int) -> Path:
        plan = Plan(nodes, base_port=base_port, settings=parse_window_settings("always_open"), people=PEOPLE)
        create(folder, plan, SystemClock(), SystemEntropy())
        return folder / "keys" / "person.pem"

    def renew_license(self, folder: Path, cluster_id: str) -> None:
        renew_license(folder, cluster_id, SystemClock())

    def get_newest_chart_hash_and_version(self) -> tuple[str, str]:
        chart = packaged_chart()
        return chart.hash, chart.version

    async def ingest_for_council(
        self, board: Board, workspaces: WorkspaceFactory, check_seconds: float, say: Callable[[str], None]
    ) -> None:
        from cluster.agents.councils.driver import CouncilDriver
        from cluster.helper.git_content import GitContent

        content = GitContent(workspaces, check_seconds, say)
        await CouncilDriver(board, content, SystemClock(), say).ingest_newest_commit()

    async def serve_council(
        self, board: Board, workspaces: WorkspaceFactory, check_seconds: float, say: Callable[[str], None]
    ) -> None:
        from cluster.helper.council import CouncilService
        from cluster.helper.git_content import GitContent

        async def open_content() -> GitContent:
            return GitContent(workspaces, check_seconds, say)

        await CouncilService(
            board.client, board, workspaces.home.folder / "content", SystemClock(), say, open_content
        ).run()


def main(top: str, folder: str, lock: str) -> None:
    """Run a repository's nodes temporarily, for commands that are used while `swoosh up` is stopped.

    Print any error to standard error, where the command that started this process reads it.
    """
    from cluster.agents.local.temporary_nodes import run_nodes_while_commands_need_them

    home = RepositoryHome(Path(top), Path(folder))
    try:
        asyncio.run(
            run_until_stop_signal(run_nodes_while_commands_need_them(home, int(lock), LocalServer(), SystemClock()))
        )
    except (ServiceFailed, OSError, ValueError) as error:
        sys.exit(str(error))


if __name__ == "__main__":
    main(*sys.argv[1:])
