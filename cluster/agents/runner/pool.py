"""The agents of one process that run the same command, and the loop that each of them follows.

An agent reads the board, asks the policy what to do, does it, and starts over. worker.py and reviewer.py say what it
does. The agents of a pool pause together when their command is unavailable.

Idle agents cost nothing. A change of the board wakes one agent of each role. Each agent that has read the board wakes
one more, but only if there is work for that one. No agent tries a task that another one in its process has chosen.
"""

from __future__ import annotations

import asyncio
from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Awaitable, Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from dataclasses import dataclass
from enum import Enum, auto
from itertools import islice

from cluster.agents.interfaces import Execution, Identity, Launcher, Repository
from cluster.agents.policy import outcomes, scheduling
from cluster.agents.policy.availability import ONLY_FAILS, UNEXPLAINED, Availability
from cluster.agents.policy.runs import Run, Unavailability
from cluster.agents.policy.status import until_text
from cluster.agents.policy.text import short_line
from cluster.agents.runner.connection import Connection
from cluster.agents.runner.idle import IDLE_SECONDS, IdleAgents
from cluster.agents.runner.status import Activity, AgentStatus
from cluster.runtime.clock import Clock, done_by
from cluster.runtime.randomness import Entropy
from cluster.runtime.together import end_all
from swoosh.client import Client, Rejected
from swoosh.client.board_view import BoardView
from swoosh.client.tasks import QUIET, Ending, Seen
from swoosh.hlc import duration_text
from swoosh.state import AttemptCause, AttemptOutcome, AttemptRole

RETRY_SECONDS = 0.05
"""The first pause of an agent that another one has beaten to a task."""
RETRY_CHOICES = 32
"""Such an agent then picks one of so many tasks at random."""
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


class Shared:
    """What all pools of one process share: the view of the board, and which tasks their agents have chosen."""

    def __init__(self) -> None:
        self.view = BoardView()
        self.pools: list[Pool] = []
        self.running: list[Agent] = []
        """The agents that run. With ``until_done``, they end together."""
        self._chosen: Counter[tuple[AttemptRole, str, int]] = Counter()
        """How many agents are at a task, by role, task and its number of claims when they chose it. A task that is
        claimed and given back is thus free again, even while its last agent still cleans up."""
        self._offers: scheduling.Offers | None = None

    def offers(self, board: Seen) -> scheduling.Offers:
        """What this board offers to agents."""
        if self._offers is None or self._offers.board is not board:
            self._offers = scheduling.Offers(board)
        return self._offers

    def agents_at(self, role: AttemptRole, task: str, board: Seen) -> int:
        """How many agents in this role have chosen the task as it is now."""
        return self._chosen[role, task, board.tasks[task].claims]

    @contextmanager
    def choosing(self, agent: Agent, task: str, board: Seen) -> Iterator[None]:
        """Count the agent as being at the task while the block lasts."""
        chosen = Counter([(agent.role, task, board.tasks[task].claims)])
        self._chosen += chosen
        try:
            yield
        finally:
            self._chosen -= chosen
            for pool in self.pools:
                if pool is not agent.pool:  # its agents may have passed over the task; this agent looks for its own
                    pool.idle[agent.role].wake_first()


class Pool:
    """What the agents with one command share.

    Args:
        say: tells the user what happens.
        observe: gets each new status of an agent.
        shared: what it shares with the other pools of the process, if there are any.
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
        shared: Shared | None = None,
    ) -> None:
        self.launcher, self.repository, self.options = launcher, repository, options
        self.clock, self.entropy, self.say, self.observe, self.reserve = clock, entropy, say, observe, reserve
        self.availability = {role: Availability() for role in AttemptRole}
        self.size: Counter[AttemptRole] = Counter()
        self.idle = {role: IdleAgents[Agent](clock) for role in AttemptRole}
        self.shared = shared or Shared()
        self.shared.pools.append(self)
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
                for idle in self.idle.values():
                    idle.wake_first()


class Agent(ABC):
    """One worker or reviewer. ``client`` signs with its key."""

    role: AttemptRole

    def __init__(self, identity: Identity, client: Client, project: str, pool: Pool) -> None:
        self.identity, self.pool, self.availability = identity, pool, pool.availability[self.role]
        self.connection = Connection(client, project, pool.clock, pool.options.lease, self.say, pool.shared.view)
        self._idle = pool.idle[self.role]
        pool.size[self.role] += 1
        self._said = ""
        self._status = AgentStatus(identity.public_name, Activity.IDLE, pool.clock.monotonic())

    @abstractmethod
    def wanted(self, board: Seen) -> list[str]:
        """The tasks that this agent could take now, the best first."""

    def places(self, task: str, board: Seen) -> int:
        """How many agents in this role the task needs at the same time."""
        return 1

    @abstractmethod
    async def take(self, task: str, board: Seen) -> Result:
        """Make an attempt, unless another agent is faster."""

    async def run(self) -> bool:
        """Take one task after the other. If the agent ends by itself, returns whether it did what it was asked to."""
        why = ""
        self.show(Activity.IDLE)
        self.pool.shared.running.append(self)
        try:
            return await self._run()
        except (_Stops, Rejected) as error:
            why = str(error)
            self.say(f"stops: {why}")
            return False
        finally:
            self.pool.shared.running.remove(self)
            self._idle.wake_all()  # they may have to end for the same reason
            self.show(Activity.STOPPED, detail=why)

    async def _run(self) -> bool:
        pool, options = self.pool, self.pool.options
        missed = 0
        while not self.availability.only_fails(pool.size[self.role]):
            self._idle.begin_read()
            news, board = pool.news, await self.connection.read()
            if options.until_done and self._is_all_done(board):
                self._idle.wake_all()
                patience = DELAYED_MERGE_SECONDS if scheduling.has_delayed_merge(board) else 0.0
                if not patience or not await done_by(pool.clock, pool.clock.monotonic() + patience, news):
                    return True
                continue
            tasks = list(islice(self._free_tasks(board), RETRY_CHOICES if missed else 1))
            pause = self._pause_seconds() if tasks else 0.0
            if pause or not tasks:
                missed = 0
                await self._rest(board, pause)
                continue
            task = tasks[int(pool.entropy.random() * len(tasks))] if missed else tasks[0]
            with pool.shared.choosing(self, task, board):
                self._wake_next(board)
                result = await self.take(task, board)
            if result is Result.NOT_STARTED:  # other processes may want the same tasks, so it tries another one, later
                missed += 1
                seconds = pool.entropy.random() * min(RETRY_SECONDS * 2 ** min(missed, 20), IDLE_SECONDS)
                await done_by(pool.clock, pool.clock.monotonic() + seconds, news)
            elif options.once:
                return result is Result.SUBMITTED
            else:
                missed = 0
        raise _Stops(ONLY_FAILS)

    def _free_tasks(self, board: Seen) -> Iterator[str]:
        """The tasks that this agent wants, and that not enough others in its process have chosen, the best first."""
        shared, wanted = self.pool.shared, self.availability.in_order(self.wanted(board))
        return (task for task in wanted if shared.agents_at(self.role, task, board) < self.places(task, board))

    def _wake_next(self, board: Seen) -> None:
        """Wake the first idle agent for which there is work."""
        for other in self._idle.agents:
            if any(other._free_tasks(board)):
                self._idle.wake(other)
                return
            if other._status.activity is not Activity.IDLE:
                other.show(Activity.IDLE)

    async def _rest(self, board: Seen, pause: float) -> None:
        """Wait until there may be work. ``pause`` is for how many seconds the pool must not start the work there is."""
        if not pause:
            self.show(Activity.IDLE)
            self._wake_next(board)
        else:
            for other in self._idle.agents:
                if any(other._free_tasks(board)):
                    other.show(Activity.PAUSED, detail=self._status.detail)
        await self._idle.rest(self, pause or IDLE_SECONDS)

    def _is_all_done(self, board: Seen) -> bool:
        """Whether only a person can help. New reviewers first look at what earlier ones have left to a person, and the
        workers stay meanwhile, because a rejection gives them work."""
        running = self.pool.shared.running
        return scheduling.only_a_person_can_help(board) and not any(each.wanted(board) for each in running)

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
        if (
            isinstance(result, Unavailability)
            and result.cause is AttemptCause.MACHINE
            and self.pool.repository.shortage()
        ):
            return outcomes.unavailability(result)  # nobody is to blame, and the pool waits until there is room again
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
