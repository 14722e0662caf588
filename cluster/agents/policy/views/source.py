"""What a view is made from: the log's snapshot of a board, and what only `swoosh up` knows."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from functools import cached_property

from cluster.agents.policy.merging.problems import as_notice
from cluster.agents.policy.notices import Notice
from cluster.agents.policy.scheduling.routing import Workers, present
from cluster.agents.policy.status.queue_status import running_check
from cluster.agents.policy.status.task_status import TaskStatus, status_of
from cluster.agents.policy.text import one_line
from swoosh.client.tasks import Seen, Snapshot
from swoosh.state import AgentPool, AttemptCause, AttemptRole, BoardTask, RunningCheck

_PRINCIPAL_CHARS = 20


class Activity(StrEnum):
    """What an agent is busy with."""

    IDLE = "idle"
    WORKING = "working"
    REVIEWING = "reviewing"
    WAITING = "waiting"
    """It has asked a person something, and keeps its task."""
    PAUSED = "paused"
    """It may not begin an attempt now: because of its command, the machine, a budget or a person."""
    STOPPED = "stopped"


@dataclass(frozen=True, slots=True)
class LocalAgent:
    """An agent of the process that serves the view. The board knows only those that have claimed a task.

    Attributes:
        since_ms: when its activity began, by the wall clock.
        detail: what it does, or why it has paused or stopped.
        reviews: whether it reviews submissions.
        cause: why it has paused or stopped, if that is known.
    """

    name: str
    activity: Activity
    since_ms: int
    task: str | None = None
    detail: str = ""
    reviews: bool = False
    cause: AttemptCause | None = None

    @property
    def is_halted(self) -> bool:
        """Whether something keeps it from working. An agent that stops with its run gives no reason."""
        return self.activity in (Activity.PAUSED, Activity.STOPPED) and bool(self.detail)


@dataclass(frozen=True)
class Source:
    """A project's board at the time ``now_ms``.

    Attributes:
        agents: the agents of this process. A node has none.
        names: the registered name of each principal, as ``Board.names`` gives them.
        notices: those of the drivers of this process.
        has_ended: `swoosh up` has ended, so nothing gets better by waiting.
        expected_workers: pools that count although they have left, since the next start brings them back.
    """

    project: str
    snapshot: Snapshot
    now_ms: int
    agents: Sequence[LocalAgent] = ()
    names: Mapping[str, str] = field(default_factory=dict)
    notices: Sequence[Notice] = ()
    has_ended: bool = False
    expected_workers: Sequence[AgentPool] = ()

    @cached_property
    def board(self) -> Seen:
        """The rules and tasks."""
        return self.snapshot.board

    @cached_property
    def running_check(self) -> RunningCheck | None:
        """The check that runs now."""
        return running_check(self.snapshot.queue, self.now_ms)

    @cached_property
    def workers(self) -> Workers:
        """The workers that are present, on any machine."""
        return Workers.of(self.snapshot.pools, self.now_ms, *self.expected_workers)

    @property
    def all_notices(self) -> list[Notice]:
        """The mergers' warnings in the log, and the notices of this process."""
        both = (*map(as_notice, self.snapshot.queue.warnings or ()), *self.notices)
        return list({each.key: each for each in both}.values())

    def status(self, name: str) -> TaskStatus:
        """The status of a task."""
        return status_of(name, self.board, self.running_check, self.workers)

    def other_pools(self, role: AttemptRole) -> dict[str, AgentPool]:
        """The pools in this role that other processes run, by the principal of their first agent."""
        pools, local = present(self.snapshot.pools, role, self.now_ms), {agent.name for agent in self.agents}
        return {principal: pool for principal, pool in pools.items() if self.names.get(principal) not in local}

    def in_state(self, *states: str) -> dict[str, BoardTask]:
        """The tasks in these states, in the order in which they were added."""
        tasks = self.board.tasks
        return {name: tasks[name] for name in self.board.in_state(*states)}

    def name_of(self, principal: str) -> str:
        """The name of whoever has signed a step; the beginning of the principal if it has none."""
        return one_line(self.names.get(principal) or principal[:_PRINCIPAL_CHARS])
