"""Compares the rates of two loads on a machine whose speed changes from second to second.

The loads take turns of a fraction of a second, so that both meet the same speed. Each pair of turns gives one ratio.
The result is the median of many ratios, which a compaction or another program in some of the turns does not move.
"""

import asyncio
import math
import time
from collections.abc import Callable, Sequence
from contextlib import AbstractAsyncContextManager
from statistics import median
from typing import NamedTuple

import msgspec

from chaos.bench.load import ANSWER_SECONDS, Request, attempt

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
    turn_seconds: float = TURN_SECONDS


class Turn(NamedTuple):
    """Operations a second in one turn, and the requests that were refused and sent again."""

    rate: float
    retried: int = 0


class Ratio(msgspec.Struct, frozen=True):
    """The rate of a load divided by that of its baseline.

    Attributes:
        rate: the load's median rate, in operations a second.
        median: the median of the pairs' ratios.
        low, high: its confidence interval.
        retried, baseline_retried: the requests of all turns that were refused and sent again.
    """

    rate: float
    median: float
    low: float
    high: float
    pairs: int
    retried: int = 0
    baseline_retried: int = 0

    @classmethod
    def of(cls, pairs: Sequence[tuple[Turn, Turn]]) -> Ratio:
        """From the turns of load and baseline in each pair."""
        ratios = sorted(load.rate / baseline.rate if baseline.rate else math.inf for load, baseline in pairs)
        low, high = compute_median_interval(ratios)
        retried = (sum(turn.retried for turn in side) for side in zip(*pairs, strict=True))
        return cls(median(load.rate for load, _ in pairs), median(ratios), low, high, len(ratios), *retried)

    @property
    def interval(self) -> str:
        """Return the confidence interval, for a table."""
        return f"{self.low:.2f} to {self.high:.2f}" if self.high < math.inf else "too few pairs"


def compute_median_interval(ordered: Sequence[float]) -> tuple[float, float]:
    """Return the confidence interval for the median of sorted ratios. It is unbounded if there are too few."""
    outside = _outside_interval(len(ordered))
    return (ordered[outside - 1], ordered[-outside]) if outside else (0.0, math.inf)


def _outside_interval(count: int) -> int:
    """The largest k for which the true median lies between the k-th smallest and the k-th largest of ``count`` values,
    with the wanted confidence. The number of values below the true median is binomial, whatever their distribution."""
    rank = 0
    tail = 0
    while 2 * (tail := tail + math.comb(count, rank)) / 2**count <= 1 - CONFIDENCE:
        rank += 1
    return rank


async def compare(comparisons: Sequence[Comparison], pairs: int) -> dict[str, Ratio]:
    """Measure this many pairs of turns for each comparison. Return the ratios by title."""
    rates: dict[str, list[tuple[Turn, Turn]]] = {each.title: [] for each in comparisons}
    for done in range(0, pairs, PAIRS_PER_CONNECTION):
        for each in comparisons:
            async with each.load() as load, each.baseline() as baseline:
                count = min(PAIRS_PER_CONNECTION, pairs - done)
                rates[each.title] += await _alternate_turns(load, baseline, count, each.turn_seconds)
            so_far = Ratio.of(rates[each.title])
            print(f"{each.title}: {so_far.median:.2f} after {so_far.pairs} pairs", flush=True)
    return {title: Ratio.of(found) for title, found in rates.items()}


async def _alternate_turns(
    load: Sequence[Request], baseline: Sequence[Request], pairs: int, seconds: float
) -> list[tuple[Turn, Turn]]:
    """The rates of load and baseline in each pair. They take turns to go first, so that a trend favours neither."""
    for requests in (load, baseline):  # to warm up
        await _measure_turn(requests, seconds)
    rates = []
    for number in range(pairs):
        first, second = (baseline, load) if number % 2 else (load, baseline)
        early = await _measure_turn(first, seconds)
        late = await _measure_turn(second, seconds)
        rates.append((late, early) if number % 2 else (early, late))
    return rates


async def _measure_turn(requests: Sequence[Request], seconds: float) -> Turn:
    """One turn. It lasts until the last answer, so no request overlaps with the next turn."""
    start = time.perf_counter()
    operations = list[int]()

    async def repeat(request: Request) -> None:
        while time.perf_counter() < start + seconds:
            operations.append(await attempt(request))

    async with asyncio.timeout(ANSWER_SECONDS), asyncio.TaskGroup() as group:
        for request in requests:
            group.create_task(repeat(request))
    return Turn(sum(operations) / (time.perf_counter() - start), operations.count(0))
