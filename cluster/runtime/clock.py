"""Provides clocks and timers. No other module of the node reads a clock or sets a timer.

All other code receives a `Clock` and must use it instead of `time.time()` or `asyncio.sleep()`. The simulator runs the
same node on a virtual clock, and a leader's timestamps must come from one place.

Monotonic time (float seconds, arbitrary origin) measures durations and deadlines. Wall time (integer microseconds since
the epoch, UTC) is only *proposed* to the log as a leader's timestamp, and compared between peers.
"""

import asyncio
import heapq
import itertools
import time
from collections.abc import Awaitable, Callable
from typing import Any, Protocol

from cluster.runtime import system

EARLY_TIMER_SECONDS = 0.005
"""A timer may run up to this much too early, because the event loop rounds its time."""


def sleep_blocking(seconds: float) -> None:
    """Block this thread. Never call it on an event loop that serves requests."""
    time.sleep(seconds)


def read_cpu_seconds() -> float:
    """Return the processor time that this process has used."""
    return time.process_time()


def read_thread_cpu_seconds() -> float:
    """Return the processor time that the calling thread has used."""
    return time.thread_time()


class TimerHandle(Protocol):
    """Represents a pending timer that can be cancelled."""

    def cancel(self) -> None:
        """Cancel the timer. This is harmless if the timer has already run."""
        ...


class Clock(Protocol):
    """Provides the clocks and timers that a node uses."""

    def monotonic(self) -> float:
        """Return a time in seconds that never goes back. Compare it only with other readings of the same clock."""
        ...

    def wall_us(self) -> int:
        """Return the microseconds since the epoch, in UTC. The value may jump either way."""
        ...

    def uptime_us(self) -> int:
        """Return microseconds from an arbitrary origin.

        The value never jumps, and keeps counting while the machine sleeps.
        """
        ...

    async def sleep(self, seconds: float) -> None:
        """Return after `seconds`. With zero seconds, every other ready task runs once before the return."""
        ...

    def call_later(self, seconds: float, callback: Callable[[], None]) -> TimerHandle:
        """Run `callback` on the event loop after `seconds`.

        With zero seconds, it runs as soon as the current callback is done.
        """
        ...


def read_uptime_seconds(clock: Clock) -> float:
    """Return the seconds on a clock that keeps running while the machine is suspended."""
    return clock.uptime_us() / 1_000_000


def compute_seconds_to_next_multiple(clock: Clock, period: float) -> float:
    """Return the seconds until the monotonic time is the next multiple of ``period``.

    Periodic tasks that sleep for this long share one wakeup, and wakeups are much of what an idle node costs.
    """
    return period + EARLY_TIMER_SECONDS - (clock.monotonic() + EARLY_TIMER_SECONDS) % period


class SystemClock:
    """Provides the machine's clocks, and the timers of the running event loop."""

    def monotonic(self) -> float:
        return time.monotonic()

    def wall_us(self) -> int:
        return time.time_ns() // 1_000

    def uptime_us(self) -> int:
        return system.read_uptime_ns() // 1_000

    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(seconds)

    def call_later(self, seconds: float, callback: Callable[[], None]) -> TimerHandle:
        loop = asyncio.get_running_loop()
        return loop.call_soon(callback) if seconds <= 0 else loop.call_later(seconds, callback)


class ShiftedClock(SystemClock):
    """Provides the machine's clocks, with the wall clock shifted by ``offset_us()``.

    Test runs use it to give one node a wrong clock.
    """

    def __init__(self, offset_us: Callable[[], int]) -> None:
        self._offset_us = offset_us

    def wall_us(self) -> int:
        return super().wall_us() + self._offset_us()


class ManualClock:
    """Provides a clock that stands still until a test moves it.

    `advance` runs the timers that fall due, in the order of their deadlines. While a timer runs, the clock shows that
    timer's deadline.
    """

    def __init__(self, wall_us: int = 1_760_000_000_000_000) -> None:
        self._now = 0.0
        self._wall_at_zero = wall_us
        self._timers: list[tuple[float, int, ManualTimerHandle]] = []
        self._order = itertools.count()

    def monotonic(self) -> float:
        return self._now

    def wall_us(self) -> int:
        return self._wall_at_zero + round(self._now * 1_000_000)

    def uptime_us(self) -> int:
        return round(self._now * 1_000_000)

    def set_wall_time_us(self, us: int) -> None:
        """Step the wall clock to `us`; monotonic time does not move."""
        self._wall_at_zero = us - round(self._now * 1_000_000)

    async def sleep(self, seconds: float) -> None:
        if seconds <= 0:
            await asyncio.sleep(0)
            return
        woken: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        timer = self.call_later(seconds, lambda: woken.set_result(None))
        try:
            await woken
        finally:
            timer.cancel()

    def call_later(self, seconds: float, callback: Callable[[], None]) -> TimerHandle:
        handle = ManualTimerHandle(callback)
        heapq.heappush(self._timers, (self._now + max(seconds, 0.0), next(self._order), handle))
        return handle

    def advance(self, seconds: float) -> None:
        """Move both clocks forward by `seconds`, running every timer that falls due on the way."""
        until = self._now + seconds
        while self._timers and self._timers[0][0] <= until:
            self._now, _, handle = heapq.heappop(self._timers)
            handle.run()
        self._now = until


class ManualTimerHandle:
    """Represents a pending timer of `ManualClock`."""

    __slots__ = ("_callback",)

    def __init__(self, callback: Callable[[], object]) -> None:
        self._callback: Callable[[], object] | None = callback

    def cancel(self) -> None:
        self._callback = None

    def run(self) -> None:
        callback = self._callback
        self._callback = None
        if callback is not None:
            callback()


async def run_with_timeout[T](clock: Clock, seconds: float, work: Awaitable[T]) -> T:
    """Wait for the result of `work`, and cancel it after `seconds`.

    Raises:
        TimeoutError: The work took longer.
    """
    task = asyncio.ensure_future(work)
    try:
        if not await wait_for_future_or_deadline(clock, clock.monotonic() + seconds, task):
            raise TimeoutError(f"no answer within {seconds:.3g} s")
        return task.result()
    finally:
        task.cancel()


async def wait_for_future_or_deadline(clock: Clock, deadline: float, future: asyncio.Future[Any]) -> bool:
    """Wait until `future` is done or `clock.monotonic()` reaches `deadline`. Return whether it is done.

    The future is neither cancelled nor consumed, so its owner decides what to do with a late result.
    """
    if future.done():
        return True
    woken: asyncio.Future[None] = asyncio.get_running_loop().create_future()

    def wake(_: object = None) -> None:
        if not woken.done():
            woken.set_result(None)

    timer = clock.call_later(max(deadline - clock.monotonic(), 0.0), wake)
    future.add_done_callback(wake)
    try:
        await woken
    finally:
        timer.cancel()
        future.remove_done_callback(wake)
    return future.done()


class WakeupSignal:
    """Wakes a task that sleeps because it has no work.

    A call of `wake` is lost unless the task is already in `wait_for_wakeup`, so the task must look for work before it
    waits.
    """

    def __init__(self) -> None:
        self._sleeper: asyncio.Future[None] | None = None

    def wake(self) -> None:
        """Wake the task if it is waiting."""
        if self._sleeper is not None and not self._sleeper.done():
            self._sleeper.set_result(None)

    async def wait_for_wakeup(self, clock: Clock, seconds: float) -> None:
        """Return at the next call of `wake`, or after `seconds`."""
        self._sleeper = asyncio.get_running_loop().create_future()
        await wait_for_future_or_deadline(clock, clock.monotonic() + seconds, self._sleeper)
