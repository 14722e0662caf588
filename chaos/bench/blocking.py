"""``make bench NAME=blocking``: the longest block of a node's event loop, for each route and each background job.

A cluster of one node is filled and stopped. The node then starts again inside a process of this benchmark, which times
its loop while a thread sends each request twice. It starts once more in front of a large simulated WHOOSH, for the rows
of a rollout. All figures but the time until it is ready are processor time.
"""

import asyncio
import multiprocessing
import os
import signal
import time
from collections.abc import AsyncIterator, Callable, Coroutine, Mapping
from concurrent.futures import ProcessPoolExecutor
from contextlib import asynccontextmanager, closing
from copy import deepcopy
from dataclasses import dataclass, field
from functools import partial
from http import HTTPStatus
from pathlib import Path
from threading import Thread
from typing import Any
from unittest.mock import patch

import aiohttp

from chaos.bench import large_cluster
from chaos.bench.blocking_requests import Call, list_calls, list_rollout_calls
from chaos.bench.large_cluster import Sizes
from chaos.bench.loop_meter import TICK_SECONDS, Cost, LoopMeter
from chaos.output import append, markdown_table
from cluster.chaos.live_cluster import LiveCluster
from cluster.chaos.migration.story import WhooshSize, fill_whoosh
from cluster.chaos.programs import LOOPBACK, BackgroundProgram, find_free_port
from cluster.chaos.result import RunVerdict
from cluster.cli.operations.serve import serve
from cluster.node.background import BackgroundTasks
from cluster.runtime.children import build_swoosh_command
from swoosh.client import Client

BLOCK_SECONDS_MAX = 0.1
GROWTH_MAX = 15
FIRST_CALL_FACTOR_MAX = 5
"""A first call of WHOOSH's routes may cost this multiple of the second, or else as much as one block."""
NOTICEABLE_SECONDS = 0.02
"""The growth of less work than this is mostly noise."""
_READY_POLL_SECONDS = 0.05
_READY_SECONDS_MAX = 120
_ATTEMPTS_MAX = 3
_LAST_OFFERS_SECONDS = 1.0
_WORDS_OF_READS_OF_AGENTS = ("agent", "peers", "topology", "@cluster")
_LATE_WORK = "_process_event_in_order"
"""A webhook's work is a background task, but belongs to its request."""
_COMPARISON = "RequestMirror.run"

type _Work = Callable[[_TimedCaller, Measurement], Coroutine[Any, Any, None]]


@dataclass
class Measurement:
    """Holds the costs at one size: of both calls of each route, and of each job from the start to the end."""

    ready_seconds: float = 0.0
    calls: dict[str, list[Cost]] = field(default_factory=dict)
    jobs: dict[str, Cost] = field(default_factory=dict)
    error: BaseException | None = None

    @property
    def rows(self) -> dict[str, Cost]:
        routes = {
            name: Cost(costs[-1].cpu, max(each.longest_block for each in costs)) for name, costs in self.calls.items()
        }
        return routes | self.jobs


async def run_benchmark(share: float, seconds: float, directory: Path) -> RunVerdict:
    """Measure at ``share`` of the full sizes, and at a tenth of that. Clusters in ``directory`` are used again."""
    small, large = [await _measure_size(Sizes(each), seconds, directory / f"{each:g}") for each in (share / 10, share)]
    append("blocking", {"share": share, "small": small, "large": large})
    rows = []
    missed = []
    for name, cost in sorted(large.rows.items(), key=lambda row: -row[1].longest_block):
        tenth = small.rows.get(name, Cost())
        growth = cost.cpu / max(tenth.cpu, NOTICEABLE_SECONDS / GROWTH_MAX)
        first = f"{1_000 * large.calls[name][0].cpu:.0f}" if name in large.calls else ""
        figures = (f"{1_000 * each:.0f}" for each in (tenth.longest_block, cost.longest_block, tenth.cpu, cost.cpu))
        rows.append([name, *figures, f"{growth:.1f}", first])
        if cost.longest_block > BLOCK_SECONDS_MAX or growth > GROWTH_MAX:
            missed.append(name)
    head = ["in ms", "block at 1/10", "block", "CPU at 1/10", "CPU", "growth", "CPU of first call"]
    print("\n".join(markdown_table(head, "<>>>>>>", rows)))
    print(f"The node was ready after {large.ready_seconds:.1f} s, and at a tenth after {small.ready_seconds:.1f} s.")
    limits = f"a block of {1_000 * BLOCK_SECONDS_MAX:.0f} ms, or {GROWTH_MAX} times the CPU time"
    print(f"Rows with more than {limits}: {'; '.join(missed) or 'none'}")
    slow = [name for name, costs in large.calls.items() if "/api/v1/" in name and _is_first_call_slow(*costs)]
    print(f"WHOOSH's routes whose first call after a start is slow: {'; '.join(slow) or 'none'}")
    return RunVerdict.VIOLATED if missed or slow else RunVerdict.HELD


def _is_first_call_slow(first: Cost, second: Cost) -> bool:
    return first.cpu > max(FIRST_CALL_FACTOR_MAX * second.cpu, BLOCK_SECONDS_MAX)


async def _measure_size(sizes: Sizes, seconds: float, directory: Path) -> Measurement:
    if not directory.exists():
        with closing(large_cluster.create_cluster(directory, nodes=1)) as cluster:
            large_cluster.write_events(cluster, sizes)
            cluster.start(environment=large_cluster.ENVIRONMENT)
            node = await cluster.wait_until_ready()
            async with cluster.open_client("operator") as client:
                await large_cluster.create_projects(client, [large_cluster.BOARD], {})
                await large_cluster.add_projects_and_tasks(client, sizes)
            cluster.stop(node)
    measured = await _measure_node(directory, partial(_call_routes, sizes, seconds), {})
    async with _run_whoosh(sizes, directory) as url:
        rollout = await _measure_node(directory, partial(_call_in_rollout, seconds), {"SWOOSH_WHOOSH_LEGACY_URL": url})
    measured.calls |= rollout.calls
    measured.jobs[_COMPARISON] = rollout.jobs[_COMPARISON]
    return measured


@asynccontextmanager
async def _run_whoosh(sizes: Sizes, directory: Path) -> AsyncIterator[str]:
    """Run a simulated WHOOSH with as many tasks as the full board, and yield its URL."""

    async def post(path: str, body: object) -> Any:
        async with http.post(path, json=body, raise_for_status=True) as answer:
            return await answer.json()

    port = find_free_port()
    url = f"http://{LOOPBACK}:{port}"
    command = build_swoosh_command("simulate", "whoosh", "--port", str(port))
    with closing(BackgroundProgram(directory / "whoosh.log", *command, ports=[port])) as whoosh:
        await asyncio.to_thread(whoosh.start)
        async with aiohttp.ClientSession(url) as http:
            await fill_whoosh(post, WhooshSize(projects=sizes.projects // 5, tasks=sizes.tasks))
        yield url


async def _measure_node(directory: Path, work: _Work, environment: Mapping[str, str]) -> Measurement:
    with ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as pool:
        measured = await asyncio.wrap_future(pool.submit(_run_timed_node, directory, work, environment))
    if measured.error:
        raise measured.error
    return measured


def _run_timed_node(directory: Path, work: _Work, environment: Mapping[str, str]) -> Measurement:
    """Run the node in the main thread, where it expects its signals, until the callers' thread stops it."""
    cluster = LiveCluster(directory)
    [node] = cluster.nodes
    meter = LoopMeter()
    measured = Measurement()
    spawn_task = BackgroundTasks.spawn_task

    def call_and_stop() -> None:
        try:
            asyncio.run(_call_when_ready(cluster, work, meter, measured))
        except Exception as error:
            measured.error = RuntimeError(f"{error!r}{cluster.format_log_tails()}")
        os.kill(os.getpid(), signal.SIGTERM)

    def spawn_timed(tasks: BackgroundTasks, job: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        if not meter.turns.cpu:
            meter.tick()
            callers.start()
        return spawn_task(tasks, meter.time_job(job))

    callers = Thread(target=call_and_stop, daemon=True)
    os.environ.update({**large_cluster.ENVIRONMENT, **environment})
    with cluster.get_log_path(node).open("a") as log, patch.object(BackgroundTasks, "spawn_task", spawn_timed):
        os.dup2(log.fileno(), 2)
        serve.main(["--config", str(cluster.get_node_directory(node) / "swoosh.toml")], standalone_mode=False)
    return measured


async def _call_when_ready(cluster: LiveCluster, work: _Work, meter: LoopMeter, measured: Measurement) -> None:
    [url] = cluster.endpoints
    headers = {"Content-Type": "application/json"}
    async with aiohttp.ClientSession(url, headers=headers) as http, cluster.open_client("operator") as client:
        began = time.monotonic()
        while not await large_cluster.is_ready(http):
            if time.monotonic() - began > _READY_SECONDS_MAX:
                raise RuntimeError("the node does not get ready; if another build has filled it, delete the clusters")
            await asyncio.sleep(_READY_POLL_SECONDS)
        measured.ready_seconds = time.monotonic() - began
        await work(_TimedCaller(http, client, meter), measured)


async def _call_routes(sizes: Sizes, seconds: float, caller: _TimedCaller, measured: Measurement) -> None:
    meter = caller.meter
    serial = _choose_serial()
    await large_cluster.register_agents(caller.http, 2, {})
    for calls in zip(list_calls(sizes, serial), list_calls(sizes, serial + 5), strict=True):
        measured.calls[calls[0].name] = [await caller.time_call(each) for each in calls]
    async with large_cluster.registered_agents(caller.http, sizes.agents):
        meter.turns.longest_block = 0.0
        before = meter.turns.cpu
        await asyncio.sleep(seconds)
        at_rest = Cost(meter.turns.cpu - before, meter.turns.longest_block)
    await asyncio.sleep(_LAST_OFFERS_SECONDS)
    for call in list_calls(sizes, serial):
        if call.body is None and any(word in call.path for word in _WORDS_OF_READS_OF_AGENTS):
            measured.calls[call.name][1] = await caller.time_call(call)
    measured.jobs = deepcopy(dict(meter.jobs)) | {f"the whole loop in {seconds:g} s without callers": at_rest}


async def _call_in_rollout(seconds: float, caller: _TimedCaller, measured: Measurement) -> None:
    """Call twice, and leave time after each turn for the comparison."""
    serial = _choose_serial()
    for turn in range(2):
        for call in list_rollout_calls(serial + turn):
            measured.calls.setdefault(call.name, []).append(await caller.time_call(call))
        await asyncio.sleep(seconds / 2)
    measured.jobs = deepcopy(dict(caller.meter.jobs))


def _choose_serial() -> int:
    """Return a number that no earlier run on the same cluster has used."""
    return round(time.time()) % 10**8 * 10


@dataclass
class _TimedCaller:
    """Sends requests from the callers' thread, and measures what they cost the node."""

    http: aiohttp.ClientSession
    client: Client
    meter: LoopMeter

    async def time_call(self, call: Call) -> Cost:
        self.meter.turns.longest_block = 0.0
        before = self._read_cpu_seconds()
        await (self._propose(call) if call.drafts else self._send(call))
        await asyncio.sleep(2 * TICK_SECONDS)
        return Cost(max(self._read_cpu_seconds() - before, 0.0), self.meter.turns.longest_block)

    def _read_cpu_seconds(self) -> float:
        jobs = sum(cost.cpu for name, cost in list(self.meter.jobs.items()) if name != _LATE_WORK)
        return time.process_time() - time.thread_time() - jobs

    async def _propose(self, call: Call) -> None:
        drafts = call.drafts
        first = drafts[0]
        if len(drafts) > 1:
            outcomes = await self.client.batch(drafts)
        else:
            outcomes = [await self.client.propose(first.transition, inputs=first.inputs, project=first.project)]
        if not call.may_be_refused:
            large_cluster.require_accepted(outcomes)

    async def _send(self, call: Call) -> None:
        method = "POST" if call.body else "GET"
        for _ in range(_ATTEMPTS_MAX):  # on a busy machine, a route can miss its deadline
            async with self.http.request(method, call.path, data=call.body, headers=call.headers) as answer:
                body = await answer.read()
            if answer.ok or (answer.status < HTTPStatus.INTERNAL_SERVER_ERROR and call.may_be_refused):
                return
            if answer.status != HTTPStatus.SERVICE_UNAVAILABLE:
                raise RuntimeError(f"{call.name}: {answer.status} {body[:300]!r}")
        print(f"{call.name} has missed its deadline {_ATTEMPTS_MAX} times, so its row lacks some of the work.")
