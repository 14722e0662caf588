"""An agent that takes part through MCP: its name, its key and its attempts, for as long as its session lasts.

When the session ends, its tasks are open for others at once. That costs them no try, and what was done is kept.

Workspaces lie outside the user's checkout. Some programs can only change files below the folder in which they were
started; theirs lie below ``.swoosh`` in the checkout, which git ignores.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager, suppress
from pathlib import Path
from types import TracebackType
from typing import Self

from cluster.agents import names
from cluster.agents.adapters.registry import edits_outside_its_folder
from cluster.agents.checks.running import read_check_timeout
from cluster.agents.connecting import open_client
from cluster.agents.evidence.checker import GitEvidenceChecker
from cluster.agents.evidence.examiner import Examiner
from cluster.agents.evidence.policy.conclusions import EvidenceMode
from cluster.agents.home import Home, find_home
from cluster.agents.interfaces import (
    AgentIdentity,
    MergeMissing,
    RepositoryError,
    SandboxMode,
    UnusableDependencies,
    Workspace,
)
from cluster.agents.policy.attempts import outcomes, supervision
from cluster.agents.policy.runs import Unavailability
from cluster.agents.runner.attempt import Attempt, ClaimLost, NotAccepted
from cluster.agents.runner.connection import Connection
from cluster.agents.runner.sleep import SleepDetector
from cluster.agents.runner.start import present
from cluster.agents.workspace.factory import Workspaces
from cluster.agents.workspace.location import IN_CHECKOUT
from cluster.agents.workspace.repository import GitRepository
from cluster.runtime.clock import Clock
from cluster.runtime.together import end_all
from swoosh.client import ClientError, Policy
from swoosh.client.tasks import Ending, Snapshot
from swoosh.state import AttemptCause, TaskState

LEASE_SECONDS = 180.0
LOOK_SECONDS = 2.0
"""How often a session that has a task reads the board, to save its work at once if a person stops that task."""
POLICY = Policy(budget=10.0)
_EXPECTED = (NotAccepted, ClientError, RepositoryError, OSError)


class Session:
    """One agent's attempts. Calls are made once: the agent reads the error, and decides whether to try again.

    ``inside`` is the workspace in which the server was started, if it was. That attempt has its task already.
    ``home`` is where the output of checks is looked for.
    """

    def __init__(
        self,
        agent: AgentIdentity,
        connection: Connection,
        repository: GitRepository,
        examiner: Examiner,
        inside: Path | None = None,
        home: Home | None = None,
    ) -> None:
        self.agent, self.connection, self.repository, self.inside = agent, connection, repository, inside
        self.examiner, self.home = examiner, home
        self.held: dict[str, Attempt] = {}
        """The tasks that it has, oldest first."""
        self.lost: dict[str, Attempt] = {}
        """Tasks that a person has stopped, or that went to another agent while this machine was away."""
        self._untold: dict[str, supervision.Lost] = {}
        """The stops that the agent has not been told of."""
        self._ended: dict[str, Attempt] = {}
        """The workspaces of these stay until the session ends, because the agent's shell may still be in one."""

    async def resume(self) -> None:
        """After a crash, go on with the tasks that the agent still has."""
        await self.repository.recover([self.agent])
        board = await self.connection.read()
        for name in board.in_state(TaskState.CLAIMED):
            if board.tasks[name].owner == self.connection.principal:
                self.held[name] = Attempt(self.agent, self.connection, self.repository, name, board)

    async def claim(self, name: str) -> Attempt:
        """Take a task. It has no workspace yet."""
        self.held[name] = await Attempt.claim(self.agent, self.connection, self.repository, name)
        self._untold.pop(name, None)
        for earlier in filter(None, (self.lost.pop(name, None), self._ended.pop(name, None))):
            with suppress(*_EXPECTED):  # then the new workspace takes the work from the old one
                await _put_away(earlier)
        return self.held[name]

    async def workspace(self, attempt: Attempt) -> Workspace:
        """The workspace of an attempt. If it cannot be made, the task is given back."""
        try:
            return attempt.workspace or await attempt.open()
        except UnusableDependencies as error:
            await self.give_back(attempt, attempt.blocked_by(error))
            raise RepositoryError(f"{attempt.name} waits for a merge, because {error}; take another task") from None
        except MergeMissing as error:
            await self.give_back(attempt, outcomes.question(str(error)))
            raise RepositoryError(f"{attempt.name} waits for a person: {error}") from None
        except (RepositoryError, OSError) as error:
            why = f"its workspace could not be made: {error}"
            await self.give_back(attempt, outcomes.unavailability(Unavailability(AttemptCause.MACHINE, why)))
            raise RepositoryError(f"{attempt.name} is open again, because {why}") from None

    async def give_back(self, attempt: Attempt, ending: Ending) -> None:
        """Keep what was done, and open the task for others."""
        try:
            if saved := await attempt.save():
                await attempt.publish(saved)
        except (RepositoryError, OSError):
            pass  # the workspace stays, and the next attempt takes the work from there
        await attempt.end(ending)
        self.finish(attempt)

    def finish(self, attempt: Attempt) -> None:
        """Note that an attempt has ended."""
        self._ended[attempt.name] = attempt
        for tasks in (self.held, self.lost, self._untold):  # ``look`` may have taken the agent's own step for a stop
            tasks.pop(attempt.name, None)

    async def look(self) -> Snapshot:
        """Read the board. The work on tasks that a person has stopped or dropped is saved for the next agent."""
        attempts = [(each, each.number) for each in self.held.values()]  # the snapshot is newer than these claims
        snapshot = await self.connection.snapshot()
        for attempt, number in attempts:
            lost = supervision.why_lost(snapshot.board.tasks[attempt.name], number)
            if lost and lost.is_stopped and self.held.get(attempt.name) is attempt:
                self.lost[attempt.name], self._untold[attempt.name] = self.held.pop(attempt.name), lost
                with suppress(RepositoryError, OSError):  # the workspace stays
                    await _publish_aside(attempt)
                await attempt.report_late(slept=False)
        return snapshot

    def untold_stops(self) -> dict[str, supervision.Lost]:
        """The stops that the agent has not been told of. The caller tells it."""
        untold, self._untold = self._untold, {}
        return untold

    async def keep_claims(self) -> None:
        """Send heartbeats for ever. A claim that ended while the machine slept is made again if the task is free."""
        clock, seconds = self.connection.clock, self.connection.heartbeat_seconds
        while True:
            due = clock.monotonic() + seconds
            with SleepDetector(clock, seconds) as detector:
                while clock.monotonic() < due:
                    await clock.sleep(min(LOOK_SECONDS, seconds))
                    if self.held:
                        with suppress(ClientError):
                            await self.look()
            for attempt in list(self.held.values()):
                with suppress(NotAccepted, ClientError):  # while the cluster is away, nobody knows who has the task
                    await self._keep_claim(attempt, slept=detector.slept)

    async def _keep_claim(self, attempt: Attempt, *, slept: bool) -> None:
        try:
            await attempt.heartbeat()
        except ClaimLost:
            await self.look()
            await attempt.report_late(slept=slept)
            if self.held.get(attempt.name) is not attempt:
                return  # a person has stopped it, or the agent itself has just ended it
            try:
                await attempt.claim_again()
            except ClaimLost:
                if self.held.pop(attempt.name, None):
                    self.lost[attempt.name] = attempt

    async def leave(self) -> None:
        """Give all tasks back, and then delete the workspaces. A claim that cannot be given back ends by itself."""
        ending = outcomes.interruption(AttemptCause.STOPPED, "the agent's session ended")
        await asyncio.gather(*(self.give_back(each, ending) for each in self.held.values()), return_exceptions=True)
        for attempts in (self.held, self.lost, self._ended):
            while attempts:
                with suppress(*_EXPECTED):
                    await _put_away(attempts.popitem()[1])


async def _publish_aside(attempt: Attempt) -> None:
    if saved := await attempt.save():
        await attempt.publish_aside(saved)


async def _put_away(attempt: Attempt) -> None:
    """Delete the workspace of an attempt that is over, and keep what was written there since."""
    await _publish_aside(attempt)
    await attempt.close()


@asynccontextmanager
async def joined(where: Path, word: str, clock: Clock, *, exactly: bool = False) -> AsyncIterator[Session]:
    """Join the project of the repository that contains ``where``, and leave at the end.

    The agent's name is ``word`` if ``exactly``, and else ``word-1`` or the next one that is free.

    Raises:
        RepositoryError: there is no repository.
        OSError: the repository belongs to no cluster, or the name is taken.
        PermissionError: the cluster does not register the agent.
        ClientError: the cluster does not answer.
    """
    home = await find_home(where)
    member, folder = home.membership(), home.folder / "agents"
    repository = GitRepository(Workspaces(home, clock, SandboxMode.OFF, root=_root(home, word)))
    checker = GitEvidenceChecker(Workspaces(home, clock, SandboxMode.OFF), read_check_timeout(home))
    examiner = Examiner(checker, EvidenceMode.OFF)
    async with AsyncExitStack() as stack:
        client = await stack.enter_async_context(open_client(home, home.key(), POLICY))
        if home.agent_name is not None:  # `swoosh agent` has started this agent: it has its key, and its one task
            agent = AgentIdentity(home.agent_name, home.agent_name)
            yield Session(
                agent, Connection(client, member.project, clock, LEASE_SECONDS), repository, examiner, home.top
            )
            return
        name = names.reserve_name(folder, word) if exactly else names.reserve_numbered_names(folder, word, 1)[0]
        stack.callback(os.close, name.lock)
        agent, client = await stack.enter_async_context(present(home, name, word, client, POLICY))
        session = Session(
            agent, Connection(client, member.project, clock, LEASE_SECONDS), repository, examiner, home=home
        )
        await session.resume()
        stack.push_async_callback(session.leave)
        stack.push_async_callback(end_all, [asyncio.ensure_future(session.keep_claims())])
        yield session


def _root(home: Home, word: str) -> Path | None:
    """Where the workspaces of this kind of agent lie; None for the usual place."""
    return None if edits_outside_its_folder(word) else home.top / IN_CHECKOUT


class LazySession:
    """Joins when the session is first needed, and stays until the end of the ``async with`` block."""

    def __init__(self, join: Callable[[], AbstractAsyncContextManager[Session]]) -> None:
        self._join, self._over = join, asyncio.Event()
        self._staying: asyncio.Future[None] | None = None
        self._session: asyncio.Future[Session]

    async def get(self) -> Session:
        """The session. If joining has failed before, this tries again, and raises what ``joined`` raises."""
        if self._staying is None or self._staying.done():
            self._session = asyncio.get_running_loop().create_future()
            self._staying = asyncio.ensure_future(self._stay(self._session))
        return await asyncio.shield(self._session)

    async def _stay(self, result: asyncio.Future[Session]) -> None:
        try:
            async with self._join() as session:
                result.set_result(session)
                await self._over.wait()
        except Exception as error:
            if result.done():
                raise
            result.set_exception(error)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._over.set()
        while self._staying is not None and not self._staying.done():
            with suppress(asyncio.CancelledError):  # a second signal does not keep tasks from going back
                await asyncio.wait([self._staying])
