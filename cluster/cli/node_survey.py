"""Asks the nodes that a command has started whether they serve. `swoosh dev` and `swoosh chaos` wait for that."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import replace

from cluster.cli.inspect import Survey, survey
from swoosh.proposal import DEFAULT_PROJECT

ASK_SECONDS = 0.2
"""The pause between two surveys."""
ANSWER_SECONDS = 2.0


async def survey_of(
    cluster_id: str, endpoints: Sequence[str], within: float = ANSWER_SECONDS, project: str = DEFAULT_PROJECT
) -> Survey:
    """Ask the nodes of one cluster. While one is down, a node of another cluster may have its port, and is left out."""
    found = await survey(endpoints, within, project)
    ours = {node: report for node, report in found.reports.items() if report["cluster_id"] == cluster_id}
    return replace(found, reports=ours)


def common_leader(found: Survey, nodes: Collection[str]) -> str | None:
    """Return the leader if all of these nodes serve, and all follow the same one among them."""
    serving = [report for node in nodes if (report := found.reports.get(node)) and not report["missing"]]
    leaders = {report["consensus"]["leader"] for report in serving}
    leader: str | None = leaders.pop() if len(serving) == len(nodes) and len(leaders) == 1 else None
    return leader if leader in nodes else None
