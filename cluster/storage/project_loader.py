"""Loads projects into the state machine's cache in slices, so that a large project does not stall the node.

``Machine.project`` loads a project too, but in one piece. So a node first loads it here, before it serves a read,
queues a proposal or applies an entry. Nothing but the node's responsiveness may depend on that.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine, Iterable, Iterator, Sequence
from itertools import islice
from typing import Any

from cluster.runtime.clock import Clock, wait_for_future_or_deadline
from swoosh.entry import Item, Note, ProposalItem, SignedBatchItem, decode_entry
from swoosh.errors import CorruptDataError, Malformed
from swoosh.machine import Machine
from swoosh.proposal import parse_proposal
from swoosh.state import Project

ROWS_PER_SLICE = 64
"""Loading this many rows takes a millisecond or two."""
CONCURRENT_LOADS_MAX = 4
"""Further loads wait, since each takes memory beyond the cache's limit, and a slice in each turn of the event loop."""


class ProjectLoader:
    """Loads each project once, however many callers wait for it, and finishes even if they all leave."""

    def __init__(
        self,
        machine: Machine,
        clock: Clock,
        spawn: Callable[[Coroutine[Any, Any, None]], asyncio.Task[None]] = asyncio.create_task,
        rows_per_slice: int = ROWS_PER_SLICE,
    ) -> None:
        self._machine, self._clock, self._spawn, self._rows_per_slice = machine, clock, spawn, rows_per_slice
        self._loads: dict[str, asyncio.Future[Project | None]] = {}
        self._slots = asyncio.Semaphore(CONCURRENT_LOADS_MAX)

    async def load(self, project_id: str) -> Project | None:
        """Return a project's committed state as it is when this returns, or None if the project does not exist."""
        if self._machine.needs_loading(project_id) and (loading := self._start_load(project_id)) is not None:
            self._machine.add_loaded_project(await asyncio.shield(loading))  # another load may have displaced it
        return self._machine.project(project_id)

    async def load_until(self, project_ids: Sequence[str], deadline: float) -> bool:
        """Load projects, and return whether that was done by ``deadline``, in monotonic seconds."""
        return await wait_for_future_or_deadline(self._clock, deadline, self._spawn(self._load_all(project_ids)))

    def find_unloaded(self, items: Iterable[Item | Note]) -> list[str]:
        """Return the ids of the projects that must be loaded before ``items`` can be evaluated."""
        unloaded = []
        for item in items:
            if isinstance(item, ProposalItem):
                try:
                    project_id = parse_proposal(item.sent, item.trusted).project
                except Malformed:
                    continue  # the state machine refuses it
                if self._machine.needs_loading(project_id):
                    unloaded.append(project_id)
            elif isinstance(item, SignedBatchItem):
                unloaded += self.find_unloaded(item.proposals)
        return unloaded

    def start_loading_for_entry(self, payload: bytes) -> asyncio.Task[None] | None:
        """Start to load the projects that a log entry needs. Return None if it needs none."""
        try:
            unloaded = self.find_unloaded(decode_entry(payload).items)
        except CorruptDataError:
            return None  # the state machine refuses it
        return self._spawn(self._load_all(unloaded)) if unloaded else None

    async def _load_all(self, project_ids: Sequence[str]) -> None:
        for number, project_id in enumerate(dict.fromkeys(project_ids)):
            if number:
                await self._clock.sleep(0)
            await self.load(project_id)

    def _start_load(self, project_id: str) -> asyncio.Future[Project | None] | None:
        """Return the project's running load. Return None if one slice was enough, so that it need not wait its turn."""
        if project_id not in self._loads:
            steps = self._machine.load_project_in_steps(project_id)
            if not self._run_slice(steps):
                return None
            if len(self._loads) >= CONCURRENT_LOADS_MAX:
                steps = self._machine.load_project_in_steps(project_id)  # a waiting load must hold no rows
            self._loads[project_id] = asyncio.get_running_loop().create_future()
            _ = self._spawn(self._finish_load(project_id, steps))
        return self._loads[project_id]

    async def _finish_load(self, project_id: str, steps: Iterator[None]) -> None:
        try:
            async with self._slots:
                while self._run_slice(steps):
                    await self._clock.sleep(0)
        finally:
            self._loads.pop(project_id).set_result(self._machine.cache.peek(project_id))

    def _run_slice(self, steps: Iterator[None]) -> bool:
        """Take some of the steps, and return whether more may follow."""
        return sum(1 for _ in islice(steps, self._rows_per_slice)) == self._rows_per_slice
