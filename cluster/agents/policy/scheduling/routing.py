"""Which workers may take a task, by its labels and by the kinds of agents that have failed with it.

A worker takes a task only if it has all the task's labels. After a failure, the task is left to another kind of agent,
if one is present and available, has the labels, and has not tried it yet. That agent may be busy for hours, or may have
crashed. So after ``HANDOVER_MS``, every kind takes the task again.
"""

from __future__ import annotations

import shlex
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from cluster.agents.policy.text import one_line
from swoosh.client.task_index import index_of
from swoosh.state import AgentPool, AttemptOutcome, AttemptRole, BoardTask

if TYPE_CHECKING:
    from swoosh.client.tasks import Seen

HANDOVER_MS = 300_000


def present(pools: Mapping[str, AgentPool], role: AttemptRole, now_ms: int) -> dict[str, AgentPool]:
    """The pools in this role whose announcement still holds, by the principal that has made it."""
    return {principal: pool for principal, pool in pools.items() if pool.role == role and pool.until_ms > now_ms}


def worker_pool(labels: Iterable[str], kind: str | None = None, size: int = 1) -> AgentPool:
    """The caller's own workers. No failed task is left to them on this account: that takes an announcement."""
    return AgentPool(kind or "", AttemptRole.WORK, until_ms=0, size=size, labels=tuple(labels), available=False)


def missing_labels(pool: AgentPool, labels: Iterable[str]) -> list[str]:
    """Those of the labels that the pool lacks."""
    return [label for label in labels if label not in pool.labels]


@dataclass(frozen=True, slots=True)
class Workers:
    """The pools of workers that are present at ``now_ms``."""

    pools: Sequence[AgentPool]
    now_ms: int

    @classmethod
    def of(cls, announced: Mapping[str, AgentPool], now_ms: int, *own: AgentPool) -> Workers:
        """Those that have announced themselves, and the caller's ``own``."""
        return cls([*present(announced, AttemptRole.WORK, now_ms).values(), *own], now_ms)

    def have(self, labels: Collection[str]) -> bool:
        """Whether one pool has all these labels. Workers without labels need not have announced themselves."""
        return not labels or any(not missing_labels(pool, labels) for pool in self.pools)

    def cannot_take(self, board: Seen) -> dict[tuple[str, ...], Sequence[str]]:
        """The tasks that could begin if a worker had their labels, by those labels."""
        groups = index_of(board.tasks).ready_by_labels
        return {labels: names for labels, names in groups.items() if not self.have(labels)}

    def left_to(self, task: BoardTask) -> list[str]:
        """The kinds of agents to which this open task is left. Empty if any kind may take it."""
        if not task.failures or task.wait or self.now_ms >= task.since_ms + HANDOVER_MS:
            return []
        able = {pool.kind for pool in self.pools if pool.available and not missing_labels(pool, task.labels or ())}
        tried = _kinds_that_tried(task)
        return sorted(able - tried) if tried else []

    def may_take(self, pool: AgentPool, task: BoardTask) -> bool:
        """Whether a worker of this pool may take the open task now."""
        if task.labels and missing_labels(pool, task.labels):
            return False
        return not self.left_to(task) or pool.kind not in _kinds_that_tried(task)


def _kinds_that_tried(task: BoardTask) -> set[str]:
    """A submission counts, since the task is open again: it was rejected, or has failed the check."""
    outcomes = (AttemptOutcome.FAILED, AttemptOutcome.SUBMITTED)
    work = (each for each in task.attempts or () if each.role == AttemptRole.WORK)
    return {each.kind for each in work if each.kind and each.outcome in outcomes}


def labels_text(labels: Sequence[str]) -> str:
    """Such as ``the label gpu`` or ``the labels gpu and linux``."""
    *first, last = map(one_line, labels)
    return f"the labels {', '.join(first)} and {last}" if first else f"the label {last}"


def label_options(labels: Iterable[str]) -> list[str]:
    """The options that give an agent these labels."""
    return [word for label in labels for word in ("--label", label)]


def start_command(labels: Sequence[str]) -> str:
    """The command that starts a worker with these labels."""
    return one_line(shlex.join(["swoosh", "agent", *label_options(labels), "--agent", "NAME"]))
