"""Manages the agents of one process that run the same command, and defines the loop that each agent follows.

An agent reads the board, asks ``policy/attempts/pool.py`` what to do, does it, and starts over. worker.py and
reviewer.py define what an agent does with a task.

Idle agents cause no load. A change of the board wakes one agent of each role. Each agent that has read the board wakes
one more agent, but only if there is work for that agent. No agent tries a task that another agent in its process has
chosen.

Running agents do not read the board to learn of a stop, a message or a spent budget. The process reads the board once
for all of them, and only after a step that can matter to them.
"""

import asyncio
from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext, suppress
from dataclasses import dataclass
from enum import Enum, auto
from math import inf

from cluster.agents.councils.seats import LocalCouncilMember
from cluster.agents.evidence.examiner import SubmissionExaminer
from cluster.agents.evidence.policy.conclusions import EvidenceMode
from cluster.agents.interfaces import AgentIdentity, Launcher, Repository
from cluster.agents.policy.attempts import pool as policy
from cluster.agents.policy.attempts.availability import AgentCommandAvailability, AgentRunCircumstances
from cluster.agents.policy.attempts.pool import (
    AgentDecisionInputs,
    FinishWorking,
    QuitEarly,
    StayIdle,
    TakeTask,
    WaitAndRetry,
    WaitForMemory,
)
from cluster.agents.policy.attempts.supervision import RunBlocker
from cluster.agents.policy.rules import CHECK_SECONDS
from cluster.agents.policy.runs import AgentUnavailability
from cluster.agents.policy.scheduling import scheduler
from cluster.agents.policy.scheduling.review_limits import ReviewRetryState
from cluster.agents.policy.scheduling.routing import PresentWorkerPools, build_local_worker_pool
from cluster.agents.policy.status.task_wording import format_until_time
from cluster.agents.workers.connection import AgentConnection, SharedBoardView
from cluster.agents.workers.discussion import ForgeLookup, find_no_forge
from cluster.agents.workers.idle import IDLE_POLL_SECONDS, IdleAgentQueue
from cluster.agents.workers.memory import MemoryTracker
from cluster.agents.workers.run_budget import RunBudget
from cluster.agents.workers.status import AgentActivity, AgentStatus
from cluster.agents.workers.supervisor import SUPERVISION_POLL_SECONDS, run_in_background
from cluster.common.text import format_name_list, to_short_line
from cluster.runtime.clock import Clock, WakeupSignal, wait_for_future_or_deadline
from cluster.runtime.randomness import Entropy
from cluster.runtime.together import cancel_and_wait, run_until_first_ends
from swoosh import limits
from swoosh.briefs import VERIFIER_LABEL
from swoosh.client import Client, ClientError, Rejected
from swoosh.client.tasks import BoardSnapshot, Ending, FullBoardSnapshot
from swoosh.hlc import duration_text
from swoosh.state import AgentPool, AttemptCause, AttemptRole, Budget, TaskRules, TaskState
from swoosh.status.task_waits import find_present_pools

BOARD_REFRESH_SECONDS = 20.0
"""While agents run, the board is read at least this often, in case a change was missed."""
STOP_TIMEOUT_SECONDS = 10.0
"""An agent that is being stopped waits at most this many seconds for the cluster and the git remote."""
MEMORY_REMINDER_SECONDS = 1_800.0
"""While agents wait for free memory, the user is reminded of that wait at this interval."""
STATUS_DETAIL_CHARS_MAX = 600
"""The detail text of an agent's status is cut to this many characters.

The run's report shows the whole detail text, which must have room for the advice in the reason for a pause.
"""


@dataclass(frozen=True, slots=True)
class SingleGoalRestriction:
    """Restricts workers to planning the single goal ``name``, on the files of ``commit``."""

    name: str
    commit: str


@dataclass(frozen=True, slots=True)
class PoolOptions:
    """Holds the user's settings for how the agents work.

    Attributes:
        lease: A task stays with an agent that sends no heartbeat for this many seconds.
        once: Each agent ends after one attempt.
        until_done: The agents end when only a person can help, or when the day's budget is spent.
        labels: Workers take only tasks that need no labels other than these.
        memory: All attempts together may use this many bytes.
        run_budget: It limits the tokens and cost of all agents together.
        evidence: It says how work is tested before its review.
        check_seconds: A check of an agent's work may take this many seconds.
    """

    lease: float = 60.0
    once: bool = False
    until_done: bool = False
    only_goal: SingleGoalRestriction | None = None
    labels: tuple[str, ...] = ()
    memory: int | None = None
    run_budget: Budget | None = None
    evidence: EvidenceMode = EvidenceMode.OFF
    check_seconds: float = CHECK_SECONDS


class AgentTurnOutcome(Enum):
    """Says what came of an agent's turn at a task: it submitted, did not submit, or never started."""

    SUBMITTED = auto()
    NOT_SUBMITTED = auto()
    NOT_STARTED = auto()
    """The agent did not start, because another agent already has the task."""


ReviewSlotReserver = Callable[[str, int], AbstractContextManager[bool]]
"""This is the type of a function that reserves one of a given number of reviewer slots for a task.

The context manager that it returns yields whether a slot was free.
"""


class SharedPoolState:
    """Holds the state that all pools of one process share: the view of the board, and which tasks their agents have
    chosen.
    """

    def __init__(self, memory: MemoryTracker | None = None, budget: RunBudget | None = None) -> None:
        self.view = SharedBoardView()
        self.memory = memory
        self.budget = budget
        self.runs_max: dict[AttemptRole, int] = {}
        """How many attempts and how many reviews may run at a time, if fewer than there are agents."""
        self.members: list[LocalCouncilMember] = []
        """The members of a council whose agents run in this process."""
        self.pools: list[LocalAgentPool] = []
        self.running: list[PoolAgent] = []
        """The agents that run. With ``until_done``, they end together."""
        self._chosen: Counter[tuple[AttemptRole, str, int]] = Counter()
        """How many agents are at a task, by role, task and its number of claims when they chose it. A task that is
        claimed and given back is thus free again, even while its last agent still cleans up."""
        self._chosen_by_key: Counter[tuple[AttemptRole, str, str]] = Counter()
        """The same by role, task and principal. The agents of a member share one key."""
        self._offers: scheduler.AvailableWork | None = None
        self.news: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        """Is done when the board has changed, and is then replaced."""
        self._outdated = asyncio.Event()
        """Is set when the view lacks a step that running agents must learn of."""

    async def relay_board_changes(self, client: Client, project: str, clock: Clock) -> None:
        """Pass on the changes of the board to idle and running agents, until this is cancelled."""

        async def watch() -> None:
            with suppress(ClientError):
                async for event in client.watch(project):
                    self.handle_transition(event.transition)
            await asyncio.Event().wait()  # without news, the board is still read now and then

        await run_until_first_ends(watch(), self._keep_board_view_current(client, project, clock))

    def handle_transition(self, transition: str) -> None:
        """React to a ``transition`` on the board.

        If it may have made work available, wake the idle agents. If it affects running agents, have the board read
        again. `swoosh resume` also ends the agents' cooldowns.
        """
        if transition == "AGENTS_RESUMED":
            for pool in self.pools:
                pool.end_cooldowns()
        if policy.can_change_available_tasks(transition, self._offers):
            self._wake_idle_agents()
        if policy.does_transition_affect_running_agents(
            transition, self.view.latest.board.rules if self.view.latest else TaskRules()
        ):
            self._outdated.set()

    def handle_council_role_change(self) -> None:
        """Make the agents of a council member announce the member's new role, and look for work again."""
        self._offers = None
        self._wake_idle_agents()
        for pool in self.pools:
            pool.wake_presence_announcers()

    def _wake_idle_agents(self) -> None:
        previous_news = self.news
        self.news = asyncio.get_running_loop().create_future()
        previous_news.set_result(None)
        for pool in self.pools:
            for idle in pool.idle.values():
                idle.wake_longest_idle_agent()

    async def _keep_board_view_current(self, client: Client, project: str, clock: Clock) -> None:
        """Keep the shared view of the board up to date while any agent is working on a task, until this coroutine is
        cancelled.

        While all agents are idle, nothing is read, since an agent reads the board itself before it takes a task.
        """
        while True:
            async with run_in_background(self._outdated.wait()) as is_outdated:
                await wait_for_future_or_deadline(clock, clock.monotonic() + BOARD_REFRESH_SECONDS, is_outdated)
            self._outdated.clear()
            if self._chosen:
                try:
                    await self.view.read(client, project)
                except ClientError:
                    self._outdated.set()
                await clock.sleep(SUPERVISION_POLL_SECONDS)

    def wake_agents_waiting_for_memory(self) -> None:
        """Wake the agents that wait for memory, so that they check again."""
        for pool in self.pools:
            for role in pool.queued:
                pool.idle[role].wake_longest_idle_agent()

    def get_available_work(self, board: BoardSnapshot) -> scheduler.AvailableWork:
        """Return the tasks and reviews that ``board`` offers to agents. The result is cached for the latest board."""
        if self._offers is None or self._offers.board is not board:
            workers = self.get_present_workers()
            reviewers = find_present_pools(self._announced_pools, AttemptRole.REVIEW, workers.now_ms)
            self._offers = scheduler.AvailableWork(board, workers, has_reviewers=bool(reviewers))
        return self._offers

    def get_present_workers(self) -> PresentWorkerPools:
        """Return the workers that are present: those that have announced themselves, and those of this process."""
        own = (build_local_worker_pool(pool.options.labels) for pool in self.pools if pool.size[AttemptRole.WORK])
        seated = (
            build_local_worker_pool((*self.pools[0].options.labels, *member.task_labels)) for member in self.members
        )
        return PresentWorkerPools.from_announced_pools(
            self._announced_pools, self.pools[0].clock.wall_us() // 1000, *own, *seated
        )

    @property
    def _announced_pools(self) -> Mapping[str, AgentPool]:
        return self.view.latest.pools if self.view.latest else {}

    def list_chosen_open_tasks(self, board: BoardSnapshot) -> list[str]:
        """Return the tasks that workers of this process have chosen, and that are still open on this board."""
        chosen = (
            (name, claims, board.tasks.get(name)) for role, name, claims in self._chosen if role is AttemptRole.WORK
        )
        return [name for name, claims, task in chosen if task and (task.state, task.claims) == (TaskState.OPEN, claims)]

    def count_agents_on_task(self, role: AttemptRole, task: str, board: BoardSnapshot) -> int:
        """Count this process's agents with the given ``role`` that have chosen ``task``.

        Count only those that chose it since it was last claimed.
        """
        return self._chosen[role, task, board.tasks[task].claims]

    def is_task_chosen_by_same_key(self, agent: PoolAgent, task: str) -> bool:
        """Return whether an agent with the same signing key and role as ``agent`` is working on ``task``.

        All agents of one council member share a key.
        """
        return (agent.role, task, agent.connection.principal) in self._chosen_by_key

    def has_reached_concurrency_limit(self, role: AttemptRole) -> bool:
        """Return whether no further agent with the given ``role`` may begin, because ``runs_max`` of them are
        already busy.
        """
        return role in self.runs_max and sum(pool.busy[role] for pool in self.pools) >= self.runs_max[role]

    @contextmanager
    def mark_task_chosen(self, agent: PoolAgent, task: str, board: BoardSnapshot) -> Iterator[None]:
        """Record that ``agent`` is working on ``task`` for the duration of the ``with`` block, so that other agents
        of this process do not choose the task.
        """
        chosen = Counter([(agent.role, task, board.tasks[task].claims)])
        with_key = Counter([(agent.role, task, agent.connection.principal)])
        self._chosen += chosen
        self._chosen_by_key += with_key
        agent.pool.busy[agent.role] += 1
        try:
            yield
        finally:
            self._chosen -= chosen
            self._chosen_by_key -= with_key
            agent.pool.busy[agent.role] -= 1
            for pool in self.pools:
                if pool is not agent.pool:  # its agents may have passed over the task; this agent looks for its own
                    pool.idle[agent.role].wake_longest_idle_agent()


class LocalAgentPool:
    """Holds the state that the agents of one process with the same command share.

    Args:
        say: This function tells the user what happens.
        observe: This function receives each new status of an agent.
        shared: The pool shares this state with the other pools of the process, if there are any.
        explain_ineffective_budget: While this function returns a reason, the pool's agents begin nothing.
    """

    def __init__(
        self,
        launcher: Launcher,
        repository: Repository,
        options: PoolOptions,
        clock: Clock,
        entropy: Entropy,
        say: Callable[[str], None],
        observe: Callable[[AgentStatus], None] | None = None,
        reserve: ReviewSlotReserver = lambda _task, _places: nullcontext(True),
        shared: SharedPoolState | None = None,
        *,
        examiner: SubmissionExaminer,
        find_forge: ForgeLookup = find_no_forge,
        explain_ineffective_budget: Callable[[TaskRules], str | None] = lambda _rules: None,
    ) -> None:
        self.explain_ineffective_budget = explain_ineffective_budget
        self.examiner = examiner
        self.find_forge = find_forge
        self.launcher = launcher
        self.repository = repository
        self.options = options
        self.clock = clock
        self.entropy = entropy
        self.say = say
        self.observe = observe
        self.reserve = reserve
        self.availability = {role: AgentCommandAvailability() for role in AttemptRole}
        self.size: Counter[AttemptRole] = Counter()
        self.busy: Counter[AttemptRole] = Counter()
        """How many of its agents in each role are at a task."""
        self.idle = {role: IdleAgentQueue[PoolAgent](clock) for role in AttemptRole}
        self.announcer_signals: list[WakeupSignal] = []
        """These are woken when its agents may have started, paused, gone on, ended or got another role."""
        self.shared = shared or SharedPoolState()
        self.shared.pools.append(self)
        self.retries: dict[tuple[str, int], ReviewRetryState] = {}
        """For the submissions on which its reviewers came to no verdict, by task and attempt."""
        self.announced: dict[AttemptRole, WaitAndRetry] = {}
        """For each role, the reason to wait that the user was told last, unless one of its agents has gone on since."""
        self.queued: set[AttemptRole] = set()
        """The roles in which its agents wait for memory."""
        self.reminder_due = -inf
        """From when on the user is told of that again."""

    def end_cooldowns(self) -> None:
        """Let the pool's agents try again at once."""
        for availability in self.availability.values():
            availability.end_cooldown()
        self.wake_presence_announcers()

    def wake_presence_announcers(self) -> None:
        """Wake the tasks that announce this pool's presence on the board, so that they report any change.

        The announcers of both roles are woken, since a cooldown of the workers may apply to the reviewers too.
        """
        for signal in self.announcer_signals:
            signal.wake()


class PoolAgent(ABC):
    """Runs the loop of one worker or reviewer.

    ``client`` signs with the agent's key. In a council, that is the key of the council ``member`` to which the agent
    belongs.
    """

    role: AttemptRole

    def __init__(
        self,
        identity: AgentIdentity,
        client: Client,
        project: str,
        pool: LocalAgentPool,
        member: LocalCouncilMember | None = None,
    ) -> None:
        self.identity = identity
        self.pool = pool
        self.availability = pool.availability[self.role]
        self.member = member
        if member and member not in pool.shared.members:
            pool.shared.members.append(member)
        self.connection = AgentConnection(client, project, pool.clock, pool.options.lease, self.say, pool.shared.view)
        self._idle = pool.idle[self.role]
        pool.size[self.role] += 1
        self._beaten = 0
        """How often in a row another agent was faster at a task."""
        self._said = ""
        self._status = AgentStatus(identity.public_name, AgentActivity.IDLE, pool.clock.monotonic())

    @property
    def labels(self) -> tuple[str, ...]:
        """These are the agent's labels as a worker: the labels that the user has given, and for a member of a
        council the label of its role, and that of a verifier.
        """
        labels = (*self.pool.options.labels, *(self.member.task_labels if self.member else ()))
        verifies = self.member and self.pool.launcher.can_verify and len(labels) < limits.LABELS_MAX
        return tuple(dict.fromkeys((*labels, VERIFIER_LABEL))) if verifies else labels

    @abstractmethod
    def list_candidate_tasks(self, board: BoardSnapshot) -> Iterable[str]:
        """Return the tasks that this agent could take now, best first."""

    def count_agents_needed(self, task: str, board: BoardSnapshot) -> int:
        """Return how many agents with this agent's role (worker or reviewer) ``task`` needs at the same time."""
        return 1

    def compute_idle_timeout(self, board: BoardSnapshot) -> float:
        """Return how many seconds an idle agent may wait before it looks for work again.

        After that time, it may be able to take a task even though the board has not changed.
        """
        return IDLE_POLL_SECONDS

    @abstractmethod
    async def attempt_task(self, task: str, board: BoardSnapshot) -> AgentTurnOutcome:
        """Make an attempt at the task, unless another agent is faster."""

    async def run(self) -> bool:
        """Take one task after another until the agent ends or is cancelled.

        Return True if the agent ended as the user asked, for example with all work done. Return False if it had to stop
        early, or if its single attempt submitted nothing.
        """
        self.update_status(AgentActivity.IDLE)
        self.pool.shared.running.append(self)
        try:
            return await self._run_decision_loop()
        except Rejected as error:
            self._report_stopped(str(error))
            return False
        finally:
            self.pool.shared.running.remove(self)
            self.pool.queued.discard(self.role)
            self.pool.wake_presence_announcers()
            self._idle.wake_all_agents()  # they may have to end for the same reason
            if self._status.activity is not AgentActivity.STOPPED:
                self.update_status(AgentActivity.STOPPED)

    async def _run_decision_loop(self) -> bool:
        pool = self.pool
        clock = self.pool.clock
        while True:
            pool.wake_presence_announcers()
            self._idle.mark_board_read_started()
            news = pool.shared.news
            snapshot = await self.connection.read_snapshot()
            decision = policy.decide_agent_action(self._collect_decision_inputs(snapshot))
            if self.role in pool.queued and not isinstance(decision, WaitForMemory):
                pool.queued.remove(self.role)
                pool.shared.wake_agents_waiting_for_memory()  # they may have let this agent go first
            match decision:
                case TakeTask(tasks):
                    result = await self._pick_and_attempt_task(tasks, snapshot.board, news)
                    if pool.options.once and result is not AgentTurnOutcome.NOT_STARTED:
                        return result is AgentTurnOutcome.SUBMITTED
                case StayIdle():
                    await self._wait_for_work(snapshot.board)
                case WaitForMemory(reason):
                    await self._wait_for_memory(reason, snapshot.board)
                case WaitAndRetry() as wait:
                    await self._pause_and_report_reason(wait, snapshot.board)
                case QuitEarly(cause, reason):
                    self._report_stopped(reason, cause)
                    return False
                case FinishWorking(grace, blocker):
                    self._idle.wake_all_agents()
                    if grace and await wait_for_future_or_deadline(clock, clock.monotonic() + grace, news):
                        continue
                    if blocker:
                        self._report_stopped(blocker.reason, blocker.cause)
                    return True

    def _collect_decision_inputs(self, snapshot: FullBoardSnapshot) -> AgentDecisionInputs:
        pool = self.pool
        candidates = policy.pick_candidate_tasks(self._iter_available_tasks(snapshot.board), self._beaten)
        return AgentDecisionInputs(
            snapshot=snapshot,
            workers=pool.shared.get_present_workers(),
            now_ms=self.connection.now_ms,
            availability=self.availability,
            agents=pool.size[self.role],
            candidates=candidates,
            wanted=(task for agent in pool.shared.running for task in agent.list_candidate_tasks(snapshot.board)),
            shortage=pool.repository.shortage() if candidates else None,
            once=pool.options.once,
            until_done=pool.options.until_done and all(member.is_settled for member in pool.shared.members),
            no_room=self._explain_memory_wait() if candidates else None,
            run_blocker=self._find_budget_blocker(snapshot.board.rules),
        )

    def _find_budget_blocker(self, rules: TaskRules) -> RunBlocker | None:
        if reason := self.pool.explain_ineffective_budget(rules):
            return RunBlocker(AttemptCause.BUDGET, reason)
        budget = self.pool.shared.budget
        return budget.find_reason_to_block_new_runs() if budget else None

    def _explain_memory_wait(self) -> str | None:
        """Return why this agent must wait for free memory, or None if it may begin.

        A worker also waits while a reviewer waits for memory. Otherwise each worker that ends would begin again at
        once, and nothing would be reviewed and merged.
        """
        shared = self.pool.shared
        why = shared.memory.explain_memory_shortage(self.pool.launcher.name, self.role) if shared.memory else None
        yields = self.role is AttemptRole.WORK and any(AttemptRole.REVIEW in each.queued for each in shared.pools)
        return why or ("a review goes first" if yields else None)

    async def _pick_and_attempt_task(
        self, tasks: Sequence[str], board: BoardSnapshot, news: asyncio.Future[None]
    ) -> AgentTurnOutcome:
        pool = self.pool
        task = self._pick_random_task(tasks, board)
        pool.announced.pop(self.role, None)
        with pool.shared.mark_task_chosen(self, task, board):
            self._wake_next_agent(board)
            result = await self._attempt_and_measure_memory(task, board)
        self._beaten = self._beaten + 1 if result is AgentTurnOutcome.NOT_STARTED else 0
        if self._beaten:
            seconds = policy.compute_claim_backoff_seconds(self._beaten, pool.entropy.random())
            await wait_for_future_or_deadline(pool.clock, pool.clock.monotonic() + seconds, news)
        return result

    async def _attempt_and_measure_memory(self, task: str, board: BoardSnapshot) -> AgentTurnOutcome:
        shared = self.pool.shared
        if shared.memory is None:
            return await self.attempt_task(task, board)
        try:
            with shared.memory.track_attempt_memory(self.pool.launcher.name, self.role) as measurement:
                result = await self.attempt_task(task, board)
                measurement.is_typical = result is AgentTurnOutcome.SUBMITTED and not board.tasks[task].goal
                return result
        finally:
            shared.wake_agents_waiting_for_memory()

    def _pick_random_task(self, tasks: Sequence[str], board: BoardSnapshot) -> str:
        """Pick one of ``tasks`` at random. Prefer a task that is not expected to touch the same files as unmerged
        work.
        """
        if len(tasks) == 1:
            return tasks[0]
        shared = self.pool.shared
        among = (
            shared.get_available_work(board).exclude_tasks_with_file_overlap(
                tasks, shared.list_chosen_open_tasks(board)
            )
            or tasks
        )
        return among[int(self.pool.entropy.random() * len(among))]

    def _iter_available_tasks(self, board: BoardSnapshot) -> Iterator[str]:
        """Yield the tasks that this agent could take, best first.

        Skip a task if enough other agents of this process have already chosen it.
        """
        shared = self.pool.shared
        if shared.has_reached_concurrency_limit(self.role) or (self.member and self.member.role is None):
            return
        for task in self.availability.order_problem_tasks_last(self.list_candidate_tasks(board)):
            has_place = shared.count_agents_on_task(self.role, task, board) < self.count_agents_needed(task, board)
            if has_place and not (self.member and shared.is_task_chosen_by_same_key(self, task)):
                yield task

    def _wake_next_agent(self, board: BoardSnapshot) -> None:
        """Wake the first idle agent that has an available task on ``board``."""
        for other in self._idle.agents:
            if any(other._iter_available_tasks(board)):
                self._idle.wake_agent(other)
                return
            if other._status.activity is not AgentActivity.IDLE or other._status.detail:
                other.update_status(AgentActivity.IDLE)

    async def _wait_for_work(self, board: BoardSnapshot) -> None:
        """Mark this agent as idle, and wait until a task may be available for it."""
        self._beaten = 0
        if (announced_wait := self.pool.announced.get(self.role)) and announced_wait.is_pause_or_budget:
            del self.pool.announced[self.role]
        if board.council and not (self.member or board.council.find_member_seat(self.connection.principal)):
            self.say("gets no work: the project has a council now. Start it again, so that it takes a seat")
        self.update_status(AgentActivity.IDLE)
        self._wake_next_agent(board)
        await self._idle.wait_until_woken(self, self.compute_idle_timeout(board))

    async def _wait_for_memory(self, reason: str, board: BoardSnapshot) -> None:
        """Wait until more memory may be free.

        Show the ``reason`` as the status of this agent and of all idle agents that have an available task.
        """
        pool = self.pool
        detail = f"waits for memory: {reason}"
        pool.queued.add(self.role)
        if pool.clock.monotonic() >= pool.reminder_due:
            pool.reminder_due = pool.clock.monotonic() + MEMORY_REMINDER_SECONDS
            self.say(detail)
        for agent in (self, *self._idle.agents):
            if any(agent._iter_available_tasks(board)):
                agent.update_status(AgentActivity.IDLE, detail=detail)
        await self._idle.wait_until_woken(self, policy.SHORTAGE_RECHECK_SECONDS)

    async def _pause_and_report_reason(self, wait: WaitAndRetry, board: BoardSnapshot) -> None:
        """Pause this agent as ``wait`` says.

        Print the reason once for the whole pool, and show it as the status of all idle agents that it affects.
        """
        self._beaten = 0
        doing = "starts nothing for now"
        detail = wait.reason
        if cooldown := wait.cooldown:
            others = ", as do the others with its command" if self.pool.size[self.role] > 1 else ""
            doing = f"pauses for {duration_text(cooldown.until_ms - cooldown.since_ms)}{others}"
            scope = f", only for {format_name_list(sorted(cooldown.only_tasks))}" if cooldown.only_tasks else ""
            doing += scope
            detail = f"{format_until_time(cooldown.until_ms)}{scope}: {wait.reason}"
        if not wait.is_same_wait_as(self.pool.announced.get(self.role)):
            self.say(f"{doing}: {wait.reason}")
        self.pool.announced[self.role] = wait
        keeps_failing = cooldown is not None and cooldown.why.keeps_failing
        for agent in (self, *self._idle.agents):
            if wait.is_pause_or_budget or any(agent._iter_available_tasks(board)):
                agent.update_status(AgentActivity.PAUSED, detail=detail, cause=wait.cause, keeps_failing=keeps_failing)
        await self._idle.wait_until_woken(self, wait.seconds)

    def record_run_and_decide_ending(self, task: str, began_ms: int, result: Ending | AgentUnavailability) -> Ending:
        """Record the ``result`` of a run, which updates the availability of the agent's command.

        Return the outcome of the attempt at ``task``.
        """
        memory = self.pool.shared.memory
        is_short = bool(self.pool.repository.shortage() or (memory and memory.is_machine_low_on_memory))
        is_council_review = self.member is not None and self.role is AttemptRole.REVIEW
        run = AgentRunCircumstances(
            began_ms, self.connection.now_ms, self.pool.size[self.role], is_short, is_council_review
        )
        for role, other in self.pool.availability.items():
            if role is not self.role:
                other.start_cooldown_for_other_role_error(result, run)
        return self.availability.record_run_and_decide_ending(task, result, run)

    async def await_with_stop_timeout(self, work: Awaitable[object]) -> bool:
        """Await ``work``, a call to the cluster or the git remote, for at most ``STOP_TIMEOUT_SECONDS``.

        Return whether the call finished in time.
        """
        doing = asyncio.ensure_future(work)
        clock = self.pool.clock
        try:
            if in_time := await wait_for_future_or_deadline(clock, clock.monotonic() + STOP_TIMEOUT_SECONDS, doing):
                doing.result()
            return in_time
        finally:
            await cancel_and_wait([doing])

    # --- telling the user ---------------------------------------------------------------------------------------------

    def say(self, text: str) -> None:
        """Print ``text`` for the user, prefixed with the agent's name, unless it repeats the agent's previous
        message.
        """
        if text != self._said:
            self.pool.say(f"{self.identity.public_name} {text}")
        self._said = text

    def _report_stopped(self, reason: str, cause: AttemptCause | None = None) -> None:
        self.say(f"stops: {reason}")
        self.update_status(AgentActivity.STOPPED, detail=reason, cause=cause)

    def update_status(
        self,
        activity: AgentActivity,
        task: str | None = None,
        detail: str = "",
        cause: AttemptCause | None = None,
        *,
        keeps_failing: bool = False,
    ) -> None:
        """Update the agent's row in the live summary."""
        old = self._status
        since = old.since if (old.activity, old.task) == (activity, task) else self.pool.clock.monotonic()
        reviews = self.role is AttemptRole.REVIEW
        self._status = AgentStatus(
            old.agent,
            activity,
            since,
            task,
            to_short_line(detail, STATUS_DETAIL_CHARS_MAX),
            reviews,
            cause,
            keeps_failing,
        )
        if self.pool.observe is not None:
            self.pool.observe(self._status)
