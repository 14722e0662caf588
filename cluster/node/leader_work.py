"""``LeaderWork``: what a node does while it leads, besides answering callers.

Its providers ask outside systems, and the transitions that follow from facts are proposed. Everything ends with the
term, so that only one node does it.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine, Iterator, Mapping, Sequence
from typing import Any

import structlog

from cluster.node.automatic_proposals import AutomaticProposals
from cluster.providers.provider import Leadership, Provider
from cluster.runtime.clock import Clock
from swoosh.errors import Corrupt
from swoosh.machine import Applied

PROVIDER_PAUSE_SECONDS = 5.0
"""Until a provider that failed is started again."""

_log = structlog.get_logger(__name__)


class LeaderWork:
    """The work of one node.

    Args:
        spawn: runs a coroutine in the background.
        waiting: returns the stores that wait to be accepted as members.
        boots_default: whether the default project is booted without a caller.
    """

    def __init__(
        self,
        clock: Clock,
        spawn: Callable[[Coroutine[Any, Any, None]], asyncio.Task[None]],
        waiting: Callable[[], Mapping[str, str]],
        *,
        boots_default: bool,
    ) -> None:
        self._clock, self._spawn, self._waiting = clock, spawn, waiting
        self._boots_default = boots_default
        self._leadership: Leadership | None = None
        self._tasks: list[asyncio.Task[None]] = []
        self._ending: list[asyncio.Task[None]] = []
        """Cancelled tasks that may not have ended yet."""

    def begin(self, leadership: Leadership, providers: Sequence[Provider]) -> None:
        """Start the work of a new term, or start it anew with other providers or another key."""
        self.end()
        self._leadership = leadership
        automatic = AutomaticProposals(leadership, boots_default=self._boots_default, waiting=self._waiting)
        leadership.on_applied.append(automatic.on_applied)
        jobs = [automatic.run(), *(self._provide(provider, leadership) for provider in providers)]
        self._tasks = [self._spawn(job) for job in jobs]

    def end(self) -> None:
        """Stop everything: the term is over."""
        self._ending = [task for task in (*self._ending, *self._tasks) if not task.done()]
        for task in self._tasks:
            task.cancel()
        self._tasks, self._leadership = [], None

    @property
    def is_running(self) -> bool:
        """Whether the work has begun and not ended."""
        return self._leadership is not None

    def listeners(self) -> Iterator[Callable[[Applied], None]]:
        """Those that want to know of each applied entry now."""
        yield from () if self._leadership is None else self._leadership.on_applied

    async def _provide(self, provider: Provider, leadership: Leadership) -> None:
        """Run a provider again and again. A failure of an outside system affects its provider only, never the node.

        Earlier tasks end first, since one of them may still run the same provider.
        """
        if self._ending:
            await asyncio.wait(self._ending)
        while True:
            try:
                await provider.run(leadership)
            except Corrupt:
                raise
            except Exception as error:
                provider.problem = f"{type(error).__name__}: {error}"[:300]
                _log.exception("a provider failed; it is started again", provider=provider.name)
            await self._clock.sleep(PROVIDER_PAUSE_SECONDS)
