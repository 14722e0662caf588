"""Adds a project's status to the responses that describe the project.

The status consists of the project's condition and the reason why it waits.
"""

from __future__ import annotations

from typing import Any

from aiohttp import web

from cluster.node.node import Node
from cluster.storage.project_summaries import TaskSelector
from swoosh.project_status import compute_project_status
from swoosh.state import ProjectRegions, Regions

STATUS_READER = web.AppKey("status_reader", TaskSelector)
"""Reads as much of a project as its status needs, without loading it."""


def build_project_status_fields(node: Node, project_id: str, regions: Regions) -> dict[str, Any]:
    """Return a project's response fields ``condition`` and ``waiting_for``, computed with this node's clock.

    Return no fields for ``@cluster``, which has no such status.
    """
    if not isinstance(regions, ProjectRegions):
        return {}
    status = compute_project_status(
        node.chart, project_id, regions, node.machine.registry, node.clock.wall_us() // 1000
    )
    return {"condition": status.condition, "waiting_for": status.waiting_for}
