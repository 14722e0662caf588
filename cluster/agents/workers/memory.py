"""Measures the memory use of this process's attempts and reviews.

``policy/attempts/memory.py`` decides whether another attempt fits.

An attempt's memory includes every command that runs for it: the setup, the agent with its children, and the checks.
"""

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

SAMPLE_SECONDS = 1.0
SAMPLE_SECONDS_WITH_LIMIT = 0.2
_PeaksByProgramAndRole = dict[str, dict[AttemptRole, list[int]]]


@dataclass(eq=False, slots=True)
class AttemptMemoryUsage:
    """Tracks the memory use of one attempt of the ``program``.

    ``commands`` are the process ids of the commands now running for it.
    """

    program: str
    role: AttemptRole
    commands: set[int]
    used: int = 0
    peak: int = 0
    is_typical: bool = False
    """Is true if the attempt completed a whole task or review.

    Later attempts can then be expected to use as much memory.
    """


class MemoryTracker:
    """Tracks the memory use of all agents of a process, which together may use up to ``limit`` bytes.

    The peak memory of each program in ``coding_agents`` is stored in ``file`` for later runs. The peaks of other
    programs are not stored, because a name such as ``sh`` may stand for something else next time.
    """

    def __init__(self, limit: int | None, coding_agents: Collection[str], file: Path) -> None:
        self._limit = limit
        self._coding_agents = coding_agents
        self._file = file
        self._peaks = {name: peaks for name, peaks in self._load_stored_peaks().items() if name in coding_agents}
        self._running: list[AttemptMemoryUsage] = []
        self._has_begun = asyncio.Event()

    def explain_memory_shortage(self, program: str, role: AttemptRole) -> str | None:
        """Return why another attempt of this program must wait for memory, or None if it fits."""
        kinds = {(program, role), *((each.program, each.role) for each in self._running)}
        expected = {kind: self._estimate_peak_bytes(*kind) for kind in kinds}
        shares = [policy.UsedAndExpectedMemory(each.used, expected[each.program, each.role]) for each in self._running]
        return policy.explain_memory_shortage(
            expected[program, role], shares, system.measure_available_memory(), self._limit
        )

    @property
    def is_machine_low_on_memory(self) -> bool:
        """Return whether the machine has so little free memory that a program may have failed for that reason."""
        return system.measure_available_memory() < policy.RESERVED_MEMORY_BYTES

    @contextmanager
    def track_attempt_memory(self, program: str, role: AttemptRole) -> Iterator[AttemptMemoryUsage]:
        """Track the memory of all commands that run inside the ``with`` block as one attempt of ``program``."""
        with process.track_command_pids() as commands:
            self._running.append(attempt := AttemptMemoryUsage(program, role, commands))
            self._has_begun.set()
            try:
                yield attempt
            finally:
                self._running.remove(attempt)
                if attempt.peak > (0 if attempt.is_typical else self._estimate_peak_bytes(program, role)):
                    self._record_peak(attempt)

    async def sample_memory_periodically(self, clock: Clock) -> None:
        """Measure the memory of the running attempts at regular intervals, until this coroutine is cancelled."""
        while await self._has_begun.wait():
            while self._running:
                await clock.sleep(SAMPLE_SECONDS if self._limit is None else SAMPLE_SECONDS_WITH_LIMIT)
                self.sample_memory_once()
            self._has_begun.clear()

    def sample_memory_once(self) -> None:
        """Measure the current memory use of the running attempts once, and update their peaks."""
        trees = system.measure_process_tree_memory({pid for attempt in self._running for pid in attempt.commands})
        for attempt in self._running:
            attempt.used = sum(trees[pid].now for pid in attempt.commands)
            attempt.peak = max(attempt.peak, sum(trees[pid].peak for pid in attempt.commands))

    def _estimate_peak_bytes(self, program: str, role: AttemptRole) -> int:
        """Estimate the peak memory of an attempt or review by ``program``, in bytes.

        Until a review has been measured, assume that a review needs as much memory as an attempt at a task.
        """
        peaks = self._peaks.get(program, {})
        running = (each.peak for each in self._running if (each.program, each.role) == (program, role))
        assumed = policy.DEFAULT_ATTEMPT_BYTES if program in self._coding_agents or self._limit else 0
        return policy.estimate_attempt_memory(peaks.get(role) or peaks.get(AttemptRole.WORK, []), running, assumed)

    def _record_peak(self, attempt: AttemptMemoryUsage) -> None:
        peaks = self._peaks.setdefault(attempt.program, {})
        peaks[attempt.role] = [*peaks.get(attempt.role, []), attempt.peak][-policy.MEMORY_PEAKS_KEPT :]
        if attempt.program in self._coding_agents:
            stored = self._load_stored_peaks()
            stored.setdefault(attempt.program, {})[attempt.role] = peaks[attempt.role]
            with suppress(OSError):
                self._file.write_text(json.dumps(stored))

    def _load_stored_peaks(self) -> _PeaksByProgramAndRole:
        """Load the memory peaks that earlier runs have stored.

        Return an empty mapping if the file is missing or damaged, so that the peaks are measured again.
        """
        try:
            return msgspec.convert(parse_json(self._file.read_text()), _PeaksByProgramAndRole)
        except OSError, ValueError:
            return {}
