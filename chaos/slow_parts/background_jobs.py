"""Measures how long a backup and an erasure take while callers write without a pause, on disks of several speeds."""

import asyncio
import itertools
import time
from collections import Counter
from collections.abc import Sequence
from contextlib import ExitStack, closing
from pathlib import Path

from chaos.live import LiveCluster
from chaos.live.tools import require
from chaos.output import append
from chaos.slow_parts.conditions import delay_syncs
from cluster.chaos.programs import run_swoosh_checked
from cluster.chaos.result import RunVerdict
from cluster.runtime.together import cancel_and_wait
from cluster.storage.purge import read_cleaned_marker
from cluster.storage.snapshot_install import find_current_store_path
from swoosh.client.answers import ClientError

SYNCS_MS = (
    "1",
    "10",
    "60",
    "300",
    "1,1,1",
    "10,10,10",
    "60,60,60",
    "300,300,300",
    "10,1,1",
    "60,5,5",
    "300,10,60",
    "1,1,300",
)
CALLERS = 8
JOB_SECONDS_MAX = 120.0


async def measure_background_jobs(rows: Sequence[str], directory: Path) -> RunVerdict:
    """Print a line for each row, which gives the milliseconds of each node's syncs, the leader's first."""
    require("strace")
    verdict = RunVerdict.HELD
    for number, row in enumerate(rows):
        syncs = [int(each) for each in row.split(",")]
        outcomes = Counter[str]()
        with closing(LiveCluster.create_on_free_ports(directory / str(number), nodes=len(syncs))) as cluster:
            backup, erasure = await _time_backup_and_erasure(cluster, syncs, outcomes, directory / f"{number}.tar.gz")
        print(f"syncs of {row:12} ms: backup {backup:5.1f} s, erasure {erasure:5.1f} s; {dict(outcomes)}", flush=True)
        append("background-jobs", {"syncs_ms": syncs, "backup_s": backup, "erasure_s": erasure, **outcomes})
        if max(backup, erasure) > JOB_SECONDS_MAX:
            verdict = RunVerdict.VIOLATED
    return verdict


async def _time_backup_and_erasure(
    cluster: LiveCluster, syncs: list[int], outcomes: Counter[str], file: Path
) -> tuple[float, float]:
    cluster.start()
    leader = await cluster.wait_until_ready()
    async with cluster.open_client("operator") as client:
        await client.propose("PROJECT_CREATED", project="erased", inputs={"brief": "To be erased"})
        await client.propose("PROJECT_CLOSED", project="erased", inputs={"reason": "Finished"}, on_stale="resubmit")
    with ExitStack() as stack:
        for node, ms in zip(sorted(cluster.nodes, key=lambda node: node != leader), syncs, strict=True):
            stack.enter_context(delay_syncs(cluster.pid(node), ms))
        callers = [asyncio.ensure_future(_keep_writing(cluster, f"p{number}", outcomes)) for number in range(CALLERS)]
        try:
            await asyncio.sleep(3)
            return await _time_backup(cluster, leader, file), await _time_erasure(cluster)
        finally:
            await cancel_and_wait(callers)


async def _keep_writing(cluster: LiveCluster, project: str, outcomes: Counter[str]) -> None:
    async with cluster.open_client("operator") as client:
        await client.propose("PROJECT_CREATED", project=project, inputs={"brief": "Keeps the disks busy"})
        await client.ready(project)
        for transition in itertools.cycle(("CONTROL_PAUSED", "CONTROL_RESUMED")):
            try:
                outcome = await client.propose(transition, project=project, inputs={"reason": "load"})
                outcomes[type(outcome).__name__] += 1
            except ClientError as error:
                outcomes[type(error).__name__] += 1


async def _time_backup(cluster: LiveCluster, node: str, file: Path) -> float:
    began = time.monotonic()
    options = cluster.build_client_options("admin", via=[node])
    await asyncio.to_thread(run_swoosh_checked, "snapshot", "save", file, *options)
    seconds = time.monotonic() - began
    await asyncio.to_thread(run_swoosh_checked, "verify", file)
    return seconds


async def _time_erasure(cluster: LiveCluster) -> float:
    began = time.monotonic()
    async with cluster.open_client("admin") as client:
        await client.propose("PROJECT_ERASED", project="erased", on_stale="resubmit")
    for home in map(cluster.get_node_directory, cluster.nodes):
        while not read_cleaned_marker(find_current_store_path(home)) and time.monotonic() - began < 2 * JOB_SECONDS_MAX:
            await asyncio.sleep(0.1)
    return time.monotonic() - began
