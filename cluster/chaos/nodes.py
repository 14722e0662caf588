"""The nodes of a cluster as a caller sees them: ask how they are, and wait until they are ready."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable
from typing import Any, TypeVar, overload

from cluster.chaos.programs import Trouble
from cluster.cli.inspect import Report, Survey
from cluster.cli.node_survey import ANSWER_SECONDS, ASK_SECONDS, common_leader, survey_of

T = TypeVar("T")


class Nodes:
    """The nodes of one cluster, {id: base URL}, wherever they run. ``token`` is the one that reads need."""

    def __init__(self, cluster_id: str, nodes: dict[str, str], token: str | None = None) -> None:
        self.cluster_id, self.nodes, self.token = cluster_id, nodes, token
        self.patience = 0.0
        """No wait for a node is shorter than so many seconds. With a long history, a new store takes minutes."""

    @property
    def endpoints(self) -> list[str]:
        """The base URL of every node."""
        return list(self.nodes.values())

    @property
    def running(self) -> list[str]:
        """Ids of the nodes that are expected to answer."""
        return sorted(self.nodes)

    def exit_code(self, node: str) -> int | None:
        """The exit code of a node that is known to have ended by itself."""
        return None

    def logs(self, lines: int = 10) -> str:
        """The end of every log that can be read from here, for the text of a failure."""
        return ""

    async def survey(self, project: str = "default", *, within: float = ANSWER_SECONDS) -> Survey:
        """Ask every node for its current status report."""
        return await survey_of(self.cluster_id, self.endpoints, within, project)

    async def report(self, node: str) -> Report:
        """The status report of one node. A busy one may need several attempts."""

        async def told() -> Report | None:
            return (await self.survey()).reports.get(node)

        return await self.wait_for(f"{node} to answer", told)

    async def ready(self, timeout: float = 60.0) -> str:
        """Wait until every running node serves and follows the same running leader. Returns the leader."""

        async def settled() -> str | None:
            return common_leader(await self.survey(), self.running)

        return await self.wait_for("every running node to be ready", settled, timeout)

    async def up(self, *nodes: str, timeout: float = 60.0) -> None:
        """Wait until these newly started nodes answer requests."""

        async def up() -> bool:
            return set(nodes) <= set((await self.survey()).reports)

        await self.wait_for(f"{', '.join(nodes)} to answer", up, timeout)

    async def agreed(self, timeout: float = 60.0, *, nodes: int | None = None) -> Survey:
        """Wait until ``nodes`` nodes have the same state at the same index. The default is all, including stopped
        ones."""
        wanted = len(self.nodes) if nodes is None else nodes

        async def agreed() -> Survey | None:
            found = await self.survey()
            agreement = found.agreement()
            return found if agreement and agreement.agreeing >= wanted else None

        return await self.wait_for(f"{wanted} nodes to agree", agreed, timeout)

    @overload
    async def wait_for(self, what: str, condition: Callable[[], bool], timeout: float = 60.0) -> bool: ...

    @overload
    async def wait_for(self, what: str, condition: Callable[[], Awaitable[T | None]], timeout: float = 60.0) -> T: ...

    async def wait_for(self, what: str, condition: Callable[[], Any], timeout: float = 60.0) -> Any:
        """Ask until there is an answer other than None, False or nothing.

        Raises:
            Trouble: a node ended by itself, or there was none in time.
        """
        timeout = max(timeout, self.patience)
        deadline = time.monotonic() + timeout
        while True:
            answer = condition()
            if isinstance(answer, Awaitable):
                answer = await answer
            if answer:
                return answer
            ended = {node: code for node in self.running if (code := self.exit_code(node)) is not None}
            if ended:
                raise Trouble(f"waiting for {what}: ended by themselves with {ended}{self.logs()}")
            if time.monotonic() > deadline:
                raise Trouble(f"waited {timeout:g} s for {what}{self.logs()}")
            await asyncio.sleep(ASK_SECONDS)
