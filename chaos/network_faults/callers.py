"""Keeps six callers of the SDK busy, each with its own project, and records every call with its retries as one."""

import asyncio
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from itertools import count
from typing import NamedTuple

import aiohttp

from cluster.chaos.checker.history import Attempt, Read
from cluster.chaos.checker.recording import HistoryJournal
from cluster.chaos.result import list_accepted_attempts
from cluster.chaos.traffic import extract_history_fields
from swoosh.client import Accepted, Client, ClientError, Key, Policy
from swoosh.proposal import inputs_hash

PROJECTS = [f"caller-{number}" for number in range(6)]
WRITES_PER_READ = 8
PLAIN_PAUSE_SECONDS = 0.05


class Call(NamedTuple):
    """Holds the monotonic times of a call."""

    start: float
    end: float


class PlainCaller:
    """Reads again and again without the SDK, on a connection that it keeps for as long as the server does."""

    def __init__(self, url: str) -> None:
        self._url = f"{url}/state?project={PROJECTS[0]}&projection=Boot"
        self.served_at: list[float] = []

    async def run(self) -> None:
        """Call until cancelled."""
        async with aiohttp.ClientSession() as session:
            while True:
                with suppress(aiohttp.ClientError):
                    async with session.get(self._url) as response:
                        if await response.read() and response.ok:
                            self.served_at.append(time.monotonic())
                await asyncio.sleep(PLAIN_PAUSE_SECONDS)


class BusyCallers:
    """Writes and reads. With several ``endpoints``, the callers begin at different ones."""

    def __init__(self, endpoints: Sequence[str], key: Key, policy: Policy, pause_seconds: float) -> None:
        self._endpoints = endpoints
        self._key = key
        self._policy = policy
        self.journal = HistoryJournal()
        self.calls: list[Call] = []
        self.failures: list[str] = []
        self._pause_seconds = pause_seconds
        """Each caller waits this long between two calls."""
        self._last_accepted = dict.fromkeys(PROJECTS, 0.0)

    def have_all_written_since(self, moment: float) -> bool:
        """Return whether each caller has begun a write after ``moment`` that was accepted."""
        return min(self._last_accepted.values()) > moment

    def find_time_all_had_written(self, since: float) -> float:
        """Return when each caller had first had a write accepted after the time ``since``."""
        writes = [each for each in list_accepted_attempts(self.journal.events) if each.end > since]
        return max(min(each.end for each in writes if each.session == project) for project in PROJECTS)

    @contextmanager
    def slow_down(self) -> Iterator[None]:
        """Let each caller write only twice a second."""
        usual = self._pause_seconds
        self._pause_seconds = 0.5
        try:
            yield
        finally:
            self._pause_seconds = usual

    async def run(self, until: asyncio.Event) -> None:
        """Call until the event is set."""
        await asyncio.gather(*(self._run_caller(number, until) for number in range(len(PROJECTS))))

    async def _run_caller(self, number: int, until: asyncio.Event) -> None:
        project = PROJECTS[number]
        first = number % len(self._endpoints)
        endpoints = [*self._endpoints[first:], *self._endpoints[:first]]
        async with Client(endpoints, key=self._key, policy=self._policy) as client:
            await self._propose_and_record(client, project, "create", "PROJECT_CREATED", {"brief": "network faults"})
            await client.ready(project)
            for step in count():
                transition = "CONTROL_RESUMED" if step % 2 else "CONTROL_PAUSED"
                await self._propose_and_record(client, project, str(step), transition, {"reason": "network faults"})
                if step % WRITES_PER_READ == 0:
                    await self._read_and_record(client, project)
                if until.is_set():
                    return
                await asyncio.sleep(self._pause_seconds)

    async def _propose_and_record(
        self, client: Client, project: str, step: str, transition: str, inputs: dict[str, str]
    ) -> None:
        key = f"{project}:{step}"
        start = time.monotonic()
        outcome = await client.propose(transition, inputs=inputs, project=project, idem_key=key)
        self.calls.append(call := Call(start, time.monotonic()))
        proposal = (project, key, transition, inputs_hash(inputs))
        self.journal.record_event(Attempt(*proposal, "any", *call, **extract_history_fields(outcome), session=project))
        if isinstance(outcome, Accepted):
            self._last_accepted[project] = start
        else:
            self.failures.append(f"{transition} in {project}: {outcome}")

    async def _read_and_record(self, client: Client, project: str) -> None:
        start = time.monotonic()
        try:
            if state := await client.state(project):
                read = Read(project, state.node, start, time.monotonic(), state.state_hash, session=project)
                self.journal.record_event(read)
            else:
                self.failures.append(f"a read did not find {project}")
        except ClientError as error:
            self.failures.append(f"a read of {project}: {error}")
        self.calls.append(Call(start, time.monotonic()))
