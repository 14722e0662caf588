"""Takes a cluster's one address, and the faults that its platform can cause, from the cluster's directory."""

from shlex import quote

from cluster.chaos.command_faults import FaultCommands
from cluster.chaos.faults import RunAborted
from cluster.chaos.nodes import ObservedCluster
from cluster.chaos.plan import FaultKind
from cluster.cli.common.messages import print_message
from cluster.cli.operations.health_survey import ClusterHealthSurvey, fetch_health_through_endpoint
from cluster.cli.operations.node_survey import SURVEY_TIMEOUT_SECONDS
from cluster.directory.platform_directory import PlatformDirectory
from cluster.directory.platforms.platform import FAULT_SCRIPT, GENERATED_FOLDER
from cluster.runtime.children import ChildProcess, StdioTarget
from cluster.runtime.paths import exists
from swoosh.client.tokens import ReadCredential

_SCRIPT = f"{GENERATED_FOLDER}/{FAULT_SCRIPT}"


class BalancedCluster(ObservedCluster):
    """Queries all nodes of a directory through one address. Each request names its node."""

    def __init__(self, directory: PlatformDirectory, endpoint: str, token: ReadCredential) -> None:
        super().__init__(directory.cluster_id, dict.fromkeys(directory.names, endpoint), token)
        self._hosts = {node.name: node.machine or node.http[0] for node in directory.nodes}

    @property
    def hosts(self) -> dict[str, str]:
        return dict(self._hosts)

    def get_relay_target(self, node: str) -> str | None:
        return node

    async def fetch_all_status_reports(
        self, project: str = "default", *, within: float = SURVEY_TIMEOUT_SECONDS
    ) -> ClusterHealthSurvey:
        return await fetch_health_through_endpoint(
            self.endpoints[0], self.running, self.cluster_id, within, self.token, project, attempts=1
        )


async def list_platform_faults(directory: PlatformDirectory) -> dict[FaultKind, FaultCommands]:
    """Ask the directory's script which faults it can cause. It fails if its tools point at another cluster."""
    if not exists(directory.path / _SCRIPT):
        raise RunAborted(f"{directory.path} has no {_SCRIPT} yet; run {directory.apply_command} first")
    done = await ChildProcess(
        ("sh", _SCRIPT, "list"), folder=directory.path, stdout=StdioTarget.PIPE, stderr=StdioTarget.PIPE
    ).run()
    remarks = done.stderr.decode(errors="replace").strip()
    if done.returncode:
        raise RunAborted(f"no fault was caused. {remarks}")
    if remarks:
        print_message(remarks)
    script = f"cd {quote(str(directory.path.absolute()))} && sh {_SCRIPT}"
    return {
        FaultKind(kind): FaultCommands(f'{script} cause {kind} "$CHAOS_NODE"', f'{script} undo {kind} "$CHAOS_NODE"')
        for kind in done.stdout.decode().split()
    }
