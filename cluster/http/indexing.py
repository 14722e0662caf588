"""Builds a node's indexes over all projects in the background, so that no caller has to wait for them.

Most of the work is reading each project from the store, so one pass serves all indexes. A caller that comes before its
end builds the rest itself. If a start takes too long, the indexes that only the page needs get a second pass.
"""

import math
from collections.abc import Iterator, Sequence
from contextlib import contextmanager

import structlog
from aiohttp import web

from cluster.common.slices import SLICE_SECONDS
from cluster.node.boards import BoardProjectTracker
from cluster.node.indexes import LazyProjectIndex
from cluster.node.node import Node
from cluster.runtime.clock import compute_seconds_to_next_multiple
from swoosh.machine import FATAL_ERRORS

CATCH_UP_POLL_SECONDS = 0.05
READINESS_DELAY_SECONDS_MAX = 4.8
"""The readiness probe waits this long for the indexes. After that, a slow first answer is better than none."""
PLANNED_PASS_SECONDS = 3.5
"""While the first pass is too slow to end in this time, it builds only the urgent indexes."""
FEW_PROJECTS = 200
"""A caller hardly notices reading so many, so they neither delay readiness nor start another pass."""
CHECK_SECONDS = 5.0

_log = structlog.get_logger(__name__)


class IndexBuilder:
    """Builds the indexes once the node has caught up, and again whenever many projects have changed."""

    def __init__(self, node: Node, indexes: Sequence[LazyProjectIndex], boards: BoardProjectTracker) -> None:
        self._node = node
        self._indexes = indexes
        self._boards = boards
        self._is_starting = False
        self._began_at: float | None = None

    @property
    def delays_readiness(self) -> bool:
        """Return whether a load balancer should still prefer other nodes."""
        if not self._is_starting or not self._has_many_changes:
            return False
        return self._began_at is None or self._node.clock.monotonic() - self._began_at < READINESS_DELAY_SECONDS_MAX

    @property
    def _has_many_changes(self) -> bool:
        return any(index.changed_count > FEW_PROJECTS for index in self._indexes)

    async def run(self) -> None:
        """Keep the indexes nearly current, until cancelled."""
        clock = self._node.clock
        self._is_starting = True
        while not self._node.health.has_caught_up:
            await clock.sleep(CATCH_UP_POLL_SECONDS)
        self._began_at = clock.monotonic()
        await self._index_changed_projects(PLANNED_PASS_SECONDS)
        if self._has_many_changes:
            await self._index_changed_projects()
        self._is_starting = False
        while True:
            await clock.sleep(compute_seconds_to_next_multiple(clock, CHECK_SECONDS))
            if self._has_many_changes:
                await self._index_changed_projects()
            for index in self._indexes:
                with _log_errors():
                    await index.reindex_aging_projects(CHECK_SECONDS)

    async def _index_changed_projects(self, planned_seconds: float = math.inf) -> None:
        machine = self._node.machine
        clock = self._node.clock
        began_at = clock.monotonic()
        pause_at = began_at + SLICE_SECONDS
        project_ids = machine.project_ids()
        urgent = [index for index in self._indexes if index.IS_URGENT]
        for number, project_id in enumerate(reversed(project_ids), 1):  # the order of the search for boards
            self._boards.scan_next_project(machine)
            is_late = clock.monotonic() - began_at > planned_seconds * number / len(project_ids)
            for index in urgent if is_late else self._indexes:
                with _log_errors(project=project_id):
                    await index.reindex_if_changed(project_id)
            if clock.monotonic() >= pause_at:
                await clock.sleep(0)
                pause_at = clock.monotonic() + SLICE_SECONDS


@contextmanager
def _log_errors(**fields: str) -> Iterator[None]:
    """Keep a bug in an index from ending the node. Every node would meet it, and again after each restart."""
    try:
        yield
    except FATAL_ERRORS:
        raise
    except Exception:
        _log.exception("a project could not be indexed", **fields)


INDEX_BUILDER = web.AppKey("index_builder", IndexBuilder)
