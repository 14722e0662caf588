"""Defines the data from which views are built: the log's snapshot of a board, and the facts that only `swoosh up`
knows.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from functools import cached_property

from cluster.agents.policy.scheduling.routing import PresentWorkerPools
from cluster.agents.policy.status.queue_status import get_running_check
from cluster.agents.policy.status.task_status import TaskStatus, derive_task_status
from cluster.common.text import to_one_line
from swoosh import budgets
from swoosh.client.tasks import BoardSnapshot, FullBoardSnapshot
from swoosh.state import AgentPool, AttemptCause, AttemptRole, BoardTask, RunningCheck
from swoosh.status.problems import Problem
from swoosh.status.task_waits import BoardConditions, TaskWait, find_present_pools, find_task_wait

_SHOWN_PRINCIPAL_CHARS = 20


class AgentActivity(StrEnum):
    """Says what an agent is currently doing."""

    IDLE = "idle"
    WORKING = "working"
    REVIEWING = "reviewing"
    WAITING = "waiting"
    """The agent has asked a person something, and keeps its task."""
    PAUSED = "paused"
    """The agent may not begin an attempt now, because its command is unavailable, the machine lacks resources, a
    budget is spent, or a person has paused it.
    """
    STOPPED = "stopped"


@dataclass(frozen=True, slots=True)
class LocalAgent:
    """Describes an agent of the process that serves the view. The board knows only the agents that have claimed a task.

    Attributes:
        since_ms: Its activity began at this time of the wall clock.
        detail: It says what the agent does, or why it has paused or stopped.
        reviews: It is true if the agent reviews submissions.
        cause: It says why the agent has paused or stopped, if that is known.
        keeps_failing: It has paused because its command has failed with one task after the other.
    """

    name: str
    activity: AgentActivity
    since_ms: int
    task: str | None = None
    detail: str = ""
    reviews: bool = False
    cause: AttemptCause | None = None
    keeps_failing: bool = False

    @property
    def is_in_cooldown(self) -> bool:
        """Return whether the agent has paused after an error, so that `swoosh resume` lets it try again."""
        is_told_to_wait = self.cause in (None, AttemptCause.PAUSE, AttemptCause.BUDGET)
        return self.activity is AgentActivity.PAUSED and not is_told_to_wait

    @property
    def is_halted(self) -> bool:
        """Return whether the agent is paused or stopped for a stated reason.

        An agent that has stopped only because `swoosh up` has ended states no reason, and does not count as halted.
        """
        return self.activity in (AgentActivity.PAUSED, AgentActivity.STOPPED) and bool(self.detail)


@dataclass(frozen=True)
class BoardViewInputs:
    """Holds a project's board at the time ``now_ms``, with the other data from which views are built.

    Attributes:
        agents: These are the agents of this process. A node has none.
        names: It maps each principal to its registered name, as ``Board.names`` gives them.
        notices: They come from the drivers of this process.
        has_ended: `swoosh up` has ended, so nothing gets better by waiting.
        expected_workers: These pools count although they have left, since the next start brings them back.
    """

    project: str
    snapshot: FullBoardSnapshot
    now_ms: int
    agents: Sequence[LocalAgent] = ()
    names: Mapping[str, str] = field(default_factory=dict)
    notices: Sequence[Problem] = ()
    has_ended: bool = False
    expected_workers: Sequence[AgentPool] = ()

    @cached_property
    def board(self) -> BoardSnapshot:
        """This is the snapshot's board, with its rules and tasks."""
        return self.snapshot.board

    @cached_property
    def running_check(self) -> RunningCheck | None:
        """This is the check that is running now, or None."""
        return get_running_check(self.snapshot.queue, self.now_ms)

    @cached_property
    def workers(self) -> PresentWorkerPools:
        """These are the workers that are present on any machine."""
        return PresentWorkerPools.from_announced_pools(self.snapshot.pools, self.now_ms, *self.expected_workers)

    @cached_property
    def conditions(self) -> BoardConditions:
        """This is what the waits of the tasks depend on. Its reviewers are only those of other processes."""
        board = self.board
        return BoardConditions(
            board.rules,
            board.tasks,
            board.council,
            self.now_ms,
            hold=board.hold,
            is_day_budget_spent=bool(budgets.day_spent(board.rules, self.snapshot.usage, self.now_ms)),
            queue=self.snapshot.queue,
            workers=self.workers.pools,
            reviewers={} if self.has_ended else self.find_pools_of_other_processes(AttemptRole.REVIEW),
        )

    def find_task_wait(self, name: str) -> TaskWait | None:
        """Return what a task waits for, and so who must act on it."""
        return find_task_wait(name, self.board.tasks[name], self.conditions)

    @property
    def all_problems(self) -> list[Problem]:
        """This list combines the mergers' warnings from the replicated log with the notices of this process's
        drivers.
        """
        both = (*map(Problem.from_warning, self.snapshot.queue.warnings or ()), *self.notices)
        return list({each.cause_key: each for each in both}.values())

    def get_task_status(self, name: str) -> TaskStatus:
        """Return the status of a task."""
        return derive_task_status(name, self.board, self.running_check, self.workers)

    def find_pools_of_other_processes(self, role: AttemptRole) -> dict[str, AgentPool]:
        """Return the agent pools with the given ``role`` that other processes run, keyed by the principal of each
        pool's first agent.
        """
        pools = find_present_pools(self.snapshot.pools, role, self.now_ms)
        local = {agent.name for agent in self.agents}
        if self.board.council:  # the workers of a member share its key, and have its name with a number
            local = {name.rpartition("-")[0] for name in local}
        return {principal: pool for principal, pool in pools.items() if self.names.get(principal) not in local}

    def get_tasks_in_state(self, *states: str) -> dict[str, BoardTask]:
        """Return the tasks in these states, in the order in which they were added."""
        tasks = self.board.tasks
        return {name: tasks[name] for name in self.board.in_state(*states)}

    def get_principal_name(self, principal: str) -> str:
        """Return the registered name of ``principal``, or the first characters of the principal's id if it has no
        registered name.
        """
        return to_one_line(self.names.get(principal) or principal[:_SHOWN_PRINCIPAL_CHARS])
