"""An open-loop load: requests are sent at a fixed rate without waiting for earlier answers, while a caller is free.

Times count from the moment at which a request was due, so a pause delays all requests that fall into it. So does a
pause of this program. It keeps its times in arrays, because the garbage collector would walk through lists.

While the host is slower than usual (live/host.py), the load shrinks with it. Otherwise it would exceed the peak, and
the backlog would also distort the figures of the time after.
"""

import asyncio
import time
from array import array
from collections import defaultdict
from collections.abc import Iterable, Sequence
from itertools import chain

import msgspec

from chaos.bench.load import Request, Unavailable, percentile
from chaos.live.host import Host


class PacedResult(msgspec.Struct, frozen=True):
    """What callers saw of one load.

    Attributes:
        rate: completed operations per second.
        answers_ms, refusals_ms: percentiles 50, 99 and 99.9 of the time until an answer and until a 503.
        refused: requests that got a 503.
        pause_ms: the longest time in which no answer came. A 503 is none.
        windows: for every few seconds, the speed of the host and the longest time until an answer.
        calm: the share of the answers to requests that were sent while the host was calm.
        calm_ms: as ``answers_ms``, for these.
    """

    rate: float
    answers_ms: tuple[float, ...]
    refusals_ms: tuple[float, ...]
    refused: int
    pause_ms: float
    windows: list[tuple[float, float]]
    calm: float
    calm_ms: tuple[float, ...]


async def paced(requests: Sequence[Request], rate: float, seconds: float, host: Host) -> PacedResult:
    """Send so many requests a second, each by the next caller that is free."""
    free: asyncio.Queue[Request] = asyncio.Queue()
    for request in requests:
        free.put_nowait(request)
    answers: defaultdict[int, array[float]] = defaultdict(lambda: array("d"))
    refusals = array("d")
    start = due = answered = ended = time.perf_counter()
    completed = 0
    pause = 0.0

    async def send(request: Request, due: float) -> None:
        nonlocal answered, ended, completed, pause
        times = answers[host.window]
        try:
            operations = await request()
        except Unavailable:
            times = refusals
            operations = 0
        completed += operations
        ended = time.perf_counter()
        pause = max(pause, ended - answered)
        if times is not refusals:
            answered = ended
        times.append((ended - due) * 1_000)
        free.put_nowait(request)

    first = host.window
    async with asyncio.TaskGroup() as sent:
        while (now := time.perf_counter()) < start + seconds:
            if due > now:
                await asyncio.sleep(due - now)
            sent.create_task(send(await free.get(), due))
            due += 1 / (rate * host.allowance())
    windows = range(first, host.window)
    count = sum(map(len, answers.values()))
    calm = [each for window in filter(host.was_calm, windows) for each in answers[window]]
    return PacedResult(
        rate=completed / (ended - start),
        answers_ms=_compute_percentiles(chain(*answers.values())),
        refusals_ms=_compute_percentiles(refusals),
        refused=len(refusals),
        pause_ms=pause * 1_000,
        windows=[(host.speeds[window], max(answers[window], default=0.0)) for window in windows],
        calm=len(calm) / max(1, count),
        calm_ms=_compute_percentiles(calm),
    )


def describe(seen: PacedResult) -> str:
    """What callers saw, and in a second line what the host had to do with it."""
    refused = f"{seen.refused} times 503 after {_format_times(seen.refusals_ms)} ms" if seen.refused else "no 503"
    speeds = sorted(speed for speed, _ in seen.windows)
    return (
        f"{seen.rate:,.0f} answers per second after {_format_times(seen.answers_ms)} ms "
        f"(50, 99 and 99.9 %), {refused}, "
        f"longest pause {seen.pause_ms:.0f} ms\n"
        f"  the host had {percentile(speeds, 50):.0%} of its speed, and at worst {percentile(speeds, 0):.0%}; "
        f"it was calm for {seen.calm:.0%} of the answers, which came after {_format_times(seen.calm_ms) or '-'} ms"
    )


def _format_times(times: Sequence[float]) -> str:
    return "/".join(f"{each:.0f}" for each in times)


def _compute_percentiles(times: Iterable[float]) -> tuple[float, ...]:
    ordered = sorted(times)
    return tuple(percentile(ordered, percent) for percent in (50, 99, 99.9)) if ordered else ()
