"""The agents of one process that run the same command, and the loop that each of them follows.

An agent reads the board, asks the policy what to do, does it, and starts over. worker.py and reviewer.py say what it
does. The agents of a pool share one stream of news from the board, so waiting costs next to nothing, and they pause
together when their command is unavailable.
"""

from __future__ import annotations

import asyncio
from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Awaitable, Callable
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass
from enum import Enum, auto

from cluster.agents.interfaces import Execution, Identity, Launcher, Repository
from cluster.agents.policy import outcomes, scheduling
from cluster.agents.policy.availability import ONLY_FAILS, UNEXPLAINED, Availability
from cluster.agents.policy.runs import Run, Unavailability
from cluster.agents.policy.status import until_text
from cluster.agents.policy.text import short_line
from cluster.agents.runner.connection import Connection
from cluster.agents.runner.status import Activity, AgentStatus
from cluster.runtime.clock import Clock, done_by
from cluster.runtime.randomness import Entropy
from cluster.runtime.together import end_all
from swoosh.client import Client, Rejected
from swoosh.client.tasks import QUIET, Ending, Seen
from swoosh.hlc import duration_text
from swoosh.state import AttemptOutcome, AttemptRole

IDLE_SECONDS = 60.0
"""How often an idle agent reads the board, in case it has missed the news."""
RETRY_SECONDS = 0.05
"""The first pause of an agent that another one has beaten to a task."""
DELAYED_MERGE_SECONDS = 30.0
"""How long agents that work until all is done wait for a merge that is delayed."""
SHORTAGE_SECONDS = 15.0
STATUS_SECONDS = 1.0
STOP_SECONDS = 10.0
"""How long an agent that is being stopped waits for the cluster and the remote."""
DETAIL_CHARS = 600
"""Of an agent's status. The report shows all of it, with the advice in the reason for a pause."""


@dataclass(frozen=True, slots=True)
class Options:
    """How the user wants the agents to work.

    Attributes:
        lease: for how many seconds a task stays with an agent that sends no heartbeat.
        once: each agent ends after one attempt.
        until_done: the agents end when only a person can help.
    """

    lease: float = 60.0
    once: bool = False
    until_done: bool = False


class Result(Enum):
    """What came of an agent's turn."""

    SUBMITTED = auto()
    NOT_SUBMITTED = auto()
    NOT_STARTED = auto()
    """Another agent has the task."""


Reserve = Callable[[str, int], AbstractContextManager[bool]]
"""Takes one of so many places for reviewers of a task, and yields whether one was free."""


class Pool:
    """What the agents with one command share.

    Args:
        say: tells the user what happens.
        observe: gets each new status of an agent.
        running: the agents that run, if several pools keep one list of them. With ``until_done``, they end together.
    """

    def __init__(
        self,
        launcher: Launcher,
        repository: Repository,
        options: Options,
        clock: Clock,
        entropy: Entropy,
        say: Callable[[str], None],
        observe: Callable[[AgentStatus], None] | None = None,
        reserve: Reserve = lambda _task, _places: nullcontext(True),
        running: list[Agent] | None = None,
    ) -> None:
        self.launcher, self.repository, self.options = launcher, repository, options
        self.clock, self.entropy, self.say, self.observe, self.reserve = clock, entropy, say, observe, reserve
        self.availability = {role: Availability() for role in AttemptRole}
        self.size: Counter[AttemptRole] = Counter()
        self.running = [] if running is None else running
        self.undecided: dict[tuple[str, int], tuple[int, float]] = {}
        """For submissions on which its reviewers came to no verdict: how often, and when they may look again."""
        self.is_conversational = False
        """Once the command has reviewed in words, its exit code alone is no verdict."""
        self.announced: dict[AttemptRole, str] = {}
        """For each role, the reason to wait that the user was told last, unless one of its agents has gone on since."""
        self.news: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        """Is done when the board has changed, and is then replaced."""

    async def listen(self, client: Client, project: str) -> None:
        """Pass on the changes of the board, until this is cancelled."""
        async for event in client.watch(project):
            if event.transition not in QUIET:
                told, self.news = self.news, asyncio.get_running_loop().create_future()
                told.set_result(None)


class Agent(ABC):
    """One worker or reviewer. ``client`` signs with its key."""

    role: AttemptRole

    def __init__(self, identity: Identity, client: Client, project: str, pool: Pool) -> None:
        self.identity, self.pool, self.availability = identity, pool, pool.availability[self.role]
        self.connection = Connection(client, project, pool.clock, pool.options.lease, self.say)
        self._place = pool.size[self.role]
        """Agents that start together try different tasks."""
        pool.size[self.role] += 1
        self._said = ""
        self._status = AgentStatus(identity.public_name, Activity.IDLE, pool.clock.monotonic())

    @abstractmethod
    def wanted(self, board: Seen) -> list[str]:
        """The tasks that this agent could take now, the best first."""

    @abstractmethod
    async def take(self, task: str, board: Seen) -> Result:
        """Make an attempt, unless another agent is faster."""

    async def run(self) -> bool:
        """Take one task after the other. If the agent ends by itself, returns whether it did what it was asked to."""
        why = ""
        self.show(Activity.IDLE)
        self.pool.running.append(self)
        try:
            return await self._run()
        except (_Stops, Rejected) as error:
            why = str(error)
            self.say(f"stops: {why}")
            return False
        finally:
            self.pool.running.remove(self)
            self.show(Activity.STOPPED, detail=why)

    async def _run(self) -> bool:
        pool, options = self.pool, self.pool.options
        turn, missed = self._place, 0
        while not self.availability.only_fails(pool.size[self.role]):
            news, board = pool.news, await self.connection.read()
            tasks = self.availability.in_order(self.wanted(board))
            if options.until_done and self._is_all_done(board):
                patience = DELAYED_MERGE_SECONDS if scheduling.has_delayed_merge(board) else 0.0
                if not patience or not await done_by(pool.clock, pool.clock.monotonic() + patience, news):
                    return True
                continue
            if not tasks:
                self.show(Activity.IDLE)
                turn, missed, seconds = self._place, 0, IDLE_SECONDS
            elif pause := self._pause_seconds():
                turn, missed, seconds = self._place, 0, min(pause, IDLE_SECONDS)
            elif (result := await self.take(tasks[turn % len(tasks)], board)) is not Result.NOT_STARTED:
                if options.once:
                    return result is Result.SUBMITTED
                turn, missed = 0, 0
                continue
            else:  # many may want the same task, so each tries another one, at another time
                turn, missed = int(pool.entropy.random() * len(tasks)), missed + 1
                seconds = pool.entropy.random() * min(RETRY_SECONDS * 2 ** min(missed, 20), IDLE_SECONDS)
            await done_by(pool.clock, pool.clock.monotonic() + seconds, news)
        raise _Stops(ONLY_FAILS)

    def _is_all_done(self, board: Seen) -> bool:
        """Whether only a person can help. New reviewers first look at what earlier ones have left to a person, and the
        workers stay meanwhile, because a rejection gives them work."""
        return scheduling.only_a_person_can_help(board) and not any(each.wanted(board) for each in self.pool.running)

    def _pause_seconds(self) -> float:
        """For how long the agent must not start an attempt. Tells the user why."""
        options, pause = self.pool.options, self.availability.pause
        if shortage := self.pool.repository.shortage():
            if options.once:
                raise _Stops(shortage)
            self._announce("shortage", f"starts nothing for now: {shortage}")
            self.show(Activity.PAUSED, detail=shortage)
            return SHORTAGE_SECONDS
        if pause is None or pause.until_ms <= self.connection.now_ms:
            self.pool.announced.pop(self.role, None)
            return 0.0
        if options.once or (options.until_done and pause.is_hopeless):
            raise _Stops(pause.why.message)
        others = ", as do the others with its command" if self.pool.size[self.role] > 1 else ""
        text = f"pauses for {duration_text(pause.until_ms - pause.since_ms)}{others}: {pause.why.message}"
        self._announce(text, text)
        self.show(Activity.PAUSED, detail=f"{until_text(pause.until_ms)}: {pause.why.message}")
        return (pause.until_ms - self.connection.now_ms) / 1000

    def settle(self, task: str, began_ms: int, result: Ending | Unavailability) -> Ending:
        """Note what a run has shown about the command, and return the outcome for the task."""
        if isinstance(result, Unavailability) and self.availability.blames(task, result):
            self.availability.ran(task, began_ms, failed=True, blamed=True)
            return outcomes.failure(result.message)
        if isinstance(result, Ending):
            failed, succeeded = result.outcome == AttemptOutcome.FAILED, result.outcome == AttemptOutcome.SUBMITTED
            if result.outcome != AttemptOutcome.INTERRUPTED:
                self.availability.ran(task, began_ms, failed=failed, succeeded=succeeded)
            if failed:
                self.availability.slow_down(self.pool.size[self.role], self.connection.now_ms)
            return result
        self.availability.could_not_run(task, result, began_ms, self.connection.now_ms)
        for role, other in self.pool.availability.items():
            if role is not self.role and result.cause not in UNEXPLAINED:  # workers and reviewers share one account
                other.begin_pause(result, began_ms, self.connection.now_ms)
        return outcomes.unavailability(result)

    async def before_stopping(self, work: Awaitable[object]) -> bool:
        """Do something that needs the cluster or the remote, but wait only a short time. Returns whether it ended."""
        doing, clock = asyncio.ensure_future(work), self.pool.clock
        try:
            if in_time := await done_by(clock, clock.monotonic() + STOP_SECONDS, doing):
                doing.result()
            return in_time
        finally:
            await end_all([doing])

    # --- telling the user ---------------------------------------------------------------------------------------------

    def say(self, text: str) -> None:
        """Tell the user, but nothing twice in a row."""
        if text != self._said:
            self.pool.say(f"{self.identity.public_name} {text}")
        self._said = text

    def _announce(self, reason: str, text: str) -> None:
        """Say why the agent waits, unless another one in its pool and role has already given this ``reason``."""
        if reason != self.pool.announced.get(self.role):
            self.say(text)
        self.pool.announced[self.role] = reason

    def show(self, activity: Activity, task: str | None = None, detail: str = "") -> None:
        """Update the agent's row in the live summary."""
        old = self._status
        since = old.since if (old.activity, old.task) == (activity, task) else self.pool.clock.monotonic()
        self._status = AgentStatus(old.agent, activity, since, task, short_line(detail, DETAIL_CHARS))
        if self.pool.observe is not None:
            self.pool.observe(self._status)

    async def execute(self, execution: Execution) -> Run:
        """Run the agent's program, and keep the live summary up to date with what it does."""
        if self.pool.observe is None:
            return await execution.run()
        running, clock = asyncio.ensure_future(execution.run()), self.pool.clock
        try:
            while not await done_by(clock, clock.monotonic() + STATUS_SECONDS, running):
                self.show(self._status.activity, self._status.task, execution.activity)
            return running.result()
        finally:
            await end_all([running])


class _Stops(Exception):
    """The agent ends, for the reason given."""
