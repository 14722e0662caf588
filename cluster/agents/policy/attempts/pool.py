"""Decides what an agent of a pool does after it has read the board. The first matching rule applies:

1. It quits if its command keeps failing.
2. With ``until_done``, it finishes if only a person can help, or if the budget of the day or the run is spent.
3. It waits while the board or the budget of the run lets nothing begin.
4. It is idle if there is no task for it.
5. It waits while its machine is short of disk space, and during a cooldown of its command.
6. It queues while the running attempts leave no memory for another one.
7. It takes a task.

With ``once``, an agent quits where it would wait, but it does queue.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from enum import Enum, auto
from itertools import islice
from math import inf

from cluster.agents.policy.attempts import supervision
from cluster.agents.policy.attempts.availability import COMMAND_KEEPS_FAILING_REASON, CommandAvailability, Cooldown
from cluster.agents.policy.scheduling import scheduler
from cluster.agents.policy.scheduling.routing import PresentWorkers
from swoosh.client.tasks import PROGRESS_ONLY_TRANSITIONS, FullBoardSnapshot
from swoosh.state import AttemptCause, TaskRules

RETRY_SECONDS, RETRY_SECONDS_MAX = 0.05, 60.0
"""The first and the longest delay of an agent that another one has beaten to a task."""
CANDIDATE_COUNTS_BY_LOST_CLAIMS = (1, 1, 8, 32)
"""An agent picks at random among this many of the best tasks.

The index is the number of claims that it has lost in a row.
"""
DELAYED_MERGE_WAIT_SECONDS = 30.0
"""Agents that work until everything is done wait this long for a delayed merge."""
SHORTAGE_RECHECK_SECONDS = 15.0
_STEERING_TRANSITIONS = (
    *("TASK_STOPPED", "TASK_DROPPED", "TASK_RETURNED", "TASK_REOPENED", "TASK_JUDGED"),
    *("TASK_MESSAGED", "TASK_REQUEST_ANSWERED", "BUDGETS_SET", "AGENTS_PAUSED", "AGENTS_RESUMED"),
    *("TASK_STEERED", "TASK_DECLINED", "TASK_MERGED_AT_FORGE", "TASK_MERGE_MISSED"),
    "",  # steps may have been missed
)
_USAGE_TRANSITIONS = ("TASK_RENEWED", "TASK_DONE", "TASK_ATTEMPT_RECORDED")


@dataclass(frozen=True, slots=True, kw_only=True)
class AgentSituation:
    """Holds the facts from which one agent decides its next action.

    Attributes:
        agents: It counts the agents with the same command and role.
        candidates: They are the best tasks that this agent could take.
        wanted: They are the tasks that any agent of its process wants. At most one is read.
        shortage: It describes the resource that its machine is short of.
        no_room: It says why one more attempt would not fit into memory.
        run_hold: It is set once the budget of the run is spent.
    """

    snapshot: FullBoardSnapshot
    workers: PresentWorkers
    now_ms: int
    availability: CommandAvailability
    agents: int
    candidates: Sequence[str]
    wanted: Iterable[str]
    shortage: str | None
    once: bool
    until_done: bool
    no_room: str | None = None
    run_hold: supervision.WorkHold | None = None


@dataclass(frozen=True, slots=True)
class TakeTask:
    """Tells the agent to try to claim one of these tasks."""

    tasks: Sequence[str]


@dataclass(frozen=True, slots=True)
class StayIdle:
    """Tells the agent to stay idle until a task may be available."""


@dataclass(frozen=True, slots=True)
class WaitForMemory:
    """Tells the agent to wait until a running attempt ends or more memory is free. That needs no person."""

    reason: str


@dataclass(frozen=True, slots=True)
class AgentWait:
    """Tells the agent to start nothing, and to decide again after ``seconds`` or when the board changes."""

    cause: AttemptCause
    reason: str
    seconds: float
    cooldown: Cooldown | None = None

    @property
    def is_pause_or_budget(self) -> bool:
        """Return whether a pause or a budget causes the wait.

        That affects all agents, including those that have no task.
        """
        return self.cause in (AttemptCause.PAUSE, AttemptCause.BUDGET)

    def is_same_wait_as(self, other: AgentWait | None) -> bool:
        """Return whether this wait continues the other one. Its end and the figures in its reason may have changed."""
        return other is not None and self._comparison_key == other._comparison_key

    @property
    def _comparison_key(self) -> tuple[AttemptCause, int | None]:
        return self.cause, self.cooldown.number if self.cooldown else None


@dataclass(frozen=True, slots=True)
class QuitEarly:
    """Tells the agent to quit before the work is done."""

    cause: AttemptCause
    reason: str


@dataclass(frozen=True, slots=True)
class FinishWorking:
    """Tells the agent to end as the user has asked, unless the board changes within ``grace_seconds``.

    ``hold`` says why work is left.
    """

    grace_seconds: float = 0.0
    hold: supervision.WorkHold | None = None


def decide_agent_action(
    now: AgentSituation,
) -> TakeTask | StayIdle | WaitForMemory | AgentWait | QuitEarly | FinishWorking:
    """Decide what the agent does next."""
    if now.availability.is_command_broken(now.agents):
        return QuitEarly(AttemptCause.UNKNOWN, COMMAND_KEEPS_FAILING_REASON)
    board, hold = now.snapshot.board, now.run_hold or supervision.find_work_hold(now.snapshot, now.now_ms)
    if now.until_done and _is_all_done(now, hold):
        grace = DELAYED_MERGE_WAIT_SECONDS if scheduler.has_delayed_merge(board) else 0.0
        return FinishWorking(grace, None if scheduler.only_a_person_can_help(board, now.workers) else hold)
    if not hold and not now.candidates:
        return StayIdle()
    if (wait := _find_reason_to_wait(now, hold)) is None:
        return WaitForMemory(now.no_room) if now.no_room else TakeTask(now.candidates)
    is_hopeless = now.until_done and wait.cooldown is not None and wait.cooldown.is_waiting_futile
    return QuitEarly(wait.cause, wait.reason) if now.once or is_hopeless else wait


def _is_all_done(now: AgentSituation, hold: supervision.WorkHold | None) -> bool:
    """Return whether only a person can help, or a budget for all agents is spent and all accepted work is merged.

    New reviewers first look at the submissions that earlier ones have left to a person. The workers stay meanwhile,
    because a rejection gives them work.
    """
    if hold and hold.cause is AttemptCause.BUDGET:
        return not scheduler.has_claim_or_pending_merge(now.snapshot.board)
    return scheduler.only_a_person_can_help(now.snapshot.board, now.workers) and not any(now.wanted)


def _find_reason_to_wait(now: AgentSituation, hold: supervision.WorkHold | None) -> AgentWait | None:
    if hold:
        return AgentWait(hold.cause, hold.reason, (hold.until_ms - now.now_ms) / 1000 if hold.until_ms else inf)
    if now.shortage:
        return AgentWait(AttemptCause.MACHINE, now.shortage, SHORTAGE_RECHECK_SECONDS)
    if (cooldown := now.availability.cooldown) and cooldown.until_ms > now.now_ms:
        return AgentWait(cooldown.why.cause, cooldown.why.message, (cooldown.until_ms - now.now_ms) / 1000, cooldown)
    return None


# --- competing with other processes -----------------------------------------------------------------------------------


def pick_candidate_tasks(free: Iterable[str], beaten: int) -> list[str]:
    """Return the best of the free tasks. An agent that has lost more claims in a row (``beaten``) gets more
    candidates.
    """
    return list(islice(free, CANDIDATE_COUNTS_BY_LOST_CLAIMS[min(beaten, len(CANDIDATE_COUNTS_BY_LOST_CLAIMS) - 1)]))


def compute_claim_backoff_seconds(beaten: int, draw: float) -> float:
    """Return how long an agent waits after losing ``beaten`` claims in a row. ``draw`` is a random number below 1."""
    return draw * min(RETRY_SECONDS * (1 << min(beaten, 20)), RETRY_SECONDS_MAX)


# --- news -------------------------------------------------------------------------------------------------------------


def concerns_idle_agents(transition: str, offers: scheduler.AvailableWork | None) -> bool:
    """Return whether this transition can change which tasks the board offers."""
    return transition not in PROGRESS_ONLY_TRANSITIONS or (
        transition == "AGENTS_PRESENT" and bool(offers and offers.depends_on_pools)
    )


def concerns_running_agents(transition: str, rules: TaskRules) -> bool:
    """Return whether running attempts and reviews must be told about this transition."""
    return transition in _STEERING_TRANSITIONS or (
        transition in _USAGE_TRANSITIONS and bool(rules.task_budget or rules.day_budget)
    )


class PoolPresence(Enum):
    """Is the status that a pool reports to the board for its agents in one role."""

    AVAILABLE = auto()
    PAUSED = auto()
    GONE = auto()


def decide_pool_presence(
    running: int, cooldown: Cooldown | None, shortage: str | None, now_ms: int, *, is_member: bool = False
) -> PoolPresence:
    """Decide the status that a pool reports.

    Agents that wait in vain, such as for a login, count as gone until their command works again. A council's member
    is back after each cooldown, since only a task can show that, and no plan is locked for a member that is gone.
    """
    is_cooling = cooldown is not None and cooldown.until_ms > now_ms
    if not running or (cooldown and cooldown.is_waiting_futile and (is_cooling or not is_member)):
        return PoolPresence.GONE
    return PoolPresence.PAUSED if shortage or is_cooling else PoolPresence.AVAILABLE
