"""Measures what callers behind a load balancer notice when nodes go down.

It runs three nodes, a real HAProxy with the shipped configuration, and plain HTTP callers (`chaos.live.legacy`). The
leader is killed several times, or all nodes restart in turn. Afterwards every request must have succeeded, and must be
in the log once. The gap of a fault is the longest time without a success after it.

HAProxy drops a request that is connecting to a node just when it marks that node as down. Such requests are counted,
and repeated. Any other connection that closes without a response is a violation.
"""

import asyncio
from collections.abc import Callable, Sequence
from itertools import pairwise
from pathlib import Path

import msgspec

from chaos.live import legacy
from chaos.live.legacy import Call, PlainCallers
from chaos.live.nemesis import Nemesis
from chaos.live.outside import Haproxy
from chaos.live.tools import require
from cluster.chaos.live_cluster import LiveCluster
from cluster.chaos.plan import FaultKind, FaultStep, FaultTarget
from cluster.chaos.result import RunVerdict

CALLERS = 32
CALM_SECONDS = 2.0
FAULTS = {
    "kill": FaultStep(do=FaultKind.KILL, to=FaultTarget.LEADER, after=CALM_SECONDS, hold=2.0),
    "restart": FaultStep(do=FaultKind.STOP, to=FaultTarget.IN_TURN, after=CALM_SECONDS, hold=0.0),
}


class Result(msgspec.Struct, frozen=True):
    """Holds a run's figures, in seconds. ``gaps`` has one for each fault; ``unavailable`` counts 503s by code."""

    fault: str
    callers: int
    calls: int
    gaps: tuple[float, ...]
    longest_call: float
    unavailable: dict[str, int]
    disconnected: int
    duplicates: int
    violations: tuple[str, ...]

    @property
    def ending(self) -> RunVerdict:
        """Return HELD if every request has succeeded and was applied once, or else VIOLATED."""
        return RunVerdict.VIOLATED if self.violations else RunVerdict.HELD


async def measure_faults_under_load(
    cluster: LiveCluster, callers: PlainCallers, fault: str, times: int, count_dropped: Callable[[], int] = lambda: 0
) -> Result:
    """Let callers send requests to a ready cluster while faults happen.

    ``count_dropped`` returns how many requests the load balancer has dropped, according to its own log.
    """
    nemesis = Nemesis(cluster)
    done = asyncio.Event()
    working = asyncio.create_task(callers.run(done))
    try:
        await nemesis.run_steps([msgspec.structs.replace(FAULTS[fault], times=times)])
        await asyncio.sleep(CALM_SECONDS)
    finally:
        done.set()
        await working
    await cluster.wait_until_ready()
    await cluster.wait_for_equal_states()
    calls = callers.calls
    on_record = await legacy.count_applications(cluster.endpoints[0], calls)
    disconnected = sum(call.disconnects for call in calls)
    unexplained = disconnected - count_dropped()
    return Result(
        fault=fault,
        callers=callers.size,
        calls=len(calls),
        gaps=tuple(round(gap, 2) for gap in find_longest_gaps(calls, [each.start for each in nemesis.faults])),
        longest_call=round(max(call.seconds for call in calls), 2),
        unavailable=dict(legacy.count_unavailable_codes(calls)),
        disconnected=disconnected,
        duplicates=sum(call.tries[-1].duplicate for call in calls),
        violations=(
            *(each.violation_message for each in nemesis.faults if each.violation_message),
            *([f"{unexplained} connections closed without a response"] if unexplained > 0 else []),
            *legacy.list_unexpected_responses(calls),
            *(f"{call.request.project}: never granted" for call in calls if not call.granted),
            *(f"{project}: on record {times} times" for project, times in on_record.items() if times != 1),
        ),
    )


def find_longest_gaps(calls: Sequence[Call], fault_times: Sequence[float]) -> list[float]:
    """Return, for each fault, the longest time without a successful request before the next fault."""
    ends = sorted(call.tries[-1].ended for call in calls if call.granted)
    found = []
    for begin, end in pairwise([*fault_times, float("inf")]):
        found.append(max((later - earlier for earlier, later in pairwise(ends) if begin <= later < end), default=0.0))
    return found


async def measure_failover(fault: str, times: int, directory: Path) -> Result:
    """Run the scenario once in an empty directory.

    Raises:
        UnsupportedOnMachine: haproxy is not installed.
    """
    require("haproxy")
    cluster = LiveCluster.create_on_free_ports(directory / "cluster", "--windows", "always_open", "--insecure-signers")
    balancer = Haproxy.of_nodes(directory, cluster.endpoints)
    try:
        cluster.start()
        await cluster.wait_until_ready()
        balancer.start()
        callers = PlainCallers(balancer.url, legacy.build_proposal_request, CALLERS)
        return await measure_faults_under_load(cluster, callers, fault, times, balancer.count_dropped_requests)
    finally:
        balancer.close()
        cluster.close()
