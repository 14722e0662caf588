"""Causes each fault and repairs it. A fault raises `ExpectationFailed` if the cluster does not react as it must.

No expectation is a tight time limit, so that they all hold on a busy machine too.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable
from contextlib import AbstractContextManager
from dataclasses import dataclass, field
from functools import partial

from chaos.network_faults.callers import BusyCallers
from chaos.network_faults.deployment import Deployment

LEADER, FOLLOWER = 0, 1
BLIP_SECONDS = 3.0


@dataclass
class Experiment:
    """Holds what a fault acts on. A fault lasts at least ``seconds``."""

    deployment: Deployment
    callers: BusyCallers
    seconds: float
    catch_up_ratios: list[float] = field(default_factory=list)

    async def expect_writes(self, after_seconds: float) -> None:
        """Wait for that long, and then until a new write of every caller is accepted."""
        await asyncio.sleep(after_seconds)
        have_written = partial(self.callers.have_all_written_since, time.monotonic())
        await self.deployment.cluster.wait_for("a write of every caller", have_written)


async def _lose_node(
    how: Callable[[Deployment, str], AbstractContextManager[None]], role: int, run: Experiment
) -> None:
    with how(run.deployment, (await run.deployment.list_nodes_leader_first())[role]):
        await run.expect_writes(run.seconds)


async def _lose_name_servers(count: int, run: Experiment) -> None:
    """Halfway through, the network blips, so that the nodes have to connect again."""
    deployment = run.deployment
    leader, follower, _ = await deployment.list_nodes_leader_first()
    with deployment.silence_name_servers(count):
        await run.expect_writes(run.seconds / 2)
        with deployment.silence(leader), deployment.silence(follower):
            await asyncio.sleep(BLIP_SECONDS)
        await run.expect_writes(run.seconds / 2)
        await deployment.cluster.wait_until_ready()


Fault = Callable[[Experiment], Awaitable[None]]
LOST_NODE_FAULTS: dict[str, Fault] = {
    "cut-off-leader": partial(_lose_node, Deployment.cut_off, LEADER),
    "cut-off-follower": partial(_lose_node, Deployment.cut_off, FOLLOWER),
    "silent-leader": partial(_lose_node, Deployment.silence, LEADER),
    "silent-follower": partial(_lose_node, Deployment.silence, FOLLOWER),
    "frozen-leader": partial(_lose_node, Deployment.freeze, LEADER),
    "frozen-follower": partial(_lose_node, Deployment.freeze, FOLLOWER),
    "leader-without-callers": partial(_lose_node, Deployment.cut_off_from_callers, LEADER),
}
"""Lists the faults to which the limits for pauses apply."""
FAULTS: dict[str, Fault] = {
    **LOST_NODE_FAULTS,
    "silent-name-server": partial(_lose_name_servers, 1),
    "no-dns": partial(_lose_name_servers, 2),
}
