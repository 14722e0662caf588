"""Monitors a run of `swoosh up`: it reports changes, and keeps the log, the stored record and the live summary current.

A closed terminal or a full disk must not stop the agents, so write errors are not raised.
"""

import asyncio
import dataclasses
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Protocol

from msgspec.structs import replace

from cluster.agents.local import records
from cluster.agents.policy.notices import StoredNotice
from cluster.agents.policy.reports.news import describe_board_changes
from cluster.agents.policy.reports.report import RunRecord, RunState
from cluster.agents.policy.views.source import LocalAgent
from cluster.agents.workers.status import AgentActivity, AgentStatus
from cluster.local_cluster.files import get_up_log_path
from cluster.local_cluster.home import RepositoryHome
from cluster.local_cluster.supervisor import LOG_BYTES_MAX
from cluster.runtime.clock import Clock, run_with_timeout
from cluster.runtime.together import run_until_first_ends
from swoosh.client import Board, ClientError, Unavailable
from swoosh.hlc import format_timestamp
from swoosh.status.problems import Problem
from swoosh.text import replace_unprintable

REFRESH_INTERVAL_SECONDS = 1.0


class RunDisplay(Protocol):
    """Shows the messages and the live summary of a run to the user."""

    def say(self, text: str) -> None:
        """Print a message."""
        ...

    def show(self, record: RunRecord, agents: Sequence[AgentStatus], now: float) -> None:
        """Redraw the live summary. ``now`` is a reading of the monotonic clock."""
        ...

    def started(self, log: Path) -> None:
        """Signal that the start has succeeded and everything is running. With ``--detach``, release the terminal."""
        ...


class RunLog:
    """Writes messages both to the display and to the log file."""

    def __init__(
        self, home: RepositoryHome, display: RunDisplay, clock: Clock, *, only_milestones: bool = False
    ) -> None:
        self.only_milestones = only_milestones
        self.path = get_up_log_path(home)
        self._display = display
        self._clock = clock

    def say(self, text: str, *, shown: str | None = None) -> None:
        """Display ``text`` and append it to the log file.

        If ``shown`` is given, display ``shown`` instead of ``text``. It is not logged, so it may contain a secret.
        """
        self.write_to_file(text)
        self._display.say(shown or text)

    def say_routine(self, text: str) -> None:
        """Log a routine step, and display it unless only milestones are wanted."""
        (self.write_to_file if self.only_milestones else self.say)(text)

    def write_to_file(self, text: str) -> None:
        """Append a message to the log file without displaying it. A full log becomes the previous one."""
        with suppress(OSError):
            if self.path.stat().st_size > LOG_BYTES_MAX:
                self.path.replace(self.path.with_suffix(".log.1"))
        with suppress(OSError), self.path.open("a", encoding="utf-8") as file:
            file.write(f"{format_timestamp(self._clock.wall_us() // 1000)[:19]}Z {replace_unprintable(text)}\n")


class RunMonitor:
    """Keeps the record of one run up to date. ``agents_started`` is set when the first agent reports its status.

    Args:
        notices: collects the drivers' notices.
    """

    def __init__(
        self,
        home: RepositoryHome,
        board: Board,
        record: RunRecord,
        log: RunLog,
        clock: Clock,
        notices: Callable[[], Iterable[Problem]],
    ) -> None:
        self._board = board
        self._log = log
        self._clock = clock
        self._ask_drivers = notices
        self._record = replace(record, started_ms=record.as_of_ms)
        self._file = records.RunRecordFile(home)
        self._agents: dict[str, AgentStatus] = {}
        self._recorded_agents: dict[str, LocalAgent] = {}
        self.agents_started = asyncio.Event()
        self._store_run_record()

    def record_agent_status(self, status: AgentStatus) -> None:
        """Record an agent's status. If the run ends while the agent is paused, the report still gives the reason."""
        self._agents[status.agent] = status
        self.agents_started.set()
        old = self._recorded_agents.get(status.agent)
        since_ms = old.since_ms if old and old.activity is status.activity else self._now_ms
        new = status.to_local_agent(since_ms)
        if new.is_halted:
            self._recorded_agents[new.name] = new
        elif not (old and old.is_halted and new.activity is AgentActivity.STOPPED):
            self._recorded_agents[new.name] = dataclasses.replace(new, detail="")  # no write for each tool call

    def list_agents(self) -> list[LocalAgent]:
        """List the agents, with the reasons why any of them are halted."""
        return list(self._recorded_agents.values())

    def forget_agents(self) -> None:
        """Forget the agents, because they have ended and another runner has taken over."""
        self._agents = {}
        self._recorded_agents = {}

    def replace_startup_warnings(self, warnings: tuple[str, ...]) -> None:
        """Replace the warnings that the report repeats, because a later trial run has outdated them."""
        self._record = replace(self._record, warnings=warnings, check_suggestion=None)

    def list_current_notices(self) -> tuple[Problem, ...]:
        """Return the current notices, each with the time at which it was first seen."""
        since = {each.to_problem().cause_key: each.since_ms for each in self._record.notices}
        return tuple(
            replace(each, since_ms=each.since_ms or since.get(each.cause_key, self._now_ms))
            for each in self._ask_drivers()
        )

    async def report_board_changes(self) -> None:
        """Report changes of the board until cancelled."""
        changed = asyncio.Event()

        async def listen() -> None:
            async for _ in self._board.changes("TASK_RENEWED", "CHECK_STARTED"):
                changed.set()

        async def read() -> None:
            while await changed.wait():  # one read serves all changes that have come meanwhile
                changed.clear()
                with suppress(Unavailable):  # the next change tells of this one, too
                    await self._update_from_board()

        await run_until_first_ends(listen(), read())

    async def refresh_periodically(self, display: RunDisplay) -> None:
        """Redraw the live summary and store the run's record every second, until this is cancelled."""
        while True:
            self._store_run_record()
            display.show(self._record, list(self._agents.values()), self._clock.monotonic())
            await self._clock.sleep(REFRESH_INTERVAL_SECONDS)

    async def record_end_of_run(self, state: RunState, error: str | None) -> RunRecord:
        """Record the end of the run, with the board as the agents have left it."""
        with suppress(ClientError, TimeoutError):
            await run_with_timeout(self._clock, records.BOARD_READ_TIMEOUT_SECONDS, self._update_from_board())
        self._record = replace(self._record, state=state, error=error)
        self._store_run_record()
        return self._record

    @property
    def _now_ms(self) -> int:
        return self._clock.wall_us() // 1000

    async def _update_from_board(self) -> None:
        snapshot = await self._board.snapshot()
        before = self._record.board
        only_milestones = self._log.only_milestones
        for line in describe_board_changes(before, snapshot.board, self._agents, only_milestones=only_milestones):
            self._log.say(line)
        self._record = records.apply_board_snapshot(self._record, snapshot, self._now_ms)
        if snapshot.pools.keys() - self._record.names.keys():
            names = await self._board.names()
            self._record = replace(self._record, names={each: names.get(each, each) for each in snapshot.pools})

    def _store_run_record(self) -> None:
        agents = tuple(self._recorded_agents.values())
        notices = tuple(map(StoredNotice.from_problem, self.list_current_notices()))
        if (agents, notices) != (self._record.agents, self._record.notices):
            self._record = replace(self._record, agents=agents, notices=notices)
        with suppress(OSError):
            self._file.write_record(self._record)
