"""Polls the nodes that a command has started, to find out whether they serve requests.

`swoosh dev` and `swoosh chaos` use this to wait until their cluster is ready.
"""

from collections.abc import Collection, Sequence

from cluster.cli.operations.health_survey import ClusterHealthSurvey, fetch_health_of_endpoints
from swoosh.proposal import DEFAULT_PROJECT

SURVEY_INTERVAL_SECONDS = 0.2
"""Is the pause between two polls of the nodes' health while a command waits for its cluster."""
SURVEY_TIMEOUT_SECONDS = 2.0


async def fetch_health_of_cluster_nodes(
    cluster_id: str, endpoints: Sequence[str], within: float = SURVEY_TIMEOUT_SECONDS, project: str = DEFAULT_PROJECT
) -> ClusterHealthSurvey:
    """Request the health reports of the nodes at ``endpoints``, and keep only the reports from the cluster
    ``cluster_id``.

    A node of another cluster may have taken the port of a node that is down.
    """
    return await fetch_health_of_endpoints(endpoints, within, project, cluster_id)


def find_common_leader(found: ClusterHealthSurvey, nodes: Collection[str]) -> str | None:
    """Return the leader's name if all of ``nodes`` serve requests and follow the same leader, which is itself among
    ``nodes``. Otherwise return None.
    """
    serving = [report for node in nodes if (report := found.reports.get(node)) and not report["missing"]]
    leaders = {report["consensus"]["leader"] for report in serving}
    leader: str | None = leaders.pop() if len(serving) == len(nodes) and len(leaders) == 1 else None
    return leader if leader in nodes else None
