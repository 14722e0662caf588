"""Compares the rates of two loads on a machine whose speed changes from second to second.

The loads take turns of a fraction of a second, so that both meet the same speed. Each pair of turns gives one ratio.
The result is the median of many ratios, which a compaction or another program in some of the turns does not move.
"""

from __future__ import annotations

import asyncio
import math
import time
from collections.abc import Callable, Sequence
from contextlib import AbstractAsyncContextManager
from statistics import median
from typing import NamedTuple

import msgspec

from chaos.bench.load import ANSWER_SECONDS, PAUSE_SECONDS, Request, Unavailable

TURN_SECONDS = 0.25
"""Long enough for several requests of each caller, so that the simultaneous start matters little."""
PAIRS_PER_CONNECTION = 30
"""After this many pairs, a load gets new connections and a new board, which would otherwise fill up."""
CONFIDENCE = 0.95

Load = Callable[[], AbstractAsyncContextManager[Sequence[Request]]]
"""Connects callers, and gives the request that each repeats."""


class Comparison(NamedTuple):
    """A load, and the baseline that it is compared with."""

    title: str
    load: Load
    baseline: Load


class Ratio(msgspec.Struct, frozen=True):
    """The rate of a load divided by that of its baseline.

    Attributes:
        rate: the load's median rate, in operations a second.
        median: the median of the pairs' ratios.
        low, high: its confidence interval.
    """

    rate: float
    median: float
    low: float
    high: float
    pairs: int

    @classmethod
    def of(cls, pairs: Sequence[tuple[float, float]]) -> Ratio:
        """From the rates of load and baseline in each pair of turns."""
        ratios = sorted(rate / baseline if baseline else math.inf for rate, baseline in pairs)
        outside = _outside_interval(len(ratios))
        low, high = (ratios[outside - 1], ratios[-outside]) if outside else (0.0, math.inf)
        return cls(median(rate for rate, _ in pairs), median(ratios), low, high, len(ratios))

    @property
    def interval(self) -> str:
        """The confidence interval, for a table."""
        return f"{self.low:.2f} to {self.high:.2f}" if self.high < math.inf else "too few pairs"


def _outside_interval(count: int) -> int:
    """The largest k for which the true median lies between the k-th smallest and the k-th largest of ``count`` values,
    with the wanted confidence. The number of values below the true median is binomial, whatever their distribution."""
    rank, tail = 0, 0
    while 2 * (tail := tail + math.comb(count, rank)) / 2**count <= 1 - CONFIDENCE:
        rank += 1
    return rank


async def compare(comparisons: Sequence[Comparison], pairs: int) -> dict[str, Ratio]:
    """Measure this many pairs of turns for each comparison. Returns the ratios by title."""
    rates: dict[str, list[tuple[float, float]]] = {each.title: [] for each in comparisons}
    for done in range(0, pairs, PAIRS_PER_CONNECTION):
        for each in comparisons:
            async with each.load() as load, each.baseline() as baseline:
                rates[each.title] += await _alternate(load, baseline, min(PAIRS_PER_CONNECTION, pairs - done))
            so_far = Ratio.of(rates[each.title])
            print(f"{each.title}: {so_far.median:.2f} after {so_far.pairs} pairs", flush=True)
    return {title: Ratio.of(found) for title, found in rates.items()}


async def _alternate(load: Sequence[Request], baseline: Sequence[Request], pairs: int) -> list[tuple[float, float]]:
    """The rates of load and baseline in each pair. They take turns to go first, so that a trend favours neither."""
    for requests in (load, baseline):  # to warm up
        await _turn(requests)
    rates = []
    for number in range(pairs):
        first, second = (baseline, load) if number % 2 else (load, baseline)
        early, late = await _turn(first), await _turn(second)
        rates.append((late, early) if number % 2 else (early, late))
    return rates


async def _turn(requests: Sequence[Request]) -> float:
    """Operations a second in one turn. It lasts until the last answer, so no request overlaps with the next turn."""
    start, operations = time.perf_counter(), 0

    async def repeat(request: Request) -> None:
        nonlocal operations
        while time.perf_counter() < start + TURN_SECONDS:
            try:
                completed = await request()
                operations += completed
            except Unavailable:
                await asyncio.sleep(PAUSE_SECONDS)

    async with asyncio.timeout(ANSWER_SECONDS), asyncio.TaskGroup() as group:
        for request in requests:
            group.create_task(repeat(request))
    return operations / (time.perf_counter() - start)
