"""Runs a provider's requests to outside systems as tasks, a limited number at a time, each on its own schedule.

When a task fails, its error is recorded, and the pause before its next run doubles. A task that succeeds returns the
time until it is due again. A task is never started again while it is still running.
"""

import asyncio
import math
from collections.abc import Awaitable, Callable, Collection, Iterable
from typing import NamedTuple

from cluster.network.outbound import OutboundBlocked, UnreachableError
from cluster.runtime.backoff import double_pause
from cluster.runtime.clock import Clock
from cluster.runtime.randomness import Entropy

CONCURRENCY_MAX = 16
PAUSE_MIN_SECONDS = 2.0
PAUSE_MAX_SECONDS = 30.0


class ProviderTaskError(Exception):
    """Signals that an outside system has broken its protocol, or that the cluster has refused the result of a
    provider's task.
    """


class _LastRun(NamedTuple):
    """Records the last run of a provider's task: when it may run again, the pause for its last failure, and why."""

    due_at: float
    backoff: float
    error: str | None


class ProviderTaskPool:
    """Schedules and runs the named tasks of one provider during one term of the leader."""

    def __init__(self, clock: Clock, entropy: Entropy, concurrency: float = CONCURRENCY_MAX) -> None:
        self._clock = clock
        self._entropy = entropy
        self._concurrency = concurrency
        self._running: dict[str, asyncio.Task[None]] = {}
        self._last_runs: dict[str, _LastRun] = {}

    @property
    def problem(self) -> str | None:
        """Return the error of the alphabetically first failing task, with the number of other failing tasks.

        Return None if no task is failing.
        """
        failing = sorted((name, last.error) for name, last in self._last_runs.items() if last.error is not None)
        if not failing:
            return None
        name, error = failing[0]
        more = len(failing) - 1
        return f"{name}: {error}" + (f"; and {more} more have problems" if more else "")

    @property
    def running(self) -> Collection[str]:
        """Return the names of the tasks that have been started and that `remove_finished_tasks` has not removed yet."""
        return self._running.keys()

    def select_due_tasks(self, names: Iterable[str]) -> list[str]:
        """Return those of ``names`` whose tasks may start now.

        Tasks that have never run come first, followed by the tasks that have been due longest.
        """
        now = self._clock.monotonic()
        due_at = {name: self._last_runs[name].due_at if name in self._last_runs else -math.inf for name in names}
        return sorted(
            (name for name, at in due_at.items() if at <= now and name not in self._running), key=due_at.__getitem__
        )

    def start_if_due(self, name: str, job: Callable[[], Awaitable[float]]) -> None:
        """Start ``job`` as the task ``name``, unless that task is running or not due yet, or too many tasks are
        running.

        ``job`` returns the seconds until it may be due again. If it fails, it raises ``ProviderTaskError``,
        ``OutboundBlocked`` or ``UnreachableError``.
        """
        if len(self._running) < self._concurrency and self.select_due_tasks([name]):
            self._running[name] = asyncio.ensure_future(self._run_task(name, job))

    def forget(self, name: str) -> None:
        """Forget the schedule and the last error of the task ``name``, because that task no longer exists."""
        self._last_runs.pop(name, None)

    def forget_tasks_except(self, names: Collection[str]) -> None:
        """Forget the schedules of all tasks that are not in ``names``.

        A forgotten task that is added again is due at once.
        """
        self._last_runs = {name: last for name, last in self._last_runs.items() if name in names}

    def remove_finished_tasks(self) -> None:
        """Remove the finished tasks from the pool, and raise any unexpected exception that one of them ended with."""
        for name in [name for name, task in self._running.items() if task.done()]:
            self._running.pop(name).result()

    def cancel_running_tasks(self) -> None:
        """Cancel all running tasks. Their outcome is unknown."""
        for task in self._running.values():
            task.cancel()

    async def _run_task(self, name: str, job: Callable[[], Awaitable[float]]) -> None:
        last = self._last_runs.get(name)
        backoff = 0.0 if last is None else last.backoff
        try:
            pause = await job()
            backoff = 0.0
            failure = None
        except OutboundBlocked as error:  # nothing was sent, so trying again is cheap
            pause = PAUSE_MIN_SECONDS
            failure = str(error)
        except (ProviderTaskError, UnreachableError) as error:
            backoff = double_pause(backoff, PAUSE_MIN_SECONDS, PAUSE_MAX_SECONDS)
            pause = backoff
            failure = str(error)
        jitter = 0.5 + 0.5 * self._entropy.random() if failure else 1.0
        self._last_runs[name] = _LastRun(self._clock.monotonic() + pause * jitter, backoff, failure)
