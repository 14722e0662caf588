"""Runs the background tasks of a node. An exception in any task ends the process, so that no task fails unnoticed."""

import asyncio
from collections.abc import Coroutine
from typing import Any

from cluster.runtime import exits


class BackgroundTasks:
    """Keeps track of a node's background tasks, which run until they end or the node stops."""

    def __init__(self) -> None:
        self._tasks: dict[asyncio.Task[None], None] = {}
        """This is not a set, because the simulation needs the tasks to be cancelled in the same order in every run."""

    def spawn_task(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        """Run a coroutine as a background task. If it raises an exception, the process ends."""
        task = asyncio.get_running_loop().create_task(work)
        self._tasks[task] = None
        task.add_done_callback(self._on_task_done)
        return task

    def cancel_all(self) -> None:
        """Cancel all tasks."""
        for task in self._tasks:
            task.cancel()

    def _on_task_done(self, task: asyncio.Task[None]) -> None:
        self._tasks.pop(task, None)
        if not task.cancelled() and (error := task.exception()) is not None:
            exits.exit_on_unhandled_error("a background task of the node raised an unexpected exception", error)
