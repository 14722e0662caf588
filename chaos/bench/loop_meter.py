"""Measures in processor time how long an event loop is blocked, and what each of a node's background jobs costs."""

import asyncio
import time
from collections import defaultdict
from collections.abc import Coroutine, Generator
from dataclasses import dataclass
from types import coroutine
from typing import Any

TICK_SECONDS = 0.002


@dataclass(slots=True)
class Cost:
    """Holds the processor time of some work, and its longest piece on the loop, in seconds."""

    cpu: float = 0.0
    longest_block: float = 0.0

    def add_piece(self, seconds: float) -> None:
        self.cpu += seconds
        self.longest_block = max(self.longest_block, seconds)


class LoopMeter:
    """Times each turn of the loop, and each step of the jobs that ``time_job`` has wrapped."""

    def __init__(self) -> None:
        self.jobs: defaultdict[str, Cost] = defaultdict(Cost)
        self.turns = Cost()
        self._ticked_at = time.thread_time()

    def tick(self) -> None:
        """Call this once on the loop."""
        now = time.thread_time()
        self.turns.add_piece(now - self._ticked_at)
        self._ticked_at = now
        asyncio.get_running_loop().call_later(TICK_SECONDS, self.tick)

    async def time_job(self, job: Coroutine[Any, Any, None]) -> None:
        name = getattr(job, "__qualname__", "?")
        if (frame := getattr(job, "cr_frame", None)) and (provider := frame.f_locals.get("provider")):
            name = f"{type(provider).__name__}.run"
        await _run_in_timed_steps(job, self.jobs[name])


@coroutine
def _run_in_timed_steps(job: Coroutine[Any, Any, None], cost: Cost) -> Generator[Any]:
    error: BaseException | None = None
    while True:
        began = time.thread_time()
        try:
            awaited = job.send(None) if error is None else job.throw(error)
        except StopIteration:
            return
        finally:
            cost.add_piece(time.thread_time() - began)
        try:
            yield awaited
            error = None
        except BaseException as thrown:
            error = thrown
