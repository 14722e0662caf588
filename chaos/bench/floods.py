"""``make bench-floods``: what a flood by one caller, one project or one address costs all others, and for how long.

The others send at a steady pace, each with a key, a project and an address of its own. Meanwhile the flood repeats
requests on hundreds of connections, never pauses, and does not heed `Retry-After`. Each flood comes twice: to nodes
with the default settings, and to nodes with the one limit that is meant for it. A node cannot slow down reads, or a
caller that waits for no answer. The load balancer can, so those floods and their others go through HAProxy. So
does one flood of plain steps, to show what the load balancer itself costs.

Each flood has a new cluster that is done with its first snapshots. Else their checks would count as its cost. The speed
of a shared machine changes within seconds, so quiet and flood take turns for several rounds, and the middle one counts.
"""

from __future__ import annotations

import asyncio
import math
import multiprocessing
import time
from collections.abc import AsyncIterator, Callable, Coroutine, Iterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, closing
from itertools import count, cycle
from pathlib import Path
from statistics import median
from typing import Any, NamedTuple

import msgspec

from chaos.bench.callers import Caller, Hasty, Reader
from chaos.bench.connection import connected
from chaos.bench.load import percentile
from chaos.bench.nodes import Nodes
from chaos.bench.peer import Project
from chaos.live.outside import Haproxy
from chaos.live.programs import require
from chaos.output import Ending, append
from swoosh.client import Key

OTHERS, FLOODING, KEYS = 64, 900, 64
LIMIT, PACE = 2, 1
"""Requests a second: what a node or the load balancer takes where a limit is set, and what each of the others sends."""
ROUNDS = 5
WARM_UP_SECONDS, QUIET_SECONDS, FLOOD_SECONDS, AFTER_SECONDS = 2.0, 5.0, 10.0, 3.0
ONSET_SECONDS = 1.0
"""All connections of a flood send their first request at once. No limit holds those back before it has read them."""
RISE_MAX = 1 / 3
"""The aim: by so much a limited flood may raise the others' median."""
WINDOW_SECONDS = 0.5
"""After a flood, all is as before once such a window meets that aim."""
AT_BALANCER = "SWOOSH_LB_RATE_PER_IP"


class Flood(NamedTuple):
    """Who floods: how many keys sign, for how many projects, the variable that limits it, and how it calls."""

    by: str
    keys: int
    projects: int
    limit: str
    caller: type[Caller] = Caller


FLOODS = (
    Flood("one caller", 1, FLOODING, "SWOOSH_HTTP_RATE_PER_SIGNER"),
    Flood("one project", KEYS, 1, "SWOOSH_HTTP_RATE_PER_PROJECT"),
    Flood("one address", KEYS, FLOODING, "SWOOSH_HTTP_RATE_PER_IP"),
    Flood("one address behind HAProxy", KEYS, FLOODING, AT_BALANCER),
    Flood("one address that reads", KEYS, FLOODING, AT_BALANCER, Reader),
    Flood("one address that waits for no answer", KEYS, FLOODING, AT_BALANCER, Hasty),
)


class Way(NamedTuple):
    """The nodes, and the addresses at which all callers reach them."""

    nodes: Nodes
    addresses: Sequence[str]


class Flooded(NamedTuple):
    """When a flood began and ended, and its served and refused requests a second."""

    start: float
    end: float
    accepted: float
    refused: float


class Waited(msgspec.Struct, frozen=True):
    """How long the others waited, in ms: median and 99 %, and what they and the flood got.

    Attributes:
        refused: requests of the others that got a 429 or 503.
        accepted, turned_away: served requests of the flood a second, and its refusals a second.
    """

    median_ms: float
    p99_ms: float
    refused: int
    accepted: float = 0.0
    turned_away: float = 0.0

    def __str__(self) -> str:
        return f"{self.median_ms:.1f}/{self.p99_ms:.0f} ms"


class Round(msgspec.Struct, frozen=True):
    """The others' waiting before a flood, during all of it, and after its onset. Then the seconds after its end until
    all was as before; infinite if that was not seen."""

    before: Waited
    during: Waited
    after_onset: Waited
    over_s: float

    @property
    def rise(self) -> float:
        """By which share the others' median rose."""
        return self.during.median_ms / self.before.median_ms - 1


class Cost(msgspec.Struct, frozen=True):
    """One flood, the limit that was set, if any, and its rounds."""

    by: str
    limit: str
    rounds: list[Round]

    def __str__(self) -> str:
        return f"{self.by} floods" + (f", {self.limit}={LIMIT}" if self.limit else "")

    @property
    def middle(self) -> Round:
        """The round that counts."""
        return sorted(self.rounds, key=lambda each: each.rise)[len(self.rounds) // 2]

    @property
    def over_s(self) -> float:
        """Seconds until all was as before, by the median."""
        return median(each.over_s for each in self.rounds)


class Others:
    """Callers that send at a steady pace, whatever a flood does, and note how long each answer took."""

    def __init__(self, callers: Sequence[Caller]) -> None:
        self._callers = callers
        self._seen: list[tuple[float, float, bool]] = []
        """When each request was due, how long its answer took from then, and whether it was accepted."""

    async def go_on(self) -> None:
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

    def waited(self, since: float, until: float) -> Waited:
        """What they saw of this time."""
        seen = [each for each in self._seen if since <= each[0] < until]
        times = sorted(seconds * 1_000 for _, seconds, _ in seen)
        return Waited(percentile(times, 50), percentile(times, 99), sum(not accepted for *_, accepted in seen))

    def recovery(self, since: float, until: float, before: Waited) -> float:
        """Seconds of this time until they waited as before; infinite if they never did."""
        for window in range(int((until - since) / WINDOW_SECONDS)):
            start = since + window * WINDOW_SECONDS
            if self.waited(start, start + WINDOW_SECONDS).median_ms <= (1 + RISE_MAX) * before.median_ms:
                return start - since
        return math.inf


async def flooded(callers: Sequence[Caller], seconds: float) -> Flooded:
    """Let all of them send without a pause."""
    counts, start = [0, 0], time.perf_counter()

    async def send(caller: Caller) -> None:
        while time.perf_counter() < start + seconds:
            counts[await caller.step()] += 1

    async with asyncio.TaskGroup() as group:
        for caller in callers:
            group.create_task(send(caller))
    refused, accepted = counts
    return Flooded(start, start + seconds, accepted / seconds, refused / seconds)


async def conduct(directory: Path) -> Ending:
    """Measure each flood with and without its limit, print and judge.

    Raises:
        Unfit: haproxy is not installed.
    """
    require("haproxy")
    costs: list[Cost] = []
    for flood in FLOODS:
        for limit in (flood.limit, ""):
            costs.append(await _measured(directory / f"swoosh-{len(costs)}", flood, limit))
            print(told(costs[-1]), flush=True)
    append("floods", {"costs": costs})
    misses = [miss for cost in costs for miss in missed(cost)]
    ending = Ending.VIOLATED if misses else Ending.HELD
    print(*misses, f"floods: {ending.name}", sep="\n")
    return ending


def missed(cost: Cost) -> Iterator[str]:
    """Each aim that was missed. Without a limit, others may wait longer, but only while the flood lasts."""
    if cost.limit and cost.middle.rise > RISE_MAX:
        yield f"{cost}: others wait {cost.middle.rise:+.0%}; the aim is at most {RISE_MAX:+.0%}"
    if cost.limit and (refused := sum(each.during.refused for each in cost.rounds)):
        yield f"{cost}: others were refused {refused} times; the aim is never"
    if cost.over_s == math.inf:
        yield f"{cost}: all was not as before when the round ended"


async def _measured(directory: Path, flood: Flood, limit: str) -> Cost:
    limits = {limit: str(LIMIT)} if limit else {}
    async with AsyncExitStack() as stack:
        nodes = stack.enter_context(closing(Nodes(directory)))
        await nodes.leader()
        keys = await nodes.sign_up(OTHERS + KEYS)
        projects = await nodes.projects(OTHERS + FLOODING)
        way = Way(nodes, nodes.addresses)
        await nodes.restart({} if flood.limit == AT_BALANCER else limits)
        if flood.limit == AT_BALANCER:
            urls = [f"http://{address}" for address in nodes.addresses]
            balancer = stack.enter_context(closing(Haproxy.of_nodes(directory, urls, **limits)))
            balancer.start()
            way = Way(nodes, [balancer.url.removeprefix("http://")])
        others = await stack.enter_async_context(_others(way, keys[:OTHERS], projects[:OTHERS]))
        rounds = [await _round(way, flood, keys[OTHERS:], projects[OTHERS:], others) for _ in range(ROUNDS)]
    return Cost(flood.by, limit, rounds)


@asynccontextmanager
async def _others(way: Way, keys: Sequence[Key], projects: Sequence[Project]) -> AsyncIterator[Others]:
    """The others at work. All their addresses are this machine."""
    async with AsyncExitStack() as stack:
        callers = []
        for number, (node, key, project) in enumerate(zip(cycle(way.addresses), keys, projects), start=2):
            [connection] = await stack.enter_async_context(connected([node], 1, f"127.0.0.{number}"))
            callers.append(Caller(way.nodes, connection, key, project))
        others = Others(callers)
        async with asyncio.TaskGroup() as group:
            going = group.create_task(others.go_on())
            await asyncio.sleep(WARM_UP_SECONDS)
            yield others
            going.cancel()


async def _round(way: Way, flood: Flood, keys: Sequence[Key], projects: Sequence[Project], others: Others) -> Round:
    async def go() -> Flooded:
        way.nodes.numbers = count(time.time_ns())  # the other process goes on with the old ones
        async with connected(way.addresses, FLOODING) as connections:
            callers = [
                flood.caller(way.nodes, connection, keys[number % flood.keys], projects[number % flood.projects])
                for number, connection in enumerate(connections)
            ]
            return await flooded(callers, FLOOD_SECONDS)

    start = time.perf_counter()
    await asyncio.sleep(QUIET_SECONDS)
    begun = time.perf_counter()
    seen = await asyncio.to_thread(_elsewhere, go)
    before = others.waited(start, begun)
    during = msgspec.structs.replace(
        others.waited(seen.start, seen.end), accepted=seen.accepted, turned_away=seen.refused
    )
    after_onset = others.waited(seen.start + ONSET_SECONDS, seen.end)
    await asyncio.sleep(AFTER_SECONDS)
    return Round(before, during, after_onset, others.recovery(seen.end, time.perf_counter(), before))


def _elsewhere(go: Callable[[], Coroutine[Any, Any, Flooded]]) -> Flooded:
    """Run it in a process of its own: in this one, the others would also wait for the flood's answers to be read."""
    fork = multiprocessing.get_context("fork")
    result, tell = fork.Pipe(duplex=False)
    process = fork.Process(target=lambda: tell.send(asyncio.run(go())))
    process.start()
    tell.close()
    seen: Flooded = result.recv()  # EOFError if it failed
    process.join()
    return seen


def told(cost: Cost) -> str:
    """One line."""
    rises, middle, over = [each.rise for each in cost.rounds], cost.middle, cost.over_s
    during = middle.during
    return (
        f"{cost}: others wait {middle.rise:+.0%} ({min(rises):+.0%} to {max(rises):+.0%}), "
        f"{during} (50 and 99 %), {middle.after_onset} after its first {ONSET_SECONDS:g} s, before {middle.before}, "
        f"{sum(each.during.refused for each in cost.rounds)} times refused; the flood gets "
        f"{during.accepted:,.0f} answers and {during.turned_away:,.0f} refusals a second; "
        + (f"all is as before after {over:.1f} s" if over < math.inf else "all was not as before when the round ended")
    )
