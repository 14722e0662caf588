"""One run on a cluster: callers work, faults happen, the cluster recovers, and the nodes' records are read."""

from __future__ import annotations

import asyncio
import os
import platform
import time
import traceback
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from datetime import UTC, datetime
from typing import Any, NamedTuple

from cluster.chaos.checker.agreement import Dump
from cluster.chaos.checker.history import Event
from cluster.chaos.checker.recording import Journal
from cluster.chaos.faults import Aborted, Injector, N
from cluster.chaos.nodes import Nodes
from cluster.chaos.plan import Plan
from cluster.chaos.programs import Trouble
from cluster.chaos.result import Run, Sample, accepted, next_acknowledged, roles_of

SAMPLE_SECONDS = 0.5
RECOVERY_SECONDS_MAX = 60.0
CALM_SECONDS = 3.0
"""Seconds of traffic after the last fault, so that there is something to measure."""


class Observed(NamedTuple):
    """The arguments of ``judge``."""

    run: Run
    history: list[Event]
    dumps: dict[str, Dump]


async def observe(
    plan: Plan,
    injector: Injector[N],
    *,
    callers: AbstractAsyncContextManager[Journal],
    faults: Callable[[Journal], Awaitable[None]],
    records: Callable[[list[str]], Awaitable[dict[str, Dump]]],
    network: str,
    command: str,
) -> Observed:
    """Let the ``faults`` happen while the ``callers`` work.

    Args:
        records: reads what each node holds in the end. It gets the list of what has gone wrong, and may add to it.
        network, command: how the nodes were connected, and how to repeat the run; for the report.
    """
    cluster, samples, troubles, accidents = injector.cluster, list[Sample](), list[str](), list[str]()
    started = time.monotonic()
    async with callers as journal:
        sampling = asyncio.create_task(_sample(cluster, samples))
        try:
            accidents = await _accidents(faults(journal), injector)
            if not accidents:  # otherwise a fault may still last, which is not the cluster's doing
                await _until_acknowledged(journal, _mended(injector))
                await cluster.ready()
                await asyncio.sleep(CALM_SECONDS)
        except Trouble as trouble:
            troubles.append(_told(trouble, injector))
        finally:
            sampling.cancel()
    ended, dumps = time.monotonic(), dict[str, Dump]()
    try:
        dumps = await records(troubles)
    except Trouble as trouble:
        (accidents or troubles).append(_told(trouble, injector))
    except Aborted as reason:
        accidents.append(str(reason))
    run = Run(
        plan=plan,
        seed=injector.seed,
        date=datetime.now(UTC).strftime("%Y-%m-%d %H:%M UTC"),
        machine=machine(),
        network=network,
        command=command,
        started=started,
        mended=min(_mended(injector), ended),
        ended=ended,
        nodes=list(cluster.nodes),
        faults=injector.faults,
        samples=samples,
        skipped=injector.skipped,
        troubles=troubles,
        accidents=accidents,
    )
    return Observed(run, journal.events, dumps)


@asynccontextmanager
async def working(
    journal: Journal, *callers: Callable[[asyncio.Event], Coroutine[Any, Any, None]]
) -> AsyncIterator[Journal]:
    """These callers work during the block. The event tells them to finish; the journal is closed when they have."""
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


async def _accidents(faults: Awaitable[None], injector: Injector[N]) -> list[str]:
    """Let the faults happen. An error in their code ends them, but must not cost the verdict on the hours before it."""
    try:
        await faults
    except Trouble:
        raise
    except Aborted as reason:
        injector.teller.warn(str(reason))
        return [str(reason)]
    except Exception as error:
        accident = f"the run's own code failed: {error!r}"
        injector.teller.warn(f"{accident}\n{traceback.format_exc()}")
        return [accident]
    return []


def _mended(injector: Injector[N]) -> float:
    """The time of the last repair; now if there was no fault, or it could not be repaired."""
    return max((fault.end for fault in injector.faults), default=0.0) or time.monotonic()


async def _until_acknowledged(journal: Journal, moment: float) -> None:
    deadline = time.monotonic() + RECOVERY_SECONDS_MAX
    while next_acknowledged(accepted(journal.events), moment) is None and time.monotonic() < deadline:
        await asyncio.sleep(SAMPLE_SECONDS)


async def _sample(cluster: Nodes, samples: list[Sample]) -> None:
    nodes = list(cluster.nodes)
    while True:
        at = time.monotonic()
        reports = (await cluster.survey(within=SAMPLE_SECONDS)).reports
        term = max((report["consensus"]["term"] for report in reports.values()), default=0)
        samples.append(Sample(at, roles_of(reports, nodes), term))
        await asyncio.sleep(max(0.0, at + SAMPLE_SECONDS - time.monotonic()))


def _told(trouble: Trouble, injector: Injector[N]) -> str:
    """The first line, for the report. The rest has the logs of the nodes."""
    injector.teller.warn(str(trouble))
    return str(trouble).partition("\n")[0]


def machine() -> str:
    """A description of the machine, for the report."""
    return f"{os.cpu_count()} cores, {platform.system()} {platform.release()}, Python {platform.python_version()}"
