"""Queries the status of a cluster's nodes from outside, and waits until they are ready."""

import asyncio
import time
from collections.abc import Awaitable, Callable
from typing import Any, overload
from urllib.parse import urlsplit

from cluster.chaos.programs import ExpectationFailed
from cluster.cli.operations.health_survey import ClusterHealthSurvey, HealthReport
from cluster.cli.operations.node_survey import (
    SURVEY_INTERVAL_SECONDS,
    SURVEY_TIMEOUT_SECONDS,
    fetch_health_of_cluster_nodes,
    find_common_leader,
)
from swoosh.client.tokens import (
    ReadCredential,
)


class ObservedCluster:
    """Queries the nodes of one cluster, wherever they run.

    ``nodes`` maps ids to base URLs, and ``token`` authorizes reads.
    """

    def __init__(self, cluster_id: str, nodes: dict[str, str], token: ReadCredential = None) -> None:
        self.cluster_id = cluster_id
        self.nodes = nodes
        self.token = token
        self.patience = 0.0
        """No wait for a node is shorter than so many seconds. With a long history, a new store takes minutes."""

    @property
    def endpoints(self) -> list[str]:
        """Return the base URL of every node."""
        return list(self.nodes.values())

    @property
    def running(self) -> list[str]:
        """Return the ids of the nodes that are expected to respond."""
        return sorted(self.nodes)

    @property
    def hosts(self) -> dict[str, str]:
        """Map each node to its host."""
        return {name: str(urlsplit(url).hostname) for name, url in self.nodes.items()}

    def get_relay_target(self, node: str) -> str | None:
        """Return the name that a request for ``node`` must carry, unless its URL leads only to that node."""
        return None

    def get_node_exit_code(self, node: str) -> int | None:
        """Return the exit code of a node that is known to have exited by itself, or else None."""
        return None

    def format_log_tails(self, lines: int = 10) -> str:
        """Format the last lines of every node's log that is readable from this machine, for an error message.

        This base class can read no logs, and returns an empty string.
        """
        return ""

    async def fetch_all_status_reports(
        self, project: str = "default", *, within: float = SURVEY_TIMEOUT_SECONDS
    ) -> ClusterHealthSurvey:
        """Ask every node for its current status report."""
        return await fetch_health_of_cluster_nodes(self.cluster_id, self.endpoints, within, project)

    async def fetch_status_report(self, node: str) -> HealthReport:
        """Fetch the status report of one node. Retry until it responds, since it may be busy."""

        async def told() -> HealthReport | None:
            return (await self.fetch_all_status_reports()).reports.get(node)

        return await self.wait_for(f"{node} to answer", told)

    async def wait_until_ready(self, timeout: float = 60.0) -> str:
        """Wait until every running node serves requests and follows the same running leader. Return that leader."""

        async def settled() -> str | None:
            return find_common_leader(await self.fetch_all_status_reports(), self.running)

        return await self.wait_for("every running node to be ready", settled, timeout)

    async def wait_until_nodes_respond(self, *nodes: str, timeout: float = 60.0) -> None:
        """Wait until these newly started nodes answer requests."""

        async def up() -> bool:
            return set(nodes) <= set((await self.fetch_all_status_reports()).reports)

        await self.wait_for(f"{', '.join(nodes)} to answer", up, timeout)

    async def wait_for_equal_states(self, timeout: float = 60.0, *, nodes: int | None = None) -> ClusterHealthSurvey:
        """Wait until at least ``nodes`` nodes have the same state at the same log index, and return the survey that
        shows it. By default, all nodes must agree, including stopped nodes.
        """
        wanted = len(self.nodes) if nodes is None else nodes

        async def agreed() -> ClusterHealthSurvey | None:
            found = await self.fetch_all_status_reports()
            agreement = found.find_largest_agreeing_group()
            return found if agreement and agreement.agreeing >= wanted else None

        return await self.wait_for(f"{wanted} nodes to agree", agreed, timeout)

    @overload
    async def wait_for(self, what: str, condition: Callable[[], bool], timeout: float = 60.0) -> bool: ...

    @overload
    async def wait_for[T](
        self, what: str, condition: Callable[[], Awaitable[T | None]], timeout: float = 60.0
    ) -> T: ...

    async def wait_for(self, what: str, condition: Callable[[], Any], timeout: float = 60.0) -> Any:
        """Ask until there is an answer other than None, False or nothing.

        Raises:
            ExpectationFailed: a node ended by itself, or there was none in time.
        """
        timeout = max(timeout, self.patience)
        deadline = time.monotonic() + timeout
        while True:
            answer = condition()
            if isinstance(answer, Awaitable):
                answer = await answer
            if answer:
                return answer
            ended = {node: code for node in self.running if (code := self.get_node_exit_code(node)) is not None}
            if ended:
                raise ExpectationFailed(
                    f"waiting for {what}: nodes exited unexpectedly with {ended}{self.format_log_tails()}"
                )
            if time.monotonic() > deadline:
                raise ExpectationFailed(f"waited {timeout:g} s for {what}{self.format_log_tails()}")
            await asyncio.sleep(SURVEY_INTERVAL_SECONDS)
