"""Lets requests wait until a list of tasks is no longer empty.

One watcher serves all requests of a node, and does nothing while no project changes. It wakes as many requests as there
are tasks, oldest first, so that a single task does not make hundreds of workers read and claim it. While the tasks
stay, it wakes twice as many in each round, since the first workers may not want them.
"""

import asyncio
from itertools import islice

from cluster.node.task_index import TaskFilter, TaskStatusIndex
from cluster.runtime.clock import Clock, wait_for_future_or_deadline
from swoosh.machine import Applied

ROUND_SECONDS = 0.025


class TaskWaits:
    """Holds the requests that wait for a task. Register ``on_applied`` after that of the index."""

    def __init__(self, index: TaskStatusIndex, clock: Clock) -> None:
        self._index = index
        self._clock = clock
        self._waiting: dict[TaskFilter, dict[asyncio.Future[bool], None]] = {}
        """For each filter, the futures of its requests as an ordered set."""
        self._watcher: asyncio.Task[None] | None = None
        self._has_news = False

    async def wait_for_task(self, wanted: TaskFilter, deadline: float) -> bool:
        """Wait until a task matches. Return False at the monotonic ``deadline``, or after ``end_all``."""
        woken: asyncio.Future[bool] = asyncio.get_running_loop().create_future()
        self._waiting.setdefault(wanted, {})[woken] = None
        self._start_watcher()  # a task may have come while the caller read the list
        try:
            return await wait_for_future_or_deadline(self._clock, deadline, woken) and woken.result()
        finally:
            self._remove(wanted, woken)

    def on_applied(self, applied: Applied) -> None:
        """Look at the lists again if a project has changed."""
        if applied.records and self._waiting:
            self._start_watcher()

    def end_all(self) -> None:
        """End all waits, because this node no longer learns of new tasks."""
        for wanted in list(self._waiting):
            self._wake(wanted, len(self._waiting[wanted]), has_task=False)

    def _start_watcher(self) -> None:
        self._has_news = True
        if self._watcher is None or self._watcher.done():
            self._watcher = asyncio.ensure_future(self._watch())

    async def _watch(self) -> None:
        woken: dict[TaskFilter, int] = {}
        while self._waiting and (self._has_news or woken):
            self._has_news = False
            await self._index.reindex_changed_projects()
            counts = {wanted: count for wanted in self._waiting if (count := self._index.count_tasks(wanted))}
            woken = {wanted: max(count, 2 * woken.get(wanted, 0)) for wanted, count in counts.items()}
            for wanted, count in woken.items():
                self._wake(wanted, count, has_task=True)
            if self._waiting:
                await self._clock.sleep(ROUND_SECONDS)

    def _wake(self, wanted: TaskFilter, count: int, *, has_task: bool) -> None:
        for future in list(islice(self._waiting[wanted], min(count, len(self._waiting[wanted])))):
            future.set_result(has_task)
            self._remove(wanted, future)

    def _remove(self, wanted: TaskFilter, future: asyncio.Future[bool]) -> None:
        waiting = self._waiting.get(wanted, {})
        waiting.pop(future, None)
        if not waiting:
            self._waiting.pop(wanted, None)
