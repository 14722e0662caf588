"""Runs the background work of the leader, which consists of its providers and its automatic proposals.

All of this work ends with the leader's term, so that only one node does it at a time.
"""

import asyncio
from collections.abc import Callable, Coroutine, Iterator, Mapping, Sequence
from typing import Any

import structlog

from cluster.node.automatic_proposals import AutomaticProposer
from cluster.providers.provider import LeaderTermContext, Provider
from cluster.runtime.clock import Clock
from swoosh.errors import CorruptDataError
from swoosh.machine import Applied

PROVIDER_RESTART_PAUSE_SECONDS = 5.0
"""A provider that has failed is started again after this many seconds."""

_log = structlog.get_logger(__name__)


class LeaderBackgroundWork:
    """Starts and stops the providers and the automatic proposals, which run only while this node is the leader.

    ``spawn`` runs a coroutine in the background. ``rejoining_stores`` returns the new stores that wait to be accepted
    as members. ``boots_default`` says whether the leader boots the project ``default`` without waiting for a caller.
    """

    def __init__(
        self,
        clock: Clock,
        spawn: Callable[[Coroutine[Any, Any, None]], asyncio.Task[None]],
        rejoining_stores: Callable[[], Mapping[str, str]],
        *,
        boots_default: bool,
    ) -> None:
        self._clock = clock
        self._spawn = spawn
        self._rejoining_stores = rejoining_stores
        self._boots_default = boots_default
        self._leadership: LeaderTermContext | None = None
        self.automatic: AutomaticProposer | None = None
        self.postpones_sweep: Callable[[], bool] = lambda: False
        """Says whether the node needs its time to become ready, which lasts only seconds."""
        self._tasks: list[asyncio.Task[None]] = []
        self._ending: list[asyncio.Task[None]] = []
        """Cancelled tasks that may not have ended yet."""

    def start(self, leadership: LeaderTermContext, providers: Sequence[Provider]) -> None:
        """Start the leader's providers and automatic proposals for a new term.

        If they are already running, restart them with the given ``providers`` and ``leadership``.
        """
        self.stop()
        self._leadership = leadership
        automatic = self.automatic = AutomaticProposer(
            leadership,
            boots_default=self._boots_default,
            rejoining_stores=self._rejoining_stores,
            postpones_sweep=self.postpones_sweep,
        )
        leadership.on_applied.append(automatic.on_applied)
        jobs = [automatic.run(), *(self._run_provider(provider, leadership) for provider in providers)]
        self._tasks = [self._spawn(job) for job in jobs]

    def stop(self) -> None:
        """Cancel the providers and the automatic proposals, as at the end of a term."""
        self._ending = [task for task in (*self._ending, *self._tasks) if not task.done()]
        for task in self._tasks:
            task.cancel()
        self._tasks = []
        self._leadership = None
        self.automatic = None

    @property
    def is_running(self) -> bool:
        """Return whether the leader's providers and automatic proposals have been started and not stopped since."""
        return self._leadership is not None

    def iter_applied_entry_callbacks(self) -> Iterator[Callable[[Applied], None]]:
        """Yield the callbacks of the current term that must be called with each applied entry."""
        yield from () if self._leadership is None else self._leadership.on_applied

    async def _run_provider(self, provider: Provider, leadership: LeaderTermContext) -> None:
        """Run ``provider``, and restart it if it fails. A failure affects only the provider, never the node.

        First wait for the cancelled tasks of an earlier start to end, since such a task may still be running the same
        provider.
        """
        if self._ending:
            await asyncio.wait(self._ending)
        while True:
            try:
                await provider.run(leadership)
            except CorruptDataError:
                raise
            except Exception as error:
                provider.problem = f"{type(error).__name__}: {error}"[:300]
                _log.exception("a provider failed; it is started again", provider=provider.name)
            await self._clock.sleep(PROVIDER_RESTART_PAUSE_SECONDS)
