"""Follows a run of `swoosh up`: tells the news, and keeps the log, the stored record and the live summary current.

A terminal that is gone or a disk that is full must not stop the agents, so failures to write are not raised.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Protocol

from msgspec.structs import replace

from cluster.agents.home import Home
from cluster.agents.local import records
from cluster.agents.local.files import log_file
from cluster.agents.local.nodes import LOG_BYTES_MAX
from cluster.agents.policy.report import RunRecord, RunState, news_beyond
from cluster.agents.runner.status import Activity, AgentStatus
from cluster.runtime.clock import Clock, within
from cluster.runtime.together import until_one_ends
from swoosh.client import Board, ClientError, Unavailable
from swoosh.client.tasks import Snapshot
from swoosh.hlc import time_text
from swoosh.state import AttemptCause
from swoosh.text import legible

REFRESH_SECONDS = 1.0


class Display(Protocol):
    """Where the user sees a run."""

    def say(self, text: str) -> None:
        """Print a message."""
        ...

    def show(self, record: RunRecord, agents: Sequence[AgentStatus], now: float) -> None:
        """Draw the live summary anew. ``now`` is a reading of the monotonic clock."""
        ...

    def started(self, log: Path) -> None:
        """The start has succeeded, and everything runs. With ``--detach``, the terminal is given back now."""
        ...


class Log:
    """Says things both on the display and in the log file."""

    def __init__(self, home: Home, display: Display, clock: Clock) -> None:
        self.path, self._display, self._clock = log_file(home), display, clock
        if self.path.exists() and self.path.stat().st_size > LOG_BYTES_MAX:
            self.path.replace(self.path.with_suffix(".log.1"))

    def say(self, text: str, *, shown: str | None = None) -> None:
        """Show a message, and log it. The display gets ``shown`` instead, which may contain a secret."""
        self.write(text)
        self._display.say(shown or text)

    def write(self, text: str) -> None:
        """Only log it."""
        with suppress(OSError), self.path.open("a", encoding="utf-8") as file:
            file.write(f"{time_text(self._clock.wall_us() // 1000)[:19]}Z {legible(text)}\n")


class Monitor:
    """Keeps the record of one run. ``agents_started`` is set when the first agent reports what it does."""

    def __init__(self, home: Home, board: Board, record: RunRecord, log: Log, clock: Clock) -> None:
        self._board, self._log, self._clock = board, log, clock
        self._record, self._file = record, records.RecordFile(home)
        self._agents: dict[str, AgentStatus] = {}
        self.agents_started = asyncio.Event()
        self._store()

    def observe(self, status: AgentStatus) -> None:
        """Note what an agent does. If the run ends while it is paused, the report still gives the reason."""
        self._agents[status.agent] = status
        self.agents_started.set()
        if status.activity is Activity.STOPPED and not status.detail:
            return
        halted = {agent: why for agent, why in self._record.halted.items() if agent != status.agent}
        is_on_board = status.cause in (AttemptCause.BUDGET, AttemptCause.PAUSE)  # the report names those itself
        if status.activity in (Activity.PAUSED, Activity.STOPPED) and not is_on_board:
            halted[status.agent] = f"{status.activity}: {status.detail}"
        if halted != self._record.halted:
            self._record = replace(self._record, halted=dict(sorted(halted.items())))

    async def follow_board(self) -> None:
        """Tell what happens on the board, until this is cancelled."""
        changed = asyncio.Event()

        async def listen() -> None:
            async for _ in self._board.changes("TASK_RENEWED", "CHECK_STARTED"):
                changed.set()

        async def read() -> None:
            while await changed.wait():  # one read serves all changes that have come meanwhile
                changed.clear()
                with suppress(Unavailable):  # the next change tells of this one, too
                    self._update(await self._board.snapshot())

        await until_one_ends(listen(), read())

    async def refresh(self, display: Display) -> None:
        """Draw the summary and store the record every second, until this is cancelled."""
        while True:
            display.show(self._record, list(self._agents.values()), self._clock.monotonic())
            self._store()
            await self._clock.sleep(REFRESH_SECONDS)

    async def finish(self, state: RunState, error: str | None, warnings: Sequence[str] = ()) -> RunRecord:
        """Record the end of the run, with the board as the agents have left it, and with further ``warnings``."""
        with suppress(ClientError, TimeoutError):
            self._update(await within(self._clock, records.ASK_SECONDS, self._board.snapshot()))
        self._record = replace(self._record, state=state, error=error, warnings=(*self._record.warnings, *warnings))
        self._store()
        return self._record

    def _update(self, snapshot: Snapshot) -> None:
        for line in news_beyond(self._agents, self._record.tasks, snapshot.board.tasks):
            self._log.say(line)
        self._record = records.updated(self._record, snapshot, self._clock.wall_us() // 1000)

    def _store(self) -> None:
        with suppress(OSError):
            self._file.store(self._record)
