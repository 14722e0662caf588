"""The task pool runs each task at its own interval, and still retries one that has failed for a day."""

import asyncio
from itertools import pairwise

import pytest

from cluster.network.outbound import OutboundBlocked
from cluster.providers.task_pool import PAUSE_MAX_SECONDS, ProviderTaskError, ProviderTaskPool
from cluster.runtime.clock import ManualClock
from cluster.runtime.randomness import SeededEntropy


class RecordingPool:
    def __init__(self) -> None:
        self.clock = ManualClock()
        self.pool = ProviderTaskPool(self.clock, SeededEntropy(1))
        self.tries: list[float] = []
        self.error: Exception | None = None

    async def job(self) -> float:
        self.tries.append(self.clock.monotonic())
        if self.error is not None:
            raise self.error
        return 10.0

    async def go(self, seconds: float, step: float = 0.5) -> None:
        end = self.clock.monotonic() + seconds
        while self.clock.monotonic() < end:
            self.pool.remove_finished_tasks()
            self.pool.start_if_due("it", self.job)
            for _ in range(3):
                await asyncio.sleep(0)
            self.clock.advance(step)


async def test_a_successful_task_sets_its_next_time() -> None:
    recorder = RecordingPool()
    await recorder.go(35.0)
    assert recorder.tries == [0.0, 10.0, 20.0, 30.0]
    assert recorder.pool.problem is None


@pytest.mark.slow
async def test_a_task_that_fails_for_a_day_is_still_retried() -> None:
    recorder = RecordingPool()
    recorder.error = ProviderTaskError("no")
    await recorder.go(86_400.0, step=5.0)
    pauses = [later - sooner for sooner, later in pairwise(recorder.tries)]
    assert len(recorder.tries) > 2_000 and max(pauses) <= PAUSE_MAX_SECONDS + 5.0
    recorder.error = None
    await recorder.go(PAUSE_MAX_SECONDS + 5.0)
    assert recorder.pool.problem is None


async def test_a_blocked_task_is_retried_soon() -> None:
    """Nothing was sent, and the gate may open again at any moment."""
    recorder = RecordingPool()
    recorder.error = OutboundBlocked("not now")
    await recorder.go(60.0)
    assert len(recorder.tries) >= 20
    assert recorder.pool.problem == "it: not now"


async def test_an_unexpected_exception_is_not_hidden() -> None:
    recorder = RecordingPool()
    recorder.error = KeyError("a bug")
    with pytest.raises(KeyError):
        await recorder.go(5.0)
