"""Follows a run of `swoosh up`: tells the news, and keeps the log, the stored record and the live summary current.

A terminal that is gone or a disk that is full must not stop the agents, so failures to write are not raised.
"""

from __future__ import annotations

import asyncio
import dataclasses
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Protocol

from msgspec.structs import replace

from cluster.agents.home import Home
from cluster.agents.local import records
from cluster.agents.local.files import log_file
from cluster.agents.local.supervisor import LOG_BYTES_MAX
from cluster.agents.policy.notices import Notice
from cluster.agents.policy.reports.news import news
from cluster.agents.policy.reports.report import RunRecord, RunState
from cluster.agents.policy.views.source import LocalAgent
from cluster.agents.runner.status import Activity, AgentStatus
from cluster.runtime.clock import Clock, within
from cluster.runtime.together import until_one_ends
from swoosh.client import Board, ClientError, Unavailable
from swoosh.hlc import time_text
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
    """Keeps the record of one run. ``agents_started`` is set when the first agent reports what it does.

    Args:
        notices: asks the drivers for their notices.
    """

    def __init__(
        self,
        home: Home,
        board: Board,
        record: RunRecord,
        log: Log,
        clock: Clock,
        notices: Callable[[], Iterable[Notice]],
    ) -> None:
        self._board, self._log, self._clock, self._ask_drivers = board, log, clock, notices
        self._record, self._file = replace(record, started_ms=record.as_of_ms), records.RecordFile(home)
        self._agents: dict[str, AgentStatus] = {}
        self._recorded_agents: dict[str, LocalAgent] = {}
        self.agents_started = asyncio.Event()
        self._store()

    def observe(self, status: AgentStatus) -> None:
        """Note what an agent does. If the run ends while it is paused, the report still gives the reason."""
        self._agents[status.agent] = status
        self.agents_started.set()
        old = self._recorded_agents.get(status.agent)
        since_ms = old.since_ms if old and old.activity is status.activity else self._now_ms
        new = LocalAgent(
            status.agent, status.activity, since_ms, status.task, status.detail, status.reviews, status.cause
        )
        if new.is_halted:
            self._recorded_agents[new.name] = new
        elif not (old and old.is_halted and new.activity is Activity.STOPPED):
            self._recorded_agents[new.name] = dataclasses.replace(new, detail="")  # no write for each tool call

    def notices(self) -> tuple[Notice, ...]:
        """The notices that hold now, each with the time at which it was first seen."""
        since = {each.key: each.since_ms for each in self._record.notices}
        return tuple(
            replace(each, since_ms=each.since_ms or since.get(each.key, self._now_ms)) for each in self._ask_drivers()
        )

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
                    await self._read_board()

        await until_one_ends(listen(), read())

    async def refresh(self, display: Display) -> None:
        """Draw the summary and store the record every second, until this is cancelled."""
        while True:
            self._store()
            display.show(self._record, list(self._agents.values()), self._clock.monotonic())
            await self._clock.sleep(REFRESH_SECONDS)

    async def finish(self, state: RunState, error: str | None) -> RunRecord:
        """Record the end of the run, with the board as the agents have left it."""
        with suppress(ClientError, TimeoutError):
            await within(self._clock, records.ASK_SECONDS, self._read_board())
        self._record = replace(self._record, state=state, error=error)
        self._store()
        return self._record

    @property
    def _now_ms(self) -> int:
        return self._clock.wall_us() // 1000

    async def _read_board(self) -> None:
        snapshot = await self._board.snapshot()
        for line in news(self._record.board, snapshot.board, self._agents):
            self._log.say(line)
        self._record = records.updated(self._record, snapshot, self._now_ms)
        if snapshot.pools.keys() - self._record.names.keys():
            names = await self._board.names()
            self._record = replace(self._record, names={each: names.get(each, each) for each in snapshot.pools})

    def _store(self) -> None:
        agents, notices = tuple(self._recorded_agents.values()), self.notices()
        if (agents, notices) != (self._record.agents, self._record.notices):
            self._record = replace(self._record, agents=agents, notices=notices)
        with suppress(OSError):
            self._file.store(self._record)
