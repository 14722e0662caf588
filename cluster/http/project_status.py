"""Adds a project's status to the answers that describe a project: its condition, and what it waits for."""

from __future__ import annotations

from typing import Any

from cluster.node.node import Node
from swoosh.project_status import status_of
from swoosh.state import ProjectRegions, Regions


def status_fields(node: Node, project_id: str, regions: Regions) -> dict[str, Any]:
    """Return the fields ``condition`` and ``waiting_for``, by this node's clock. ``@cluster`` has neither."""
    if not isinstance(regions, ProjectRegions):
        return {}
    status = status_of(node.chart, project_id, regions, node.machine.registry, node.clock.wall_us() // 1000)
    return {"condition": status.condition, "waiting_for": status.waiting_for}
