"""Adds a project's status to the responses that describe the project.

The status consists of the project's condition and the reason why it waits.
"""

from typing import Any

from aiohttp import web

from cluster.http.bodies.projects import build_status_fields
from cluster.node.node import Node
from cluster.storage.project_summaries import TaskSelector
from swoosh.state import Regions

STATUS_READER = web.AppKey("status_reader", TaskSelector)
"""Reads as much of a project as its status needs, without loading it."""


def build_project_status_fields(node: Node, project_id: str, regions: Regions) -> dict[str, Any]:
    """Return a project's response fields ``condition`` and ``waiting_for``, computed with this node's clock.

    Return no fields for ``@cluster``, which has no such status.
    """
    return build_status_fields(node.chart, project_id, regions, node.machine.registry, node.clock.wall_us() // 1000)
