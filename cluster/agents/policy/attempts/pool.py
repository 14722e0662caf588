"""Decides what an agent of a pool does after it has read the board. The first matching rule applies:

1. It quits if its command keeps failing.
2. With ``until_done``, it finishes if only a person can help, or if the budget of the day or the run is spent.
3. It waits while the board or the budget of the run lets nothing begin.
4. It is idle if there is no task for it.
5. It waits while its machine is short of disk space, and during a cooldown of its command that holds back its tasks.
6. It queues while the running attempts leave no memory for another one.
7. It takes a task.

With ``once``, an agent quits where it would wait, but it does queue, and waits for the end of a project's hold.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from enum import Enum, auto
from itertools import islice
from math import inf

from cluster.agents.policy.attempts import supervision
from cluster.agents.policy.attempts.availability import (
    COMMAND_KEEPS_FAILING_REASON,
    AgentCommandAvailability,
    AgentCooldown,
)
from cluster.agents.policy.scheduling import scheduler
from cluster.agents.policy.scheduling.routing import PresentWorkerPools
from swoosh.client.tasks import PROGRESS_ONLY_TRANSITIONS, FullBoardSnapshot
from swoosh.state import AttemptCause, TaskRules

RETRY_SECONDS, RETRY_SECONDS_MAX = 0.05, 60.0
"""The first and the longest delay of an agent that another one has beaten to a task."""
CANDIDATE_COUNTS_BY_LOST_CLAIMS = (1, 1, 8, 32)
"""Gives the number of top-ranked tasks among which an agent picks its next task at random.

The index is the number of consecutive claims that the agent has lost to other agents.
"""
DELAYED_MERGE_WAIT_SECONDS = 30.0
"""Agents that run until all work is done wait this many seconds for a delayed merge before they finish."""
SHORTAGE_RECHECK_SECONDS = 15.0
_STEERING_TRANSITIONS = (
    *("TASK_STOPPED", "TASK_DROPPED", "TASK_RETURNED", "TASK_REOPENED", "TASK_JUDGED", "BRIEF_REVISED"),
    *("BRIEF_CRITERION_UNMET", "BRIEF_STEERED", "TASK_RULES_CHANGED"),
    *("TASK_MESSAGED", "TASK_REQUEST_ANSWERED", "BUDGETS_SET", "AGENTS_PAUSED", "AGENTS_RESUMED"),
    *("TASK_STEERED", "TASK_ISSUE_CHANGED", "TASK_DECLINED", "TASK_MERGED_AT_FORGE", "TASK_MERGE_MISSED"),
    "",  # steps may have been missed
)
_HOLD_PREFIXES = ("POLICY_", "CONTROL_", "LICENSE_", "INGESTION_REJECTED")
"""The names of the transitions that can begin or end a hold start like this."""
_USAGE_TRANSITIONS = ("TASK_RENEWED", "TASK_DONE", "TASK_ATTEMPT_RECORDED", "BRIEF_PLANNED", "BRIEF_VERIFIED")


@dataclass(frozen=True, slots=True, kw_only=True)
class AgentDecisionInputs:
    """Holds the facts from which one agent of a pool decides its next action.

    Attributes:
        agents: It counts the agents with the same command and role.
        candidates: They are the top-ranked tasks that this agent could take.
        wanted: They are the tasks that any agent of the same process could take. Only the first is read.
        shortage: It describes the resource that the agent's machine is short of.
        no_room: It says why one more attempt would not fit into memory.
        run_blocker: It is set once the budget of the whole run is spent.
    """

    snapshot: FullBoardSnapshot
    workers: PresentWorkerPools
    now_ms: int
    availability: AgentCommandAvailability
    agents: int
    candidates: Sequence[str]
    wanted: Iterable[str]
    shortage: str | None
    once: bool
    until_done: bool
    no_room: str | None = None
    run_blocker: supervision.RunBlocker | None = None


@dataclass(frozen=True, slots=True)
class TakeTask:
    """Tells an agent to try to claim one of ``tasks``."""

    tasks: Sequence[str]


@dataclass(frozen=True, slots=True)
class StayIdle:
    """Tells the agent to stay idle until a task may be available."""


@dataclass(frozen=True, slots=True)
class WaitForMemory:
    """Tells an agent to wait until a running attempt ends or more memory is free.

    This wait ends without a person's help.
    """

    reason: str


@dataclass(frozen=True, slots=True)
class WaitAndRetry:
    """Tells the agent to start nothing, and to decide again after ``seconds`` or when the board changes."""

    cause: AttemptCause
    reason: str
    seconds: float
    cooldown: AgentCooldown | None = None

    @property
    def is_pause_or_budget(self) -> bool:
        """Return whether the agent waits because the agents are paused or a budget is spent.

        Such a wait affects all agents, including those that have no task.
        """
        return self.cause in (AttemptCause.PAUSE, AttemptCause.BUDGET)

    def is_same_wait_as(self, other: WaitAndRetry | None) -> bool:
        """Return whether this wait continues the wait ``other``, ignoring differences in duration and in the text
        of the reason.
        """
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
    """Tells an agent to exit, unless the board changes within ``grace_seconds``.

    It applies to an agent that runs until all work is done.

    If work remains because of a pause or a spent budget, ``blocker`` describes that cause.
    """

    grace_seconds: float = 0.0
    blocker: supervision.RunBlocker | None = None


def decide_agent_action(
    now: AgentDecisionInputs,
) -> TakeTask | StayIdle | WaitForMemory | WaitAndRetry | QuitEarly | FinishWorking:
    """Decide what the agent does next."""
    if now.availability.is_command_broken(now.agents):
        return QuitEarly(AttemptCause.UNKNOWN, COMMAND_KEEPS_FAILING_REASON)
    board = now.snapshot.board
    blocker = now.run_blocker or supervision.find_run_blocker(now.snapshot, now.now_ms)
    if now.until_done and _is_no_agent_work_left(now, blocker):
        grace = DELAYED_MERGE_WAIT_SECONDS if scheduler.has_delayed_merge(board) else 0.0
        return FinishWorking(grace, None if scheduler.is_automatic_work_exhausted(board, now.workers) else blocker)
    if not blocker and not now.candidates:
        return StayIdle()
    if (wait := _find_reason_to_wait(now, blocker)) is None:
        return WaitForMemory(now.no_room) if now.no_room else TakeTask(_list_tasks_without_cooldown(now))
    is_hopeless = now.until_done and wait.cooldown is not None and wait.cooldown.is_waiting_futile
    return QuitEarly(wait.cause, wait.reason) if (now.once and not board.hold) or is_hopeless else wait


def _is_no_agent_work_left(now: AgentDecisionInputs, blocker: supervision.RunBlocker | None) -> bool:
    """Return whether the agents have nothing more to do, so that they may finish.

    This is true in two cases:
    - All remaining tasks need a person.
    - A budget for all agents is spent, and all accepted work is merged.

    New reviewers first look at the submissions that earlier reviewers have left to a person. The workers stay during
    those reviews, because a rejection gives them work.
    """
    if blocker and blocker.cause is AttemptCause.BUDGET:
        return not scheduler.has_claim_or_pending_merge(now.snapshot.board)
    return scheduler.is_automatic_work_exhausted(now.snapshot.board, now.workers) and not any(now.wanted)


def _find_reason_to_wait(now: AgentDecisionInputs, blocker: supervision.RunBlocker | None) -> WaitAndRetry | None:
    if blocker:
        return WaitAndRetry(
            blocker.cause, blocker.reason, (blocker.until_ms - now.now_ms) / 1000 if blocker.until_ms else inf
        )
    if now.shortage:
        return WaitAndRetry(AttemptCause.MACHINE, now.shortage, SHORTAGE_RECHECK_SECONDS)
    if (cooldown := now.availability.cooldown) and not _list_tasks_without_cooldown(now):
        return WaitAndRetry(cooldown.why.cause, cooldown.why.message, (cooldown.until_ms - now.now_ms) / 1000, cooldown)
    return None


def _list_tasks_without_cooldown(now: AgentDecisionInputs) -> Sequence[str]:
    cooldown = now.availability.cooldown
    if cooldown is None or cooldown.until_ms <= now.now_ms:
        return now.candidates
    return [task for task in now.candidates if task not in cooldown.only_tasks] if cooldown.only_tasks else []


# --- competing with other processes -----------------------------------------------------------------------------------


def pick_candidate_tasks(free: Iterable[str], beaten: int) -> list[str]:
    """Return the first few of the ``free`` tasks as candidates for an agent's next claim.

    ``beaten`` counts the consecutive claims that the agent has lost to other agents. The higher it is, the more
    candidates are returned.
    """
    return list(islice(free, CANDIDATE_COUNTS_BY_LOST_CLAIMS[min(beaten, len(CANDIDATE_COUNTS_BY_LOST_CLAIMS) - 1)]))


def compute_claim_backoff_seconds(beaten: int, draw: float) -> float:
    """Return how long an agent waits after losing ``beaten`` claims in a row. ``draw`` is a random number below 1."""
    return draw * min(RETRY_SECONDS * (1 << min(beaten, 20)), RETRY_SECONDS_MAX)


# --- news -------------------------------------------------------------------------------------------------------------


def can_change_available_tasks(transition: str, offers: scheduler.AvailableWork | None) -> bool:
    """Return whether ``transition`` can change which tasks the board offers to idle agents."""
    return transition not in PROGRESS_ONLY_TRANSITIONS or (
        transition == "AGENTS_PRESENT" and bool(offers and offers.is_affected_by_pool_changes)
    )


def does_transition_affect_running_agents(transition: str, rules: TaskRules) -> bool:
    """Return whether running attempts and reviews must be notified of ``transition``."""
    return (
        transition in _STEERING_TRANSITIONS
        or transition.startswith(_HOLD_PREFIXES)
        or (transition in _USAGE_TRANSITIONS and bool(rules.task_budget or rules.day_budget))
    )


class PoolPresenceStatus(Enum):
    """Lists the statuses that a pool of agents can report to the board for its workers or its reviewers."""

    AVAILABLE = auto()
    PAUSED = auto()
    GONE = auto()


def decide_pool_presence(
    running: int, cooldown: AgentCooldown | None, shortage: str | None, now_ms: int, *, is_member: bool = False
) -> PoolPresenceStatus:
    """Decide whether a pool of agents reports itself as available, paused or gone.

    If waiting will not help, as with a missing login, the agents count as gone until their command works again. A
    council member is an exception, and counts as back after each cooldown. Only a task can show that its command works,
    and no plan is locked for a member that is gone.
    """
    is_cooling = cooldown is not None and cooldown.until_ms > now_ms and not cooldown.only_tasks
    if not running or (cooldown and cooldown.is_waiting_futile and (is_cooling or not is_member)):
        return PoolPresenceStatus.GONE
    return PoolPresenceStatus.PAUSED if shortage or is_cooling else PoolPresenceStatus.AVAILABLE
