"""Runs a provider's outside tasks, a limited number at a time, each at its own pace.

A task that fails records its trouble as text, and waits twice as long before each new try. A task that succeeds returns
the time until it is due again. A running task is never started a second time.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Awaitable, Callable, Collection, Iterable
from typing import NamedTuple

from cluster.network.outbound import Blocked, Unreachable
from cluster.runtime.clock import Clock
from cluster.runtime.randomness import Entropy

AT_ONCE = 16
PAUSE_MIN_SECONDS, PAUSE_MAX_SECONDS = 2.0, 30.0
DOUBLINGS_MAX = 8
"""Limits the exponent of the pause, which would become too large for a clock during a long outage."""


class Trouble(Exception):
    """An outside system did not keep to its protocol; the text says how."""


class _Last(NamedTuple):
    """The last run of a task: when it may run again, how often it has failed in a row, and why."""

    again_at: float
    failures: int
    trouble: str | None


class TaskPool:
    """The tasks of one provider in one term."""

    def __init__(self, clock: Clock, entropy: Entropy, at_once: float = AT_ONCE) -> None:
        self._clock, self._entropy, self._at_once = clock, entropy, at_once
        self._running: dict[str, asyncio.Task[None]] = {}
        self._last: dict[str, _Last] = {}

    @property
    def trouble(self) -> str | None:
        """The first trouble by task name, and the number of others."""
        troubled = sorted((name, last.trouble) for name, last in self._last.items() if last.trouble is not None)
        if not troubled:
            return None
        (name, trouble), more = troubled[0], len(troubled) - 1
        return f"{name}: {trouble}" + (f"; and {more} more are in trouble" if more else "")

    @property
    def running(self) -> Collection[str]:
        """The names of the tasks that have begun and are not collected yet."""
        return self._running.keys()

    def due(self, names: Iterable[str]) -> list[str]:
        """Those of these tasks that may begin now: first the new ones, then those that have waited longest."""
        now = self._clock.monotonic()
        due_at = {name: self._last[name].again_at if name in self._last else -math.inf for name in names}
        return sorted(
            (name for name, at in due_at.items() if at <= now and name not in self._running), key=due_at.__getitem__
        )

    def begin(self, name: str, job: Callable[[], Awaitable[float]]) -> None:
        """Start a task, unless it is running, is not due yet, or too many are running.

        ``job`` returns the seconds until it may be due again. It raises Trouble, Blocked or Unreachable if it
        failed.
        """
        if len(self._running) < self._at_once and self.due([name]):
            self._running[name] = asyncio.ensure_future(self._do(name, job))

    def forget(self, name: str) -> None:
        """Forget a task that no longer exists."""
        self._last.pop(name, None)

    def retain(self, names: Collection[str]) -> None:
        """Forget all tasks but these. A task that comes back later is due at once."""
        self._last = {name: last for name, last in self._last.items() if name in names}

    def collect(self) -> None:
        """Collect the finished tasks. Raises any unexpected exception from them."""
        for name in [name for name, task in self._running.items() if task.done()]:
            self._running.pop(name).result()

    def cancel(self) -> None:
        """Cancel all running tasks. Their outcome is unknown."""
        for task in self._running.values():
            task.cancel()

    async def _do(self, name: str, job: Callable[[], Awaitable[float]]) -> None:
        last = self._last.get(name)
        failures = 0 if last is None else last.failures
        try:
            pause, failures, trouble = await job(), 0, None
        except Blocked as error:  # nothing was sent, so trying again is cheap
            pause, trouble = PAUSE_MIN_SECONDS, str(error)
        except (Trouble, Unreachable) as error:
            pause, trouble = min(PAUSE_MAX_SECONDS, PAUSE_MIN_SECONDS * 2**failures), str(error)
            failures = min(failures + 1, DOUBLINGS_MAX)
        spread = 0.5 + 0.5 * self._entropy.random() if trouble else 1.0
        self._last[name] = _Last(self._clock.monotonic() + pause * spread, failures, trouble)
