"""Asks the nodes that a command has started whether they serve. `swoosh dev` and `swoosh chaos` wait for that."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import replace

from cluster.cli.inspect import ClusterSurvey, survey_endpoints
from swoosh.proposal import DEFAULT_PROJECT

SURVEY_INTERVAL_SECONDS = 0.2
"""A command pauses this long between two surveys."""
SURVEY_TIMEOUT_SECONDS = 2.0


async def survey_nodes_of_cluster(
    cluster_id: str, endpoints: Sequence[str], within: float = SURVEY_TIMEOUT_SECONDS, project: str = DEFAULT_PROJECT
) -> ClusterSurvey:
    """Survey the nodes of one cluster.

    Leave out nodes of other clusters, which may have taken the port of a node that is down.
    """
    found = await survey_endpoints(endpoints, within, project)
    ours = {node: report for node, report in found.reports.items() if report["cluster_id"] == cluster_id}
    return replace(found, reports=ours)


def find_common_leader(found: ClusterSurvey, nodes: Collection[str]) -> str | None:
    """Return the leader if all of these nodes serve, and all follow the same one among them."""
    serving = [report for node in nodes if (report := found.reports.get(node)) and not report["missing"]]
    leaders = {report["consensus"]["leader"] for report in serving}
    leader: str | None = leaders.pop() if len(serving) == len(nodes) and len(leaders) == 1 else None
    return leader if leader in nodes else None
