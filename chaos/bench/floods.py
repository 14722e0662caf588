"""``make bench NAME=floods``: how a flood by one caller, project or address raises the latency of all other callers.

The other callers send at a steady pace, each with its own key, project and address. The flood repeats requests on
hundreds of connections without a pause, and ignores `Retry-After`. It runs against the default settings, and again with
the rate limit that is meant for it. A node's rate limits do not apply to reads, so that flood is limited in HAProxy.
Two floods of steps go through HAProxy too.

Each flood gets a new cluster that has checked its first snapshots, or those checks would count as the flood's cost. The
speed of a shared machine changes within seconds, so quiet periods and floods alternate, and the median round counts.
"""

import asyncio
import math
import multiprocessing
import time
from collections.abc import AsyncIterator, Callable, Coroutine, Iterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, closing
from itertools import cycle
from pathlib import Path
from statistics import median
from typing import Any, NamedTuple

import msgspec

from chaos.bench.connection import connected
from chaos.bench.flood_callers import Caller, FireAndForgetCaller, NoWaitCaller, Reader
from chaos.bench.load import percentile
from chaos.bench.nodes import Nodes
from chaos.bench.peer import Project
from chaos.live.tools import require
from chaos.output import append, markdown_table
from cluster.chaos.result import RunVerdict
from swoosh.client import Key

OTHERS = 64
FLOODING = 900
KEYS = 64
LIMIT, PACE = 2, 1
"""Requests a second: what a node or the load balancer takes where a limit is set, and what each of the others sends."""
WARM_UP_SECONDS = 2.0
QUIET_SECONDS = 5.0
FLOOD_SECONDS = 10.0
AFTER_SECONDS = 3.0
ONSET_SECONDS = 1.0
"""All connections of a flood send their first request at once. No limit holds those back before it has read them."""
RISE_MAX = 1 / 3
"""The share by which a flood under a rate limit may raise the others' median latency."""
MEDIAN_MS_MAX = 150.0
"""The others' median latency that a flood of steps may cause with the default settings."""
WINDOW_SECONDS = 0.5
"""After a flood, latency counts as recovered once the median of such a window is within `RISE_MAX`."""
HAPROXY_LIMIT = "SWOOSH_LB_RATE_PER_IP"
SIGNER_LIMIT = "SWOOSH_HTTP_RATE_PER_SIGNER"


class Flood(NamedTuple):
    """One kind of flood.

    Attributes:
        keys, projects: how many keys sign its steps, and for how many projects.
        limit: the variable of the rate limit that is meant for it.
    """

    title: str
    keys: int
    projects: int
    limit: str
    caller: type[Caller] = Caller


FLOODS = {
    "caller": Flood("steps from one caller", 1, FLOODING, SIGNER_LIMIT),
    "project": Flood("steps for one project", KEYS, 1, "SWOOSH_HTTP_RATE_PER_PROJECT"),
    "address": Flood("steps from one address", KEYS, FLOODING, "SWOOSH_HTTP_RATE_PER_IP"),
    "haproxy": Flood("steps from one address, through HAProxy", KEYS, FLOODING, HAPROXY_LIMIT),
    "reads": Flood("reads from one address, through HAProxy", KEYS, FLOODING, HAPROXY_LIMIT, Reader),
    "no-wait": Flood(
        "steps with `Prefer: wait=0` from one address, through HAProxy", KEYS, FLOODING, HAPROXY_LIMIT, NoWaitCaller
    ),
    "no-wait-new": Flood(
        "ever new steps with `Prefer: wait=0` from one caller", 1, FLOODING, SIGNER_LIMIT, FireAndForgetCaller
    ),
}


class Target(NamedTuple):
    """The nodes, and the addresses at which all callers reach them."""

    nodes: Nodes
    addresses: Sequence[str]


class FloodResult(NamedTuple):
    """When a flood began and ended, and its served and refused requests a second."""

    start: float
    end: float
    accepted: float
    refused: float


class Latency(msgspec.Struct, frozen=True):
    """The latency of the other callers during some time, and what the flood got meanwhile.

    Attributes:
        refused: requests of the others that got a 429 or 503.
        accepted, refusals: served requests of the flood a second, and its refusals a second.
    """

    median_ms: float
    p99_ms: float
    refused: int
    accepted: float = 0.0
    refusals: float = 0.0

    def __str__(self) -> str:
        return f"{self.median_ms:.1f}/{self.p99_ms:.0f} ms"


class Round(msgspec.Struct, frozen=True):
    """The others' latency before a flood, during all of it, and after its first second. ``recovery_s`` is the time
    from its end until latency had recovered; infinite if that did not happen in this round."""

    before: Latency
    during: Latency
    after_onset: Latency
    recovery_s: float

    @property
    def rise(self) -> float:
        """By which share the others' median rose."""
        return self.during.median_ms / self.before.median_ms - 1


class Cost(msgspec.Struct, frozen=True):
    """One flood, the limit that was set, if any, and its rounds."""

    title: str
    limit: str
    rounds: list[Round]
    is_of_steps: bool = True

    def __str__(self) -> str:
        return self.title + (f", {self.limit}={LIMIT}" if self.limit else "")

    @property
    def median_round(self) -> Round:
        """Return the round with the median rise."""
        return sorted(self.rounds, key=lambda each: each.rise)[len(self.rounds) // 2]

    @property
    def median_ms(self) -> float:
        """Return the others' median latency during the flood, as the median of the rounds."""
        return median(each.during.median_ms for each in self.rounds)

    @property
    def recovery_s(self) -> float:
        """Return the median time until latency had recovered."""
        return median(each.recovery_s for each in self.rounds)


class Others:
    """Callers that send at a steady pace, whatever a flood does, and note how long each answer took."""

    def __init__(self, callers: Sequence[Caller]) -> None:
        self._callers = callers
        self._seen: list[tuple[float, float, bool]] = []
        """When each request was due, how long its answer took from then, and whether it was accepted."""

    async def run(self) -> None:
        """Send until cancelled."""
        async with asyncio.TaskGroup() as group:
            for number, caller in enumerate(self._callers):
                group.create_task(self._send(caller, time.perf_counter() + number / len(self._callers) / PACE))

    async def _send(self, caller: Caller, due: float) -> None:
        while True:
            await asyncio.sleep(max(0.0, due - time.perf_counter()))
            accepted = await caller.step()
            self._seen.append((due, time.perf_counter() - due, accepted))
            due += 1 / PACE  # also if it is late: else callers that waited together would stay together for good

    def latency(self, since: float, until: float) -> Latency:
        """Return the latency of the requests that were due in this time."""
        seen = [each for each in self._seen if since <= each[0] < until]
        times = sorted(seconds * 1_000 for _, seconds, _ in seen)
        return Latency(percentile(times, 50), percentile(times, 99), sum(not accepted for *_, accepted in seen))

    def recovery(self, since: float, until: float, before: Latency) -> float:
        """Seconds from ``since`` until latency was as ``before``; infinite if it was not by ``until``."""
        for window in range(int((until - since) / WINDOW_SECONDS)):
            start = since + window * WINDOW_SECONDS
            if self.latency(start, start + WINDOW_SECONDS).median_ms <= (1 + RISE_MAX) * before.median_ms:
                return start - since
        return math.inf


async def _send_flood(callers: Sequence[Caller], seconds: float) -> FloodResult:
    """Let all of them send without a pause."""
    counts = [0, 0]
    start = time.perf_counter()

    async def send(caller: Caller) -> None:
        while time.perf_counter() < start + seconds:
            counts[await caller.step()] += 1

    async with asyncio.TaskGroup() as group:
        for caller in callers:
            group.create_task(send(caller))
    refused, accepted = counts
    return FloodResult(start, start + seconds, accepted / seconds, refused / seconds)


async def run_benchmark(names: Sequence[str], rounds: int, directory: Path) -> RunVerdict:
    """Measure each of these floods with and without its limit, print the results and judge them.

    Raises:
        Unfit: a flood needs HAProxy, which is not installed.
    """
    floods = [FLOODS[name] for name in names]
    if any(flood.limit == HAPROXY_LIMIT for flood in floods):
        require("haproxy")
    costs: list[Cost] = []
    for flood in floods:
        for limit in ("", flood.limit):
            costs.append(await _measure_flood(directory / f"swoosh-{len(costs)}", flood, limit, rounds))
            print(describe(costs[-1]), flush=True)
    append("floods", {"costs": costs})
    misses = [miss for cost in costs for miss in list_missed_goals(cost)]
    ending = RunVerdict.VIOLATED if misses else RunVerdict.HELD
    print("", *table(costs), *misses, f"floods: {ending.name}", sep="\n")
    return ending


def table(costs: Sequence[Cost]) -> list[str]:
    """Return the other callers' median latency under each flood, as docs/figures.md has it."""
    limited = {cost.title: f"{cost.median_ms:,.0f} ms" for cost in costs if cost.limit}
    rows = [[cost.title, f"{cost.median_ms:,.0f} ms", limited[cost.title]] for cost in costs if not cost.limit]
    return markdown_table(["flood", "others' median, default settings", "with a rate limit"], "<>>", rows)


def list_missed_goals(cost: Cost) -> Iterator[str]:
    """Describe each goal that was missed."""
    if not cost.limit and cost.is_of_steps and cost.median_ms >= MEDIAN_MS_MAX:
        yield f"{cost}: others wait {cost.median_ms:,.0f} ms; the aim is under {MEDIAN_MS_MAX:g} ms"
    if cost.limit and cost.median_round.rise > RISE_MAX:
        yield f"{cost}: others wait {cost.median_round.rise:+.0%}; the aim is at most {RISE_MAX:+.0%}"
    if cost.limit and (refused := sum(each.during.refused for each in cost.rounds)):
        yield f"{cost}: others were refused {refused} times; the aim is never"
    if cost.recovery_s == math.inf:
        yield f"{cost}: latency had not recovered when the round ended"


async def _measure_flood(directory: Path, flood: Flood, limit: str, rounds: int) -> Cost:
    limits = {limit: str(LIMIT)} if limit else {}
    async with AsyncExitStack() as stack:
        nodes = stack.enter_context(closing(Nodes(directory)))
        await nodes.leader()
        keys = await nodes.add_keys(OTHERS + KEYS)
        projects = await nodes.projects(OTHERS + FLOODING)
        target = Target(nodes, nodes.addresses)
        await nodes.restart({} if flood.limit == HAPROXY_LIMIT else limits)
        if flood.limit == HAPROXY_LIMIT:
            balancer = stack.enter_context(closing(nodes.start_haproxy(**limits)))
            target = Target(nodes, [balancer.address])
        others = await stack.enter_async_context(_run_other_callers(target, keys[:OTHERS], projects[:OTHERS]))
        found = [await _measure_round(target, flood, keys[OTHERS:], projects[OTHERS:], others) for _ in range(rounds)]
    return Cost(flood.title, limit, found, is_of_steps=flood.caller is not Reader)


@asynccontextmanager
async def _run_other_callers(target: Target, keys: Sequence[Key], projects: Sequence[Project]) -> AsyncIterator[Others]:
    """Run the other callers during the block, each from a loopback address of its own."""
    async with AsyncExitStack() as stack:
        callers = []
        for number, (node, key, project) in enumerate(zip(cycle(target.addresses), keys, projects), start=2):
            [connection] = await stack.enter_async_context(connected([node], 1, f"127.0.0.{number}"))
            callers.append(Caller(target.nodes, connection, key, project))
        others = Others(callers)
        async with asyncio.TaskGroup() as group:
            going = group.create_task(others.run())
            await asyncio.sleep(WARM_UP_SECONDS)
            yield others
            going.cancel()


async def _measure_round(
    target: Target, flood: Flood, keys: Sequence[Key], projects: Sequence[Project], others: Others
) -> Round:
    async def run_flood() -> FloodResult:
        async with connected(target.addresses, FLOODING) as connections:
            callers = [
                flood.caller(target.nodes, connection, keys[number % flood.keys], projects[number % flood.projects])
                for number, connection in enumerate(connections)
            ]
            return await _send_flood(callers, FLOOD_SECONDS)

    start = time.perf_counter()
    await asyncio.sleep(QUIET_SECONDS)
    begun = time.perf_counter()
    seen = await asyncio.to_thread(_in_another_process, run_flood)
    before = others.latency(start, begun)
    during = msgspec.structs.replace(
        others.latency(seen.start, seen.end), accepted=seen.accepted, refusals=seen.refused
    )
    after_onset = others.latency(seen.start + ONSET_SECONDS, seen.end)
    await asyncio.sleep(AFTER_SECONDS)
    return Round(before, during, after_onset, others.recovery(seen.end, time.perf_counter(), before))


def _in_another_process(go: Callable[[], Coroutine[Any, Any, FloodResult]]) -> FloodResult:
    """Run the flood in another process. In this one, reading its answers would add to the others' latency."""
    fork = multiprocessing.get_context("fork")
    result, tell = fork.Pipe(duplex=False)
    process = fork.Process(target=lambda: tell.send(asyncio.run(go())))
    process.start()
    tell.close()
    seen: FloodResult = result.recv()  # EOFError if it failed
    process.join()
    return seen


def describe(cost: Cost) -> str:
    """All figures of a flood in one line."""
    rises = [each.rise for each in cost.rounds]
    chosen = cost.median_round
    over = cost.recovery_s
    during = chosen.during
    return (
        f"{cost}: others wait {chosen.rise:+.0%} ({min(rises):+.0%} to {max(rises):+.0%}), "
        f"{during} (50 and 99 %), {chosen.after_onset} after its first {ONSET_SECONDS:g} s, before {chosen.before}, "
        f"{sum(each.during.refused for each in cost.rounds)} times refused; the flood gets "
        f"{during.accepted:,.0f} answers and {during.refusals:,.0f} refusals a second; "
        + (
            f"latency recovers after {over:.1f} s"
            if over < math.inf
            else "latency had not recovered when the round ended"
        )
    )
