"""Runs one drill on three nodes. A caller, Prometheus and the health checks all reach them through our HAProxy."""

import asyncio
import time
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager, closing, nullcontext, suppress
from pathlib import Path

from chaos.drills.comparison import Observations
from chaos.drills.faults import Deployment, run_plan_step
from chaos.drills.monitoring import LONGEST_WAIT_SECONDS, write_quick_rules
from chaos.drills.page_truth import derive_truth
from chaos.drills.pages import compare_pages, open_pages
from chaos.drills.table import ALERTS_THAT_LOOK_BACK, Drill, Signals
from chaos.live.outside import ALERTS, Haproxy, Prometheus
from chaos.live.run import prepare_cluster
from cluster.chaos.plan import FaultStep, Plan
from cluster.chaos.reported_events import fetch_events
from cluster.cli.operations.health_survey import ClusterHealth
from cluster.runtime.clock import SystemClock
from cluster.runtime.together import cancel_and_wait
from swoosh.client import Accepted, Board, Client, ClientError, Policy

SHORTEST_FAULT_SECONDS = LONGEST_WAIT_SECONDS + 8
"""Every fault lasts long enough for false alerts to fire."""
LONGEST_FAULT_SECONDS = 90
ALERT_END_SECONDS = 150
"""An alert may count what has happened in the last ten minutes, which are two in a drill."""
CALL_PAUSE_SECONDS = 0.2
_FIRED = 'last_over_time(ALERTS{alertstate="firing"}[1h])'
_PROJECT = "load"
_LONG_ELECTION_TIMEOUT = {"SWOOSH_RAFT_ELECTION_MIN_MS": "3000", "SWOOSH_RAFT_ELECTION_MAX_MS": "4000"}
"""With the default, a busy machine can cause a real election, which the drill would take for a false signal."""


async def run_drill(drill: Drill, folder: Path, *, with_pages: bool = False) -> Observations:
    """Cause the fault under load, carry out its remedy, and return what was reported.

    ``with_pages`` also compares the page of each node with the truth, while the fault lasts.

    Raises:
        ExpectationFailed: The cluster did not become healthy again, or an alert or a problem did not end.
    """
    seen = Observations()
    async with (
        _deploy(drill, folder) as deployment,
        open_pages(deployment.cluster.nodes) if with_pages else nullcontext() as pages,
        _keep_calling(deployment, drill, seen),
    ):
        cluster = deployment.cluster
        began_ms = SystemClock().wall_us() // 1000
        fault = drill.fault
        async with run_plan_step(deployment, fault) if isinstance(fault, FaultStep) else fault(deployment) as nodes:
            seen.faulty_nodes = nodes
            await _observe_fault(deployment, drill.signals, seen)
            if pages:
                seen.untruths = await compare_pages(pages, derive_truth(drill, cluster.nodes, cluster.running, nodes))
        await _wait_for_recovery(deployment, drill.signals, seen, began_ms)
        seen.alerts = await deployment.prometheus.query_labels(_FIRED)
    return seen


@asynccontextmanager
async def _deploy(drill: Drill, folder: Path) -> AsyncIterator[Deployment]:
    steps = (drill.fault,) if isinstance(drill.fault, FaultStep) else ()
    async with AsyncExitStack() as stack:
        nemesis = await stack.enter_async_context(prepare_cluster(Plan(steps=steps), folder))
        cluster = nemesis.cluster
        if not drill.signals.depends_on_election_timeout:
            for variables in cluster.environment.values():
                variables.update(_LONG_ELECTION_TIMEOUT)
        cluster.start()
        await cluster.wait_until_ready()
        balancer = stack.enter_context(closing(Haproxy.of_nodes(folder, cluster.endpoints)))
        balancer.start()
        rules = ALERTS if drill.has_real_waits else write_quick_rules(folder)
        prometheus = Prometheus(folder, dict.fromkeys(cluster.nodes, balancer.url), is_balanced=True, rules=rules)
        stack.callback(prometheus.close)
        prometheus.start()
        await cluster.wait_for("Prometheus", prometheus.is_up)
        await cluster.wait_for("its rules", lambda: prometheus.query_labels("swoosh:outage:seconds == 0"))
        yield Deployment(nemesis, balancer, prometheus)


@asynccontextmanager
async def _keep_calling(deployment: Deployment, drill: Drill, seen: Observations) -> AsyncIterator[None]:
    """Propose steps in a project that stays idle, and count their outcomes."""

    async def call(board: Board) -> bool:
        with suppress(ClientError):
            return isinstance(await board.resume(), Accepted)
        return False

    async def call_for_ever(board: Board) -> None:
        while True:
            began = time.monotonic()
            if await call(board):
                seen.accepted += 1
            else:
                seen.failed += 1
            seen.longest_call_seconds = max(seen.longest_call_seconds, time.monotonic() - began)
            await asyncio.sleep(CALL_PAUSE_SECONDS)

    async with Client(
        deployment.balancer.url, key=deployment.cluster.load_key("operator"), policy=Policy(budget=drill.caller_seconds)
    ) as client:
        await client.propose("PROJECT_CREATED", inputs={"brief": "load"}, project=_PROJECT)
        board = Board(client, _PROJECT)
        await deployment.cluster.wait_for("the first step", lambda: call(board))
        calling = asyncio.create_task(call_for_ever(board))
        try:
            yield
        finally:
            await cancel_and_wait([calling])


async def _observe_fault(deployment: Deployment, expected: Signals, seen: Observations) -> None:
    began = time.monotonic()
    await asyncio.sleep(SHORTEST_FAULT_SECONDS)
    while time.monotonic() - began < LONGEST_FAULT_SECONDS:
        if expected.verdict not in seen.verdicts:
            seen.verdicts.add(await _ask_for_verdict(deployment))
        seen.alerts = await deployment.prometheus.query_labels(_FIRED)
        if expected.verdict in seen.verdicts and seen.alert_names.issuperset(expected.alerts):
            return
        await asyncio.sleep(2)


async def _ask_for_verdict(deployment: Deployment) -> ClusterHealth:
    done = await asyncio.to_thread(deployment.cluster.swoosh, "health", "--endpoint", deployment.balancer.url)
    return ClusterHealth[done.stdout.split()[0].upper()]


async def _wait_for_recovery(deployment: Deployment, expected: Signals, seen: Observations, began_ms: int) -> None:
    cluster = deployment.cluster

    async def is_healthy() -> bool:
        return (await cluster.fetch_all_status_reports()).overall_health is ClusterHealth.HEALTHY

    async def is_quiet() -> bool:
        for alert in await deployment.prometheus.query_labels("ALERTS"):
            name = alert["alertname"].removeprefix("Swoosh")
            if name not in ALERTS_THAT_LOOK_BACK and (name in expected.alerts or alert["severity"] == "critical"):
                return False
        return True

    async def have_problems_ended() -> bool:
        async with Client(deployment.balancer.url, key=cluster.load_key("operator")) as client:
            found = await fetch_events(client, began_ms)
        seen.events = found.events
        return not found.silent and not seen.has_ongoing_problem

    await cluster.wait_for("the verdict healthy", is_healthy, LONGEST_FAULT_SECONDS)
    accepted = seen.accepted
    await cluster.wait_for("an accepted step", lambda: seen.accepted > accepted)
    await cluster.wait_for("the end of the alerts", is_quiet, ALERT_END_SECONDS)
    await cluster.wait_for("the end of all problems in the events", have_problems_ended)
