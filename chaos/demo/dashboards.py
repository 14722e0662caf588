"""Implements ``make demo-dashboards``, which runs three busy nodes with Prometheus and Grafana until Ctrl-C."""

import asyncio
from contextlib import ExitStack, closing
from itertools import count
from pathlib import Path

from chaos.live.outside import Grafana, Prometheus
from chaos.live.tools import explain_missing_program, require
from cluster.chaos.live_cluster import LiveCluster
from swoosh.client import Accepted, Refused


async def run_dashboards_demo(folder: Path) -> None:
    """Start everything, print the addresses, and keep the cluster busy.

    Raises:
        UnsupportedOnMachine: Prometheus is not installed.
    """
    require("prometheus")
    with ExitStack() as stack:
        cluster = stack.enter_context(
            closing(LiveCluster.create_on_free_ports(folder / "cluster", "--windows", "always_open"))
        )
        cluster.start(environment={"SWOOSH_PROJECTS_PER_SIGNER": "0"})
        await cluster.wait_until_ready()
        prometheus = stack.enter_context(closing(Prometheus(folder, cluster.nodes)))
        prometheus.start()
        print(f"page        {cluster.endpoints[0]}/")
        print(f"alerts      http://{prometheus.address}/alerts")
        if explain_missing_program("grafana"):
            print("dashboards  Grafana is not installed")
        else:
            grafana = stack.enter_context(closing(Grafana(folder, prometheus)))
            grafana.start()
            print(f"dashboards  http://{grafana.address}/dashboards")
        print("Ctrl-C ends it all.", flush=True)
        await propose_for_ever(cluster)


async def propose_for_ever(cluster: LiveCluster, pause: float = 0.2) -> None:
    """Send proposals until cancelled: some that are accepted, some retries, and some that are refused."""
    async with cluster.open_client("proposer") as client:
        for number in count():
            brief = {"brief": "x", "repository": "https://example.org/x.git", "planned_roles": ["lead"]}
            for _ in range(2):
                created = await client.propose(
                    "PROJECT_CREATED", inputs=brief, project=f"p{number}", idem_key=f"k{number}"
                )
                assert isinstance(created, Accepted), created
            assert isinstance(await client.propose("LICENSE_RENEWED"), Refused), "there is no newer license"
            assert isinstance(await client.propose("CONTROL_PAUSED", inputs={"reason": "x"}), Refused), "no operator"
            await asyncio.sleep(pause)
