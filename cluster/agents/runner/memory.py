"""Measures the memory of this process's attempts and reviews. ``policy/attempts/memory.py`` says if another fits.

An attempt includes every command that runs for it: the setup, the agent with its children, and the checks.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import Collection, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

import msgspec

from cluster.agents import process
from cluster.agents.policy.attempts import memory as policy
from cluster.runtime import system
from cluster.runtime.clock import Clock
from swoosh.state import AttemptRole
from swoosh.text import parse_json

SAMPLE_SECONDS, SAMPLE_SECONDS_WITH_LIMIT = 1.0, 0.2
_Peaks = dict[str, dict[AttemptRole, list[int]]]


@dataclass(eq=False, slots=True)
class Measurement:
    """One attempt of the ``program``. ``commands`` are the process ids of those that run for it now."""

    program: str
    role: AttemptRole
    commands: set[int]
    used: int = 0
    peak: int = 0
    is_typical: bool = False
    """It has done a whole task or review, so later ones can be expected to take as much."""


class Memory:
    """The memory of all agents of a process, which together may take up to ``limit`` bytes.

    The peaks of the programs that are ``coding_agents`` are kept in ``file`` for later runs. Those of other programs
    are not, because a name such as ``sh`` may stand for something else next time.
    """

    def __init__(self, limit: int | None, coding_agents: Collection[str], file: Path) -> None:
        self._limit, self._coding_agents, self._file = limit, coding_agents, file
        self._peaks = {name: peaks for name, peaks in self._stored().items() if name in coding_agents}
        self._running: list[Measurement] = []
        self._has_begun = asyncio.Event()

    def why_no_room(self, program: str, role: AttemptRole) -> str | None:
        """Why one more attempt of this program must wait. None if it fits."""
        kinds = {(program, role), *((each.program, each.role) for each in self._running)}
        expected = {kind: self._expected(*kind) for kind in kinds}
        shares = [policy.Share(each.used, expected[each.program, each.role]) for each in self._running]
        return policy.why_no_room(expected[program, role], shares, system.available_memory(), self._limit)

    @property
    def is_exhausted(self) -> bool:
        """Whether the machine has so little left that a program may have failed for that reason."""
        return system.available_memory() < policy.RESERVE

    @contextmanager
    def measuring(self, program: str, role: AttemptRole) -> Iterator[Measurement]:
        """Count the commands that the block runs as one attempt."""
        with process.track_commands() as commands:
            self._running.append(attempt := Measurement(program, role, commands))
            self._has_begun.set()
            try:
                yield attempt
            finally:
                self._running.remove(attempt)
                if attempt.peak > (0 if attempt.is_typical else self._expected(program, role)):
                    self._remember(attempt)

    async def watch(self, clock: Clock) -> None:
        """Measure the running attempts, until this is cancelled."""
        while await self._has_begun.wait():
            while self._running:
                await clock.sleep(SAMPLE_SECONDS if self._limit is None else SAMPLE_SECONDS_WITH_LIMIT)
                self.sample()
            self._has_begun.clear()

    def sample(self) -> None:
        """Measure the running attempts once."""
        trees = system.memory_of_trees({pid for attempt in self._running for pid in attempt.commands})
        for attempt in self._running:
            attempt.used = sum(trees[pid].now for pid in attempt.commands)
            attempt.peak = max(attempt.peak, sum(trees[pid].peak for pid in attempt.commands))

    def _expected(self, program: str, role: AttemptRole) -> int:
        """Until a review is measured, it counts like an attempt at a task."""
        peaks = self._peaks.get(program, {})
        running = (each.peak for each in self._running if (each.program, each.role) == (program, role))
        assumed = policy.ASSUMED if program in self._coding_agents or self._limit else 0
        return policy.expected(peaks.get(role) or peaks.get(AttemptRole.WORK, []), running, assumed)

    def _remember(self, attempt: Measurement) -> None:
        peaks = self._peaks.setdefault(attempt.program, {})
        peaks[attempt.role] = [*peaks.get(attempt.role, []), attempt.peak][-policy.PEAKS_KEPT :]
        if attempt.program in self._coding_agents:
            stored = self._stored()
            stored.setdefault(attempt.program, {})[attempt.role] = peaks[attempt.role]
            with suppress(OSError):
                self._file.write_text(json.dumps(stored))

    def _stored(self) -> _Peaks:
        """If the file is missing or damaged, the peaks are measured again."""
        try:
            return msgspec.convert(parse_json(self._file.read_text()), _Peaks)
        except (OSError, ValueError):
            return {}
