"""Defines how background work gets its turn to write to the store.

Nothing else may write while the journal is being synced, and a busy node begins each sync as soon as the previous one
has ended. So background work must never wait for a quiet moment. It passes a short job to `Raft.run_between_syncs`.
"""

import asyncio
from collections.abc import Callable

JobRunner = Callable[[Callable[[], None]], None]
"""Runs a job on the event loop: at once, or when the sync under way has ended. Jobs run in the order of the calls."""


def run_at_once(job: Callable[[], None]) -> None:
    """Run a job for a store that has no journal."""
    job()


async def await_job[T](run: JobRunner, job: Callable[[], T]) -> T:
    """Have ``job`` run, and return its result. The job does not run if the caller is cancelled first."""
    result: asyncio.Future[T] = asyncio.get_running_loop().create_future()

    def run_unless_cancelled() -> None:
        if not result.cancelled():
            result.set_result(job())

    run(run_unless_cancelled)
    return await result
