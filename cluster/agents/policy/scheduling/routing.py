"""Decides which workers may take a task.

That depends on the task's labels, and on the kinds of agents that have failed at it.

A worker takes a task only if it has all the task's labels. After a failure, the task is reserved for another kind of
agent. That kind must be present and available, have the labels, and not have tried the task yet. Its agent may be busy
for hours, or may have crashed. So after ``HANDOVER_TIMEOUT_MS``, every kind may take the task again.
"""

import shlex
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from cluster.common.text import to_one_line
from swoosh.client.task_index import get_task_index
from swoosh.state import AgentPool, AttemptOutcome, AttemptRole, BoardTask
from swoosh.status.task_waits import find_present_pools

if TYPE_CHECKING:
    from swoosh.client.tasks import BoardSnapshot

HANDOVER_TIMEOUT_MS = 300_000


def build_local_worker_pool(labels: Iterable[str], kind: str | None = None, size: int = 1) -> AgentPool:
    """Build an ``AgentPool`` that stands for the calling process's own workers.

    The pool is not announced on the board, so no task is reserved for it after a failure of other agents.
    """
    return AgentPool(kind or "", AttemptRole.WORK, until_ms=0, size=size, labels=tuple(labels), available=False)


def list_missing_labels(pool: AgentPool, labels: Iterable[str]) -> list[str]:
    """List those of the labels that the pool lacks."""
    return [label for label in labels if label not in pool.labels]


@dataclass(frozen=True, slots=True)
class PresentWorkerPools:
    """Holds the pools of workers that are present at ``now_ms``."""

    pools: Sequence[AgentPool]
    now_ms: int

    @classmethod
    def from_announced_pools(
        cls, announced: Mapping[str, AgentPool], now_ms: int, *own: AgentPool
    ) -> PresentWorkerPools:
        """Combine the worker pools that have announced themselves with the caller's ``own``."""
        return cls([*find_present_pools(announced, AttemptRole.WORK, now_ms).values(), *own], now_ms)

    def has_pool_with_labels(self, labels: Collection[str]) -> bool:
        """Return whether any present worker pool has all of ``labels``.

        Return True if ``labels`` is empty, since workers without labels need not announce themselves.
        """
        return not labels or any(not list_missing_labels(pool, labels) for pool in self.pools)

    def find_tasks_lacking_workers(self, board: BoardSnapshot) -> dict[tuple[str, ...], Sequence[str]]:
        """Return the ready tasks whose labels no present worker pool has, grouped by those labels."""
        groups = get_task_index(board.tasks).ready_tasks_by_labels
        return {labels: names for labels, names in groups.items() if not self.has_pool_with_labels(labels)}

    def list_preferred_agent_kinds(self, task: BoardTask) -> list[str]:
        """List the kinds of agents for which this open task is reserved after a failure.

        The list is empty if any kind may take it.
        """
        if not task.failures or task.wait or self.now_ms >= task.since_ms + HANDOVER_TIMEOUT_MS:
            return []
        able = {pool.kind for pool in self.pools if pool.available and not list_missing_labels(pool, task.labels or ())}
        tried = _find_agent_kinds_that_failed(task)
        return sorted(able - tried) if tried else []

    def may_pool_take_task(self, pool: AgentPool, task: BoardTask) -> bool:
        """Return whether a worker of ``pool`` may take the open ``task`` now, given the task's labels and earlier
        failures.
        """
        if task.labels and list_missing_labels(pool, task.labels):
            return False
        return not self.list_preferred_agent_kinds(task) or pool.kind not in _find_agent_kinds_that_failed(task)


def _find_agent_kinds_that_failed(task: BoardTask) -> set[str]:
    """Return the kinds of agents that have already failed at the open ``task``.

    An agent that submitted work counts too: since the task is open again, that work was rejected or failed the check.
    """
    outcomes = (AttemptOutcome.FAILED, AttemptOutcome.SUBMITTED)
    work = (each for each in task.attempts or () if each.role == AttemptRole.WORK)
    return {each.kind for each in work if each.kind and each.outcome in outcomes}


def format_label_phrase(labels: Sequence[str]) -> str:
    """Format labels as a phrase, such as ``the label gpu`` or ``the labels gpu and linux``."""
    *first, last = map(to_one_line, labels)
    return f"the labels {', '.join(first)} and {last}" if first else f"the label {last}"


def build_label_options(labels: Iterable[str]) -> list[str]:
    """Build the command line options that give an agent these labels."""
    return [word for label in labels for word in ("--label", label)]


def format_start_worker_command(labels: Sequence[str]) -> str:
    """Format the command that starts a worker with these labels."""
    return to_one_line(shlex.join(["swoosh", "agent", *build_label_options(labels), "--agent", "NAME"]))
