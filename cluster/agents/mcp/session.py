"""Holds the name, key and attempts of an agent that takes part through MCP, for as long as its session lasts.

When the session ends, the agent's tasks are reopened at once. That does not count as a failed attempt, and the work is
kept.

Workspaces are normally outside the user's checkout. But some agent programs can change files only below the folder in
which they were started. The workspaces of those agents are below ``.swoosh`` in the checkout, which git ignores.
"""

import asyncio
import os
from collections.abc import AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager, suppress
from pathlib import Path
from types import TracebackType
from typing import Self

from cluster.agents import names
from cluster.agents.active_statechart import require_supported_statechart
from cluster.agents.adapters.registry import can_agent_edit_outside_start_folder
from cluster.agents.checks.running import read_check_timeout
from cluster.agents.evidence.checker import GitEvidenceChecker
from cluster.agents.evidence.examiner import SubmissionExaminer
from cluster.agents.evidence.policy.conclusions import EvidenceMode
from cluster.agents.interfaces import (
    AgentIdentity,
    DependencyMergeMissing,
    UnusableDependencies,
    Workspace,
)
from cluster.agents.policy.attempts import outcomes, supervision
from cluster.agents.policy.runs import AgentUnavailability
from cluster.agents.workers.attempt import ClaimLost, StepNotAccepted, TaskAttempt
from cluster.agents.workers.connection import AgentConnection
from cluster.agents.workers.sleep import MachineSleepDetector
from cluster.agents.workers.start import register_and_announce_agent
from cluster.agents.workspace.factory import WorkspaceFactory
from cluster.agents.workspace.location import IN_CHECKOUT_WORKSPACES_FOLDER
from cluster.agents.workspace.repository import GitRepository
from cluster.agents.workspace.settings import read_sandbox_mode
from cluster.git.errors import RepositoryError
from cluster.local_cluster.connecting import open_repository_client
from cluster.local_cluster.home import RepositoryHome, find_repository_home
from cluster.runtime.clock import Clock
from cluster.runtime.together import cancel_and_wait
from swoosh.client import ClientError, Policy
from swoosh.client.tasks import Ending, FullBoardSnapshot
from swoosh.state import AttemptCause, TaskState

LEASE_SECONDS = 180.0
BOARD_POLL_SECONDS = 2.0
"""Sets how often an MCP session that holds a task reads the board, so that the work is saved at once if a person
stops the task.
"""
RETRY_POLICY = Policy(budget=10.0)
_EXPECTED_ERRORS = (StepNotAccepted, ClientError, RepositoryError, OSError)


class McpAgentSession:
    """Manages the attempts of one agent that takes part through MCP.

    It does not retry calls: the agent reads the error and decides whether to retry.

    ``inside`` is the workspace in which the MCP server was started, if any. An agent in such a workspace already has
    its task. ``home`` is the repository folder that is searched for the output of checks.
    """

    def __init__(
        self,
        agent: AgentIdentity,
        connection: AgentConnection,
        repository: GitRepository,
        examiner: SubmissionExaminer,
        inside: Path | None = None,
        home: RepositoryHome | None = None,
    ) -> None:
        self.agent = agent
        self.connection = connection
        self.repository = repository
        self.inside = inside
        self.examiner = examiner
        self.home = home
        self.held: dict[str, TaskAttempt] = {}
        """The tasks that it has, oldest first."""
        self.lost: dict[str, TaskAttempt] = {}
        """Tasks that a person has stopped, or that went to another agent while this machine was away."""
        self.seen_marks: dict[tuple[str, str], str] = {}
        """The mark with which each submission was last shown to the agent, by its task and its commit or evidence."""
        self._untold: dict[str, supervision.AttemptClaimLost] = {}
        """The stops that the agent has not been told of."""
        self._ended: dict[str, TaskAttempt] = {}
        """The workspaces of these stay until the session ends, because the agent's shell may still be in one."""

    async def resume_claimed_tasks(self) -> None:
        """Resume the tasks that are still claimed by the agent after a crash."""
        await self.connection.call_with_retries(lambda: self.repository.recover_abandoned_workspaces([self.agent]))
        board = await self.connection.read_board()
        for name in board.in_state(TaskState.CLAIMED):
            if board.tasks[name].owner == self.connection.principal:
                self.held[name] = TaskAttempt(self.agent, self.connection, self.repository, name, board)

    async def claim_task(self, name: str) -> TaskAttempt:
        """Claim a task. The returned attempt has no workspace yet."""
        self.held[name] = await TaskAttempt.claim_and_start(self.agent, self.connection, self.repository, name)
        self._untold.pop(name, None)
        for earlier in filter(None, (self.lost.pop(name, None), self._ended.pop(name, None))):
            with suppress(*_EXPECTED_ERRORS):  # then the new workspace takes the work from the old one
                await _close_ended_attempt(earlier)
        return self.held[name]

    async def open_workspace(self, attempt: TaskAttempt) -> Workspace:
        """Return the attempt's workspace, creating it if needed. Release the task if the workspace cannot be
        created.
        """
        try:
            return attempt.workspace or await attempt.open_workspace()
        except UnusableDependencies as error:
            await self.release_task(attempt, attempt.build_blocked_ending(error))
            raise RepositoryError(f"{attempt.name} waits for a merge, because {error}; take another task") from None
        except DependencyMergeMissing as error:
            await self.release_task(attempt, outcomes.build_question_ending(str(error)))
            raise RepositoryError(f"{attempt.name} waits for a person: {error}") from None
        except (RepositoryError, OSError) as error:
            why = f"its workspace could not be made: {error}"
            await self.release_task(
                attempt, outcomes.build_unavailable_ending(AgentUnavailability(AttemptCause.MACHINE, why))
            )
            raise RepositoryError(f"{attempt.name} is open again, because {why}") from None

    async def release_task(self, attempt: TaskAttempt, ending: Ending) -> None:
        """Save the attempt's work, and reopen its task for other agents."""
        try:
            if saved := await attempt.save_work():
                await attempt.publish_on_task_branch(saved)
        except RepositoryError, OSError:
            pass  # the workspace stays, and the next attempt takes the work from there
        await attempt.return_task_to_board(ending)
        self.mark_attempt_ended(attempt)

    def mark_attempt_ended(self, attempt: TaskAttempt) -> None:
        """Record that an attempt has ended."""
        self._ended[attempt.name] = attempt
        # `refresh_board` may have taken the agent's own step for a stop.
        for tasks in (self.held, self.lost, self._untold):
            tasks.pop(attempt.name, None)

    async def refresh_board(self) -> FullBoardSnapshot:
        """Read and return the current board.

        If a person has stopped or dropped one of the agent's tasks, also save the work on that task for the next agent.
        """
        attempts = [(each, each.number) for each in self.held.values()]  # the snapshot is newer than these claims
        snapshot = await self.connection.read_snapshot()
        for attempt, number in attempts:
            lost = supervision.detect_lost_claim(snapshot.board.tasks[attempt.name], number)
            if lost and lost.is_stopped and self.held.get(attempt.name) is attempt:
                self.lost[attempt.name] = self.held.pop(attempt.name)
                self._untold[attempt.name] = lost
                with suppress(RepositoryError, OSError):  # the workspace stays
                    await _save_and_publish_on_separate_branch(attempt)
                await attempt.report_lost_claim(slept=False)
        return snapshot

    def pop_unreported_stops(self) -> dict[str, supervision.AttemptClaimLost]:
        """Return and forget the task stops that the agent has not been told about. The caller must report them."""
        untold = self._untold
        self._untold = {}
        return untold

    async def renew_claims_forever(self) -> None:
        """Send heartbeats for the agent's tasks forever.

        If a claim expired while the machine slept, claim the task again if no other agent has it.
        """
        clock = self.connection.clock
        seconds = self.connection.heartbeat_interval_seconds
        while True:
            due = clock.monotonic() + seconds
            with MachineSleepDetector(clock, seconds) as detector:
                while clock.monotonic() < due:
                    await clock.sleep(min(BOARD_POLL_SECONDS, seconds))
                    if self.held:
                        with suppress(ClientError):
                            await self.refresh_board()
            for attempt in list(self.held.values()):
                with suppress(StepNotAccepted, ClientError):  # while the cluster is away, nobody knows who has the task
                    await self._renew_claim(attempt, slept=detector.has_slept)

    async def _renew_claim(self, attempt: TaskAttempt, *, slept: bool) -> None:
        try:
            await attempt.send_heartbeat()
        except ClaimLost:
            await self.refresh_board()
            await attempt.report_lost_claim(slept=slept)
            if self.held.get(attempt.name) is not attempt:
                return  # a person has stopped it, or the agent itself has just ended it
            try:
                await attempt.reclaim_after_lease_expiry()
            except ClaimLost:
                if self.held.pop(attempt.name, None):
                    self.lost[attempt.name] = attempt

    async def release_tasks_and_clean_up(self) -> None:
        """Release all tasks, and then delete the workspaces. A claim that cannot be released expires by itself."""
        ending = outcomes.build_interrupted_ending(AttemptCause.STOPPED, "the agent's session ended")
        await asyncio.gather(*(self.release_task(each, ending) for each in self.held.values()), return_exceptions=True)
        for attempts in (self.held, self.lost, self._ended):
            while attempts:
                with suppress(*_EXPECTED_ERRORS):
                    await _close_ended_attempt(attempts.popitem()[1])


async def _save_and_publish_on_separate_branch(attempt: TaskAttempt) -> None:
    if saved := await attempt.save_work():
        await attempt.publish_on_separate_branch(saved)


async def _close_ended_attempt(attempt: TaskAttempt) -> None:
    """Delete the workspace of an ended attempt, after saving anything that was written there since it ended."""
    await _save_and_publish_on_separate_branch(attempt)
    await attempt.delete_workspace_if_published()


@asynccontextmanager
async def join_project(
    where: Path, word: str, clock: Clock, *, exactly: bool = False
) -> AsyncIterator[McpAgentSession]:
    """Join the project of the repository that contains ``where``, and leave it when the block ends.

    The agent's name is ``word`` if ``exactly`` is true. Otherwise it is ``word-1``, or the next numbered name that is
    free.

    Raises:
        RepositoryError: There is no repository.
        OSError: The repository belongs to no cluster, or the name is taken.
        PermissionError: The cluster does not register the agent.
        ClientError: The cluster does not respond.
    """
    home = await find_repository_home(where)
    member = home.read_membership()
    folder = home.folder / "agents"
    sandbox = read_sandbox_mode(home)
    repository = GitRepository(WorkspaceFactory(home, clock, sandbox, root=_choose_workspace_root(home, word)))
    checker = GitEvidenceChecker(WorkspaceFactory(home, clock, sandbox), read_check_timeout(home))
    examiner = SubmissionExaminer(checker, EvidenceMode.IF_CHECK_CHANGED)
    async with AsyncExitStack() as stack:
        client = await stack.enter_async_context(open_repository_client(home, home.load_signing_key(), RETRY_POLICY))
        if home.agent_name is not None:  # `swoosh agent` has started this agent: it has its key, and its one task
            agent = AgentIdentity(home.agent_name, home.agent_name)
            yield McpAgentSession(
                agent, AgentConnection(client, member.project, clock, LEASE_SECONDS), repository, examiner, home.top
            )
            return
        await require_supported_statechart(client)
        name = (
            names.reserve_agent_name(folder, word)
            if exactly
            else names.reserve_numbered_agent_names(folder, word, 1)[0]
        )
        stack.callback(os.close, name.lock)
        agent, client = await stack.enter_async_context(
            register_and_announce_agent(home, name, word, client, RETRY_POLICY)
        )
        session = McpAgentSession(
            agent, AgentConnection(client, member.project, clock, LEASE_SECONDS), repository, examiner, home=home
        )
        await session.resume_claimed_tasks()
        stack.push_async_callback(session.release_tasks_and_clean_up)
        stack.push_async_callback(cancel_and_wait, [asyncio.ensure_future(session.renew_claims_forever())])
        yield session


def _choose_workspace_root(home: RepositoryHome, word: str) -> Path | None:
    """Return the folder for the workspaces of this kind of agent, or None for the default folder."""
    return None if can_agent_edit_outside_start_folder(word) else home.top / IN_CHECKOUT_WORKSPACES_FOLDER


class LazyMcpSession:
    """Joins the project when the session is first needed, and leaves it at the end of the ``async with`` block."""

    def __init__(self, join: Callable[[], AbstractAsyncContextManager[McpAgentSession]]) -> None:
        self._join = join
        self._over = asyncio.Event()
        self._staying: asyncio.Future[None] | None = None
        self._session: asyncio.Future[McpAgentSession]

    async def get_session(self) -> McpAgentSession:
        """Return the session. If joining failed earlier, try again. Raise the same errors as ``join_project``."""
        if self._staying is None or self._staying.done():
            self._session = asyncio.get_running_loop().create_future()
            self._staying = asyncio.ensure_future(self._keep_session_open(self._session))
        return await asyncio.shield(self._session)

    async def _keep_session_open(self, result: asyncio.Future[McpAgentSession]) -> None:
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
