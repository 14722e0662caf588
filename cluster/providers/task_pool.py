"""Runs a provider's requests to outside systems as tasks, a limited number at a time, each on its own schedule.

When a task fails, its error is recorded, and the pause before its next run doubles. A task that succeeds returns the
time until it is due again. A running task is never started a second time.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Awaitable, Callable, Collection, Iterable
from typing import NamedTuple

from cluster.network.outbound import OutboundBlocked, UnreachableError
from cluster.runtime.clock import Clock
from cluster.runtime.randomness import Entropy

CONCURRENCY_MAX = 16
PAUSE_MIN_SECONDS, PAUSE_MAX_SECONDS = 2.0, 30.0
DOUBLINGS_MAX = 8
"""Limits the exponent of the pause, which would become too large for a clock during a long outage."""


class ProviderTaskError(Exception):
    """Raised when an outside system breaks its protocol, or the cluster refuses a task's result."""


class _LastRun(NamedTuple):
    """The last run of a task: when it may run again, how often it has failed in a row, and why."""

    due_at: float
    failures: int
    error: str | None


class TaskPool:
    """Schedules and runs the named tasks of one provider during one term."""

    def __init__(self, clock: Clock, entropy: Entropy, concurrency: float = CONCURRENCY_MAX) -> None:
        self._clock, self._entropy, self._concurrency = clock, entropy, concurrency
        self._running: dict[str, asyncio.Task[None]] = {}
        self._last_runs: dict[str, _LastRun] = {}

    @property
    def problem(self) -> str | None:
        """The error of the first failing task by name, and the number of other failing tasks. None if none fails."""
        failing = sorted((name, last.error) for name, last in self._last_runs.items() if last.error is not None)
        if not failing:
            return None
        (name, error), more = failing[0], len(failing) - 1
        return f"{name}: {error}" + (f"; and {more} more are in trouble" if more else "")

    @property
    def running(self) -> Collection[str]:
        """The names of the tasks that have begun and are not collected yet."""
        return self._running.keys()

    def select_due(self, names: Iterable[str]) -> list[str]:
        """Return those of the named tasks that may start now: first the new ones, then those that have waited
        longest."""
        now = self._clock.monotonic()
        due_at = {name: self._last_runs[name].due_at if name in self._last_runs else -math.inf for name in names}
        return sorted(
            (name for name, at in due_at.items() if at <= now and name not in self._running), key=due_at.__getitem__
        )

    def start_if_due(self, name: str, job: Callable[[], Awaitable[float]]) -> None:
        """Start a task, unless it is running, is not due yet, or too many are running.

        ``job`` returns the seconds until it may be due again. If it fails, it raises ProviderTaskError, Blocked or
        Unreachable.
        """
        if len(self._running) < self._concurrency and self.select_due([name]):
            self._running[name] = asyncio.ensure_future(self._run_task(name, job))

    def forget(self, name: str) -> None:
        """Forget a task that no longer exists."""
        self._last_runs.pop(name, None)

    def retain(self, names: Collection[str]) -> None:
        """Forget all tasks except the named ones. A forgotten task that is added again is due at once."""
        self._last_runs = {name: last for name, last in self._last_runs.items() if name in names}

    def collect(self) -> None:
        """Remove the finished tasks from the pool, and raise any unexpected exception that one of them ended with."""
        for name in [name for name, task in self._running.items() if task.done()]:
            self._running.pop(name).result()

    def cancel(self) -> None:
        """Cancel all running tasks. Their outcome is unknown."""
        for task in self._running.values():
            task.cancel()

    async def _run_task(self, name: str, job: Callable[[], Awaitable[float]]) -> None:
        last = self._last_runs.get(name)
        failures = 0 if last is None else last.failures
        try:
            pause, failures, failure = await job(), 0, None
        except OutboundBlocked as error:  # nothing was sent, so trying again is cheap
            pause, failure = PAUSE_MIN_SECONDS, str(error)
        except (ProviderTaskError, UnreachableError) as error:
            pause, failure = min(PAUSE_MAX_SECONDS, PAUSE_MIN_SECONDS * 2**failures), str(error)
            failures = min(failures + 1, DOUBLINGS_MAX)
        jitter = 0.5 + 0.5 * self._entropy.random() if failure else 1.0
        self._last_runs[name] = _LastRun(self._clock.monotonic() + pause * jitter, failures, failure)
