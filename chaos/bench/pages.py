"""``make bench NAME=pages``: what a node loses while people look at its page.

The same load runs in turns without and with open pages, all of them on the leader. Then the pages are alone with the
nodes, which gives the processor time that one page costs.
"""

import asyncio
from collections.abc import Callable, Sequence
from contextlib import AbstractAsyncContextManager, closing, nullcontext
from functools import partial
from pathlib import Path
from statistics import median

from chaos.bench.connection import connected
from chaos.bench.load import Figures, Request, cpu, measure
from chaos.bench.nodes import Nodes
from chaos.bench.simulated_pages import opened
from chaos.output import append
from cluster.chaos.result import RunVerdict

CALLERS = 32
LOSS_MAX = 0.05

OpenPages = Callable[[], AbstractAsyncContextManager[None]]
"""Opens the pages."""


async def run_benchmark(pages: int, rounds: int, seconds: float, directory: Path) -> RunVerdict:
    """Measure pairs, and report the median loss."""
    with closing(Nodes(directory / "swoosh")) as nodes:
        leader = await nodes.leader()
        async with connected([leader], CALLERS) as connections:
            projects = await nodes.create(connections[0], CALLERS)
            load = [partial(nodes.propose, *each) for each in zip(connections, projects, strict=True)]
            open_pages = partial(opened, leader, [project.name for project in projects], pages)
            pairs = [
                await _measure_pair(nodes, load, open_pages, seconds, is_open_first=bool(n % 2)) for n in range(rounds)
            ]
        alone = await _cpu_per_second(nodes, seconds)
        async with open_pages():
            each_ms = (await _cpu_per_second(nodes, seconds) - alone) / pages * 1_000
    loss = median(1 - watched.rate / alone.rate for alone, watched in pairs)
    rate = median(alone.rate for alone, _ in pairs)
    append("pages", {"pages": pages, "pairs": pairs, "loss": loss, "cpu_ms_per_page_and_s": each_ms})
    print(f"{rate:,.0f} transitions per second; {pages} open pages take {loss:.1%} of them (at most {LOSS_MAX:.0%})")
    busy = median(alone.others for alone, _ in pairs)
    print(f"Other programs used {busy:.1f} processor cores meanwhile; the fewer, the surer the figure.")
    print(f"A page takes {each_ms:.2f} ms of the nodes' processor time a second while nothing else happens.")
    return RunVerdict.VIOLATED if loss > LOSS_MAX else RunVerdict.HELD


async def _cpu_per_second(nodes: Nodes, seconds: float) -> float:
    """Processor time that the nodes use in a second. What they do in the background comes and goes, so it is left
    out."""
    before = cpu(nodes.pids)
    await asyncio.sleep(seconds)
    after = cpu(nodes.pids)
    return (after.servers - after.background - before.servers + before.background) / seconds


async def _measure_pair(
    nodes: Nodes, load: Sequence[Request], open_pages: OpenPages, seconds: float, *, is_open_first: bool
) -> tuple[Figures, Figures]:
    """Measure the load without and with pages, in either order, so that a machine that slows down favours neither."""
    found = {}
    for is_open in (is_open_first, not is_open_first):
        async with open_pages() if is_open else nullcontext():
            found[is_open] = await measure(load, nodes.pids, seconds)
    return found[False], found[True]
