"""Provides virtual time: an asyncio event loop that never waits, and the clock of one simulated process.

The loop jumps to its next timer instead of sleeping. So a simulated minute takes only as long as its callbacks, and the
same seed gives the same schedule. Each reading of a node's clock advances the time by two microseconds, because the
Raft library has busy loops that would never end if time stood still.
"""

import asyncio
import selectors
from collections.abc import Callable
from contextvars import Context

CLOCK_READ_SECONDS = 2e-6
TIE_BREAK_SECONDS = 1e-12
EPOCH_US = 1_760_000_000_000_000


class _TimeSkippingSelector(selectors.SelectSelector):
    """Advances the virtual time by as long as a real selector would wait."""

    def __init__(self) -> None:
        super().__init__()
        self.now = 0.0

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        if timeout is None:
            raise RuntimeError("the simulation waits for something that can never happen")
        self.now += max(0.0, timeout)
        return []


class VirtualLoop(asyncio.SelectorEventLoop):
    """Runs an event loop on virtual time.

    Timers that are due at the same moment run in the order in which they were set, which asyncio's heap does not
    guarantee.
    """

    def __init__(self) -> None:
        self._time_source = _TimeSkippingSelector()
        self._timers_set = 0
        super().__init__(self._time_source)

    def call_at[*Ts](
        self, when: float, callback: Callable[[*Ts], object], *args: *Ts, context: Context | None = None
    ) -> asyncio.TimerHandle:
        self._timers_set += 1
        return super().call_at(when + self._timers_set * TIE_BREAK_SECONDS, callback, *args, context=context)

    def time(self) -> float:
        return self._time_source.now

    def read_and_advance_time(self) -> float:
        """Advance the time a little, and return it."""
        self._time_source.now += CLOCK_READ_SECONDS
        return self._time_source.now


class NodeTimer:
    """Implements a timer of `NodeClock`."""

    def __init__(self, clock: NodeClock, callback: Callable[[], None]) -> None:
        self.clock = clock
        self.callback = callback
        self.handle: asyncio.TimerHandle | None = None
        self.cancelled = False

    def cancel(self) -> None:
        self.cancelled = True
        self.clock.timers.pop(self, None)
        if self.handle is not None:
            self.handle.cancel()

    def fire(self) -> None:
        if self.clock.held is not None:
            self.clock.held.append(self)
        elif self in self.clock.timers:
            del self.clock.timers[self]
            self.clock.run(self.callback)


class NodeClock:
    """Implements `Clock` for one process.

    Killing the process cancels all its timers. Freezing the process delays the timers that become due until it
    continues.
    """

    def __init__(self, loop: VirtualLoop, run: Callable[[Callable[[], None]], None]) -> None:
        """`run(callback)` calls a function as code of the process, which may end that process."""
        self.loop = loop
        self.run = run
        self.wall_offset_us = 0
        self.slept = 0.0
        """Counts the seconds for which the machine was suspended. Monotonic time does not include them."""
        self._asleep_since: float | None = None
        self.dead = False
        self.timers: dict[NodeTimer, None] = {}
        self.held: list[NodeTimer] | None = None

    def monotonic(self) -> float:
        return (self._asleep_since or self.loop.read_and_advance_time()) - self.slept

    def wall_us(self) -> int:
        return EPOCH_US + round(self.loop.read_and_advance_time() * 1_000_000) + self.wall_offset_us

    def uptime_us(self) -> int:
        return round(self.loop.read_and_advance_time() * 1_000_000)

    async def sleep(self, seconds: float) -> None:
        woken: asyncio.Future[None] = self.loop.create_future()

        def wake() -> None:
            if not woken.done():  # a frozen node may have been told to give up before it wakes
                woken.set_result(None)

        timer = self.call_later(seconds, wake)
        try:
            await woken
        finally:
            timer.cancel()

    def call_later(self, seconds: float, callback: Callable[[], None]) -> NodeTimer:
        timer = NodeTimer(self, callback)
        if not self.dead:
            self.timers[timer] = None
            timer.handle = self.loop.call_at((self._asleep_since or self.loop.time()) + max(0.0, seconds), timer.fire)
        return timer

    def freeze(self, *, asleep: bool = False) -> None:
        """Delay all timers until `thaw`. While the whole machine is ``asleep``, monotonic time stands still as well."""
        self.held = []
        self._asleep_since = self.loop.time() if asleep else None

    def thaw(self) -> None:
        held = self.held or []
        self.held = None
        if self._asleep_since is not None:
            self._postpone_timers(self.loop.time() - self._asleep_since)
            return
        for timer in held:
            timer.fire()

    def _postpone_timers(self, seconds: float) -> None:
        self._asleep_since = None
        self.slept += seconds
        for timer in self.timers:
            if timer.handle is not None:
                timer.handle.cancel()
                timer.handle = self.loop.call_at(timer.handle.when() + seconds, timer.fire)

    def kill(self) -> None:
        self.dead = True
        for timer in list(self.timers):
            timer.cancel()
