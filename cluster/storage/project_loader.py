"""Loads projects into the state machine's cache in slices, so that a large project does not stall the node.

``Machine.project`` loads a project too, but in one piece. So a node first loads it here, before it serves a read,
queues a proposal or applies an entry. Nothing but the node's responsiveness may depend on that.
"""

import asyncio
from collections.abc import Callable, Coroutine, Iterable, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack
from itertools import islice
from typing import Any, NamedTuple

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
PROPOSAL_RETURN_SECONDS = 0.25
"""A project that is loaded ahead of its proposals is pinned for this long, so that a full cache does not drop it."""


class _RunningLoad(NamedTuple):
    steps: Iterator[None]
    result: asyncio.Future[Project | None]
    queued_for: list[asyncio.Semaphore]


class ProjectLoader:
    """Loads each project once, however many callers wait for it, and finishes even if they all leave.

    Readers, proposals and committed entries each have their own slots, so that none waits for the loads of the others.
    """

    def __init__(
        self,
        machine: Machine,
        clock: Clock,
        spawn: Callable[[Coroutine[Any, Any, None]], asyncio.Task[None]] = asyncio.create_task,
        rows_per_slice: int = ROWS_PER_SLICE,
    ) -> None:
        self._machine = machine
        self._clock = clock
        self._spawn = spawn
        self._rows_per_slice = rows_per_slice
        self._loads: dict[str, _RunningLoad] = {}
        self._read_slots, self._proposal_slots, self._entry_slots = (
            asyncio.Semaphore(CONCURRENT_LOADS_MAX) for _ in range(3)
        )
        self._entry_pins: ExitStack | None = None

    async def load(self, project_id: str) -> Project | None:
        """Return a project's committed state as it is when this returns, or None if the project does not exist."""
        if self._machine.needs_loading(project_id):
            await self._load_all([project_id], self._read_slots)
        return self._machine.project(project_id)

    async def load_until(self, project_ids: Sequence[str], deadline: float) -> bool:
        """Load projects for proposals, and return whether that was done by ``deadline``, in monotonic seconds."""
        loading = self._spawn(self._load_all(project_ids, self._proposal_slots))
        return await wait_for_future_or_deadline(self._clock, deadline, loading)

    def start_loading_for_proposals(self, items: Iterable[Item]) -> str | None:
        """Start to load the first project that ``items`` lack, and return a project for which they would still wait.

        Return None if there is none. One small project is loaded at once.
        """
        unloaded = iter(dict.fromkeys(self.find_unloaded(items)))
        if (first := next(unloaded, None)) is None:
            return None
        if self._start_or_join_load(first, self._proposal_slots) is None:
            return next(unloaded, None)
        pins = ExitStack()
        pins.enter_context(self._machine.cache.pin([first]))
        self._clock.call_later(PROPOSAL_RETURN_SECONDS, pins.close)
        return first

    def find_unloaded(self, items: Iterable[Item | Note]) -> list[str]:
        """Return the ids of the projects that must be loaded before ``items`` can be evaluated."""
        return list(filter(self._machine.needs_loading, _iter_project_ids(items)))

    def pin(self, items: Iterable[Item | Note]) -> AbstractContextManager[None]:
        """Keep the projects of ``items`` in memory during a block, so that loading one does not displace another."""
        return self._machine.cache.pin(list(_iter_project_ids(items)))

    def start_loading_for_entry(self, payload: bytes) -> asyncio.Task[None] | None:
        """Start to load an entry's projects, which stay until ``release_entry``. Return None if none is missing."""
        try:
            items = decode_entry(payload).items
        except CorruptDataError:
            return None  # the state machine refuses it
        if not (unloaded := self.find_unloaded(items)):
            return None
        self._entry_pins = self._entry_pins or ExitStack()
        self._entry_pins.enter_context(self.pin(items))
        return self._spawn(self._load_all(unloaded, self._entry_slots))

    def release_entry(self) -> None:
        """Let the projects of the entry that was just applied leave memory again."""
        if self._entry_pins is not None:
            self._entry_pins.close()
            self._entry_pins = None

    async def _load_all(self, project_ids: Sequence[str], slots: asyncio.Semaphore) -> None:
        for number, project_id in enumerate(dict.fromkeys(project_ids)):
            if number:
                await self._clock.sleep(0)
            if (load := self._start_or_join_load(project_id, slots)) is None:
                continue
            self._machine.add_loaded_project(await asyncio.shield(load.result))  # another load may have displaced it

    def _start_or_join_load(self, project_id: str, slots: asyncio.Semaphore) -> _RunningLoad | None:
        """Let a project's load go on in one of ``slots``. Return None if it is finished already."""
        load = self._loads.get(project_id) or self._start_load(project_id)
        if load is not None and slots not in load.queued_for:
            load.queued_for.append(slots)
            _ = self._spawn(self._finish_load(project_id, load, slots))
        return load

    def _start_load(self, project_id: str) -> _RunningLoad | None:
        """Begin to load a project. Return None if one slice was enough, so that it need not wait its turn."""
        steps = self._machine.load_project_in_steps(project_id)
        if not self._run_slice(steps):
            return None
        if len(self._loads) >= CONCURRENT_LOADS_MAX:
            steps = self._machine.load_project_in_steps(project_id)  # a waiting load must hold no rows
        load = self._loads[project_id] = _RunningLoad(steps, asyncio.get_running_loop().create_future(), [])
        return load

    async def _finish_load(self, project_id: str, load: _RunningLoad, slots: asyncio.Semaphore) -> None:
        try:
            async with slots:
                while self._run_slice(load.steps):
                    await self._clock.sleep(0)
        finally:
            if not load.result.done():
                del self._loads[project_id]
                load.result.set_result(self._machine.cache.peek(project_id))

    def _run_slice(self, steps: Iterator[None]) -> bool:
        """Take some of the steps, and return whether more may follow."""
        return sum(1 for _ in islice(steps, self._rows_per_slice)) == self._rows_per_slice


def _iter_project_ids(items: Iterable[Item | Note]) -> Iterator[str]:
    for item in items:
        if isinstance(item, ProposalItem):
            try:
                yield parse_proposal(item.sent, item.trusted).project
            except Malformed:
                continue  # the state machine refuses it
        elif isinstance(item, SignedBatchItem):
            yield from _iter_project_ids(item.proposals)
