"""Saves the state of a busy project every few hundred steps, so that the replay for an earlier state is short.

The node does this, and not the check of snapshots, because the node has each state anyway. The check replays only its
share of the log, and only thousands of entries later. A state is immutable, so a thread can write it while further
entries are applied. A state that is not saved costs only time (cluster/integrity/earlier_state.py).
"""

import asyncio
from collections.abc import Callable
from functools import partial

import structlog

from cluster.runtime.threads import Computer
from cluster.storage.history import History
from swoosh import state
from swoosh.machine import Applied, Machine
from swoosh.proposal import CLUSTER

STEPS_BETWEEN_STATES = 512
ROWS_PER_STEP_MAX = 4
"""A large state is saved so rarely that at most this many rows and facts are written for each step."""
WAITING_STATES_MAX = 512
"""While this many states wait for the disk, no further ones are saved, because they would fill the memory."""

_log = structlog.get_logger(__name__)


class ProjectStateSaver:
    """Writes states of busy projects into the history."""

    def __init__(self, history: History, machine: Machine, compute: Computer, is_disk_low: Callable[[], bool]) -> None:
        self._history = history
        self._machine = machine
        self._compute = compute
        self._is_disk_low = is_disk_low
        self._writes = asyncio.Queue[Callable[[], None]](WAITING_STATES_MAX)

    def on_applied(self, applied: Applied) -> None:
        """Keep the state of each project for which the applied entry has made one due."""
        for record, _ in applied.records:
            if record.seq % STEPS_BETWEEN_STATES == 0 and not self._writes.full() and not self._is_disk_low():
                self._keep_if_due(record.project, record.seq)

    def _keep_if_due(self, project_id: str, seq: int) -> None:
        machine = self._machine
        project = machine.project(project_id)
        cluster = machine.project(CLUSTER)
        assert project is not None and cluster is not None
        facts = machine.registry.facts.entries
        rows = len(facts) + state.count_collection_rows(project) + state.count_collection_rows(cluster)
        steps = STEPS_BETWEEN_STATES
        while steps * ROWS_PER_STEP_MAX < rows:
            steps *= 2
        if seq % steps == 0:
            save = self._history.save_project_state
            self._writes.put_nowait(partial(save, machine.position, project, cluster, facts.values()))

    async def run(self) -> None:
        """Write the states that are due, until cancelled."""
        while True:
            await self.write_next_state()

    async def write_next_state(self) -> None:
        """Wait until a state is due, and write it."""
        write = await self._writes.get()
        try:
            await self._compute(write)
        except OSError as error:
            _log.warning("a project's state is not saved, so its earlier states take longer", reason=str(error))
