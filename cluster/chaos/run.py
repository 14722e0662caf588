"""Carries out one chaos run on a cluster: callers work, faults happen, the cluster recovers, and the nodes' records
are read.
"""

import asyncio
import math
import os
import platform
import time
import traceback
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from datetime import UTC, datetime
from typing import Any, NamedTuple

from cluster.chaos.checker.agreement import NodeDump
from cluster.chaos.checker.history import HistoryEvent
from cluster.chaos.checker.recording import HistoryJournal
from cluster.chaos.faults import FaultInjector, RunAborted
from cluster.chaos.nodes import ObservedCluster
from cluster.chaos.plan import Plan
from cluster.chaos.programs import ExpectationFailed
from cluster.chaos.reported_events import add_reports_to_faults
from cluster.chaos.result import (
    ChaosRun,
    RoleSample,
    get_node_roles,
    list_accepted_attempts,
    measure_time_to_next_acknowledgement,
)
from cluster.runtime.version import VERSION

SAMPLE_INTERVAL_SECONDS = 0.5
MAX_RECOVERY_SECONDS = 60.0
COOLDOWN_SECONDS = 3.0
"""Is the time for which the callers continue after the cluster has recovered from the last fault, so that there is
traffic to measure.
"""


class RunObservations(NamedTuple):
    """Holds the data that was collected in a chaos run: its events, the callers' history, and each node's records.

    These are the arguments of ``judge_chaos_run``.
    """

    run: ChaosRun
    history: list[HistoryEvent]
    dumps: dict[str, NodeDump]


async def inject_faults_and_observe[N: ObservedCluster](
    plan: Plan,
    injector: FaultInjector[N],
    *,
    callers: AbstractAsyncContextManager[HistoryJournal],
    faults: Callable[[HistoryJournal], Awaitable[None]],
    records: Callable[[list[str]], Awaitable[dict[str, NodeDump]]],
    network: str,
    command: str,
) -> RunObservations:
    """Inject the ``faults`` while the ``callers`` work, and return the observations.

    Args:
        records: Reads each node's records at the end. It gets the list of problems so far, and may add to it.
        network, command: Say how the nodes were connected and how to repeat the run, for the report.
    """
    cluster = injector.cluster
    samples = list[RoleSample]()
    troubles = list[str]()
    accidents = list[str]()
    reports = (await cluster.fetch_all_status_reports()).reports
    node_releases = {node: report.get("version", "unknown") for node, report in reports.items()}
    started = time.monotonic()
    async with callers as journal:
        sampling = asyncio.create_task(_sample_roles_forever(cluster, samples))
        try:
            accidents = await _run_faults_catching_errors(faults(journal), injector)
            if not accidents:  # otherwise a fault may still last, which is not the cluster's doing
                await _wait_for_acknowledgement(journal, _get_last_repair_time(injector))
                await cluster.wait_until_ready()
                await asyncio.sleep(COOLDOWN_SECONDS)
        except ExpectationFailed as trouble:
            troubles.append(_warn_and_summarize_error(trouble, injector))
        finally:
            sampling.cancel()
        stopped = time.monotonic()
    ended = time.monotonic()
    dumps = dict[str, NodeDump]()
    try:
        dumps = await records(troubles)
    except ExpectationFailed as trouble:
        (accidents or troubles).append(_warn_and_summarize_error(trouble, injector))
    except RunAborted as reason:
        accidents.append(str(reason))
    reported = await add_reports_to_faults(cluster, injector.faults) if injector.faults else None
    clock_offset = time.monotonic() - (reported.now_ms / 1000 if reported else time.time())
    started_ms = 1000 * (started - clock_offset)
    run = ChaosRun(
        plan=plan,
        seed=injector.seed,
        date=datetime.now(UTC).strftime("%Y-%m-%d %H:%M UTC"),
        machine=describe_machine(),
        network=network,
        command=command,
        started=started,
        mended=min(_get_last_repair_time(injector), ended),
        ended=ended,
        nodes=list(cluster.nodes),
        faults=injector.faults,
        samples=samples,
        skipped=injector.skipped,
        troubles=troubles,
        accidents=accidents,
        finishing_seconds=ended - stopped,
        release=VERSION,
        node_releases=node_releases,
        events=[each for each in reported.events if each.overlaps(started_ms, math.inf)] if reported else [],
        clock_offset=clock_offset,
    )
    return RunObservations(run, journal.events, dumps)


@asynccontextmanager
async def run_callers_in_background(
    journal: HistoryJournal, *callers: Callable[[asyncio.Event], Coroutine[Any, Any, None]]
) -> AsyncIterator[HistoryJournal]:
    """Run ``callers`` concurrently during the ``async with`` block, and yield ``journal``.

    Each caller receives an event, which is set at the end of the block to tell the caller to finish. The journal is
    closed once all callers have finished.
    """
    over = asyncio.Event()
    try:
        async with asyncio.TaskGroup() as group:
            for caller in callers:
                group.create_task(caller(over))
            try:
                yield journal
            finally:
                over.set()
    finally:
        journal.close()


async def _run_faults_catching_errors[N: ObservedCluster](
    faults: Awaitable[None], injector: FaultInjector[N]
) -> list[str]:
    """Await the coroutine ``faults``, which injects the faults.

    Return the message of any error that aborted it, as a list.

    The error is not raised, so that the part of the chaos run before it, which may have taken hours, still gets a
    verdict.
    """
    try:
        await faults
    except ExpectationFailed:
        raise
    except RunAborted as reason:
        injector.teller.print_warning(str(reason))
        return [str(reason)]
    except Exception as error:
        accident = f"the run's own code failed: {error!r}"
        injector.teller.print_warning(f"{accident}\n{traceback.format_exc()}")
        return [accident]
    return []


def _get_last_repair_time[N: ObservedCluster](injector: FaultInjector[N]) -> float:
    """Return the monotonic time at which the last fault was repaired.

    Return the current time if no fault has been repaired.
    """
    return max((fault.end for fault in injector.faults), default=0.0) or time.monotonic()


async def _wait_for_acknowledgement(journal: HistoryJournal, moment: float) -> None:
    deadline = time.monotonic() + MAX_RECOVERY_SECONDS
    while (
        measure_time_to_next_acknowledgement(list_accepted_attempts(journal.events), moment) is None
        and time.monotonic() < deadline
    ):
        await asyncio.sleep(SAMPLE_INTERVAL_SECONDS)


async def _sample_roles_forever(cluster: ObservedCluster, samples: list[RoleSample]) -> None:
    nodes = list(cluster.nodes)
    while True:
        at = time.monotonic()
        reports = (await cluster.fetch_all_status_reports(within=SAMPLE_INTERVAL_SECONDS)).reports
        term = max((report["consensus"]["term"] for report in reports.values()), default=0)
        samples.append(RoleSample(at, get_node_roles(reports, nodes), term))
        await asyncio.sleep(max(0.0, at + SAMPLE_INTERVAL_SECONDS - time.monotonic()))


def _warn_and_summarize_error[N: ObservedCluster](trouble: ExpectationFailed, injector: FaultInjector[N]) -> str:
    """Print the whole error ``trouble`` as a warning, and return its first line for the report.

    The error's other lines hold the nodes' logs.
    """
    injector.teller.print_warning(str(trouble))
    return str(trouble).partition("\n")[0]


def describe_machine() -> str:
    """Describe this machine for the report."""
    return f"{os.cpu_count()} cores, {platform.system()} {platform.release()}, Python {platform.python_version()}"
