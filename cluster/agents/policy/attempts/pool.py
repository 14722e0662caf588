"""What an agent of a pool does after it has read the board. The first rule that fits decides:

1. It quits if its command only fails.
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
from cluster.agents.policy.attempts.availability import ONLY_FAILS, Availability, Cooldown
from cluster.agents.policy.scheduling import scheduler
from cluster.agents.policy.scheduling.routing import Workers
from swoosh.client.tasks import QUIET, Snapshot
from swoosh.state import AttemptCause, TaskRules

RETRY_SECONDS, RETRY_SECONDS_MAX = 0.05, 60.0
"""The first and the longest delay of an agent that another one has beaten to a task."""
RETRY_CHOICES = (1, 1, 8, 32)
"""Among how many of the best tasks an agent picks one at random, by how often in a row it was beaten."""
DELAYED_MERGE_SECONDS = 30.0
"""How long agents that work until all is done wait for a merge that is delayed."""
SHORTAGE_SECONDS = 15.0
_STEERING = (
    *("TASK_STOPPED", "TASK_DROPPED", "TASK_RETURNED", "TASK_REOPENED", "TASK_JUDGED"),
    *("TASK_MESSAGED", "TASK_REQUEST_ANSWERED", "BUDGETS_SET", "AGENTS_PAUSED", "AGENTS_RESUMED"),
    *("TASK_STEERED", "TASK_DECLINED", "TASK_MERGED_AT_FORGE", "TASK_MERGE_MISSED"),
    "",  # steps may have been missed
)
_USAGE = ("TASK_RENEWED", "TASK_DONE", "TASK_ATTEMPT_RECORDED")


@dataclass(frozen=True, slots=True, kw_only=True)
class Situation:
    """What one agent knows.

    Attributes:
        agents: how many have its command and role.
        candidates: the best tasks that it could take.
        wanted: the tasks that any agent of its process wants. At most one is read.
        shortage: what its machine is short of.
        no_room: why one more attempt would not fit into memory.
        run_hold: set once the budget of the run is spent.
    """

    snapshot: Snapshot
    workers: Workers
    now_ms: int
    availability: Availability
    agents: int
    candidates: Sequence[str]
    wanted: Iterable[str]
    shortage: str | None
    once: bool
    until_done: bool
    no_room: str | None = None
    run_hold: supervision.Hold | None = None


@dataclass(frozen=True, slots=True)
class Take:
    """Try to get one of these tasks."""

    tasks: Sequence[str]


@dataclass(frozen=True, slots=True)
class Idle:
    """Rest until there may be a task."""


@dataclass(frozen=True, slots=True)
class Queue:
    """Rest until a running attempt ends, or there is more memory. That needs no person."""

    reason: str


@dataclass(frozen=True, slots=True)
class Wait:
    """Begin nothing, and decide again after ``seconds`` or when the board changes."""

    cause: AttemptCause
    reason: str
    seconds: float
    cooldown: Cooldown | None = None

    @property
    def is_hold(self) -> bool:
        """Whether a pause or a budget is the cause. That concerns all agents, also those that have no task."""
        return self.cause in (AttemptCause.PAUSE, AttemptCause.BUDGET)

    def continues(self, other: Wait | None) -> bool:
        """Whether this is no news after the other wait. Its end and the figures in its reason may have changed."""
        return other is not None and self._identity == other._identity

    @property
    def _identity(self) -> tuple[AttemptCause, int | None]:
        return self.cause, self.cooldown.number if self.cooldown else None


@dataclass(frozen=True, slots=True)
class Quit:
    """End early."""

    cause: AttemptCause
    reason: str


@dataclass(frozen=True, slots=True)
class Finish:
    """End as the user has asked, unless the board changes within ``grace_seconds``. ``hold`` is why work is left."""

    grace_seconds: float = 0.0
    hold: supervision.Hold | None = None


def decide(now: Situation) -> Take | Idle | Queue | Wait | Quit | Finish:
    """What the agent does next."""
    if now.availability.only_fails(now.agents):
        return Quit(AttemptCause.UNKNOWN, ONLY_FAILS)
    board, hold = now.snapshot.board, now.run_hold or supervision.hold(now.snapshot, now.now_ms)
    if now.until_done and _is_all_done(now, hold):
        grace = DELAYED_MERGE_SECONDS if scheduler.has_delayed_merge(board) else 0.0
        return Finish(grace, None if scheduler.only_a_person_can_help(board, now.workers) else hold)
    if not hold and not now.candidates:
        return Idle()
    if (wait := _why_wait(now, hold)) is None:
        return Queue(now.no_room) if now.no_room else Take(now.candidates)
    is_hopeless = now.until_done and wait.cooldown is not None and wait.cooldown.is_hopeless
    return Quit(wait.cause, wait.reason) if now.once or is_hopeless else wait


def _is_all_done(now: Situation, hold: supervision.Hold | None) -> bool:
    """Whether only a person can help, or a budget for all agents is spent and all accepted work is merged.

    New reviewers first look at what earlier ones have left to a person, and the workers stay meanwhile, because a
    rejection gives them work.
    """
    if hold and hold.cause is AttemptCause.BUDGET:
        return not scheduler.is_finishing(now.snapshot.board)
    return scheduler.only_a_person_can_help(now.snapshot.board, now.workers) and not any(now.wanted)


def _why_wait(now: Situation, hold: supervision.Hold | None) -> Wait | None:
    if hold:
        return Wait(hold.cause, hold.reason, (hold.until_ms - now.now_ms) / 1000 if hold.until_ms else inf)
    if now.shortage:
        return Wait(AttemptCause.MACHINE, now.shortage, SHORTAGE_SECONDS)
    if (cooldown := now.availability.cooldown) and cooldown.until_ms > now.now_ms:
        return Wait(cooldown.why.cause, cooldown.why.message, (cooldown.until_ms - now.now_ms) / 1000, cooldown)
    return None


# --- competing with other processes -----------------------------------------------------------------------------------


def candidates(free: Iterable[str], beaten: int) -> list[str]:
    """The best of the free tasks. An agent that was often ``beaten`` to a task chooses among more."""
    return list(islice(free, RETRY_CHOICES[min(beaten, len(RETRY_CHOICES) - 1)]))


def retry_seconds(beaten: int, draw: float) -> float:
    """How long an agent waits after it was beaten so often in a row. ``draw`` is a random number below 1."""
    return draw * min(RETRY_SECONDS * (1 << min(beaten, 20)), RETRY_SECONDS_MAX)


# --- news -------------------------------------------------------------------------------------------------------------


def concerns_idle_agents(transition: str, offers: scheduler.Offers | None) -> bool:
    """Whether this step can change what the board offers."""
    return transition not in QUIET or (transition == "AGENTS_PRESENT" and bool(offers and offers.depends_on_pools))


def concerns_running_agents(transition: str, rules: TaskRules) -> bool:
    """Whether running attempts and reviews must learn of this step."""
    return transition in _STEERING or (transition in _USAGE and bool(rules.task_budget or rules.day_budget))


class Presence(Enum):
    """What a pool tells the board about its agents in one role."""

    AVAILABLE = auto()
    PAUSED = auto()
    GONE = auto()


def presence(running: int, cooldown: Cooldown | None, shortage: str | None, now_ms: int) -> Presence:
    """Agents that wait in vain, such as for a login, count as gone until their command works again."""
    if not running or (cooldown and cooldown.is_hopeless):
        return Presence.GONE
    return Presence.PAUSED if shortage or (cooldown and cooldown.until_ms > now_ms) else Presence.AVAILABLE
