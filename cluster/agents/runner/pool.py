"""The agents of one process that run the same command, and the loop that each of them follows.

An agent reads the board, asks ``policy/attempts/pool.py`` what to do, does it, and starts over. worker.py and
reviewer.py say what it does with a task.

Idle agents cost nothing. A change of the board wakes one agent of each role. Each agent that has read the board wakes
one more, but only if there is work for that one. No agent tries a task that another one in its process has chosen.

Running agents do not read the board to learn of a stop, a message or a spent budget. The process reads it once for all
of them, and only after a step that can matter to them.
"""

from __future__ import annotations

import asyncio
from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext, suppress
from dataclasses import dataclass
from enum import Enum, auto
from math import inf

from cluster.agents.evidence.examiner import Examiner
from cluster.agents.evidence.policy.conclusions import EvidenceMode
from cluster.agents.interfaces import AgentIdentity, Launcher, Repository
from cluster.agents.policy.attempts import pool as policy
from cluster.agents.policy.attempts.availability import Availability, RunFacts
from cluster.agents.policy.attempts.pool import Finish, Idle, Queue, Quit, Situation, Take, Wait
from cluster.agents.policy.rules import CHECK_SECONDS
from cluster.agents.policy.runs import Unavailability
from cluster.agents.policy.scheduling import scheduler
from cluster.agents.policy.scheduling.review_limits import Retry
from cluster.agents.policy.scheduling.routing import Workers, present, worker_pool
from cluster.agents.policy.status.task_wording import until_text
from cluster.agents.policy.text import short_line
from cluster.agents.runner.connection import Connection, SharedView
from cluster.agents.runner.idle import IDLE_SECONDS, IdleAgents
from cluster.agents.runner.memory import Memory
from cluster.agents.runner.run_budget import RunBudget
from cluster.agents.runner.status import Activity, AgentStatus
from cluster.agents.runner.supervisor import LOOK_SECONDS, in_background
from cluster.runtime.clock import Bell, Clock, done_by
from cluster.runtime.randomness import Entropy
from cluster.runtime.together import end_all, until_one_ends
from swoosh.client import Client, ClientError, Rejected
from swoosh.client.tasks import Ending, Seen, Snapshot
from swoosh.hlc import duration_text
from swoosh.state import AgentPool, AttemptCause, AttemptRole, Budget, TaskRules, TaskState

REREAD_SECONDS = 20.0
"""While agents run, the board is read at least this often, in case the news was missed."""
STOP_SECONDS = 10.0
"""How long an agent that is being stopped waits for the cluster and the remote."""
REMINDER_SECONDS = 1_800.0
"""After what time the user is told again that agents wait for memory."""
DETAIL_CHARS = 600
"""Of an agent's status. The report shows all of it, with the advice in the reason for a pause."""


@dataclass(frozen=True, slots=True)
class OnlyGoal:
    """The one goal that workers may take, and the commit on which they plan for it."""

    name: str
    commit: str


@dataclass(frozen=True, slots=True)
class Options:
    """How the user wants the agents to work.

    Attributes:
        lease: for how many seconds a task stays with an agent that sends no heartbeat.
        once: each agent ends after one attempt.
        until_done: the agents end when only a person can help, or the day's budget is spent.
        labels: workers take tasks that need no other labels than these.
        memory: how many bytes all attempts may take together.
        run_budget: what all agents may use together.
        evidence: how work is tested before its review.
        check_seconds: how long a check of their work may take.
    """

    lease: float = 60.0
    once: bool = False
    until_done: bool = False
    only_goal: OnlyGoal | None = None
    labels: tuple[str, ...] = ()
    memory: int | None = None
    run_budget: Budget | None = None
    evidence: EvidenceMode = EvidenceMode.OFF
    check_seconds: float = CHECK_SECONDS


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

    def __init__(self, memory: Memory | None = None, budget: RunBudget | None = None) -> None:
        self.view, self.memory, self.budget = SharedView(), memory, budget
        self.pools: list[Pool] = []
        self.running: list[Agent] = []
        """The agents that run. With ``until_done``, they end together."""
        self._chosen: Counter[tuple[AttemptRole, str, int]] = Counter()
        """How many agents are at a task, by role, task and its number of claims when they chose it. A task that is
        claimed and given back is thus free again, even while its last agent still cleans up."""
        self._offers: scheduler.Offers | None = None
        self.news: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        """Is done when the board has changed, and is then replaced."""
        self._outdated = asyncio.Event()
        """Is set when the view lacks a step that running agents must learn of."""

    async def listen(self, client: Client, project: str, clock: Clock) -> None:
        """Pass on the changes of the board to idle and running agents, until this is cancelled."""

        async def watch() -> None:
            with suppress(ClientError):
                async for event in client.watch(project):
                    self.hear(event.transition)
            await asyncio.Event().wait()  # without news, the board is still read now and then

        await until_one_ends(watch(), self._keep_view_current(client, project, clock))

    def hear(self, transition: str) -> None:
        """Note that the board has taken a step."""
        if policy.concerns_idle_agents(transition, self._offers):
            told, self.news = self.news, asyncio.get_running_loop().create_future()
            told.set_result(None)
            for pool in self.pools:
                for idle in pool.idle.values():
                    idle.wake_first()
        if policy.concerns_running_agents(
            transition, self.view.latest.board.rules if self.view.latest else TaskRules()
        ):
            self._outdated.set()

    async def _keep_view_current(self, client: Client, project: str, clock: Clock) -> None:
        """Read the board for the running agents. One that takes a task later reads it by itself."""
        while True:
            async with in_background(self._outdated.wait()) as is_outdated:
                await done_by(clock, clock.monotonic() + REREAD_SECONDS, is_outdated)
            self._outdated.clear()
            if self._chosen:
                try:
                    await self.view.read(client, project)
                except ClientError:
                    self._outdated.set()
                await clock.sleep(LOOK_SECONDS)

    def wake_queued(self) -> None:
        """Have the agents that wait for memory look again."""
        for pool in self.pools:
            for role in pool.queued:
                pool.idle[role].wake_first()

    def offers(self, board: Seen) -> scheduler.Offers:
        """What this board offers to agents."""
        if self._offers is None or self._offers.board is not board:
            workers = self.workers()
            reviewers = present(self._announced, AttemptRole.REVIEW, workers.now_ms)
            self._offers = scheduler.Offers(board, workers, has_reviewers=bool(reviewers))
        return self._offers

    def workers(self) -> Workers:
        """The workers that are present: those that have announced themselves, and those of this process."""
        own = (worker_pool(pool.options.labels) for pool in self.pools if pool.size[AttemptRole.WORK])
        return Workers.of(self._announced, self.pools[0].clock.wall_us() // 1000, *own)

    @property
    def _announced(self) -> Mapping[str, AgentPool]:
        return self.view.latest.pools if self.view.latest else {}

    def unclaimed(self, board: Seen) -> list[str]:
        """The tasks that workers of this process have chosen, and that are still open on this board."""
        chosen = (
            (name, claims, board.tasks.get(name)) for role, name, claims in self._chosen if role is AttemptRole.WORK
        )
        return [name for name, claims, task in chosen if task and (task.state, task.claims) == (TaskState.OPEN, claims)]

    def agents_at(self, role: AttemptRole, task: str, board: Seen) -> int:
        """How many agents in this role have chosen the task as it is now."""
        return self._chosen[role, task, board.tasks[task].claims]

    @contextmanager
    def choosing(self, agent: Agent, task: str, board: Seen) -> Iterator[None]:
        """Count the agent as being at the task while the block lasts."""
        chosen = Counter([(agent.role, task, board.tasks[task].claims)])
        self._chosen += chosen
        agent.pool.busy[agent.role] += 1
        try:
            yield
        finally:
            self._chosen -= chosen
            agent.pool.busy[agent.role] -= 1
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
        *,
        examiner: Examiner,
    ) -> None:
        self.examiner = examiner
        self.launcher, self.repository, self.options = launcher, repository, options
        self.clock, self.entropy, self.say, self.observe, self.reserve = clock, entropy, say, observe, reserve
        self.availability = {role: Availability() for role in AttemptRole}
        self.size: Counter[AttemptRole] = Counter()
        self.busy: Counter[AttemptRole] = Counter()
        """How many of its agents in each role are at a task."""
        self.idle = {role: IdleAgents[Agent](clock) for role in AttemptRole}
        self.changed = {role: Bell() for role in AttemptRole}
        """Rings when agents in this role may have started, paused, gone on or ended."""
        self.shared = shared or Shared()
        self.shared.pools.append(self)
        self.retries: dict[tuple[str, int], Retry] = {}
        """For the submissions on which its reviewers came to no verdict, by task and attempt."""
        self.announced: dict[AttemptRole, Wait] = {}
        """For each role, the reason to wait that the user was told last, unless one of its agents has gone on since."""
        self.queued: set[AttemptRole] = set()
        """The roles in which its agents wait for memory."""
        self.reminder_due = -inf
        """From when on the user is told of that again."""


class Agent(ABC):
    """One worker or reviewer. ``client`` signs with its key."""

    role: AttemptRole

    def __init__(self, identity: AgentIdentity, client: Client, project: str, pool: Pool) -> None:
        self.identity, self.pool, self.availability = identity, pool, pool.availability[self.role]
        self.connection = Connection(client, project, pool.clock, pool.options.lease, self.say, pool.shared.view)
        self._idle = pool.idle[self.role]
        pool.size[self.role] += 1
        self._beaten = 0
        """How often in a row another agent was faster at a task."""
        self._said = ""
        self._status = AgentStatus(identity.public_name, Activity.IDLE, pool.clock.monotonic())

    @abstractmethod
    def wanted(self, board: Seen) -> Iterable[str]:
        """The tasks that this agent could take now, the best first."""

    def places(self, task: str, board: Seen) -> int:
        """How many agents in this role the task needs at the same time."""
        return 1

    def idle_seconds(self, board: Seen) -> float:
        """After what time an idle agent may want a task although the board has not changed."""
        return IDLE_SECONDS

    @abstractmethod
    async def take(self, task: str, board: Seen) -> Result:
        """Make an attempt, unless another agent is faster."""

    async def run(self) -> bool:
        """Take one task after the other. If the agent ends by itself, returns whether it did what it was asked to."""
        self.show(Activity.IDLE)
        self.pool.shared.running.append(self)
        try:
            return await self._run()
        except Rejected as error:
            self._show_stopped(str(error))
            return False
        finally:
            self.pool.shared.running.remove(self)
            self.pool.queued.discard(self.role)
            self.pool.changed[self.role].ring()
            self._idle.wake_all()  # they may have to end for the same reason
            if self._status.activity is not Activity.STOPPED:
                self.show(Activity.STOPPED)

    async def _run(self) -> bool:
        pool, clock = self.pool, self.pool.clock
        while True:
            for bell in pool.changed.values():  # a cooldown of the workers may hold for the reviewers too
                bell.ring()
            self._idle.begin_read()
            news, snapshot = pool.shared.news, await self.connection.snapshot()
            decision = policy.decide(self._situation(snapshot))
            if self.role in pool.queued and not isinstance(decision, Queue):
                pool.queued.remove(self.role)
                pool.shared.wake_queued()  # they may have let this agent go first
            match decision:
                case Take(tasks):
                    result = await self._take_one(tasks, snapshot.board, news)
                    if pool.options.once and result is not Result.NOT_STARTED:
                        return result is Result.SUBMITTED
                case Idle():
                    await self._rest(snapshot.board)
                case Queue(reason):
                    await self._queue(reason, snapshot.board)
                case Wait() as wait:
                    await self._wait(wait, snapshot.board)
                case Quit(cause, reason):
                    self._show_stopped(reason, cause)
                    return False
                case Finish(grace, hold):
                    self._idle.wake_all()
                    if grace and await done_by(clock, clock.monotonic() + grace, news):
                        continue
                    if hold:
                        self._show_stopped(hold.reason, hold.cause)
                    return True

    def _situation(self, snapshot: Snapshot) -> Situation:
        pool, candidates = self.pool, policy.candidates(self._free_tasks(snapshot.board), self._beaten)
        return Situation(
            snapshot=snapshot,
            workers=pool.shared.workers(),
            now_ms=self.connection.now_ms,
            availability=self.availability,
            agents=pool.size[self.role],
            candidates=candidates,
            wanted=(task for agent in pool.shared.running for task in agent.wanted(snapshot.board)),
            shortage=pool.repository.shortage() if candidates else None,
            once=pool.options.once,
            until_done=pool.options.until_done,
            no_room=self._why_no_room() if candidates else None,
            run_hold=pool.shared.budget.hold() if pool.shared.budget else None,
        )

    def _why_no_room(self) -> str | None:
        """Reviews go first. Otherwise each worker that ends would begin again, and nothing would be merged."""
        shared = self.pool.shared
        why = shared.memory.why_no_room(self.pool.launcher.name, self.role) if shared.memory else None
        yields = self.role is AttemptRole.WORK and any(AttemptRole.REVIEW in each.queued for each in shared.pools)
        return why or ("a review goes first" if yields else None)

    async def _take_one(self, tasks: Sequence[str], board: Seen, news: asyncio.Future[None]) -> Result:
        pool, task = self.pool, self._pick(tasks, board)
        pool.announced.pop(self.role, None)
        with pool.shared.choosing(self, task, board):
            self._wake_next(board)
            result = await self._take_measured(task, board)
        self._beaten = self._beaten + 1 if result is Result.NOT_STARTED else 0
        if self._beaten:
            seconds = policy.retry_seconds(self._beaten, pool.entropy.random())
            await done_by(pool.clock, pool.clock.monotonic() + seconds, news)
        return result

    async def _take_measured(self, task: str, board: Seen) -> Result:
        shared = self.pool.shared
        if shared.memory is None:
            return await self.take(task, board)
        try:
            with shared.memory.measuring(self.pool.launcher.name, self.role) as measurement:
                result = await self.take(task, board)
                measurement.is_typical = result is Result.SUBMITTED and not board.tasks[task].goal
                return result
        finally:
            shared.wake_queued()

    def _pick(self, tasks: Sequence[str], board: Seen) -> str:
        """One of these tasks at random; if possible, one that shares no files with unmerged work."""
        if len(tasks) == 1:
            return tasks[0]
        shared = self.pool.shared
        among = shared.offers(board).without_overlap(tasks, shared.unclaimed(board)) or tasks
        return among[int(self.pool.entropy.random() * len(among))]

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
            if other._status.activity is not Activity.IDLE or other._status.detail:
                other.show(Activity.IDLE)

    async def _rest(self, board: Seen) -> None:
        """Wait until there may be work."""
        self._beaten = 0
        if (told := self.pool.announced.get(self.role)) and told.is_hold:
            del self.pool.announced[self.role]
        self.show(Activity.IDLE)
        self._wake_next(board)
        await self._idle.rest(self, self.idle_seconds(board))

    async def _queue(self, reason: str, board: Seen) -> None:
        """Wait for memory, and show that for all idle agents that have work."""
        pool, detail = self.pool, f"waits for memory: {reason}"
        pool.queued.add(self.role)
        if pool.clock.monotonic() >= pool.reminder_due:
            pool.reminder_due = pool.clock.monotonic() + REMINDER_SECONDS
            self.say(detail)
        for agent in (self, *self._idle.agents):
            if any(agent._free_tasks(board)):
                agent.show(Activity.IDLE, detail=detail)
        await self._idle.rest(self, policy.SHORTAGE_SECONDS)

    async def _wait(self, wait: Wait, board: Seen) -> None:
        """Wait, say why once for the pool, and show it for all idle agents that it concerns."""
        self._beaten, doing, detail = 0, "starts nothing for now", wait.reason
        if cooldown := wait.cooldown:
            others = ", as do the others with its command" if self.pool.size[self.role] > 1 else ""
            doing = f"pauses for {duration_text(cooldown.until_ms - cooldown.since_ms)}{others}"
            detail = f"{until_text(cooldown.until_ms)}: {wait.reason}"
        if not wait.continues(self.pool.announced.get(self.role)):
            self.say(f"{doing}: {wait.reason}")
        self.pool.announced[self.role] = wait
        for agent in (self, *self._idle.agents):
            if wait.is_hold or any(agent._free_tasks(board)):
                agent.show(Activity.PAUSED, detail=detail, cause=wait.cause)
        await self._idle.rest(self, wait.seconds)

    def settle(self, task: str, began_ms: int, result: Ending | Unavailability) -> Ending:
        """Note what a run has shown about the command, and return the outcome for the task."""
        memory = self.pool.shared.memory
        is_short = bool(self.pool.repository.shortage() or (memory and memory.is_exhausted))
        run = RunFacts(began_ms, self.connection.now_ms, self.pool.size[self.role], is_short)
        for role, other in self.pool.availability.items():
            if role is not self.role:
                other.note_other_role(result, run)
        return self.availability.settle(task, result, run)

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

    def _show_stopped(self, reason: str, cause: AttemptCause | None = None) -> None:
        self.say(f"stops: {reason}")
        self.show(Activity.STOPPED, detail=reason, cause=cause)

    def show(
        self, activity: Activity, task: str | None = None, detail: str = "", cause: AttemptCause | None = None
    ) -> None:
        """Update the agent's row in the live summary."""
        old = self._status
        since = old.since if (old.activity, old.task) == (activity, task) else self.pool.clock.monotonic()
        reviews = self.role is AttemptRole.REVIEW
        self._status = AgentStatus(old.agent, activity, since, task, short_line(detail, DETAIL_CHARS), reviews, cause)
        if self.pool.observe is not None:
            self.pool.observe(self._status)
